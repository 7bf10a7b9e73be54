//! Messages between clients. A publisher sends its next message when the subscriber has its last one, as in
//! `roundtable bench`. So no peer gains by queueing or dropping messages.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::load::{Client, Op, Step};

/// What publishers do, and how many of them.
pub(crate) const LOADS: [(Op, usize); 4] =
    [(Op::OneChannel, 1), (Op::ManyChannels, 1), (Op::OneChannel, 64), (Op::ManyChannels, 64)];
/// Clients that send requests.
pub(crate) const CALLERS: usize = 64;
/// Clients that answer them.
pub(crate) const RESPONDERS: usize = 3;
/// A message that takes longer is lost.
const ARRIVES_WITHIN: Duration = Duration::from_secs(5);

/// Tells each publisher when the subscriber has its message. A message begins with the number of its publisher.
#[derive(Debug, Clone)]
pub(crate) struct Arrivals(Arc<[Notify]>);

impl Arrivals {
    /// Makes publishers of these clients.
    pub(crate) fn of<C>(clients: Vec<C>) -> (Self, Vec<Publisher<C>>) {
        let arrivals = Self(clients.iter().map(|_| Notify::new()).collect());
        let publisher = |(number, client)| Publisher { client, number, arrivals: arrivals.clone() };
        let publishers = clients.into_iter().enumerate().map(publisher).collect();
        (arrivals, publishers)
    }

    /// The subscriber has this message.
    pub(crate) fn note(&self, message: &[u8]) {
        if let Some(publisher) = message.first_chunk().and_then(|it| self.0.get(usize::from_be_bytes(*it))) {
            publisher.notify_one();
        }
    }
}

/// A client that waits for the arrival of each message.
pub(crate) struct Publisher<C> {
    client: C,
    number: usize,
    arrivals: Arrivals,
}

impl<C: Client> Client for Publisher<C> {
    async fn step(&mut self, step: Step<'_>) -> Result<()> {
        let Step::Publish { channel, message } = step else { bail!("a publisher only publishes") };
        let message = &[&self.number.to_be_bytes(), &message[size_of::<usize>()..]].concat();
        self.client.step(Step::Publish { channel, message }).await?;
        timeout(ARRIVES_WITHIN, self.arrivals.0[self.number].notified()).await.context("a message was lost")
    }
}
