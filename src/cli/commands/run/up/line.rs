//! The command line of a node that another process runs: in the background, or as a service.

use std::any::TypeId;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches};

use super::Up;
use crate::connect::Global;
use roundtable_core::hidden::Hidden;

/// Options that are not passed on as they were given.
const SETTLED: [&str; 10] =
    ["join", "new", "background", "lan", "open", "port", "in_memory", "data_dir", "server", "format"];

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
        let (Hidden(matches), id) = (&self.0, option.get_id().as_str());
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
                Ok(if is_path { word(long, std::path::absolute(value)?) } else { word(long, value) })
            })
            .collect()
    }
}

/// `--long=value`
pub(crate) fn word(long: &str, value: impl AsRef<OsStr>) -> OsString {
    let mut word = OsString::from(format!("--{long}="));
    word.push(value);
    word
}

impl Up {
    /// The arguments of `up` for this node once it is [settled](Up::settle), without `--join` and `--new`.
    pub(crate) fn line(&self, data_dir: Option<&Path>) -> io::Result<Vec<OsString>> {
        let mut line = vec![OsString::from("up")];
        let definition = Global::augment_args(Self::augment_args(clap::Command::new("up")));
        let options = definition.get_arguments();
        for option in options.filter(|option| !SETTLED.contains(&option.get_id().as_str())) {
            line.extend(self.given.words(option)?);
        }
        // A variable may be overridden where a typed option is refused.
        let in_memory = self.in_memory && data_dir.is_none();
        let flags = [("--lan", self.lan), ("--open", self.open), ("--in-memory", in_memory)];
        line.extend(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.into()));
        line.extend(self.port.filter(|_| self.listen.is_empty()).map(|port| word("port", port.to_string())));
        line.extend(data_dir.map(std::path::absolute).transpose()?.map(|path| word("data-dir", path)));
        Ok(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn the_line_has_all_options_but_those_that_work_once() {
        let typed =
            "--join 4-violin-harbor --new --lan --no-mdns --redis --announce a,b --secret-file key --port 1";
        let line = parsed::<Up>(typed).unwrap().line(Some(Path::new("/d"))).unwrap();
        let key = std::env::current_dir().unwrap().join("key");
        let expected = format!(
            "up --no-mdns --announce=a --announce=b --redis=127.0.0.1 --secret-file={} --lan --port=1 --data-dir=/d",
            key.display()
        );
        assert_eq!(line.join(" ".as_ref()), OsString::from(expected));
    }
}
