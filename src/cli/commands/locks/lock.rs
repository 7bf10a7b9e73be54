//! `lock`: runs a command while holding a lock, the reader's side of one, or a permit of a semaphore.

use std::num::NonZeroU32;

use clap::Args;

use super::hold::Hold;
use crate::commands::Command;
use crate::connect::Target;
use crate::options::input::Key;
use crate::os::words::ON_COMMANDS;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_state_machine::LockMode;

/// Run a command while holding a lock
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable lock nightly -- ./backup.sh
  roundtable lock pool -n 3 --wait 1m -- ./crunch
  roundtable lock schema --shared -- ./report

--wait limits how long to wait for the lock, and --timeout limits each request to the swarm. Neither limits how long \
the command runs; to limit that, run `timeout 2h ./backup.sh` as the command.

The command finds the lock's name in ROUNDTABLE_LOCK_NAME and the fencing token in ROUNDTABLE_LOCK_TOKEN. The exit \
code is that of the command. Exit code 8: the lock was not acquired, so the command did not run. Exit code 9: the lock \
was lost; the command and its children got SIGTERM and, after the grace time, SIGKILL.{ON_COMMANDS}"))]
pub(crate) struct Lock {
    /// The lock's name
    #[arg(value_name = "LOCK")]
    name: Key,
    /// Let N processes hold the lock at the same time
    #[arg(short = 'n', long, value_name = "N")]
    permits: Option<NonZeroU32>,
    /// Share the lock with other holders that give --shared, but never with a holder that doesn't
    #[arg(long, conflicts_with = "permits")]
    shared: bool,
    #[command(flatten)]
    hold: Hold,
}

impl Command for Lock {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let mode = match self.permits {
            Some(permits) => LockMode::Permit { of: permits.get() },
            None if self.shared => LockMode::Shared,
            None => LockMode::Exclusive,
        };
        self.hold.run(&self.name.0, mode, target, output).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn the_command_keeps_its_own_flags() {
        let lock = parsed::<Lock>("name -n 3 --wait 1m -- ls -l --wait").expect("valid");
        assert_eq!((lock.name.0.as_slice(), lock.permits.map(NonZeroU32::get)), (&b"name"[..], Some(3)));
        assert_eq!(lock.hold.command, ["ls", "-l", "--wait"]);
        assert!(parsed::<Lock>("").expect_err("no name").contains("LOCK"));
        assert!(parsed::<Lock>("name").expect_err("no command").contains("COMMAND"));
        assert!(parsed::<Lock>("name --shared -n 2 -- ls").expect_err("two modes").contains("--shared"));
    }
}
