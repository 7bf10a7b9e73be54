//! A restore that replaces the original of its backup, after connections to that swarm have shown that it doesn't serve.

use std::time::Duration;

use futures::FutureExt as _;
use futures::stream::{self, StreamExt as _};
use tokio::io::{AsyncRead, AsyncSeek};
use tokio::time::timeout;

use super::Connection;
use super::follow::{SEARCH_LIMIT, members};
use crate::backup::{
    MAX_ADDRESSES, Original, RestoreError, RestoreMode, RestoreProgress, RestoreSummary, TimeOff,
};
use crate::handle::Client;
use roundtable_net::{Ticket, nearby};

/// How long a member of the original has to take a connection, and then to serve a read.
const RESPONSE_LIMIT: Duration = Duration::from_secs(2);

/// # Replacing a lost swarm
impl Client {
    /// [`Client::restore`] into a swarm that replaces the swarm of the backup, and may have its name and secret. The clients
    /// of that swarm then follow this one.
    ///
    /// # Errors
    /// As [`Client::restore`], and if the swarm of the backup responds with a quorum.
    pub async fn take_over<F: AsyncRead + AsyncSeek + Unpin + Send>(
        &self,
        file: &mut F,
        progress: impl FnMut(RestoreProgress) + Send,
    ) -> Result<RestoreSummary, RestoreError> {
        let time_off = TimeOff::ignored_if(self.options.ignores_time_off);
        self.internal().restore_as(file, RestoreMode::take_over(), time_off, progress).await
    }
}

impl RestoreMode {
    /// The mode of [`Client::take_over`].
    pub fn take_over() -> Self {
        Self::TakeOver(|original, target, on_network| serves(original, target, on_network).boxed())
    }
}

/// Whether a member of the original responds with a quorum, at an address in the backup or to multicast.
async fn serves(original: &Original, target: &Ticket, on_network: bool) -> bool {
    let found = stream::iter(on_network.then(nearby).and_then(Result::ok)).flatten();
    let addresses = stream::iter(original.addresses()).chain(found);
    let members =
        members(addresses, target.name.clone(), original.swarm).take_until(tokio::time::sleep(SEARCH_LIMIT));
    let checks = members.map(|address| {
        let ticket = Ticket { swarm: None, addresses: vec![address], ..target.clone() };
        async move { timeout(2 * RESPONSE_LIMIT, has_quorum(ticket)).await == Ok(Some(true)) }
    });
    checks.buffer_unordered(MAX_ADDRESSES).boxed().any(std::future::ready).await
}

/// Whether the node of a ticket is in a swarm that serves. `None`: it doesn't let this process in, or doesn't respond.
async fn has_quorum(ticket: Ticket) -> Option<bool> {
    let connection =
        Connection::builder().join([ticket.to_string()]).timeout(RESPONSE_LIMIT).connect().await.ok()?;
    let client = connection.client().with_deadline(RESPONSE_LIMIT);
    // A view may be older than a crash, and a read concerns only one partition.
    let is_whole = !client.view().await.ok()?.is_cut_off(|_| false);
    Some(is_whole && client.get("any key").await.is_ok())
}
