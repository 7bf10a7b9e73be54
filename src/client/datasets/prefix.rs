//! Lists and removes the datasets whose names have a prefix.

use std::future::ready;

use futures::TryStreamExt as _;

use super::{Dataset, is_temporary};
use crate::handle::{Error, InternalClient, Outcome};
use crate::kv::bulk::{BulkError, keep_failure};
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_state_machine::SealedDataset;

/// The datasets that are removed at once.
const REMOVALS_AT_ONCE: usize = 32;

#[doc(hidden)]
impl InternalClient<'_> {
    /// The datasets whose names begin with `prefix`, in the order of their names. This is not a snapshot.
    pub async fn datasets_with(self, prefix: &[u8]) -> Result<Vec<(Vec<u8>, SealedDataset)>, Error> {
        let listed = self.client.datasets().try_filter(|(name, _)| ready(name.starts_with(prefix)));
        let mut datasets: Vec<_> = listed.try_collect().await?;
        datasets.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(datasets)
    }

    /// Removes those datasets, except the temporary ones of sorts and jobs. Tells `progress` their number so far, and
    /// returns it.
    pub async fn remove_datasets(self, prefix: &[u8], progress: impl Fn(u64)) -> Result<u64, BulkError> {
        let listed =
            self.datasets_with(prefix).await.map_err(|cause| BulkError { done: 0, key: None, cause })?;
        let of_users = listed.into_iter().filter(|(name, sealed)| !is_temporary(name, sealed.summary.id));
        let datasets: Vec<_> = of_users.map(|(name, _)| self.client.dataset(name)).collect();
        let mut done = 0;
        for batch in datasets.chunks(REMOVALS_AT_ONCE) {
            let mut failure = None;
            for result in join_all(ALL_AT_ONCE, batch.iter().map(Dataset::remove).collect::<Vec<_>>()).await {
                match result {
                    Ok(existed) => done += u64::from(existed),
                    Err(error) => {
                        let may_be_applied = error.outcome() == Outcome::MayBeApplied;
                        keep_failure(&mut failure, error, may_be_applied);
                    }
                }
            }
            progress(done);
            if let Some(cause) = failure {
                return Err(BulkError { done, key: None, cause });
            }
        }
        Ok(done)
    }
}
