//! The changes of a node's labels that outlast its restarts, so that a drained machine stays drained after a reboot.
//!
//! The file has the labels of the node's options at the last change, and those after it. Where they differ, the change
//! applies, until the option for that label is another one.

use serde::{Deserialize, Serialize};

use super::NodeDirectory;
use roundtable_core::codec::decode;
use roundtable_core::data_dir::FileError;
use roundtable_wire::Labels;

/// The file of [`SavedLabels`]. There is none while nothing is changed.
const FILE: &str = "saved-labels";

/// The labels of a node that saves their changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedLabels {
    /// Those of its options.
    pub(crate) given: Labels,
    /// Those that it has.
    pub(crate) present: Labels,
}

impl SavedLabels {
    pub(crate) fn is_changed(&self) -> bool {
        self.given != self.present
    }

    /// The labels that the node announces.
    pub(crate) fn announced(&self) -> Labels {
        self.present.marked_if(self.is_changed())
    }

    /// What is left of the changes at a start with these options. If the labels don't fit together, only removals are.
    fn at_start_with(&self, given: &Labels) -> Self {
        let is_changed = |name: &str| {
            self.given.get(name) != self.present.get(name) && self.given.get(name) == given.get(name)
        };
        let unchanged = || given.iter().filter(|(name, _)| !is_changed(name));
        let changed = self.present.iter().filter(|(name, _)| is_changed(name));
        let present = Labels::new(unchanged().chain(changed)).or_else(|_| Labels::new(unchanged()));
        Self { given: given.clone(), present: present.unwrap_or_default() }
    }
}

impl NodeDirectory {
    /// The labels at a start with these options. Forgets the changes that have lapsed. The node starts whatever happens.
    pub(crate) fn resume_labels(&self, given: &Labels) -> SavedLabels {
        let loaded = self.dir.load(FILE).unwrap_or_else(|error| {
            tracing::warn!(%error, "the changes of `roundtable label` are lost, so the node has the labels of its options");
            None
        });
        let Some(saved) = loaded.and_then(|bytes| decode::<SavedLabels>(&bytes).ok()) else {
            return SavedLabels { given: given.clone(), present: given.clone() };
        };
        let resumed = saved.at_start_with(given);
        if resumed != saved
            && let Err(error) = self.keep_labels(&resumed)
        {
            tracing::warn!(%error, "an earlier change of the labels may apply again at a later start");
        }
        resumed
    }

    /// Blocks for some milliseconds.
    pub(crate) fn keep_labels(&self, labels: &SavedLabels) -> Result<(), FileError> {
        self.keep_or_forget(FILE, labels.is_changed().then_some(labels))
    }
}

#[cfg(test)]
#[test]
fn a_change_lapses_only_with_the_option_for_its_label() {
    let labels = |text: &str| text.parse::<Labels>().unwrap();
    let saved =
        SavedLabels { given: labels("rack=7,role=web,tier=a"), present: labels("note=x,rack=7,tier=b") };
    let long = format!("big={}", "x".repeat(508));
    for (given, present) in [
        ("rack=7,role=web,tier=a", "note=x,rack=7,tier=b"),
        ("role=web,tier=a,zone=1", "note=x,tier=b,zone=1"),
        ("note=y,role=db", "note=y,role=db"),
        (&long, &long),
    ] {
        assert_eq!(saved.at_start_with(&labels(given)).present, labels(present), "{given}");
    }
}
