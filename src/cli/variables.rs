//! Options that come from environment variables, as shells, Docker and systemd pass them on from a file.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

/// Makes an empty variable one that is not set, and lets every switch take only what is true or false.
pub(super) fn applied(command: Command) -> Command {
    let option = |option: Arg| match value(&option) {
        Some(value) if bare(&value).is_empty() => option.env(None),
        Some(_) if matches!(option.get_action(), ArgAction::SetTrue) => option.value_parser(switch),
        _ => option,
    };
    command.mut_args(option).mut_subcommands(applied)
}

/// Adds the variable to the error about a value that came from one.
pub(super) fn named(mut error: clap::Error, command: &Command) -> clap::Error {
    let (Some(ContextValue::String(shown)), Some(ContextValue::String(invalid))) =
        (error.get(ContextKind::InvalidArg), error.get(ContextKind::InvalidValue))
    else {
        return error;
    };
    let is_shown = |option: &Arg| match option.get_long() {
        Some(long) => shown.split([' ', '=', '[']).next() == Some(&format!("--{long}")),
        None => !shown.starts_with('-'),
    };
    let has_it =
        |value: String| value == *invalid || value.split(',').any(|part| !part.is_empty() && part == invalid);
    let source =
        options(command).into_iter().find(|option| is_shown(option) && value(option).is_some_and(has_it));
    if let Some(name) = source.and_then(Arg::get_env) {
        let (tip, escaped) =
            (format!("the variable {} has this value", name.display()), invalid.escape_debug());
        error.insert(ContextKind::InvalidValue, ContextValue::String(escaped.to_string()));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Refuses a name or a path that ends with a carriage return: it would silently mean another swarm or directory.
pub(super) fn check(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    for option in command.get_arguments() {
        let (Some(name), Some(value)) = (option.get_env(), value(option)) else { continue };
        let kind = option.get_value_parser().type_id();
        if value.ends_with('\r')
            && (kind == TypeId::of::<String>() || kind == TypeId::of::<PathBuf>())
            && matches.value_source(option.get_id().as_str()) == Some(ValueSource::EnvVariable)
        {
            let name = name.display();
            let why = format!("{name} ends with a carriage return: save its file with Unix line ends (LF)\n");
            return Err(clap::Error::raw(ErrorKind::InvalidValue, why));
        }
    }
    let below =
        matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    below.map_or(Ok(()), |(command, matches)| check(command, matches))
}

/// A value without the spaces, line end and quotes that its file left around it.
pub(super) fn bare(value: &str) -> &str {
    let value = value.trim();
    let within = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    within('"').or_else(|| within('\'')).unwrap_or(value).trim()
}

fn switch(value: &str) -> Result<bool, &'static str> {
    match bare(value).to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "1" => Ok(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Ok(false),
        _ => Err("write true or false"),
    }
}

fn value(option: &Arg) -> Option<String> {
    let value: OsString = std::env::var_os(option.get_env()?)?;
    Some(value.to_string_lossy().into_owned())
}

/// The options of a command and of all commands below it.
fn options(command: &Command) -> Vec<&Arg> {
    command.get_arguments().chain(command.get_subcommands().flat_map(options)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_is_true_or_false_or_refused() {
        for value in ["false", "false\r", "false ", "\"false\"", "'No'\r", "0", "OFF"] {
            assert_eq!(switch(value), Ok(false), "{value:?}");
        }
        for value in ["true", "True\r", "\"1\"", "yes"] {
            assert_eq!(switch(value), Ok(true), "{value:?}");
        }
        for value in ["disabled", "flase", "2", "\"false", "false # not yet"] {
            assert!(switch(value).is_err(), "{value:?}");
        }
    }
}
