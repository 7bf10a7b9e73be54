//! Hides the type of an [`Rpc`], so that the client and the layers above it are compiled once for all networks.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;

use roundtable_core::access::AccessList;
use roundtable_core::id::NodeId;
use roundtable_net::future::{Boxed, boxed};
use roundtable_net::{NodeEnd, RedialState, Rpc};
use roundtable_wire::{Request, Response, RpcError};

/// An [`Rpc`] whose type is hidden. It may send requests over the links of a connection, through the queue of a local
/// node, or in the simulator.
#[derive(Clone)]
pub struct AnyRpc(Arc<dyn DynRpc>);

type RpcResult = Result<Response, RpcError>;

/// A version of [`Rpc`] with boxed futures, so that it can be a trait object.
trait DynRpc: Send + Sync {
    fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Boxed<'_, RpcResult>;
    fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> Boxed<'_, RpcResult>;
    fn linked(&self) -> Vec<NodeId>;
    fn is_linked(&self, node: NodeId) -> bool;
    fn is_sending_to(&self, node: NodeId) -> bool;
    fn home(&self) -> Option<NodeId>;
    fn access(&self) -> Option<watch::Receiver<Arc<AccessList>>>;
    fn node_end(&self) -> Option<NodeEnd>;
    fn is_revoked(&self) -> bool;
    fn runtime(&self) -> Option<Handle>;
    fn request_link(&self, node: NodeId, addresses: &[String]);
    fn redial(&self, node: NodeId, addresses: &[String]);
    fn redial_state(&self, node: NodeId) -> RedialState;
}

/// Writes the methods that return no future: each calls the method of the same name on field 0.
macro_rules! delegate {
    () => {
        fn linked(&self) -> Vec<NodeId> {
            self.0.linked()
        }

        fn is_linked(&self, node: NodeId) -> bool {
            self.0.is_linked(node)
        }

        fn is_sending_to(&self, node: NodeId) -> bool {
            self.0.is_sending_to(node)
        }

        fn home(&self) -> Option<NodeId> {
            self.0.home()
        }

        fn access(&self) -> Option<watch::Receiver<Arc<AccessList>>> {
            self.0.access()
        }

        fn node_end(&self) -> Option<NodeEnd> {
            self.0.node_end()
        }

        fn is_revoked(&self) -> bool {
            self.0.is_revoked()
        }

        fn runtime(&self) -> Option<Handle> {
            self.0.runtime()
        }

        fn request_link(&self, node: NodeId, addresses: &[String]) {
            self.0.request_link(node, addresses);
        }

        fn redial(&self, node: NodeId, addresses: &[String]) {
            self.0.redial(node, addresses);
        }

        fn redial_state(&self, node: NodeId) -> RedialState {
            self.0.redial_state(node)
        }
    };
}

/// Implements [`DynRpc`] for any [`Rpc`].
struct Boxing<R>(R);

impl<R: Rpc> DynRpc for Boxing<R> {
    fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Boxed<'_, RpcResult> {
        boxed(self.0.call(to, request, timeout))
    }

    fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> Boxed<'_, RpcResult> {
        boxed(self.0.call_with_soft_timeout(to, request, soft_timeout, limit))
    }

    delegate!();
}

impl AnyRpc {
    pub(crate) fn new(rpc: impl Rpc) -> Self {
        Self(Arc::new(Boxing(rpc)))
    }
}

impl Rpc for AnyRpc {
    fn call(&self, to: NodeId, request: Request, timeout: Duration) -> impl Future<Output = RpcResult> {
        self.0.call(to, request, timeout)
    }

    fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> impl Future<Output = RpcResult> {
        self.0.call_with_soft_timeout(to, request, soft_timeout, limit)
    }

    delegate!();
}

impl fmt::Debug for AnyRpc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyRpc").finish_non_exhaustive()
    }
}
