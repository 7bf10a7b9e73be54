//! Warns when the data directory has been deleted under a running node.
//!
//! The node goes on writing to its open files, so nothing fails. But no restart will find them.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use roundtable_core::future::spawn_blocking;
use roundtable_core::storage::IDENTITY_FILE;

/// Time between two looks.
const INTERVAL: Duration = Duration::from_secs(60);

/// Ends after its one warning.
pub(crate) async fn warn_of_deletion(directory: PathBuf) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let identity = directory.join(IDENTITY_FILE);
        if let Ok(Ok(false)) = spawn_blocking(|| fs::exists(identity)).await {
            return tracing::warn!(
                "the data directory {} was deleted or moved. This node serves on, but a restart won't find its data. Save \
                 the swarm's keys now with `roundtable backup FILE`.",
                directory.display()
            );
        }
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn only_a_deleted_directory_gets_the_warning() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join(IDENTITY_FILE), "").unwrap();
    let mut warning = std::pin::pin!(warn_of_deletion(home.path().to_owned()));
    assert!(tokio::time::timeout(10 * INTERVAL, &mut warning).await.is_err());
    home.close().unwrap();
    assert!(tokio::time::timeout(2 * INTERVAL, warning).await.is_ok());
}
