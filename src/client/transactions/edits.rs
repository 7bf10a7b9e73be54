//! Actions on collections within [`Client::transact`](crate::Client::transact).
//!
//! An attempt reads a small collection whole, and runs the actions on its copy. A large one stays at its leader, which
//! tries the actions on a clone. Either way the commit has the actions that changed something, on the condition that the
//! key is still at the version that was read.

use std::sync::Arc;

use super::{Attempt, Change};
use crate::handle::Error;
use crate::routing::call::unexpected;
use roundtable_core::id::Version;
use roundtable_core::sync::lock;
use roundtable_state_machine::collection::{AnyEntry, Collection, Fault};
use roundtable_state_machine::logged::{self, Kind};
use roundtable_state_machine::{Edited, Edits, Key, Query, QueryResult};
use roundtable_state_machine::{Entry, LimitError};

/// A collection as one attempt sees it.
#[derive(Debug)]
pub(super) struct EditedCollection {
    elements: Elements,
    /// The actions that have changed it.
    edits: Edits,
    /// The collection's kind after the last of those actions; `None`: it has no elements.
    kind: Option<Kind>,
}

#[derive(Debug)]
enum Elements {
    /// With all edits applied.
    Here(Collection),
    /// Without the edits, at this version.
    AtLeader(Version),
}

impl EditedCollection {
    /// `None`: the key holds a string.
    fn of(entry: Option<&Entry>) -> Option<Self> {
        let elements = match entry.cloned().map(AnyEntry::from) {
            None => Elements::Here(Collection::default()),
            Some(AnyEntry { kind: Kind::String, .. }) => return None,
            Some(AnyEntry { length: Some(_), version, .. }) => Elements::AtLeader(version),
            Some(AnyEntry { kind, value, .. }) => Elements::Here(Collection::from_flat(kind, &value)),
        };
        Some(Self { elements, edits: Edits::default(), kind: None })
    }

    pub(super) fn is_changed(&self) -> bool {
        self.edits.bytes() > 0
    }

    pub(super) fn kind(&self) -> Option<Kind> {
        self.kind
    }

    pub(super) fn into_change(self) -> Option<logged::Change> {
        self.is_changed().then_some(logged::Change::Edit { edits: self.edits, sets_ttl: false, ttl_ms: None })
    }

    fn note(&mut self, kind: Kind, action: &Edits, edited: Edited) -> Edited {
        if edited.has_changed {
            self.edits.append(action);
            self.kind = edited.exists.then_some(kind);
        }
        edited
    }
}

const WRONG_KIND: Edited = Edited { result: Err(Fault::WrongKind), has_changed: false, exists: true };

impl Attempt {
    /// Runs one action on a collection as this attempt sees it. The commit applies it.
    pub(crate) async fn edit(&self, key: &Key, kind: Kind, action: Edits) -> Result<Edited, Error> {
        let _acting = self.acting.lock().await;
        if let Some(edited) = self.edit_without_read(key, &action)? {
            return Ok(edited);
        }
        if !lock(&self.keys).read.contains_key(&key.name) {
            let read = self
                .client()?
                .internal()
                .of_all_kinds()
                .internal()
                .read(Query::GetIn { key: key.clone() })
                .await?;
            let QueryResult::Entry(entry) = read else { return Err(unexpected()) };
            lock(&self.keys).read.entry(key.name.clone()).or_insert(entry);
        }
        let (version, before) = {
            let keys = &mut *lock(&self.keys);
            if !keys.collections.contains_key(&key.name) {
                let entry = keys.read.get(&key.name).ok_or_else(over)?;
                let Some(collection) = EditedCollection::of(entry.as_ref()) else { return Ok(WRONG_KIND) };
                keys.collections.insert(key.name.clone(), collection);
            }
            let collection = keys.collections.get_mut(&key.name).ok_or_else(over)?;
            match &mut collection.elements {
                Elements::AtLeader(version) => (*version, collection.edits.clone()),
                Elements::Here(elements) => {
                    let edited = elements.run_all(&action, usize::MAX);
                    return Ok(collection.note(kind, &action, edited));
                }
            }
        };
        let tried = self
            .client()?
            .internal()
            .try_edits(key.clone(), Some(version), before, vec![action.clone()])
            .await?
            .pop();
        let mut keys = lock(&self.keys);
        let Some(edited) = tried else {
            keys.outdated = Some(key.name.clone());
            return Err(Error::Locked);
        };
        Ok(keys.collections.get_mut(&key.name).ok_or_else(over)?.note(kind, &action, edited))
    }

    /// The result of an action on a key that this attempt has set or deleted.
    fn edit_without_read(&self, key: &Key, action: &Edits) -> Result<Option<Edited>, Error> {
        let keys = lock(&self.keys);
        match keys.changes.get(&key.name) {
            _ if keys.is_over => Err(over()),
            None => Ok(None),
            Some(Change::Delete { .. }) => match Collection::default().run_all(action, usize::MAX) {
                Edited { has_changed: true, .. } => Err(LimitError::ChangedTwice.into()),
                edited => Ok(Some(edited)),
            },
            Some(_) => Ok(Some(WRONG_KIND)),
        }
    }

    /// Runs the second half of a move. Unless that succeeds, the attempt commits nothing.
    pub(crate) async fn finish_move<T, E>(&self, push: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        lock(&self.keys).unfinished_moves += 1;
        let pushed = push.await?;
        let mut keys = lock(&self.keys);
        keys.unfinished_moves = keys.unfinished_moves.saturating_sub(1);
        Ok(pushed)
    }

    /// Whether both are the same run.
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.keys, &other.keys)
    }
}

fn over() -> Error {
    Error::Refused("the transaction of this collection is over: nothing was changed".to_owned())
}
