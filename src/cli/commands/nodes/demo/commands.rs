//! The commands to try next, as they are typed in another terminal.

use std::io;
use std::path::Path;

use super::{GREETING, SWARM};
use crate::connect::Target;
use crate::os::{self, words};
use crate::output::advice::quoted;

/// The name of the installed program.
const PROGRAM: &str = "roundtable";

/// Commands for the demo's swarm; the last one adds a node.
pub(super) fn next(target: &Target) -> io::Result<Vec<String>> {
    let program = std::env::current_exe()?;
    Ok(lines(&program, is_installed(&program), target.runtime_dir.as_deref(), is_elsewhere()))
}

/// Whether the user's commands go to a swarm elsewhere unless told otherwise.
fn is_elsewhere() -> bool {
    std::env::var_os("ROUNDTABLE_SERVER").is_some_and(|servers| !servers.is_empty())
}

fn lines(program: &Path, installed: bool, runtime_dir: Option<&Path>, elsewhere: bool) -> Vec<String> {
    let options = match runtime_dir {
        Some(directory) => {
            format!("--swarm {SWARM} --runtime-dir {}", quoted(&directory.to_string_lossy()))
        }
        None => format!("--swarm {SWARM}"),
    };
    let here = if elsewhere { format!(" {}", words::NO_SERVER) } else { String::new() };
    let alias = (!installed).then(|| words::alias(PROGRAM, &program.to_string_lossy()));
    let commands = [
        format!("{PROGRAM} get {GREETING} {options}{here}"),
        format!("{PROGRAM} members {options}{here}"),
        format!("{PROGRAM} up --in-memory {options}"),
    ];
    alias.into_iter().chain(commands).collect()
}

/// Whether a shell runs this program by its name.
fn is_installed(program: &Path) -> bool {
    os::find(PROGRAM)
        .ok()
        .and_then(|found| found.canonicalize().ok())
        .is_some_and(|found| program.canonicalize().is_ok_and(|program| program == found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn installed_the_commands_are_short() {
        assert_eq!(
            lines(Path::new("/usr/bin/roundtable"), true, None, false),
            [
                "roundtable get greeting --swarm demo",
                "roundtable members --swarm demo",
                "roundtable up --in-memory --swarm demo",
            ]
        );
    }

    // It asks `sh`.
    #[cfg(unix)]
    #[test]
    fn a_shell_finds_the_program_at_any_path() {
        let directory = tempfile::tempdir().expect("a directory");
        let folder = directory.path().join("it's a $HOME");
        std::fs::create_dir(&folder).expect("made");
        let program = folder.join(PROGRAM);
        // A shell writes it. Another test's child could inherit it from this process, and a file that is open can't run.
        let write = r#"printf '#!/bin/sh\nfor word; do echo "<$word>"; done\n' >"$0" && chmod +x "$0""#;
        let written = std::process::Command::new("sh").args(["-c", write]).arg(&program).status();
        assert!(written.expect("a shell").success());
        let lines = lines(&program, false, Some(&folder), true);
        let script = lines[..2].join("\n");
        let output = std::process::Command::new("sh").arg("-c").arg(&script).output().expect("a shell");
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let folder = folder.display();
        let expected =
            format!("<get>\n<greeting>\n<--swarm>\n<demo>\n<--runtime-dir>\n<{folder}>\n<--server>\n<>\n");
        assert_eq!(said, expected, "{script}\n{output:?}");
    }
}
