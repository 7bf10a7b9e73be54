//! The access list of this process: it decides about new connections, and ends links that it no longer allows.

use std::fmt;
use std::sync::{Arc, Mutex};

use tokio::sync::watch;

use crate::transport::noise::Prologue;
use crate::{Net, NetConfig, NetState};
use roundtable_core::access::{AccessList, Secret};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

/// Stands in for the secret of an open swarm. There, authentication only proves that both ends speak this protocol.
const OPEN: Secret = Secret::from_bytes([0; 32]);
/// Why a link ends.
const SHUT_OUT: &str = "its ticket or secret is no longer valid";

/// Where a client looks up the secret before each connection, so that it follows a rotation.
pub trait SecretSource: fmt::Debug + Send + Sync {
    /// The secret to show this node; `None`: that of the configuration.
    fn secret_for(&self, node: NodeId) -> Option<Secret>;
}

pub(crate) struct Access {
    pub(crate) list: watch::Sender<Arc<AccessList>>,
    is_open: bool,
    pub(crate) prologue: Prologue,
    source: Mutex<Option<Arc<dyn SecretSource>>>,
}

impl Access {
    pub(crate) fn new(config: &NetConfig) -> Self {
        let blank = || AccessList::new(config.secret.clone().unwrap_or(OPEN));
        Self {
            list: watch::Sender::new(Arc::new(config.access.clone().unwrap_or_else(blank))),
            is_open: config.secret.is_none(),
            prologue: Prologue::new(&config.swarm_name, config.secret.clone()),
            source: Mutex::new(config.secret_source.clone()),
        }
    }

    /// The list by which to accept a node.
    pub(crate) fn towards(&self, node: NodeId) -> Arc<AccessList> {
        let source = lock(&self.source).clone();
        match source.and_then(|source| source.secret_for(node)) {
            Some(secret) => Arc::new(AccessList::new(secret)),
            None => Arc::clone(&self.list.borrow()),
        }
    }
}

impl Net {
    /// The access list and its changes; `None`: the swarm is open.
    #[doc(hidden)]
    pub fn watch_access(&self) -> Option<watch::Receiver<Arc<AccessList>>> {
        (!self.shared.access.is_open).then(|| self.shared.access.list.subscribe())
    }

    /// `None`: the swarm is open.
    #[doc(hidden)]
    pub fn access_list(&self) -> Option<Arc<AccessList>> {
        self.watch_access().map(|list| Arc::clone(&list.borrow()))
    }

    /// `None`: the swarm is open.
    #[doc(hidden)]
    pub fn secret(&self) -> Option<Secret> {
        self.access_list().map(|list| list.secret().clone())
    }

    /// Whether it takes its secret from a node of this machine, and so follows a rotation.
    #[doc(hidden)]
    pub fn has_secret_source(&self) -> bool {
        lock(&self.shared.access.source).is_some()
    }

    /// Replaces the access list. The links that it does not allow are cut before any task can read it, so they never
    /// carry a new secret. The link with `still_answered` carries answers until
    /// [`close_if_shut_out`](Self::close_if_shut_out).
    #[doc(hidden)]
    pub fn set_access(&self, new: AccessList, still_answered: Option<NodeId>) {
        let NetState { access, registry, .. } = &*self.shared;
        access.list.send_modify(|list| {
            for link in registry.links() {
                match link.peer.rights(&new) {
                    Ok(_) => {}
                    Err(_) if Some(link.node) == still_answered => link.refuse_requests(),
                    Err(_) => link.cut(SHUT_OUT),
                }
            }
            *list = Arc::new(new);
        });
    }

    /// Takes the secret of another swarm, and cuts all links. Only for a process that has never been in a swarm.
    ///
    /// # Panics
    /// If it began without a secret.
    #[doc(hidden)]
    pub fn replace_secret(&self, secret: Secret, source: Option<Arc<dyn SecretSource>>) {
        let NetState { access, registry, .. } = &*self.shared;
        assert!(!access.is_open, "an open process has no secret to replace");
        *lock(&access.source) = source;
        access.prologue.set_secret(secret.clone());
        access.list.send_modify(|list| {
            registry.links().into_iter().for_each(|link| link.cut(SHUT_OUT));
            *list = Arc::new(AccessList::new(secret));
        });
    }

    /// Closes the link with a node after writing its queue, unless the access list allows it.
    #[doc(hidden)]
    pub fn close_if_shut_out(&self, node: NodeId) {
        if let Some(link) = self.link(node)
            && link.peer.rights(&self.shared.access.list.borrow()).is_err()
        {
            link.close(SHUT_OUT);
        }
    }
}
