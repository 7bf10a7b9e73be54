//! Changes the labels of a node that saves such changes in its data directory.

use super::Runtime;
use crate::data::SavedLabels;
use roundtable_core::time::Timestamp;
use roundtable_wire::{ChangeLabels, LabelError, Labels, Member as _, NodeResponse, Refusal, Response};

impl Runtime {
    /// Makes the node save the changes of its labels.
    pub(crate) fn saving_labels(mut self, labels: Option<SavedLabels>) -> Self {
        self.labels = labels;
        self
    }

    pub(super) fn change_labels(&mut self, change: &ChangeLabels, now: Timestamp) -> Response {
        let changed = match self.labels.clone() {
            Some(before) => self.change_and_save(&before, change, now),
            None => self.protocol.change_labels(change, now),
        };
        changed.map_or_else(Response::Refused, |labels| Response::Node(NodeResponse::ChangeLabels(labels)))
    }

    /// A machine with a full disk must still be drained, so a change that can't be saved applies without its mark. It
    /// is refused only if the next start would bring back an earlier change.
    fn change_and_save(
        &mut self,
        before: &SavedLabels,
        change: &ChangeLabels,
        now: Timestamp,
    ) -> Result<Labels, Refusal> {
        if *change == ChangeLabels::default() {
            return self.protocol.change_labels(change, now);
        }
        let resets = change.unset.iter().any(|name| name == Labels::SAVED_MARK);
        let present = change.applied_to(if resets { &before.given } else { &before.present })?;
        let after = SavedLabels { present: present.marked_if(false), given: before.given.clone() };
        if after.is_changed() && !after.announced().is_marked() {
            return Err(Refusal::BadRequest(LabelError::TooLong.to_string()));
        }
        let was_saved = self.protocol.change_labels(&ChangeLabels::default(), now)?.is_marked();
        let mut announced = self.announce_labels(after.announced(), now)?;
        if let Some(Err(error)) = self.data.as_ref().map(|data| data.keep_labels(&after)) {
            if was_saved {
                self.announce_labels(before.announced(), now)?;
                return Err(Refusal::BadRequest(format!(
                    "the labels are unchanged, because they can't be saved: {error}"
                )));
            }
            tracing::warn!(%error, "the change of the labels is not saved, so it lasts only until the node stops");
            announced = self.announce_labels(after.present.clone(), now)?;
        }
        self.labels = Some(after);
        Ok(announced)
    }

    /// Replaces all labels.
    fn announce_labels(&mut self, set: Labels, now: Timestamp) -> Result<Labels, Refusal> {
        let old = self.protocol.change_labels(&ChangeLabels::default(), now)?;
        let unset = old.iter().map(|(name, _)| name.to_owned()).collect();
        self.protocol.change_labels(&ChangeLabels { set, unset }, now)
    }
}
