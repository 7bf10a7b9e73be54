//! The advice and help that fit Windows. Commands are for PowerShell, and where that is possible also for `cmd.exe`.

pub(crate) const NO_HOME: &str = "LOCALAPPDATA and USERPROFILE are not set";
pub(crate) const STATE_DIRECTORY: &str = r"%LOCALAPPDATA%\roundtable";
pub(crate) const LOOK_UP_NAME: &str = "`ping -n 1 NAME` shows what this machine knows of a name";
/// The command that lets the system keep its clock right.
pub(crate) const SYNCHRONISE_CLOCK: &str = "w32tm /resync";
pub(crate) const ALLOW_MULTICAST: &str =
    "allow this program in the firewall (`wf.msc`), and delete the rules that block it";
/// What `doctor` can't find out about the firewall, and what to do about it.
pub(crate) const FIREWALL: Option<[&str; 2]> = Some([
    "not checked: a first `up --lan` without an administrator can leave rules that block this program, and those beat \
     any rule that allows it",
    "if other machines can't reach this one, open `wf.msc` as an administrator, delete the inbound rules that block \
     this program, and allow it",
]);
/// The end of the help of each command that runs a user's command.
pub(crate) const ON_COMMANDS: &str = "\n\nWindows has no SIGTERM, so the command and all processes that it started are \
    killed immediately. They get time to exit only after Ctrl-C, which they also receive. A command of the shell, such \
    as `echo`, needs `cmd /c` before it. Put a line with quotes into a .cmd file.";
/// The end of the help of `txn`.
pub(crate) const ON_STEPS: &str = "\n\nThose examples are for a Unix shell. In PowerShell, write:\n  \
    'if absent seat-12', 'put seat-12 ada' | roundtable txn";
/// The option that takes back `ROUNDTABLE_SERVER`. Windows PowerShell drops an empty argument.
pub(crate) const NO_SERVER: &str = "--server=";

/// Quotes a word for a shell. Both know double quotes, but expand some characters within them.
pub(crate) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_alphanumeric() || r"\/._-+:".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else if text.contains(['$', '`', '"', '“', '”', '„', '%']) || text.ends_with('\\') {
        let doubled = |c: char| std::iter::repeat_n(c, if "'‘’‚‛".contains(c) { 2 } else { 1 });
        format!("'{}'", text.chars().flat_map(doubled).collect::<String>())
    } else {
        format!("\"{text}\"")
    }
}

/// The line after which PowerShell runs the program at `path` by this name.
pub(crate) fn alias(name: &str, path: &str) -> String {
    format!("Set-Alias {name} {}", quoted(path))
}

#[cfg(test)]
#[test]
fn a_word_gets_the_quotes_in_which_it_stays_text() {
    let words = [r"C:\data", r"C:\my data", "@ticket", "a,b", "it's $5", ""];
    assert_eq!(
        words.map(quoted),
        [r"C:\data", r#""C:\my data""#, r#""@ticket""#, r#""a,b""#, "'it''s $5'", r#""""#]
    );
}
