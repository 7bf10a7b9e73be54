//! Command lines and variables of the preview. Help, completion and the manual show none of them.
//!
//! An old line is rewritten into today's words, and only if it is not valid as it is: no valid line changes its meaning.

use std::ffi::OsString;

use clap::ArgMatches;

use super::connect::Target;
use crate::connect::choice::Source;
use crate::connect::code::has_code;
use crate::output::render::note;
use roundtable_core::hidden::Hidden;

/// The variable of `up --join`. In the preview, clients read it too.
const JOIN_VARIABLE: &str = "ROUNDTABLE_JOIN";

/// A word of a command line, with the value that follows it if it is an option that has one.
type Word<'a> = Vec<&'a std::ffi::OsStr>;

/// Today's form of a command line of the preview; `None` if it has no old words.
pub(super) fn rewritten(args: &[OsString], definition: &clap::Command) -> Option<Vec<OsString>> {
    let (program, rest) = args.split_first()?;
    let (options, verbatim) = rest.split_at(rest.iter().position(|arg| arg == "--").unwrap_or(rest.len()));
    let mut words = words(options, definition);
    let has = |name| words.iter().any(|word| name_of(word) == name);
    let mut plain = (0..words.len()).filter(|at| !name_of(&words[*at]).starts_with('-'));
    let command = plain.next()?;
    let action = plain.next();
    let has_node_options = has("--join") || has("--no-mdns");
    // Words by their position, options by their name; an empty text drops the option.
    let mut replaced: Vec<(usize, &str)> = Vec::new();
    let mut renamed = vec![("--join", "--server"), ("--no-mdns", "")];
    match name_of(&words[command]) {
        // Without a condition it must not become a plain `put`.
        "cas" if has("--version") || has("--absent") => {
            replaced.push((command, "put"));
            renamed.extend([("--version", "--if-version"), ("--absent", "--if-absent")]);
        }
        "data" if action.is_some() => {
            replaced.push((command, "dataset"));
            replaced.extend(action.filter(|at| name_of(&words[*at]) == "rm").map(|at| (at, "del")));
        }
        "run" if action.is_some() => replaced.push((command, "job run")),
        "lock" if has("--list") && verbatim.is_empty() => {
            replaced.push((command, "locks"));
            renamed.push(("--list", ""));
        }
        "leave" if has("--restart") => {
            replaced.push((command, "stop"));
            renamed.push(("--restart", ""));
        }
        // These options were global, and could stand before the command.
        "up" if has_node_options => {
            words[..=command].rotate_right(1);
            renamed.clear();
        }
        _ if has_node_options => {}
        _ => return None,
    }
    for (at, today) in replaced {
        words[at] = today.split(' ').map(AsRef::as_ref).collect();
    }

    let mut line = vec![program.clone()];
    for word in &words {
        match renamed.iter().find(|(old, _)| *old == name_of(word)) {
            Some((_, "")) => {}
            Some((old, today)) => line.push(word[0].to_string_lossy().replacen(old, today, 1).into()),
            None => line.push(word[0].into()),
        }
        line.extend(word[1..].iter().map(OsString::from));
    }
    line.extend_from_slice(verbatim);
    Some(line)
}

/// Keeps an option and its value together where the value could be taken for a command or for an old option.
fn words<'a>(args: &'a [OsString], definition: &clap::Command) -> Vec<Word<'a>> {
    let has_value = |arg: &OsString| {
        let Some(long) = arg.to_str().and_then(|arg| arg.strip_prefix("--")) else { return false };
        matches!(long, "join" | "arg")
            || definition
                .get_arguments()
                .any(|global| global.is_global_set() && global.get_long() == Some(long))
    };
    let mut args = args.iter();
    let mut words = Vec::new();
    while let Some(arg) = args.next() {
        let value = if has_value(arg) { args.next() } else { None };
        words.push(std::iter::once(arg).chain(value).map(OsString::as_os_str).collect());
    }
    words
}

/// The word, or the name of an option that is written `--name=value`.
fn name_of<'a>(word: &Word<'a>) -> &'a str {
    let text = word[0].to_str().unwrap_or_default();
    text.split_once('=').filter(|_| text.starts_with("--")).map_or(text, |(name, _)| name)
}

/// Whether a command may find its swarm by `ROUNDTABLE_JOIN`.
pub(super) fn reads_join_variable(command: &str, matches: &ArgMatches) -> bool {
    match command {
        // The health check of a node that has the variable must fail while that node is down.
        "status" => matches.contains_id("node"),
        "up" | "service" | "demo" | "doctor" | "login" | "version" | "completions" | "man" => false,
        _ => true,
    }
}

/// Connects a client by `ROUNDTABLE_JOIN` if nothing else names a swarm; otherwise says that the variable is ignored.
pub(super) fn apply_join_variable(target: &mut Target) {
    let variable = std::env::var(JOIN_VARIABLE).unwrap_or_default();
    let addresses =
        variable.split(',').map(crate::options::variables::bare).filter(|address| !address.is_empty());
    let addresses: Vec<Hidden<String>> = addresses.map(|address| Hidden(address.to_owned())).collect();
    // A code is good for one use, by the node that it was given to.
    if addresses.is_empty() || has_code(&addresses) {
        return;
    }
    let instead = if target.server.iter().any(|Hidden(server)| !server.is_empty()) {
        "--server or ROUNDTABLE_SERVER"
    } else {
        let chosen = target.choose().ok();
        let is_fixed = chosen.as_ref().is_some_and(|(_, known)| known.is_fixed());
        match chosen.map(|(choice, _)| (choice.source, choice.swarm)) {
            Some((Source::Parent, _)) => return,
            Some((_, Some(swarm))) if swarm.name == target.swarm && swarm.has_lasting_node() => {
                "the node on this machine; set ROUNDTABLE_SERVER for another"
            }
            Some((_, Some(swarm))) if is_fixed || swarm.login.is_some() => {
                "the swarm of `roundtable login`; set ROUNDTABLE_SERVER for another"
            }
            _ => {
                target.server = addresses;
                target.sources.server = Source::Variable;
                return;
            }
        }
    };
    if target.server != addresses {
        note(&format!("{JOIN_VARIABLE} is ignored: using {instead}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{definition, parse};

    fn args(line: &str) -> Vec<OsString> {
        std::iter::once("roundtable").chain(line.split(' ')).map(OsString::from).collect()
    }

    #[test]
    fn old_lines_become_those_of_today() {
        for (old, today) in [
            ("cas k v --absent --ttl 1m", "put k v --if-absent --ttl 1m"),
            ("--format json cas k -5 --version=12", "--format json put k -5 --if-version=12"),
            ("cas --version 12 -- --absent v", "put --if-version 12 -- --absent v"),
            ("data put rm rm --as csv", "dataset put rm rm --as csv"),
            ("--swarm data data --swarm put rm words", "--swarm data dataset --swarm put del words"),
            ("data get words", "dataset get words"),
            ("data list --join a", "dataset list --server a"),
            ("run grep --arg --join -i log --no-mdns", "job run grep --arg --join -i log"),
            ("lock --list", "locks"),
            ("lock nightly --list", "locks nightly"),
            ("lock it --join a -- ls --list --join b", "lock it --server a -- ls --list --join b"),
            ("leave --restart abc", "stop abc"),
            ("--join a,b --no-mdns get k --join=c", "--server a,b get k --server=c"),
            ("--join a --no-mdns up --lan", "up --join a --no-mdns --lan"),
        ] {
            assert_eq!(rewritten(&args(old), &definition()), Some(args(today)), "{old}");
            assert!(parse(args(old)).is_ok(), "{old}");
        }
    }

    #[test]
    fn what_was_refused_is_still_refused() {
        for line in
            ["cas k v", "cas k v --absent --version 1", "lock --list -- ls", "data", "data del", "run"]
        {
            assert!(parse(args(line)).is_err(), "{line}");
        }
    }

    #[test]
    fn a_valid_line_is_not_rewritten() {
        let invocation = parse(args("put k --join=a")).map(|invocation| invocation.target.server);
        assert_eq!(invocation.ok(), Some(Vec::new()));
    }
}
