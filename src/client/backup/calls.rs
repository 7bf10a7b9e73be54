//! The methods of [`Client`] for backups. Each handles the partitions first, and then the datasets and scripts.

use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite};

use super::datasets::{Copied, copy, copy_one, is_script, restore};
use super::fetch::fetch_keys;
use super::restore::{end_restore, restore_keys};
use super::stale::fetch_copies;
use super::{
    BackupError, BackupProgress, BackupReader, BackupSummary, RestoreError, RestoreMode, RestoreProgress,
    RestoreSummary, TimeOff,
};
use crate::datasets::folder_of;
use crate::handle::{Client, Error, InternalClient};

/// # For operators
impl Client {
    /// Writes all keys of the swarm to a file or another writer, with their remaining time to live and their fencing
    /// tokens, then its datasets and scripts. It has what verifies the tickets of clients, but no secret, and no locks.
    ///
    /// The backup has the keys as they were at one moment during the call (but see [`BackupSummary::one_moment`]).
    /// Writers continue meanwhile, except for about two round trips. The data is written as it arrives.
    /// The output is complete only if this succeeds. The deadline applies to each step.
    ///
    /// # Errors
    /// If a partition could not be read, or the file could not be written. Discard the output then.
    pub async fn backup<W: AsyncWrite + Unpin + Send>(
        &self,
        file: &mut W,
        progress: impl FnMut(BackupProgress) + Send,
    ) -> Result<BackupSummary, BackupError> {
        back_up(self, file, true, progress).await
    }

    /// [`Client::backup`] without datasets. Scripts are included.
    ///
    /// # Errors
    /// As [`Client::backup`].
    pub async fn backup_without_datasets<W: AsyncWrite + Unpin + Send>(
        &self,
        file: &mut W,
        progress: impl FnMut(BackupProgress) + Send,
    ) -> Result<BackupSummary, BackupError> {
        back_up(self, file, false, progress).await
    }

    /// [`Client::backup`] for a swarm without a quorum: saves the freshest copy of each partition that can be reached.
    /// It may lack acknowledged writes, and hold half of a transaction. Check [`BackupSummary::missing`] too.
    /// Datasets that cannot be read are left out.
    ///
    /// # Errors
    /// If no copy is found, a node fails meanwhile, or the file could not be written. Discard the output then.
    pub async fn backup_stale<W: AsyncWrite + Unpin + Send>(
        &self,
        file: &mut W,
        with_datasets: bool,
        mut progress: impl FnMut(BackupProgress) + Send,
    ) -> Result<BackupSummary, BackupError> {
        let client = self.stale();
        let (mut writer, summary, mut names) = fetch_copies(&client, file, &mut progress).await?;
        names.retain(|name| folder_of(name).is_none());
        let BackupSummary { partitions, keys, .. } = summary;
        let mut written = |bytes| progress(BackupProgress { partitions, of: partitions, keys, bytes });
        let mut copied = Copied::default();
        for name in &names {
            if with_datasets || is_script(name) {
                match copy_one(&client.dataset(name.clone()), &mut writer, &mut written).await {
                    Ok(()) => copied.count(name),
                    Err(BackupError::Dataset { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        let Copied { datasets, scripts, .. } = copied;
        let left_out = names.len() as u64 - datasets - scripts;
        Ok(BackupSummary { bytes: writer.end().await?, datasets, scripts, left_out, ..summary })
    }

    /// Restores the output of [`Client::backup`] into this swarm, which must be empty but for scripts, and may have another number of
    /// partitions. Verifies the whole file before it changes anything.
    ///
    /// Versions and fencing tokens continue above all that the other swarm has issued. Locks wait for the longest lease in
    /// the backup, and at least for the default one: see [`Client::skip_lock_delay`].
    ///
    /// The time since the backup counts against each time to live, by this machine's wall clock, unless the client
    /// is [ignoring it](Client::ignoring_time_off).
    ///
    /// Keys that another client writes during the restore keep that client's value. After an
    /// interruption, any client can restore the same file again: it resumes, and does not undo changes or deletes made
    /// since. The deadline applies to each step.
    ///
    /// A swarm with the name and the secret of the swarm that made the backup is refused, because it could get that swarm's
    /// clients. For a drill, use `roundtable sandbox --restore`. To replace a swarm that is lost, use [`Client::take_over`].
    ///
    /// # Errors
    /// Each says what the swarm then holds.
    pub async fn restore<F: AsyncRead + AsyncSeek + Unpin + Send>(
        &self,
        file: &mut F,
        progress: impl FnMut(RestoreProgress) + Send,
    ) -> Result<RestoreSummary, RestoreError> {
        let mode = RestoreMode::Stranger { is_secret_given: false };
        self.internal()
            .restore_as(file, mode, TimeOff::ignored_if(self.options.ignores_time_off), progress)
            .await
    }

    /// A clone whose [`restore`](Client::restore) and [`take_over`](Client::take_over) give each key the time to live that it
    /// had in the backup, as `roundtable restore --ignore-time-off` does. Use it if a clock was wrong.
    #[must_use]
    pub fn ignoring_time_off(&self) -> Self {
        let mut client = self.clone();
        client.options.ignores_time_off = true;
        client
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    pub async fn restore_as<F: AsyncRead + AsyncSeek + Unpin + Send>(
        self,
        file: &mut F,
        mode: RestoreMode,
        time_off: TimeOff,
        progress: impl FnMut(RestoreProgress) + Send,
    ) -> Result<RestoreSummary, RestoreError> {
        let mut reader = BackupReader::begin(file).await?;
        let client = &match self.map().await {
            // This restore may be the one that the client waits for.
            Err(Error::OtherSwarm) => self.client.for_any_swarm(),
            map => map.map(|_| self.client.clone())?,
        };
        let summary = restore_keys(client, &mut reader, mode, time_off, progress).await?;
        let keys = summary.keys;
        let of = summary.keys;
        let interrupted = |error| RestoreError::Interrupted { keys, of, error: Box::new(error) };
        let Copied { datasets, scripts, left_out } =
            restore(client, &mut reader).await.map_err(interrupted)?;
        end_restore(client, &reader.original()).await.map_err(interrupted)?;
        Ok(RestoreSummary { datasets, scripts, datasets_kept: left_out, ..summary })
    }
}

async fn back_up<W: AsyncWrite + Unpin + Send>(
    client: &Client,
    file: &mut W,
    with_datasets: bool,
    mut progress: impl FnMut(BackupProgress) + Send,
) -> Result<BackupSummary, BackupError> {
    let (mut writer, summary) = fetch_keys(client, file, &mut progress).await?;
    let BackupSummary { partitions, keys, .. } = summary;
    let wants = |is_script| is_script || with_datasets;
    let written = |bytes| progress(BackupProgress { partitions, of: partitions, keys, bytes });
    let Copied { datasets, scripts, left_out } = copy(client, &mut writer, wants, written).await?;
    Ok(BackupSummary { bytes: writer.end().await?, datasets, scripts, left_out, ..summary })
}
