//! A start script that puts its server in the background must not start it on every machine.

use crate::fixtures::lab::LIMIT;
use crate::fixtures::lab::process::Detached;
use crate::fixtures::lab::script::one_node;

#[test]
#[ignore = "slow"]
fn elect_and_shards_end_what_their_command_leaves_running_and_lock_does_not() {
    let lab = one_node();
    let server = Detached(lab.file("server"));
    for (away, exit, code) in [("", 0, 1), ("setsid", 0, 1), ("", 7, 7)] {
        let start = format!("{away} sleep 600 >/dev/null 2>&1 & echo $! >server; exit {exit}");
        let said = lab.try_script(0, &format!(r#""$0" elect leader -- sh -c '{start}'"#));
        let name = format!("sleep ({})", server.pid().expect("a server"));
        assert!(said.code == Some(code) && said.err.contains(&name) && !server.runs(), "{start}: {said:?}");
    }
    // A filter of the output ends by itself.
    let filtered = r#""$0" elect leader -- bash -c 'exec > >(cat >log); echo last'; cat log"#;
    assert_eq!(lab.script(0, filtered).trim(), "last");

    let start = "sh -c 'sleep 600 >/dev/null 2>&1 & echo $! >server'";
    lab.script(0, &format!(r#""$0" lock deploy -- {start}"#));
    assert!(server.runs());
    server.kill();
    let mut pool = lab.start_script(0, "pool", &format!(r#"exec "$0" shards pool --count 1 -- {start}"#));
    pool.says("Keep the server in the foreground", LIMIT);
}
