//! One key as one line of JSON. No I/O.
//!
//! ```text
//! {"key":"greeting","value":"hello","ttl_ms":60000,"exported_unix_ms":1800000000000}
//! {"key":"picture","value":"iVBORw==","value_encoding":"base64"}
//! {"key":"user/ann","kind":"hash","items":["role","admin"]}
//! {"key":"scores","database":3,"kind":"zset","items":["ann","7.5"]}
//! {"key":"events","kind":"stream","entries":[["1-0","door","open"]],"head":["1-0",1,"0-0"]}
//! ```
//!
//! A hash is a list and not an object, because its fields have an order, and JSON's members have none. A large collection
//! has several lines, of which each but the first `continues` it. The last line of a stream has its head: the last id, the
//! number of entries that it ever had, and the highest deleted id.

use data_encoding::BASE64;
use serde::de::DeserializeOwned;
use serde::de::value::MapDeserializer;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::record::Record;
use roundtable_client::internal::Shown;
use roundtable_state_machine::collection::{Head, Score, id_text, parse_id, split_id};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Database, Key, MAX_VALUE_BYTES, joined, strings};

/// Longest line, in bytes: JSON takes up to six for one.
pub(super) const MAX_LINE_BYTES: usize = 8 * MAX_VALUE_BYTES;

/// A misspelt member is refused: `"ttl"` must not make a key that stays for ever.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `key` and `value`")]
struct RecordJson {
    key: String,
    #[serde(default, skip_serializing_if = "BytesEncoding::is_text")]
    key_encoding: BytesEncoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    database: Option<Database>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    items: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<Vec<Vec<String>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    head: Option<(String, u64, String)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    continues: bool,
    /// The encoding of the value, or of all items but scores and ids.
    #[serde(default, skip_serializing_if = "BytesEncoding::is_text")]
    value_encoding: BytesEncoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    /// When that time to live was left. Other lines have no date, so that two exports of the same keys are equal.
    #[serde(skip_serializing_if = "Option::is_none")]
    exported_unix_ms: Option<u64>,
    /// `scan --format json` prints it. An imported key gets a new one.
    #[serde(rename = "version", skip_serializing)]
    _version: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum BytesEncoding {
    #[default]
    Utf8,
    Base64,
}

impl BytesEncoding {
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

    pub(super) fn decode(self, what: &str, text: String) -> Result<Vec<u8>, String> {
        match self {
            Self::Utf8 => Ok(text.into_bytes()),
            Self::Base64 => {
                BASE64.decode(text.as_bytes()).map_err(|error| format!("{what} is not Base64: {error}"))
            }
        }
    }
}

/// The line of a key that was read at this date, without its end.
pub(super) fn line(key: &Key, shown: Shown<'_>, unix_ms: u64) -> serde_json::Result<String> {
    let encoding = match shown.kind {
        Kind::String => BytesEncoding::of([shown.value]),
        Kind::SortedSet => BytesEncoding::of(strings(shown.value).map(|element| Score::split(element).1)),
        Kind::Stream => {
            BytesEncoding::of(strings(shown.value).flat_map(|element| strings(split_id(element).1)))
        }
        Kind::Hash | Kind::List | Kind::Set => BytesEncoding::of(strings(shown.value)),
    };
    let line = encoded(key, shown, unix_ms, encoding)?;
    if line.len() < MAX_LINE_BYTES { Ok(line) } else { encoded(key, shown, unix_ms, BytesEncoding::Base64) }
}

fn encoded(
    key: &Key,
    shown: Shown<'_>,
    unix_ms: u64,
    value_encoding: BytesEncoding,
) -> serde_json::Result<String> {
    let key_encoding = BytesEncoding::of([&key.name[..]]);
    let text = |bytes| value_encoding.encode(bytes);
    let mut line = RecordJson {
        key: key_encoding.encode(&key.name),
        database: (!key.is_plain()).then_some(key.database),
        key_encoding,
        kind: (shown.kind != Kind::String).then(|| shown.kind.name().to_owned()),
        head: shown.head.map(|head| (id_text(head.last), head.added, id_text(head.deleted))),
        continues: shown.continues,
        value_encoding,
        ttl_ms: shown.ttl_ms.map(|left| left.max(1)),
        exported_unix_ms: shown.ttl_ms.and(Some(unix_ms)),
        ..RecordJson::default()
    };
    let elements = strings(shown.value);
    match shown.kind {
        Kind::String => line.value = Some(text(shown.value)),
        Kind::Hash | Kind::List | Kind::Set => line.items = Some(elements.map(text).collect()),
        Kind::SortedSet => {
            line.items = Some(
                elements
                    .map(Score::split)
                    .flat_map(|(score, name)| [text(name), score.to_string()])
                    .collect(),
            );
        }
        Kind::Stream => {
            let entry = |(id, fields)| [id_text(id)].into_iter().chain(strings(fields).map(text)).collect();
            line.entries = Some(elements.map(split_id).map(entry).collect());
        }
    }
    serde_json::to_string(&line)
}

/// Reads an object. An error names the field.
pub(super) fn from_object<T: DeserializeOwned>(object: Map<String, Value>) -> Result<T, String> {
    let mut last = String::new();
    let fields = object.into_iter().inspect(|(name, _)| last.clone_from(name));
    T::deserialize(MapDeserializer::new(fields)).map_err(|error: serde_json::Error| match error.to_string() {
        why if why.starts_with("missing field") || why.starts_with("unknown field") => why,
        why => format!("`{last}`: {why}"),
    })
}

/// Reads the object of a line.
///
/// # Errors
/// What is wrong with it.
pub(super) fn parse(object: Map<String, Value>) -> Result<Record, String> {
    record(from_object(object)?)
}

/// Reads the object at the start of a text, without the detour of a [`Map`], and returns its length too. `None`: the text
/// doesn't begin with a whole and valid object of ours.
pub(super) fn parse_start(text: &[u8]) -> Option<(Record, usize)> {
    // Serde would also take an array of the members' values.
    text.trim_ascii_start().first().filter(|first| **first == b'{')?;
    let mut objects = serde_json::Deserializer::from_slice(text).into_iter();
    let record = record(objects.next()?.ok()?).ok()?;
    Some((record, objects.byte_offset()))
}

fn record(line: RecordJson) -> Result<Record, String> {
    let kind = line.kind.as_deref().unwrap_or("string");
    let kind = Kind::named(kind.as_bytes()).ok_or_else(|| format!("`{kind}` is no kind of value"))?;
    let RecordJson { value_encoding: encoding, ttl_ms, exported_unix_ms, continues, .. } = line;
    let elements = match (kind, line.value, line.items, line.entries) {
        (Kind::String, Some(value), None, None) if !continues && line.head.is_none() => {
            vec![encoding.decode("the value", value)?]
        }
        (Kind::String, ..) => return Err("a string needs `value`, and has no `items`".to_owned()),
        (Kind::Stream, None, None, Some(entries)) => {
            entries.into_iter().map(|words| entry(words, encoding)).collect::<Result<_, _>>()?
        }
        (Kind::Stream, ..) => return Err("a stream needs `entries` as `export` writes them".to_owned()),
        (_, None, Some(items), None) if line.head.is_none() => elements(kind, items, encoding)?,
        _ => {
            return Err(format!(
                "a {} needs `items` as `export` writes them, and has no `value`",
                kind.name()
            ));
        }
    };
    let head = match line.head {
        Some((last, added, deleted)) => Some(Head { last: id(&last)?, added, deleted: id(&deleted)? }),
        None => None,
    };
    // Other programs write 0 for "never".
    if ttl_ms == Some(0) {
        return Err("`ttl_ms` is 0: leave it out for a key that never expires".to_owned());
    }
    let key = line.database.unwrap_or_default().key(line.key_encoding.decode("the key", line.key)?);
    Ok(Record {
        key,
        kind,
        elements,
        head,
        ttl_ms,
        exported_unix_ms,
        continues,
        is_open: kind != Kind::String,
    })
}

fn elements(kind: Kind, items: Vec<String>, encoding: BytesEncoding) -> Result<Vec<Vec<u8>>, String> {
    let has_pairs = matches!(kind, Kind::Hash | Kind::SortedSet);
    if items.is_empty() || (has_pairs && !items.len().is_multiple_of(2)) {
        return Err(match kind {
            Kind::Hash => {
                "the `items` of a hash are a field, its value, the next field, and so on".to_owned()
            }
            Kind::SortedSet => {
                "the `items` of a zset are a member, its score, the next member, and so on".to_owned()
            }
            _ => format!("a {} needs at least one item", kind.name()),
        });
    }
    let mut items = items.into_iter();
    let mut elements = Vec::new();
    while let Some(item) = items.next() {
        let item = encoding.decode("an item", item)?;
        elements.push(match if has_pairs { items.next() } else { None } {
            Some(value) if kind == Kind::Hash => joined([item, encoding.decode("an item", value)?]),
            Some(score) => Score::parse(score.as_bytes()).ok_or("a score is no number")?.with(&item),
            None => item,
        });
    }
    Ok(elements)
}

fn entry(words: Vec<String>, encoding: BytesEncoding) -> Result<Vec<u8>, String> {
    if words.len() < 3 || words.len().is_multiple_of(2) {
        return Err(
            "an entry of a stream is its id, a field, its value, the next field, and so on".to_owned()
        );
    }
    let id = id(&words[0])?.to_be_bytes();
    let fields: Vec<_> =
        words.into_iter().skip(1).map(|it| encoding.decode("an item", it)).collect::<Result<_, _>>()?;
    Ok([&id[..], &joined(fields)].concat())
}

fn id(text: &str) -> Result<u128, &'static str> {
    parse_id(text.as_bytes(), 0).ok_or("an id of a stream is two numbers, such as 1700000000000-0")
}

#[cfg(test)]
mod tests {
    use proptest::collection::{hash_map, vec};
    use proptest::prelude::*;

    use super::*;
    use roundtable_core::id::Version;
    use roundtable_state_machine::logged::Change;
    use roundtable_state_machine::{Entry, MAX_KEY_BYTES, push_string};

    /// What the import of a line writes.
    fn written(line: &str) -> Result<(Key, Kind, Vec<u8>, Option<u64>), String> {
        let write = parse(serde_json::from_str(line).unwrap())?.into_writes()?.remove(0);
        match write.change {
            Change::Put { value, ttl_ms, .. } => Ok((write.key, Kind::String, value, ttl_ms)),
            Change::PutKind { kind, value, ttl_ms, .. } => Ok((write.key, kind, value, ttl_ms)),
            other => panic!("{other:?}"),
        }
    }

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
            let key = Key::from(key);
            let line = line(&key, Shown::whole(kind, &value, ttl_ms), 7).unwrap();
            prop_assert!(!line.contains('\n'));
            prop_assert_eq!(line.ends_with(r#","exported_unix_ms":7}"#), ttl_ms.is_some());
            prop_assert_eq!(written(&line), Ok((key, kind, value, ttl_ms)));
        }
    }

    #[test]
    fn the_longest_key_and_value_fit_a_line() {
        let value = vec![0; MAX_VALUE_BYTES];
        for (kind, value) in [(Kind::String, &value), (Kind::List, &joined([&value, &value]))] {
            assert!(
                line(&[0; MAX_KEY_BYTES].into(), Shown::whole(kind, value, None), 0).unwrap().len()
                    < MAX_LINE_BYTES
            );
        }
    }

    #[test]
    fn collections_survive_their_lines() {
        for text in [
            r#"{"key":"k","kind":"list","items":["b","","b"]}"#,
            r#"{"key":"k","database":15,"kind":"set","items":["1","2"]}"#,
            r#"{"key":"k","kind":"zset","items":["/w==","-inf","YQ==","0.1"],"value_encoding":"base64"}"#,
            r#"{"key":"k","kind":"stream","entries":[["1-0","a","b"]],"head":["5-1",3,"5-1"]}"#,
            r#"{"key":"k","kind":"stream","entries":[],"head":["5-1",3,"5-1"]}"#,
        ] {
            let (key, kind, value, ttl_ms) = written(text).unwrap();
            assert_eq!(line(&key, Shown::whole(kind, &value, ttl_ms), 0).unwrap(), text);
        }
    }

    #[test]
    fn a_line_of_scan_is_read() {
        let entry = Entry {
            value: vec![0xff],
            kind: roundtable_state_machine::Kind::String,
            version: Version(7),
            ttl_ms: None,
        };
        let line = crate::output::entry::entry_json(b"k", &entry.into()).to_string();
        assert_eq!(written(&line).unwrap().2, [0xff]);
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
            (r#"{"key":"k","kind":"zset","items":["a","1","b","2","a","3"]}"#, "twice"),
            (r#"{"key":"k","kind":"stream","entries":[["2-0","a","b"],["2-0","a","b"]]}"#, "must grow"),
            (r#"{"key":"k","kind":"stream","entries":[["2-0","a","b"]],"head":["1-0",1,"0-0"]}"#, "must fit"),
            (r#"{"key":"k","database":16,"value":"v"}"#, "no such database"),
        ] {
            let error = written(line).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
        }
    }
}
