//! Copies a collection of several pages as it was at one moment, or leaves it out.
//!
//! **Problem.** If a list changes between two pages, its elements move: some would be copied twice, and others never.
//!
//! **Method.** `WATCH` tells whether the key has changed while its pages were read. They wait in a temporary file until
//! then, so a collection that is left out changes no key of the swarm. A changed collection is read again with one command
//! if it is small enough for that.

use std::io::{self, BufReader, BufWriter, Read as _, Seek as _, Write as _};

use tempfile::SpooledTempFile;

use super::DatabaseCopy;
use super::link::{MAX_REPLY_BYTES, ServerReply};
use super::pages::{CollectionPages, PageOutcome};
use crate::commands::admin::import_export::queue::SourceItem;
use crate::commands::admin::import_export::record::{ImportWrite, too_large};
use crate::output::spool::unwritten;
use roundtable_core::codec;

/// Most bytes of a collection that is read at once, or held in memory. It may grow before it is read in one reply.
const MAX_SMALL_BYTES: usize = MAX_REPLY_BYTES / 2;

const CHANGED: &str = "it has changed while it was read, and is too large to read at once: stop its writers";

/// The writes of a collection that is being read, each after its length.
struct HeldWrites {
    file: BufWriter<SpooledTempFile>,
    count: usize,
}

impl HeldWrites {
    fn new() -> Self {
        Self { file: BufWriter::new(SpooledTempFile::new(MAX_SMALL_BYTES)), count: 0 }
    }

    fn push(&mut self, write: &ImportWrite) -> io::Result<()> {
        let bytes = codec::encode(write);
        self.count += 1;
        self.file.write_all(&bytes.len().to_ne_bytes())?;
        self.file.write_all(&bytes)
    }

    fn into_writes(self) -> io::Result<impl Iterator<Item = io::Result<ImportWrite>>> {
        let mut file = BufReader::new(self.file.into_inner()?);
        file.rewind()?;
        Ok((0..self.count).map(move |_| {
            let mut length = [0; size_of::<usize>()];
            file.read_exact(&mut length)?;
            let mut bytes = vec![0; usize::from_ne_bytes(length)];
            file.read_exact(&mut bytes)?;
            codec::decode(&bytes).map_err(io::Error::other)
        }))
    }
}

fn not_held(error: &io::Error) -> io::Error {
    io::Error::other(unwritten(error).message)
}

impl DatabaseCopy<'_> {
    pub(super) fn large(&mut self, mut pages: CollectionPages) -> io::Result<()> {
        let before = self.link.received;
        self.link.ask("WATCH", &[&pages.key.name])?.text()?;
        let read = self.read_pages(&mut pages)?;
        match (read, self.end_watch()?) {
            (Err(why), _) => self.give(SourceItem::LeftOut(pages.key, why)),
            (Ok(Some(held)), true) => {
                for write in held.into_writes().map_err(|error| not_held(&error))? {
                    self.give(SourceItem::Write(write?))?;
                }
                self.note_groups(&pages)
            }
            _ if self.link.received - before > MAX_SMALL_BYTES => {
                self.give(SourceItem::LeftOut(pages.key, CHANGED.to_owned()))
            }
            _ => self.at_once(CollectionPages::at_once(pages.key, pages.kind)),
        }
    }

    fn at_once(&mut self, mut pages: CollectionPages) -> io::Result<()> {
        pages.ask_together(self.link)?;
        match pages.receive_together(self.link)? {
            PageOutcome::Elements(record) if !record.is_open => {
                self.record(record)?;
                self.note_groups(&pages)
            }
            PageOutcome::Gone => Ok(()),
            _ => self.give(SourceItem::LeftOut(pages.key, CHANGED.to_owned())),
        }
    }

    /// `None`: the key was gone before its last page. The inner error says why it is left out.
    fn read_pages(&mut self, pages: &mut CollectionPages) -> io::Result<Result<Option<HeldWrites>, String>> {
        let mut held = HeldWrites::new();
        loop {
            pages.ask(self.link)?;
            let record = match pages.receive(self.link)? {
                PageOutcome::Elements(record) => record,
                PageOutcome::Again => continue,
                PageOutcome::Gone => return Ok(Ok(None)),
                PageOutcome::TooLarge => return Ok(Err(too_large(pages.kind))),
            };
            let is_last = !record.is_open;
            match record.into_writes() {
                Ok(writes) => {
                    writes.iter().try_for_each(|it| held.push(it)).map_err(|error| not_held(&error))?;
                }
                Err(why) => return Ok(Err(why)),
            }
            if is_last {
                return Ok(Ok(Some(held)));
            }
        }
    }

    /// Whether the watched key is unchanged.
    fn end_watch(&mut self) -> io::Result<bool> {
        self.link.ask("MULTI", &[])?.text()?;
        match self.link.ask("EXEC", &[])? {
            ServerReply::Nil => Ok(false),
            answers => answers.array().map(|_| true),
        }
    }
}
