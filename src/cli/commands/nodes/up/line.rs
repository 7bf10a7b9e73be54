//! The command line of a node that another process runs: in the background, or as a service.

use std::any::TypeId;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches};

use super::Up;
use super::plan::StartPlan;
use crate::commands::Command as _;
use crate::connect::{Global, Target};
use roundtable_core::hidden::Hidden;

/// Options that are not passed on as they were given.
const SETTLED: [&str; 11] = [
    "join",
    "new",
    "background",
    "lan",
    "open",
    "port",
    "in_memory",
    "data_dir",
    "server",
    "format",
    "secret_file",
];

/// All options as they were typed, or set by variables. It adds none of its own.
#[derive(Debug)]
pub(crate) struct Given(Hidden<ArgMatches>);

impl Args for Given {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(Hidden(matches.clone())))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.0.clone_from(matches);
        Ok(())
    }
}

impl Given {
    /// The words of an option, if it was given. Paths become absolute.
    fn words(&self, option: &Arg) -> io::Result<Vec<OsString>> {
        let Hidden(matches) = &self.0;
        let id = option.get_id().as_str();
        let is_given = matches.ids().any(|known| known == id)
            && matches.value_source(id) != Some(ValueSource::DefaultValue);
        let Some(long) = option.get_long().filter(|_| is_given) else { return Ok(Vec::new()) };
        if matches!(option.get_action(), ArgAction::SetTrue) {
            return Ok(Vec::from_iter(matches.get_flag(id).then(|| format!("--{long}").into())));
        }
        let is_path = option.get_value_parser().type_id() == TypeId::of::<PathBuf>();
        let values = matches.get_raw(id).into_iter().flatten();
        values
            .map(|value| {
                if is_path && crate::os::is_pipe(value.as_ref()) {
                    return Err(io::Error::other(format!(
                        "--{long} is a pipe, but the node reads it later. Give a file."
                    )));
                }
                Ok(if is_path { word(long, std::path::absolute(value)?) } else { word(long, value) })
            })
            .collect()
    }
}

/// `--long=value`
fn word(long: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut word = OsString::from(format!("--{long}="));
    word.push(value);
    word
}

impl Up {
    /// All options of `up`, without their variables.
    pub(crate) fn definition() -> clap::Command {
        let up = clap::Command::new("up").no_binary_name(true);
        Global::augment_args(Self::augment_args(up)).mut_args(|option| option.env(None))
    }

    /// Parses options that [`Up::line`] has written.
    pub(crate) fn of_line(options: impl Iterator<Item = String>) -> Result<(Self, Target), String> {
        let text = |error: clap::Error| error.to_string();
        let matches = Self::definition().try_get_matches_from(options).map_err(text)?;
        let up = Self::from_arg_matches(&matches).map_err(text)?;
        up.check(&matches)?;
        Ok((up, Target::of(&matches).map_err(text)?))
    }

    /// The arguments of `up` for the node of a plan, without `--join`, `--new` and the secret.
    pub(crate) fn line(&self, plan: &StartPlan, data_dir: Option<&Path>) -> io::Result<Vec<OsString>> {
        let mut line = vec![OsString::from("up")];
        let definition = Self::definition();
        let options = definition.get_arguments();
        for option in options.filter(|option| !SETTLED.contains(&option.get_id().as_str())) {
            line.extend(self.given.words(option)?);
        }
        // A variable may be overridden where a typed option is refused.
        let in_memory = plan.in_memory && data_dir.is_none();
        let flags = [("--lan", plan.lan), ("--open", plan.open), ("--in-memory", in_memory)];
        line.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.into()));
        line.extend(self.port.filter(|_| plan.listen.is_empty()).map(|port| word("port", port.to_string())));
        line.extend(data_dir.map(std::path::absolute).transpose()?.map(|path| word("data-dir", path)));
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::nodes::up::plan::Facts;
    use crate::commands::parsed;

    #[test]
    fn the_line_has_all_options_but_those_that_work_once() {
        let typed = "--join 4-violin-harbor --new --lan --no-mdns --redis --announce a,b --secret-file s --tls-key key --port 1";
        let up = parsed::<Up>(typed).unwrap();
        let plan = StartPlan::as_asked(&up, &Facts::default()).unwrap();
        let line = up.line(&plan, Some(Path::new("d"))).unwrap();
        let [key, directory] = ["key", "d"].map(|name| std::env::current_dir().unwrap().join(name));
        let expected = format!(
            "up --no-mdns --announce=a --announce=b --redis=127.0.0.1 --tls-key={} --lan --port=1 --data-dir={}",
            key.display(),
            directory.display()
        );
        assert_eq!(line.join(" ".as_ref()), OsString::from(expected));
    }
}
