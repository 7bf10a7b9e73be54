//! `elect`: runs a command on one machine at a time, the elected leader.

use clap::Args;

use super::hold::Hold;
use crate::commands::Command;
use crate::connect::Target;
use crate::options::input::Key;
use crate::os::words::ON_COMMANDS;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_state_machine::LockMode;

/// Run a command on the elected leader only
#[derive(Debug, Args)]
#[command(after_help = format!("\
Example:
  roundtable elect scheduler -- ./scheduler

Start it on several machines: one runs the command, and the others wait to take over. The command's variables and the \
exit codes are the same as for `roundtable lock`.

The command must stay in the foreground. When it exits, `elect` stops whatever it has left running, and then exits \
with 1 instead of 0.{ON_COMMANDS}"))]
pub(crate) struct Elect {
    /// The election's name
    #[arg(value_name = "ELECTION")]
    name: Key,
    #[command(flatten)]
    hold: Hold,
}

impl Command for Elect {
    async fn run(mut self, target: &Target, output: Output) -> Result<(), Failure> {
        self.hold.ends_leftovers = true;
        // An election is the lock of its name.
        self.hold.run(&self.name.0, LockMode::Exclusive, target, output).await
    }
}
