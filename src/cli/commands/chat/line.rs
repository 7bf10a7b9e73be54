//! Parses one typed line of the chat: a message to the room, or a command. No I/O.

use std::time::Duration;

use super::words::{Word, words};
use crate::commands::help::meant::meant;
use crate::output::exit::is_ticket;
use roundtable_client::report::units::parse_positive_duration;
use roundtable_core::text::narrow;

/// A parsed line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ChatInput {
    /// An empty line.
    Empty,
    /// A message to the room.
    Say(String),
    /// A list of the commands.
    Help,
    /// Set a key.
    Put {
        /// The key.
        key: String,
        /// Its new value.
        value: String,
        /// The condition for the write.
        condition: Option<WriteCondition>,
        /// Its time to live.
        ttl: Option<Duration>,
    },
    /// Add to a counter.
    Incr {
        /// The key.
        key: String,
        /// How much to add.
        by: i64,
    },
    /// Read a key.
    Get {
        /// The key.
        key: String,
    },
    /// Remove a key.
    Del {
        /// The key.
        key: String,
        /// Remove the key only if it is at this version.
        if_version: Option<u64>,
    },
    /// List keys.
    Scan {
        /// The prefix of the keys.
        prefix: String,
    },
    /// Show which nodes hold a key.
    Where {
        /// The key.
        key: String,
    },
    /// Show the changes of keys from now on.
    Watch {
        /// The prefix of the keys.
        prefix: String,
    },
    /// End a watch.
    Unwatch {
        /// Its prefix; `None`: all.
        prefix: Option<String>,
    },
    /// Enter another room.
    Room {
        /// Its name; `None`: only say which room this is.
        name: Option<String>,
    },
    /// Take a lock.
    Lock {
        /// The lock.
        name: String,
    },
    /// Release a lock.
    Unlock {
        /// The lock.
        name: String,
    },
    /// Show holders and waiters of locks.
    Locks,
    /// Show the swarm's members.
    Members,
    /// Show how many partitions each node holds.
    Ring,
    /// Show the last messages of the room.
    History {
        /// How many.
        count: u64,
    },
    /// Show who is in the room.
    Who,
    /// Connect to another node.
    Server {
        /// An address or a ticket.
        address: String,
    },
    /// Change the user's name.
    Nick {
        /// The new name.
        nick: String,
    },
    /// Leave the chat.
    Quit,
}

/// The condition for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriteCondition {
    /// The key is at this version.
    Version(u64),
    /// The key does not exist.
    Absent,
}

/// The usage and the purpose of each command, for `/help`, usage errors and completion.
pub(super) const COMMANDS: &[(&str, &str)] = &[
    ("/put KEY VALUE [--ttl TIME] [--if-version N | --if-absent]", "set a key"),
    ("/get KEY", "read a key"),
    ("/del KEY [--if-version N]", "remove a key"),
    ("/incr KEY [BY]", "add to a counter"),
    ("/scan [PREFIX]", "list keys; those of the chat only with /scan chat/"),
    ("/watch [PREFIX]", "show changes of keys as they come"),
    ("/unwatch [PREFIX]", "end that watch, or all"),
    ("/where KEY", "show which nodes hold a key"),
    ("/lock NAME", "take a lock until /unlock or /quit"),
    ("/unlock NAME", "release a lock, or stop waiting for it"),
    ("/locks", "show holders and waiters of locks"),
    ("/members", "show the swarm's members and problems"),
    ("/ring", "show how many partitions each node holds"),
    ("/who", "show who is in the room"),
    ("/history [N]", "show the last N messages; by default 100"),
    ("/room [NAME]", "enter another room"),
    ("/say TEXT", "send a message that looks like a command"),
    ("/server ADDRESS", "connect to another node, by its address, ticket or code"),
    ("/nick NAME", "change your name"),
    ("/help", "show this list"),
    ("/quit", "leave"),
    ("/exit", "leave"),
];

/// Maximum number of characters of a message, and of a name: what fits a screen.
pub(super) const MAX_MESSAGE_CHARS: usize = 4_000;
const MAX_NAME_CHARS: usize = 32;
/// How many messages `/history` shows without a number, and at most.
const USUAL_HISTORY: u64 = 100;
const MAX_HISTORY: u64 = 1_000;

/// Parses one line. `/` begins a command, `//` a message that begins with `/`.
///
/// # Errors
/// A sentence that says what is wrong and shows the right usage.
pub(super) fn parse(line: &str) -> Result<ChatInput, String> {
    let line = line.trim();
    if line.is_empty() {
        return Ok(ChatInput::Empty);
    }
    let Some(command) = line.strip_prefix('/') else {
        return say(line);
    };
    if command.starts_with('/') {
        return say(command);
    }
    let words = words(command);
    let Some((name, words)) = words.split_first() else { return unknown("") };
    let name = name.typed;
    if let ("say", [first, ..], [.., last]) = (name, words, words) {
        return say(first.through(*last));
    }
    if let ("put", [key, value @ ..]) = (name, words)
        && !value.is_empty()
    {
        return put(key.text()?, value);
    }
    let words: Vec<String> = words.iter().map(|word| word.text()).collect::<Result<_, _>>()?;
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let del = |key: &str, if_version| Ok(ChatInput::Del { key: key.to_owned(), if_version });
    match (name, words.as_slice()) {
        ("incr", &[key]) => Ok(ChatInput::Incr { key: key.to_owned(), by: 1 }),
        ("incr", &[key, by]) => {
            let by = by.parse().map_err(|_| format!("`{by}` is not a whole number"))?;
            Ok(ChatInput::Incr { key: key.to_owned(), by })
        }
        ("get", &[key]) => Ok(ChatInput::Get { key: key.to_owned() }),
        ("del", &[key]) => del(key, None),
        ("del", &[key, "--if-version", number]) => del(key, Some(version(number)?)),
        ("scan", &[]) => Ok(ChatInput::Scan { prefix: String::new() }),
        ("scan", &[prefix]) => Ok(ChatInput::Scan { prefix: prefix.to_owned() }),
        ("watch", &[]) => Ok(ChatInput::Watch { prefix: String::new() }),
        ("watch", &[prefix]) => Ok(ChatInput::Watch { prefix: prefix.to_owned() }),
        ("unwatch", &[]) => Ok(ChatInput::Unwatch { prefix: None }),
        ("unwatch", &[prefix]) => Ok(ChatInput::Unwatch { prefix: Some(prefix.to_owned()) }),
        ("room", &[]) => Ok(ChatInput::Room { name: None }),
        ("room", &[name]) => Ok(ChatInput::Room { name: Some(check_name(name.trim_start_matches('#'))?) }),
        ("where", &[key]) => Ok(ChatInput::Where { key: key.to_owned() }),
        ("lock", &[name]) if !name.is_empty() => Ok(ChatInput::Lock { name: name.to_owned() }),
        ("unlock", &[name]) => Ok(ChatInput::Unlock { name: name.to_owned() }),
        ("locks", &[]) => Ok(ChatInput::Locks),
        ("server", &[address]) => Ok(ChatInput::Server { address: address.to_owned() }),
        ("nick", &[nick]) => Ok(ChatInput::Nick { nick: check_name(nick)? }),
        ("members", &[]) => Ok(ChatInput::Members),
        ("ring", &[]) => Ok(ChatInput::Ring),
        ("who", &[]) => Ok(ChatInput::Who),
        ("history", &[]) => Ok(ChatInput::History { count: USUAL_HISTORY }),
        ("history", &[count]) => match count.parse() {
            Ok(count @ 1..=MAX_HISTORY) => Ok(ChatInput::History { count }),
            _ => Err(format!("usage: /history [N], with N from 1 to {MAX_HISTORY}")),
        },
        ("help", &[]) => Ok(ChatInput::Help),
        ("quit" | "exit", &[]) => Ok(ChatInput::Quit),
        _ => usage(name).map_or_else(|| unknown(name), |usage| Err(format!("usage: {usage}"))),
    }
}

/// [`parse`] for a person. It holds back a ticket, and a command without its slash, which may have a password: the room
/// would keep them. `commands` are those of the shell.
pub(super) fn parse_typed(line: &str, commands: &[&str]) -> Result<ChatInput, String> {
    if let Some(number) = rest_of_a_value(line) {
        return Err(format!(
            "nothing was run or sent: line {number} is no command, so it may belong to the value before it. Write a \
             value's line breaks as \\n within double quotes, or run `roundtable put KEY - < FILE` in a shell."
        ));
    }
    let line = line.trim();
    if is_ticket(line) {
        return Err(
            "not sent: it looks like a ticket; `/server` before it connects with it, and `/say` sends it to the room"
                .to_owned(),
        );
    }
    let command = line.strip_prefix("roundtable ").unwrap_or(line).trim_start();
    if let Some(name) = command_in(command, command != line) {
        return Err(format!(
            "not sent: it looks like a command; `/{name}` runs it, and `/say` before it sends it to the room"
        ));
    }
    // It may have a ticket or a code.
    if command != line && command.split_whitespace().next().is_some_and(|name| commands.contains(&name)) {
        return Err(
            "not sent: it looks like a command for a shell; `/say` before it sends it to the room".to_owned()
        );
    }
    parse(line)
}

/// The number of the first pasted line that follows a `/put` and is no command. Line by line, the key would get a part of
/// its value, and the room the rest.
pub(super) fn rest_of_a_value(entry: &str) -> Option<usize> {
    let is_command = |line: &str| name_in(line).is_some_and(|name| usage(name).is_some());
    let mut lines = (1..).zip(entry.lines().map(str::trim)).filter(|(_, line)| !line.is_empty());
    let mut follows_talk = false;
    lines.find(|(_, line)| {
        let begins = may_begin_a_value(line, follows_talk);
        follows_talk |= !is_command(line);
        begins
    })?;
    lines.find(|(_, line)| !is_command(line)).map(|(number, _)| number)
}

/// Whether a line stores a value, or is meant to. In the middle of talk, a mere mention of a command isn't, unless it
/// leaves a quote open. The same goes for a `put` without its slash.
fn may_begin_a_value(line: &str, follows_talk: bool) -> bool {
    let leaves_quote_open = line.matches('"').count() % 2 == 1;
    if let Some(name) = name_in(line) {
        let is_put = ["put", "set", "cas"].iter().any(|put| name.eq_ignore_ascii_case(put));
        return is_put && (!follows_talk || leaves_quote_open || parse(line).is_ok());
    }
    let command = line.strip_prefix("roundtable ").unwrap_or(line);
    leaves_quote_open && command_in(command, false).is_some_and(|name| name == "put")
}

/// The first word after a line's slash.
fn name_in(line: &str) -> Option<&str> {
    line.strip_prefix('/')?.split(char::is_whitespace).next()
}

/// The name of the command that a line without a slash spells: as the chat does, or in capitals as other tools do, or
/// with a wide slash. `is_announced`: the program's name came before, so the arguments don't matter.
fn command_in(line: &str, is_announced: bool) -> Option<String> {
    let wide = line.strip_prefix('\u{ff0f}');
    let line = wide.unwrap_or(line);
    let (typed, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let has_value = rest.split_whitespace().nth(1).is_some();
    let typed: String = typed.chars().map(narrow).collect();
    let name = match typed.as_str() {
        "SET" if has_value => "put".to_owned(),
        _ if typed.bytes().all(|letter| letter.is_ascii_uppercase()) => typed.to_ascii_lowercase(),
        _ => typed,
    };
    let is_command = match name.as_str() {
        name if usage(name).is_none() => false,
        _ if wide.is_some() => true,
        // Also with a wrong option.
        "put" if has_value => true,
        // Without its slash, `history` has no secret, and is a word.
        "say" | "history" => false,
        name => is_announced || parse(&format!("/{name} {rest}")).is_ok(),
    };
    is_command.then_some(name)
}

/// The value is all between the key and the options, as it was typed. Only a single word loses its quotes.
fn put(key: String, mut words: &[Word<'_>]) -> Result<ChatInput, String> {
    let mut condition = None;
    let mut ttl = None;
    loop {
        words = match words {
            [rest @ .., last] if !rest.is_empty() && last.typed == "--if-absent" && condition.is_none() => {
                condition = Some(WriteCondition::Absent);
                rest
            }
            [rest @ .., option, number]
                if !rest.is_empty() && option.typed == "--if-version" && condition.is_none() =>
            {
                condition = Some(WriteCondition::Version(version(&number.text()?)?));
                rest
            }
            [rest @ .., option, time] if !rest.is_empty() && option.typed == "--ttl" && ttl.is_none() => {
                ttl = Some(parse_positive_duration(&time.text()?).map_err(|error| error.to_string())?);
                rest
            }
            _ => break,
        };
    }
    // A mistyped option must not end up in the value of an unconditional write.
    let is_option = |word: &Word<'_>| {
        word.typed.strip_prefix("--").is_some_and(|name| name.starts_with(char::is_alphabetic))
    };
    let value = match words {
        [word] => word.text()?,
        [first, .., last] if !words.iter().any(is_option) => first.through(*last).to_owned(),
        _ => {
            return Err(format!(
                "usage: {}; quote a value that has `--` in it",
                usage("put").unwrap_or_default()
            ));
        }
    };
    Ok(ChatInput::Put { key, value, condition, ttl })
}

fn version(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("`{text}` is not a version: /put prints one, for example 12"))
}

/// The error for a name that no command has, with the one that the user may have meant.
fn unknown(name: &str) -> Result<ChatInput, String> {
    let lower = name.to_ascii_lowercase();
    let similar = meant(&lower).map(|meant| meant.trim_matches('`'));
    if let Some(command) =
        [lower.as_str()].into_iter().chain(similar).find(|command| usage(command).is_some())
    {
        return Err(format!("no command `/{name}`: did you mean `/{command}`?"));
    }
    Err(format!(
        "no command `/{}`; /help lists all, and `//` begins a message with a slash",
        name.escape_debug()
    ))
}

/// Checks the name of a person or a room: at most 32 characters of any script, digits, `-`, `_` and `.`.
///
/// # Errors
/// A sentence that says what a name may contain.
pub(crate) fn check_name(name: &str) -> Result<String, String> {
    // Many scripts need marks and joiners, which are no letters. Left out is what hides or reorders text.
    let fits = |c: char| match c {
        '\u{200b}'
        | '\u{200e}'
        | '\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{2069}'
        | '\u{feff}' => false,
        _ if c.is_ascii() => c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'),
        _ => !c.is_control() && !c.is_whitespace(),
    };
    if name.is_empty() || name.chars().count() > MAX_NAME_CHARS || !name.chars().all(fits) {
        return Err(format!(
            "`{}` is not a name: it needs 1 to {MAX_NAME_CHARS} letters, digits, `-`, `_` or `.`",
            name.escape_debug()
        ));
    }
    Ok(name.to_owned())
}

/// The usage of the command with this name.
fn usage(name: &str) -> Option<&'static str> {
    COMMANDS.iter().map(|&(usage, _)| usage).find(|usage| usage[1..].split(' ').next() == Some(name))
}

fn say(text: &str) -> Result<ChatInput, String> {
    if text.chars().count() > MAX_MESSAGE_CHARS {
        return Err(format!("not sent: a message may have {MAX_MESSAGE_CHARS} characters"));
    }
    Ok(ChatInput::Say(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        /// Any input, close to a command or not.
        #[test]
        fn no_line_panics(
            command in proptest::sample::select(COMMANDS),
            text in r#"[ -~\PC"'\\/]{0,60}"#,
        ) {
            for line in [text.clone(), format!("/{text}"), format!("{} {text}", command.0)] {
                if let Ok(ChatInput::Say(said)) = parse(&line) {
                    proptest::prop_assert!(said.chars().count() <= MAX_MESSAGE_CHARS);
                }
            }
            // A command's name with any arguments.
            let name = command.0.split(' ').next().unwrap();
            let _ = parse(&format!("{name} {text}"));
        }
    }

    #[test]
    fn plain_text_is_a_message() {
        assert_eq!(parse("  hello \"there\"  "), Ok(ChatInput::Say("hello \"there\"".to_owned())));
        assert_eq!(parse("//usr is full"), Ok(ChatInput::Say("/usr is full".to_owned())));
        assert_eq!(parse("   "), Ok(ChatInput::Empty));
        assert!(parse(&"x".repeat(MAX_MESSAGE_CHARS + 1)).is_err());
    }

    #[test]
    fn a_command_without_its_slash_is_held_back_from_a_person() {
        let parse_typed = |line: &str| parse_typed(line, &["get", "up"]);
        let of_shell = ["roundtable get k --stale", "roundtable up --join rt1secret"];
        for line in
            ["put password x", "put k v --tll 1m", "help", " exit ", "get k"].into_iter().chain(of_shell)
        {
            assert!(parse_typed(line).expect_err(line).contains("`/say`"), "{line}");
            assert_eq!(parse_typed(&format!("/say {line}")), Ok(ChatInput::Say(line.trim().to_owned())));
        }
        for line in
            ["help me, please", "get well soon", "who is there?", "say hello", "roundtable is nice", "/help"]
        {
            assert_eq!(parse_typed(line), parse(line));
        }
    }

    #[test]
    fn a_command_as_other_tools_spell_it_is_held_back_from_a_person() {
        for (line, name) in [
            ("PUT key value", "put"),
            ("GET key", "get"),
            ("SET key value", "put"),
            ("SET key value EX 10", "put"),
            ("／put key value", "put"),
            ("／ｇｅｔ\u{3000}key", "get"),
            ("／who", "who"),
        ] {
            assert!(
                parse_typed(line, &[]).expect_err(line).contains(&format!("`/{name}` runs it")),
                "{line}"
            );
            let said = Ok(ChatInput::Say(line.to_owned()));
            assert_eq!([parse(line), parse_typed(&format!("/say {line}"), &[])], [said.clone(), said]);
        }
        for line in [
            "Put it there",
            "set the table",
            "Set the table",
            "SET UP",
            "GET WELL SOON",
            "OK",
            "／",
            "／(^o^)／",
        ] {
            assert_eq!(parse_typed(line, &[]), Ok(ChatInput::Say(line.to_owned())));
        }
    }

    #[test]
    fn a_pasted_value_of_several_lines_is_refused_whole() {
        for entry in [
            "/put key \"-----BEGIN\nabc\n-----END\"",
            "hello\n  /put key {\n\n}\n/get key",
            "/put paths '/usr/bin\n/usr/local/bin'",
            "/put code a\n// a comment",
            "/SET key {\n}",
            "look\n/set key \"BEGIN\nEND\"",
            "put key \"BEGIN\nEND\"",
            "roundtable put key \"BEGIN\nEND\"",
        ] {
            assert!(parse_typed(entry, &[]).expect_err(entry).starts_with("nothing was run"), "{entry}");
        }
        for entry in [
            "/put k v",
            "/put k v\n \n",
            "hello\nworld",
            "put the \"kettle\" on\nand come",
            "hello\n/put k v\n/put k w --if-version 1\n/say done",
            "/get k\nis it right?",
            "in IRC you type\n/set nick ann\nand it works",
            "try\n/put\nwithout words",
        ] {
            assert_eq!(rest_of_a_value(entry), None, "{entry}");
        }
        assert_eq!(rest_of_a_value("/put a 1\n\n/put b 2\n/gett a"), Some(4));
    }

    #[test]
    fn a_ticket_on_a_line_of_its_own_is_held_back_from_a_person() {
        let ticket = format!("rt1{}", "a".repeat(60));
        let error = parse_typed(&format!(" {ticket} "), &[]).expect_err("a ticket");
        assert!(error.contains("`/server`") && !error.contains(&ticket), "{error}");
        let said = Ok(ChatInput::Say(ticket.clone()));
        assert_eq!([parse(&ticket), parse_typed(&format!("/say {ticket}"), &[])], [said.clone(), said]);
        for talk in ["rt10", "history"] {
            assert_eq!(parse_typed(talk, &[]), Ok(ChatInput::Say(talk.to_owned())));
        }
    }

    #[test]
    fn a_command_of_other_tools_gets_a_hint() {
        for (line, meant) in [("/GET k", "get"), ("/set k v", "put"), ("/KEYS *", "scan"), ("/rm k", "del")] {
            assert!(parse(line).expect_err(line).ends_with(&format!("did you mean `/{meant}`?")), "{line}");
        }
        assert!(parse("/touch k").expect_err("only the shell has `expire`").contains("/help"));
    }

    #[test]
    fn the_history_has_a_bound() {
        assert_eq!(parse("/history 1000"), Ok(ChatInput::History { count: MAX_HISTORY }));
        for line in ["/history 0", "/history 1001", "/history all"] {
            assert!(parse(line).expect_err(line).starts_with("usage: /history"), "{line}");
        }
    }

    #[test]
    fn every_command_of_the_list_is_understood() {
        for (usage, _) in COMMANDS {
            let line = usage.split(" [").next().unwrap_or(usage);
            let is_message = matches!(parse(line).expect(line), ChatInput::Say(_));
            assert_eq!(is_message, line.starts_with("/say "), "{line}");
        }
    }

    #[test]
    fn a_value_is_stored_as_typed_unless_it_is_one_word_in_quotes() {
        for (typed, value) in [
            (r#"{"name":"ann"}"#, r#"{"name":"ann"}"#),
            (r#"{"name": "ann b", "n": [1, 2]}"#, r#"{"name": "ann b", "n": [1, 2]}"#),
            ("hello  wide\u{3000}world", "hello  wide\u{3000}world"),
            (r#""a","b""#, r#""a","b""#),
            (r#""a" or "C:\b""#, r#""a" or "C:\b""#),
            ("'tis Ann's", "'tis Ann's"),
            (r"C:\new", r"C:\new"),
            ("a -- b", "a -- b"),
            (r#""say \"hi\"\n""#, "say \"hi\"\n"),
            ("'ls --ttl 5m'", "ls --ttl 5m"),
            ("''", ""),
        ] {
            let put = |ttl| {
                Ok(ChatInput::Put { key: "a b".to_owned(), value: value.to_owned(), condition: None, ttl })
            };
            assert_eq!(parse(&format!("/put 'a b' {typed}")), put(None));
            assert_eq!(parse(&format!("/put 'a b' {typed} --ttl 1m")), put(Some(Duration::from_secs(60))));
        }
        assert!(parse(r#"/put k "\x""#).is_err());
    }

    #[test]
    fn a_wrong_option_is_not_taken_for_a_part_of_the_value() {
        for rest in [
            "v --if-absnet",
            "v --ttl",
            "v --ttl=1m",
            "--ttl 1m",
            "--ttl 1m v",
            "v --if-absent --if-version 1",
        ] {
            assert!(parse(&format!("/put k {rest}")).expect_err(rest).starts_with("usage: /put"), "{rest}");
        }
    }

    #[test]
    fn names_may_be_in_any_script() {
        for name in ["Zoe\u{308}", "हिन्दी", "น้ำ", "李雷", "علی\u{200c}رضا"] {
            assert_eq!(check_name(name).as_deref(), Ok(name));
        }
        for name in ["", "a/b", "李\u{3000}雷", "eve\u{202e}", "eve\u{9b}"] {
            assert!(check_name(name).is_err(), "{name:?}");
        }
    }

    #[test]
    fn writes_may_have_a_condition() {
        let put = |condition| {
            Ok(ChatInput::Put {
                key: "k".to_owned(),
                value: "v".to_owned(),
                condition: Some(condition),
                ttl: None,
            })
        };
        assert_eq!(parse("/put k v --if-version 12"), put(WriteCondition::Version(12)));
        assert_eq!(parse("/put k v --if-absent"), put(WriteCondition::Absent));
        assert_eq!(
            parse("/del k --if-version 12"),
            Ok(ChatInput::Del { key: "k".to_owned(), if_version: Some(12) })
        );
        assert!(parse("/put k v --if-version twelve").expect_err("no number").contains("`twelve`"));
    }

    #[test]
    fn errors_name_the_right_usage() {
        let put = Err("usage: /put KEY VALUE [--ttl TIME] [--if-version N | --if-absent]".to_owned());
        assert_eq!(parse("/put k"), put);
        assert!(parse("/incr k 1.5").expect_err("no integer").contains("whole number"));
        assert_eq!(parse("/members all"), Err("usage: /members".to_owned()));
        assert!(parse("/pu k v").expect_err("unknown").contains("no command `/pu`"));
        assert!(parse("/a b c d").expect_err("unknown").contains("no command `/a`"));
        assert!(parse("/").expect_err("unknown").contains("/help"));
        assert!(parse("/nick 'a b'").expect_err("no name").contains("not a name"));
    }
}
