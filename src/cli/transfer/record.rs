//! One key as one line of JSON. No I/O.
//!
//! ```text
//! {"key":"greeting","value":"hello","ttl_ms":60000}
//! {"key":"picture","value":"iVBORw==","value_encoding":"base64"}
//! {"key":"user/ann","kind":"hash","items":["role","admin"]}
//! ```
//!
//! A hash is a list and not an object, because its fields have an order, and JSON's members have none.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use crate::client::{Entry, Kind};
use crate::state_machine::{MAX_KEY_BYTES, MAX_VALUE_BYTES, push_string, strings};

/// Longest line, in bytes: JSON takes up to six for one.
pub(super) const MAX_LINE_BYTES: usize = 8 * MAX_VALUE_BYTES;

/// A key and what it holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: Vec<u8>,
    pub(super) kind: Kind,
    pub(super) value: Vec<u8>,
    pub(super) ttl_ms: Option<u64>,
}

/// A misspelt member is refused: `"ttl"` must not make a key that stays for ever.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `key` and `value`")]
struct Line {
    key: String,
    #[serde(default, skip_serializing_if = "Encoding::is_text")]
    key_encoding: Encoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    items: Option<Vec<String>>,
    /// Of the value, or of all items.
    #[serde(default, skip_serializing_if = "Encoding::is_text")]
    value_encoding: Encoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    /// `scan --format json` prints it. An imported key gets a new one.
    #[serde(rename = "version", skip_serializing)]
    _version: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    Utf8,
    Base64,
}

impl Encoding {
    /// The one that fits all these strings.
    fn of<'a>(strings: impl IntoIterator<Item = &'a [u8]>) -> Self {
        if strings.into_iter().all(|string| std::str::from_utf8(string).is_ok()) {
            Self::Utf8
        } else {
            Self::Base64
        }
    }

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it")]
    fn is_text(&self) -> bool {
        *self == Self::Utf8
    }

    fn encode(self, bytes: &[u8]) -> String {
        match self {
            Self::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
            Self::Base64 => BASE64.encode(bytes),
        }
    }

    fn decode(self, what: &str, text: String) -> Result<Vec<u8>, String> {
        match self {
            Self::Utf8 => Ok(text.into_bytes()),
            Self::Base64 => {
                BASE64.decode(text.as_bytes()).map_err(|error| format!("{what} is not Base64: {error}"))
            }
        }
    }
}

/// The line of a key, without its end.
pub(super) fn line(key: &[u8], entry: &Entry) -> serde_json::Result<String> {
    let key_encoding = Encoding::of([key]);
    let mut line = Line {
        key: key_encoding.encode(key),
        key_encoding,
        ttl_ms: entry.ttl_ms.map(|left| left.max(1)),
        ..Line::default()
    };
    match entry.kind {
        Kind::String => {
            line.value_encoding = Encoding::of([entry.value.as_slice()]);
            line.value = Some(line.value_encoding.encode(&entry.value));
        }
        Kind::Hash => {
            line.kind = Some(entry.kind.name().to_owned());
            line.value_encoding = Encoding::of(strings(&entry.value));
            line.items = Some(strings(&entry.value).map(|item| line.value_encoding.encode(item)).collect());
        }
    }
    serde_json::to_string(&line)
}

/// Reads a line, and checks all that the store would refuse.
///
/// # Errors
/// What is wrong with it.
pub(super) fn parse(line: &[u8]) -> Result<Record, String> {
    // Serde would take a list for the members in their order.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err(r#"expected one object a line, such as {"key":"greeting","value":"hello"}"#.to_owned());
    }
    let line: Line = serde_json::from_slice(line)
        .map_err(|error| error.to_string().replace(" at line 1 column", " at column"))?;
    let kind = line.kind.as_deref().unwrap_or("string");
    let kind = Kind::named(kind.as_bytes()).ok_or_else(|| format!("`{kind}` is no kind of value"))?;
    let value = match (kind, line.value, line.items) {
        (Kind::String, Some(value), None) => line.value_encoding.decode("the value", value)?,
        (Kind::String, ..) => return Err("a string needs `value`, and has no `items`".to_owned()),
        (Kind::Hash, None, Some(items)) => hash(items, line.value_encoding)?,
        (Kind::Hash, ..) => {
            return Err("a hash needs `items` as `export` writes them, and has no `value`".to_owned());
        }
    };
    let key = line.key_encoding.decode("the key", line.key)?;
    if key.is_empty() || key.len() > MAX_KEY_BYTES {
        return Err(format!("a key needs 1 to {MAX_KEY_BYTES} bytes"));
    }
    if value.len() > MAX_VALUE_BYTES {
        return Err(format!("the value is larger than {MAX_VALUE_BYTES} bytes"));
    }
    // Other programs write 0 for "never".
    if line.ttl_ms == Some(0) {
        return Err("`ttl_ms` is 0: leave it out for a key that never expires".to_owned());
    }
    Ok(Record { key, kind, value, ttl_ms: line.ttl_ms })
}

fn hash(items: Vec<String>, encoding: Encoding) -> Result<Vec<u8>, String> {
    if items.is_empty() || !items.len().is_multiple_of(2) {
        return Err("the `items` of a hash are a field, its value, the next field, and so on".to_owned());
    }
    let mut value = Vec::new();
    for item in items {
        push_string(&mut value, &encoding.decode("an item", item)?);
    }
    let mut fields = BTreeSet::new();
    if !strings(&value).step_by(2).all(|field| fields.insert(field)) {
        return Err("the hash has a field twice".to_owned());
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use proptest::collection::{hash_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::id::Version;

    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![vec(any::<u8>(), 1..20), ".{1,20}".prop_map(String::into_bytes)]
    }

    fn values() -> impl Strategy<Value = (Kind, Vec<u8>)> {
        let hash = hash_map(bytes(), bytes(), 1..4).prop_map(|fields| {
            let mut value = Vec::new();
            for (field, held) in fields {
                push_string(&mut value, &field);
                push_string(&mut value, &held);
            }
            (Kind::Hash, value)
        });
        prop_oneof![bytes().prop_map(|value| (Kind::String, value)), Just((Kind::String, Vec::new())), hash]
    }

    proptest! {
        #[test]
        fn a_key_survives_its_line(key in bytes(), (kind, value) in values(), ttl_ms in prop::option::of(1..u64::MAX)) {
            let line = line(&key, &Entry { value: value.clone(), kind, version: Version(7), ttl_ms }).unwrap();
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!(parse(line.as_bytes()), Ok(Record { key, kind, value, ttl_ms }));
        }
    }

    #[test]
    fn the_longest_key_and_value_fit_a_line() {
        let entry =
            Entry { value: vec![0; MAX_VALUE_BYTES], kind: Kind::String, version: Version(7), ttl_ms: None };
        assert!(line(&[0; MAX_KEY_BYTES], &entry).unwrap().len() < MAX_LINE_BYTES);
    }

    #[test]
    fn a_line_of_scan_is_read() {
        let entry = Entry { value: vec![0xff], kind: Kind::String, version: Version(7), ttl_ms: None };
        let line = crate::cli::entry::entry_json(b"k", &entry).to_string();
        assert_eq!(parse(line.as_bytes()).unwrap().value, [0xff]);
    }

    #[test]
    fn a_doubtful_line_is_refused_with_its_cause() {
        for (line, cause) in [
            (r#"{"key":"k","value":"v","ttl":5}"#, "unknown field `ttl`"),
            (r#"{"key":"k","value":"v","ttl_ms":0}"#, "leave it out"),
            (r#"{"key":"k","value":5}"#, "expected a string"),
            (r#"{"key":"k"}"#, "needs `value`"),
            (r#"{"key":"","value":"v"}"#, "a key needs"),
            (r#"{"key":"k","value":"!","value_encoding":"base64"}"#, "not Base64"),
            (r#"{"key":"k","kind":"tree","value":"v"}"#, "no kind"),
            (r#"{"key":"k","kind":"hash","value":"{}"}"#, "needs `items`"),
            (r#"{"key":"k","kind":"hash","items":["a"]}"#, "a field, its value"),
            (r#"{"key":"k","kind":"hash","items":["a","1","a","2"]}"#, "twice"),
            (r#"{"key":"k","value":"v"#, "EOF"),
            (r#"[{"key":"k","value":"v"}]"#, "one object a line"),
        ] {
            let error = parse(line.as_bytes()).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
        }
    }
}
