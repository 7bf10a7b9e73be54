//! Commits a write and the `EXPIRE` behind it at once. Rate limits, sessions and capped lists are written this way.
//!
//! **Problem.** One by one, each command waits for a sync. An ordinary group reads its keys first, so it could conflict
//! where its commands can't, and it would take a further round trip for a large collection.
//!
//! **Method.** A collection gets one edit that also sets the time to live. That needs no read, but the answers must follow
//! from the first action: see [`ShortGroup::as_one_edit`]. A string is read, and written if it hasn't changed.
//!
//! **Cost.** Each group has one attempt, without a queue or a key lease. After a conflict or a refusal, its commands run one
//! by one in the time that is left, and so do those of the next [`SKIPPED`] groups on that key. So failures add little,
//! however long a round trip takes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::store::{PipelineStore, operation};
use crate::redis::failure::ExecFailure;
use crate::redis::plan::{Plan, RedisTransaction, Update};
use crate::redis::reply::Reply;
use roundtable_client::internal::failure;
use roundtable_state_machine::collection::{Action, Returned, Span};
use roundtable_state_machine::logged::{Change, Kind};
use roundtable_state_machine::{Edits, Key, Transacted};

/// How many groups on a key run one by one for each that has failed.
const SKIPPED: u16 = 32;

/// Writes to one key, and the command that then gives it a time to live.
struct ShortGroup<'a> {
    key: &'a Key,
    writes: Vec<&'a Update>,
    ttl_ms: u64,
}

impl<'a> ShortGroup<'a> {
    fn of(plans: &'a [Arc<Plan>]) -> Option<Self> {
        let [earlier @ .., last] = plans else { return None };
        let Plan::Update(Update { keys, shortcut: Some(Change::Expire { ttl_ms: Some(ttl_ms) }), .. }) =
            &**last
        else {
            return None;
        };
        let write = |plan: &'a Arc<Plan>| match &**plan {
            Plan::Update(update) if update.keys == *keys && !update.only_reads => Some(update),
            _ => None,
        };
        let writes: Vec<_> = earlier.iter().map(write).collect::<Option<_>>()?;
        (!writes.is_empty()).then_some(Self { key: keys.first()?, writes, ttl_ms: *ttl_ms })
    }

    /// The actions on a collection, if the key certainly exists after them. `EXPIRE` then answers 1.
    fn as_one_edit(&self) -> Option<Edits> {
        let edits_of = |update: &'a Update| match &update.shortcut {
            Some(Change::Edit { edits, .. }) => Some(edits),
            _ => None,
        };
        let mut all = edits_of(self.writes[0])?.clone();
        for later in &self.writes[1..] {
            all.append(edits_of(later)?);
        }
        let actions: Vec<_> = all.iter().collect();
        let leaves_an_element = match actions[..] {
            [(_, first)] => adds_an_element(first),
            [(Kind::List, first), (Kind::List, Action::Keep(span))] => {
                adds_an_element(first) && has_an_end(span)
            }
            _ => false,
        };
        leaves_an_element.then_some(all)
    }

    /// Whether a read of the key costs little more than the commands do alone. They fetch no collection, and a first
    /// `EXPIRE` fetches no long string.
    fn may_read(&self) -> bool {
        let is_expire = |update: &Update| matches!(update.shortcut, Some(Change::Expire { .. }));
        self.writes.iter().all(|update| update.single.is_none() && !is_expire(update))
    }

    /// The answers, after that edit has returned this number.
    fn answers_to(&self, number: Option<i64>) -> Vec<Reply> {
        // Only the first uses the number: the second is `LTRIM`.
        let singles = self.writes.iter().filter_map(|update| update.single.as_ref());
        let answers = singles.map(|single| (single.answer)(Returned { number, strings: Vec::new() }));
        answers.chain([Reply::Integer(1)]).collect()
    }
}

/// Whether a collection has an element after this action, unless the action fails.
fn adds_an_element(action: Action<'_>) -> bool {
    match action {
        Action::Push { creates, .. } => creates,
        Action::Put { when, .. } => when.exists != Some(true),
        Action::Increment { .. } => true,
        _ => false,
    }
}

/// Whether a span has the first or the last element of any list.
fn has_an_end(span: Span<'_>) -> bool {
    matches!(span, Span::Ranks(0, -1..) | Span::Ranks(..0, -1))
}

impl PipelineStore<'_> {
    /// The answers to two or three commands. `None`: nothing has changed, and they must run one by one.
    pub(super) async fn run_short_group(&self, plans: &[Arc<Plan>]) -> Option<Vec<Reply>> {
        let group = ShortGroup::of(plans)?;
        let edits = group.as_one_edit();
        let may_try =
            edits.is_some() || group.may_read() && !self.client.internal().is_contended(&group.key.name);
        let to_skip = self.shared.short_groups_to_skip(&group.key.name);
        if !may_try || to_skip.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            return None;
        }
        let result = match edits {
            Some(edits) => self.commit_edit(&group, edits).await,
            None => self.commit_once(plans).await,
        };
        let failure = match result {
            Ok(replies) => {
                self.extend();
                return Some(replies);
            }
            Err(failure) => failure,
        };
        if !self.may_fall_back(&failure) {
            return Some(vec![failure.into_reply(); plans.len()]);
        }
        // A counter that is full stays so.
        let _ = to_skip.try_update(Relaxed, Relaxed, |left| left.checked_add(SKIPPED));
        None
    }

    async fn commit_edit(&self, group: &ShortGroup<'_>, edits: Edits) -> Result<Vec<Reply>, ExecFailure> {
        let change = Change::Edit { edits, sets_ttl: true, ttl_ms: Some(group.ttl_ms) };
        match self.client()?.internal().write(operation(group.key.clone(), None, change)).await? {
            roundtable_state_machine::Reply::Transaction(Transacted::Committed { results }) => {
                Ok(group.answers_to(results.first().copied()))
            }
            // Alone, the command that doesn't fit gets its own error.
            roundtable_state_machine::Reply::Transaction(Transacted::Aborted(_)) => {
                Err(ExecFailure::Refused(Reply::Nil))
            }
            other => Err(failure(&other).into()),
        }
    }

    async fn commit_once(&self, plans: &[Arc<Plan>]) -> Result<Vec<Reply>, ExecFailure> {
        let all = Arc::new(RedisTransaction::merged(plans.to_vec()));
        let outputs = self.execute(&all, &mut self.engine(1)?).await?.expect("a group watches no key");
        let replies: Vec<Reply> = outputs.into_iter().map(|output| output.0).collect();
        self.memory.resize(self.memory.bytes() + replies.iter().map(Reply::memory).sum::<usize>());
        Ok(replies)
    }
}
