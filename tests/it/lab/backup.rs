//! Interrupted backups: a file with a backup's name is complete, and the backup before it survives.

use std::fs;
use std::path::PathBuf;

use rustix::process::Signal;

use super::process::Process;
use super::{LIMIT, Lab, within};

/// Number and size of the values: a backup of them takes a while.
const VALUES: usize = 64;
const VALUE_BYTES: usize = 1024 * 1024;

impl Lab {
    /// Writes the data for the backup.
    fn fill_up(&self) {
        let value = self.file("value");
        fs::write(&value, vec![7; VALUE_BYTES]).expect("a file");
        for number in 0..VALUES {
            let said = self.put_file(0, &format!("value/{number}"), &value);
            assert_eq!(said.code, Some(0), "{said:?}");
        }
    }

    /// Starts a backup, and pauses it once it has begun to write; `None` if it was too quick.
    fn half_a_backup(&self, file: &PathBuf, partial: &PathBuf) -> Option<Process> {
        let mut command = self.roundtable(0);
        command.arg("backup").arg(file);
        let mut backup = Process::spawn(command, &self.file("broken-off"));
        within(LIMIT, "the backup has begun", || {
            let has_begun = fs::metadata(partial).is_ok_and(|file| file.len() > 0);
            (has_begun || backup.try_ended().is_some()).then_some(())
        });
        if backup.try_ended().is_some() {
            return None;
        }
        backup.signal(Signal::STOP);
        within(LIMIT, "it stands still", || {
            (backup.is_stopped() || backup.try_ended().is_some()).then_some(())
        });
        partial.exists().then_some(backup)
    }
}

#[test]
#[ignore = "slow"]
fn an_interrupted_backup_does_not_replace_the_one_before() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    lab.fill_up();
    let (file, partial) = (lab.file("all.backup"), lab.file("all.backup.roundtable.partial"));
    let make = || lab.cli(0, &["backup", file.to_str().expect("a name")]);
    assert_eq!(make().code, Some(0));

    within(LIMIT, "a backup is interrupted before it is whole", || {
        let first = fs::read(&file).expect("a backup");
        let mut interrupted = lab.half_a_backup(&file, &partial)?;
        interrupted.signal(Signal::INT);
        interrupted.signal(Signal::CONT);
        let code = interrupted.ended(LIMIT).code();
        if code == Some(0) {
            return None;
        }
        assert_eq!(code, Some(130), "{}", interrupted.output());
        assert!(interrupted.output().contains("no backup was written"), "{}", interrupted.output());
        assert!(!partial.exists() && fs::read(&file).expect("a backup") == first);
        Some(())
    });

    within(LIMIT, "a backup is killed before it is whole", || {
        let first = fs::read(&file).expect("a backup");
        let mut killed = lab.half_a_backup(&file, &partial)?;
        killed.signal(Signal::KILL);
        killed.ended(LIMIT);
        assert!(partial.exists() && fs::read(&file).expect("a backup") == first);
        Some(())
    });
    // The next backup takes over the partial file of the killed one.
    let said = make();
    assert_eq!(said.code, Some(0), "{said:?}");
    assert!(!partial.exists() && fs::metadata(&file).expect("a backup").len() > 0);
}
