//! The chat, from a pipe and in a real terminal.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::Path;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, Said, binary, within};
use crate::fixtures::program::has;
use crate::fixtures::skip::skip;

fn one_node() -> Lab {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "4"]);
    lab
}

impl Lab {
    /// A chat that reads these bytes.
    fn chat(&self, nick: &str, input: &[u8]) -> Said {
        fs::write(self.file("typed"), input).unwrap();
        let mut command = self.roundtable(0);
        command.args(["chat", nick]).stdin(File::open(self.file("typed")).unwrap());
        Self::said(command)
    }

    /// A chat on a pseudo-terminal, at its first prompt.
    fn chat_in_terminal(&self, nick: &str) -> Option<Process> {
        let mut chat = self.chat_in(nick, "xterm")?;
        chat.says("> ", LIMIT);
        Some(chat)
    }

    fn chat_in(&self, nick: &str, terminal: &str) -> Option<Process> {
        if !cfg!(target_os = "linux") {
            skip("`script` has these options only on Linux");
            return None;
        }
        if !has("script") {
            return None;
        }
        let mut command = self.command(0, Path::new("script"));
        command.args(["-qefc", "stty cols 200 rows 50; exec \"$PROGRAM\" chat \"$NICK\"", "/dev/null"]);
        command.env("PROGRAM", binary()).env("NICK", nick).env("TERM", terminal).env("SHELL", "/bin/sh");
        Some(Process::spawn(command, &self.file(nick)))
    }

    fn waiters(&self, lock: &str) -> Option<usize> {
        Some(self.json(0, &["locks", lock])?["waiters"].as_array()?.len())
    }
}

/// Waits for a prompt, counted from 1. Between two prompts, Ctrl-C is a signal. Each prompt asks for bracketed paste.
fn at_prompt(chat: &Process, number: usize) {
    within(LIMIT, "the next prompt", || {
        (chat.output().matches("\x1b[?2004h").count() == number).then_some(())
    });
}

#[test]
fn what_is_typed_arrives_as_typed_or_fails_the_script() {
    let lab = one_node();
    let typed = "\u{feff}/put user {\"name\":\"ann\"}\r\n/put motto hello  world --ttl 1h\nC:\\Users\n\
                 /incr n 5\n/put old 1 --if-absent\n/put path C:\\new\n/get path\n/exit\n/put late 1\n";
    let said = lab.chat("हिन्दी", typed.as_bytes());
    assert_eq!(said.code, Some(0), "{said:?}");
    assert!(said.out.contains("हिन्दी: C:\\Users\n") && said.out.contains("\nC:\\new   ("), "{said:?}");
    for (key, value) in [("user", r#"{"name":"ann"}"#), ("motto", "hello  world"), ("n", "5"), ("old", "1")] {
        assert_eq!(lab.get(0, key), value);
    }
    assert!(lab.json(0, &["ttl", "motto"]).unwrap()["ttl_ms"].is_u64());
    assert_eq!(lab.cli(0, &["get", "late"]).code, Some(3));

    let said = lab.chat("bot", b"hello\n/put n 6 --if-absent\n/put onlykey\n/put after 1\n");
    assert!(said.code == Some(4) && said.err.contains("2 lines failed, first line 2"), "{said:?}");
    assert_eq!(lab.get(0, "after"), "1");
    assert_eq!(lab.chat("bot", b"/get missing\n").code, Some(3));
    assert_ne!(lab.chat("bot", b"/put gbk \xb1\xb1\xbe\xa9\n").code, Some(0));
    assert_eq!(lab.cli(0, &["get", "gbk"]).code, Some(3));
}

#[test]
#[ignore = "slow"]
fn a_scan_leaves_out_the_chat_and_others_cannot_control_the_terminal() {
    let lab = one_node();
    lab.put(0, "before", "1");
    lab.put(0, "name", "ann\x1b[2J");
    lab.put(0, "chat/lobby/who/1", "eve\x1b[2J");
    let said = lab.chat("bot", format!("{}a\x1b[2J\n/scan\n/who\n", "hello\n".repeat(100)).as_bytes());
    let keys: Vec<&str> = said.out.lines().filter_map(|line| Some(line.split_once('\t')?.0)).collect();
    assert_eq!(keys, ["before", "name"]);
    assert!(said.out.contains("bot, eve\\u{1b}[2J") && !said.out.contains('\x1b'), "{said:?}");
    assert!(lab.chat("bot", b"/scan chat/\n").out.contains("chat/lobby/0"));
}

#[test]
fn every_pasted_command_runs() {
    let lab = one_node();
    let Some(mut chat) = lab.chat_in_terminal("ann") else { return };
    // More than the editor reads at once.
    let commands = |key: &str| {
        (0..100).fold(String::new(), |mut text, _| {
            write!(text, "/incr {key}\r").unwrap();
            text
        })
    };
    let counted = |key| within(LIMIT, key, || (lab.cli(0, &["get", key]).out == "100").then_some(()));
    chat.types(&commands("plain"));
    counted("plain");
    chat.types(&format!("\x1b[200~{}\x1b[201~\r", commands("bracketed")));
    counted("bracketed");
    chat.types("/exit\r");
    assert!(chat.ended(LIMIT).success());
    assert_eq!(chat.output().lines().filter(|line| line.trim() == "100").count(), 2, "{}", chat.output());
}

#[test]
fn a_pasted_value_and_a_half_typed_line_go_nowhere() {
    let lab = one_node();
    let Some(mut chat) = lab.chat_in_terminal("ann") else { return };
    chat.types("\x1b[200~/put key \"BEGIN\rhidden\rEND\"\x1b[201~\r");
    chat.says("nothing was run or sent", LIMIT);
    at_prompt(&chat, 2);
    chat.types("half\x03");
    at_prompt(&chat, 3);
    // The key for the previous entry, of which there is none.
    chat.types("\x1b[Awhole\r/history\r");
    chat.says("ann: whole", LIMIT);
    at_prompt(&chat, 5);
    chat.types("\x03");
    assert!(chat.ended(LIMIT).success());

    assert_eq!(lab.cli(0, &["get", "key"]).code, Some(3));
    let room = lab.chat("bot", b"/scan *\n");
    assert!(room.out.ends_with("lists the commands\nann: whole\nno keys\n"), "{room:?}");
    assert!(room.err.contains("try `/scan`"), "{room:?}");
}

#[test]
#[ignore = "slow"]
fn the_chat_names_a_stopped_node_and_the_problem() {
    let mut lab = Lab::this_machine();
    lab.up_all_durable_with(0..3, &["--partitions", "1"]);
    lab.settled();
    assert_eq!(lab.chat("bot", b"/members\n").err, "");
    lab.stop(2);
    let said = within(LIMIT, "the node has stopped", || {
        Some(lab.chat("bot", b"/members\n")).filter(|said| said.err.contains("start it again"))
    });
    assert!(said.out.contains(" stopped ") && !said.out.contains("start it again"), "{said:?}");
    assert_eq!(lab.chat("bot", b"hello\n").err, "");
    let Some(chat) = lab.chat_in_terminal("ann") else { return };
    within(LIMIT, "the problem is shown at the start", || {
        chat.output().contains("start it again").then_some(())
    });
}

#[test]
fn the_room_goes_on_while_a_person_waits_for_a_lock() {
    let lab = one_node();
    let Some(mut ann) = lab.chat_in_terminal("ann") else { return };
    let Some(mut bob) = lab.chat_in_terminal("bob") else { return };
    ann.says("* bob is here", LIMIT);
    bob.types("/lock door\r");
    bob.says("you hold `door`", LIMIT);

    ann.types("/lock door\rstill here\r");
    bob.says("ann: still here", LIMIT);
    within(LIMIT, "ann waits", || (lab.waiters("door")? == 1).then_some(()));
    ann.types("/unlock door\r");
    within(LIMIT, "ann gives up", || (lab.waiters("door")? == 0).then_some(()));
    ann.types("/lock door\r");
    within(LIMIT, "ann waits again", || (lab.waiters("door")? == 1).then_some(()));

    bob.types("/nick rob\r");
    ann.says("* bob is now rob", LIMIT);
    bob.types("/quit\r");
    ann.says("* rob has left", LIMIT);
    ann.says("you hold `door`", LIMIT);
    ann.types("/quit\r");
    assert!(ann.ended(LIMIT).success() && bob.ended(LIMIT).success());
    assert_eq!(lab.cli(0, &["locks", "door"]).code, Some(3));
}

#[test]
fn a_person_watches_keys_changes_rooms_and_sends_no_command_by_mistake() {
    let lab = one_node();
    let Some(mut ann) = lab.chat_in_terminal("ann") else { return };
    ann.types("put password x\r");
    ann.says("not sent: it looks like a command", LIMIT);
    ann.types("/watch conf/\r");
    ann.says("you watch the keys", LIMIT);
    ann.types("/lock door\r/room dev\r/say help\r");
    ann.says("in the room dev", LIMIT);
    lab.put(0, "conf/db", "one");
    ann.says("~ conf/db = one", LIMIT);
    within(LIMIT, "the message is sent", || {
        lab.cli(0, &["scan", "chat/dev/0"]).out.contains("help").then_some(())
    });
    assert_eq!(lab.cli(0, &["scan", "chat/lobby/"]).out, "", "no message, and nobody is there");
    assert_eq!(lab.cli(0, &["locks", "door"]).code, Some(0));

    assert!(lab.chat("bot", b"/room dev\nexit\n").out.contains("ann: help\nbot: exit\n"));
    let line = ann.says("bot: exit", LIMIT);
    let time = line.strip_suffix(" bot: exit").and_then(|before| before.get(before.len() - 5..)).unwrap();
    assert!(time.split(':').map(|part| part.parse::<u8>().is_ok()).eq([true; 2]), "{line:?}");
    ann.types("/exit\r");
    assert!(ann.ended(LIMIT).success());
    assert!(lab.cli(0, &["scan", "conf/*"]).err.contains("`roundtable scan 'conf/'`"));
}

#[test]
#[ignore = "slow"]
fn without_a_quorum_the_chat_and_other_commands_say_what_did_not_happen() {
    let mut lab = Lab::this_machine();
    lab.up_all(0..2, &["--partitions", "1"]);
    lab.settled();
    let mut chat = lab.begin("chat", &["chat", "ann"]);
    chat.says("you are ann", LIMIT);
    lab.kill(1);
    chat.says("the room waits for a quorum", LIMIT);
    chat.types("anyone?\n");
    chat.close_input();

    let (lock, get) = (lab.cli(0, &["lock", "it", "--wait", "1s", "--", "true"]), lab.cli(0, &["get", "k"]));
    assert!(lock.code == Some(5) && !lock.err.contains("--stale"), "{lock:?}");
    assert!(get.code == Some(5) && get.err.contains("`get --stale`"), "{get:?}");
    chat.says("not sent: no quorum", LIMIT);
    chat.says("your name and your locks go when their leases end", LIMIT);
    assert_eq!(chat.ended(LIMIT).code(), Some(5));
}

#[test]
#[ignore = "slow"]
fn news_appears_whatever_key_was_pressed_last() {
    let lab = one_node();
    let Some(mut chat) = lab.chat_in_terminal("ann") else { return };
    let mut bob = lab.start_script(0, "bob", r#"exec "$0" chat bob"#);
    // Left out are the keys that end the line or the chat, or suspend it.
    let with_ctrl = (0..0x20).filter(|key| !b"\x03\x04\n\r\x1a\x1c".contains(key)).map(|key| vec![key]);
    let with_alt = (0..0x80).filter(|key| *key != 0x1a).map(|key| vec![0x1b, key]);
    let others = ["/\t", "/lo\t", "\x1bé", "\x1b[15;2~"].map(Vec::from);
    for (number, keys) in with_ctrl.chain(with_alt).chain(others).enumerate() {
        chat.types_bytes(&[if keys.starts_with(b"/") { &[][..] } else { b"x" }, &keys].concat());
        if matches!(keys[..], [0x1b] | [0x1b, 0x1b | b'[' | b'O']) {
            // Only a pause tells these keys from the start of a longer sequence.
            std::thread::sleep(std::time::Duration::from_secs(1));
        }
        bob.types(&format!("news {number}.\n"));
        chat.says(&format!("bob: news {number}."), LIMIT);
        // Some keys fill the line, so the next one is Ctrl-A, and Ctrl-K clears that text. If it is lost, the `x` stays.
        chat.types(&format!("\x01\x0b/put key {number}.\r"));
        within(LIMIT, &format!("the command after {keys:?} runs"), || {
            (lab.cli(0, &["get", "key"]).out == format!("{number}.")).then_some(())
        });
        at_prompt(&chat, number + 2);
    }
    assert!(!bob.output().contains("ann:"), "{}", bob.output());
}

#[test]
fn two_chats_keep_each_others_history_and_sigterm_restores_the_terminal() {
    let lab = one_node();
    let (Some(mut ann), Some(mut bob)) = (lab.chat_in_terminal("ann"), lab.chat_in_terminal("bob")) else {
        return;
    };
    for (chat, key) in [(&mut ann, "one"), (&mut bob, "two")] {
        chat.types(&format!("/incr {key}\r"));
        at_prompt(chat, 2);
    }
    let mut command = lab.command(0, Path::new("script"));
    let line = r#"before=$(stty -g); sh -c 'echo $$ >id; exec "$PROGRAM" chat eve'; echo "code $?"
        [ "$before" = "$(stty -g)" ] && echo restored"#;
    command.args(["-qefc", line, "/dev/null"]).current_dir(lab.file(""));
    command.env("PROGRAM", binary()).env("TERM", "xterm").env("SHELL", "/bin/sh");
    let mut eve = Process::spawn(command, &lab.file("eve"));
    at_prompt(&eve, 1);
    for key in ["two", "one"] {
        eve.types("\x1b[A");
        eve.says(&format!("/incr {key}"), LIMIT);
    }
    lab.script(0, "kill -TERM $(cat id)");
    eve.says("restored", LIMIT);
    assert!(eve.output().contains("\x1b[?2004l") && eve.output().contains("code 143"), "{}", eve.output());
}

#[test]
#[ignore = "slow"]
fn a_stray_byte_drops_its_entry_and_keeps_the_locks() {
    let lab = one_node();
    let Some(mut chat) = lab.chat_in_terminal("ann") else { return };
    chat.types("/lock deploy\r");
    at_prompt(&chat, 2);
    // Far more than the editor reads at once.
    chat.types_bytes(&[b"\x1b[200~caf\xe9 ", "hidden\r".repeat(2000).as_bytes(), b"\x1b[201~\r"].concat());
    chat.says("not UTF-8", LIMIT);
    at_prompt(&chat, 3);
    chat.types("still here\r/history\r");
    chat.says("ann: still here", LIMIT);
    assert!(!chat.output().contains("ann: hidden"));
    assert_eq!(lab.cli(0, &["locks", "deploy"]).code, Some(0));
}

#[test]
fn a_terminal_without_line_editing_has_news_and_the_guards() {
    let lab = one_node();
    let Some(mut chat) = lab.chat_in("ann", "dumb") else { return };
    chat.says("you are ann", LIMIT);
    chat.types("put key secret\n");
    chat.says("not sent: it looks like a command", LIMIT);
    chat.types("/put key \"BEGIN\nhidden\nEND\"\n");
    chat.says("nothing was run or sent", LIMIT);
    lab.chat("bob", b"news\n");
    chat.says("bob: news", LIMIT);
    chat.types("hello\n/history\n");
    chat.says("ann: hello", LIMIT);
    assert!(!chat.output().contains("ann: hidden") && !chat.output().contains('\x1b'), "{}", chat.output());
}

#[test]
fn the_chat_takes_its_ticket_from_a_pipe() {
    let line = r#""$0" ticket | { exec 3<&0; echo hello | "$0" chat ann --server @/dev/fd/3; }"#;
    assert!(one_node().script(0, line).contains("ann: hello"));
}

#[test]
fn a_name_like_a_mistyped_code_is_refused_with_both_choices() {
    let lab = one_node();
    let refused = lab.chat("4-voilin-harbor", b"hello\n");
    assert!(refused.code == Some(2) && refused.err.contains("/nick"), "{refused:?}");
    assert!(lab.chat("ann", b"/nick 2-violin-fans\nhello\n").out.contains("2-violin-fans: hello"));
    assert!(lab.chat("2-fast-eddie", b"hello\n").out.contains("2-fast-eddie: hello"));
}
