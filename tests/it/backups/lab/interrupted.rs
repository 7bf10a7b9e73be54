//! Interrupted backups: a file with a backup's name is complete, and the backup before it survives.

use std::fs;
use std::path::PathBuf;

use rustix::process::Signal;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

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

#[test]
#[ignore = "slow"]
fn a_node_that_is_founded_from_a_backup_serves_all_of_it_or_nothing() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    lab.fill_up();
    let [file, directory] = ["all.rtb", "restored"].map(|name| lab.file(name).display().to_string());
    assert_eq!(lab.cli(0, &["backup", &file]).code, Some(0));
    lab.kill(0);

    let said =
        lab.try_script(0, r#"head -c 9000 all.rtb >cut.rtb; "$0" up --data-dir restored --restore cut.rtb"#);
    assert!(said.code == Some(1) && said.err.contains("damaged"), "{said:?}");

    // Nor does a file that is interrupted during its verification keep the directory.
    assert_eq!(lab.try_script(0, "head -c -100 all.rtb >all.rtb.cut").code, Some(0));
    lab.up(0, &["--data-dir", &directory, "--restore", &format!("{file}.cut")]);
    lab.says(0, "restoring:");
    let mut interrupted = lab.nodes.remove(&0).expect("it was started");
    interrupted.signal(Signal::INT);
    assert!(!interrupted.ended(LIMIT).success());

    let flags = ["--data-dir", &directory, "--restore", &file];
    lab.up(0, &flags);
    lab.says(0, "restoring:");
    lab.ready(0);
    let count = |lab: &Lab| lab.cli(0, &["scan", "--count", "--timeout", "200ms"]);
    let early = count(&lab);
    assert!(early.code != Some(0) || early.out.trim() == VALUES.to_string(), "{early:?}");
    lab.kill(0);

    lab.up(0, &flags);
    let all = within(LIMIT, "it serves", || Some(count(&lab)).filter(|said| said.code == Some(0)));
    assert_eq!(all.out.trim(), VALUES.to_string());
    lab.put(0, "later", "stays");
    assert_eq!(lab.cli(0, &["backup", &format!("{file}.other")]).code, Some(0));
    lab.kill(0);

    for ending in ["", ".other", ".gone"] {
        lab.up(0, &["--data-dir", &directory, "--restore", &format!("{file}{ending}")]);
        lab.says(0, "continues with its own data");
        assert_eq!(lab.get(0, "later"), "stays");
        lab.kill(0);
    }
    lab.up_ready(
        0,
        &["--data-dir", &format!("{directory}.other"), "--secret-file", &secret_file(&lab, "other")],
    );
    lab.kill(0);
    let said = lab.cli(0, &["up", "--data-dir", &format!("{directory}.other"), "--restore", &file]);
    assert!(said.code != Some(0) && said.err.contains(&directory), "{said:?}");
    let said = lab.cli(0, &["up", "--data-dir", &format!("{directory}.other"), "--restore", "typo.rtb"]);
    assert!(said.code == Some(1) && said.err.contains("typo.rtb"), "{said:?}");
}

#[test]
#[ignore = "slow"]
fn a_client_that_connects_during_a_restore_is_answered_after_it() {
    let Some(mut lab) = has("redis-cli").then(Lab::machine_without_network).flatten() else { return };
    lab.up_ready(0, &[]);
    lab.fill_up();
    lab.put(0, "key", "value");
    let file = lab.file("all.rtb").display().to_string();
    assert_eq!(lab.cli(0, &["backup", &file]).code, Some(0));
    lab.kill(0);

    // The node chooses its directory and its port.
    lab.up_with(0, &["--restore", &file, "--redis"]);
    lab.says(0, "restoring:");
    assert_eq!(lab.script(0, "redis-cli get key").trim(), "value");
}

#[test]
#[ignore = "slow"]
fn tickets_come_back_only_when_asked_for_and_locks_wait_unless_that_is_skipped() {
    // Here, each node gets the port that the ticket names.
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let (secret, file) = (secret_file(&lab, "secret"), lab.file("all.rtb").display().to_string());
    lab.up_ready(0, &["--secret-file", &secret]);
    lab.put(0, "key", "value");
    let ticket = lab.cli(0, &["ticket", "--rights", "read", "--note", "shop"]).out;
    let _holder = lab.begin("holder", &["lock", "--lease", "10m", "nightly", "--", "sleep", "600"]);
    within(LIMIT, "the lock is held", || (lab.cli(0, &["locks", "nightly"]).code == Some(0)).then_some(()));
    assert_eq!(lab.cli(0, &["backup", &file]).code, Some(0));

    for flags in [&[][..], &["--tickets"]] {
        lab.kill(0);
        lab.up_ready(0, &["--secret-file", &secret]);
        let said = lab.cli(0, &[&["restore", &file, "--take-over"], flags].concat());
        assert!(said.code == Some(0) && said.err.contains("locks wait for"), "{said:?}");
        assert_eq!(said.out.contains("shop"), !flags.is_empty(), "{said:?}");
        let mut get = lab.roundtable(0);
        get.args(["get", "key", "--server", ticket.trim()]).env("XDG_RUNTIME_DIR", lab.file("elsewhere"));
        if flags.is_empty() {
            // A ticket that the swarm doesn't know is tried until the timeout.
            get.env("ROUNDTABLE_TIMEOUT", "10s");
        }
        get.env_remove("ROUNDTABLE_RUNTIME_DIR");
        let read = Lab::said(get);
        assert!(
            if flags.is_empty() { read.err.contains("--tickets") } else { read.out.trim() == "value" },
            "{read:?}"
        );
    }
    let take = || lab.cli(0, &["lock", "--wait", "1s", "other", "--", "true"]);
    let said = take();
    assert!(said.code != Some(0) && said.err.contains("restore"), "{said:?}");
    assert_eq!(lab.cli(0, &["recover", "--skip-lock-delay"]).code, Some(0));
    assert_eq!(take().code, Some(0));
}
