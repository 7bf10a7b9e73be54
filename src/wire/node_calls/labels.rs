//! Labels: what the user says about a member, such as `role=web`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The most bytes of a member's labels, written as `name=value,name=value`.
pub const MAX_LABELS_BYTES: usize = 512;

/// A member's labels, ordered by name. They are written as `role=web,rack=7`.
///
/// A name has ASCII letters, digits and `-_./`. A value is any text without commas and control characters.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Labels(String);

/// Why labels are not allowed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LabelError {
    /// This text has no `=`.
    #[error("{0:?} is no label: write NAME=VALUE, as in role=web")]
    NoValue(String),
    /// This name is empty, or has other characters than those allowed.
    #[error("{0:?} is no name for a label: use ASCII letters, digits and `-_./`")]
    Name(String),
    /// The value of the label with this name has a comma or a control character.
    #[error("the value of the label `{0}` has a comma or a control character: remove it")]
    Value(String),
    /// This name has two values.
    #[error("the label `{0}` has two values: give one")]
    Repeated(String),
    /// The labels have more than [`MAX_LABELS_BYTES`].
    #[error("the labels have more than {MAX_LABELS_BYTES} bytes together: keep longer texts in a key")]
    TooLong,
}

impl Labels {
    /// The name of the label by which a node says that it has saved a change of its labels. To remove it undoes the change.
    /// It is a label because version 0.2.0 passes those on, and would close its link at a new field. Clients hide it.
    #[doc(hidden)]
    pub const SAVED_MARK: &str = "roundtable.saved";

    /// Checks names and values.
    ///
    /// # Errors
    /// If one of them is not allowed, or all together are too long.
    pub fn new<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Self, LabelError> {
        let mut labels = std::collections::BTreeMap::new();
        for (name, value) in pairs {
            if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c)) {
                return Err(LabelError::Name(name.to_owned()));
            }
            if value.contains(|c: char| c == ',' || c.is_control()) {
                return Err(LabelError::Value(name.to_owned()));
            }
            if labels.insert(name, value).is_some_and(|other| other != value) {
                return Err(LabelError::Repeated(name.to_owned()));
            }
        }
        let text = labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",");
        if text.len() > MAX_LABELS_BYTES { Err(LabelError::TooLong) } else { Ok(Self(text)) }
    }

    /// Parses what a user has typed. An empty text is refused: an unset variable of a shell would choose all members.
    #[doc(hidden)]
    pub fn of_user(text: &str) -> Result<Self, LabelError> {
        if text.is_empty() { Err(LabelError::NoValue(String::new())) } else { text.parse() }
    }

    /// The value of a label.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find_map(|(known, value)| (known == name).then_some(value))
    }

    /// All names with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split(',').filter_map(|label| label.split_once('='))
    }

    /// Whether they include [`Labels::SAVED_MARK`].
    #[doc(hidden)]
    pub fn is_marked(&self) -> bool {
        self.get(Self::SAVED_MARK).is_some()
    }

    /// The same with or without [`Labels::SAVED_MARK`]. They stay without it if it doesn't fit.
    #[doc(hidden)]
    #[must_use]
    pub fn marked_if(&self, is_marked: bool) -> Self {
        let others = self.iter().filter(|(name, _)| *name != Self::SAVED_MARK);
        Self::new(others.chain(is_marked.then_some((Self::SAVED_MARK, "")))).unwrap_or_else(|_| self.clone())
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl std::str::FromStr for Labels {
    type Err = LabelError;

    fn from_str(text: &str) -> Result<Self, LabelError> {
        if text.len() > MAX_LABELS_BYTES {
            return Err(LabelError::TooLong);
        }
        let pairs = text
            .split_terminator(',')
            .map(|it| it.split_once('=').ok_or_else(|| LabelError::NoValue(it.into())));
        Self::new(pairs.collect::<Result<Vec<_>, _>>()?)
    }
}

impl TryFrom<String> for Labels {
    type Error = LabelError;

    fn try_from(text: String) -> Result<Self, LabelError> {
        text.parse()
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::codec::{decode, encode};

    #[test]
    fn labels_are_checked_also_when_a_peer_sends_them() {
        let labels: Labels = decode(&encode(&"role=web,note=a=\"北\" <b>,empty=")).unwrap();
        assert_eq!(
            labels.iter().collect::<Vec<_>>(),
            [("empty", ""), ("note", "a=\"北\" <b>"), ("role", "web")]
        );
        let long = format!("a={}", "b".repeat(MAX_LABELS_BYTES - 1));
        for text in ["role", "=web", "a b=c", "a=1,a=2", "a=\x1b[2J", "a=b\r", "a=1,,b=2", &long] {
            assert!(decode::<Labels>(&encode(&text)).is_err(), "{text:?}");
        }
        assert_eq!(Labels::new([("a", "1,b=2")]), Err(LabelError::Value("a".into())));
    }
}
