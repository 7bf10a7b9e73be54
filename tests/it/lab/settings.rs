//! Environment variables as they come from files.

use super::{Lab, Said};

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
