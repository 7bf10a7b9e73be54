//! Copies a collection of several pages as it was at one moment, or leaves it out.
//!
//! **Problem.** If a list changes between two pages, its elements move: some would be copied twice, and others never.
//!
//! **Method.** `WATCH` tells whether the key has changed while its pages were read. The first pages are held back until
//! then. If they are all of it, a changed collection is known to be small enough to read with one command. A larger one
//! is left out, and what was written of it is deleted again.

use std::io;

use super::DatabaseCopy;
use super::RedisTtl;
use super::link::{MAX_REPLY_BYTES, ServerReply};
use super::pages::{CollectionPages, PageOutcome};
use crate::commands::operate::transfer::queue::SourceItem;
use crate::commands::operate::transfer::record::{ImportWrite, Record, too_large};
use crate::commands::operate::transfer::writer::named;
use roundtable_core::state_machine::logged::Change;

/// Most memory of the pages that are held back. The collection may grow before it is read in one reply.
const MAX_HELD_BYTES: usize = MAX_REPLY_BYTES / 2;

const CHANGED: &str = "it has changed while it was read, and is too large to read at once: stop its writers";
const UNWATCHED: &str =
    "it is too large to read at once, and the server refuses to WATCH it: allow WATCH, MULTI and EXEC";

/// The writes of a collection that is being read.
#[derive(Default)]
struct Copied {
    held: Vec<ImportWrite>,
    /// Whether earlier ones were passed on.
    is_begun: bool,
}

impl DatabaseCopy<'_> {
    pub(super) fn large(&mut self, mut pages: CollectionPages) -> io::Result<()> {
        let mut copied = Copied::default();
        let Err(why) = self.at_one_moment(&mut pages, &mut copied)? else {
            self.pass_on(&mut copied)?;
            return self.note_groups(&pages);
        };
        self.give(SourceItem::LeftOut(pages.key.clone(), why))?;
        if copied.is_begun {
            self.give(SourceItem::Note(format!(
                "what was copied of {} is deleted again",
                named(&pages.key)
            )))?;
            let key = pages.key;
            let change = Change::Delete { token: None };
            self.give(SourceItem::Write(ImportWrite {
                key,
                change,
                is_open: false,
                expires: false,
                if_absent: false,
            }))?;
        }
        Ok(())
    }

    /// The inner error says why the key is left out.
    fn at_one_moment(
        &mut self,
        pages: &mut CollectionPages,
        copied: &mut Copied,
    ) -> io::Result<Result<(), String>> {
        let is_watched = self.link.ask("WATCH", &[&pages.key.name])?.text().is_ok();
        let read = self.read_pages(pages, copied, is_watched)?;
        let is_unchanged = is_watched && self.end_watch()?;
        match read {
            Err(why) => Ok(Err(why)),
            Ok(true) if is_unchanged => Ok(Ok(())),
            Ok(_) if copied.is_begun => Ok(Err(CHANGED.to_owned())),
            Ok(_) => {
                copied.held.clear();
                *pages = CollectionPages::at_once(pages.key.clone(), pages.kind);
                Ok(match self.page(pages)? {
                    PageOutcome::Elements(record) if !record.is_open => {
                        record.into_writes().map(|all| copied.held = all)
                    }
                    PageOutcome::Gone => Ok(()),
                    _ => Err(if is_watched { CHANGED } else { UNWATCHED }.to_owned()),
                })
            }
        }
    }

    /// Returns whether the key was there until its last page, or why it is left out.
    fn read_pages(
        &mut self,
        pages: &mut CollectionPages,
        copied: &mut Copied,
        is_watched: bool,
    ) -> io::Result<Result<bool, String>> {
        let before = self.link.received;
        loop {
            let record = match self.page(pages)? {
                PageOutcome::Elements(record) => record,
                PageOutcome::Again => continue,
                PageOutcome::Gone => return Ok(Ok(false)),
                PageOutcome::TooLarge => return Ok(Err(too_large(pages.kind))),
            };
            let is_last = !record.is_open;
            match record.into_writes() {
                Ok(writes) => copied.held.extend(writes),
                Err(why) => return Ok(Err(why)),
            }
            if is_last {
                return Ok(Ok(true));
            }
            if self.link.received - before > MAX_HELD_BYTES {
                if !is_watched {
                    return Ok(Err(UNWATCHED.to_owned()));
                }
                self.pass_on(copied)?;
            }
        }
    }

    /// The next page, with the time to live.
    fn page(&mut self, pages: &mut CollectionPages) -> io::Result<PageOutcome> {
        pages.ask(self.link)?;
        self.link.send("PTTL", &[&pages.key.name])?;
        let page = pages.receive(self.link)?;
        let ttl = RedisTtl(self.link.receive()?.number()?);
        Ok(match page {
            _ if ttl.is_gone() => PageOutcome::Gone,
            PageOutcome::Elements(record) => PageOutcome::Elements(Record { ttl_ms: ttl.ms(), ..record }),
            other => other,
        })
    }

    /// Whether the watched key is unchanged.
    fn end_watch(&mut self) -> io::Result<bool> {
        self.link.ask("MULTI", &[])?.text()?;
        match self.link.ask("EXEC", &[])? {
            ServerReply::Nil => Ok(false),
            answers => answers.array().map(|_| true),
        }
    }

    fn pass_on(&mut self, copied: &mut Copied) -> io::Result<()> {
        copied.is_begun = true;
        copied.held.drain(..).try_for_each(|write| self.give(SourceItem::Write(write)))
    }
}
