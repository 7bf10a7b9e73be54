//! Labels, stops and the stream of members, as scripts use them.

use super::{LIMIT, Lab};

#[test]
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
    assert_eq!(web.output().lines().count(), 6, "{}", web.output());
}
