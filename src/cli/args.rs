//! The command line: options for every command, the list of commands, and the help that shows both.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::builder::styling::Style;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Args, FromArgMatches as _};

use super::connect::{Global, Target};
use crate::commands::help::meant::meant;
use crate::commands::{Entry, Ready, chat, command, guide, service};
use crate::commands::{access, admin, batch, help, inspect, keys, locks, nodes};
use crate::options::variables;
use crate::output::render::Format;

/// All commands, grouped by purpose. To add a command, add its file and a line here.
const COMMANDS: &[(&str, &[Entry])] = &[
    (
        "Run",
        &[
            command::<nodes::demo::Demo>("demo"),
            command::<nodes::up::Up>("up"),
            command::<nodes::stop::Stop>("stop"),
            command::<nodes::leave::Leave>("leave"),
            command::<service::Service>("service"),
            command::<access::invite::Invite>("invite"),
            command::<access::login::Login>("login"),
            command::<access::Ticket>("ticket"),
            guide::<chat::Chat>("chat"),
            command::<nodes::sandbox::InSandbox>("sandbox"),
        ],
    ),
    (
        "Keys",
        &[
            command::<keys::put::Put>("put"),
            command::<keys::get::Get>("get"),
            command::<keys::del::Del>("del"),
            command::<keys::incr::Incr>("incr"),
            command::<keys::scan::Scan>("scan"),
            command::<keys::txn::Txn>("txn"),
            command::<keys::watch::Watch>("watch"),
            command::<locks::register::Register>("register"),
        ],
    ),
    (
        "Locks",
        &[
            command::<locks::lock::Lock>("lock"),
            command::<locks::elect::Elect>("elect"),
            command::<locks::list::Locks>("locks"),
        ],
    ),
    (
        "Data",
        &[
            command::<batch::dataset::Dataset>("dataset"),
            command::<batch::sort::Sort>("sort"),
            command::<batch::job::Job>("job"),
        ],
    ),
    (
        "Inspect",
        &[
            command::<inspect::dashboard::Dashboard>("dashboard"),
            command::<inspect::status::Status>("status"),
            command::<inspect::members::Members>("members"),
        ],
    ),
    (
        "Operate",
        &[
            command::<admin::backup::Backup>("backup"),
            command::<admin::restore::Restore>("restore"),
            command::<admin::import_export::Export>("export"),
            command::<admin::import_export::Import>("import"),
            command::<admin::label::Label>("label"),
            command::<admin::policy::Remove>("remove"),
            command::<admin::recover::Recover>("recover"),
            command::<inspect::doctor::Doctor>("doctor"),
        ],
    ),
];

/// Commands for which the overview has no line left. It only names them.
const UNLISTED: &[Entry] = &[
    command::<locks::shards::Shards>("shards"),
    command::<keys::expire::Expire>("expire"),
    command::<keys::ttl::Ttl>("ttl"),
    command::<access::Revoke>("revoke"),
    command::<access::Expel>("expel"),
    command::<access::Secret>("secret"),
    command::<inspect::ring::Ring>("ring"),
    command::<inspect::r#where::Where>("where"),
    command::<inspect::bench::Bench>("bench"),
    command::<keys::publish::Publish>("publish"),
    command::<keys::subscribe::Subscribe>("subscribe"),
    command::<nodes::serve::Serve>("serve"),
    command::<admin::upgrade::Upgrade>("upgrade"),
    command::<admin::grow::Grow>("grow"),
    command::<admin::policy::Replicas>("replicas"),
    command::<admin::verify::Verify>("verify"),
    command::<admin::reinstate::Reinstate>("reinstate"),
    command::<help::version::Version>("version"),
    guide::<help::completions::Completions>("completions"),
    guide::<help::man::Man>("man"),
];

/// Commands whose answers may advise other commands. The answers of all others may have data of the user.
const ADVISING: &[&str] = &[
    "up", "stop", "leave", "service", "invite", "login", "status", "members", "doctor", "recover", "ticket",
    "revoke", "expel", "secret", "upgrade", "grow", "remove", "replicas", "verify",
];

/// Commands that run a node or a port, or move much data. All others mostly wait.
const BUSY: &[&str] = &[
    "demo",
    "sandbox",
    "up",
    "serve",
    "dashboard",
    "dataset",
    "sort",
    "job",
    "backup",
    "restore",
    "export",
    "import",
    "bench",
];

/// The default of `--threads`. `None`: the number of processors decides.
fn threads_of(command: &str) -> Option<usize> {
    match command {
        // While a slow reader blocks their output, another thread must keep the subscription.
        "subscribe" | "chat" => Some(2),
        _ if BUSY.contains(&command) => None,
        _ => Some(1),
    }
}

const ABOUT: &str = "A peer-to-peer key-value store and lock service";

const EXIT_CODES: &str = "\
Exit codes: 0 done, 1 failed, 2 usage, 3 not found, 4 conflict, 5 no quorum,
6 unreachable, 7 may be applied, 8 lock not free, 9 lock lost, 10 records failed";

/// Columns of the overview of all commands.
const WIDTH: usize = 80;

/// A parsed command line.
pub(super) struct Invocation {
    /// The name of the command.
    pub(super) name: &'static str,
    pub(super) target: Target,
    pub(super) format: Format,
    pub(super) log_format: Format,
    /// `None`: the number of processors decides.
    pub(super) threads: Option<usize>,
    /// It runs unattended, often with its options in variables.
    pub(super) is_server: bool,
    /// It catches signals, and may commit what it has read from a pipe.
    pub(super) commits_input: bool,
    pub(super) advises: bool,
    pub(super) command: Ready,
}

/// Parses a command line.
///
/// # Errors
/// What to print instead: help, the version, or a usage error.
pub(super) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Invocation, clap::Error> {
    let args: Vec<OsString> = args.into_iter().collect();
    // Defining all commands takes longer than a get, and only help and errors need them.
    let named = entries().filter(|entry| args.iter().any(|arg| arg == entry.name));
    let mut definition = variables::applied(with_commands(named));
    let matches = definition.try_get_matches_from_mut(&args).or_else(|_| {
        definition = variables::applied(self::definition());
        if args.iter().find(|arg| *arg == "-h" || *arg == "--help").is_some_and(|arg| arg == "-h") {
            definition = nodes::up::help::shortened(std::mem::take(&mut definition));
        }
        matched_or_explained(&args, &mut definition)
    })?;
    variables::check(&definition, &matches)?;
    let Global { format, log_format, threads, .. } = Global::from_arg_matches(&matches)?;
    let target = Target::of(&matches)?;
    let given = matches.subcommand().and_then(|(name, matches)| Some((entry(name)?, matches)));
    let Some((entry, matches)) = given else {
        return Err(definition.error(ErrorKind::MissingSubcommand, "give a command"));
    };
    let command = entry.read(matches, self::definition).map_err(|error| {
        match definition.find_subcommand_mut(entry.name) {
            Some(definition) => error.format(definition),
            None => error,
        }
    })?;
    Ok(Invocation {
        name: entry.name,
        target,
        format,
        log_format,
        threads: threads.map(usize::from).or(threads_of(entry.name)),
        is_server: ["up", "serve"].contains(&entry.name),
        commits_input: ["dataset", "import", "job", "sort"].contains(&entry.name),
        advises: ADVISING.contains(&entry.name),
        command,
    })
}

/// Parses a command line in each form that it may have.
fn matched_or_explained(
    args: &[OsString],
    definition: &mut clap::Command,
) -> Result<ArgMatches, clap::Error> {
    let matches = definition.try_get_matches_from_mut(args).or_else(|error| {
        let joined = crate::connect::code::joined(args).filter(|_| error.use_stderr());
        joined.map_or(Err(error), |args| definition.try_get_matches_from_mut(args))
    });
    matches.map_err(|error| explained(variables::named(error, definition), args, definition))
}

fn entries() -> impl Iterator<Item = &'static Entry> {
    COMMANDS.iter().flat_map(|(_, commands)| *commands).chain(UNLISTED)
}

fn entry(name: &str) -> Option<&'static Entry> {
    entries().find(|entry| entry.name == name)
}

pub(super) fn definition() -> clap::Command {
    let root = with_commands(entries());
    let overview = overview(&root);
    root.help_template(overview)
}

fn with_commands(commands: impl Iterator<Item = &'static Entry>) -> clap::Command {
    let root = clap::Command::new("roundtable")
        .version(env!("CARGO_PKG_VERSION"))
        .about(ABOUT)
        .after_help(EXIT_CODES)
        .max_term_width(110)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands(commands.map(Entry::definition));
    Global::augment_args(root)
}

/// The program's help: one screen, with a line for each command.
fn overview(root: &clap::Command) -> String {
    let bold = Style::new().bold();
    let mut text = "{about}\n{usage-heading} {usage}\n\n".to_owned();
    for (purpose, commands) in COMMANDS {
        let mut purpose = *purpose;
        for Entry { name, .. } in commands.iter().filter(|it| it.is_available()) {
            let about = root.find_subcommand(name).and_then(clap::Command::get_about);
            let about = about.map_or_default(ToString::to_string);
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "{bold}{purpose:<8}{bold:#} {name:<9} {about}");
            purpose = "";
        }
    }
    let has_line = |name: &str| COMMANDS.iter().flat_map(|(_, commands)| *commands).any(|it| it.name == name);
    let more: Vec<&str> =
        root.get_subcommands().map(clap::Command::get_name).filter(|name| !has_line(name)).collect();
    text += &wrapped("More", more.join(", ").split(' ').map(str::to_owned));
    let options = root.get_arguments().filter_map(|option| Some(format!("--{}", option.get_long()?)));
    let explains = "(see `roundtable help COMMAND`)".to_owned();
    text += wrapped("Options", options.chain([explains])).trim_end();
    text + "{after-help}\n"
}

/// A heading and words, in as many lines as they need.
fn wrapped(heading: &str, words: impl Iterator<Item = String>) -> String {
    let bold = Style::new().bold();
    let mut text = format!("{bold}{heading:<8}{bold:#}");
    let mut column = 8;
    for word in words {
        if column + 1 + word.len() > WIDTH {
            text += "\n        ";
            column = 8;
        }
        column += 1 + word.len();
        text = text + " " + &word;
    }
    text + "\n"
}

/// The command that got a word too many, and where that word belongs.
fn hint(error: &clap::Error, args: &[OsString], root: &clap::Command) -> Option<(&'static str, String)> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidArg) else { return None };
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let matches = root.clone().ignore_errors(true).try_get_matches_from(args).ok()?;
    match entry(matches.subcommand_name()?)?.name {
        name @ "get" if word == "--prefix" => Some((
            name,
            "`get` reads one key. `roundtable scan PREFIX` lists keys with their values.".to_owned(),
        )),
        _ if word.starts_with('-') => None,
        // The word may be a ticket, which is not repeated.
        name @ ("up" | "service") if name == "up" || args.iter().any(|arg| arg == "install") => {
            let command = if name == "up" { name } else { "service install" };
            let has_join =
                args.iter().any(|arg| arg == "--join" || arg.as_encoded_bytes().starts_with(b"--join="));
            let hint = if has_join {
                format!(
                    "each code, ticket or address needs a --join of its own: \
                     `roundtable {command} --join CODE --join ADDRESS`"
                )
            } else {
                format!("a code, ticket or address needs --join: `roundtable {command} --join CODE`")
            };
            Some((name, hint))
        }
        name @ ("lock" | "elect" | "sandbox") => {
            let (key, word) = (if name == "sandbox" { "" } else { " NAME" }, word.escape_debug());
            let hint = format!("the command to run comes after `--`: `roundtable {name}{key} -- {word} ...`");
            Some((name, hint))
        }
        _ => None,
    }
}

/// An error with the [`hint`], if there is one.
fn hinted(error: &clap::Error, args: &[OsString], definition: &mut clap::Command) -> Option<clap::Error> {
    let (command, hint) = hint(error, args, definition)?;
    Some(definition.find_subcommand_mut(command)?.error(ErrorKind::UnknownArgument, hint))
}

/// Suggests the command that the user meant, where clap's search by similar letters does not find it.
fn explained(error: clap::Error, args: &[OsString], definition: &mut clap::Command) -> clap::Error {
    if let Some(hinted) = hinted(&error, args, definition) {
        return hinted;
    }
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidSubcommand) else { return error };
    let has_subcommands =
        |arg: &OsString| definition.find_subcommand(arg).is_some_and(clap::Command::has_subcommands);
    // After `dataset`, for example: `MEANT` lists only top-level commands.
    if args.iter().take_while(|arg| *arg != typed.as_str()).any(has_subcommands) {
        return error;
    }
    let Some(meant) = meant(typed) else { return error };
    let sentence = format!("no command `{typed}`: did you mean {meant}?");
    definition.error(ErrorKind::InvalidSubcommand, sentence)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::commands::help::meant::MEANT;
    use roundtable_core::hidden::Hidden;
    use roundtable_core::os::HAS_SERVICE_AND_OFFERS;

    fn parse_words(line: &str) -> Result<Invocation, String> {
        let args = std::iter::once("roundtable").chain(line.split_whitespace());
        parse(args.map(OsString::from)).map_err(|error| error.to_string())
    }

    fn rejected(line: &str) -> String {
        parse_words(line).err().unwrap_or_else(|| panic!("`{line}` was accepted"))
    }

    #[test]
    fn the_definition_is_consistent() {
        definition().debug_assert();
    }

    #[test]
    fn global_options_stand_anywhere() {
        let invocation =
            parse_words("--format json get k --server a,b --server c --timeout 250ms").expect("valid");
        assert_eq!(invocation.format, Format::Json);
        assert_eq!(invocation.target.server, ["a", "b", "c"].map(|text| Hidden(text.to_owned())));
        assert_eq!(invocation.target.timeout, Duration::from_millis(250));
        assert_eq!(invocation.target.swarm, "default");
        assert!(rejected("get k --timeout 0s").contains("longer than zero"));
    }

    #[test]
    fn a_command_that_only_waits_has_one_thread_by_default() {
        let threads = |line| parse_words(line).expect(line).threads;
        assert_eq!(["get k", "lock a -- true", "watch k", "status"].map(threads), [Some(1); 4]);
        assert_eq!(["up", "serve --redis", "export", "bench"].map(threads), [None; 4]);
        assert_eq!(["subscribe c", "chat"].map(threads), [Some(2); 2]);
        assert_eq!(["get k --threads 3", "up --threads 3"].map(threads), [Some(3); 2]);
        assert!(BUSY.iter().all(|name| entry(name).is_some()));
    }

    #[test]
    fn a_server_is_for_clients_and_joining_for_nodes() {
        for line in ["up --server 10.0.0.5:7400", "--server 10.0.0.5:7400 up"] {
            assert!(rejected(line).contains("--join"), "{line}");
        }
        assert!(parse_words("up --join 10.0.0.5:7400 --no-mdns").is_ok());
    }

    #[test]
    fn an_unknown_command_is_answered_with_the_one_that_was_meant() {
        for (line, meant) in [
            ("set k v", "`put`"),
            ("join 10.0.0.5", "`up --join`"),
            ("cas k v", "`put --if-version`"),
            ("run", "`job run`"),
            ("data", "`dataset`"),
            ("member", "'members'"),
            ("hlep", "'help'"),
            ("dataset lst", "'list'"),
        ] {
            assert!(rejected(line).contains(meant), "{}", rejected(line));
        }
        for word in MEANT.iter().flat_map(|(words, _)| *words) {
            assert!(entry(word).is_none(), "`{word}` is a command");
        }
        assert!(!rejected("dataset set").contains("`put`"));
    }

    #[test]
    fn the_overview_fits_a_screen() {
        let help = rejected("--help");
        assert!(help.lines().count() <= 46, "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= WIDTH), "{help}");
        assert_eq!(help, rejected("help"));
    }

    #[test]
    fn the_overview_names_every_command() {
        let help = rejected("--help");
        let (commands, _) = help.split_once("Options").expect("options");
        let (lines, more) = commands.split_once("\nMore").expect("more");
        let first_words = lines.lines().filter_map(|line| line.get(9..)?.split(' ').next());
        let named: Vec<&str> = first_words.chain(more.split([' ', ',', '\n'])).collect();
        for command in definition().get_subcommands().map(clap::Command::get_name) {
            assert_eq!(named.contains(&command), HAS_SERVICE_AND_OFFERS || command != "service", "{command}");
        }
    }

    #[test]
    fn a_word_in_the_wrong_position_gets_a_hint() {
        for (line, hint) in [
            ("up 4-violin-harbor", "`roundtable up --join CODE`"),
            ("--swarm lock up --lan rt1secret", "`roundtable up --join CODE`"),
            ("service install 4-violin-harbor", "`roundtable service install --join CODE`"),
            ("sandbox cargo test", "`roundtable sandbox -- cargo ...`"),
            ("lock x echo hi", "`roundtable lock NAME -- echo ...`"),
            ("elect x --wait 1s ls -l", "`roundtable elect NAME -- ls ...`"),
            ("up --join db1 db2", "`roundtable up --join CODE --join ADDRESS`"),
            (
                "service install --join=rt1secret db2",
                "`roundtable service install --join CODE --join ADDRESS`",
            ),
            ("get --prefix users/", "`roundtable scan PREFIX`"),
            ("get users/ --prefix", "`roundtable scan PREFIX`"),
            ("get k --stal", "'--stale'"),
            ("up --lann", "'--lan'"),
        ] {
            let said = rejected(line);
            assert!(said.contains(hint) && !said.contains("rt1"), "{line}: {said}");
        }
    }

    #[test]
    fn help_of_a_command_is_that_of_its_flag() {
        let help = rejected("help put");
        assert!(help.contains("roundtable put greeting hello") && help.contains("--if-absent"), "{help}");
        assert_eq!(help, rejected("put --help"));
    }

    #[test]
    fn the_overview_has_a_line_for_each_command_of_readme() {
        let readme = include_str!("../../README.md");
        for Entry { name, .. } in UNLISTED {
            assert!(!readme.contains(&format!("roundtable {name} ")), "{name}");
        }
    }

    #[test]
    fn the_overview_has_a_line_for_everyday_commands() {
        let help = rejected("--help");
        let (lines, _) = help.split_once("\nMore").expect("more");
        let names: Vec<&str> = lines.lines().filter_map(|line| line.get(9..)?.split(' ').next()).collect();
        for name in ["register", "export", "import", "ticket", "remove", "label"] {
            assert!(names.contains(&name), "{name}");
        }
    }

    #[test]
    fn the_short_help_of_a_node_fits_a_small_screen() {
        for command in ["up", "service install"] {
            let (short, long) = (rejected(&format!("{command} -h")), rejected(&format!("{command} --help")));
            assert!(short.lines().count() < 24 && short.lines().all(|line| line.len() <= WIDTH), "{short}");
            assert!(short.contains("--join") && long.contains("Replicas:\n      --partitions"), "{long}");
        }
    }

    /// The documents, the reviewed help and the advice in the source have commands for Unix alone.
    #[cfg(unix)]
    mod texts {
        use super::*;
        use crate::output::advice::SwarmOptions;

        /// The help of all commands. Its diff shows each change of the interface.
        const HELP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/help.txt");

        /// The examples that print something are run by `tests/it/documents/lab/console_blocks.rs`.
        #[test]
        fn the_commands_in_the_documents_are_valid() {
            let root = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
            let chapters = std::fs::read_dir(root.join("src/docs")).expect("a folder").flatten();
            let files = chapters
                .map(|entry| entry.path())
                .filter(|path| path.extension().is_some_and(|end| end == "md"));
            let mut faults = Vec::new();
            for path in files.chain([root.join("README.md")]) {
                let text = std::fs::read_to_string(&path).expect("readable");
                let typed = text.lines().map(|line| line.trim_start().trim_start_matches("$ "));
                for line in typed.filter_map(|line| line.strip_prefix("roundtable ")) {
                    // What follows is for the shell.
                    let line = [" #", " |", " >", " <", " &"]
                        .iter()
                        .fold(line, |line, end| line.split(end).next().unwrap_or(line));
                    // A line that was cut within quotes has no valid quoting.
                    let words = crate::options::words::split(line)
                        .unwrap_or_else(|_| line.split_whitespace().map(str::to_owned).collect());
                    let args = ["roundtable".into()].into_iter().chain(words.into_iter().map(OsString::from));
                    if let Err(error) = parse(args) {
                        faults.push(format!("{}: roundtable {line}: {error}", path.display()));
                    }
                }
            }
            assert!(faults.is_empty(), "{}", faults.join("\n"));
        }

        /// The commands that the messages below a folder advise, with values in place of what they fill in.
        fn advised(folder: &std::path::Path, found: &mut Vec<String>) {
            for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
                if path.is_dir() {
                    advised(&path, found);
                } else if path.extension().is_some_and(|end| end == "rs")
                    && !path.to_string_lossy().ends_with("tests.rs")
                {
                    let text = std::fs::read_to_string(&path).unwrap();
                    let code = text
                        .split("\n#[cfg(test)]\n#[test]")
                        .next()
                        .unwrap()
                        .split("\nmod tests {")
                        .next()
                        .unwrap();
                    let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
                    let code = lines.collect::<Vec<_>>().join("\n").replace("\\\n", "");
                    let commands =
                        code.split("`roundtable ").skip(1).filter_map(|rest| Some(rest.split_once('`')?.0));
                    found.extend(commands.filter(|command| !command.starts_with('"')).map(filled));
                }
            }
        }

        fn filled(command: &str) -> String {
            let words = [
                ("{command}", "up"),
                ("{words}", "up"),
                ("{name}{key}", "lock NAME"),
                ("{name}", "lock"),
                ("{end}", "stop"),
                ("help COMMAND", "help up"),
            ];
            let command =
                words.iter().fold(command.to_owned(), |command, (word, value)| command.replace(word, value));
            let mut parts = command.split(['{', '}']);
            let mut filled = parts.next().unwrap().to_owned();
            while let (Some(_), Some(text)) = (parts.next(), parts.next()) {
                filled += if filled.ends_with(' ') { "3" } else { "" };
                filled += text;
            }
            filled
                .replace(" N ", " 3 ")
                .replace("partition N", "partition 3")
                .replace("NAME=./SCRIPT", "a=./b")
        }

        #[test]
        fn each_advised_command_is_valid_and_leads_to_the_chosen_swarm() {
            let mut commands = Vec::new();
            advised(std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/..")), &mut commands);
            assert!(commands.len() > 100, "{commands:?}");
            commands.sort();
            commands.dedup();
            let aim = SwarmOptions {
                swarm: Some("shop".into()),
                servers: vec!["db:7400".into()],
                ..SwarmOptions::default()
            };
            let mut faults = Vec::new();
            for command in commands {
                let aimed = aim.applied(&format!("`roundtable {command}`"));
                for line in
                    aimed.trim_matches('`').split(" | ").filter_map(|it| it.strip_prefix("roundtable "))
                {
                    let unredirected = line.split(" > ").flat_map(|it| it.split(" < ")).next().unwrap();
                    let words = crate::options::words::split(unredirected).unwrap();
                    let names_swarm = command.contains("--swarm")
                        || ["login", "up --join", "sandbox"].iter().any(|it| line.starts_with(it));
                    // Advice may name a command whose arguments only the user knows.
                    let is_name = entry(&command).is_some() || command == "dataset del";
                    match parse(
                        ["roundtable".into()].into_iter().chain(words.into_iter().map(OsString::from)),
                    ) {
                        Ok(invocation) if names_swarm || invocation.target.swarm == "shop" => {}
                        Ok(_) => faults.push(format!("{line}: another swarm")),
                        Err(error) if error.kind() == ErrorKind::DisplayHelp => {}
                        Err(error) if is_name && error.kind() == ErrorKind::MissingRequiredArgument => {}
                        Err(error) => faults.push(format!("{line}: {error}")),
                    }
                }
            }
            assert!(faults.is_empty(), "{}", faults.join("\n"));
        }

        /// `ROUNDTABLE_TRANSCRIPTS=update cargo test -p roundtable-cli args` writes the file.
        #[test]
        fn the_help_is_as_reviewed() {
            let mut text = String::new();
            write_help(&definition(), &[], &mut text);
            if std::env::var_os("ROUNDTABLE_TRANSCRIPTS").is_some_and(|value| value == "update") {
                std::fs::write(HELP, &text).expect("written");
            }
            let reviewed = std::fs::read_to_string(HELP).expect("readable");
            for (number, (new, old)) in (1..).zip(text.lines().zip(reviewed.lines())) {
                assert!(
                    new == old,
                    "{HELP}:{number}: expected\n{old}\nbut saw\n{new}\nIf that is right, see above."
                );
            }
            assert_eq!(text.len(), reviewed.len(), "{HELP} ends elsewhere");
            let mut examples = text.lines().filter(|line| line.starts_with("  roundtable"));
            assert!(examples.all(|line| line.chars().count() <= WIDTH));
        }

        /// Writes the help of a command and of its subcommands as `--help` prints it.
        fn write_help(command: &clap::Command, path: &[&str], text: &mut String) {
            let words = std::iter::once("roundtable").chain(path.iter().copied()).chain(["--help"]);
            let words: Vec<&str> = words.collect();
            let definition = definition().term_width(100);
            let help = definition.try_get_matches_from(&words).expect_err("help").to_string();
            // `up` shows the options of every command; the others need not repeat them.
            let help = match help.split_once("Options for every command:") {
                Some((own, rest)) if path != ["up"] => {
                    format!("{own}{}", rest.split_once("\n\n").map_or("", |(_, after)| after))
                }
                _ => help,
            };
            let _ = writeln!(text, "$ {}\n{}\n", words.join(" "), help.trim_end());
            for command in command.get_subcommands() {
                write_help(command, &[path, &[command.get_name()]].concat(), text);
            }
        }
    }
}
