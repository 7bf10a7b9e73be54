//! A key's entry and version, as text and as JSON.

use super::exit::{Code, Failure};
use super::render::{Output, note, printable, visible};
use roundtable_client::report::json::version_json;
pub(crate) use roundtable_client::report::json::{entry_json, readable};
use roundtable_client::{KeyError, KeyErrorKind};
use roundtable_core::id::Version;
use roundtable_state_machine::collection::AnyEntry;

/// Prints the key's new version after a write.
pub(crate) fn written(version: Version, output: Output) -> Result<(), Failure> {
    output.answer(|| format!("version {version}"), || version_json(Some(version)))?;
    Ok(())
}

/// The failure of a command that needs the key to exist.
pub(crate) fn not_found(key: &[u8]) -> Failure {
    Failure::new(Code::NotFound, format!("key `{}` not found", printable(key)))
}

impl From<KeyError> for Failure {
    fn from(error: KeyError) -> Self {
        match error.kind {
            KeyErrorKind::Store(error) => error.into(),
            _ => Self::other(error.to_string()),
        }
    }
}

/// An entry as a line of `scan`.
pub(crate) fn entry_line(key: &[u8], entry: &AnyEntry) -> String {
    format!("{}\t{}\t{}", printable(key), entry.version, printable(&readable(entry)))
}

/// Explains why no key begins with this prefix, if it looks like a pattern. A wider `del` is never advised.
pub(crate) fn note_if_pattern(prefix: &[u8]) {
    if let Some(hint) = pattern_hint(prefix, "roundtable scan") {
        note(&hint);
    }
}

/// That explanation, which advises the command `scan`.
pub(crate) fn pattern_hint(prefix: &[u8], scan: &str) -> Option<String> {
    let typed = visible(prefix);
    let (before, _) = typed.split_once('*')?;
    let meant =
        if before.is_empty() { String::new() } else { format!(" '{}'", before.replace('\'', r"'\''")) };
    Some(format!("nothing begins with `{typed}`: this is a prefix, not a pattern; try `{scan}{meant}`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::logged::Kind;

    #[test]
    fn an_entry_is_one_line_whatever_it_holds() {
        let entry = AnyEntry {
            length: None,
            value: b"two\nlines\tand \xff".to_vec(),
            kind: Kind::String,
            version: Version(12),
            ttl_ms: Some(500),
        };
        assert_eq!(entry_line(b"k", &entry), "k\t12\ttwo\\nlines\\tand \\xff");
        assert_eq!(entry_json(b"k", &entry)["value_encoding"], "base64");
        assert_eq!(entry_json(b"k", &entry)["ttl_ms"], 500);
    }
}
