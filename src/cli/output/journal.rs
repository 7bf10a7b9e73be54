//! Gives lines of text their priority where an output is systemd's journal, as sd-daemon(3) describes.
//!
//! Every such line gets a prefix, so none can begin with one from a user's text.

use std::io;
use std::sync::LazyLock;

use super::queue::Stream;
use crate::os::file_id;

/// The journal breaks lines at 48 KiB, and would look for a prefix in the rest.
const MAX_LINE_BYTES: usize = 32 * 1024;

/// For standard output and standard error. A process also inherits the variable if its output goes elsewhere.
static IS_JOURNAL: LazyLock<[bool; 2]> = LazyLock::new(|| {
    let Ok(named) = std::env::var("JOURNAL_STREAM") else { return [false; 2] };
    [file_id(io::stdout()), file_id(io::stderr())].map(|id| id.as_ref() == Some(&named))
});

/// With the numbers of syslog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Priority {
    Error = 3,
    Warning = 4,
    Info = 6,
    Debug = 7,
}

pub(super) fn is_journal(stream: Stream) -> bool {
    IS_JOURNAL[stream as usize]
}

/// The text with a priority before each line, if the output is the journal.
pub(crate) fn marked(stream: Stream, priority: Priority, text: String) -> String {
    if is_journal(stream) { prefixed(priority, &text) } else { text }
}

pub(super) fn prefixed(priority: Priority, text: &str) -> String {
    let mut lines = Vec::new();
    for mut rest in text.split(['\n', '\0']) {
        while !rest.is_empty() {
            let line;
            (line, rest) = rest.split_at(rest.floor_char_boundary(MAX_LINE_BYTES));
            lines.push(format!("<{}>{line}", priority as u8));
        }
    }
    lines.join("\n")
}

#[cfg(test)]
#[test]
fn no_text_sets_its_own_priority() {
    assert_eq!(prefixed(Priority::Info, "<0>a\n<1>b\0<2>c"), "<6><0>a\n<6><1>b\n<6><2>c");
    assert!(prefixed(Priority::Warning, &("x".repeat(MAX_LINE_BYTES) + "<0>")).ends_with("x\n<4><0>"));
}
