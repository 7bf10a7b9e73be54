//! The handles of collections.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_list_has_two_ends_and_a_retried_change_is_applied_once() -> Result<(), KeyError> {
    let net = Net::new();
    let list = net.client().list("l");
    net.script([Fault::LoseAnswer]);
    assert_eq!(
        [list.push_back("b").await?, list.push_back("c").await?, list.push_front("a").await?],
        [1, 2, 3]
    );
    assert_eq!(list.range(1..2).await?, [b"b"]);
    assert!(list.range(..0).await?.is_empty() && list.range(usize::MAX..).await?.is_empty());
    list.move_to(&list).await?;
    assert_eq!(list.range(..).await?, [b"b", b"c", b"a"]);
    net.script([Fault::LoseAnswer]);
    assert_eq!([list.pop_front().await?.unwrap(), list.pop_back().await?.unwrap()], [b"b", b"a"]);
    assert!(list.remove("c").await? && list.is_empty().await?);
    let began = Instant::now();
    assert_eq!((list.pop_front().wait(7000 * MS).await?, began.elapsed().as_secs()), (None, 7));
    let long: Vec<_> = (0..5).map(|number| vec![number; 900_000]).collect();
    for element in &long {
        list.push_back(element).await?;
    }
    assert!(list.range(..).await? == long);
    assert!(list.move_to(&net.client().list("m")).await?.unwrap() == long[0]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn sets_hashes_and_sorted_sets_do_what_they_say() -> Result<(), KeyError> {
    let client = Net::new().client();
    let (set, hash, ranks) = (client.set("s"), client.hash("h"), client.sorted_set("z"));
    assert!(
        set.insert("").await?
            && !set.insert("").await?
            && set.contains("").await?
            && !set.contains("x").await?
    );
    assert_eq!(set.members().await?, [Vec::new()].into());
    assert!(hash.insert("a", "").await? && hash.increment("n", -2).await? == -2);
    assert_eq!((hash.get("a").await?, hash.get("b").await?), (Some(Vec::new()), None));
    assert_eq!(hash.increment("a", 1).await, Err(KeyError::new(b"h", Error::NotAnInteger)));
    assert!(hash.remove("a").await?);
    assert_eq!(hash.entries().await?, [(b"n".to_vec(), b"-2".to_vec())].into());
    assert_eq!(client.values().get("h").await?, Some(Contents::Hash(hash.entries().await?)));
    let all = [("a", -1.0), ("b", 2.0), ("c", f64::INFINITY)].map(|(name, score)| (Vec::from(name), score));
    for (member, score) in &all {
        ranks.insert(member, *score).await?;
    }
    assert_eq!(ranks.range(1..).await?, all[1..]);
    assert_eq!(ranks.range_by_score(-1.0..2.0).await?, all[..1]);
    assert_eq!(ranks.range_by_score(..=f64::INFINITY).await?, all);
    assert_eq!((ranks.increment("b", 0.5).await?, ranks.score("b").await?), (2.5, Some(2.5)));
    assert_eq!(ranks.insert("d", f64::NAN).await.unwrap_err().kind, KeyErrorKind::NotANumber);
    assert_eq!(
        (ranks.pop_first().await?.unwrap(), ranks.pop_last().await?.unwrap()),
        (all[0].clone(), all[2].clone())
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn databases_are_apart_and_another_kind_is_an_error_that_names_its_key() -> Result<(), KeyError> {
    let client = Net::new().client();
    let (list, third) = (client.list("l"), client.database(3).unwrap());
    list.push_back("job").await?;
    third.put("k", "v").await?;
    assert_eq!((third.get("k").await?, client.get("k").await), (Some(b"v".to_vec()), Ok(None)));
    let wrong = Err(KeyError::new(b"k", KeyErrorKind::WrongKind));
    assert_eq!(list.move_to(&third.list("k")).await, wrong);
    assert_eq!(third.list("k").pop_front().wait(Duration::MAX).await, wrong);
    assert!(third.delete("k").await? && client.database(16).is_err());
    list.move_to(&third.list("l")).await?;
    assert_eq!((list.len().await?, third.list("l").len().await?), (0, 1));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn workers_move_each_job_once_while_messages_are_lost() {
    let net = Net::new();
    net.trouble(10);
    let work = async |number| {
        let client = net.client_drawing(number).with_deadline(MAX_DEADLINE);
        let (jobs, mine, mut moved) = (client.list("jobs"), client.list(format!("w{number}")), Vec::new());
        while let Some(job) = jobs.move_to(&mine).wait(3000 * MS).await.unwrap() {
            moved.push(job);
        }
        assert_eq!(mine.range(..).await.unwrap(), moved);
        moved.concat()
    };
    let push = async {
        let jobs = net.client().list("jobs");
        for job in 0..60 {
            jobs.push_back([job]).await.unwrap();
        }
    };
    let (moved, ()) = tokio::join!(futures::future::join_all([2, 3, 4].map(work)), push);
    let mut moved = moved.concat();
    moved.sort_unstable();
    assert_eq!(moved, (0..60).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn an_element_that_no_caller_has_received_returns_to_its_end_of_the_list() {
    let net = Net::new();
    let jobs = net.client().list("jobs");
    for job in ["a", "b", "c"] {
        jobs.push_back(job).await.unwrap();
    }
    // Cancelled in the first attempt, cancelled in a later one, and past the client's deadline.
    for limit in [Duration::ZERO, 100 * MS, MAX_DEADLINE] {
        for pop in [jobs.pop_front(), jobs.pop_back()] {
            net.script([Fault::LoseAnswer].into_iter().chain(vec![Fault::Silence; 4]));
            assert!(!matches!(tokio::time::timeout(limit, pop).await, Ok(Ok(_))));
            sleep(MAX_DEADLINE).await;
            net.world().faults.clear();
            assert_eq!(jobs.range(..).await.unwrap().concat(), b"abc", "after {limit:?}");
        }
    }
}
