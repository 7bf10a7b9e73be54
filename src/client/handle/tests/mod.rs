//! The client over a network in memory.

mod collections;
mod collections_in_transactions;
mod first_lines;
mod growth;
mod limits;
mod load;
mod outages;
mod refusals;
mod registrations;
mod transactions;
mod values;
mod watches;

use std::collections::BTreeSet;

use futures::TryStreamExt;
use rand::SeedableRng;
use tokio::time::{Instant, sleep};

use super::testing::{Fault, MS, Net, NodeBehaviour, PARTITIONS, client_over, node};
use crate::kv::mirror::Mirror;
use crate::kv::values::{Contents, Update};
use crate::kv::watch::KeyChange;
use crate::locks::Registration;
use crate::transactions::{Attempt, TransactionError};
use roundtable_state_machine::{Change, Claim, Condition, Kind, LimitError, LockMode};

use super::*;
use roundtable_core::seeds::seeds;
use roundtable_wire::Refusal;

#[tokio::test(start_paused = true)]
async fn every_operation_does_what_it_says() {
    let client = Net::new().client();
    assert_eq!(client.get("k").await, Ok(None));
    let first = client.put("k", "v").await.unwrap();
    let entry = client.get("k").await.unwrap().unwrap();
    assert_eq!((entry.value.as_slice(), entry.version, entry.ttl_ms), (&b"v"[..], first, None));
    let second = client.compare_and_swap("k", Some(first), "w").await.unwrap();
    assert_eq!(
        client.compare_and_swap("k", Some(first), "x").await,
        Err(Error::Conflict { version: Some(second) })
    );
    assert_eq!(client.increment("k", 1).await, Err(Error::NotAnInteger));
    assert_eq!(client.compare_and_delete("k", first).await, Err(Error::Conflict { version: Some(second) }));
    assert_eq!(client.compare_and_delete("k", second).await, Ok(()));
    assert_eq!(client.compare_and_delete("k", second).await, Err(Error::Conflict { version: None }));
    let third = client.put_with_ttl("k", "v", 500 * MS).await.unwrap();
    assert_eq!(
        client.compare_and_replace("k", second, "w").await,
        Err(Error::Conflict { version: Some(third) })
    );
    client.compare_and_replace("k", third, "w").await.unwrap();
    let entry = client.get("k").await.unwrap().unwrap();
    assert_eq!(entry.value, b"w");
    assert!(entry.ttl_ms.is_some_and(|left| left > 400 && left < 500), "{entry:?}");
    assert_eq!(client.delete("k").await, Ok(true));
    assert_eq!(client.delete("k").await, Ok(false));
    assert_eq!(client.increment("n", 3).await, Ok(3));
    assert_eq!(client.increment("n", -1).await, Ok(2));
    assert_eq!(client.expire("k", None).await, Err(Error::NotFound));
    client.put_with_ttl("t", "v", Duration::from_nanos(1)).await.unwrap();
    assert_eq!(client.ticket().await, Ok("rt1".to_owned()));
    assert_eq!(client.leave(node(2)).await, Ok(()));
    assert_eq!(client.view().await.unwrap().partitions, PARTITIONS);
}

#[tokio::test(start_paused = true)]
async fn no_refusal_denies_that_a_node_may_have_been_told_to_leave() {
    let net = Net::new();
    let client = net.client();
    let refuse = || Fault::Refuse(Refusal::BadRequest("why".to_owned()));
    let never_sent = || std::iter::repeat_n(Fault::NotSent, 1_000);
    net.script([refuse()]);
    assert_eq!(client.stop(node(2)).await, Err(Error::Refused("why".to_owned())));
    net.script([Fault::LoseAnswer, refuse()]);
    assert_eq!(client.stop(node(2)).await, Err(Error::Unknown));
    net.script(never_sent());
    assert_eq!(client.leave(node(2)).await, Err(Error::Unreachable));
    net.world().faults.clear();
    // Retried until the deadline, and no longer.
    net.script(std::iter::repeat_n(Fault::Refuse(Refusal::NoQuorum), 1_000));
    assert_eq!(client.leave(node(2)).await, Err(Error::NoQuorum));
    net.world().faults.clear();
    // The node left, and its answer was lost.
    net.script([Fault::LoseAnswer].into_iter().chain(never_sent()));
    assert_eq!(client.leave(node(2)).await, Err(Error::Unknown));
    net.world().faults.clear();
    net.script([Fault::LoseAnswer]);
    assert_eq!(client.leave(node(2)).await, Ok(()));
    // A view request changes nothing.
    net.behaviour(2, NodeBehaviour::Silent);
    assert_eq!(client.view_of(node(2)).await, Err(Error::TimedOut));
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_gone_is_waited_for_until_it_is_back() {
    let net = Net::new();
    let (client, other) = (net.client_drawing(1), net.client_drawing(2));
    let seen = other.put("k", "1").await.unwrap();
    other.delete("k").await.unwrap();
    let asked = net.asked();
    assert_eq!(client.with_deadline(500 * MS).wait_for_change("k", Some(seen)).await, Ok(None));
    assert!(net.asked() < asked + 5, "asked {} times", net.asked() - asked);
    let back = async {
        sleep(100 * MS).await;
        other.put("k", "2").await.unwrap()
    };
    let (found, version) = tokio::join!(client.wait_for_change("k", Some(seen)), back);
    assert_eq!(found.unwrap().unwrap().version, version);
}

#[tokio::test(start_paused = true)]
async fn limits_are_checked_before_anything_is_sent() {
    let net = Net::new();
    let error = net.client().put("k", vec![0; 2 << 20]).await.unwrap_err();
    assert!(matches!(error, Error::Limit(LimitError::TooLarge { what: "value", size: 2_097_152, .. })));
    assert_eq!(error.outcome(), Outcome::NotApplied);
    assert_eq!(net.client().get("").await, Err(Error::Limit(LimitError::EmptyKey)));
    assert_eq!(net.asked(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_leader_is_asked_in_one_hop_and_the_view_once() {
    let net = Net::new();
    let client = net.client();
    for key in 0..50 {
        client.put(format!("k{key}"), "v").await.unwrap();
    }
    assert_eq!(net.world().asked, vec![node(1); 50]);
    assert_eq!(net.world().views, 1);
}

#[tokio::test(start_paused = true)]
async fn a_redirect_is_followed_at_once_and_remembered() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "1").await.unwrap();
    net.world().leader = node(2);
    let start = Instant::now();
    client.put("k", "2").await.unwrap();
    assert!(start.elapsed() < 5 * MS);
    client.put("k", "3").await.unwrap();
    assert_eq!(net.world().asked, [1, 1, 2, 2].map(node));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_point_at_each_other_end_at_the_deadline() {
    let net = Net::new();
    for (from, to) in [(1, 2), (2, 3), (3, 1)] {
        let leader = Some(node(to));
        net.behaviour(from, NodeBehaviour::Refusing(Refusal::NotLeader { leader }));
    }
    let start = Instant::now();
    let error = net.client().put("k", "v").await.unwrap_err();
    assert_eq!((error.outcome(), error), (Outcome::NotApplied, Error::NoQuorum));
    assert_eq!(start.elapsed().as_secs(), 5);
    // It pauses between the rounds.
    assert!(net.asked() < 200, "{}", net.asked());
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_link_is_dialled_and_reached_through_others() {
    let net = Net::new();
    net.world().linked = vec![node(2)];
    net.behaviour(2, NodeBehaviour::Forwarding);
    let client = net.client();
    assert!(client.put("k", "v").await.is_ok());
    assert_eq!(net.world().wanted, [node(1)]);
    net.world().linked.push(node(1));
    client.put("k", "w").await.unwrap();
    assert_eq!(net.world().asked, [2, 1].map(node));
}

#[tokio::test(start_paused = true)]
async fn a_client_with_enough_links_dials_the_leader_when_it_is_busy() {
    let net = Net::new();
    net.world().linked = (2..=5).map(node).collect();
    for number in 2..=5 {
        net.behaviour(number, NodeBehaviour::Forwarding);
    }
    let client = net.client();
    for pause in [100 * MS, MS] {
        assert_eq!(net.world().wanted, []);
        for _ in 0..40 {
            client.get("k").await.unwrap();
            sleep(pause).await;
        }
    }
    assert!(net.world().wanted.contains(&node(1)));
}

#[tokio::test(start_paused = true)]
async fn a_client_with_enough_links_asks_for_another_only_if_no_node_forwards() {
    let net = Net::new();
    net.world().linked = (2..=5).map(node).collect();
    for number in 2..=5 {
        net.behaviour(number, NodeBehaviour::Forwarding);
    }
    let client = net.client();
    assert!(client.put("k", "v").await.is_ok());
    assert_eq!(net.world().wanted, []);
    for number in 2..=5 {
        net.behaviour(number, NodeBehaviour::Refusing(Refusal::NotLeader { leader: Some(node(1)) }));
    }
    assert!(client.with_deadline(100 * MS).put("k", "v").await.is_err());
    assert!(net.world().wanted.contains(&node(1)));
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_answer_is_lost_happens_once() {
    let net = Net::new();
    let client = net.client();
    net.script([Fault::LoseAnswer, Fault::LoseAnswer]);
    assert_eq!(client.increment("n", 1).await, Ok(1));
    net.script([Fault::Unknown, Fault::LoseRequest, Fault::NotSent]);
    assert_eq!(client.increment("n", 1).await, Ok(2));
    // A swap that was applied is answered as applied, although the key is no longer at the expected version.
    net.script([Fault::LoseAnswer]);
    assert!(client.compare_and_swap("c", None, "v").await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_write_that_was_never_answered_is_unknown() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "v").await.unwrap();
    net.script([Fault::LoseRequest]);
    net.script(vec![Fault::Refuse(Refusal::NoQuorum); 10_000]);
    let start = Instant::now();
    let error = client.put("k", "w").await.unwrap_err();
    assert_eq!((error.outcome(), error), (Outcome::MayBeApplied, Error::Unknown));
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_failover_is_only_a_pause() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "v").await.unwrap();
    net.behaviour(1, NodeBehaviour::Refusing(Refusal::NoQuorum));
    net.behaviour(2, NodeBehaviour::Refusing(Refusal::NotLeader { leader: None }));
    net.behaviour(3, NodeBehaviour::Refusing(Refusal::NoQuorum));
    let heal = async {
        sleep(1000 * MS).await;
        net.behaviour(1, NodeBehaviour::Silent);
        net.behaviour(2, NodeBehaviour::Sound);
        net.behaviour(3, NodeBehaviour::Sound);
        net.world().leader = node(3);
    };
    let (result, ()) = tokio::join!(client.put("k", "w"), heal);
    assert!(result.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_side_without_quorum_says_so_well_before_the_deadline_and_serves_stale_reads() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "v").await.unwrap();
    net.world().linked = vec![node(2), node(3)];
    for number in [2, 3] {
        net.behaviour(number, NodeBehaviour::Refusing(Refusal::NoQuorum));
    }
    let start = Instant::now();
    let error = client.put("k", "w").await.unwrap_err();
    assert_eq!((error.outcome(), error), (Outcome::NotApplied, Error::NoQuorum));
    assert_eq!(client.get("k").await, Err(Error::NoQuorum));
    let elapsed = start.elapsed();
    assert!(elapsed >= 3000 * MS && elapsed < 3800 * MS, "{elapsed:?}");
    for number in [2, 3] {
        net.behaviour(number, NodeBehaviour::Sound);
    }
    assert_eq!(client.get_stale("k").await.unwrap().unwrap().value, b"v");
}

/// Neither node holds a replica, and the leader they know is unreachable.
#[tokio::test(start_paused = true)]
async fn a_side_that_knows_only_a_leader_beyond_reach_says_so_before_the_deadline() {
    let net = Net::new();
    net.world().linked = vec![node(2), node(3)];
    let start = Instant::now();
    assert_eq!(net.client().put("k", "v").await, Err(Error::NoQuorum));
    let elapsed = start.elapsed();
    assert!(elapsed >= 3000 * MS && elapsed < 3300 * MS, "{elapsed:?}");
    // With a link to the leader, the call retries until the deadline.
    net.script(vec![Fault::Refuse(Refusal::NotLeader { leader: Some(node(3)) }); 10_000]);
    net.world().linked.push(node(1));
    let start = Instant::now();
    assert_eq!(net.client().put("k", "v").await, Err(Error::NoQuorum));
    assert_eq!(start.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_silent_leader_costs_one_attempt_and_not_the_deadline() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "v").await.unwrap();
    net.behaviour(1, NodeBehaviour::Silent);
    net.behaviour(2, NodeBehaviour::Forwarding);
    net.behaviour(3, NodeBehaviour::Forwarding);
    let start = Instant::now();
    client.put("k", "w").await.unwrap();
    let elapsed = start.elapsed();
    assert!(elapsed < 1200 * MS, "{elapsed:?}");
}

#[tokio::test(start_paused = true)]
async fn without_a_link_the_swarm_is_unreachable() {
    let net = Net::new();
    let client = net.client();
    net.world().linked.clear();
    let client = client.with_deadline(300 * MS);
    let start = Instant::now();
    assert_eq!(client.put("k", "v").await, Err(Error::Unreachable));
    assert_eq!(client.ticket().await, Err(Error::Unreachable));
    assert_eq!(client.scan("").try_next().await, Err(Error::Unreachable));
    assert_eq!(start.elapsed().as_millis(), 900);
    // A link that comes back within the deadline is used.
    let relink = async {
        sleep(100 * MS).await;
        net.world().linked.push(node(1));
    };
    let (result, ()) = tokio::join!(client.put("k", "v"), relink);
    assert!(result.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_leader_is_given_time() {
    let net = Net::new();
    let client = net.client();
    net.script(vec![Fault::Refuse(Refusal::Overloaded); 5]);
    let start = Instant::now();
    client.put("k", "v").await.unwrap();
    assert!(start.elapsed() > 70 * MS);
    net.script(vec![Fault::Refuse(Refusal::Overloaded); 1000]);
    assert_eq!(client.put("k", "v").await, Err(Error::Overloaded));
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_follow_into_another_swarm() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "v").await.unwrap();
    net.script([Fault::Silence]);
    let change = async {
        sleep(200 * MS).await;
        net.world().swarm = SwarmId(8);
    };
    let (result, ()) = tokio::join!(client.put("k", "w"), change);
    assert_eq!(result, Err(Error::Unknown));
    // A new write goes there.
    assert!(client.put("k", "w").await.is_ok());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_wait_ends_with_the_change_or_with_the_deadline() {
    let net = Net::new();
    let client = net.client().with_deadline(Duration::from_secs(20));
    let seen = client.put("k", "v").await.unwrap();
    assert_eq!(client.wait_for_change("k", Some(seen)).await, Ok(None));
    let write = async {
        sleep(12_000 * MS).await;
        client.put("k", "w").await.unwrap()
    };
    let start = Instant::now();
    let (entry, version) = tokio::join!(client.wait_for_change("k", Some(seen)), write);
    assert_eq!(entry.unwrap().unwrap().version, version);
    assert!(start.elapsed() < 12_010 * MS);
    assert_eq!(client.wait_for_change("k", None).await.unwrap().unwrap().value, b"w");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_scan_is_sorted_over_all_partitions_and_pages() {
    let net = Net::new();
    let client = net.client();
    // More than one page per partition.
    let keys: Vec<String> = (0..10_000).map(|key| format!("a{key:05}")).collect();
    for key in &keys {
        client.put(key.as_str(), "v").await.unwrap();
    }
    client.put("b", "v").await.unwrap();
    net.script([Fault::LoseAnswer, Fault::NotSent]);
    let found: Vec<_> = client.scan("a").map_ok(|(key, _)| key).try_collect().await.unwrap();
    let expected: Vec<_> = keys.iter().map(|key| key.clone().into_bytes()).collect();
    assert!(found == expected, "{} of {}", found.len(), expected.len());
    let none: Vec<_> = client.scan("c").try_collect().await.unwrap();
    assert!(none.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_write_does_not_hold_up_the_session() {
    let net = Net::new();
    let client = net.client();
    net.script([Fault::Silence]);
    let cancelled = tokio::time::timeout(100 * MS, client.put("k", "v")).await;
    assert!(cancelled.is_err());
    for _ in 0..2000 {
        client.put("k", "w").await.unwrap();
    }
}

/// Whatever is lost, delayed or refused: an increment that succeeded counted once, one that failed not at all, and one
/// that is unknown at most once.
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn under_chaos_every_write_happens_as_its_answer_says() {
    let (mut ok, mut unknown, mut refused) = (0, 0, 0);
    for seed in seeds(30) {
        let net = Net::new();
        let faults = vec![
            Fault::LoseAnswer,
            Fault::LoseRequest,
            Fault::Delay,
            Fault::NotSent,
            Fault::Unknown,
            Fault::Refuse(Refusal::NotLeader { leader: None }),
            Fault::Refuse(Refusal::NotLeader { leader: Some(node(2)) }),
            Fault::Refuse(Refusal::Overloaded),
            Fault::Refuse(Refusal::NotServing),
        ];
        let one_in = if seed % 3 == 0 { 1 } else { 2 };
        net.world().chaos = Some((one_in, faults, StdRng::seed_from_u64(seed)));
        net.behaviour(2, NodeBehaviour::Forwarding);
        // Three clients, each with two tasks.
        let clients: Vec<_> = (0..3).map(|client| net.client_drawing(seed * 10 + client)).collect();
        let tasks = (0..6).map(|task| {
            let client = clients[task / 2].with_deadline(400 * MS);
            async move {
                let mut results = Vec::new();
                for _ in 0..10 {
                    results.push(client.increment("n", 1).await);
                }
                results
            }
        });
        let results = futures::future::join_all(tasks).await.concat();
        {
            // Delayed requests arrive at last.
            let mut world = net.world();
            let delayed = std::mem::take(&mut world.delayed);
            for request in delayed {
                world.apply(&request);
            }
            world.chaos = None;
        }
        let entry = net.client_drawing(u64::MAX).get("n").await.unwrap();
        let value = entry.map_or(0, |entry| String::from_utf8(entry.value).unwrap().parse().unwrap());
        let mut sums: Vec<i64> = results.iter().flatten().copied().collect();
        let maybe = results
            .iter()
            .filter(|result| matches!(result, Err(error) if error.outcome() == Outcome::MayBeApplied))
            .count();
        assert!(
            sums.len() <= value && value <= sums.len() + maybe,
            "seed {seed}: {value} counted, {} succeeded, {maybe} unknown",
            sums.len()
        );
        ok += sums.len();
        unknown += maybe;
        refused += results.len() - sums.len() - maybe;
        sums.sort_unstable();
        sums.dedup();
        assert_eq!(sums.len() + maybe + refused_in(&results), results.len(), "seed {seed}");
    }
    // The test is only meaningful if every outcome occurred.
    assert!(ok > 1000 && unknown > 100 && refused > 0, "{ok} {unknown} {refused}");
}

fn refused_in(results: &[Result<i64, Error>]) -> usize {
    results
        .iter()
        .filter(|result| matches!(result, Err(error) if error.outcome() == Outcome::NotApplied))
        .count()
}

#[test]
fn a_time_to_live_is_rounded_up() {
    assert_eq!(ttl_ms(Duration::ZERO), 1);
    assert_eq!(ttl_ms(Duration::from_micros(1001)), 2);
    assert_eq!(ttl_ms(Duration::MAX), u64::MAX);
}

/// After a swarm dissolves into another, the session's new writes must not be taken for retries there.
#[tokio::test(start_paused = true)]
async fn an_acknowledged_write_survives_the_change_to_another_swarm() {
    let net = Net::new();
    let client = net.client();
    assert_eq!(client.get("k").await, Ok(None));
    net.world().swarm = SwarmId(8);
    client.put("k", "one").await.unwrap();
    sleep(MS * 500).await;
    net.script([Fault::NotSent]);
    client.put("k", "two").await.unwrap();
    assert_eq!(client.get("k").await.unwrap().unwrap().value, b"two");
}

/// A network that also has a node of another swarm with the same name.
fn two_swarms() -> Net {
    let net = Net::new();
    net.world().linked.push(node(9));
    net.world().others.insert(node(9), SwarmId(8));
    net
}

async fn swarm_of(client: &Client) -> Option<SwarmId> {
    client.shared.router.fetch().await.map(|view| view.swarm)
}

#[tokio::test(start_paused = true)]
async fn a_client_within_a_node_means_the_swarm_of_its_node() {
    let net = two_swarms();
    for (home, swarm) in [(node(1), SwarmId(7)), (node(9), SwarmId(8))] {
        net.world().home = Some(home);
        for seed in 0..20 {
            let client = net.client_drawing(seed);
            assert_eq!(swarm_of(&client).await, Some(swarm));
            assert_eq!(client.view().await.unwrap().swarm, swarm);
        }
    }
    // Also when the node changes its swarm.
    let client = net.client();
    assert_eq!(swarm_of(&client).await, Some(SwarmId(8)));
    net.world().home = Some(node(1));
    assert_eq!(swarm_of(&client).await, Some(SwarmId(7)));
}

#[tokio::test(start_paused = true)]
async fn an_outside_client_stays_with_its_swarm_while_a_member_is_linked() {
    let net = Net::new();
    let client = net.client();
    assert_eq!(swarm_of(&client).await, Some(SwarmId(7)));
    net.world().linked = vec![node(1), node(9)];
    net.world().others.insert(node(9), SwarmId(8));
    net.cut(true);
    assert_eq!(swarm_of(&client).await, None);
    // The member is in another swarm now: follow it.
    net.cut(false);
    net.world().swarm = SwarmId(6);
    assert_eq!(swarm_of(&client).await, Some(SwarmId(6)));
    // All members are gone, and the other swarm doesn't succeed theirs.
    net.world().linked = vec![node(9)];
    assert_eq!(swarm_of(&client).await, None);
    assert_eq!(client.view().await, Err(Error::OtherSwarm));
}

#[tokio::test(start_paused = true)]
async fn an_outside_client_asks_its_own_members_about_the_swarm() {
    let net = Net::new();
    let client = net.client();
    assert_eq!(swarm_of(&client).await, Some(SwarmId(7)));
    net.world().linked = vec![node(9), node(1)];
    net.world().others.insert(node(9), SwarmId(8));
    assert_eq!(client.view().await.unwrap().swarm, SwarmId(7));
}

#[tokio::test(start_paused = true)]
async fn an_outside_client_stays_with_a_member_that_its_last_view_lacks() {
    for seed in 0..20 {
        let net = Net::new();
        let client = net.client_drawing(seed);
        net.world().members = 1..=4;
        assert_eq!(swarm_of(&client).await, Some(SwarmId(7)));
        // A node that has restarted has forgotten the fourth member.
        net.world().members = 1..=3;
        assert_eq!(swarm_of(&client).await, Some(SwarmId(7)));
        net.world().members = 1..=4;
        net.link_only([4].into_iter().chain(9..=19));
        net.world().others.extend((9..=19).map(|number| (node(number), SwarmId(8))));
        assert_eq!(swarm_of(&client).await, Some(SwarmId(7)), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_lost_its_only_link_dials_the_other_members() {
    let net = Net::new();
    net.world().linked = vec![node(1)];
    let client = net.client();
    client.put("k", "one").await.unwrap();
    net.world().linked.clear();
    assert_eq!(client.with_deadline(300 * MS).put("k", "two").await, Err(Error::Unreachable));
    let wanted: BTreeSet<_> = net.world().wanted.drain(..).collect();
    assert!(wanted.contains(&node(2)) && wanted.contains(&node(3)), "{wanted:?}");
    // Also for requests that are not about a key.
    assert!(client.with_deadline(300 * MS).view().await.is_err());
    assert!(net.world().wanted.contains(&node(2)));
}

#[tokio::test(start_paused = true)]
async fn a_quiet_client_learns_of_new_members_and_dials_all_that_it_has_known() {
    let net = Net::new();
    net.world().linked = vec![node(1)];
    let client = net.client();
    client.internal().keep_view_current();
    for members in [1..=1, 1..=6, 1..=3] {
        net.world().members = members;
        sleep(MAX_DEADLINE).await;
    }
    net.world().views = 0;
    sleep(MAX_DEADLINE).await;
    assert_eq!(net.world().views, 4);
    net.world().linked.clear();
    sleep(DEFAULT_DEADLINE).await;
    let wanted: BTreeSet<_> = net.world().wanted.drain(..).collect();
    assert_eq!(wanted, (1..=6).map(node).collect());
}
