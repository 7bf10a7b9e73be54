//! What fits at the end of a command line, by the definition of the command line.

use clap::{Arg, ArgAction, Command};

use super::Others;

/// What only this machine or a running swarm knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Live {
    Keys,
    Locks,
    Datasets,
    Members,
    Swarms,
}

/// Options that say which swarm is meant, and where.
const CONNECTION: [&str; 4] = ["server", "swarm", "secret-file", "runtime-dir"];

/// The end of a command line.
#[derive(Debug)]
pub(super) struct LineEnd<'a> {
    fits: Fits<'a>,
    /// The word to complete, as far as it is typed.
    pub(super) typed: &'a str,
    /// What stands before it in the same word: `--format=`.
    pub(super) before: &'a str,
    /// The options of [`CONNECTION`] on the line, each as `--NAME=VALUE`.
    pub(super) connection: Vec<String>,
}

#[derive(Debug)]
enum Fits<'a> {
    Options(&'a Command),
    Subcommands(&'a Command),
    Value(&'a Arg),
    /// One more word of a command to run.
    Word,
    Nothing,
}

impl<'a> LineEnd<'a> {
    /// Reads the words after the program's name; the last one, which may be empty, is to be completed.
    pub(super) fn find(root: &'a Command, words: &'a [String]) -> Self {
        let (typed, words) = words.split_last().map_or(("", words), |(typed, words)| (typed.as_str(), words));
        let mut command = root;
        let mut positionals = 0;
        let mut only_positionals = false;
        let mut option: Option<&Arg> = None;
        let mut connection = Vec::new();
        let mut note = |option: &Arg, value: &str| {
            let name = option.get_long().filter(|name| CONNECTION.contains(name));
            connection.extend(name.map(|name| format!("--{name}={value}")));
        };
        for word in words {
            if let Some(option) = option.take() {
                note(option, word);
            } else if only_positionals {
                positionals += 1;
            } else if word == "--" {
                only_positionals = true;
                positionals = positionals.max(first_after_dashes(command));
            } else if let Some((name, value)) = word.split_once('=').filter(|_| word.starts_with("--")) {
                if let Some(option) = option_named(command, name) {
                    note(option, value);
                }
            } else if word.starts_with('-') && word.len() > 1 {
                option = option_named(command, word).filter(|option| takes_value(option));
            } else if let Some(inner) = command.find_subcommand(word) {
                command = inner;
            } else {
                positionals += 1;
            }
        }

        let mut before = "";
        let mut rest = typed;
        let fits = if let Some(option) = option {
            Fits::Value(option)
        } else if !only_positionals && typed.starts_with('-') {
            match typed.split_once('=') {
                Some((name, value)) => {
                    before = &typed[..=name.len()];
                    rest = value;
                    option_named(command, name).map_or(Fits::Nothing, Fits::Value)
                }
                None => Fits::Options(command),
            }
        } else if command.has_subcommands() {
            if positionals == 0 { Fits::Subcommands(command) } else { Fits::Nothing }
        } else {
            match command.get_positionals().nth(positionals) {
                // Only after `--`.
                Some(argument) if argument.is_last_set() && !only_positionals => Fits::Nothing,
                Some(argument) => Fits::Value(argument),
                None if only_positionals => Fits::Word,
                None => Fits::Nothing,
            }
        };
        Self { fits, typed: rest, before, connection }
    }

    /// The candidates that are the same everywhere, with their meanings.
    pub(super) fn fixed(&self) -> Vec<(String, String)> {
        let first_line = |text: Option<&clap::builder::StyledStr>| {
            let text = text.map_or_default(ToString::to_string);
            text.lines().next().unwrap_or_default().to_owned()
        };
        match self.fits {
            Fits::Options(command) => {
                let options = command.get_arguments().filter(|option| !option.is_hide_set());
                let named = options.filter_map(|option| Some((option.get_long()?, option)));
                named.map(|(name, option)| (format!("--{name}"), first_line(option.get_help()))).collect()
            }
            Fits::Subcommands(command) => {
                let commands = command.get_subcommands().filter(|command| !command.is_hide_set());
                commands.map(|it| (it.get_name().to_owned(), first_line(it.get_about()))).collect()
            }
            Fits::Value(argument) if name_of(argument) == "PROGRAM" => {
                let programs = roundtable_compute::programs::ready::programs();
                programs.iter().map(|program| (program.name().name.clone(), String::new())).collect()
            }
            Fits::Value(argument) => {
                let values = argument.get_possible_values().into_iter().filter(|value| !value.is_hide_set());
                values.map(|value| (value.get_name().to_owned(), first_line(value.get_help()))).collect()
            }
            Fits::Word | Fits::Nothing => Vec::new(),
        }
    }

    /// What to ask the swarm for.
    pub(super) fn live(&self) -> Option<Live> {
        let Fits::Value(argument) = self.fits else { return None };
        match name_of(argument) {
            "KEY" | "PREFIX" => Some(Live::Keys),
            "LOCK" | "ELECTION" => Some(Live::Locks),
            "DATASET" | "INPUT" | "OUTPUT" => Some(Live::Datasets),
            "NODE" => Some(Live::Members),
            "SWARM" => Some(Live::Swarms),
            _ => None,
        }
    }

    /// What the shell adds.
    pub(super) fn others(&self) -> Others {
        match self.fits {
            Fits::Word => Others::Files,
            Fits::Value(argument) => match name_of(argument) {
                "FILE" | "DIR" | "INPUT" | "OUTPUT" | "PROGRAM" => Others::Files,
                "COMMAND" => Others::Commands,
                _ => Others::None,
            },
            _ => Others::None,
        }
    }
}

/// What the help calls the value.
fn name_of(argument: &Arg) -> &str {
    argument.get_value_names().and_then(|names| names.first()).map_or("", |name| name.as_str())
}

fn takes_value(option: &Arg) -> bool {
    matches!(option.get_action(), ArgAction::Set | ArgAction::Append)
}

/// How many positional arguments stand before `--`, where one can only stand after it.
fn first_after_dashes(command: &Command) -> usize {
    command.get_positionals().position(Arg::is_last_set).unwrap_or(0)
}

/// The option of `--name`, or the last one of `-abc`; `None` also if its value is in the same word.
fn option_named<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let mut options = command.get_arguments();
    if let Some(name) = word.strip_prefix("--") {
        return options.find(|option| option.get_long() == Some(name));
    }
    let letter = word.chars().last();
    options.find(|option| option.get_short().is_some() && option.get_short() == letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What fits: live names, what the shell adds, and some of the fixed candidates.
    fn fits(line: &str) -> (Option<Live>, Others, String) {
        let mut definition = crate::args::definition();
        definition.build();
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let end = LineEnd::find(&definition, &words);
        let fixed = end.fixed().into_iter().map(|(word, _)| word);
        let fixed: Vec<_> = fixed.filter(|word| word.starts_with(end.typed)).collect();
        (end.live(), end.others(), fixed.join(" "))
    }

    #[test]
    fn each_position_has_what_fits_there() {
        for (line, live, others, fixed) in [
            ("me", None, Others::None, "members"),
            ("dataset l", None, Others::None, "list"),
            ("help me", None, Others::None, "members"),
            ("get us", Some(Live::Keys), Others::None, ""),
            ("--swarm x get us", Some(Live::Keys), Others::None, ""),
            ("scan ", Some(Live::Keys), Others::None, ""),
            ("put key ", None, Others::None, ""),
            ("get key ", None, Others::None, ""),
            ("leave ", Some(Live::Members), Others::None, ""),
            ("locks n", Some(Live::Locks), Others::None, ""),
            ("lock -n 3 ", Some(Live::Locks), Others::None, ""),
            ("lock name ", None, Others::None, ""),
            ("lock name --wait 3s -- ba", None, Others::Commands, ""),
            ("elect name -- ls --sw", None, Others::Files, ""),
            ("dataset get ", Some(Live::Datasets), Others::None, ""),
            ("dataset get name ", None, Others::Files, ""),
            ("sort ", Some(Live::Datasets), Others::Files, ""),
            ("sort --by ", None, Others::None, ""),
            ("sort -rn ", Some(Live::Datasets), Others::Files, ""),
            ("job run wo", None, Others::Files, "word-count"),
            ("members --format ", None, Others::None, "text json"),
            ("members --format=j", None, Others::None, "json"),
            ("put --if-a", None, Others::None, "--if-absent"),
            ("up --data-dir ", None, Others::Files, ""),
            ("completions f", None, Others::None, "fish"),
            ("nonsense ", None, Others::None, ""),
        ] {
            let (live, fixed) = (live, fixed.to_owned());
            assert_eq!(fits(line), (live, others, fixed), "{line}");
        }
    }

    #[test]
    fn the_swarm_is_the_one_that_the_line_is_for() {
        let mut definition = crate::args::definition();
        definition.build();
        let words = ["get", "--server=10.0.0.5:7400", "--timeout", "9s", "--swarm", "party", ""];
        let words = words.map(str::to_owned);
        assert_eq!(
            LineEnd::find(&definition, &words).connection,
            ["--server=10.0.0.5:7400", "--swarm=party"]
        );
    }
}
