//! Labels, stops and the stream of members, as scripts use them.

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, within};

#[test]
#[ignore = "slow"]
fn a_watch_tells_a_stop_from_a_crash_and_outlasts_its_node_and_the_quorum() {
    let mut lab = Lab::this_machine();
    let up = |lab: &mut Lab, node: usize, labels: &str, format: &str| {
        let (name, directory) = (format!("n{node}"), lab.file(&format!("data{node}")));
        let options = ["--name", &name, "--label", labels, "--data-dir", directory.to_str().unwrap()];
        lab.up(node, &[&options[..], &["--partitions", "1", "--format", format]].concat());
    };
    up(&mut lab, 0, "role=web", "text");
    lab.ready(0);
    let script =
        r#"echo "$ROUNDTABLE_EVENT $ROUNDTABLE_MEMBER_NAME $ROUNDTABLE_MEMBER_LABELS [$ROUNDTABLE_HOSTS]""#;
    let mut web = lab.begin("web", &["members", "--watch", "--label", "role=web", "--", "sh", "-c", script]);
    let mut all = lab.begin("all", &["members", "--watch"]);
    web.says("listed   [127.0.0.1]", LIMIT);
    all.says("listed\tn0..", LIMIT);
    up(&mut lab, 1, "role=web,v=$(id)", "text");
    up(&mut lab, 2, "role=db", "json");
    web.says("joined n1 role=web,v=$(id) [127.0.0.1]", LIMIT);
    assert!(all.says("joined\tn2..", LIMIT).ends_with("\trole=db"));
    lab.says(1, "any one node may stop");

    let mut chat = lab.begin("chat", &["chat"]);
    chat.types("/members\n");
    chat.says("n2..", LIMIT);

    lab.terminate(1);
    chat.says(" stopped)", LIMIT);
    web.says("stopped n1", LIMIT);
    lab.says(0, " stopped)");
    assert!(lab.says(2, r#""change":"died""#).contains(r#""stopped":true"#));
    lab.kill(0);
    web.says("died n0 role=web []", LIMIT);
    let table = lab.cli(0, &["members", "--label", "role=web"]).out;
    let state = |name| table.lines().find(|line| line.starts_with(name))?.split_whitespace().nth(1);
    assert_eq!(["n0", "n1", "n2"].map(state), [Some("dead"), Some("stopped"), None], "{table}");

    up(&mut lab, 1, "role=web", "text");
    web.says("returned n1 role=web [127.0.0.1]", LIMIT);
    lab.kill(1);
    web.says("died n1", LIMIT);
    let runs = web.output().lines().filter(|line| !line.contains("is cut off, or")).count();
    assert_eq!(runs, 6, "{}", web.output());
}

/// Watches the members from a host, until the last event leaves just these hosts alive.
fn watch_hosts(lab: &Lab, host: usize, options: &[&str]) -> impl Fn(&[usize]) + use<> {
    let mut command = lab.roundtable(host);
    command.args(["members", "--watch"]).args(options).args([
        "--",
        "sh",
        "-c",
        r#"echo "$ROUNDTABLE_HOSTS""#,
    ]);
    let watch = Process::spawn(command, &lab.file("hosts"));
    move |hosts| {
        let wanted = hosts.iter().map(|host| address(*host)).collect::<Vec<_>>().join(" ");
        let is_last = || (watch.output().lines().last() == Some(&wanted)).then_some(());
        within(LIMIT, &format!("the watch shows {wanted}"), is_last);
    }
}

#[test]
#[ignore = "slow"]
fn a_client_leaves_a_node_that_is_cut_off_from_the_others() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up_all(0..3, &["--lan", "--open", "--partitions", "1"]);
    lab.settled();
    let client = lab.client_hosts()[0];
    lab.cut(&[client], &[1, 2]);
    let shows = watch_hosts(&lab, client, &["--server", &address(0)]);
    shows(&[0, 1, 2]);
    lab.cut(&[0, client], &[1, 2]);
    shows(&[0]);
    lab.heal();
    lab.cut(&[0], &[1, 2]);
    shows(&[1, 2]);
    let put = lab.cli(client, &["--server", &address(0), "put", "key", "value"]);
    assert_eq!(lab.cli(1, &["get", "key"]).out.trim(), "value", "{put:?}");
}

#[test]
#[ignore = "slow"]
fn the_loopback_address_of_another_machine_is_no_host() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan", "--open", "--partitions", "1"]);
    std::fs::write(lab.file("boot"), "another machine").unwrap();
    lab.boots.insert(1, lab.file("boot"));
    lab.up(1, &["--open", "--listen", "127.0.0.1", "--join", &address(0), "--name", "hidden"]);
    let mut watch = lab.begin("watch", &["members", "--watch"]);
    let line = watch.says("\thidden..", LIMIT);
    assert_eq!(line.split('\t').nth(3), Some(""), "{line}");
}

#[test]
#[ignore = "slow"]
fn a_running_member_loses_and_regains_a_label_and_other_members_see_it() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "4"]);
    lab.up_with(1, &["--name", "web", "--label", "role=web"]);
    lab.up_with(2, &[]);
    lab.settled();
    let mut watch = lab.begin("watch", &["members", "--label", "role=web", "--watch"]);
    watch.says("listed\tweb", LIMIT);
    for (change, event) in [
        (&["--unset", "role"][..], "left\tweb"),
        (&["--set", "role=web"], "joined\tweb"),
        (&["--set", "rack=7", "--set", "role=web"], "rack=7,role=web"),
    ] {
        lab.output_of(0, &[&["label", "web"], change].concat());
        watch.says(event, LIMIT);
    }
    let refused = lab.cli(0, &["label", "web", "--set", &format!("long={}", "x".repeat(500))]);
    assert!(refused.code == Some(1) && refused.err.contains("512 bytes"), "{refused:?}");
    assert_eq!(watch.output().lines().count(), 4, "{}", watch.output());
    lab.settled();
}

#[test]
#[ignore = "slow"]
fn a_change_of_the_labels_outlasts_restarts_until_it_is_undone_or_its_option_changes() {
    let mut lab = Lab::this_machine();
    let directory = lab.file("data");
    let start = |lab: &mut Lab, labels: &str| {
        let directory = directory.to_str().unwrap();
        lab.up(0, &["--partitions", "1", "--name", "oak", "--data-dir", directory, "--label", labels]);
        lab.ready(0);
        lab.json(0, &["members"]).unwrap()["members"][0]["labels"].to_string()
    };
    start(&mut lab, "role=web");
    let said = lab.cli(0, &["label", "--unset", "role", "--unset", "rol", "--set", "note=disk"]);
    assert!(said.err.contains("no label `rol`") && said.err.contains("--reset"), "{said:?}");
    lab.kill(0);
    assert_eq!(start(&mut lab, "rack=7,role=web"), r#"{"note":"disk","rack":"7"}"#);
    lab.says(0, "a saved change");
    assert!(lab.output_of(0, &["members", "--label", "role=web"]).contains("--reset"));
    for (given, labels) in [("role=db", "db"), ("role=web", "web")] {
        lab.terminate(0);
        assert_eq!(start(&mut lab, given), format!(r#"{{"note":"disk","role":"{labels}"}}"#));
    }
    assert!(lab.output_of(0, &["label", "--reset"]).trim().ends_with("has the labels role=web"));
    lab.terminate(0);
    assert_eq!(start(&mut lab, "role=web"), r#"{"role":"web"}"#);
    assert!(!lab.output_of(0, &["members"]).contains("--reset"));
}
