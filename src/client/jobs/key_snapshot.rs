//! Copies the keys of one moment into a dataset, as the input of a job.
//!
//! Tasks that read at the leaders would each see another moment, and so count a renamed key twice or not at all.

use super::JobError;
use crate::datasets::{DatasetError, DatasetWriter};
use crate::handle::{Client, Outcome};
use crate::kv::atomic_scan::{ListingError, Wanted};
use crate::report::json::readable;
use roundtable_core::dataset::{Format, MAX_RECORD_BYTES, Manifest};
use roundtable_state_machine::collection::AnyEntry;

/// The bytes of records that go to the writer at once.
const PIECE_BYTES: usize = 256 * 1024;

/// Writes a record for each key with the prefix into the dataset `name`.
pub(super) async fn copy(client: &Client, prefix: &[u8], name: &[u8]) -> Result<Manifest, JobError> {
    let dataset = client.dataset(name);
    // An earlier run of the same job may have been dropped.
    let mut writer = dataset.replace(Format::Records).await?;
    if let Err(error) = write(client, prefix, &mut writer).await {
        writer.abort().await;
        return Err(error);
    }
    writer.finish().await.map_err(not_copied)?;
    Ok(dataset.input().await?)
}

async fn write(client: &Client, prefix: &[u8], writer: &mut DatasetWriter) -> Result<(), JobError> {
    let (mut record, mut piece) = (Vec::new(), Vec::new());
    for found in client.internal().list_spooled(&Wanted::prefix(prefix)).await? {
        let (key, entry) = found?;
        let entry = AnyEntry::from(entry);
        if entry.length.is_some() {
            return Err(JobError::LargeCollection(key.name));
        }
        record.clear();
        for part in [&key.name[..], b"\t", &readable(&entry)] {
            record.extend_from_slice(part);
        }
        let start = piece.len();
        Format::Records.append(&mut piece, &record);
        if piece.len() - start > MAX_RECORD_BYTES {
            return Err(JobError::Snapshot(format!(
                "the {} `{}` is too large for a record. Choose a prefix without it",
                entry.kind.name(),
                key.name.escape_ascii()
            )));
        }
        if piece.len() >= PIECE_BYTES {
            writer.write(&piece).await.map_err(not_copied)?;
            piece.clear();
        }
    }
    writer.write(&piece).await.map_err(not_copied)
}

/// A full disk or an unknown outcome here must not pass for one of the job's output.
fn not_copied(error: DatasetError) -> JobError {
    match error {
        DatasetError::Store(error) if error.outcome() == Outcome::NotApplied => error.into(),
        error => JobError::Snapshot(error.to_string()),
    }
}

impl From<ListingError> for JobError {
    fn from(error: ListingError) -> Self {
        match error {
            ListingError::Scan(crate::ScanError::Store(error)) => error.into(),
            ListingError::Scan(error) => Self::Scan(error),
            ListingError::File(error) => {
                Self::Snapshot(format!("the temporary directory can't keep them: {error}"))
            }
        }
    }
}
