//! No machine fails, but clients ask for far more than the network carries.

use std::time::Duration;

use crate::fixtures::lab::faults::Fault;
use crate::fixtures::lab::{LIMIT, Lab, measured, now, since, within};
use crate::fixtures::skip::skip;

const KBIT: u32 = 8_000;
/// Longer than the lease of the locks.
const LASTS: Duration = Duration::from_secs(15);
/// The longest small write meanwhile, with the ten round trips of its connection through full links.
const WRITE_LIMIT: Duration = Duration::from_secs(4);

#[test]
#[ignore = "slow"]
fn a_greedy_writer_takes_no_lock_away_and_others_are_served() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up_all(0..3, &["--lan", "--open", "--partitions", "6"]);
    lab.settled();
    let (host, server) = (lab.client_hosts()[0], lab.addresses().join(","));
    let mut holders: Vec<_> = (0..3)
        .map(|number| {
            let line = format!(
                "exec \"$0\" lock job{number} --server {server} -- sh -c 'echo holds; exec sleep 600'"
            );
            lab.start_script(host, &format!("holder{number}"), &line)
        })
        .collect();
    for holder in &mut holders {
        holder.says("holds", LIMIT);
    }
    let put = |lab: &Lab, key: &str| {
        let said = lab.cli(host, &["put", key, "1", "--server", &server, "--timeout", "20s"]);
        assert_eq!(said.code, Some(0), "{said:?}");
        said.took
    };
    let packets = lab.suffer_while(&Fault::Overload(KBIT), |lab| {
        let (began, mut longest) = (now(), Duration::ZERO);
        for number in (0..).take_while(|_| since(began) < LASTS) {
            longest = longest.max(put(lab, &format!("modest{number}")));
        }
        measured("a small write beside a greedy writer", longest, WRITE_LIMIT);
    });
    assert!(packets > 1000, "the links were not full");
    for holder in &mut holders {
        assert_eq!(holder.try_ended(), None, "{}", holder.output());
    }
    measured("a small write afterwards", put(&lab, "afterwards"), Duration::from_secs(2));
    assert_eq!(lab.heard(" dead"), 0);
}

#[test]
#[ignore = "slow"]
fn status_and_metrics_show_an_overload_until_it_ends() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up_all(0..3, &["--lan", "--open", "--partitions", "3", "--http", "0"]);
    lab.settled();
    // With large values on their way out, the leaders are the bottleneck.
    (0..3).for_each(|node| lab.network().slow_upload(node, KBIT, 50));
    let pages = [0, 1, 2].map(|node| {
        let line = lab.says(node, "see the swarm at");
        (node, line.split([' ', '#']).find(|it| it.starts_with("http")).unwrap().to_owned())
    });
    // The sum over all nodes: writes wait only at leaders, and the ring may give a node none of three partitions.
    let metric = |lab: &Lab, name: &str| -> f64 {
        let of = |(node, page): &(usize, String)| {
            let line = format!("curl -s --noproxy '*' {page}metrics | sed -n 's/^roundtable_{name} //p'");
            lab.script(*node, &line).trim().parse::<f64>().expect(name)
        };
        pages.iter().map(of).sum()
    };
    let is_overloaded = |lab: &Lab| lab.json(0, &["status"]).map(|it| it["load"]["overloaded"] == true);
    assert_eq!(is_overloaded(&lab), Some(false));
    let line = "exec \"$0\" bench --clients 256 --connections 32 --value-size 100000 --keys 32 --seconds 600";
    let greedy = lab.start_script(0, "greedy", line);
    within(LIMIT, "status warns", || lab.cli(0, &["status"]).out.contains("\nOVERLOADED: ").then_some(()));
    within(LIMIT, "writes are refused", || (metric(&lab, "overload_refusals_total") > 0.0).then_some(()));
    // A refusal on the way can come first: a delay is counted when it ends.
    within(LIMIT, "writes wait", || (metric(&lab, "write_queue_delay_seconds_sum") > 0.1).then_some(()));
    drop(greedy);
    within(LIMIT, "the overload ends", || (is_overloaded(&lab) == Some(false)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn readers_on_a_full_link_are_not_told_that_a_quorum_is_missing() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    if lab.try_script(0, "command -v redis-cli").code != Some(0) {
        return skip("there is no redis-cli here");
    }
    lab.up_all(0..3, &["--lan", "--open", "--partitions", "12", "--redis"]);
    lab.settled();
    lab.script(0, "for key in $(seq 0 19); do printf %0500000d 0 | \"$0\" put $key - || exit; done");
    (0..3).for_each(|node| lab.network().slow_upload(node, KBIT, 50));
    let said =
        lab.script(0, "for n in $(seq 100); do redis-cli -r 3 get $((n % 20)) | cut -c -60 & done; wait");
    assert!(said.contains("no answer came in time"), "the links were not full: {said}");
    assert!(!said.contains("quorum"), "{said}");
}
