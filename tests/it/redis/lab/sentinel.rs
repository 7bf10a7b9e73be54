//! What Sentinel clients hear when they reach all nodes, and one node is cut off from the others.

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

#[test]
#[ignore = "slow"]
fn a_node_that_is_cut_off_drops_its_redis_clients_and_the_others_call_them() {
    let Some(mut lab) = has("redis-cli").then(|| Lab::bridge(4)).flatten() else { return };
    let flags = "--lan --open --redis 0.0.0.0:6379 --redis-password-file password";
    lab.script(0, "echo word >password");
    for node in 0..3 {
        lab.up_by_script(node, "true", flags);
    }
    lab.settled();
    lab.up_by_script(3, "true", &format!("{flags} --weight 0"));
    let [client, _] = lab.client_hosts();
    let redis = |node, command| format!("exec stdbuf -oL redis-cli -a word -h {} {command}", address(node));
    within(LIMIT, "node 1 knows the port of node 0", || {
        lab.script(client, &redis(1, "sentinel sentinels default")).contains(&address(0)).then_some(())
    });
    let [mut survivor, cut_off @ ..] = [1, 0, 3].map(|node| {
        let mut listener =
            lab.start_script(client, &format!("heard{node}"), &redis(node, "subscribe +switch-master"));
        listener.says("subscribe", LIMIT);
        listener
    });
    lab.cut(&[0, 3], &[1, 2]);
    let switch = survivor.says("default ", LIMIT);
    assert!([1, 2].into_iter().any(|node| switch.ends_with(&format!(" {} 6379", address(node)))), "{switch}");
    for mut listener in cut_off {
        listener.ended(LIMIT);
        assert!(!listener.output().contains("default "), "{}", listener.output());
    }
    let has_role = |role: &str| {
        let said = ["role", "info replication"].map(|command| lab.try_script(client, &redis(0, command)).out);
        (said[0].starts_with(role) && said[1].contains(&format!("role:{role}"))).then_some(())
    };
    within(LIMIT, "it calls itself a replica", || has_role("slave"));
    lab.heal();
    within(LIMIT, "it is a master again", || has_role("master"));
}
