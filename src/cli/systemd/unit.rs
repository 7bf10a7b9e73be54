//! The name, path and text of the systemd unit.

use std::ffi::{OsStr, OsString};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use super::{Record, VARIABLE};
use roundtable_client::connection::DEFAULT_SWARM;

/// The first line of our units. No other file is replaced or removed.
pub(crate) const MARK: &str =
    "# Written by `roundtable service install`. `roundtable service remove` removes it.";
/// The unit of the package, which has another name than all of ours.
pub(crate) const OF_PACKAGE: &str = "roundtable.service";

/// How systemd supervises the node.
///
/// - Reading a large directory may take long. The node itself ends the start before it waits for anything else.
/// - With this pause, systemd never gives up: an address may come late. Wrong usage doesn't heal.
/// - By default, systemd takes SIGHUP for a clean end. It can end the node only early in its start.
/// - The node outlives an offered command that runs out of memory, and ends those commands itself.
const SUPERVISION: &str = "\
Type=notify
TimeoutStartSec=infinity
Restart=on-failure
RestartSec=5
RestartPreventExitStatus=2
RestartForceExitStatus=SIGHUP
OOMPolicy=continue
KillMode=mixed
";

/// Where systemd looks for this user's units, unless it was told otherwise.
pub(crate) fn usual_directory() -> Option<PathBuf> {
    if crate::local::state::is_root() {
        return Some(crate::os::places::SYSTEM_UNITS.into());
    }
    Some(std::env::home_dir()?.join(".config/systemd/user"))
}

/// Whether [`name`] may have made this name.
pub(super) fn is_name(name: &str) -> bool {
    name.strip_prefix("roundtable-node").is_some_and(|rest| rest.ends_with(".service"))
}

/// The name of the unit for a swarm.
pub(crate) fn name(swarm: &str) -> String {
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
pub(crate) fn surroundings(directory: &Path, path: &OsStr) -> Result<String, String> {
    // systemd takes no quotes there, and trims the line.
    let is_plain = |text: &&str| !text.contains(char::is_control) && !text.ends_with([' ', '\\']);
    let plain = directory.to_str().filter(is_plain);
    let plain = plain.ok_or_else(|| format!("systemd can't run commands in {}", directory.display()))?;
    Ok(format!("WorkingDirectory={}\n{}", plain.replace('%', "%%"), environment("PATH", path)?))
}

/// The line that sets a variable.
fn environment(name: &str, value: &OsStr) -> Result<String, String> {
    let mut variable = OsString::from(format!("{name}="));
    variable.push(value);
    Ok(format!("Environment={}\n", quoted(&variable)?))
}

/// The unit for the record in a `directory`, for the machine or for a user.
pub(crate) fn text(
    binary: &Path,
    record: &Record,
    directory: &Path,
    for_machine: bool,
) -> Result<String, String> {
    // systemd takes no escapes there.
    if binary.to_string_lossy().contains(|c: char| c.is_control() || "\"'\\$".contains(c)) {
        return Err(format!("systemd can't run a program at {}. Move it to a plain path.", binary.display()));
    }
    let words = [binary.as_os_str(), "up".as_ref()].into_iter().chain(record.options.iter().map(OsStr::new));
    let words: Vec<String> = words.map(quoted).collect::<Result<_, _>>()?;
    let command = words.join(" ").replace('$', "$$");
    let mut needs = String::new();
    let mut target = "default.target";
    if for_machine {
        needs += "Wants=network-online.target\nAfter=network-online.target\n";
        if let Some(data_dir) = &record.directory {
            let _ = writeln!(needs, "RequiresMountsFor={}", quoted(data_dir.as_os_str())?);
        }
        target = "multi-user.target";
    }
    let surroundings = &record.surroundings;
    let variable = environment(VARIABLE, directory.as_os_str())?;
    Ok(format!(
        "{MARK}\n[Unit]\nDescription=Roundtable node\n{needs}\n\
         [Service]\n{surroundings}{variable}ExecStart={command}\n{SUPERVISION}\n\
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

/// The words of a line that has systemd's double quotes.
pub(crate) fn unquoted(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut is_quoted = false;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match c {
            '"' => is_quoted = !is_quoted,
            ' ' if !is_quoted => words.extend(word.take()),
            '\\' => word.get_or_insert_default().extend(chars.next()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_the_user_stays_one_argument() {
        let unit = |argument: &str| {
            let record = Record { options: vec![argument.into()], ..Record::default() };
            text(Path::new("/my bin/rt"), &record, Path::new("/s"), false)
        };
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
    fn the_unit_of_the_package_is_supervised_alike() {
        let unit = include_str!("../../../examples/deploy/roundtable.service");
        assert!(unit.contains(SUPERVISION));
        assert!(unit.contains(&environment(VARIABLE, super::super::OF_PACKAGE.as_ref()).unwrap()));
    }

    #[test]
    fn each_swarm_has_a_unit_of_its_own() {
        assert_eq!(name("default"), "roundtable-node.service");
        assert_eq!(name("../a_b-2"), "roundtable-node-_2e_2e_2fa_5fb-2.service");
    }
}
