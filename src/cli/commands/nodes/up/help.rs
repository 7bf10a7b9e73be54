//! The help of `up` and `service install`: the usual options with `-h`, and all under headings with `--help`.

use clap::{Arg, Command};

/// Each heading, and the options under it.
const HEADINGS: [(&str, &str); 6] = [
    ("Finding the swarm", "join expect lan open no-mdns listen announce port"),
    ("This node", "name background weight zone label"),
    (
        "Its data",
        "data-dir in-memory new restore take-over tickets ignore-time-off data-limit memory-limit job-memory",
    ),
    ("Replicas", "partitions replicas replace-after"),
    ("Offered commands", "program program-slots"),
    (
        "Redis and HTTP clients",
        "redis redis-password-file redis-all-accounts redis-timeout http http-token-file http-host tls-cert \
         tls-key read-cache",
    ),
];

/// The lines of `-h`.
const USUAL: &str = "\
--lan                   Listen on the network, and find nodes there
--join CODE             Join a swarm with a code, a ticket or an address
--swarm SWARM           Run a node of this swarm, not of the current one
--name NAME             The node's name; by default the host name
--background            Run the node in the background
--data-dir DIR          Keep the data in this directory
--in-memory             Keep nothing on disk
--new                   Set the data of earlier nodes aside
--weight N              The node's share of the data; with 0 it holds none
--redis [ADDRESS]       Accept Redis clients
--http [ADDRESS]        Serve HTTP: a live page, metrics and keys
--program NAME=COMMAND  Offer a command to `job run`";

/// Puts an option under its heading.
pub(super) fn headed(option: Arg) -> Arg {
    match HEADINGS.iter().find(|(_, options)| options.split(' ').any(|it| option.get_long() == Some(it))) {
        Some((heading, _)) => option.help_heading(*heading),
        None => option,
    }
}

/// The definition of all commands, with one screen as the help of these two.
pub(crate) fn shortened(root: Command) -> Command {
    let short = |command: Command, words: &str, hidden: &[&str]| {
        let usual = USUAL.lines().filter(|line| !hidden.iter().any(|option| line.starts_with(option)));
        let text = format!(
            "{}\n\nUsage: roundtable {words} [OPTIONS]\n\nUsual options:\n  {}\n\n`roundtable help {words}` shows all options.\n",
            command.get_about().map_or_default(ToString::to_string),
            usual.collect::<Vec<_>>().join("\n  ")
        );
        command.override_help(text)
    };
    let missing: &[&str] = if roundtable_core::os::HAS_SERVICE_AND_OFFERS { &[] } else { &["--program"] };
    root.mut_subcommand("up", |up| short(up, "up", missing)).mut_subcommand("service", |service| {
        service.mut_subcommand("install", |install| short(install, "service install", &["--background"]))
    })
}

#[cfg(test)]
#[test]
fn each_option_has_a_heading_and_the_usual_ones_exist() {
    let up = super::Up::definition();
    for option in up.get_arguments().filter(|option| !option.is_hide_set()) {
        assert!(option.get_help_heading().is_some(), "{option:?}");
    }
    for name in USUAL.lines().map(|line| line.split(' ').next().unwrap()) {
        assert!(up.get_arguments().any(|option| option.get_long() == name.strip_prefix("--")), "{name}");
    }
}
