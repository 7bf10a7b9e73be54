//! Environment variables as they come from files.

use crate::fixtures::lab::{Lab, Said};

impl Lab {
    fn with_variable(&self, name: &str, value: &str, line: &str) -> Said {
        let mut command = self.roundtable(0);
        command.env(format!("ROUNDTABLE_{name}"), value).args(line.split(' '));
        Self::said(command)
    }
}

#[test]
fn a_switch_that_says_false_is_off_and_an_empty_variable_is_not_set() {
    let mut lab = Lab::this_machine();
    lab.environment.insert(0, vec![("ROUNDTABLE_IN_MEMORY", "\"false\"\r".into())]);
    lab.up_with(0, &["--port", "0"]);
    lab.ready(0);
    for name in "SERVER SECRET SWARM SECRET_FILE TIMEOUT FORMAT LOG_FORMAT THREADS".split(' ') {
        for empty in ["", "\r"] {
            let said = lab.with_variable(name, empty, "put kept yes --timeout 60s");
            assert_eq!(said.code, Some(0), "{name}: {said:?}");
        }
    }
    lab.kill(0);
    lab.up_with(0, &["--port", "0"]);
    lab.ready(0);
    assert_eq!(lab.cli(0, &["get", "kept"]).out.trim(), "yes");
}

#[test]
fn a_node_starts_beside_the_variables_of_kubernetes_and_does_not_warn_of_them() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let variables = [
        ("ROUNDTABLE_PORT", "tcp://10.96.0.5:7400"),
        ("ROUNDTABLE_PORT_7400_TCP_PROTO", "tcp"),
        ("ROUNDTABLE_REDIS_PORT", "tcp://10.96.0.6:6379"),
        ("ROUNDTABLE_SERVICE_HOST", "10.96.0.5"),
        ("ROUNDTABLE_SERVICE_PORT_SWARM", "7400"),
    ];
    lab.environment.insert(0, variables.map(|(name, value)| (name, value.into())).into());
    lab.up_with(0, &["--in-memory", "--partitions", "1"]);
    lab.ready(0);
    assert!(!lab.node(0).output().contains("is ignored"));
}

#[test]
fn a_variable_that_makes_no_sense_is_refused_by_its_name() {
    let lab = Lab::this_machine();
    for (name, value) in [
        ("OPEN", "disabled"),
        ("IN_MEMORY", "flase\r"),
        ("LAN", "2"),
        ("NO_MDNS", "\"true"),
        ("MEMORY_LIMIT", "lots"),
        ("FORMAT", "xml"),
        ("SWARM", "shop\r"),
        ("DATA_DIR", "data\r"),
    ] {
        // `--server` is a later mistake: no node starts, whatever becomes of the variable.
        let said = lab.with_variable(name, value, "up --server 127.0.0.1:1");
        assert_eq!(said.code, Some(2), "{name}: {said:?}");
        assert!(said.err.contains(&format!("ROUNDTABLE_{name}")), "{name}: {said:?}");
    }
}

#[test]
#[ignore = "slow"]
fn variables_take_effect_with_the_unit_of_the_service() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let unit = include_str!("../../../../examples/deploy/roundtable.service");
    let defaults = unit.lines().filter_map(|line| line.strip_prefix("Environment=")?.split_once('='));
    let defaults: Vec<_> = defaults.filter(|(_, value)| !value.starts_with('/')).collect();
    let flags = unit.lines().find_map(|line| line.strip_prefix("ExecStart=roundtable up")).unwrap();
    let common = [("ROUNDTABLE_NO_MDNS", "true"), ("ROUNDTABLE_PARTITIONS", "1")];
    for (name, value, shown) in [
        ("ROUNDTABLE_PORT", "7500", "/tcp/7500"),
        ("ROUNDTABLE_LISTEN", "127.0.0.2:7600", "127.0.0.2/tcp/7600"),
        ("ROUNDTABLE_NAME", "kitchen", "kitchen"),
    ] {
        let variables = defaults.iter().copied().chain(common).chain([(name, value)]);
        lab.environment.insert(0, variables.map(|(name, value)| (name, value.into())).collect());
        lab.up_with(0, &flags.split_whitespace().collect::<Vec<_>>());
        lab.ready(0);
        let status = lab.cli(0, &["status"]);
        assert!(
            status.out.contains(shown) && !lab.node(0).output().contains("ignored"),
            "{name}: {status:?}"
        );
        lab.kill(0);
    }
}

#[test]
fn a_server_warns_of_an_unknown_variable_and_suggests_the_nearest() {
    let lab = Lab::this_machine();
    // Both lack an option, so they end at once.
    for line in ["up --tls-key key", "serve --redis 0 --tls-key key"] {
        let said = lab.with_variable("MEMORY_LIMT", "hush", line).err;
        assert!(
            said.contains("ROUNDTABLE_MEMORY_LIMT is ignored. Did you mean ROUNDTABLE_MEMORY_LIMIT?"),
            "{said}"
        );
        assert!(said.matches("ignored").count() == 1 && !said.contains("hush"), "{said}");
    }
}

#[test]
fn a_secret_and_a_ticket_may_be_quoted_and_wrapped() {
    let mut lab = Lab::this_machine();
    lab.up_by_script(0, r#"echo "'$(od -An -tx1 -N32 /dev/urandom)'" >secret"#, "--secret-file secret");
    lab.script(0, r#""$0" ticket --save plain && echo "'$(fold -w 40 plain)'" >ticket"#);
    lab.script(0, r#""$0" put key value --server @ticket --runtime-dir elsewhere"#);
}

#[test]
fn the_name_of_a_swarm_cannot_control_the_terminal() {
    let mut lab = Lab::this_machine();
    lab.up(0, &["--swarm", "a\x1b[2J"]);
    lab.says(0, r#""a\u{1b}[2J" has control characters"#);
    lab.up(1, &["--swarm", "a\x1b[2J", "--join", "127.0.0.1:1"]);
    lab.says(1, r"the swarm `a\u{1b}[2J`");
}

#[test]
#[cfg(feature = "jemalloc")]
fn the_program_brings_the_options_of_its_allocator() {
    let said = Lab::this_machine().try_script(0, "_RJEM_MALLOC_CONF=stats_print:true \"$0\" version");
    assert!(said.err.contains("opt.oversize_threshold: 2097152"), "{said:?}");
}
