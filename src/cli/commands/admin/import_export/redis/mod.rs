//! Reads all keys of a running Redis or Valkey, with commands that change nothing and take little time each.
//!
//! A page of `SCAN` takes three pipelines: times to live and strings, the types of the other keys, and their first
//! elements. A transaction reads each value together with its time to live. A collection that has more elements is then
//! read by itself: see `large`.

mod address;
mod large;
mod link;
mod pages;

use std::io;
use std::path::Path;
use std::time::Duration;

pub(super) use address::RedisAddress;
use link::{RedisLink, ServerReply};
use pages::{CollectionPages, PageOutcome, RedisTtl};

use super::queue::{Sink, SourceItem};
use super::record::{Record, too_large};
use super::writer::named;
use crate::output::render::printable;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Database, Key};

const MAX_PASSWORD_BYTES: usize = 4096;
/// The keys of a page. The server holds all replies of a pipeline, so a page of more bytes makes the next one shorter.
const MAX_PAGE_KEYS: usize = 1024;
const PAGE_BYTES: usize = 2 << 20;
/// The keys of one transaction, during which the server does nothing else.
const MAX_TRANSACTION_KEYS: usize = 128;

/// A server that has let us in.
pub(super) struct RedisSource {
    name: String,
    link: RedisLink,
    /// Its answer to `INFO`; empty if we may not ask.
    info: String,
    /// The databases to read, each with its number of keys.
    databases: Vec<(u32, u64)>,
}

impl RedisSource {
    pub(super) fn open(
        address: &RedisAddress,
        password_file: Option<&Path>,
        trusted: Option<&Path>,
        timeout: Duration,
    ) -> Result<Self, String> {
        let read = |file: &Path| {
            roundtable_core::text::from_file(file, MAX_PASSWORD_BYTES)
                .map_err(|error| format!("{}: {error}", file.display()))
        };
        let password = password_file.map(read).transpose()?;
        let name = format!("the Redis at {}, port {}", address.host, address.port);
        let link = RedisLink::connect(address, trusted, timeout).map_err(|error| failed(&name, &error))?;
        let mut source = Self { name, link, info: String::new(), databases: Vec::new() };
        source.greet(address, password.as_deref()).map_err(|error| failed(&source.name, &error))?;
        Ok(source)
    }

    fn greet(&mut self, address: &RedisAddress, password: Option<&str>) -> io::Result<()> {
        if password.is_some() || address.user.is_some() {
            let password = password.unwrap_or_default().trim_end_matches(['\r', '\n']);
            let words: Vec<_> =
                address.user.as_deref().into_iter().chain([password]).map(str::as_bytes).collect();
            self.link.ask("AUTH", &words)?.text()?;
        }
        self.info = match self.link.ask("INFO", &[])? {
            ServerReply::Error(why) if why.starts_with("NOPERM") || why.starts_with("ERR") => String::new(),
            info => String::from_utf8_lossy(&info.text()?).into_owned(),
        };
        if self.info.contains("_mode:sentinel") {
            return Err(io::Error::other("it is a sentinel: give the address of its master"));
        }
        if self.info.contains("\nloading:1") {
            return Err(io::Error::other("it is still loading its data: try again when it is ready"));
        }
        self.check_transactions()?;
        if let Some(database) = address.database {
            self.select(database)?;
            self.databases.push((database, self.link.ask("DBSIZE", &[])?.number()?));
            return Ok(());
        }
        if !self.info.contains("\ndb") {
            // A swarm without a quorum lists no database either, but it refuses this.
            self.link.ask("DBSIZE", &[])?.number::<u64>()?;
        }
        if self.info.contains("# Keyspace") {
            let database = |line: &str| {
                let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
                Some((number.parse().ok()?, rest.split(',').next()?.parse().ok()?))
            };
            self.databases = self.info.lines().filter_map(database).collect();
            self.databases.sort_unstable();
        } else {
            return Err(io::Error::other(
                "INFO doesn't list its databases: name one, as in redis://HOST:PORT/0",
            ));
        }
        Ok(())
    }

    fn check_transactions(&mut self) -> io::Result<()> {
        self.link.send_together(|_| Ok(()))?;
        self.link.enter_transaction(0).map_err(|error| match error.to_string() {
            why if why.contains("NOPERM") => io::Error::other(format!(
                "{why}. Only a transaction reads a value together with its time to live: allow WATCH, MULTI and EXEC"
            )),
            _ => error,
        })
    }

    /// A connection begins in database 0, and some servers have no `SELECT`. So call this in ascending order.
    fn select(&mut self, database: u32) -> io::Result<()> {
        if database > 0 {
            self.link.ask("SELECT", &[database.to_string().as_bytes()])?.text()?;
        }
        Ok(())
    }

    /// About how many keys there are to read.
    pub(super) fn keys(&self) -> u64 {
        self.databases.iter().fold(0, |sum, (_, keys)| sum.saturating_add(*keys))
    }

    pub(super) fn read(mut self, sink: Sink<'_>) -> Result<(), String> {
        let is_cluster = self.info.contains("cluster_enabled:1");
        let is_read =
            |line: &&str| self.databases.iter().any(|(number, _)| line.starts_with(&format!("db{number}:")));
        let counts = |name| {
            let mut counts = self.info.lines().filter(is_read).filter_map(|line| line.split_once(name));
            counts.any(|(_, count)| !count.starts_with('0'))
        };
        for (applies, text) in [
            (
                true,
                "keys that change during the copy may be old or missing: for an exact copy, stop the writers",
            ),
            (is_cluster, "this server has a part of a cluster's keys: import from each master"),
        ] {
            if applies {
                sink(SourceItem::Note(text.to_owned()))?;
            }
        }
        if counts("subexpiry=") || counts("keys_with_volatile_items=") {
            sink(SourceItem::Lacking("fields of hashes have lost their own times to live".to_owned()))?;
        }
        if self.info.contains("master_link_status:down") {
            sink(SourceItem::Lacking(
                "this replica has no link to its master, so it may lack keys".to_owned(),
            ))?;
        }
        for (number, _) in std::mem::take(&mut self.databases) {
            let selected = self.select(number);
            let mut copy = DatabaseCopy { link: &mut self.link, sink, is_cluster };
            selected.and_then(|()| copy.all(number)).map_err(|error| failed(&self.name, &error))?;
        }
        Ok(())
    }
}

fn failed(name: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => format!("{name}: no answer within --timeout"),
        io::ErrorKind::UnexpectedEof => format!("{name}: it has closed the connection"),
        _ => format!("{name}: {error}"),
    }
}

/// Reads the database that is selected.
struct DatabaseCopy<'a> {
    link: &'a mut RedisLink,
    sink: Sink<'a>,
    is_cluster: bool,
}

impl DatabaseCopy<'_> {
    fn all(&mut self, number: u32) -> io::Result<()> {
        let database = u8::try_from(number).ok().and_then(|number| Database::try_from(number).ok());
        let mut count = 1;
        let mut page = Some(self.link.ask("SCAN", &[b"0", b"COUNT", b"1"])?);
        while let Some(reply) = page.take() {
            let (cursor, names) = reply.headed()?;
            let asked = if let Some(database) = database {
                let others = self.strings(database, &names)?;
                self.ask_for_elements(others)?
            } else {
                let why =
                    format!("it is in database {number}, and the last one here is {}", Database::COUNT - 1);
                names
                    .into_iter()
                    .try_for_each(|name| self.give(SourceItem::LeftOut(name.into(), why.clone())))?;
                Vec::new()
            };
            let is_long = std::mem::take(&mut self.link.received) > PAGE_BYTES;
            count = usize::clamp(if is_long { count / 2 } else { count * 2 }, 1, MAX_PAGE_KEYS);
            // The server finds the next keys while this thread reads the elements.
            let goes_on = cursor != b"0";
            if goes_on {
                self.link.send("SCAN", &[&cursor, b"COUNT", count.to_string().as_bytes()])?;
            }
            let large = self.small_collections(asked)?;
            page = goes_on.then(|| self.link.receive()).transpose()?;
            large.into_iter().try_for_each(|pages| self.large(pages))?;
        }
        Ok(())
    }

    /// Copies the strings among these keys, and returns the others.
    fn strings(&mut self, database: Database, names: &[Vec<u8>]) -> io::Result<Vec<Key>> {
        let names: Vec<_> = names.iter().map(Vec::as_slice).collect();
        // A cluster refuses a command with keys of several slots.
        let together = if self.is_cluster { 1 } else { MAX_TRANSACTION_KEYS };
        for names in names.chunks(together) {
            self.link.send_together(|link| {
                names.iter().try_for_each(|name| link.send("PTTL", &[name]))?;
                link.send("MGET", names)
            })?;
        }
        let mut others = Vec::new();
        for names in names.chunks(together) {
            self.link.enter_transaction(names.len() + 1)?;
            let ttls: Vec<_> =
                names.iter().map(|_| RedisTtl::receive(self.link)).collect::<Result<_, _>>()?;
            self.link.enter_array(names.len())?;
            for (key, ttl) in names.iter().map(|name| database.key(*name)).zip(ttls) {
                match self.link.receive()? {
                    _ if ttl.is_gone() => {}
                    ServerReply::Nil => others.push(key),
                    ServerReply::TooLarge => self.give(SourceItem::LeftOut(key, too_large(Kind::String)))?,
                    value => self.record(Record::string(key, value.text()?, ttl.ms()))?,
                }
            }
        }
        Ok(others)
    }

    /// Asks for the first page of each collection among these keys.
    fn ask_for_elements(&mut self, keys: Vec<Key>) -> io::Result<Vec<CollectionPages>> {
        keys.iter().try_for_each(|key| self.link.send("TYPE", &[&key.name]))?;
        let mut known = Vec::new();
        for key in keys {
            let name = self.link.receive()?.text()?;
            match Kind::named(&name) {
                // It was deleted meanwhile, and perhaps written again.
                _ if name == b"none" || name.eq_ignore_ascii_case(b"string") => {}
                Some(kind) => known.push(CollectionPages::new(key, kind)),
                None => self.give(SourceItem::LeftOut(
                    key,
                    format!("its type `{}` doesn't exist here", printable(&name)),
                ))?,
            }
        }
        known.iter().try_for_each(|pages| pages.ask_together(self.link))?;
        Ok(known)
    }

    /// Copies the collections that have only that page, and returns the others.
    fn small_collections(&mut self, asked: Vec<CollectionPages>) -> io::Result<Vec<CollectionPages>> {
        let mut large = Vec::new();
        for mut pages in asked {
            match pages.receive_together(self.link)? {
                PageOutcome::Gone => {}
                PageOutcome::Elements(record) if !record.is_open => {
                    self.record(record)?;
                    self.note_groups(&pages)?;
                }
                _ => large.push(CollectionPages::new(pages.key, pages.kind)),
            }
        }
        Ok(large)
    }

    fn note_groups(&mut self, pages: &CollectionPages) -> io::Result<()> {
        if pages.has_groups {
            self.give(SourceItem::Note(format!(
                "the consumer groups of {} are not copied",
                named(&pages.key)
            )))?;
            let why = "the streams named above lack their consumer groups and pending entries";
            self.give(SourceItem::Lacking(why.to_owned()))?;
        }
        Ok(())
    }

    /// Passes a record on, or leaves its key out.
    fn record(&mut self, record: Record) -> io::Result<()> {
        let key = record.key.clone();
        match record.into_writes() {
            Ok(writes) => writes.into_iter().try_for_each(|write| self.give(SourceItem::Write(write))),
            Err(why) => self.give(SourceItem::LeftOut(key, why)),
        }
    }

    fn give(&mut self, found: SourceItem) -> io::Result<()> {
        (self.sink)(found).map_err(io::Error::other)
    }
}
