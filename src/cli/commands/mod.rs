//! The interface of a command: arguments that clap parses, and a function that runs it.

pub(super) mod access;
pub(crate) mod admin;
pub(crate) mod batch;
pub(crate) mod chat;
#[cfg(test)]
mod health_tests;
pub(crate) mod help;
pub(crate) mod inspect;
pub(crate) mod keys;
pub(crate) mod locks;
pub(crate) mod nodes;
pub(crate) mod service;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args};
use futures::future::LocalBoxFuture;

use super::connect::Target;
use crate::output::exit::Failure;
use crate::output::render::Output;

/// A command. Its doc comment is its line in the help.
pub(super) trait Command: Args {
    /// Checks what clap cannot check by itself.
    ///
    /// # Errors
    /// A sentence that says what to type instead.
    fn check(&self, _matches: &ArgMatches) -> Result<(), String> {
        Ok(())
    }

    /// Runs the command.
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure>;
}

/// A command that needs the definition of all commands. Its doc comment is its line in the help.
pub(super) trait Guide: Args {
    /// Runs the command.
    async fn run(self, definition: clap::Command, target: &Target, output: Output) -> Result<(), Failure>;
}

/// A command with its parsed arguments.
pub(super) type Ready = Box<dyn FnOnce(Target, Output) -> LocalBoxFuture<'static, Result<(), Failure>>>;

/// A command in the list of all commands.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    /// The name that the user types.
    pub(super) name: &'static str,
    arguments: fn(clap::Command) -> clap::Command,
    read: fn(&ArgMatches, Definition) -> Result<Ready, clap::Error>,
}

/// Returns the definition of all commands.
type Definition = fn() -> clap::Command;

/// The entry of the command `name`.
pub(super) const fn command<C: Command + 'static>(name: &'static str) -> Entry {
    Entry { name, arguments: C::augment_args, read: read::<C> }
}

/// The entry of a guide that is typed as `name`.
pub(super) const fn guide<G: Guide + 'static>(name: &'static str) -> Entry {
    Entry { name, arguments: G::augment_args, read: read_guide::<G> }
}

impl Entry {
    /// The command with its arguments and its help, for clap.
    pub(super) fn definition(&self) -> clap::Command {
        (self.arguments)(clap::Command::new(self.name).hide(!self.is_available()))
    }

    /// Whether it works on this system. If not, it only refuses, and no help names it.
    pub(super) fn is_available(&self) -> bool {
        roundtable_core::os::HAS_SERVICE_AND_OFFERS || self.name != "service"
    }

    /// Parses the arguments.
    ///
    /// # Errors
    /// A usage error.
    pub(super) fn read(&self, matches: &ArgMatches, definition: Definition) -> Result<Ready, clap::Error> {
        (self.read)(matches, definition)
    }
}

fn read<C: Command + 'static>(matches: &ArgMatches, _: Definition) -> Result<Ready, clap::Error> {
    let command = checked::<C>(matches)?;
    Ok(Box::new(move |target, output| Box::pin(async move { command.run(&target, output).await })))
}

fn read_guide<G: Guide + 'static>(
    matches: &ArgMatches,
    definition: Definition,
) -> Result<Ready, clap::Error> {
    let guide = G::from_arg_matches(matches)?;
    Ok(Box::new(move |target, output| {
        Box::pin(async move { guide.run(definition(), &target, output).await })
    }))
}

fn checked<C: Command>(matches: &ArgMatches) -> Result<C, clap::Error> {
    let command = C::from_arg_matches(matches)?;
    let conflict = |sentence| clap::Error::raw(ErrorKind::ArgumentConflict, sentence);
    command.check(matches).map_err(conflict)?;
    Ok(command)
}

/// Parses the arguments of a command from a line without the command's name.
#[cfg(test)]
pub(super) fn parsed<C: Command>(line: &str) -> Result<C, String> {
    let definition = Target::augment_args(C::augment_args(clap::Command::new("test").no_binary_name(true)));
    let matches = definition.try_get_matches_from(line.split_whitespace());
    matches.and_then(|matches| checked(&matches)).map_err(|error| error.to_string())
}
