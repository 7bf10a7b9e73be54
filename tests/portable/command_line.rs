//! The program as a user starts it. `tests/platforms/windows.sh` has the tests that need several machines.

use std::process::Command;

use tempfile::TempDir;

/// A user with a profile of their own, and a node in the background.
struct User(TempDir);

impl User {
    fn with_node() -> Self {
        let user = Self(TempDir::new().unwrap());
        user.prints(&["up", "--background", "--no-mdns", "--port", "0"]);
        user
    }

    /// The exit code, the output, and the messages.
    fn run(&self, arguments: &[&str]) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_roundtable"));
        command.args(arguments).current_dir(&self.0).env("LOCALAPPDATA", self.0.path());
        let output = command.env("ROUNDTABLE_TIMEOUT", "60s").output().unwrap();
        let [printed, said] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        (output.status.code().unwrap(), printed, said)
    }

    fn prints(&self, arguments: &[&str]) -> String {
        let (code, printed, said) = self.run(arguments);
        assert_eq!(code, 0, "{arguments:?}: {said}");
        printed.trim_end().to_owned()
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.run(&["stop"]);
    }
}

#[test]
fn a_backup_brings_a_key_to_a_new_machine() {
    let (first, second) = (User::with_node(), User::with_node());
    first.prints(&["put", "greeting", "grüße"]);
    let file = first.0.path().join("my backup");
    // The second one replaces a file.
    for _ in 0..2 {
        first.prints(&["backup", file.to_str().unwrap()]);
    }
    assert_eq!(second.run(&["get", "greeting"]).0, 3);
    second.prints(&["restore", file.to_str().unwrap()]);
    assert_eq!(second.prints(&["get", "greeting"]), "grüße");
}

#[test]
fn a_command_under_a_lock_keeps_its_output_and_its_exit_code() {
    let user = User::with_node();
    assert_eq!(user.prints(&["lock", "a", "--", "cmd", "/c", "echo %ROUNDTABLE_LOCK_NAME%"]), "a");
    assert_eq!(user.run(&["lock", "a", "--", "cmd", "/c", "exit 42"]).0, 42);
    // Its last byte is 0.
    assert_eq!(user.run(&["lock", "a", "--", "cmd", "/c", "exit 256"]).0, 255);

    std::fs::write(user.0.path().join("job.cmd"), "@echo from a file").unwrap();
    assert_eq!(user.prints(&["lock", "a", "--", r".\job"]), "from a file");

    let (code, _, said) = user.run(&["lock", "a", "--", "no-such-program"]);
    assert!(code == 127 && said.contains("cmd /c"), "{code}: {said}");
}
