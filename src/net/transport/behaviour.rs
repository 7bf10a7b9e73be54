//! Our libp2p behaviour: on every connection, the dialer opens two substreams and the listener accepts them. They are
//! handed out as soon as both are open. No data is read here or passes through the swarm task.

#![expect(unreachable_code, reason = "libp2p's derive passes on the events of `limits`, which has none")]

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{Ready, ready};
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::transport::PortUse;
use libp2p::core::upgrade::{InboundUpgrade, OutboundUpgrade, UpgradeInfo};
use libp2p::core::{Endpoint, Multiaddr};
use libp2p::swarm::handler::{
    ConnectionEvent, DialUpgradeError, FullyNegotiatedInbound, FullyNegotiatedOutbound,
};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm, NetworkBehaviour,
    StreamUpgradeError, SubstreamProtocol, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{PeerId, Stream};

use super::arrivals::{Arrival, Arrivals, REPLACED};

/// Maximum number of connections with one peer: one, and a second one until authentication has resolved two
/// simultaneous dials.
const MAX_CONNECTIONS_PER_PEER: u32 = 2;

const SILENT: &str = "it sent nothing after the handshake";

/// All behaviours of a node. The derive generates most of the code compiled here: keep the list short.
#[derive(NetworkBehaviour)]
pub(crate) struct Behaviour {
    limits: connection_limits::Behaviour,
    channels: SubstreamBehaviour,
}

impl Behaviour {
    pub(crate) fn new(arrivals: Arc<Arrivals>, deadline: Duration) -> Self {
        // `arrivals` limits connections before their proof, and the registry limits links.
        let limits =
            ConnectionLimits::default().with_max_established_per_peer(Some(MAX_CONNECTIONS_PER_PEER));
        Self {
            limits: connection_limits::Behaviour::new(limits),
            channels: SubstreamBehaviour { arrivals, deadline, events: VecDeque::new() },
        }
    }
}

/// One of the two substreams of a connection. There are two, so that bulk data on one does not use up the window of the
/// other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Channel {
    /// Authentication, then requests, responses and heartbeats.
    Requests,
    /// One-way messages.
    Messages,
}

/// A name under which a substream is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Name {
    /// Requests.
    Leveled,
    /// The name that protocol 15 knows. With it, both ends learn that their versions differ.
    Requests,
    Messages,
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        match self {
            Self::Leveled => "/roundtable/requests/2",
            Self::Requests => "/roundtable/requests",
            Self::Messages => "/roundtable/messages",
        }
    }
}

impl Channel {
    /// Its names, the preferred one first.
    fn names(self) -> &'static [Name] {
        match self {
            Self::Requests => &[Name::Leveled, Name::Requests],
            Self::Messages => &[Name::Messages],
        }
    }
}

/// Reports for each connection, once, its two substreams or why they could not be opened.
#[derive(Debug)]
pub(crate) struct SubstreamBehaviour {
    arrivals: Arc<Arrivals>,
    deadline: Duration,
    /// At most one event per connection, whose number is limited.
    events: VecDeque<ChannelsEvent>,
}

/// The two substreams of a connection, or the error.
#[derive(Debug)]
pub(crate) struct ChannelsEvent {
    pub(crate) connection: ConnectionId,
    pub(crate) outcome: Result<Opened, NotOpened>,
}

/// Why the substreams of a connection were not opened.
#[derive(Debug)]
pub(crate) enum NotOpened {
    /// The other end speaks other protocols.
    Stranger,
    /// It was too slow, or the connection broke.
    Busy(String),
}

/// The two substreams of a connection.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) requests: Stream,
    pub(crate) messages: Stream,
    /// The connection's part of the budget until the other end has proved itself; `None`: we dialled.
    pub(crate) arrival: Option<Arrival>,
}

impl NetworkBehaviour for SubstreamBehaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = ChannelsEvent;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        from: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(Handler::new(Vec::new(), Some(self.arrivals.enter(from)), self.deadline))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(Handler::new(vec![Channel::Messages, Channel::Requests], None, self.deadline))
    }

    fn on_swarm_event(&mut self, _: FromSwarm<'_>) {}

    fn on_connection_handler_event(
        &mut self,
        _: PeerId,
        connection: ConnectionId,
        outcome: THandlerOutEvent<Self>,
    ) {
        self.events.push_back(ChannelsEvent { connection, outcome });
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        match self.events.pop_front() {
            Some(event) => Poll::Ready(ToSwarm::GenerateEvent(event)),
            None => Poll::Pending,
        }
    }
}

/// One per connection. It keeps the connection alive until the substreams are handed out. Then the connection lives as
/// long as they do: dropping them closes it.
pub(crate) struct Handler {
    to_open: Vec<Channel>,
    requests: Option<Stream>,
    messages: Option<Stream>,
    arrival: Option<Arrival>,
    failure: Option<NotOpened>,
    deadline: Pin<Box<tokio::time::Sleep>>,
    done: bool,
}

impl Handler {
    fn new(to_open: Vec<Channel>, arrival: Option<Arrival>, deadline: Duration) -> Self {
        Self {
            to_open,
            requests: None,
            messages: None,
            arrival,
            failure: None,
            deadline: Box::pin(tokio::time::sleep(deadline)),
            done: false,
        }
    }

    /// Keeps the first stream of each channel and drops any others.
    fn opened(&mut self, stream: Stream, name: Name) {
        match name {
            _ if self.done => {}
            Name::Leveled | Name::Requests => _ = self.requests.get_or_insert(stream),
            Name::Messages => _ = self.messages.get_or_insert(stream),
        }
    }
}

impl ConnectionHandler for Handler {
    type FromBehaviour = Infallible;
    type ToBehaviour = Result<Opened, NotOpened>;
    type InboundProtocol = Offer;
    type OutboundProtocol = Offer;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Offer> {
        // libp2p hashes the names of all offered protocols whenever it polls the connection.
        let channels = if self.done { &[][..] } else { &[Channel::Requests, Channel::Messages] };
        let offered = channels.iter().flat_map(|channel| channel.names()).copied().collect();
        let protocol = SubstreamProtocol::new(Offer(offered), ());
        // libp2p closes no connection while it negotiates a substream. A peer that was refused could keep the connection
        // open with these, and it counts in no budget any more.
        if self.done { protocol.with_timeout(Duration::ZERO) } else { protocol }
    }

    fn connection_keep_alive(&self) -> bool {
        !self.done
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ConnectionHandlerEvent<Offer, (), Self::ToBehaviour>> {
        if self.done {
            return Poll::Pending;
        }
        if let Some(channel) = self.to_open.pop() {
            return Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest {
                protocol: SubstreamProtocol::new(Offer(channel.names().to_vec()), ()),
            });
        }
        let outcome = match (self.requests.take(), self.messages.take()) {
            (Some(requests), Some(messages)) => {
                Ok(Opened { requests, messages, arrival: self.arrival.take() })
            }
            (requests, messages) => {
                if self.arrival.as_mut().is_some_and(|arrival| arrival.poll_replaced(cx).is_ready()) {
                    self.failure = Some(NotOpened::Busy(REPLACED.to_owned()));
                }
                if self.failure.is_none() && self.deadline.as_mut().poll(cx).is_ready() {
                    self.failure = Some(NotOpened::Busy(SILENT.to_owned()));
                }
                let Some(failure) = self.failure.take() else {
                    self.requests = requests;
                    self.messages = messages;
                    return Poll::Pending;
                };
                Err(failure)
            }
        };
        self.done = true;
        self.arrival = None;
        Poll::Ready(ConnectionHandlerEvent::NotifyBehaviour(outcome))
    }

    fn on_behaviour_event(&mut self, event: Infallible) {
        match event {}
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Offer, Offer>) {
        match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound {
                protocol: (stream, name),
                ..
            })
            | ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound {
                protocol: (stream, name),
                ..
            }) => self.opened(stream, name),
            ConnectionEvent::DialUpgradeError(DialUpgradeError { error, .. }) => {
                self.failure = Some(match error {
                    StreamUpgradeError::NegotiationFailed => NotOpened::Stranger,
                    StreamUpgradeError::Timeout => NotOpened::Busy(SILENT.to_owned()),
                    StreamUpgradeError::Io(error) => {
                        NotOpened::Busy(format!("the connection broke ({error})"))
                    }
                    StreamUpgradeError::Apply(never) => match never {},
                });
            }
            _ => {}
        }
    }
}

/// The names that a substream may get.
#[derive(Debug, Clone)]
pub(crate) struct Offer(Vec<Name>);

impl UpgradeInfo for Offer {
    type Info = Name;
    type InfoIter = Vec<Name>;

    fn protocol_info(&self) -> Self::InfoIter {
        self.0.clone()
    }
}

impl InboundUpgrade<Stream> for Offer {
    type Output = (Stream, Name);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_inbound(self, stream: Stream, name: Name) -> Self::Future {
        ready(Ok((stream, name)))
    }
}

impl OutboundUpgrade<Stream> for Offer {
    type Output = (Stream, Name);
    type Error = Infallible;
    type Future = Ready<Result<Self::Output, Infallible>>;

    fn upgrade_outbound(self, stream: Stream, name: Name) -> Self::Future {
        ready(Ok((stream, name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn substreams_do_not_keep_a_refused_connection_open() {
        let mut handler = Handler::new(Vec::new(), None, Duration::ZERO);
        assert!(handler.connection_keep_alive());
        assert!(!handler.listen_protocol().timeout().is_zero());
        let refused = std::future::poll_fn(|context| handler.poll(context)).await;
        assert!(matches!(refused, ConnectionHandlerEvent::NotifyBehaviour(Err(NotOpened::Busy(_)))));
        assert!(!handler.connection_keep_alive());
        assert!(handler.listen_protocol().timeout().is_zero());
    }
}
