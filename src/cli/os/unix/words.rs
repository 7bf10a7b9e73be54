//! The advice and help that fit Unix.

pub(crate) const NO_HOME: &str = "XDG_STATE_HOME and HOME are not set";
pub(crate) const STATE_DIRECTORY: &str = "$XDG_STATE_HOME/roundtable, or else ~/.local/state/roundtable";
pub(crate) const LOOK_UP_NAME: &str = "`getent hosts NAME` shows what this machine knows of a name";
/// The command that lets the system keep its clock right.
pub(crate) const SYNCHRONISE_CLOCK: &str = "sudo timedatectl set-ntp true";
pub(crate) const ALLOW_MULTICAST: &str =
    "allow UDP port 5353 in the firewall, for example `sudo ufw allow 5353/udp`";
/// What `doctor` can't find out about the firewall, and what to do about it.
pub(crate) const FIREWALL: Option<[&str; 2]> = None;
/// The end of the help of each command that runs a user's command.
pub(crate) const ON_COMMANDS: &str = "";
/// The end of the help of `txn`.
pub(crate) const ON_STEPS: &str = "";
/// The option that takes back `ROUNDTABLE_SERVER`.
pub(crate) const NO_SERVER: &str = "--server ''";

/// Quotes a word for a shell.
pub(crate) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || "/._-+,:@%=".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// The line after which a shell runs the program at `path` by this name.
pub(crate) fn alias(name: &str, path: &str) -> String {
    format!("alias {name}={}", quoted(&quoted(path)))
}
