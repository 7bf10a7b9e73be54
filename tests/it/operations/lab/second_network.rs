//! A link that has moved to a second network shows in the log, and the manual's advice moves it back.

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::{LIMIT, Lab, within};

#[test]
#[ignore = "slow"]
fn a_link_that_moves_to_wifi_and_back_is_logged_each_time() {
    const MOVED: &str = "runs over another network";
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_all_durable_with(0..2, &["--lan", "--open", "--partitions", "1"]);
    lab.settled();
    lab.stop(1);
    lab.up_durable(1);
    lab.settled();
    lab.network().add_wifi(0, 1);
    within(LIMIT, "each knows the other's second address", || {
        let knows = |host, ip| lab.json(host, &["members"]).is_some_and(|it| it.to_string().contains(ip));
        (knows(0, "10.88.0.2") && knows(1, "10.88.0.1")).then_some(())
    });
    assert_eq!(lab.heard(MOVED), 0, "a restart on the same network is no move");

    lab.cut(&[0], &[1]);
    let line = lab.says(0, &format!("{MOVED}: 10.88.0.2 instead of {}", address(1)));
    assert!(!line.to_lowercase().contains("warn"), "{line}");
    lab.heal();
    lab.script(1, "ip link set wlan0 down");
    lab.says(0, &format!("{MOVED}: {} instead of 10.88.0.2", address(1)));
    assert_eq!(lab.node(0).output().matches(MOVED).count(), 2);
}
