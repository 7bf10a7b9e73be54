//! What an operator learns from a node: by its log, its metrics and `INFO`.

use serde_json::Value;

use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

const PORTS: &str = "--redis 0 --redis-timeout 1m --http 0";

fn lab_with_clients() -> Option<Lab> {
    (has("redis-cli") && has("curl")).then(Lab::this_machine)
}

#[test]
fn info_has_the_memory_limit_and_counts_the_traffic() {
    let Some(mut lab) = lab_with_clients() else { return };
    lab.up_by_script(0, "true", &format!("{PORTS} --memory-limit 64MiB"));
    lab.put(0, "key", "value");
    lab.up_by_script(1, "true", &format!("{PORTS} --weight 0"));
    for node in [0, 1] {
        let redis = format!("redis-cli -p {}", lab.ports(node).0);
        assert_eq!(lab.script(0, &format!("{redis} config get maxmemory")), "maxmemory\n67108864\n");
        let info = lab.script(0, &format!("{redis} info"));
        for field in [
            "maxmemory:67108864",
            "maxmemory_human:64.00M",
            "total_connections_received:2",
            "total_commands_processed:2",
            "total_net_input_bytes:54",
            "total_net_output_bytes:33",
        ] {
            assert!(info.lines().any(|line| line == field), "no {field} in {info}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_is_full_of_clients_says_so_and_answers_on_its_machine() {
    let Some(mut lab) = lab_with_clients() else { return };
    // That is room for 16 clients, and a reserve of 2.
    lab.up_by_script(0, "ulimit -n 64", PORTS);
    lab.put(0, "key", "first");
    let mut watchers = Vec::new();
    for number in 0..20 {
        watchers.push(lab.start_script(0, &format!("watch{number}"), "exec \"$0\" watch key"));
        watchers[number].says("first", LIMIT);
    }
    lab.says(0, "too many clients at the swarm port");
    lab.script(0, "\"$0\" status");
    let page = lab.ports(0).1;
    lab.script(
        0,
        &format!("curl --noproxy '*' {page}metrics | grep 'refused_total{{port=\"swarm\"}} [1-9]'"),
    );
}

#[test]
fn events_in_a_file_and_in_json_have_a_time() {
    let is_time =
        |text: &str| text.replace(|c: char| c.is_ascii_digit(), "0").starts_with("0000-00-00T00:00:00.");
    let mut lab = Lab::this_machine();
    lab.up(0, &["--partitions", "1"]);
    assert!(is_time(&lab.says(0, "created the swarm")));
    lab.up(1, &["--format", "json"]);
    for event in ["\"started\"", "\"joined\""] {
        let event: Value = serde_json::from_str(&lab.says(1, event)).unwrap();
        assert!(event["timestamp"].as_str().is_some_and(is_time), "{event}");
    }
}

#[test]
fn each_administrative_act_leaves_one_line_with_who_asked() {
    let Some(mut lab) = lab_with_clients() else { return };
    lab.up_by_script(0, "true", PORTS);
    let port = lab.ports(0).0;
    lab.script(
        0,
        "\"$0\" ticket --rights admin --note ada --save ada && \"$0\" put a 1 && \"$0\" backup file",
    );
    let issued = lab.says(0, "with the swarm's secret asked to issue");
    let ticket = issued.rsplit(' ').next().unwrap();
    lab.up_by_script(1, "true", "--weight 0");
    let other = lab.id(1);
    within(LIMIT, "node 0 knows the other", || {
        lab.script(0, "\"$0\" members --server @ada --format json").contains(&other).then_some(())
    });
    let acts = [
        ("expel", format!("\"$0\" expel {other}")),
        ("flush", format!("redis-cli -p {port} -a \"$(cat ada)\" flushall")),
        ("grow", "\"$0\" grow".to_owned()),
        ("restore", "\"$0\" restore file".to_owned()),
        ("revoke", format!("\"$0\" revoke {ticket}")),
    ];
    for (act, line) in &acts {
        lab.script(0, &format!("ROUNDTABLE_SERVER=@ada {line}"));
        let logged = lab.says(0, &format!("asked to {act}"));
        assert!(logged.contains("127.0.0.1:") && logged.contains(&format!("{ticket} \"ada\"")), "{logged}");
    }
    assert_eq!(lab.node(0).output().matches("roundtable::audit").count(), 1 + acts.len());
}
