//! Verdicts, readiness, the live page and the example's alerts are true to what a write then does.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::ops::Range;

use serde_json::Value;

use crate::fixtures::lab::disk::{SmallDisk, files, flip, middle};
use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

const FLAGS: [&str; 6] = ["--lan", "--open", "--partitions", "4", "--http", "127.0.0.1:7480"];
const NO_QUORUM: &str = "RoundtableNoQuorum";

impl Lab {
    /// Three nodes on disk, each with an HTTP port.
    fn up_three(&mut self, more: &[&str]) {
        self.up_all_durable_with(0..3, &[&FLAGS[..], more].concat());
        self.settled();
    }

    fn fetch(&mut self, node: usize, path: &str) -> String {
        let link = self.link(node);
        let token = link.rsplit('#').next().expect("a token");
        self.script(
            node,
            &format!("curl -s --noproxy '*' -H 'Authorization: Bearer {token}' 127.0.0.1:7480{path}"),
        )
    }

    /// Waits until the page of node 0 has this level, and returns its sentence.
    fn page_is(&mut self, level: &str) -> String {
        within(LIMIT, &format!("the page is {level}"), || {
            let page: Value = serde_json::from_str(&self.fetch(0, "/v1/swarm")).ok()?;
            page["sentence"].as_str().filter(|_| page["level"] == level).map(str::to_owned)
        })
    }

    /// Writes about so many megabytes through node 0. Returns whether that has succeeded.
    fn import_megabytes(&self, prefix: &str, megabytes: usize) -> bool {
        let value = "x".repeat(50_000);
        let rows =
            (0..20 * megabytes).map(|number| format!(r#"{{"key":"{prefix}{number}","value":"{value}"}}"#));
        fs::write(self.file("rows"), rows.collect::<Vec<_>>().join("\n")).expect("a file");
        self.try_script(0, r#""$0" import rows --timeout 60s"#).code == Some(0)
    }

    /// The example's alerts that fire if the metrics of these nodes stay as they are.
    fn firing(&mut self, nodes: Range<usize>) -> BTreeSet<String> {
        let mut series = String::new();
        for node in nodes {
            let labels = format!(r#"job="roundtable",instance="m{node}""#);
            let metrics = self.fetch(node, "/metrics");
            for (metric, value) in
                metrics.lines().filter(|it| !it.starts_with('#')).filter_map(|it| it.rsplit_once(' '))
            {
                let (name, more) = metric.split_once('{').unwrap_or((metric, "}"));
                if !name.ends_with("_bucket") {
                    let _ =
                        writeln!(series, "{{series: '{name}{{{labels},{more}', values: '{value}+0x30'}},");
                }
            }
        }
        let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/monitoring/alerts.yml");
        // No alert is expected, so promtool prints those that fire.
        let query = r#"{expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}"#;
        let test = format!("{{interval: 1m, input_series: [{series}], promql_expr_test: [{query}]}}");
        fs::write(self.file("rules.yml"), format!("{{rule_files: ['{rules}'], tests: [{test}]}}"))
            .expect("a file");
        let said = self.try_script(0, "promtool test rules rules.yml 2>&1");
        let names = said.out.split("alertname=\"").skip(1).filter_map(|rest| rest.split('"').next());
        let names: BTreeSet<_> = names.map(str::to_owned).collect();
        assert_eq!(said.code == Some(0), names.is_empty(), "{said:?}");
        names
    }
}

#[test]
#[ignore = "slow"]
fn a_follower_far_behind_holds_up_the_stop_of_others_and_is_not_ready_after_a_restart() {
    let Some(mut lab) = Lab::named_machines(3) else { return };
    lab.up_all_durable_with(0..2, &FLAGS);
    lab.up_durable_with(2, &[&FLAGS[..], &["--weight", "1"]].concat());
    lab.settled();
    within(LIMIT, "it is ready", || (lab.cli(2, &["status"]).code == Some(0)).then_some(()));
    // It would take longer than any wait of this test.
    lab.network().slow(2, 500, 100);
    assert!(lab.import_megabytes("large", 20));
    let refused = lab.cli(0, &["stop", "db2", "--when-safe=3s"]);
    assert_eq!(refused.code, Some(5), "{refused:?}");
    assert!(!lab.fetch(2, "/readyz").contains("catching up"), "lag makes no node unready");

    lab.stop(2);
    lab.up_durable_with(2, &[&FLAGS[..], &["--weight", "1"]].concat());
    lab.ready(2);
    within(LIMIT, "it says why it is not ready", || {
        let status = lab.cli(2, &["status"]);
        assert_ne!(status.code, Some(0), "{status:?}");
        status.out.contains("still catching up").then_some(())
    });
    lab.network().fast(2);
    within(LIMIT, "it has caught up", || (lab.cli(2, &["status"]).code == Some(0)).then_some(()));
    lab.output_of(0, &["stop", "db2", "--when-safe"]);
    lab.put(0, "after", "the stop");
}

#[test]
#[ignore = "slow"]
fn a_quorum_that_damage_has_cost_is_a_problem() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_durable_with(0, &["--partitions", "1"]);
    lab.ready(0);
    for number in 0..12 {
        lab.put(0, &format!("key{number}"), "value");
    }
    lab.stop(0);
    let log = files(&lab.data_dir(0), ".log").pop().expect("a log");
    flip(&log, middle(&log));
    lab.up_durable_with(0, &[]);
    lab.ready(0);
    let doctor = lab.cli(0, &["doctor", "--no-mdns"]);
    assert!(doctor.code == Some(1) && doctor.out.contains("because data is damaged"), "{doctor:?}");
    lab.output_of(0, &["recover", "--force"]);
    within(LIMIT, "the problem is gone", || {
        (lab.cli(0, &["doctor", "--no-mdns"]).code == Some(0)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn the_page_names_both_a_full_disk_and_a_dead_node() {
    let Some(mut lab) = Lab::named_machines(3).filter(|_| has("curl")) else { return };
    let Some(disk) = SmallDisk::mount(&lab.data_dir(2), 64) else { return };
    lab.up_three(&[]);
    disk.fill();
    within(LIMIT, "the node finds its disk full", || {
        assert!(lab.import_megabytes("large", 1));
        lab.cli(2, &["status"]).out.contains("FULL").then_some(())
    });
    assert!(lab.page_is("care").contains("db3"));
    lab.kill(1);
    within(LIMIT, "the page names both causes", || {
        let sentence = lab.page_is("bad");
        (sentence.contains("full or hangs on db3") && sentence.contains("db2")).then_some(())
    });
    assert_ne!(lab.cli(0, &["put", "key", "value"]).code, Some(0));
}

#[test]
#[ignore = "slow"]
fn the_page_is_not_healthy_while_memory_is_full() {
    let Some(mut lab) = Lab::named_machines(3).filter(|_| has("curl")) else { return };
    lab.up_three(&["--memory-limit", "16MiB"]);
    lab.page_is("good");
    assert!(!lab.import_megabytes("large", 20));
    let sentence = lab.page_is("bad");
    assert!(sentence.starts_with("No new keys") && sentence.contains("the memory of"), "{sentence}");
    lab.output_of(0, &["del", "--prefix", "large", "--timeout", "60s"]);
    lab.page_is("good");
}

#[test]
#[ignore = "slow"]
fn the_alert_for_a_lost_quorum_fires_for_two_crashes_but_not_for_a_broken_link() {
    let Some(mut lab) = Lab::named_machines(3).filter(|_| has("curl") && has("promtool")) else { return };
    lab.up_all_durable_with(0..3, &[&FLAGS[..2], &FLAGS[4..]].concat());
    lab.settled();
    lab.page_is("good");
    lab.cut(&[1], &[2]);
    within(LIMIT, "only the nodes' own counts show the broken link", || {
        let misses_leaders = |metrics: String| {
            let mut counts =
                metrics.lines().filter_map(|it| it.strip_prefix("roundtable_partitions_without_quorum "));
            counts.any(|count| count != "0")
        };
        let by_own_counts = (0..3).any(|node| misses_leaders(lab.fetch(node, "/metrics")));
        (by_own_counts && !lab.firing(0..3).contains(NO_QUORUM)).then_some(())
    });
    lab.kill(1);
    lab.kill(2);
    within(LIMIT, "it fires", || lab.firing(0..1).contains(NO_QUORUM).then_some(()));
}

#[test]
#[ignore = "slow"]
fn an_alert_fires_beside_a_second_swarm() {
    const ALERT: &str = "RoundtableSecondSwarmOrTwin";
    let Some(mut lab) = Lab::named_machines(2).filter(|_| has("curl") && has("promtool")) else { return };
    lab.cut(&[0], &[1]);
    lab.up_all_durable_with(0..2, &FLAGS);
    for node in 0..2 {
        lab.ready(node);
        lab.put(node, "key", "its own");
    }
    assert!(!lab.firing(0..2).contains(ALERT));
    lab.heal();
    within(LIMIT, "it fires", || lab.firing(0..2).contains(ALERT).then_some(()));
}
