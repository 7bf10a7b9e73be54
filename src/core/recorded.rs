//! Reads the values that releases have encoded (`tests/data/released`), for tests that today's types keep their encoding.

#![expect(clippy::unwrap_used, clippy::missing_panics_doc, reason = "a panic fails the calling test")]

use std::sync::LazyLock;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{decode, encode};
use crate::level::Level;

/// The names of the variants and fields in a value, in the order of its encoding.
fn names(value: &impl Serialize) -> Vec<String> {
    let mut json = Vec::new();
    // JSON ends at a map whose keys are no strings.
    let _ = serde_json::to_writer(&mut json, value);
    let is_name = |word: &&str| {
        word.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
            && word.contains(|it| ('b'..='z').contains(&it))
    };
    String::from_utf8_lossy(&json).split('"').filter(is_name).map(str::to_owned).collect()
}

/// What one release encodes. It has each variant of each enum.
#[derive(Debug)]
struct Record {
    version: &'static str,
    lines: String,
}

/// The kinds of values that are stored in logs. The others are only sent over links.
const STORED: [&str; 3] = ["action", "config", "entry"];

/// The records of the last release below the floor, whose stored values are still read, and of the last release.
static RECORDS: LazyLock<[Record; 2]> = LazyLock::new(|| {
    ["0.1.10", "0.2.0"].map(|version| {
        let path = format!("{}/../../tests/data/released/{version}/wire.txt", env!("CARGO_MANIFEST_DIR"));
        Record { version, lines: std::fs::read_to_string(path).unwrap() }
    })
});

/// A value as a release encodes it.
#[derive(Debug)]
pub struct Recorded {
    record: &'static Record,
    /// The level of a log entry, a message or a request.
    level: Option<Level>,
    /// The encoded value.
    pub bytes: Vec<u8>,
    names: Vec<&'static str>,
}

impl Recorded {
    /// All values of a kind, such as `entry` or `request`.
    pub fn all(kind: &str) -> Vec<Self> {
        let of_record = |record: &'static Record| {
            let lines = record.lines.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let read = |words: Vec<&'static str>| Self {
                record,
                level: words[1].parse().ok().map(Level),
                bytes: data_encoding::HEXLOWER.decode(words[2].as_bytes()).unwrap(),
                names: words[3..].to_vec(),
            };
            let all: Vec<_> = lines.filter(|words| words[0] == kind).map(read).collect();
            assert!(!all.is_empty(), "{}: {kind}", record.version);
            all
        };
        let [_, linked @ ..] = &*RECORDS;
        let records = if STORED.contains(&kind) { &RECORDS[..] } else { &linked[..] };
        records.iter().flat_map(of_record).collect()
    }

    /// Checks all values of a kind, and returns them.
    pub fn check<T: Serialize + DeserializeOwned>(kind: &str) -> Vec<(T, Option<Level>)> {
        let check = |recorded: Self| {
            let value = decode::<T>(&recorded.bytes).unwrap_or_else(|error| {
                panic!("{}: {kind} {:?}: {error}", recorded.record.version, recorded.names)
            });
            recorded.assert_is(&value);
            (value, recorded.level)
        };
        Self::all(kind).into_iter().map(check).collect()
    }

    /// A name may change to a new one. Another recorded name in its place shows that variants or fields have moved.
    pub fn assert_is(&self, value: &impl Serialize) {
        let Record { version, lines } = self.record;
        let now = names(value);
        let is_same =
            |(then, now): (&&str, &String)| then == now || !lines.split_whitespace().any(|it| it == now);
        assert!(
            now.len() == self.names.len() && self.names.iter().zip(&now).all(is_same),
            "{version}: {:?} is {now:?}",
            self.names
        );
        assert_eq!(encode(value), self.bytes, "{version}: {now:?}");
    }
}
