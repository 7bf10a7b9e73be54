//! Who comes into a room and who leaves it, from a watch of the keys that people renew there.

use std::collections::{BTreeMap, BTreeSet};

use roundtable_client::KeyChange;

/// The other people of a room, as the user knows them.
#[derive(Debug)]
pub(super) struct People {
    /// The user's own key.
    own: Vec<u8>,
    nicks: BTreeMap<Vec<u8>, String>,
    /// Known before the watch began, and not listed by it yet.
    unseen: BTreeSet<Vec<u8>>,
}

impl People {
    pub(super) fn new(own: Vec<u8>, mut nicks: BTreeMap<Vec<u8>, String>) -> Self {
        nicks.remove(&own);
        Self { own, nicks, unseen: BTreeSet::new() }
    }

    /// A new watch begins. It lists everybody, and says nothing of those who have left meanwhile.
    pub(super) fn begin_watch(&mut self) {
        self.unseen = self.nicks.keys().cloned().collect();
    }

    /// The lines to show for a change.
    pub(super) fn learn(&mut self, change: KeyChange) -> Vec<String> {
        let gone = match change {
            KeyChange::Put { key, .. } if key == self.own => return Vec::new(),
            KeyChange::Put { key, entry } => {
                let nick = String::from_utf8_lossy(&entry.value).into_owned();
                self.unseen.remove(&key);
                return match self.nicks.insert(key, nick.clone()) {
                    None => vec![format!("* {nick} is here")],
                    Some(before) if before != nick => vec![format!("* {before} is now {nick}")],
                    Some(_) => Vec::new(),
                };
            }
            KeyChange::Deleted { key, .. } => BTreeSet::from([key]),
            KeyChange::Listed => std::mem::take(&mut self.unseen),
        };
        gone.iter()
            .filter_map(|key| self.nicks.remove(key))
            .map(|nick| format!("* {nick} has left"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::Version;
    use roundtable_state_machine::{Entry, Kind};

    fn present(key: &str, nick: &str) -> KeyChange {
        let entry = Entry { value: nick.into(), kind: Kind::String, version: Version(1), ttl_ms: None };
        KeyChange::Put { key: key.into(), entry }
    }

    #[test]
    fn each_arrival_and_departure_is_told_once_also_across_a_broken_watch() {
        let mut people = People::new(b"0".to_vec(), BTreeMap::from([(b"1".to_vec(), "ada".to_owned())]));
        people.begin_watch();
        for known in [present("0", "me"), present("1", "ada"), KeyChange::Listed, present("1", "ada")] {
            assert!(people.learn(known).is_empty());
        }
        assert_eq!(people.learn(present("2", "bob")), ["* bob is here"]);
        assert_eq!(people.learn(present("2", "rob")), ["* bob is now rob"]);

        people.begin_watch();
        assert!(people.learn(present("2", "rob")).is_empty());
        assert_eq!(people.learn(KeyChange::Listed), ["* ada has left"]);
        let deleted = KeyChange::Deleted { key: b"2".to_vec(), version: Version(1) };
        assert_eq!(people.learn(deleted), ["* rob has left"]);
    }
}
