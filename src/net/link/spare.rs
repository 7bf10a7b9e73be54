//! Links on need. In a large swarm, most members are *spare*: a call dials them, and the link closes when it is unused.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::Link;
use crate::Net;
use crate::address::dialable;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

/// A link with a spare member stays for this long after its last use.
pub const UNUSED_AFTER: Duration = Duration::from_secs(10);

impl Net {
    /// Keeps no link with a member that listens on `addresses`, but dials it for a call. Holds until
    /// [`keep`](Self::keep) or [`forget`](Self::forget).
    #[doc(hidden)]
    pub fn spare(&self, node: NodeId, addresses: &[String]) {
        lock(&self.shared.book).spare(node, dialable(addresses));
    }

    /// Whether a member is linked, or would be dialled for a call.
    #[doc(hidden)]
    pub fn reaches(&self, node: NodeId) -> bool {
        self.member(node).is_some() || lock(&self.shared.book).is_spare(node)
    }

    /// Whether there is a link, and this process has not used it lately.
    #[doc(hidden)]
    pub fn is_unused(&self, node: NodeId) -> bool {
        self.link(node).is_some_and(|link| link.is_unused(UNUSED_AFTER))
    }

    /// Closes a link that this process has not used lately.
    #[doc(hidden)]
    pub fn close_if_unused(&self, node: NodeId) {
        if let Some(link) = self.link(node) {
            self.shared.registry.close_if_unused(&link, UNUSED_AFTER);
        }
    }

    /// Sets whether the present link with a member needs heartbeats even while this process doesn't use it.
    #[doc(hidden)]
    pub fn watch_link(&self, node: NodeId, is_watched: bool) {
        if let Some(link) = self.link(node) {
            link.always_watches.store(is_watched, Ordering::Relaxed);
        }
    }

    /// Dials a spare member, and waits for the link: until the dial fails, and for `limit` at most.
    pub(crate) async fn dial_spare(&self, node: NodeId, limit: Duration) -> Option<Arc<Link>> {
        if !lock(&self.shared.book).is_spare(node) {
            return None;
        }
        self.request_link(node, Vec::new());
        let linked = async {
            loop {
                let ended = self.shared.dial_ended.notified();
                let link = self.member(node);
                if link.is_some() || lock(&self.shared.book).has_failed(node, Instant::now()) {
                    return link;
                }
                ended.await;
            }
        };
        tokio::time::timeout(limit, linked).await.ok()?
    }
}
