//! Reads keys from JSON, one at a time, however large the document is.
//!
//! The input is a row of objects, or of arrays of them, with any white space. An object is a key as `export`, Consul or
//! etcd prints it, or etcd's answer with its keys in `kvs`. Those two programs write Base64 without saying so: their keys
//! are recognised by members that they always have, and that ours may not have.
//!
//! An object of ours that is whole in the buffer is parsed there. All else is parsed byte by byte, which is several times
//! slower, but bounds the memory and explains each mistake.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read};

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::line::{self, MAX_LINE_BYTES};
use super::other_stores::{OtherStores, string};
use super::queue::{Sink, SourceItem};
use super::record::{ImportWrite, Record};
use super::writer::named;
use crate::output::render::visible;
use roundtable_client::backup::{MAGIC, TimeOff};
use roundtable_core::text::Reader;
use roundtable_state_machine::Key;
use roundtable_state_machine::logged::Kind;

const REDIS_DUMP: &str = "this is a dump of Redis. Let a Redis load it: `redis-server --port 6390 --dir DIRECTORY \
                          --dbfilename FILE`. Then run `roundtable import redis://127.0.0.1:6390`";
const BACKUP: &str =
    "this is a backup: run `roundtable export --from FILE | roundtable import -`, or `restore` it";
/// The first bytes of other files with keys, and what to do with them.
const NO_JSON: [(&[u8], &str); 3] = [(b"REDIS0", REDIS_DUMP), (b"VALKEY0", REDIS_DUMP), (MAGIC, BACKUP)];

/// Bytes of text that are read at a time.
const BUFFER_BYTES: usize = 64 * 1024;

/// Gives all keys of an input to `sink`. An error has this name of the input, and the line.
pub(super) fn read(
    name: &str,
    input: impl Read + Send,
    time_off: TimeOff,
    sink: Sink<'_>,
) -> Result<(), String> {
    let unreadable = |error: io::Error| format!("{name}: {error}");
    let mut text = BufReader::with_capacity(BUFFER_BYTES, Reader::new(input).map_err(unreadable)?);
    let first = text.fill_buf().map_err(unreadable)?;
    if let Some((_, advice)) = NO_JSON.iter().find(|(mark, _)| first.starts_with(mark)) {
        return Err(format!("{name}: {advice}"));
    }
    let position = &TextPosition { line: Cell::new(1), column: Cell::new(0), bytes: Cell::new(0) };
    let mut keys = JsonKeys {
        sink,
        position,
        object_line: None,
        time_off,
        expiring: None,
        expired: None,
        is_etcd: false,
        others: OtherStores::default(),
    };
    loop {
        if let Some((record, length)) = line::parse_start(text.buffer()) {
            let passed = &text.buffer()[..length];
            let (space, object) = passed.split_at(length - passed.trim_ascii_start().len());
            position.pass(space);
            keys.own(record).map_err(|why| format!("{name}, line {}: {why}", position.line.get()))?;
            position.pass(object);
            position.bytes.set(0);
            text.consume(length);
            continue;
        }
        // It reads nothing beyond the end of an object or an array.
        let mut json = serde_json::Deserializer::from_reader(CountedText { text: &mut text, position });
        let start = (position.line.get(), position.column.get());
        let result = match json.end() {
            Ok(()) => return keys.others.end(keys.sink),
            Err(error) if error.is_io() => Err(error),
            Err(_) => (&mut keys).deserialize(&mut json),
        };
        if let Err(error) = result {
            let line = keys.object_line.unwrap_or(position.line.get());
            return Err(format!("{name}, line {line}: {}", explained(&error, start)));
        }
        // The next array may be the output of `--keys-only`, although this one had values.
        keys.others.end_etcd(keys.sink)?;
    }
}

/// Explains the error of a parser that began at this line and column.
fn explained(error: &serde_json::Error, (first_line, first_column): (usize, usize)) -> String {
    let text = error.to_string();
    match text.rsplit_once(" at line ") {
        Some(("invalid unicode code point", _)) => {
            "this is neither UTF-8 nor UTF-16: save it as UTF-8".to_owned()
        }
        Some((cause, _)) if error.is_data() || error.is_io() => cause.to_owned(),
        Some((cause, _)) => {
            let line = first_line + error.line() - 1;
            let column = error.column() + if error.line() == 1 { first_column } else { 0 };
            let example = r#"{"key":"greeting","value":"hello"}"#;
            format!("{cause} at line {line} column {column}; expected JSON such as {example}")
        }
        None => text,
    }
}

/// How far the text is read.
struct TextPosition {
    line: Cell<usize>,
    /// The bytes of that line that are read.
    column: Cell<usize>,
    /// Since the last object began.
    bytes: Cell<usize>,
}

impl TextPosition {
    fn pass(&self, text: &[u8]) {
        let mut column = self.column.get() + text.len();
        for end in memchr::memchr_iter(b'\n', text) {
            self.line.update(|line| line + 1);
            column = text.len() - end - 1;
        }
        self.column.set(column);
    }
}

/// Counts lines, and ends an object before it takes too much memory.
struct CountedText<'a, R> {
    text: R,
    position: &'a TextPosition,
}

impl<R: Read> Read for CountedText<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let TextPosition { line, column, bytes } = self.position;
        let Some(byte) = buffer.get_mut(..1) else { return Ok(0) };
        if bytes.replace(bytes.get() + 1) > MAX_LINE_BYTES {
            return Err(io::Error::other(format!(
                "too long: one object has more than {MAX_LINE_BYTES} bytes"
            )));
        }
        let count = self.text.read(byte)?;
        if count == 1 && byte[0] == b'\n' {
            line.update(|line| line + 1);
            column.set(0);
        } else {
            column.update(|column| column + count);
        }
        Ok(count)
    }
}

/// Visits arrays and objects, and passes their keys on.
struct JsonKeys<'a> {
    sink: Sink<'a>,
    position: &'a TextPosition,
    /// Where the object begins that is being read.
    object_line: Option<usize>,
    time_off: TimeOff,
    /// The last collection, if it has a time to live: only its first line says so.
    expiring: Option<Key>,
    /// The last key, if that time has ended.
    expired: Option<Key>,
    /// Whether this is within `kvs`.
    is_etcd: bool,
    others: OtherStores,
}

impl<'de> DeserializeSeed<'de> for &mut JsonKeys<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut JsonKeys<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"an object such as {"key":"greeting","value":"hello"}"#)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        while array.next_element_seed(&mut *self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        self.object_line = Some(self.position.line.get());
        self.position.bytes.set(0);
        let mut object = Map::new();
        while let Some(name) = members.next_key::<String>()? {
            if object.contains_key(&name) {
                return Err(A::Error::custom(format!("duplicate field `{name}`")));
            }
            let value = if name == "kvs" && !self.is_etcd {
                self.is_etcd = true;
                members.next_value_seed(&mut *self)?;
                self.is_etcd = false;
                Value::Bool(true)
            } else {
                members.next_value()?
            };
            object.insert(name, value);
        }
        self.object(object).map_err(A::Error::custom)?;
        self.object_line = None;
        Ok(())
    }
}

impl JsonKeys<'_> {
    fn object(&mut self, object: Map<String, Value>) -> Result<(), String> {
        let has = |name| object.contains_key(name);
        if self.is_etcd || has("create_revision") || has("mod_revision") {
            self.others.etcd_key(line::from_object(object)?, self.sink)
        } else if has("flags") {
            self.others.consul_key(line::from_object(object)?, self.sink)
        } else if has("Key") && has("ModifyIndex") {
            Err("this is a listing of Consul's HTTP interface. Import the output of `consul kv export` instead".to_owned())
        } else if !has("key")
            && (has("kvs") || object.get("header").is_some_and(|it| it.get("revision").is_some()))
        {
            self.others.etcd_answer(&line::from_object(object)?, self.sink)
        } else if let Some(why) =
            object.get("message").and_then(Value::as_str).filter(|_| has("code") && !has("key"))
        {
            Err(format!("the server has responded with an error: {}", visible(why.as_bytes())))
        } else {
            self.own(line::parse(object)?)
        }
    }

    /// Passes on a key as `export` prints it.
    fn own(&mut self, mut record: Record) -> Result<(), String> {
        let age = self.time_off.since_date(record.exported_unix_ms);
        if record.continues && self.expired.as_ref() == Some(&record.key) {
            return Ok(());
        } else if record.ttl_ms.as_mut().is_some_and(|left| !age.shorten(left)) {
            self.expired = Some(record.key);
            return (self.sink)(SourceItem::Expired);
        }
        self.expired = None;
        if record.kind == Kind::String && record.key.check().is_ok() {
            return string(record, self.sink);
        }
        let key = record.key.clone();
        if !record.continues {
            self.expiring = (record.is_open && record.ttl_ms.is_some()).then(|| key.clone());
        }
        let expires = self.expiring.as_ref() == Some(&key);
        let writes = record.into_writes().map_err(|why| format!("{}: {why}", named(&key)))?;
        writes
            .into_iter()
            .try_for_each(|write| (self.sink)(SourceItem::Write(ImportWrite { expires, ..write })))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use roundtable_core::time::Clock;
    use roundtable_state_machine::logged::Change;

    fn found(input: impl Read + Send) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        read("file", input, TimeOff::Counted, &mut |found| {
            all.push(match found {
                SourceItem::Write(ImportWrite { key, change: Change::Put { value, .. }, .. }) => {
                    format!("{}={}", key.name.escape_ascii(), value.escape_ascii())
                }
                SourceItem::Write(write) => panic!("{write:?}"),
                SourceItem::LeftOut(key, _) => format!("without {}", named(&key)),
                SourceItem::Expired => "expired".to_owned(),
                SourceItem::Lacking(why) => format!("lacking: {why}"),
                SourceItem::Note(text) => text,
            });
            Ok(())
        })?;
        Ok(all)
    }

    #[test]
    fn lines_arrays_and_indented_objects_are_read_alike_and_not_as_base64() {
        let lines = "{\"key\":\"a\",\"value\":\"aGk=\"}\n\n{\"key\":\"b\",\"value\":\"\"}";
        let array = format!("[{}]\n[]", lines.replace("\n\n", ","));
        for text in [lines, &array, &lines.replace(',', ",\r\n  "), &array.replace(',', ",\n\t")] {
            assert_eq!(found(text.as_bytes()).unwrap(), ["a=aGk=", "b="], "{text}");
        }
    }

    #[test]
    fn the_time_since_an_export_counts_unless_it_is_ignored() {
        let date = format!(r#""exported_unix_ms":{}"#, Clock::unix_ms() - 3_600_000);
        let text = format!(
            r#"{{"key":"list","kind":"list","items":["a"],"ttl_ms":5000,{date}}}
            {{"key":"list","kind":"list","items":["b"],"continues":true}}
            {{"key":"alive","value":"","ttl_ms":7200000,{date}}}
            {{"key":"undated","value":"","ttl_ms":5000}}"#
        );
        let left = |time_off| {
            let mut all = Vec::new();
            let mut note = |found| {
                all.push(match found {
                    SourceItem::Write(ImportWrite { change: Change::Put { ttl_ms, .. }, .. }) => ttl_ms,
                    SourceItem::Expired => Some(0),
                    _ => None,
                });
                Ok(())
            };
            read("file", text.as_bytes(), time_off, &mut note).unwrap();
            all
        };
        assert!(matches!(left(TimeOff::Counted)[..], [Some(0), Some(1..=3_600_000), Some(5000)]));
        assert_eq!(left(TimeOff::Ignored), [None, None, Some(7_200_000), Some(5000)]);
    }

    #[test]
    fn the_values_of_one_response_of_etcd_prove_nothing_about_the_next() {
        let (full, bare) =
            (r#"{"key":"YQ==","mod_revision":2,"value":"aGk="}"#, r#"{"key":"Yg==","mod_revision":2}"#);
        assert_eq!(found(format!("[{full},{bare}]").as_bytes()).unwrap(), ["a=hi", "b="]);
        let blank = bare.replace('}', r#","value":""}"#);
        for text in [
            format!("[{full}][{bare}]"),
            format!("{full}{bare}"),
            format!(r#"[{{"kvs":[{full}]}},{{"kvs":[{blank}]}}]"#),
        ] {
            assert_eq!(found(text.as_bytes()).unwrap(), ["a=hi", "without `b`"], "{text}");
        }
    }

    /// Gives one byte at a time, so that no object is whole in the buffer.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            (&mut self.0).take(1).read(buffer)
        }
    }

    proptest! {
        #[test]
        fn a_text_has_the_same_keys_and_errors_however_it_arrives(pieces in vec(select(&PIECES), 0..12)) {
            let text = pieces.concat();
            prop_assert_eq!(found(text.as_bytes()), found(Trickle(text.as_bytes())));
        }
    }

    const PIECES: [&str; 16] = [
        r#"{"key":"a","value":"1"}"#,
        r#"{"key":"b","value":"\u00e9\n","ttl_ms":5,"version":3}"#,
        r#"{"key":"Yw==","key_encoding":"base64","value":""}"#,
        "{\n\"key\": \"d\",\n\"value\": \"2\"\n}",
        r#"{"key":"e","flags":0,"value":"aGk="}"#,
        r#"[{"key":"f","value":"3"}]"#,
        r#"{"key":"g","value":null,"value":"4"}"#,
        r#"{"key":"h","value":"5","ttl_ms":0}"#,
        r#"{"key":"","value":"6"}"#,
        r#"["i","utf8",null,null,"7",null,null,null,false,"utf8",null,null]"#,
        r#"{"key":"j" "value"}"#,
        "\n",
        "\n",
        "\r\n",
        " ",
        "\x0c",
    ];

    #[test]
    fn what_consul_and_etcd_have_printed_is_decoded() {
        let keys = ["app/binary=\\xff\\x00\\n", "app/empty=", "app/greeting=hello"];
        let consul = found(&include_bytes!("../../../testdata/consul.json")[..]).unwrap();
        assert_eq!(
            consul,
            [&keys[..], &["`app/marked` is imported without its flags, 42", "app/marked=x"]].concat()
        );
        let printed = include_bytes!("../../../testdata/etcd.json");
        let expected = [&keys[..], &["without `app/leased`"]].concat();
        let parsed: Value = serde_json::from_slice(printed).unwrap();
        for text in [&printed[..], format!("{parsed:#}").as_bytes(), parsed["kvs"].to_string().as_bytes()] {
            assert_eq!(found(text).unwrap(), expected);
        }
        assert_eq!(found(&br#"{"header":{"revision":2}}"#[..]).unwrap(), [""; 0]);
    }

    #[test]
    fn the_answer_of_etcds_gateway_is_read_and_that_of_consuls_is_explained() {
        let header = r#""header":{"cluster_id":"7","revision":"3"}"#;
        let keys =
            r#"{"key":"YQ==","mod_revision":"2","value":"aGk="},{"key":"Yg==","value":"aGk=","lease":"9"}"#;
        let range = format!(r#"{{{header},"kvs":[{keys}],"count":"2"}}"#);
        assert_eq!(found(range.as_bytes()).unwrap(), ["a=hi", "without `b`"]);
        let counted = |count| found(format!(r#"{{{header},"count":"{count}"}}"#).as_bytes()).unwrap();
        assert!(counted(0).is_empty() && counted(2)[0].starts_with("lacking"));

        let listing =
            r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"aGk=","CreateIndex":7,"ModifyIndex":7}]"#;
        assert!(found(listing.as_bytes()).unwrap_err().contains("`consul kv export`"));
    }

    #[test]
    fn pages_of_etcd_are_complete_only_together_and_its_errors_are_shown() {
        let page = |count: u8| {
            format!(r#"{{"kvs":[{{"key":"YQ==","value":"aGk="}}],"more":{},"count":"{count}"}}"#, count > 1)
        };
        for (counts, is_complete) in [
            (&[3, 2, 1][..], true),
            (&[1, 1], true),
            (&[3, 2], false),
            (&[3, 1], false),
            (&[2, 4, 3, 2, 1], false),
        ] {
            let all = found(counts.iter().copied().map(page).collect::<String>().as_bytes()).unwrap();
            assert_eq!(!all.iter().any(|item| item.starts_with("lacking")), is_complete, "{counts:?}");
        }
        let error = found(&br#"{"error":"x","code":3,"message":"etcdserver: key is not provided"}"#[..]);
        assert!(error.unwrap_err().ends_with("an error: etcdserver: key is not provided"));
    }

    #[test]
    fn what_an_export_lacks_is_named_and_overwrites_nothing() {
        let long = data_encoding::BASE64.encode(&vec![0; (1 << 20) + 1]);
        let oversized =
            format!(r#"{{"kvs":[{{"key":"YQ==","value":"{long}"}},{{"key":"Yg==","value":"aGk="}}]}}"#);
        let namespaced =
            |name| format!(r#"{{"key":"a","flags":0,"value":"aGk=","namespace":"{name}","partition":"p"}}"#);
        for (text, expected) in [
            (
                r#"{"kvs":[{"key":"YQ==","value":"aGk="}]} {"kvs":[{"key":"Yg=="}]}"#,
                &["a=hi", "without `b`"][..],
            ),
            (r#"[{"key":"YQ==","mod_revision":2}]"#, &["without `a`"]),
            (r#"{"kvs":[{"key":"YQ=="},{"key":"Yg==","value":"aGk="}]}"#, &["a=", "b=hi"]),
            (r#"{"kvs":[{"key":"YQ==","value":"aGk="}],"more":true,"count":2}"#, &["a=hi", "lacking"]),
            (r#"{"header":{"revision":2},"count":2}"#, &["lacking"]),
            (r#"{"key":"a","flags":0,"value":null}"#, &["a="]),
            (&oversized, &["without `a`", "b=hi"]),
            (&["one", "one", "two"].map(namespaced).concat(), &["a=hi", "a=hi", "without `a`"]),
        ] {
            let all = found(text.as_bytes()).unwrap();
            let fits = all.iter().zip(expected).all(|(item, start)| item.starts_with(start));
            assert!(fits && all.len() == expected.len(), "{all:?}, not {expected:?}");
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        for (text, cause) in [
            (
                &b"[\n{\"key\":\"a\",\"value\":\"\"},\n{\n\"key\":\"b\"\n}]"[..],
                "line 3: a string needs `value`",
            ),
            (b"\n{\"key\":\"k\",\"value\":\"v\"\n{}", "line 2: expected `,` or `}`"),
            (b"[{\"key\":\"k\",\"value\":\"v\"},", "line 1: EOF"),
            (b"\n{\"key\":\"k\",\"value\":\"v\"} {x", "line 2: key must be a string at line 2 column 26;"),
            (b"{\"key\":\"k\",\"value\":\"v\"}\n\n{x", "line 3: key must be a string at line 3 column 2;"),
            (b"{\"key\":\"k\",\"value\":\"a\",\"value\":\"b\"}", "duplicate field `value`"),
            (b"{\"key\":\"k\",\"flags\":0,\"value\":\"hello\"}", "from Consul is not Base64"),
            (b"[{\"Key\":\"k\",\"Flags\":0,\"Value\":\"aGk=\"}]", "unknown field"),
            (b"{\"key\":\"k\",\"ttl_ms\":\"5\",\"value\":\"v\"}", "`ttl_ms`: invalid type"),
            (b"{\"key\":\"k\",\"flags\":\"0\",\"value\":\"\"}", "`flags`: invalid type"),
            (b"{\"header\":\"Welcome\"}", "unknown field `header`"),
            (b"[\"k\",\"v\"]", "expected an object such as"),
            (b"{\"key\":\"\xe9\"}", "save it as UTF-8"),
            (b"key,value\n", "expected JSON such as"),
            (b"REDIS0010\xfa\x09redis-ver", "redis-server --port"),
            (MAGIC, "export --from"),
        ] {
            let error = found(text).unwrap_err();
            assert!(error.contains(cause), "{}: {error}", text.escape_ascii());
        }
    }

    #[test]
    #[ignore = "slow"]
    fn an_endless_object_is_refused() {
        assert!(found(b"{\"key\":\"".chain(io::repeat(b'a'))).unwrap_err().contains("line 1: too long"));
    }
}
