//! What the swarm holds, as JSON. The command line and HTTP share these types; released keys never change.

use std::borrow::Cow;

use data_encoding::BASE64;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use roundtable_core::dataset::DatasetSummary;
use roundtable_core::id::{NodeId, Version};
use roundtable_state_machine::collection::{AnyEntry, Score, id_text, split_id};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{ClaimView, LockMode, LockView, strings};

/// Bytes under a name, to be flattened into an object: the text itself, or Base64 if it is not UTF-8. A second member,
/// `NAME_encoding`, says which.
#[derive(Debug)]
pub struct NamedBytes<'a>(pub &'static str, pub &'a [u8]);

impl Serialize for NamedBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (text, encoding) = match std::str::from_utf8(self.1) {
            Ok(text) => (Cow::Borrowed(text), "utf8"),
            Err(_) => (BASE64.encode(self.1).into(), "base64"),
        };
        serializer.collect_map([(self.0, &*text), (&format!("{}_encoding", self.0), encoding)])
    }
}

/// An object with the members of both objects.
pub fn merged(mut one: Value, other: Value) -> Value {
    if let (Value::Object(one), Value::Object(other)) = (&mut one, other) {
        one.extend(other);
    }
    one
}

/// The ids of nodes as text, which is their form in JSON.
pub fn ids(nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(ToString::to_string).collect()
}

/// Adds bytes to an object.
pub fn with_bytes(object: &Value, name: &'static str, bytes: &[u8]) -> Value {
    merged(object.clone(), json!(NamedBytes(name, bytes)))
}

/// The version of a key; `None`: the key is absent.
#[derive(Serialize)]
struct VersionJson {
    version: Option<u64>,
}

pub fn version_json(version: Option<Version>) -> Value {
    json!(VersionJson { version: version.map(|version| version.0) })
}

/// A value's JSON is at most this many times as long as the value: one byte can become `\u0000`.
pub const MAX_READABLE_TIMES: usize = 6;

/// A value as people can read it: a string as it is, a hash as a JSON object, any other collection as an array. If some of
/// it is not UTF-8, an object with one member `base64` has it all in Base64. Of a collection that is too long, an object
/// has the `length` and the `first` elements.
pub fn readable(entry: &AnyEntry) -> Cow<'_, [u8]> {
    if entry.kind == Kind::String {
        return Cow::Borrowed(&entry.value);
    }
    let AnyEntry { kind, ref value, length, .. } = *entry;
    let text = |string: &[u8]| std::str::from_utf8(string).ok().map(str::to_owned);
    let json = elements(kind, value, text)
        .unwrap_or_else(|| json!({"base64": elements(kind, value, |string| Some(BASE64.encode(string)))}));
    let json = if let Some(length) = length { json!({"length": length, "first": json}) } else { json };
    Cow::Owned(json.to_string().into_bytes())
}

/// A flat collection as JSON. `None`: `text` has failed for one of its strings.
fn elements(kind: Kind, flat: &[u8], text: impl Fn(&[u8]) -> Option<String> + Copy) -> Option<Value> {
    let element = |element: &[u8]| match kind {
        Kind::SortedSet => {
            let (score, member) = Score::split(element);
            // JSON has no infinite numbers.
            let score =
                if score.number().is_finite() { json!(score.number()) } else { json!(score.to_string()) };
            Some(json!([text(member)?, score]))
        }
        Kind::Stream => {
            let (id, fields) = split_id(element);
            Some(json!([id_text(id), strings(fields).map(text).collect::<Option<Vec<_>>>()?]))
        }
        _ => text(element).map(Value::String),
    };
    match kind {
        Kind::Hash => object(flat, text),
        _ => strings(flat).skip(usize::from(kind == Kind::Stream)).map(element).collect(),
    }
}

/// A hash as a JSON object. `None`: `text` has failed for one of its strings.
fn object(hash: &[u8], text: impl Fn(&[u8]) -> Option<String>) -> Option<Value> {
    let mut fields = Map::new();
    let mut strings = strings(hash);
    while let (Some(field), Some(value)) = (strings.next(), strings.next()) {
        fields.insert(text(field)?, Value::String(text(value)?));
    }
    Some(Value::Object(fields))
}

/// An object with the value of an entry. For a collection that is too long, it has an error instead, so that no script takes
/// the first elements for all.
pub fn value_json(entry: &AnyEntry) -> Value {
    match entry.length {
        None => json!(NamedBytes("value", &readable(entry))),
        Some(length) => {
            json!({"length": length, "error": "the value is left out, because it is above 1 MiB: get this key alone"})
        }
    }
}

#[derive(Serialize)]
struct EntryJson<'a> {
    #[serde(flatten)]
    key: NamedBytes<'a>,
    #[serde(flatten)]
    value: Value,
    /// Most values are strings, so only another kind is named.
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    version: u64,
    ttl_ms: Option<u64>,
}

pub fn entry_json(key: &[u8], entry: &AnyEntry) -> Value {
    json!(EntryJson {
        key: NamedBytes("key", key),
        value: value_json(entry),
        kind: Some(entry.kind).filter(|kind| *kind != Kind::String).map(Kind::name),
        version: entry.version.0,
        ttl_ms: entry.ttl_ms,
    })
}

/// The mode of a lock, as people read it.
pub fn mode(mode: LockMode) -> String {
    match mode {
        LockMode::Exclusive => "exclusive".to_owned(),
        LockMode::Shared => "shared".to_owned(),
        LockMode::Permit { of } => format!("1 of {of}"),
    }
}

#[derive(Serialize)]
struct LockJson<'a> {
    #[serde(flatten)]
    name: NamedBytes<'a>,
    holders: Vec<ClaimJson<'a>>,
    waiters: Vec<ClaimJson<'a>>,
}

#[derive(Serialize)]
struct ClaimJson<'a> {
    token: Option<u64>,
    arrival: u64,
    mode: String,
    lease_ms: u64,
    #[serde(flatten)]
    note: NamedBytes<'a>,
}

pub fn lock_json<'a>(name: &'a [u8], lock: &'a LockView) -> Value {
    let claim = |claim: &'a ClaimView| ClaimJson {
        token: claim.token.map(|token| token.0),
        arrival: claim.arrival.0,
        mode: mode(claim.mode),
        lease_ms: claim.lease_ms,
        note: NamedBytes("note", &claim.note),
    };
    let [holders, waiters] = [&lock.holders, &lock.waiters].map(|all| all.iter().map(claim).collect());
    json!(LockJson { name: NamedBytes("name", name), holders, waiters })
}

#[derive(Serialize)]
struct DatasetJson {
    id: String,
    format: &'static str,
    records: u64,
    bytes: u64,
    blocks: u32,
}

pub fn summary_json(summary: &DatasetSummary) -> Value {
    let &DatasetSummary { id, format, records, bytes, blocks } = summary;
    json!(DatasetJson { id: id.to_string(), format: format.name(), records, bytes, blocks })
}

/// A dataset with its version.
pub fn dataset_json(version: Version, summary: &DatasetSummary) -> Value {
    merged(summary_json(summary), version_json(Some(version)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::push_string;

    #[test]
    fn hashes_are_readable() {
        let mut value = Vec::new();
        for string in ["name", "Ada", "quote", "\""] {
            push_string(&mut value, string.as_bytes());
        }
        let hash = AnyEntry { value, length: None, kind: Kind::Hash, version: Version(7), ttl_ms: None };
        let json = entry_json(b"k", &hash);
        assert_eq!(json["kind"], "hash");
        assert_eq!(json["value"], r#"{"name":"Ada","quote":"\""}"#);
        let mut binary = hash.clone();
        push_string(&mut binary.value, b"\xff");
        push_string(&mut binary.value, b"\xfe");
        let json = entry_json(b"k", &binary);
        assert_eq!(json["value"], r#"{"base64":{"/w==":"/g==","bmFtZQ==":"QWRh","cXVvdGU=":"Ig=="}}"#);
        let large = entry_json(b"k", &AnyEntry { length: Some(9), ..hash.clone() });
        assert!(large.get("value").is_none() && large["length"] == 9 && large["error"].is_string());
        let string = AnyEntry { kind: Kind::String, ..hash };
        assert_eq!(entry_json(b"k", &string)["kind"], Value::Null);
    }

    #[test]
    fn json_says_how_bytes_are_encoded() {
        assert_eq!(
            with_bytes(&json!(NamedBytes("key", b"a")), "value", b"\xff"),
            json!({"key": "a", "key_encoding": "utf8", "value": "/w==", "value_encoding": "base64"})
        );
    }
}
