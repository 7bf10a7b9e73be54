//! Lets work within a node's process finish while the node still serves.

use tokio::sync::watch;

/// The orderly end of a node, as its own clients see it. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct NodeEnd {
    has_begun: watch::Sender<bool>,
    is_over: watch::Sender<bool>,
}

impl NodeEnd {
    /// Runs work that the node waits for before it ends.
    pub async fn delay<T>(&self, work: impl Future<Output = T>) -> T {
        let _awaited = self.has_begun.subscribe();
        work.await
    }

    /// Announces the end, and waits for all work that [delays](Self::delay) it.
    pub async fn begin(&self) {
        self.has_begun.send_replace(true);
        self.has_begun.closed().await;
    }

    /// Waits until the end is announced.
    pub async fn begun(&self) {
        drop(self.has_begun.subscribe().wait_for(|has_begun| *has_begun).await);
    }

    /// Notes that the node has ended.
    pub fn finish(&self) {
        self.is_over.send_replace(true);
    }

    /// Waits until the node has ended.
    pub async fn finished(&self) {
        drop(self.is_over.subscribe().wait_for(|is_over| *is_over).await);
    }
}
