//! The text of the systemd unit. Pure.

use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::path::Path;

use roundtable_node::DEFAULT_SWARM;

/// The first line of our units. No other file is replaced or removed.
pub(super) const MARK: &str =
    "# Written by `roundtable service install`. `roundtable service remove` removes it.";
/// The unit of the package, which has another name than all of ours.
pub(super) const OF_PACKAGE: &str = "roundtable.service";

/// The name of the unit for a swarm.
pub(super) fn name(swarm: &str) -> String {
    let mut name = "roundtable-node".to_owned();
    if swarm != DEFAULT_SWARM {
        name.push('-');
        for byte in swarm.bytes() {
            if byte.is_ascii_alphanumeric() || byte == b'-' {
                name.push(byte.into());
            } else {
                // Writing to a `String` cannot fail.
                let _ = write!(name, "_{byte:02x}");
            }
        }
    }
    name + ".service"
}

/// The lines that give a service this working directory and this `PATH`.
pub(super) fn surroundings(directory: &Path, path: &OsStr) -> Result<String, String> {
    // systemd takes no quotes there, and trims the line.
    let is_plain = |text: &&str| !text.contains(char::is_control) && !text.ends_with([' ', '\\']);
    let plain = directory.to_str().filter(is_plain);
    let plain = plain.ok_or_else(|| format!("systemd can't run commands in {}", directory.display()))?;
    let mut variable = OsString::from("PATH=");
    variable.push(path);
    Ok(format!("WorkingDirectory={}\nEnvironment={}\n", plain.replace('%', "%%"), quoted(&variable)?))
}

/// The unit that runs a program with these arguments, for the machine or for a user.
pub(super) fn text(
    program: &Path,
    arguments: &[OsString],
    surroundings: &str,
    data_dir: Option<&Path>,
    for_machine: bool,
) -> Result<String, String> {
    // systemd takes no escapes there.
    if program.to_string_lossy().contains(|c: char| c.is_control() || "\"'\\$".contains(c)) {
        return Err(format!("systemd can't run a program at {}: move it to a plain path", program.display()));
    }
    let words = std::iter::once(program.as_os_str()).chain(arguments.iter().map(OsString::as_os_str));
    let words: Vec<String> = words.map(quoted).collect::<Result<_, _>>()?;
    let command = words.join(" ").replace('$', "$$");
    let (mut needs, mut target) = (String::new(), "default.target");
    if for_machine {
        needs += "Wants=network-online.target\nAfter=network-online.target\n";
        if let Some(data_dir) = data_dir {
            let _ = writeln!(needs, "RequiresMountsFor={}", quoted(data_dir.as_os_str())?);
        }
        target = "multi-user.target";
    }
    // With this pause, systemd never gives up: an address or a disk may come late. Wrong usage doesn't heal.
    Ok(format!(
        "{MARK}\n[Unit]\nDescription=Roundtable node\n{needs}\n\
         [Service]\n{surroundings}ExecStart={command}\nRestart=on-failure\nRestartSec=5\nRestartPreventExitStatus=2\n\n\
         [Install]\nWantedBy={target}\n"
    ))
}

/// One word, as `systemd.syntax(7)` wants it.
fn quoted(word: &OsStr) -> Result<String, String> {
    let text = word.to_str().filter(|text| !text.contains(char::is_control));
    let text = text
        .ok_or_else(|| format!("a unit holds only UTF-8 without control characters: {}", word.display()))?;
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "-_=/.:@+".contains(c)) {
        return Ok(text.to_owned());
    }
    Ok(format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('%', "%%")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_the_user_stays_one_argument() {
        let unit =
            |argument: &str| text(Path::new("/my bin/rt"), &["up".into(), argument.into()], "", None, false);
        let written = unit(r#"--swarm=a "b" ; 5% $HOME \"#).unwrap();
        let expected = r#"ExecStart="/my bin/rt" up "--swarm=a \"b\" ; 5%% $$HOME \\""#;
        assert!(written.lines().any(|line| line == expected), "{written}");
        assert!(unit("--swarm=a\nUser=root").is_err());
    }

    #[test]
    fn a_directory_and_a_path_stay_as_they_are() {
        let lines = |directory: &str| surroundings(Path::new(directory), "/my bin:/$5%".as_ref());
        assert_eq!(lines("/a 5%").unwrap(), "WorkingDirectory=/a 5%%\nEnvironment=\"PATH=/my bin:/$5%%\"\n");
        assert!(["/a\nUser=root", "/a ", "/a\\"].map(lines).iter().all(Result::is_err));
    }

    #[test]
    fn each_swarm_has_a_unit_of_its_own() {
        assert_eq!(name("default"), "roundtable-node.service");
        assert_eq!(name("../a_b-2"), "roundtable-node-_2e_2e_2fa_5fb-2.service");
    }
}
