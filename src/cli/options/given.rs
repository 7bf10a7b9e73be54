//! Addresses and tickets that a user gives: typed, in a file (`@FILE`), or on standard input (`-`). A ticket on the
//! command line stays in the shell's history, and is visible in the list of processes until `program` has hidden it.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use super::variables::bare;
use crate::output::exit::{Code, Failure};
use roundtable_client::invite;
use roundtable_core::hidden::Hidden;
use roundtable_core::text;
use roundtable_net::Ticket;

/// Longest file with addresses and tickets, in bytes.
const MAX_FILE_BYTES: usize = 64 * 1024;

/// The first line of standard input. A command may connect several times, but can read it only once.
static FIRST_LINE: OnceLock<Hidden<String>> = OnceLock::new();

/// Reads what files and standard input contain. Drops empty addresses: an empty environment variable gives one.
///
/// # Errors
/// If a file or standard input cannot be read, or contains nothing.
pub(crate) fn given(typed: &[Hidden<String>]) -> Result<Vec<Hidden<String>>, Failure> {
    let mut found = Vec::new();
    for Hidden(text) in typed {
        let text = bare(text);
        match text.strip_prefix('@') {
            Some(path) => found.extend(in_file(Path::new(path))?),
            None if text == "-" => found.push(first_line()?),
            None if text.is_empty() => {}
            None => found.push(Hidden(text.to_owned())),
        }
    }
    Ok(found)
}

/// Reads the ticket from standard input if it is there, before the command reads the rest.
pub(crate) fn read_ahead(typed: &[Hidden<String>]) -> Result<(), Failure> {
    if typed.iter().any(|Hidden(text)| text == "-") {
        first_line()?;
    }
    Ok(())
}

fn in_file(path: &Path) -> Result<Vec<Hidden<String>>, Failure> {
    let usage = |why: &dyn std::fmt::Display| Failure::new(Code::Usage, format!("{}: {why}", path.display()));
    let text = text::from_file(path, MAX_FILE_BYTES).map_err(|error| usage(&error))?;
    if invite::Code::looks_like(&text) {
        return Ok(vec![Hidden(text)]);
    }
    // Its checksum tells a wrapped ticket from a list.
    let whole = text::unwrapped(&text);
    if whole.parse::<Ticket>().is_ok() {
        return Ok(vec![Hidden(whole)]);
    }
    let lines: Vec<Hidden<String>> =
        text.split_whitespace().map(|word| Hidden(text::unwrapped(word))).collect();
    if lines.is_empty() { Err(usage(&"the file is empty. Write a ticket into it.")) } else { Ok(lines) }
}

/// Leaves the rest of standard input to the command.
fn first_line() -> Result<Hidden<String>, Failure> {
    if let Some(line) = FIRST_LINE.get() {
        return Ok(line.clone());
    }
    match text::first_line(&mut io::stdin().lock(), MAX_FILE_BYTES)?.trim() {
        "" => Err(Failure::new(Code::Usage, "standard input has no ticket in its first line")),
        line => Ok(FIRST_LINE.get_or_init(|| Hidden(line.to_owned())).clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::state::write_private;

    fn texts(typed: &[&str]) -> Result<Vec<String>, Failure> {
        let typed: Vec<_> = typed.iter().map(|&text| Hidden(text.to_owned())).collect();
        Ok(given(&typed)?.into_iter().map(|Hidden(text)| text).collect())
    }

    #[test]
    fn a_ticket_is_read_from_a_file_that_only_its_owner_can_read() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ticket");
        std::fs::write(&path, "old, and readable by everyone").expect("a file");
        let beside = directory.path().join("ticket.new");
        std::fs::write(&beside, "of somebody else").expect("a file");
        write_private(&path, &Hidden("rt1abc".to_owned())).expect("written");
        assert!(beside.exists());
        assert_eq!(std::fs::read_dir(directory.path()).expect("a directory").count(), 2);
        assert!(crate::os::is_private(&path));
        let file = format!("@{}", path.display());
        assert_eq!(texts(&[&file, "", "db1:7400"]).expect("read"), ["rt1abc", "db1:7400"]);
    }

    #[test]
    fn a_ticket_is_read_as_windows_saves_it() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for bytes in text::testing::saved("rt1abc\r\n") {
            std::fs::write(&file, bytes).expect("written");
            assert_eq!(texts(&[&format!("@{}\r", file.path().display())]).expect("read"), ["rt1abc"]);
        }
    }

    #[test]
    fn a_typed_ticket_is_not_logged() {
        use crate::commands::parsed;
        use roundtable_net::testing::{assert_hidden, ticket};

        assert_hidden(
            &parsed::<crate::commands::nodes::up::Up>(&format!("--join {}", ticket())).expect("valid"),
        );
        let line = ["roundtable", "get", "k", "--server", &ticket()].map(std::ffi::OsString::from);
        assert_hidden(&crate::args::parse(line).expect("valid").target);
    }

    #[test]
    fn a_file_without_a_ticket_is_a_usage_error() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("ticket");
        let file = format!("@{}", path.display());
        assert!(texts(&[&file]).expect_err("missing").message.contains("ticket: "));
        std::fs::write(&path, "\n").expect("a file");
        assert!(texts(&[&file]).expect_err("empty").message.contains("Write a ticket into it"));
        std::fs::write(&path, vec![b'a'; 70_000]).expect("a file");
        assert!(texts(&[&file]).expect_err("long").message.contains("too long"));
    }
}
