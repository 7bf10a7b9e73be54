//! Removes all keys of a database. Their fencing tokens stay, and only those take time.

use super::fence::Fences;
use super::kv::KeyMap;
use super::registrations::Registrations;
use super::{Database, Operation, Reply, StateMachine};

impl StateMachine {
    /// Removes the keys of a database; `None`: of all.
    pub(super) fn clear(&mut self, only: Option<Database>) -> Reply {
        let before = self.keys.len();
        if let Some(fences) =
            self.precomputed.take_fences(before).or_else(|| Some(self.fences_after(only)?()))
        {
            self.fences = fences;
        }
        if only.is_none_or(|only| only == Database::FIRST) {
            self.registrations = Registrations::default();
        }
        for database in self.chosen(only).map(|(database, _)| database).collect::<Vec<_>>() {
            self.keys[database].clear();
        }
        Reply::Deleted { existed: self.keys.len() < before }
    }

    fn chosen(&self, only: Option<Database>) -> impl Iterator<Item = (Database, &KeyMap)> {
        self.keys.each().filter(move |(database, _)| only.is_none_or(|only| only == *database))
    }

    /// The tokens of deleted keys after a flush, as a function for any thread. `None`: they stay as they are.
    fn fences_after(&self, only: Option<Database>) -> Option<impl FnOnce() -> Fences + Send + use<>> {
        let fenced = self.chosen(only).filter(|(_, keys)| keys.fenced() > 0);
        let shared: Vec<_> = fenced.map(|(database, keys)| (database, keys.share(&[]))).collect();
        let mut fences = (!shared.is_empty()).then(|| self.fences.clone())?;
        Some(move || {
            for (database, chunks) in shared {
                let keys = chunks.iter().flat_map(|chunk| chunk.iter());
                for (name, token) in keys.filter_map(|(name, slot)| Some((name, slot.token?))) {
                    fences.remember(&database.key(name), token);
                }
            }
            fences
        })
    }

    /// [`StateMachine::fences_after`] for an operation, if it is a flush.
    pub(super) fn flushed_fences(
        &self,
        operation: &Operation,
    ) -> Option<impl FnOnce() -> Fences + Send + use<>> {
        match operation {
            Operation::Clear { .. } => self.fences_after(Some(Database::FIRST)),
            Operation::Flush { database, .. } => self.fences_after(*database),
            _ => None,
        }
    }
}
