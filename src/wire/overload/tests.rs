use std::collections::VecDeque;

use super::*;
use roundtable_core::id::SessionId;
use roundtable_core::mutation::finds;

const LIMITS: QueueLimits = QueueLimits {
    target: Duration::from_millis(100),
    writes: usize::MAX,
    waiting_bytes: MAX_WAITING_BYTES,
    widest: None,
};
const NOW: Timestamp = Timestamp::ZERO;

fn put(client: u128, partition: u32, bytes: usize) -> Demand {
    let put = Operation::Put { key: vec![1], value: vec![0; bytes], ttl_ms: None };
    Demand::new(client, PartitionId(partition), &put)
}

fn renewal(client: u128) -> Demand {
    let renew = Operation::Renew { name: vec![1], session: SessionId(client), numbers: vec![1] };
    Demand::new(client, PartitionId(0), &renew)
}

/// The passes of as many such writes as need not wait.
fn fill<T>(queue: &mut WriteQueue<T>, demand: Demand) -> Vec<Pass> {
    std::iter::from_fn(|| queue.try_pass(&demand, NOW)).take(10_000).collect()
}

/// Runs so many writers for 20 s, before a pipe of this rate and latency. Returns the share of the pipe's rate that they got
/// in the second half, and the longest time that a write was under way in it.
fn run(writers: usize, bytes: usize, bytes_per_ms: u64, latency_ms: u64) -> (f64, Duration) {
    let (mut queue, mut pipe) = (WriteQueue::new(LIMITS), VecDeque::new());
    let demands: Vec<_> = (0..8).map(|partition| put(1, partition, bytes)).collect();
    let (mut now, mut free_at, mut carried, mut longest) = (NOW, NOW, Duration::ZERO, Duration::ZERO);
    let takes = Duration::from_micros(demands[0].cost as u64 * 1000 / bytes_per_ms);
    for demand in demands.iter().cycle().take(writers) {
        queue.push(*demand, *demand);
    }
    while now.as_millis() < 20_000 {
        while let Some((pass, demand)) = queue.pop(now) {
            free_at = free_at.max(now) + takes;
            pipe.push_back((free_at + Duration::from_millis(latency_ms), pass, demand));
        }
        let (at, pass, demand) = pipe.pop_front().unwrap();
        now = at;
        if now.as_millis() > 10_000 {
            (carried, longest) = (carried + takes, longest.max(now.since(pass.since)));
        }
        queue.finish(pass, WriteEnd::Applied, now);
        queue.push(demand, demand);
    }
    queue.check_invariants().unwrap();
    (carried.as_secs_f64() / 10.0, longest)
}

#[test]
#[ignore = "slow"]
fn the_window_fills_any_pipe_and_keeps_its_queue_short() {
    finds(Mutation::WritesPassAtOnce, || {
        // Large values on a slow link and on a fast one, small ones on a slow link, a far majority, a slow disk.
        for (writers, bytes, bytes_per_ms, latency_ms, most_ms) in [
            (512, 100_000, 2_500, 1, 300),
            (512, 100_000, 50_000, 1, 150),
            (4096, 100, 1_000, 1, 200),
            (512, 100_000, 10_000, 150, 500),
            (2048, 5_000, 5_000, 300, 800),
        ] {
            let (share, longest) = run(writers, bytes, bytes_per_ms, latency_ms);
            assert!(share > 0.95 && longest.as_millis() < most_ms, "{bytes_per_ms}: {share}, {longest:?}");
        }
    });
}

#[test]
fn a_window_widens_when_its_path_gets_longer_under_load() {
    let passes_after = |latency_ms| {
        let (mut queue, mut now) = (WriteQueue::new(LIMITS), NOW);
        let pass = queue.try_pass(&put(1, 0, 100), now).unwrap();
        queue.finish(pass, WriteEnd::Applied, now);
        let mut count = 0;
        for _ in 0..8 {
            for partition in (0..8).cycle().take(200) {
                queue.push(put(1, partition, 20_000), ());
            }
            let passes: Vec<_> = std::iter::from_fn(|| queue.pop(now)).collect();
            (count, now) = (passes.len(), now + Duration::from_millis(latency_ms));
            for (pass, ()) in passes {
                queue.finish(pass, WriteEnd::Applied, now);
            }
        }
        count
    };
    for latency_ms in [100, 120, 300, 600] {
        finds(Mutation::LatencyTakenForQueue, || assert!(passes_after(latency_ms) > 100, "{latency_ms} ms"));
    }
}

/// Keeps a leader busy with small writes, of which one sync finishes all that are under way, at 1 MB/s. Before that, lone
/// writes take so long. Returns the time of the last sync.
fn sync_under_load(alone: Duration) -> Duration {
    let (mut queue, mut now, mut took) = (WriteQueue::new(LIMITS), NOW, Duration::ZERO);
    queue.set_commit_time(Duration::ZERO);
    for took in [Duration::ZERO].into_iter().chain([alone; 40]) {
        let pass = queue.try_pass(&put(1, 0, 100), now).unwrap();
        now = now + took;
        queue.finish(pass, WriteEnd::Applied, now);
    }
    let demands: Vec<_> = (0..8).map(|partition| put(1, partition, 10_000)).collect();
    for demand in demands.iter().cycle().take(400) {
        queue.push(*demand, *demand);
    }
    for _ in 0..40 {
        let passes: Vec<_> = std::iter::from_fn(|| queue.pop(now)).collect();
        took = alone + Duration::from_micros(queue.under_way() as u64);
        now = now + took;
        for (pass, demand) in passes {
            queue.finish(pass, WriteEnd::Applied, now);
            queue.push(demand, demand);
        }
    }
    took
}

#[test]
fn the_first_write_of_a_full_window_does_not_count_as_a_lone_one() {
    let took = sync_under_load(Duration::ZERO);
    assert!(took < 2 * LIMITS.target, "{took:?}");
}

#[test]
fn slow_lone_writes_widen_the_window() {
    let alone = Duration::from_millis(200);
    let took = sync_under_load(alone);
    assert!(took > 2 * alone, "{took:?}");
}

#[test]
fn priority_writes_go_first_and_then_the_client_that_asks_for_less() {
    finds(Mutation::WritesWaitInOneLine, || {
        let mut queue = WriteQueue::new(LIMITS);
        let passes = fill(&mut queue, put(1, 0, 1000));
        for number in 0..5 {
            queue.push(put(1, 0, 1000), format!("greedy {number}"));
        }
        queue.push(put(2, 0, 1500), "modest".to_owned());
        queue.push(renewal(1), "renewal".to_owned());
        for pass in passes {
            queue.finish(pass, WriteEnd::Other, NOW);
        }
        let order: Vec<_> = std::iter::from_fn(|| Some(queue.pop(NOW)?.1)).take(4).collect();
        assert_eq!(order, ["renewal", "greedy 0", "modest", "greedy 1"]);
    });
}

#[test]
fn the_largest_value_passes_and_blocks_no_small_write() {
    let mut queue = WriteQueue::<()>::new(LIMITS);
    assert_eq!(fill(&mut queue, put(1, 0, 3 << 20)).len(), 1);
    assert!(fill(&mut queue, put(2, 0, 100)).len() > 16);
    assert!(fill(&mut queue, renewal(3)).len() > 16);
}

#[test]
fn partitions_that_are_stuck_leave_room_for_others() {
    let mut queue = WriteQueue::<()>::new(LIMITS);
    let counts: Vec<_> = (0..4).map(|partition| fill(&mut queue, put(1, partition, 100)).len()).collect();
    assert!(counts.is_sorted_by(|one, next| one / 2 <= *next && next < one), "{counts:?}");
}

#[test]
fn a_full_queue_drops_the_last_write_of_the_greediest_client() {
    let mut queue = WriteQueue::new(LIMITS);
    for number in 0..8 {
        queue.push(put(1, 0, 1_000_000), number);
        assert_eq!(queue.overflow(), None);
    }
    let modest = queue.push(put(2, 1, 1_000_000), 8);
    assert_eq!([queue.overflow(), queue.overflow()], [Some(7), None]);
    assert_eq!([queue.withdraw(modest), queue.withdraw(modest)], [Some(8), None]);
    queue.check_invariants().unwrap();
}

#[test]
fn a_window_narrows_after_a_refusal_and_when_it_is_not_used() {
    let mut window = Window::new(LIMITS.target, None);
    let first = window.bytes();
    window.adapt(1 << 20, Duration::ZERO, false);
    assert_eq!(window.bytes(), first, "nothing waits");
    window.adapt(1 << 20, Duration::ZERO, true);
    window.shrink(1 << 20);
    assert_eq!(window.bytes(), first + (1 << 19));
    window.forget_unused(0, false, NOW + Duration::from_secs(5));
    assert_eq!(window.bytes(), first);
}

#[test]
fn a_probe_goes_on_while_writes_drain_and_gives_up_without_them() {
    let at = |ms| NOW + Duration::from_millis(ms);
    let mut window = Window::new(LIMITS.target, None);
    let whole = window.bytes();
    window.note_time(Duration::ZERO, true);
    window.probe(at(0), true, at(120));
    window.probe(at(110), true, at(330));
    window.end_overdue_probe(at(540));
    assert!(window.bytes() < whole);
    window.end_overdue_probe(at(1000));
    assert_eq!(window.bytes(), whole);
}
