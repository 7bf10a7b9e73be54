//! The variables by which each command that this process starts inherits its swarm.

use std::ffi::OsString;
use std::process::Command;
use std::sync::Mutex;

use roundtable_core::sync::lock;

/// A variable and its value; `None` removes it.
pub(crate) type Variable = (&'static str, Option<OsString>);

static VARIABLES: Mutex<Vec<Variable>> = Mutex::new(Vec::new());

/// Sets the variables of all later commands.
pub(crate) fn set(variables: Vec<Variable>) {
    *lock(&VARIABLES) = variables;
}

/// Gives them to a command.
pub(crate) fn pass_to(command: &mut Command) {
    for (name, value) in lock(&VARIABLES).iter() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
}
