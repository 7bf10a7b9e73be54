//! The Noise handshake, whose prologue follows the secret that the process has at that moment.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use futures::{AsyncRead, AsyncWrite, FutureExt as _, TryFutureExt as _};
use libp2p::core::UpgradeInfo;
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p::{PeerId, noise};

use super::large_io::{LateFlush, ReadAhead};
use crate::identity::prologue;
use roundtable_core::access::Secret;
use roundtable_core::sync::lock;

/// What both ends of a handshake must agree on. Clones share it.
#[derive(Clone)]
pub(crate) struct Prologue {
    swarm_name: String,
    /// `None`: the swarm is open.
    secret: Arc<Mutex<Option<Secret>>>,
}

impl Prologue {
    pub(crate) fn new(swarm_name: &str, secret: Option<Secret>) -> Self {
        Self { swarm_name: swarm_name.to_owned(), secret: Arc::new(Mutex::new(secret)) }
    }

    pub(crate) fn set_secret(&self, secret: Secret) {
        *lock(&self.secret) = Some(secret);
    }

    fn current(&self) -> Vec<u8> {
        prologue(&self.swarm_name, lock(&self.secret).as_ref())
    }
}

/// libp2p's handshake, which would keep one prologue for good.
#[derive(Clone)]
pub(crate) struct Noise {
    pub(crate) config: noise::Config,
    pub(crate) prologue: Prologue,
}

impl Noise {
    fn now(self) -> noise::Config {
        self.config.with_prologue(self.prologue.current())
    }
}

impl UpgradeInfo for Noise {
    type Info = <noise::Config as UpgradeInfo>::Info;
    type InfoIter = <noise::Config as UpgradeInfo>::InfoIter;

    fn protocol_info(&self) -> Self::InfoIter {
        self.config.protocol_info()
    }
}

/// The peer, and the encrypted stream to it.
type Secured<T> = (PeerId, LateFlush<noise::Output<ReadAhead<T>>>);

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> InboundConnectionUpgrade<T> for Noise {
    type Output = Secured<T>;
    type Error = noise::Error;
    type Future = BoxFuture<'static, Result<Secured<T>, noise::Error>>;

    fn upgrade_inbound(self, socket: T, info: Self::Info) -> Self::Future {
        let handshake = self.now().upgrade_inbound(ReadAhead::new(socket), info);
        handshake.map_ok(|(peer, stream)| (peer, LateFlush::new(stream))).boxed()
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> OutboundConnectionUpgrade<T> for Noise {
    type Output = Secured<T>;
    type Error = noise::Error;
    type Future = BoxFuture<'static, Result<Secured<T>, noise::Error>>;

    fn upgrade_outbound(self, socket: T, info: Self::Info) -> Self::Future {
        let handshake = self.now().upgrade_outbound(ReadAhead::new(socket), info);
        handshake.map_ok(|(peer, stream)| (peer, LateFlush::new(stream))).boxed()
    }
}
