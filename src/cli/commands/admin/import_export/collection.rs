//! Reads all elements of a large collection for a command, and explains why that has failed.

use super::writer::named;
use crate::connect::Client;
use crate::output::exit::Failure;
use roundtable_client::internal::CollectionError;
use roundtable_state_machine::Key;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::logged::Kind;

/// The entry with all its elements, which are of one version. `None`: the key was deleted meanwhile.
pub(crate) async fn whole(
    client: &Client,
    name: &[u8],
    entry: AnyEntry,
) -> Result<Option<AnyEntry>, Failure> {
    let (key, kind) = (name.into(), entry.kind);
    client.internal().whole(&key, entry, usize::MAX, false).await.map_err(|error| match error {
        CollectionError::Store(error) => error.into(),
        CollectionError::Changed | CollectionError::TooLarge => Failure::other(changed(&key, kind)),
    })
}

/// Says that a collection could not be read.
pub(super) fn changed(key: &Key, kind: Kind) -> String {
    format!("the large {} {} has changed meanwhile: use `backup`", kind.name(), named(key))
}
