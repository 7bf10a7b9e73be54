//! The first messages of a member. Subscribers take a moment to find one that has joined or restarted, and get these then.

use std::sync::Arc;

use tokio::time::Instant;

use super::backlog::{Backlog, SharedMessage};
use roundtable_client::channels::rules::{LOOK_INTERVAL, MAILBOX_TTL};

/// Most weight of the kept messages.
const MAX_WEIGHT: usize = 4 * 1024 * 1024;
/// Most mailboxes that get them.
const MAX_READERS: usize = 1024;

/// All messages that a member has ever taken, until they are too many or too old.
#[derive(Debug, Default)]
pub(super) struct History {
    messages: Backlog,
    first_at: Option<Instant>,
    readers: usize,
    is_forgotten: bool,
}

impl History {
    pub(super) fn push(&mut self, message: &Arc<SharedMessage>, now: Instant) {
        if !self.is_forgotten {
            self.first_at.get_or_insert(now);
            self.messages.push(0, Arc::clone(message));
            self.check_limits(now);
        }
    }

    /// The history ends before any mailbox that has had one of its messages can expire, so none comes twice.
    pub(super) fn check_limits(&mut self, now: Instant) {
        let is_old = self.first_at.is_some_and(|first| first + MAILBOX_TTL <= now);
        if is_old || self.messages.weight() > MAX_WEIGHT || self.readers > MAX_READERS {
            self.messages = Backlog::default();
            self.is_forgotten = true;
        }
    }

    /// Whether subscribers may not have had the time to come for the first message.
    pub(super) fn is_awaited(&self, now: Instant) -> bool {
        self.first_at.is_some_and(|first| now < first + LOOK_INTERVAL * 3 / 2)
    }

    /// All messages, for a mailbox that `is_new` here. `None`: they are forgotten, or that mailbox may have had some.
    pub(super) fn read(&mut self, is_new: bool, now: Instant) -> Option<Vec<Arc<SharedMessage>>> {
        self.readers += usize::from(!self.messages.is_empty());
        self.check_limits(now);
        (self.first_at.is_none() || is_new && !self.is_forgotten).then(|| self.messages.shared().collect())
    }
}
