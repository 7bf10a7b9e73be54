//! Pops an element from a list, and puts it back if the caller doesn't receive it.
//!
//! A pop that is cancelled, or gets no answer in time, may have taken an element. A clean-up repeats it with the same
//! sequence number, and so learns which.

use std::time::Duration;

use super::KeyHandle;
use crate::handle::{Error, KeyError, Outcome, failure};
use crate::routing::call::{self, Call, CallOutcome, UnansweredWrite};
use crate::routing::driven::driven;
use roundtable_net::future::boxed;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::{Edits, MAX_DEADLINE, Operation, Reply, joined, strings};
use tracing::warn;

/// Pause before a list that has refused an element is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A pop under way.
struct Pop<'a> {
    list: &'a KeyHandle,
    reverse: bool,
    call: Call<'a>,
    is_answered: bool,
}

impl Drop for Pop<'_> {
    fn drop(&mut self) {
        if !self.is_answered
            && let Some(pop) = self.call.take_unanswered()
        {
            self.list.put_back_later(self.reverse, Taken::Unknown(Box::new(pop)));
        }
    }
}

/// An element on its way to the caller.
struct Popped {
    list: KeyHandle,
    reverse: bool,
    element: Option<Vec<u8>>,
}

impl Drop for Popped {
    fn drop(&mut self) {
        if let Some(element) = self.element.take() {
            self.list.put_back_later(self.reverse, Taken::Element(element));
        }
    }
}

/// What a pop has taken that no caller receives.
enum Taken {
    Element(Vec<u8>),
    Unknown(Box<UnansweredWrite>),
}

impl KeyHandle {
    /// [`KeyHandle::pop`] for a list. It is cancel safe outside a transaction.
    pub(super) async fn pop_from_list(&self, reverse: bool) -> Result<Option<Vec<u8>>, KeyError> {
        if self.attempt.is_some() {
            return self.pop(reverse).await;
        }
        let list = self.clone();
        let pop = boxed(async move { Ok(Popped { element: list.send_pop(reverse).await?, list, reverse }) });
        let mut popped = driven(pop).await.unwrap_or_else(|| Err(self.failed(Error::Unknown)))?;
        Ok(popped.element.take())
    }

    async fn send_pop(&self, reverse: bool) -> Result<Option<Vec<u8>>, KeyError> {
        let edits = Edits::of(self.kind, Action::Take { reverse, count: 1 });
        let operation = Operation::Edit { key: self.key.clone(), edits };
        operation.check().map_err(|limit| self.failed(Error::Limit(limit)))?;
        let call = Call::new(&self.client, call::Action::Write(operation)).in_task();
        let mut pop = Pop { list: self, reverse, call, is_answered: false };
        let reply = pop.call.run().await.and_then(CallOutcome::reply);
        pop.is_answered = reply.is_ok();
        self.popped(reply)
    }

    fn popped(&self, reply: Result<Reply, Error>) -> Result<Option<Vec<u8>>, KeyError> {
        match reply.map_err(|error| self.failed(error))? {
            Reply::Edited(edited) => Ok(strings(&self.returned(edited)?.strings).next().map(<[u8]>::to_vec)),
            other => Err(self.failed(failure(&other))),
        }
    }

    fn put_back_later(&self, reverse: bool, taken: Taken) {
        let mut list = self.clone();
        self.client.clean_up(async move |client| {
            list.client = client.with_deadline(MAX_DEADLINE);
            if let Err(error) = list.put_back(reverse, taken).await {
                warn!(%error, "an element that no caller has received may be missing from its list");
            }
        });
    }

    async fn put_back(&self, reverse: bool, taken: Taken) -> Result<(), KeyError> {
        let popped = match taken {
            Taken::Element(element) => Ok(Some(element)),
            Taken::Unknown(pop) => self.popped(pop.finish(&self.client).await),
        };
        let elements = &match popped {
            Ok(Some(element)) => joined([element]),
            Err(error) if error.outcome() == Outcome::MayBeApplied => return Err(error),
            _ => return Ok(()),
        };
        loop {
            match self.run(Action::Push { elements, front: !reverse, creates: true }).await {
                Err(error) if error.is_retryable() && self.client.check_open().is_ok() => {}
                pushed => return pushed.map(drop),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}
