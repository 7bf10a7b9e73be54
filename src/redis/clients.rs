//! The connections of a server, as `CLIENT LIST` shows them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::channels::Kind;
use super::reply::Protocol;
use super::session::{ServerState, Session};
use crate::sync::lock;
use crate::time::Timestamp;

/// A connection, with all fields that Redis has: some clients want each of them.
#[derive(Debug)]
pub(super) struct Description {
    began: Timestamp,
    listens: bool,
    /// The fields before and after its age.
    fields: [String; 2],
}

impl Description {
    pub(super) fn of(session: &Session) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let Session { id, peer, local, protocol, subscriber, .. } = session;
        let protocol = if *protocol == Protocol::Resp3 { 3 } else { 2 };
        let count = |kind| subscriber.as_ref().map_or(0, |subscriber| subscriber.count_of(kind));
        let rest = format!(
            "idle=0 flags={} db={} sub={} psub={} ssub={} multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 \
             obl=0 oll=0 omem=0 tot-mem=0 events=r cmd=client|info user=default redir=-1 resp={protocol} lib-name={} \
             lib-ver={}",
            if subscriber.is_some() { 'P' } else { 'N' },
            session.selected.database,
            count(Kind::Channel),
            count(Kind::Pattern),
            count(Kind::Shard),
            text(&session.library[0]),
            text(&session.library[1]),
        );
        let first = format!("id={id} addr={peer} laddr={local} fd=0 name={}", text(&session.name));
        Self { began: session.began, listens: subscriber.is_some(), fields: [first, rest] }
    }

    pub(super) fn line(&self, now: Timestamp) -> String {
        let [first, rest] = &self.fields;
        format!("{first} age={} {rest}\n", now.since(self.began).as_secs())
    }
}

/// All connections, by their ids.
#[derive(Debug, Default)]
pub(super) struct Descriptions(Mutex<BTreeMap<u64, Description>>);

impl Descriptions {
    /// One line for each connection that is wanted, by its id and by whether it listens to channels.
    pub(super) fn list(&self, now: Timestamp, is_wanted: impl Fn(u64, bool) -> bool) -> String {
        let all = lock(&self.0);
        all.iter().filter(|(id, it)| is_wanted(**id, it.listens)).map(|(_, it)| it.line(now)).collect()
    }
}

/// A connection is in the list until this is dropped.
#[derive(Debug)]
pub(super) struct Listed(Arc<ServerState>, u64);

impl Session {
    pub(super) fn list(&self) -> Listed {
        lock(&self.shared.descriptions.0).insert(self.id, Description::of(self));
        Listed(Arc::clone(&self.shared), self.id)
    }

    /// Shows other clients what the connection is like now.
    pub(super) fn describe(&self) {
        lock(&self.shared.descriptions.0).entry(self.id).and_modify(|it| *it = Description::of(self));
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        lock(&self.0.descriptions.0).remove(&self.1);
    }
}
