//! A typed ticket leaves the list of processes, and the command works as before.

use std::fs;

use rustix::process::Signal;

use crate::fixtures::lab::LIMIT;
use crate::fixtures::lab::script::one_node;

#[test]
fn a_command_that_runs_shows_no_ticket_and_keeps_its_process() {
    let lab = one_node();
    lab.put(0, "k", "value");
    let ticket = lab.output_of(0, &["ticket"]).trim().to_owned();
    lab.script(0, r#"ln -s "$0" called"#);
    for (words, ready) in [
        ("up --in-memory --weight 0 --port 0 --join TICKET", "joined the swarm"),
        ("watch k --server=TICKET,TICKET", "value"),
        ("--server TICKET lock a -- sh -c 'echo runs; cat'", "runs"),
    ] {
        let line =
            format!("trap '' HUP; exec ./called --runtime-dir apart {}", words.replace("TICKET", &ticket));
        let mut process = lab.start_script(0, "said", &line);
        process.says(ready, LIMIT);
        let [arguments, name] = ["cmdline", "comm"]
            .map(|file| fs::read_to_string(format!("/proc/{}/{file}", process.id())).unwrap());
        assert!(!arguments.contains(&ticket) && arguments.contains("not shown"), "{arguments}");
        assert_eq!(name, "called\n");
        assert!(!process.catches(Signal::HUP), "{words}");
        assert!(!process.output().contains("is ignored"), "{}", process.output());
        process.signal(Signal::TERM);
        process.ended(LIMIT);
    }
}

#[test]
fn a_command_gets_its_real_words_and_its_input_and_passes_no_pipe_on() {
    let lab = one_node();
    let ticket = lab.output_of(0, &["ticket"]).trim().to_owned();
    let inner = format!(
        r#"'"$0" put saved {ticket} >/dev/null; cat; printf "[%s]" "$@" | od -c; ls /proc/self/fd' "$0" '' "$(printf '\377')""#
    );
    let run = |before: &str| lab.script(0, &format!("echo input | {before} sh -c {inner}"));
    assert_eq!(run(&format!(r#""$0" --server {ticket} lock a --"#)), run(""));
    assert_eq!(lab.get(0, "saved"), ticket);
}
