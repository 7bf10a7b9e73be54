//! Scripts follow their configuration, and read why a counter is refused.

use std::fs;

use rustix::process::Signal;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, within};

/// Saves its input and the version as `run1`, `run2` and so on, waits while the file `hold` exists, and fails.
const HOOK: &str = r#"mkdir running || touch overlap
    { echo "${ROUNDTABLE_KEY_VERSION:+exists}"; cat; } >part; echo >>runs; mv part "run$(wc -l <runs)"
    while [ -e hold ]; do sleep 0.05; done
    rmdir running; exit 1"#;

impl Lab {
    fn watches(&self, words: &str) -> Process {
        self.start_script(0, "watch", &format!(r#"exec "$0" watch {words} --no-retry -- sh -c '{HOOK}'"#))
    }

    fn input_of_run(&self, number: usize) -> Vec<u8> {
        within(LIMIT, &format!("run {number}"), || fs::read(self.file(&format!("run{number}"))).ok())
    }

    fn has_run(&self, times: usize) {
        assert_eq!(fs::read(self.file("runs")).expect("a run").len(), times);
        assert!(!self.file("overlap").exists());
    }
}

#[test]
fn a_command_gets_each_value_exactly_and_tells_a_missing_key_from_an_empty_one() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "1"]);
    let mut watch = lab.watches("key --count 4");
    assert_eq!(lab.input_of_run(1), b"\n");
    lab.put(0, "key2", "of another key");
    lab.put(0, "key", "");
    assert_eq!(lab.input_of_run(2), b"exists\n");
    let value = [b"$(date) C:\\new \0\xff\r\n\n".as_slice(), &vec![b'x'; 500_000]].concat();
    fs::write(lab.file("value"), &value).expect("a file");
    assert_eq!(lab.put_file(0, "key", &lab.file("value")).code, Some(0));
    assert!(lab.input_of_run(3) == [b"exists\n", &value[..]].concat());
    lab.output_of(0, &["del", "key"]);
    assert_eq!(lab.input_of_run(4), b"\n");
    assert!(watch.ended(LIMIT).success() && watch.output().contains("the command failed for `key`"));
    assert_eq!(watch.output().matches("still watching").count(), 3);
    lab.has_run(4);
}

#[test]
#[ignore = "slow"]
fn a_command_gets_the_last_state_of_a_prefix_and_nothing_during_an_outage() {
    let mut lab = Lab::this_machine();
    let flags = ["--partitions", "4"];
    lab.up_durable_with(0, &flags);
    lab.ready(0);
    let exported = |lab: &Lab| format!("\n{}", lab.cli(0, &["export", "app/"]).out).into_bytes();
    lab.script(0, r#"touch hold; printf 'put app/%s first\n' a b c d | "$0" txn; "$0" put other 1"#);
    let mut watch = lab.watches("--prefix app/ --timeout 2s");
    assert_eq!(lab.input_of_run(1), exported(&lab));

    // The next run is due when the swarm goes down.
    lab.script(0, r#""$0" del app/a && "$0" put app/e Zürich && "$0" put app/b second"#);
    let last = exported(&lab);
    lab.kill(0);
    fs::remove_file(lab.file("hold")).expect("it exists");
    watch.says("reconnecting", LIMIT);
    lab.has_run(1);
    lab.up_durable_with(0, &flags);
    let is_whole = |input: &[u8]| String::from_utf8_lossy(input).matches("app/").count() >= 3;
    let runs = (2..10).find(|run| {
        let input = lab.input_of_run(*run);
        assert!(is_whole(&input), "{}", String::from_utf8_lossy(&input));
        input == last
    });
    assert!(runs.is_some(), "no run sees the last state");
    watch.signal(Signal::TERM);
    assert!(watch.ended(LIMIT).success() && !lab.file("overlap").exists());
}

#[test]
fn a_counter_with_a_line_end_is_refused_for_that_cause() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "1"]);
    let incr = |value: &str| {
        lab.try_script(0, &format!(r#"printf '{value}' | "$0" put n - --ttl 1h && "$0" incr n"#))
    };
    let other = incr(r"five\n");
    assert!(other.code != Some(0) && !other.err.contains("line end"), "{other:?}");
    for value in [r"5\n", r"5\r\n"] {
        let said = incr(value);
        assert!(said.code == other.code && said.err.contains("line end"), "{said:?}");
        let advised =
            said.err.rsplit('`').nth(1).and_then(|it| it.strip_prefix("roundtable ")).expect("advice");
        assert_eq!(lab.script(0, &format!(r#""$0" {advised} >/dev/null && "$0" incr n"#)).trim(), "6");
        assert!(lab.json(0, &["get", "n"]).expect("it exists")["ttl_ms"].is_u64());
    }
}
