//! Reads a collection of a Redis page by page, so that neither side holds it whole or waits for long.

use std::io;

use super::link::{RedisLink, ServerReply, no_redis};
use crate::commands::admin::import_export::record::Record;
use roundtable_state_machine::collection::{Head, Score, arrange, id_text, parse_id, split_id};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Key, joined};

/// Elements of the first page, which is asked for together with those of many other keys, and of later pages.
const FIRST_ELEMENTS: usize = 128;
const MAX_ELEMENTS: usize = 4096;
/// More elements than fit a reply.
const ALL_ELEMENTS: usize = 1 << 20;

/// The response to `PTTL`.
#[derive(Clone, Copy)]
pub(super) struct RedisTtl(i64);

impl RedisTtl {
    pub(super) fn receive(link: &mut RedisLink) -> io::Result<Self> {
        link.receive()?.number().map(Self)
    }

    pub(super) fn is_gone(self) -> bool {
        self.0 < -1
    }

    pub(super) fn ms(self) -> Option<u64> {
        u64::try_from(self.0).ok().map(|ms| ms.max(1))
    }
}

/// How far a collection is read.
pub(super) struct CollectionPages {
    pub(super) key: Key,
    pub(super) kind: Kind,
    /// Where the next page begins: a cursor, a rank or an id.
    from: Vec<u8>,
    /// Elements to ask for, and the most that may fit a reply.
    count: usize,
    most: usize,
    /// Elements of the pages so far.
    pub(super) read: usize,
    /// Whether it is a stream with consumer groups.
    pub(super) has_groups: bool,
}

/// What came of asking for a page.
pub(super) enum PageOutcome {
    Elements(Record),
    /// Nothing yet: ask for the next page.
    Again,
    /// A single element is too large.
    TooLarge,
    /// The key was deleted, or has another kind now.
    Gone,
}

impl CollectionPages {
    pub(super) fn new(key: Key, kind: Kind) -> Self {
        Self {
            key,
            kind,
            from: b"0".to_vec(),
            count: FIRST_ELEMENTS,
            most: MAX_ELEMENTS,
            read: 0,
            has_groups: false,
        }
    }

    /// Asks for all elements in one page, which the server makes at one moment.
    pub(super) fn at_once(key: Key, kind: Kind) -> Self {
        Self { count: ALL_ELEMENTS, ..Self::new(key, kind) }
    }

    /// As [`Self::ask`], at one moment. This ends a `WATCH`.
    pub(super) fn ask_together(&self, link: &mut RedisLink) -> io::Result<()> {
        link.send_together(|link| self.ask(link))
    }

    /// Reads what [`Self::ask_together`] has asked for.
    pub(super) fn receive_together(&mut self, link: &mut RedisLink) -> io::Result<PageOutcome> {
        link.enter_transaction(if self.kind == Kind::Stream { 3 } else { 2 })?;
        self.receive(link)
    }

    /// Asks for the time to live and the next page.
    pub(super) fn ask(&self, link: &mut RedisLink) -> io::Result<()> {
        let name = &self.key.name[..];
        link.send("PTTL", &[name])?;
        let from = &self.from[..];
        let count = self.count.to_string();
        let scan = [name, from, b"COUNT", count.as_bytes()];
        match self.kind {
            Kind::Hash => link.send("HSCAN", &scan),
            Kind::Set => link.send("SSCAN", &scan),
            Kind::SortedSet => link.send("ZSCAN", &scan),
            Kind::List => {
                link.send("LRANGE", &[name, from, (self.read + self.count - 1).to_string().as_bytes()])
            }
            Kind::Stream => {
                link.send("XRANGE", &[name, from, b"+", b"COUNT", count.as_bytes()])?;
                link.send("XINFO", &[b"STREAM", name])
            }
            Kind::String => unreachable!("a string has no pages"),
        }
    }

    /// Reads what [`Self::ask`] has asked for.
    pub(super) fn receive(&mut self, link: &mut RedisLink) -> io::Result<PageOutcome> {
        let ttl = RedisTtl::receive(link)?;
        let reply = link.receive()?;
        let info = if self.kind == Kind::Stream { link.receive()? } else { ServerReply::Nil };
        let is_gone = |reply: &ServerReply| matches!(reply, ServerReply::Error(why) if why.starts_with("WRONGTYPE") || why.contains("no such key"));
        if ttl.is_gone() || is_gone(&reply) || is_gone(&info) {
            return Ok(PageOutcome::Gone);
        }
        if reply == ServerReply::TooLarge || info == ServerReply::TooLarge {
            self.count /= 2;
            self.most = self.count;
            return Ok(if self.count == 0 { PageOutcome::TooLarge } else { PageOutcome::Again });
        }
        let (elements, is_open) = self.elements(reply)?;
        let continues = self.read > 0;
        self.read += elements.len();
        self.count = self.most.min(2 * self.count);
        let head = if self.kind == Kind::Stream && !is_open { Some(self.head(info)?) } else { None };
        Ok(match (elements.is_empty() && head.is_none(), is_open) {
            (true, true) => PageOutcome::Again,
            (true, false) if !continues => PageOutcome::Gone,
            _ => PageOutcome::Elements(Record {
                key: self.key.clone(),
                kind: self.kind,
                elements,
                head,
                ttl_ms: ttl.ms(),
                exported_unix_ms: None,
                continues,
                is_open,
            }),
        })
    }

    /// The elements of a page, and whether more may follow. Moves on to the next page.
    fn elements(&mut self, reply: ServerReply) -> io::Result<(Vec<Vec<u8>>, bool)> {
        if self.kind == Kind::List {
            let elements = reply.texts()?;
            self.from = (self.read + elements.len()).to_string().into();
            let is_full = elements.len() >= self.count;
            return Ok((elements, is_full));
        }
        if self.kind == Kind::Stream {
            let entry = |entry: ServerReply| {
                let (id, fields) = entry.headed()?;
                Ok([&parse_id(&id, 0).ok_or_else(no_redis)?.to_be_bytes()[..], &joined(fields)].concat())
            };
            let entries: Vec<_> = reply.array()?.into_iter().map(entry).collect::<io::Result<_>>()?;
            let next = entries
                .last()
                .filter(|_| entries.len() >= self.count)
                .and_then(|last| split_id(last).0.checked_add(1));
            self.from = next.map_or_default(id_text).into();
            return Ok((entries, next.is_some()));
        }
        let (cursor, words) = reply.headed()?;
        let pairs = words.as_chunks::<2>().0.iter();
        let mut elements = match self.kind {
            Kind::Hash => pairs.map(joined).collect(),
            Kind::SortedSet => {
                let scored = pairs.map(|[member, score]| Some(Score::parse(score)?.with(member)));
                scored.collect::<Option<_>>().ok_or_else(no_redis)?
            }
            _ => words,
        };
        // A scan may return an element twice.
        arrange(self.kind, &mut elements);
        self.from = cursor;
        Ok((elements, self.from != b"0"))
    }

    /// Before version 7, Redis tells only the last id.
    fn head(&mut self, info: ServerReply) -> io::Result<Head> {
        let mut head = Head { added: self.read as u64, ..Head::default() };
        let id = |reply: ServerReply| parse_id(&reply.text()?, 0).ok_or_else(no_redis);
        let mut info = info.array()?.into_iter();
        while let (Some(name), Some(value)) = (info.next(), info.next()) {
            match &name.text()?[..] {
                b"last-generated-id" => head.last = id(value)?,
                b"max-deleted-entry-id" => head.deleted = id(value)?,
                b"entries-added" => head.added = head.added.max(value.number()?),
                b"groups" => self.has_groups = value.number::<u64>()? > 0,
                _ => {}
            }
        }
        Ok(head)
    }
}
