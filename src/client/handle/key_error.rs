//! An error that names its key.

use std::fmt;

use super::{Error, Outcome};
use crate::kv::atomic_scan::ScanError;

/// Why an operation on a key, a prefix or a channel failed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{}`: {kind}{advice}", String::from_utf8_lossy(key).escape_debug())]
#[non_exhaustive]
pub struct KeyError {
    /// The key, prefix or channel.
    pub key: Vec<u8>,
    /// What went wrong.
    pub kind: KeyErrorKind,
    /// Ends the message.
    advice: &'static str,
}

/// The cause of a [`KeyError`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyErrorKind {
    /// The request failed.
    #[error(transparent)]
    Store(#[from] Error),
    /// The value cannot be converted between JSON and its type. Nothing changed.
    #[error("the value is not the JSON of its type: {}", .0.replace(char::is_control, " "))]
    Json(String),
    /// The key holds another kind of value, such as a list instead of a string. Nothing changed.
    #[error("the key holds another kind of value: nothing was changed")]
    WrongKind,
    /// A score would not be a number. Nothing changed.
    #[error("the score would not be a number: nothing was changed")]
    NotANumber,
    /// The registration has ended. Nothing changed.
    #[error("not written: the registration was lost; restore it first")]
    Lost,
    /// The keys need more than this many bytes. The mirror has stopped.
    #[error("the mirror has stopped at its limit of {0} bytes: raise `max_bytes`, or mirror a longer prefix")]
    MirrorFull(usize),
    /// The subscriber has missed this many messages. 0: it may have missed any number. The subscription goes on.
    #[error("{}", missed(*.0))]
    Missed(u64),
    /// The keys with this prefix could not be listed at one moment. A failed request is [`KeyErrorKind::Store`] instead.
    #[error(transparent)]
    Scan(ScanError),
}

fn missed(count: u64) -> String {
    match count {
        0 => "messages may have been missed: a node was out of reach, or has come or gone".to_owned(),
        _ => format!("messages came faster than they were read: {count} missed"),
    }
}

impl KeyError {
    pub(crate) fn new(key: &[u8], kind: impl Into<KeyErrorKind>) -> Self {
        Self { key: key.to_vec(), kind: kind.into(), advice: "" }
    }

    /// Adds a sentence with the next step to the message.
    pub(crate) fn advising(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }

    /// As [`Error::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        match &self.kind {
            KeyErrorKind::Store(error) => error.is_retryable(),
            KeyErrorKind::Scan(error) => error.is_retryable(),
            _ => false,
        }
    }

    /// Whether the failed operation may have been applied.
    pub fn outcome(&self) -> Outcome {
        if let KeyErrorKind::Store(error) = &self.kind { error.outcome() } else { Outcome::NotApplied }
    }
}

impl fmt::Debug for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = String::from_utf8_lossy(&self.key);
        f.debug_struct("KeyError").field("key", &key).field("kind", &self.kind).finish_non_exhaustive()
    }
}
