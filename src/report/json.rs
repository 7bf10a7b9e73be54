//! What the swarm holds, as JSON.

use std::borrow::Cow;

use data_encoding::BASE64;
use serde_json::{Map, Value, json};

use crate::client::{ClaimView, LockMode, LockView};
use crate::dataset::DatasetSummary;
use crate::state_machine::collection::{AnyEntry, Score, id_text, split_id};
use crate::state_machine::logged::Kind;
use crate::state_machine::strings;

/// Bytes in JSON: the text itself, or Base64 when it is not UTF-8; `name_encoding` says which.
pub(crate) fn json_bytes(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    let (text, encoding) = match std::str::from_utf8(bytes) {
        Ok(text) => (text.to_owned(), "utf8"),
        Err(_) => (BASE64.encode(bytes), "base64"),
    };
    object.insert(name.to_owned(), json!(text));
    object.insert(format!("{name}_encoding"), json!(encoding));
}

/// The longest that a value can be, in relation to its length in memory: `\u0000` is one byte.
pub(crate) const MAX_READABLE_TIMES: usize = 6;

/// A value as people can read it: a string as it is, a hash as a JSON object, any other collection as an array. If some of
/// it is not UTF-8, an object with one member `base64` has it all in Base64. Of a collection that is too long, an object
/// has the `length` and the `first` elements.
pub(crate) fn readable(entry: &AnyEntry) -> Cow<'_, [u8]> {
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

/// A flat collection as JSON. `None`: a string has no such text.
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

/// A hash as a JSON object. `None`: a string has no such text.
fn object(hash: &[u8], text: impl Fn(&[u8]) -> Option<String>) -> Option<Value> {
    let mut fields = Map::new();
    let mut strings = strings(hash);
    while let (Some(field), Some(value)) = (strings.next(), strings.next()) {
        fields.insert(text(field)?, Value::String(text(value)?));
    }
    Some(Value::Object(fields))
}

/// An entry as JSON. Most are strings, so only another kind is named.
pub(crate) fn entry_json(key: &[u8], entry: &AnyEntry) -> Value {
    let mut object = Map::new();
    json_bytes(&mut object, "key", key);
    json_bytes(&mut object, "value", &readable(entry));
    if entry.kind != Kind::String {
        object.insert("kind".to_owned(), json!(entry.kind.name()));
    }
    object.insert("version".to_owned(), json!(entry.version.0));
    object.insert("ttl_ms".to_owned(), json!(entry.ttl_ms));
    Value::Object(object)
}

/// The mode of a lock, as people read it.
pub(crate) fn mode(mode: LockMode) -> String {
    match mode {
        LockMode::Exclusive => "exclusive".to_owned(),
        LockMode::Shared => "shared".to_owned(),
        LockMode::Permit { of } => format!("1 of {of}"),
    }
}

/// A lock as JSON.
pub(crate) fn lock_json(name: &[u8], lock: &LockView) -> Value {
    let claim = |claim: &ClaimView| {
        let mut object = Map::new();
        object.insert("token".to_owned(), json!(claim.token.map(|token| token.0)));
        object.insert("arrival".to_owned(), json!(claim.arrival.0));
        object.insert("mode".to_owned(), json!(mode(claim.mode)));
        object.insert("lease_ms".to_owned(), json!(claim.lease_ms));
        json_bytes(&mut object, "note", &claim.note);
        Value::Object(object)
    };
    let mut object = Map::new();
    json_bytes(&mut object, "name", name);
    object.insert("holders".to_owned(), lock.holders.iter().map(claim).collect());
    object.insert("waiters".to_owned(), lock.waiters.iter().map(claim).collect());
    Value::Object(object)
}

/// A dataset as JSON.
pub(crate) fn summary_json(summary: &DatasetSummary) -> Value {
    json!({"id": summary.id.to_string(), "format": summary.format.name(), "records": summary.records,
        "bytes": summary.bytes, "blocks": summary.blocks})
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Version;
    use crate::state_machine::push_string;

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
        let string = AnyEntry { kind: Kind::String, ..hash };
        assert_eq!(entry_json(b"k", &string)["kind"], Value::Null);
    }

    #[test]
    fn json_says_how_bytes_are_encoded() {
        let mut object = Map::new();
        json_bytes(&mut object, "key", b"a");
        json_bytes(&mut object, "value", b"\xff");
        assert_eq!(
            Value::Object(object),
            json!({"key": "a", "key_encoding": "utf8", "value": "/w==", "value_encoding": "base64"})
        );
    }
}
