//! Publish and subscribe: a message reaches those who listen to its channel now, wherever they are in the swarm.
//!
//! **Guarantee.** At most once, as in Redis. Those who listen get the messages of one publisher in order, as long as it
//! reaches its member. A message is lost for them if that member crashes, if they can't reach it for long, or if they take
//! too long.
//!
//! **Method.** A message stays at the member with data to which its publisher is connected. Each client that listens has
//! one *mailbox* at every member, which knows the client's [`Topics`]. A message goes only into the mailboxes
//! that want it. The client asks each member for its messages, and the answer comes as soon as there is one (`fetcher`). So
//! publishing costs one request, and nothing moves without a listener. The member of a publisher also knows how many get
//! a message.
//!
//! **Loss.** A member keeps an answer until the client has confirmed it, so a broken link loses nothing while the mailbox
//! lasts. A full mailbox drops messages of its busiest channels, and counts them. A new member keeps its first
//! messages for clients that have yet to find it, and one that ends waits until its last ones are fetched, and
//! says so. If a mailbox is gone all the same, the client knows of a *gap*: it may have missed any number. All subscribers
//! learn of it, unless the member hung up on a request that waited at an idle mailbox: an application that ends at any
//! error must survive the crash of a bystander.
//!
//! The members' side is in `node/services/channels`.

mod counts;
mod fetcher;
pub mod glob;
pub mod rules;
mod subscribers;
mod subscription;
mod topics;

pub use fetcher::Delivery;
pub use subscription::{Message, Subscription, SubscriptionBuilder};
pub use topics::Topics;

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use rand::seq::IteratorRandom as _;

use crate::handle::{Client, Error, InternalClient, KeyError};
use crate::routing::burst::unconstrained_after_yield;
use crate::routing::call::unexpected;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_state_machine::LimitError;
use roundtable_wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, Refusal, Request, Response, RpcError, SwarmView,
};

/// Longest name of a channel and its message together, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 1024 * 1024;
/// How long one node may take to accept a message. It only has to copy it.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for a link with a member, before the client dials another one.
const DIAL_PAUSE: Duration = Duration::from_millis(100);
/// Pause before a member that took no message is asked again.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

impl Client {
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
        let client = self.clone();
        let name = channel.as_ref();
        let size = name.len() + message.as_ref().len();
        let limit = MAX_MESSAGE_BYTES;
        let failed = |error| KeyError::new(name, error);
        if size > limit {
            return Err(failed(Error::Limit(LimitError::TooLarge { what: "message", size, limit })));
        }
        let [channel, message] = [name, message.as_ref()].map(Bytes::copy_from_slice);
        client.link_with_member().await.map_err(failed)?;
        client
            .internal()
            .publish_message(ChannelMessage { channel, message, sharded: false })
            .await
            .map_err(failed)
    }
}

impl Client {
    /// Waits for a link with a member that has mailboxes: the client's only node may be gone.
    async fn link_with_member(&self) -> Result<(), Error> {
        let until = self.internal().now() + self.internal().deadline();
        let mut view = self.internal().known_view().await?;
        while !view.holders().any(|member| self.internal().rpc().is_linked(member.node)) {
            if self.internal().now() >= until {
                return Err(self.unreachable());
            }
            if let Some(member) = view.holders().choose(&mut rand::rng()) {
                self.internal().rpc().request_link(member.node, &member.addresses);
            }
            tokio::time::sleep(DIAL_PAUSE).await;
            view = self.with_deadline(until.since(self.internal().now())).internal().map().await?;
        }
        Ok(())
    }

    /// The member at which this client publishes. It stays the same while it is linked, because messages on two ways may
    /// overtake each other.
    fn publishing_member(&self, view: &SwarmView) -> Option<NodeId> {
        let rpc = self.internal().rpc();
        let mut chosen = lock(&self.shared.publishes_at);
        let is_member =
            |node: &_| view.members.iter().any(|member| member.node == *node && member.holds_data());
        if !chosen.is_some_and(|node| is_member(&node) && rpc.is_linked(node)) {
            *chosen = rpc
                .linked()
                .into_iter()
                .filter(is_member)
                .min_by_key(|node| (rpc.home() != Some(*node), *node));
        }
        *chosen
    }

    /// Asks the member at which this client publishes. If that is busy, it waits rather than ask another.
    async fn ask_about_channels(&self, request: ChannelRequest) -> Result<ChannelResponse, Error> {
        let request = Request::Channels(request);
        let until = self.internal().now() + self.internal().deadline();
        self.check_rights(&request)?;
        loop {
            let view = self.internal().known_view().await?;
            let node = self.publishing_member(&view).ok_or_else(|| self.unreachable())?;
            let error = match self.internal().rpc().call(node, request.clone(), PUBLISH_TIMEOUT).await {
                Ok(Response::Channels(response)) => return Ok(response),
                Ok(Response::Refused(Refusal::BadRequest(why))) => return Err(Error::Refused(why)),
                Ok(Response::Refused(Refusal::Denied(rights))) => return Err(Error::Denied(rights)),
                Ok(Response::Refused(Refusal::Overloaded)) => Error::Overloaded,
                Ok(_) => return Err(unexpected()),
                Err(RpcError::Lost(_)) => return Err(Error::Unknown),
                Err(RpcError::NotSent(_)) => {
                    // A member that is dialled on need counts as linked, also after that dial has failed.
                    lock(&self.shared.publishes_at)
                        .take_if(|node| !self.internal().rpc().linked().contains(node));
                    self.unreachable()
                }
            };
            if self.internal().now() >= until {
                return Err(error);
            }
            tokio::time::sleep(BUSY_PAUSE).await;
            // The member may have ended meanwhile.
            Box::pin(self.with_deadline(until.since(self.internal().now())).link_with_member()).await?;
        }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Sends a message to all who listen to its channel now.
    ///
    /// # Errors
    /// If no node took it. [`Error::Unknown`]: it may have arrived.
    pub async fn publish_message(self, message: ChannelMessage) -> Result<(), Error> {
        let published = pin!(self.client.ask_about_channels(ChannelRequest::Publish(message)));
        match unconstrained_after_yield(published).await? {
            ChannelResponse::Published => Ok(()),
            ChannelResponse::TooLong => {
                Err(Error::Refused(format!("a message has at most {MAX_MESSAGE_BYTES} bytes")))
            }
            _ => Err(unexpected()),
        }
    }
}
