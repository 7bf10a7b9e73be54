//! The cache of the ports, in a process that is paused or cut off while its keys change.

use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

#[test]
#[ignore = "slow"]
fn a_port_that_was_paused_or_cut_off_answers_nothing_old() {
    let Some(mut lab) = (has("redis-cli") && has("curl")).then(|| Lab::bridge(2)).flatten() else { return };
    lab.up_by_script(0, "true", "--lan --open --redis 0 --http 0 --read-cache 0");
    lab.up_by_script(1, "true", "--lan --open --redis 0 --http 0 --weight 0");
    let ports = [0, 1].map(|node| lab.ports(node));
    let get = |node: usize, times: i32| {
        format!("exec stdbuf -oL redis-cli -p {} -r {times} -i 0.002 get k", ports[node].0)
    };
    let count = |lab: &Lab, node: usize, what: &str| -> u64 {
        let page = lab.script(node, &format!("curl -sf --noproxy '*' {}metrics", ports[node].1));
        let name = format!("roundtable_cache_{what}_total ");
        page.lines().find_map(|line| line.strip_prefix(&name)).expect("the metric").parse().unwrap()
    };
    let warm = |lab: &Lab| {
        let before = count(lab, 1, "hits");
        within(LIMIT, "the cache answers", || (count(lab, 1, "hits") > before).then_some(()));
    };
    let put = |lab: &Lab, value: &str| lab.script(0, &format!("redis-cli -p {} set k {value}", ports[0].0));

    let _reader = lab.start_script(1, "reader", &get(1, -1));
    for (value, pauses) in [("1", false), ("2", true), ("3", false), ("4", true)] {
        warm(&lab);
        if pauses {
            lab.pause(1);
        }
        assert_eq!(put(&lab, value), "OK\n");
        let mut read = lab.start_script(1, &format!("read{value}"), &get(1, 1));
        if pauses {
            lab.resume(1);
        }
        read.ended(LIMIT);
        assert_eq!(read.output().trim(), value);
    }
    warm(&lab);
    assert!(count(&lab, 1, "recalls") > 0);

    lab.cut(&[0], &[1]);
    assert_eq!(put(&lab, "5"), "OK\n");
    assert_ne!(lab.try_script(1, &get(1, 1)).out.trim(), "4");
    assert_eq!(lab.script(0, &get(0, 50)), "5\n".repeat(50));
    assert_eq!(count(&lab, 0, "hits"), 0);
}
