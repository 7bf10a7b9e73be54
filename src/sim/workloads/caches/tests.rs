//! A cache costs what it promises.

use std::time::Duration;

use tokio::time::sleep;

use super::link::{Delays, ReaderLink};
use crate::features::{Feature, Scenario};
use crate::run::{Options, Simulation};
use crate::world::library::TICK;
use crate::world::network::LinkConditions;
use roundtable_client::Client;
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;

/// A swarm with exact clocks in which a round trip takes 2 ms, the link of a reader, and a writer.
fn steady_swarm() -> (Simulation, ReaderLink, Client) {
    let mut run = Simulation::new(Scenario::of(0).without(&Feature::ALL), &Options::default());
    run.world.setting.gain_ppm = 0;
    run.world.network.conditions = LinkConditions { latency_us: (1000, 1000), ..LinkConditions::fair() };
    run.create_small().unwrap();
    for disk in run.world.machines.values_mut().filter_map(|machine| machine.disk.as_mut()) {
        disk.latency_us = (0, 0);
    }
    run.run_for(Duration::from_secs(5)).unwrap();
    let (rpc, rng) = (run.library.rpc(), &mut run.world.rng);
    let (link, writer) = (ReaderLink::new(&rpc, rng, Delays::default()), rpc.client(rng).0);
    (run, link, writer)
}

fn ms_to_put(run: &mut Simulation, writer: &Client, key: &'static str) -> u64 {
    let writer = writer.clone();
    let put = async move {
        let began = writer.internal().now();
        writer.put(key, "new").await.unwrap();
        Ok(writer.internal().now().as_millis() - began.as_millis())
    };
    run.run_task(boxed(put)).unwrap()
}

#[test]
fn a_write_waits_for_one_round_trip_or_once_for_the_lease() {
    let (mut run, link, writer) = steady_swarm();
    run.keep_cached("{k}1", &link.client(1 << 20), &writer).unwrap();
    assert_eq!(ms_to_put(&mut run, &writer, "{k}2"), 4);
    assert_eq!(ms_to_put(&mut run, &writer, "{k}1"), 6);

    run.run_for(Duration::from_millis(500)).unwrap();
    lock(&link.state).delays = Delays { grants: 1.0, renewals: 1.0, invalidations: 1.0, puts: 0.0 };
    let waited = ms_to_put(&mut run, &writer, "{k}1") - 4;
    assert!((50..=120).contains(&waited), "{waited}");
    assert_eq!(ms_to_put(&mut run, &writer, "{k}1"), 4);
}

#[test]
fn the_own_put_of_a_cache_waits_for_no_invalidation_and_leaves_the_key_cached() {
    let (mut run, link, writer) = steady_swarm();
    let reader = link.client(1 << 20);
    run.keep_cached("k", &reader, &writer).unwrap();
    run.end_applications().unwrap();
    assert_eq!(ms_to_put(&mut run, &reader, "k"), 4);
    let work = async move {
        let before = reader.cache_stats();
        assert_eq!(reader.get("k").await, writer.get("k").await);
        let mut expected = before;
        (expected.hits, expected.recalls) = (before.hits + 1, 0);
        assert_eq!(reader.cache_stats(), expected);
        Ok(0)
    };
    run.run_task(boxed(work)).unwrap();
}

#[test]
fn a_cache_gives_up_a_key_that_it_puts_as_often_as_it_reads() {
    let (mut run, link, writer) = steady_swarm();
    let reader = link.client(1 << 20);
    run.keep_cached("k", &reader, &writer).unwrap();
    run.end_applications().unwrap();
    let work = async move {
        let before = reader.cache_stats().hits;
        for _ in 0..50 {
            reader.put("k", "new").await.unwrap();
            reader.get("k").await.unwrap();
        }
        Ok(reader.cache_stats().hits - before)
    };
    assert!(run.run_task(boxed(work)).unwrap() < 10);
}

#[test]
fn new_keys_are_cached_from_their_first_read_only_while_that_pays() {
    let (mut run, link, writer) = steady_swarm();
    let reader = link.client(1 << 20);
    run.keep_cached("{k}", &reader, &writer).unwrap();
    let work = async move {
        for read in 0..500 {
            reader.get(format!("{{k}}{}", read / 5)).await.unwrap();
        }
        assert!(reader.cache_stats().misses < 125, "{:?}", reader.cache_stats());
        for number in 100..200 {
            reader.get(format!("{{k}}{number}")).await.unwrap();
        }
        for number in 100..200 {
            writer.put(format!("{{k}}{number}"), "new").await.unwrap();
        }
        Ok(reader.cache_stats().recalls)
    };
    assert_eq!(run.run_task(boxed(work)).unwrap(), 12);
}

#[test]
fn an_idle_cache_sends_nothing_and_delays_nobody() {
    let (mut run, link, writer) = steady_swarm();
    let reader = link.client(1 << 20);
    run.keep_cached("k", &reader, &writer).unwrap();
    run.end_applications().unwrap();
    run.run_for(Duration::from_millis(500)).unwrap();
    let sent = lock(&link.state).sent;
    assert_eq!(ms_to_put(&mut run, &writer, "k"), 4);
    run.run_for(Duration::from_secs(2)).unwrap();
    assert_eq!(lock(&link.state).sent, sent);
    let read = async move {
        assert_eq!(reader.get("k").await.unwrap().unwrap().value, b"new");
        Ok(0)
    };
    run.run_task(boxed(read)).unwrap();
}

#[test]
fn a_cache_keeps_no_busy_key_and_stays_within_its_size() {
    let (mut run, link, writer) = steady_swarm();
    let reader = link.client(8000);
    let work = async move {
        writer.put("large", vec![0; 2000]).await.unwrap();
        for _ in 0..50 {
            writer.increment("busy", 1).await.unwrap();
            reader.get("busy").await.unwrap();
            reader.get("large").await.unwrap();
            sleep(TICK).await;
        }
        let stats = reader.cache_stats();
        assert_eq!((stats.hits, stats.misses, stats.recalls), (0, 100, 0));
        for read in 0..1000 {
            reader.get(format!("k{}", read / 10)).await.unwrap();
            assert!(reader.cache_stats().bytes <= 8000);
        }
        Ok(reader.cache_stats().hits)
    };
    assert!(run.run_task(boxed(work)).unwrap() > 600);
}

#[test]
fn a_distant_cache_stops_delaying_writers() {
    let (mut run, link, writer) = steady_swarm();
    run.keep_cached("k", &link.client(1 << 20), &writer).unwrap();
    lock(&link.state).delays = Delays { grants: 0.0, renewals: 1.0, invalidations: 1.0, puts: 0.0 };
    run.run_for(Duration::from_secs(2)).unwrap();
    for _ in 0..10 {
        assert_eq!(ms_to_put(&mut run, &writer, "k"), 4);
        run.run_for(Duration::from_millis(500)).unwrap();
    }
}
