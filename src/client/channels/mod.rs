//! Publish and subscribe: a message reaches those who listen to its channel now, wherever they are in the swarm.
//!
//! **Guarantee.** At most once, as in Redis. Those who listen get the messages of one publisher in order. A message is lost
//! for them if its node crashes, if they can't reach it for long, or if they take too long.
//!
//! **Method.** A message stays at the member with data to which its publisher is connected. Each client that listens has
//! one *mailbox* at every member ([`Mailboxes`]), which knows the client's [`Topics`]. A message goes only into the mailboxes
//! that want it. The client asks each member for its messages, and the answer comes as soon as there is one (`fetcher`). So
//! publishing costs one request, and nothing moves without a listener. The member of a publisher also knows how many get
//! a message.
//!
//! **Loss.** A member keeps an answer until the client has confirmed it, so a broken link loses nothing while the mailbox
//! lasts. A full mailbox drops messages of its busiest channels, and counts them (`backlog`). If a mailbox is gone or new,
//! the client knows of a *gap*: it may have missed any number.

mod backlog;
mod counts;
mod fetcher;
pub mod glob;
mod index;
mod mailboxes;
mod older;
mod subscribers;
mod subscription;
#[cfg(test)]
mod tests;
mod topics;

pub use fetcher::Delivery;
pub use mailboxes::Mailboxes;
pub use subscription::{Message, Subscription, SubscriptionBuilder};
pub use topics::Topics;

use std::time::Duration;

use bytes::Bytes;
use rand::seq::IteratorRandom as _;

use crate::client::{Client, Error, KeyError, unexpected};
use roundtable_core::state_machine::LimitError;
use roundtable_core::wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, Refusal, Request, Response, Rpc, RpcError,
};

/// Longest name of a channel and its message together, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 1024 * 1024;
/// How long one node may take to accept a message. It only has to copy it.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for a link with a member, before the client dials another one.
const DIAL_PAUSE: Duration = Duration::from_millis(100);

impl<R: Rpc> Client<R> {
    /// Sends a message to all current [subscribers](Client::subscribe) of a channel, Redis clients too. Each gets it at
    /// most once, and nothing is stored. If you cancel the future, the message may still be sent.
    ///
    /// # Errors
    /// If no node took the message, or it has more than 1 MiB. [`KeyError::outcome`] says whether it may have been sent.
    pub async fn publish(
        &self,
        channel: impl AsRef<[u8]>,
        message: impl AsRef<[u8]>,
    ) -> Result<(), KeyError> {
        let (client, name) = (self.erased(), channel.as_ref());
        let (size, limit) = (name.len() + message.as_ref().len(), MAX_MESSAGE_BYTES);
        let failed = |error| KeyError::new(name, error);
        if size > limit {
            return Err(failed(Error::Limit(LimitError::TooLarge { what: "message", size, limit })));
        }
        let [channel, message] = [name, message.as_ref()].map(Bytes::copy_from_slice);
        client.link_with_member().await.map_err(failed)?;
        client.publish_message(ChannelMessage { channel, message, sharded: false }).await.map_err(failed)
    }
}

impl Client {
    /// Waits for a link with a member that has mailboxes: the client's only node may be gone.
    async fn link_with_member(&self) -> Result<(), Error> {
        let until = self.now() + self.deadline();
        let mut view = self.known_view().await?;
        while !view.holders().any(|member| self.rpc().is_linked(member.node)) {
            if self.now() >= until {
                return Err(self.unreachable());
            }
            if let Some(member) = view.holders().choose(&mut rand::rng()) {
                self.rpc().request_link(member.node, &member.addresses);
            }
            tokio::time::sleep(DIAL_PAUSE).await;
            view = self.with_deadline(until.since(self.now())).map().await?;
        }
        Ok(())
    }

    /// Sends a message to all who listen to its channel now.
    ///
    /// # Errors
    /// If no node took it. [`Error::Unknown`]: it may have arrived.
    #[doc(hidden)]
    pub async fn publish_message(&self, message: ChannelMessage) -> Result<(), Error> {
        match self.ask_about_channels(ChannelRequest::Publish(message)).await? {
            ChannelResponse::Published => Ok(()),
            ChannelResponse::TooLong => {
                Err(Error::Refused(format!("a message has at most {MAX_MESSAGE_BYTES} bytes")))
            }
            _ => Err(unexpected()),
        }
    }

    /// Asks the member at which this client publishes.
    async fn ask_about_channels(&self, request: ChannelRequest) -> Result<ChannelResponse, Error> {
        let view = self.known_view().await?;
        let rpc = self.rpc();
        let is_member =
            |node: &_| view.members.iter().any(|member| member.node == *node && member.holds_data());
        // Always the same one, if possible: messages on two ways may overtake each other.
        let mut nodes: Vec<_> = rpc.linked().into_iter().filter(is_member).collect();
        nodes.sort_unstable_by_key(|node| (rpc.home() != Some(*node), *node));
        for node in nodes {
            let request = Request::Channels(request.clone());
            self.check_rights(&request)?;
            match rpc.call(node, request, PUBLISH_TIMEOUT).await {
                Ok(Response::Channels(response)) => return Ok(response),
                Ok(Response::Refused(Refusal::BadRequest(why))) => return Err(Error::Refused(why)),
                Ok(Response::Refused(Refusal::Unfinished)) => return Err(Error::Unfinished),
                Ok(Response::Refused(Refusal::Overloaded)) | Err(RpcError::NotSent(_)) => {}
                Ok(Response::Refused(Refusal::Denied(rights))) => return Err(Error::Denied(rights)),
                Ok(_) => return Err(unexpected()),
                Err(RpcError::Lost(_)) => return Err(Error::Unknown),
            }
        }
        Err(self.unreachable())
    }
}
