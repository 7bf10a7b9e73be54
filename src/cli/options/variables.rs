//! Options that come from environment variables, as shells, Docker and systemd pass them on from a file.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use super::sandbox;
use crate::output::render::note;

const PREFIX: &str = "ROUNDTABLE_";
/// Variables that belong to no option, without the prefix.
const OTHERS: &[&str] = &[
    "SECRET",
    "LOG",
    "LOCK_NAME",
    "LOCK_TOKEN",
    "LOCK_MARKS",
    "SHARD",
    "KEY_VERSION",
    "EVENT",
    "HOSTS",
    "MEMBER",
    "MEMBER_NAME",
    "MEMBER_HOST",
    "MEMBER_LABELS",
    "PARENT_SWARM",
    "PARENT_RUN",
    "PARENT_LOCKS",
    "ARGUMENTS_PIPE",
    "SERVICE_DIR",
    "STARTED_IN_BACKGROUND",
    "SANDBOX",
    "REDIS_URL",
    "HTTP_URL",
    "HTTP_TOKEN",
];
/// Variables that have no effect beside another, which a unit may have set.
const OVERRIDDEN: [(&str, &str); 2] = [("SECRET", "SECRET_FILE"), ("IN_MEMORY", "DATA_DIR")];
/// Set for the node's process of `up --background`.
pub(crate) const BACKGROUND_VARIABLE: &str = "ROUNDTABLE_STARTED_IN_BACKGROUND";

/// Whether `up --background` has started this process. It has then made all decisions that need the user.
pub(crate) fn is_in_background() -> bool {
    std::env::var_os(BACKGROUND_VARIABLE).is_some()
}

/// Warns of variables that have no effect. Their values may be secrets.
pub(crate) fn warn_of_ignored(definition: &Command) {
    let of_options =
        options(definition).into_iter().filter_map(|it| it.get_env()?.to_str()?.strip_prefix(PREFIX));
    let known: Vec<&str> = of_options.chain(OTHERS.iter().copied()).collect();
    for (name, value) in std::env::vars_os() {
        if let Some(name) = name.to_string_lossy().strip_prefix(PREFIX).filter(|name| !known.contains(name))
            && !is_service_link(name, &value.to_string_lossy())
        {
            note(&format!("warning: {PREFIX}{name} is ignored. {}", advice(name, &known)));
        }
    }
    let is_on = |name| set(&format!("{PREFIX}{name}")).is_some_and(|value| switch(&value) != Ok(false));
    for (weak, strong) in OVERRIDDEN.into_iter().filter(|(weak, strong)| is_on(*weak) && is_on(*strong)) {
        note(&format!("warning: {PREFIX}{weak} is ignored unless {PREFIX}{strong} is empty"));
    }
}

/// Whether Kubernetes has set a variable. It does so for each Service, such as `roundtable` or `roundtable-redis`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let is_of_port = name.split("PORT_").skip(1).any(|rest| rest.starts_with(|it: char| it.is_ascii_digit()));
    (name.ends_with("PORT") && is_address)
        || is_of_port
        || name.ends_with("SERVICE_HOST")
        || name.contains("SERVICE_PORT")
}

fn advice(unknown: &str, known: &[&str]) -> String {
    let likeness = |name: &str| strsim::jaro_winkler(&unknown.to_uppercase(), name);
    match known.iter().max_by(|one, other| likeness(one).total_cmp(&likeness(other))) {
        _ if unknown == "NEW" => {
            "Each restart would begin with nothing. Instead, type --new once.".to_owned()
        }
        Some(nearest) if likeness(nearest) > 0.8 => format!("Did you mean {PREFIX}{nearest}?"),
        _ => "`roundtable help up` names the variables.".to_owned(),
    }
}

/// The value of a variable, unless it is empty.
fn set(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !bare(value).is_empty())
}

/// Ignores empty variables, those of Kubernetes and those from outside a sandbox. Lets every switch take only what is true
/// or false.
pub(crate) fn applied(command: Command) -> Command {
    let is_foreign = |name: &str, value: &str| is_service_link(name, value) || sandbox::ignores(name, value);
    let option = |option: Arg| match value(&option) {
        Some(value) if bare(&value).is_empty() => option.env(None),
        Some(value) if option.get_env().is_some_and(|name| is_foreign(&name.to_string_lossy(), &value)) => {
            option.env(None)
        }
        Some(_) if matches!(option.get_action(), ArgAction::SetTrue) => option.value_parser(switch),
        _ => option,
    };
    command.mut_args(option).mut_subcommands(applied)
}

/// Adds the variable to the error about a value that came from one.
pub(crate) fn named(mut error: clap::Error, command: &Command) -> clap::Error {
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
        let tip = format!("the variable {} has this value", name.display());
        let escaped = invalid.escape_debug();
        error.insert(ContextKind::InvalidValue, ContextValue::String(escaped.to_string()));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Refuses a name or a path that ends with a carriage return: it would silently mean another swarm or directory.
pub(crate) fn check(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    for option in command.get_arguments() {
        let (Some(name), Some(value)) = (option.get_env(), value(option)) else { continue };
        let kind = option.get_value_parser().type_id();
        if value.ends_with('\r')
            && (kind == TypeId::of::<String>() || kind == TypeId::of::<PathBuf>())
            && matches.value_source(option.get_id().as_str()) == Some(ValueSource::EnvVariable)
        {
            let name = name.display();
            let why =
                format!("{name} ends with a carriage return. Save its file with Unix line ends (LF).\n");
            return Err(clap::Error::raw(ErrorKind::InvalidValue, why));
        }
    }
    let below =
        matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)));
    below.map_or(Ok(()), |(command, matches)| check(command, matches))
}

/// A value without the spaces, line end and quotes that its file left around it.
pub(crate) fn bare(value: &str) -> &str {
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
    fn every_option_of_a_server_has_the_variable_of_its_name() {
        let root = crate::args::definition();
        let servers = ["up", "serve"].map(|name| root.find_subcommand(name).unwrap());
        for option in servers.into_iter().chain([&root]).flat_map(Command::get_arguments) {
            let long = option.get_long().unwrap();
            let expected = (!["new", "background"].contains(&long))
                .then(|| format!("{PREFIX}{}", long.to_uppercase().replace('-', "_")));
            assert_eq!(option.get_env().and_then(|name| name.to_str()), expected.as_deref());
        }
        // An option on the command line would win over its variable.
        assert!(
            include_str!("../../../examples/deploy/roundtable.service")
                .contains("\nExecStart=roundtable up\n")
        );
    }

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
