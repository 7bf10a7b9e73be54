//! The words of an offered command, and what a record makes of them.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::num::NonZeroUsize;
use std::path::PathBuf;

use crate::os::{find, os_string};
use roundtable_compute::table::Cells;

/// Bytes at the beginning of each file that count for a command's version, beside the file's length.
const VERSION_BYTES: u64 = 1024 * 1024;

/// A word that stands for a caller's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placeholder {
    /// `{}`
    Record,
    /// `{1}`, `{2}` and so on.
    Cell(NonZeroUsize),
}

impl Placeholder {
    pub(super) fn of(word: &str) -> Option<Self> {
        match word.strip_prefix('{')?.strip_suffix('}')? {
            "" => Some(Self::Record),
            number => number.parse().ok().map(Self::Cell),
        }
    }
}

/// A command with its arguments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CommandLine {
    pub(super) executable: String,
    pub(super) arguments: Vec<String>,
}

impl CommandLine {
    /// Finds the executable, which may come and go while the node runs.
    pub(super) fn find(&self) -> Result<PathBuf, String> {
        find(&self.executable)
    }

    /// A checksum of the arguments, the executable, and the files among the arguments, as in `python3 script.py`. It also
    /// covers the programs that they name, as in `nice tool` or `sh -c './work "$1"'`.
    pub(super) fn version(&self) -> Result<u32, String> {
        let mut bytes = self.arguments.join("\0").into_bytes();
        let paths = [self.find()?].into_iter().chain(self.arguments.iter().map(PathBuf::from));
        let words = self
            .arguments
            .iter()
            .flat_map(|word| word.split(|c: char| c.is_whitespace() || "\"';|&()".contains(c)));
        for file in paths.chain(words.flat_map(find)).filter(|path| path.is_file()).flat_map(File::open) {
            bytes.extend(file.metadata().map_or(0, |file| file.len()).to_le_bytes());
            file.take(VERSION_BYTES).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        }
        Ok(crc32c::crc32c(&bytes))
    }

    /// Whether the record comes on standard input.
    pub(super) fn reads_input(&self) -> bool {
        self.arguments.iter().all(|word| Placeholder::of(word).is_none())
    }

    /// The arguments for a record. Its text is nothing but an operand, because not every command knows `--`.
    pub(super) fn arguments_for(&self, record: &[u8], cells: Option<Cells>) -> Result<Vec<OsString>, String> {
        let argument = |word: &String| {
            let text = match Placeholder::of(word) {
                None => return Ok(word.into()),
                Some(Placeholder::Record) => record.into(),
                Some(Placeholder::Cell(number)) => {
                    let cells = cells.ok_or("cells need a caller of version 0.1.4 or later")?;
                    cells.get(record, number.get() - 1).ok_or_else(|| format!("it has no cell {number}"))?
                }
            };
            match *text {
                [b'-' | b'+', ..] => {
                    Err("it could be read as an option; write ./ before the name of a file".into())
                }
                _ if text.contains(&0) => Err("an argument cannot have a byte 0".into()),
                _ => Ok(os_string(text.into_owned())),
            }
        };
        self.arguments.iter().map(argument).collect()
    }

    /// An argument such as `--rate={1}`, which may be meant to take a cell. It may also be a regular expression.
    pub(super) fn doubtful_argument(&self) -> Option<&String> {
        let has_cell = |word: &str| {
            let mut pieces =
                word.split_inclusive('}').filter_map(|piece| Some(piece.split_at(piece.rfind('{')?)));
            pieces.any(|(before, braces)| !before.ends_with('$') && Placeholder::of(braces).is_some())
        };
        self.arguments.iter().find(|word| Placeholder::of(word).is_none() && has_cell(word))
    }
}

#[cfg(test)]
mod tests {
    // Only Unix runs offers.
    #[cfg(unix)]
    #[test]
    fn the_version_changes_with_a_program_that_a_shell_calls() {
        use std::os::unix::fs::PermissionsExt as _;

        let tool = tempfile::NamedTempFile::new().unwrap();
        std::fs::set_permissions(&tool, std::fs::Permissions::from_mode(0o755)).unwrap();
        let arguments = vec!["-c".to_owned(), format!("'{}' \"$1\"", tool.path().display())];
        let line = super::CommandLine { executable: "sh".to_owned(), arguments };
        let before = line.version().unwrap();
        std::fs::write(&tool, "edited").unwrap();
        assert_ne!(line.version().unwrap(), before);
    }
}
