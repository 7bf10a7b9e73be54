//! Collections within `transact`.

use std::sync::atomic::{AtomicU8, Ordering};

use super::*;

type Done<T = ()> = Result<T, TransactionError>;

#[tokio::test(start_paused = true)]
async fn workers_take_each_job_once_and_store_its_result_in_the_same_step() -> Done {
    let net = Net::new();
    let client = net.client().with_deadline(MAX_DEADLINE);
    for job in 0..30_u8 {
        client.list("jobs").push_back([job]).await?;
    }
    net.trouble(20);
    let work = async |seed| {
        let step = async |t: Attempt| -> Done<bool> {
            let Some(job) = t.list("jobs").pop_front().await? else { return Ok(false) };
            t.hash("runs").increment(&job, 1).await?;
            t.put("last", job);
            Ok(true)
        };
        let client = net.client_drawing(seed).with_deadline(MAX_DEADLINE);
        while client.transact(step).await? {}
        Done::Ok(())
    };
    futures::future::try_join_all([2, 3, 4].map(work)).await?;
    assert_eq!(client.hash("runs").entries().await?, (0..30).map(|job| (vec![job], b"1".to_vec())).collect());
    assert_eq!(client.get("last").await?.unwrap().value, [29]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_attempt_sees_its_own_changes_and_an_error_undoes_them() -> Done {
    let client = Net::new().client();
    client.put("text", "v").await?;
    client.set("old").insert("member").await?;
    let change = async |t: Attempt| -> Done {
        let (first, second) = (t.list("first"), t.list("second"));
        assert_eq!((first.push_back("a").await?, first.push_back("b").await?), (1, 2));
        assert_eq!(first.move_to(&t.list("text")).await.unwrap_err().kind, KeyErrorKind::WrongKind);
        assert!(
            first.move_to(&client.list("second")).await.is_err() && first.pop_front().wait(MS).await.is_err()
        );
        assert_eq!(first.move_to(&second).await?.unwrap(), b"a");
        assert!(t.sorted_set("scores").insert("ada", 1.5).await? && t.get("scores").await.is_err());
        t.delete("old");
        assert!(t.set("old").is_empty().await?);
        assert_eq!(
            t.set("old").insert("new").await.unwrap_err().kind,
            Error::from(LimitError::ChangedTwice).into()
        );
        Ok(())
    };
    let failing = async |t: Attempt| -> Done<usize> {
        change(t.clone()).await?;
        Ok(t.list("text").len().await?)
    };
    let wrong_kind = KeyError::new(b"text", KeyErrorKind::WrongKind);
    assert_eq!(client.transact(failing).await, Err(TransactionError::Key(wrong_kind.into())));
    assert!(client.list("first").is_empty().await? && client.set("old").contains("member").await?);

    client.transact(change).await?;
    assert_eq!(client.list("first").range(..).await?, [b"b"]);
    assert_eq!(client.list("second").range(..).await?, [b"a"]);
    assert_eq!(client.sorted_set("scores").score("ada").await?, Some(1.5));
    assert!(client.set("old").is_empty().await?);
    let escaped = client.transact(async |t| Done::Ok(t.list("first"))).await?;
    assert!(escaped.push_back("late").await.unwrap_err().to_string().contains("is over"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_large_collection_stays_at_its_leader_and_a_change_of_it_runs_the_function_again() -> Done {
    let net = Net::new();
    let (client, other, runs) = (net.client(), net.client_drawing(2), AtomicU8::new(0));
    for number in 0..6 {
        client.list("large").push_back(vec![number; 500_000]).await?;
    }
    let firsts = |all: Vec<Vec<u8>>| all.iter().map(|element| element[0]).collect::<Vec<_>>();
    let rotate = async |t: Attempt| -> Done<Vec<u8>> {
        let list = t.list("large");
        let first = list.pop_front().await?.unwrap();
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            other.list("large").pop_front().await?;
        }
        list.push_back(&first[..1]).await?;
        Ok(firsts(list.range(..).await?))
    };
    assert_eq!(client.transact(rotate).await?, [2, 3, 4, 5, 1]);
    assert_eq!(firsts(client.list("large").range(..).await?), [2, 3, 4, 5, 1]);
    assert_eq!(runs.load(Ordering::Relaxed), 2);
    Ok(())
}
