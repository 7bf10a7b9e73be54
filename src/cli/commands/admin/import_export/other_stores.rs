//! The keys that Consul and etcd print, and what their output may lack.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::line::BytesEncoding::Base64;
use super::queue::{Sink, SourceItem};
use super::record::Record;
use super::writer::named;
use roundtable_state_machine::Key;

/// After so many keys of etcd without any value, the output counts as one of `--keys-only`.
const MAX_WITHOUT_VALUE: usize = 1000;

const MORE_KEYS: &str = "etcd has more keys than it has printed: ask it without --limit and --count-only, or give all pages in one input";

/// A key of `consul kv export`. Only Consul Enterprise prints a partition and a namespace.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsulKey {
    key: String,
    flags: u64,
    /// It must be there, but Consul writes an empty value as `null`.
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<String>,
    #[serde(default)]
    partition: String,
    #[serde(default)]
    namespace: String,
}

/// A key of `etcdctl get -w json`, or of `/v3/kv/range`. Both leave out what is empty or 0.
#[derive(Deserialize)]
pub(super) struct EtcdKey {
    key: String,
    value: Option<String>,
    lease: Option<IgnoredAny>,
}

/// What etcd prints beside its keys.
#[derive(Deserialize)]
pub(super) struct EtcdAnswer {
    kvs: Option<IgnoredAny>,
    #[serde(default)]
    more: bool,
    count: Option<EtcdCount>,
}

/// A number as `etcdctl` prints it, or in quotes, as etcd's HTTP gateway does.
#[derive(Deserialize)]
#[serde(untagged, expecting = "`count` must be a whole number, with or without quotes")]
enum EtcdCount {
    Plain(u64),
    Quoted(String),
}

impl EtcdCount {
    fn number(&self) -> Option<u64> {
        match self {
            Self::Plain(count) => Some(*count),
            Self::Quoted(count) => count.parse().ok(),
        }
    }
}

/// What the earlier keys of an input have shown.
#[derive(Default)]
pub(super) struct OtherStores {
    /// The partition and the namespace of Consul's first key.
    scope: Option<(String, String)>,
    /// Whether a key of etcd's present answer had a value. If so, those without one are really empty.
    has_values: bool,
    /// The keys of that answer that wait for this proof.
    without_value: Vec<Key>,
    /// The number of keys in that answer.
    printed: u64,
    /// The keys that the last answer has counted but not printed. The next page must have them.
    unprinted: u64,
}

impl OtherStores {
    pub(super) fn consul_key(&mut self, found: ConsulKey, sink: Sink<'_>) -> Result<(), String> {
        let key = found.key.into();
        let flags = found.flags;
        let scope = (found.partition, found.namespace);
        if *self.scope.get_or_insert_with(|| scope.clone()) != scope {
            let why = "it has another namespace or partition than the first key, and their names may collide";
            return sink(SourceItem::LeftOut(key, why.to_owned()));
        }
        if flags != 0 {
            sink(SourceItem::Note(format!("{} is imported without its flags, {flags}", named(&key))))?;
        }
        match found.value {
            Some(value) => {
                string(Record::string(key, Base64.decode("the value from Consul", value)?, None), sink)
            }
            None => empty(key, sink),
        }
    }

    pub(super) fn etcd_key(&mut self, found: EtcdKey, sink: Sink<'_>) -> Result<(), String> {
        let key = Base64.decode("the key from etcd", found.key)?.into();
        self.printed += 1;
        let value = found.value.filter(|value| !value.is_empty());
        if value.is_some() {
            self.has_values = true;
            self.without_value.drain(..).try_for_each(|key| empty(key, sink))?;
        }
        match value {
            _ if found.lease.is_some() => {
                let why = "it ends with a lease, whose time etcd doesn't print; without `lease`, it would stay for ever";
                sink(SourceItem::LeftOut(key, why.to_owned()))
            }
            Some(value) => {
                string(Record::string(key, Base64.decode("the value from etcd", value)?, None), sink)
            }
            None if self.has_values => empty(key, sink),
            None => {
                self.without_value.push(key);
                if self.without_value.len() < MAX_WITHOUT_VALUE { Ok(()) } else { self.end_etcd(sink) }
            }
        }
    }

    pub(super) fn etcd_answer(&mut self, answer: &EtcdAnswer, sink: Sink<'_>) -> Result<(), String> {
        self.end_etcd(sink)?;
        let printed = std::mem::take(&mut self.printed);
        let count = answer.count.as_ref().and_then(EtcdCount::number);
        // A page counts the keys from its first one on, which may be the last one of the page before.
        let continues =
            self.unprinted == 0 || matches!(count.and_then(|it| it.checked_sub(self.unprinted)), Some(0 | 1));
        let is_partial = answer.more || answer.kvs.is_none();
        self.unprinted = count.filter(|_| is_partial).map_or(0, |count| count.saturating_sub(printed));
        if !continues || (answer.more && self.unprinted == 0) {
            sink(SourceItem::Lacking(MORE_KEYS.to_owned()))?;
        }
        Ok(())
    }

    /// Call this at the end of the input.
    pub(super) fn end(&mut self, sink: Sink<'_>) -> Result<(), String> {
        self.end_etcd(sink)?;
        if self.unprinted > 0 { sink(SourceItem::Lacking(MORE_KEYS.to_owned())) } else { Ok(()) }
    }

    /// Leaves out the keys of an answer that had no value at all.
    pub(super) fn end_etcd(&mut self, sink: Sink<'_>) -> Result<(), String> {
        let why =
            "no key of its response has a value: ask etcd without --keys-only, and import whole responses";
        self.has_values = false;
        self.without_value.drain(..).try_for_each(|key| sink(SourceItem::LeftOut(key, why.to_owned())))
    }
}

/// Passes a string on, or leaves it out if the store would refuse it.
pub(super) fn string(record: Record, sink: Sink<'_>) -> Result<(), String> {
    let key = record.key.clone();
    match record.into_writes() {
        Ok(writes) => writes.into_iter().try_for_each(|write| sink(SourceItem::Write(write))),
        Err(why) => sink(SourceItem::LeftOut(key, why)),
    }
}

fn empty(key: Key, sink: Sink<'_>) -> Result<(), String> {
    string(Record::string(key, Vec::new(), None), sink)
}
