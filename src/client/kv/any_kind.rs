//! Reads keys of any kind. The methods that return an [`Entry`] refuse, or pass over, what that cannot hold.

use futures::TryStreamExt;
use futures::stream::{BoxStream, StreamExt};

use super::listing::{ListOptions, sorted};
use super::watch::{KeyChange, Watcher};
use crate::handle::{Client, Error, InternalClient};
use roundtable_core::id::Version;
use roundtable_state_machine::Entry;
use roundtable_state_machine::collection::AnyEntry;

/// A [`KeyChange`] of a key of any kind.
#[derive(Debug)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum AnyChange {
    /// The key has this entry now.
    Put { key: Vec<u8>, entry: AnyEntry },
    /// The key was deleted with this version.
    Deleted { key: Vec<u8>, version: Version },
    /// The same as [`KeyChange::Listed`].
    Listed,
}

impl From<KeyChange> for AnyChange {
    fn from(change: KeyChange) -> Self {
        match change {
            KeyChange::Put { key, entry } => Self::Put { key, entry: entry.into() },
            KeyChange::Deleted { key, version } => Self::Deleted { key, version },
            KeyChange::Listed => Self::Listed,
        }
    }
}

impl Client {
    pub(crate) fn can_show(&self, entry: &Entry) -> bool {
        self.options.takes_envelopes || !entry.is_envelope()
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// A clone that passes on envelopes. Its caller must convert each entry to an [`AnyEntry`].
    #[must_use]
    pub fn of_all_kinds(self) -> Client {
        self.client.with(|options| options.takes_envelopes = true)
    }

    pub async fn get_any(self, key: &[u8]) -> Result<Option<AnyEntry>, Error> {
        Ok(self.of_all_kinds().get(key).await?.map(AnyEntry::from))
    }

    /// [`Client::scan`] of all kinds, for a caller that says what it wants.
    pub fn list_keys(
        self,
        prefix: &[u8],
        options: ListOptions,
    ) -> BoxStream<'static, Result<(Vec<u8>, AnyEntry), Error>> {
        sorted(self.of_all_kinds(), prefix.to_vec(), options)
            .map_ok(|(key, entry)| (key, entry.into()))
            .boxed()
    }

    /// Watches the keys with a prefix, or only the key that `is_key`.
    pub fn watch_any(self, prefix: Vec<u8>, is_key: bool) -> BoxStream<'static, Result<AnyChange, Error>> {
        Watcher::new(self.of_all_kinds(), prefix, is_key).into_any_changes()
    }
}
