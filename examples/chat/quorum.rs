//! A key needs a majority of its nodes, a *quorum*. If one of two users crashes, the other has none.

use std::convert::Infallible;
use std::time::Duration;

use roundtable::{Client, Error};
use tokio::time::sleep;

use crate::PATIENCE;
use crate::messages::COUNTER;
use crate::terminal::show;

/// The others replace a crashed node within this time. A request that has waited so long fails with `NoQuorum`.
pub(crate) const FAILOVER: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A client for the steps whose failure ends the chat. On a busy machine, a failover takes longer than usual.
pub(crate) fn patient(client: &Client) -> Client {
    client.with_deadline(2 * PATIENCE).with_quorum_wait(PATIENCE)
}

/// Tells the user why the chat is silent.
pub(crate) async fn report(client: &Client) -> Infallible {
    loop {
        lost(client).await;
        show("* waiting for a quorum of the users");
        regained(client).await;
        show("* the chat goes on");
    }
}

pub(crate) async fn lost(client: &Client) {
    while client.get(COUNTER).await != Err(Error::NoQuorum) {
        sleep(CHECK_INTERVAL).await;
    }
}

pub(crate) async fn regained(client: &Client) {
    while client.get(COUNTER).await.is_err() {
        sleep(CHECK_INTERVAL).await;
    }
}
