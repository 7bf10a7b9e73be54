//! Reads keys of any kind, for the command line and HTTP. The public methods refuse what an [`Entry`](super::Entry)
//! cannot hold.

use futures::TryStreamExt;
use futures::stream::{BoxStream, StreamExt};

use super::{Client, Error, KeyChange};
use crate::id::Version;
use crate::state_machine::collection::AnyEntry;

/// A [`KeyChange`] of a key of any kind.
pub(crate) enum AnyChange {
    Put { key: Vec<u8>, entry: AnyEntry },
    Deleted { key: Vec<u8>, version: Version },
    Listed,
}

impl Client {
    /// A clone that passes on envelopes. Its caller must convert each entry to an [`AnyEntry`].
    pub(crate) fn of_all_kinds(&self) -> Self {
        self.with(|options| options.takes_envelopes = true)
    }

    pub(crate) async fn get_any(&self, key: &[u8]) -> Result<Option<AnyEntry>, Error> {
        Ok(self.of_all_kinds().get(key).await?.map(AnyEntry::from))
    }

    pub(crate) async fn wait_for_any(
        &self,
        key: &[u8],
        seen: Option<Version>,
    ) -> Result<Option<AnyEntry>, Error> {
        Ok(self.of_all_kinds().wait_for_change(key, seen).await?.map(AnyEntry::from))
    }

    pub(crate) fn scan_any(
        &self,
        prefix: &[u8],
        after: &[u8],
    ) -> BoxStream<'static, Result<(Vec<u8>, AnyEntry), Error>> {
        self.of_all_kinds().scan_after(prefix, after).map_ok(|(key, entry)| (key, entry.into())).boxed()
    }

    /// Watches the keys with a prefix, or only the key that `is_key`.
    pub(crate) fn watch_any(
        &self,
        prefix: Vec<u8>,
        is_key: bool,
    ) -> BoxStream<'static, Result<AnyChange, Error>> {
        let convert = |change| match change {
            KeyChange::Put { key, entry } => AnyChange::Put { key, entry: entry.into() },
            KeyChange::Deleted { key, version } => AnyChange::Deleted { key, version },
            KeyChange::Listed => AnyChange::Listed,
        };
        super::watch::changes(self.of_all_kinds(), prefix, is_key).map_ok(convert).boxed()
    }
}
