//! Takes an element from a list, and may wait for one.
//!
//! The client waits at the list's leader, in one queue with blocked Redis clients. Waiting takes nothing: the leader
//! wakes one client for each element, which then takes it with an ordinary write.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::timeout;

use super::KeyHandle;
use crate::handle::{Error, KeyError};
use crate::transactions::{Basis, Draft, Engine, TransactionError};
use roundtable_core::time::Clock;
use roundtable_state_machine::Condition;
use roundtable_state_machine::collection::{Action, Span};
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{Edits, Key, Want, Watch, joined, strings};

/// A pop or a move of a [`List`](super::List). Await it for the element; `None`: the list is empty.
///
/// # Cancel safety
/// Outside a transaction, a pop is cancel safe. If it is cancelled or fails after it has taken an element, the client pushes
/// that back to the same end. Other pops may overtake it meanwhile, and a list that was emptied has lost its time to live.
/// The element is lost if the process ends first, or the pop gets no answer for a minute.
///
/// A move survives both. A cancelled move may have happened, so look for its element in the other list.
#[derive(Debug)]
#[must_use = "nothing is taken until this is awaited"]
pub struct Take {
    list: KeyHandle,
    taking: Taking,
    wait: Duration,
}

#[derive(Debug)]
pub(super) enum Taking {
    First,
    Last,
    MoveTo(Box<KeyHandle>),
}

impl Take {
    pub(super) fn new(list: &KeyHandle, taking: Taking) -> Self {
        Self {
            list: KeyHandle { client: list.client.with_full_quorum_wait(), ..list.clone() },
            taking,
            wait: Duration::ZERO,
        }
    }

    /// Sets how long to wait for an element: by default not at all, and with [`Duration::MAX`] for ever. The wait survives
    /// a failover, and fails after an outage longer than the client's deadline.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    async fn run(self) -> Result<Option<Vec<u8>>, KeyError> {
        let KeyHandle { client, key, .. } = &self.list;
        if !self.wait.is_zero() {
            if self.list.attempt.is_some() {
                return Err(self.list.refused("a transaction cannot wait for an element"));
            }
            let began = client.internal().now();
            let position = client.internal().queue_position_since(Clock::unix_ms().saturating_mul(1000));
            let _waiting = ListWait { list: &self.list, position };
            let element =
                Watch::Elements { key: key.clone(), want: Some(Want::Element(Kind::List)), place: position };
            while let Some(left) = self.wait.checked_sub(client.internal().now().since(began))
                && let Ok(woken) = timeout(left, client.wait_until(&element)).await
            {
                woken.map_err(|error| self.list.failed(error))?;
                if let Some(taken) = self.take().await? {
                    return Ok(Some(taken));
                }
            }
        }
        // Try even after a wait has timed out: it may have been too short for the leader's answer.
        self.take().await
    }

    async fn take(&self) -> Result<Option<Vec<u8>>, KeyError> {
        match &self.taking {
            Taking::First => self.list.pop_from_list(false).await,
            Taking::Last => self.list.pop_from_list(true).await,
            Taking::MoveTo(target) => self.list.move_to(target).await,
        }
    }
}

impl IntoFuture for Take {
    type Output = Result<Option<Vec<u8>>, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// A position among the clients that wait for a list. Dropping it gives the position up, so that no element waits for
/// it.
struct ListWait<'a> {
    list: &'a KeyHandle,
    position: (u64, u32),
}

impl Drop for ListWait<'_> {
    fn drop(&mut self) {
        let key = self.list.key.clone();
        let position = self.position;
        self.list.client.clean_up(async move |client| {
            drop(client.internal().wait_for_elements(key, None, position).await);
        });
    }
}

impl KeyHandle {
    fn refused(&self, why: &str) -> KeyError {
        self.failed(Error::Refused(format!("{why}: nothing was changed")))
    }

    async fn move_to(&self, target: &Self) -> Result<Option<Vec<u8>>, KeyError> {
        match (&self.attempt, &target.attempt) {
            (None, None) => self.move_first(&target.key).await,
            (Some(attempt), Some(other)) if attempt.is(other) => {
                // Fails if the target is no list, before anything is taken.
                target.count(Action::COUNT).await?;
                let Some(first) = self.pop(false).await? else { return Ok(None) };
                let elements = &joined([&first]);
                attempt
                    .finish_move(target.count(Action::Push { elements, front: false, creates: true }))
                    .await?;
                Ok(Some(first))
            }
            _ => Err(self.refused("both lists of a move must come from the same transaction, or from none")),
        }
    }

    /// Reads the first element, and moves it on condition that the list hasn't changed.
    async fn move_first(&self, target: &Key) -> Result<Option<Vec<u8>>, KeyError> {
        let failed = |error| match error {
            TransactionError::Store(error) => self.failed(error),
            _ => self.failed(Error::Locked),
        };
        let compute = |_| async move {
            Ok::<_, TransactionError>(match self.draft_move(target).await {
                Ok((first, draft)) => (Ok(first), draft),
                Err(error) => (Err(error), Draft::default()),
            })
        };
        let (first, outcome) = Engine::new(&self.client).run(compute).await.map_err(failed)?;
        if let Err(TransactionError::Store(Error::Refused(_) | Error::Denied(_))) = outcome {
            // The target may be the cause.
            Self { key: target.clone(), ..self.clone() }.entry().await?;
        }
        outcome.map_err(failed).and(first)
    }

    async fn draft_move(&self, target: &Key) -> Result<(Option<Vec<u8>>, Draft), KeyError> {
        let Some(seen) = self.entry().await? else { return Ok((None, Draft::default())) };
        let Some(first) = self.read(Some(&seen), Action::range(Span::Ranks(0, 0))).await? else {
            return Ok((None, Draft { basis: Basis::Outdated(self.key.name.clone()), ..Draft::default() }));
        };
        let conditions = vec![(self.key.clone(), Condition::Version(seen.version))];
        let draft = Draft { conditions, changes: self.moving(&first.strings, target), ..Draft::default() };
        Ok((strings(&first.strings).next().map(<[u8]>::to_vec), draft))
    }

    fn moving(&self, elements: &[u8], target: &Key) -> Vec<(Key, Change)> {
        let edit = |key: &Key, edits| (key.clone(), Change::Edit { edits, sets_ttl: false, ttl_ms: None });
        let mut take = Edits::of(Kind::List, Action::Take { reverse: false, count: 1 });
        let push = Edits::of(Kind::List, Action::Push { elements, front: false, creates: true });
        if *target == self.key {
            take.append(&push);
            return vec![edit(target, take)];
        }
        vec![edit(&self.key, take), edit(target, push)]
    }
}
