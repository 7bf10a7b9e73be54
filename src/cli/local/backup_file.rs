//! Opens a backup for a command that reads it without a swarm.

use std::path::Path;

use tokio::fs::File;

use crate::output::exit::Failure;
use crate::output::progress::copying;
use roundtable_client::FileError;
use roundtable_client::backup::BackupReader;

pub(crate) async fn open(path: &Path) -> Result<File, Failure> {
    if path == Path::new("-") || path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir()) {
        return Err(Failure::other("a backup is read more than once: save it to a file first"));
    }
    File::open(path).await.map_err(|error| unreadable(path, &error.into()))
}

/// Reads the whole file once, to check it.
pub(crate) async fn verified(file: &mut File) -> Result<BackupReader<'_, File>, FileError> {
    let bar = copying(Some(file.metadata().await?.len()));
    let mut reader = BackupReader::begin(file).await?;
    reader.verify(|bytes| bar.set_position(bytes)).await?;
    Ok(reader)
}

pub(crate) fn unreadable(path: &Path, error: &FileError) -> Failure {
    Failure::other(format!("{}: {error}", path.display()))
}
