//! Transactions that are large, or commit together, behave like small ones that commit alone.

use std::cell::Cell;
use std::fmt::Write as _;

use futures::future::try_join_all;
use tokio::time::sleep;

use super::transactions::said;
use super::{answers, converse};
use roundtable_client::TransactionError;
use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
use roundtable_client::internal::{Draft, Engine};
use roundtable_core::id::SwarmId;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{Condition, Key, MAX_DEADLINE, MAX_LEASED_KEYS};
use roundtable_wire::Refusal;

#[tokio::test]
async fn a_value_of_any_kind_is_replaced_by_a_collection_beyond_one_log_entry() {
    let client = Net::new().client().with_deadline(MAX_DEADLINE);
    converse(&client, &[("set k string ex 1000", "+OK")]).await;
    let long = "x".repeat(900_000);
    for (command, length) in [("rpush", "llen k"), ("sadd", "scard k")] {
        let mut input = "multi\ndel k\n".to_owned();
        for number in 0..4 {
            let (name, element) = (command.len(), long.len() + 1);
            let _ =
                write!(input, "*3\r\n${name}\r\n{command}\r\n$1\r\nk\r\n${element}\r\n{number}{long}\r\n");
        }
        let said = answers(&client, None, (input + "exec\n").as_bytes()).await;
        assert!(said.contains("*5\n:1\n:1\n"), "{said}");
        converse(&client, &[(length, ":4"), ("ttl k", ":-1")]).await;
    }
}

#[tokio::test]
async fn one_command_fills_a_deleted_collection_beyond_one_log_entry() {
    let client = Net::new().client().with_deadline(MAX_DEADLINE);
    let long = "x".repeat(900_000);
    for (command, length, added) in [("rpush", "llen k", 4), ("sadd", "scard k", 4), ("hset", "hlen k", 2)] {
        let mut input = format!("multi\ndel k\n*6\r\n${}\r\n{command}\r\n$1\r\nk\r\n", command.len());
        for number in 0..4 {
            let _ = write!(input, "${}\r\n{number}{long}\r\n", long.len() + 1);
        }
        let said = answers(&client, None, format!("{input}exec\n{length}\n").as_bytes()).await;
        assert!(said.ends_with(&format!("\n:{added}\n:{added}\n")), "{said}");
    }
}

/// Runs a transaction on more keys of one partition than a request for a key lease has. Each attempt takes this long,
/// while a writer changes ever other keys among them.
async fn outlast_a_writer(attempt_ms: u32) {
    const KEYS: usize = MAX_LEASED_KEYS + 2000;
    let (net, is_done) = (Net::of(SwarmId(7), 1), Cell::new(false));
    let client = net.client().with_deadline((2 * attempt_ms + 2000) * MS);
    let busy = |round: usize| (round % 100 * (KEYS / 100)).to_string();
    let attempt = |client: roundtable_client::Client| async move {
        let mut conditions: Vec<_> =
            (0..KEYS).map(|key| (Key::from(key.to_string()), Condition::Absent)).collect();
        let entries = try_join_all((0..100).map(|round| client.get(busy(round)))).await?;
        for ((_, condition), entry) in conditions.iter_mut().step_by(KEYS / 100).zip(entries) {
            *condition = entry.map_or(Condition::Absent, |entry| Condition::Version(entry.version));
        }
        sleep(attempt_ms * MS).await;
        let changes = vec![("done".into(), Change::Increment { by: 1 })];
        Ok::<_, TransactionError>(((), Draft { conditions, changes, ..Draft::default() }))
    };
    let long = async {
        let result = Engine::new(&client).staging().run(attempt).await;
        is_done.set(true);
        result
    };
    let writer = async {
        let (client, mut errors) = (net.client_drawing(2).with_deadline(700 * MS), Vec::new());
        for round in (0..).step_by(47).take_while(|_| !is_done.get()) {
            let began = tokio::time::Instant::now();
            let said = said(&client, &[&format!("incr {}", busy(round))]).await;
            assert!(began.elapsed() <= client.internal().deadline());
            errors.extend(Some(said).filter(|it| it.starts_with('-')));
            sleep(50 * MS).await;
        }
        errors
    };
    let (result, errors) = tokio::join!(long, writer);
    result.unwrap().1.unwrap();
    assert!(!errors.is_empty() && errors.iter().all(|error| error.starts_with("-TRYAGAIN")), "{errors:?}");
}

#[tokio::test(start_paused = true)]
async fn a_long_transaction_succeeds_beside_a_writer_who_is_told_to_try_again() {
    outlast_a_writer(4000).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_transaction_that_outlasts_its_key_leases_renews_them() {
    outlast_a_writer(12_000).await;
}

#[tokio::test(start_paused = true)]
async fn a_swarm_without_a_quorum_does_not_look_empty() {
    let net = Net::new();
    let client = net.client();
    assert!(said(&client, &["info keyspace"]).await.contains("# Keyspace"));
    (1..=3).for_each(|node| net.behaviour(node, NodeBehaviour::Refusing(Refusal::NoQuorum)));
    assert!(!said(&client, &["info keyspace"]).await.contains("# Keyspace"));
}

#[cfg(feature = "lua")]
mod scripts {
    use std::collections::BTreeMap;

    use futures::future::join_all;
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use crate::redis::tests::channels::Server;
    use crate::redis::tests::locks::answer;
    use roundtable_node::internal::testing::Members;

    #[tokio::test]
    async fn each_script_and_each_command_of_a_pipeline_is_told_another_time() {
        let client = Members::new().client().with_deadline(MAX_DEADLINE);
        let script = r#"eval "redis.call('incr', KEYS[1]) return redis.call('time')" 1 k"#;
        for line in [script, "time"] {
            let said = said(&client, &[line; 100]).await;
            let numbers: Vec<u64> = said.split('|').filter_map(|word| word.parse().ok()).collect();
            let times: Vec<_> = numbers.chunks(2).collect();
            assert!(times.len() == 100 && times.is_sorted_by(|one, next| one < next), "{said}");
        }
    }

    #[tokio::test]
    async fn transactions_that_share_a_key_publish_in_the_order_of_their_commits() {
        const WRITERS: usize = 9;
        const ROUNDS: usize = 8;
        let mut server = Server::start(Members::new().client().with_deadline(MAX_DEADLINE));
        let mut listener = server.connect();
        listener.write_all(b"subscribe news\n").await.unwrap();
        answer(&mut listener, 6).await;
        let script = r#"eval "redis.call('publish', 'news', ARGV[1]) return redis.call('incr', 'n')" 1"#;
        let write = |writer| {
            let mut stream = server.connect();
            async move {
                let mut numbered = Vec::new();
                for name in (0..ROUNDS).map(|round| format!("{writer}.{round}")) {
                    // Scripts with the same first key commit together, and those with their own don't.
                    let (lines, answers) = match writer % 3 {
                        0 => (format!("{script} n {name}\n"), 1),
                        1 => (format!("{script} own{writer} {name}\n"), 1),
                        _ => (format!("multi\npublish news {name}\nincr n\nexec\n"), 6),
                    };
                    stream.write_all(lines.as_bytes()).await.unwrap();
                    let said = answer(&mut stream, answers).await;
                    let number = said.trim_end_matches('|').rsplit(':').next().unwrap().parse::<usize>();
                    numbered.push((number.expect(&said), name));
                }
                numbered
            }
        };
        let commits: BTreeMap<_, _> = join_all((0..WRITERS).map(write)).await.into_iter().flatten().collect();
        let heard = answer(&mut listener, 7 * WRITERS * ROUNDS).await;
        assert_eq!(
            heard.split('|').skip(6).step_by(7).collect::<Vec<_>>(),
            commits.values().collect::<Vec<_>>()
        );
    }
}
