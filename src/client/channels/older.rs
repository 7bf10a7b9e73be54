//! A member before level 4. Its mailbox takes all channels, and it learns the topics only to count their subscribers.

use std::time::Duration;

use tokio::time::timeout;

use super::fetcher::{Delivery, Fetcher, WAIT, millis, too_many};
use super::rules::MAX_UNFILTERED;
use crate::handle::Error;
use crate::routing::call::unexpected;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{ChannelRequest, ChannelResponse};

/// Such a member stops counting the subscribers unless it hears of them this often.
const LISTEN_INTERVAL: Duration = Duration::from_secs(1);

impl Fetcher<'_> {
    /// Fetches until a request fails: the member may be back with a newer binary. Or until there are no topics.
    pub(super) async fn keep_older_mailbox(&self, in_touch: &mut Option<Timestamp>) {
        let kept = async {
            // The mailbox may be left from earlier: what it has is not for new subscribers.
            self.receive(Duration::ZERO, self.confirmed()).await?;
            self.report_gap(None, *in_touch);
            let receive = async {
                loop {
                    *in_touch = Some(self.client.now());
                    self.receive(WAIT, u64::MAX).await?;
                }
            };
            tokio::select! {
                failed = receive => failed,
                () = self.listen() => Ok(()),
            }
        };
        if let Err(error) = kept.await {
            self.fail(Vec::new(), error).await;
        }
    }

    fn confirmed(&self) -> u64 {
        self.topics.state().members.get(&self.node).map_or(0, |member| member.confirmed)
    }

    async fn receive(&self, wait: Duration, revision: u64) -> Result<(), Error> {
        // A member of level 4 must tell this mailbox from the one that is counted.
        let request = ChannelRequest::Receive { mailbox: !self.topics.mailbox, timeout_ms: millis(wait) };
        let (messages, count) = match self.ask(request, wait).await {
            Ok(ChannelResponse::Received { messages, lost }) => (messages, lost),
            Ok(_) => return Err(unexpected()),
            Err(Error::Overloaded) => return Err(too_many(MAX_UNFILTERED)),
            Err(error) => return Err(error),
        };
        if count > 0 {
            (self.deliver)(Delivery::Lost { topic: None, count });
        }
        for message in messages {
            (self.deliver)(Delivery::Message { revision, message });
        }
        Ok(())
    }

    /// Tells the topics until there are none. Messages come without that, so a failure holds up no subscriber.
    async fn listen(&self) {
        let mut is_first = true;
        loop {
            if is_first {
                self.topics.tell_anew(self.node);
            }
            let Some(mut changes) = self.topics.take_changes(self.node, false) else { return };
            let server = self.topics.mailbox;
            let number = self.topics.next_request();
            let request = ChannelRequest::Listen { server, number, is_first, topics: changes.topics.clone() };
            is_first = self.ask(request, Duration::ZERO).await != Ok(ChannelResponse::Noted(true));
            if is_first {
                changes.revision = self.topics.state().revision;
                changes.is_complete = true;
            }
            self.topics.note_told(self.node, &changes);
            if changes.is_complete {
                let is_idle = timeout(LISTEN_INTERVAL, self.topics.news_for(self.node)).await.is_err();
                if is_idle && self.topics.state().is_empty() {
                    return;
                }
            }
        }
    }
}
