//! Sends writes to a node only as fast as it answers them: see [`roundtable_core::overload`].
//!
//! The others wait in this process. There they use no link, other callers can overtake them, and they are certainly not
//! applied. A node queues what it forwards in the same way. Each connection of a port has its own turns here; at the
//! leader, a port is one client. Waits for a change count apart from work, on links and in nodes.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::handle::Clock;
use roundtable_core::id::NodeId;
use roundtable_core::overload::{Demand, Pass, Place, QueueLimits, WriteEnd, WriteQueue};
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{Response, RpcError};

/// How long a write that was sent should wait for others. It exceeds the target of a node, so that the node doesn't run dry,
/// and is far below the time after which the node refuses.
const TARGET: Duration = Duration::from_millis(250);
/// The most writes under way at one node: three quarters of the requests that a link takes.
const MAX_WRITES: usize = 3072;
/// With so many queues, a new one replaces those that are idle.
const MAX_IDLE_QUEUES: usize = 256;

type Queue = WriteQueue<oneshot::Sender<Pass>>;

/// The writes of one sender, by the node that they go to.
#[doc(hidden)]
pub struct SendWindows {
    queues: Mutex<VecMap<NodeId, Queue>>,
    limits: QueueLimits,
    clock: Clock,
    /// Is called for each write that is refused here.
    pub(crate) on_refusal: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

/// A write's claim to a window: it waits, or may be sent. Dropping it lets the next write go.
#[doc(hidden)]
#[derive(Debug)]
pub struct SendPermit<'a> {
    windows: &'a SendWindows,
    to: NodeId,
    waiting: Option<(Place, oneshot::Receiver<Pass>)>,
    pass: Option<Pass>,
    end: WriteEnd,
}

impl SendWindows {
    /// If more than `waiting_bytes` wait for one node, the last in line is refused.
    pub fn new(clock: Clock, waiting_bytes: usize) -> Self {
        let limits = QueueLimits { target: TARGET, writes: MAX_WRITES, waiting_bytes };
        Self { queues: Mutex::default(), limits, clock, on_refusal: OnceLock::new() }
    }

    /// Waits at most for `limit` until a write may be sent. `None`: it is refused as overloaded.
    pub async fn enter(&self, to: NodeId, demand: Demand, limit: Duration) -> Option<SendPermit<'_>> {
        let mut permit = self.join(to, demand);
        if let Some((_, passed)) = &mut permit.waiting {
            // Boxed: every write would otherwise copy the space of the timer.
            let Ok(Ok(pass)) = Box::pin(tokio::time::timeout(limit, passed)).await else {
                self.on_refusal.get().inspect(|note| note());
                return None;
            };
            (permit.pass, permit.waiting) = (Some(pass), None);
        }
        Some(permit)
    }

    fn join(&self, to: NodeId, demand: Demand) -> SendPermit<'_> {
        let mut queues = lock(&self.queues);
        if queues.len() >= MAX_IDLE_QUEUES && !queues.contains_key(&to) {
            queues.retain(|_, queue| !queue.is_idle());
        }
        let queue = queues.entry(to).or_insert_with(|| Queue::new(self.limits));
        let pass = queue.try_pass(&demand, (self.clock)());
        let waiting = pass.is_none().then(|| {
            let (sender, passed) = oneshot::channel();
            let place = queue.push(demand, sender);
            while queue.overflow().is_some() {}
            (place, passed)
        });
        SendPermit { windows: self, to, waiting, pass, end: WriteEnd::Other }
    }
}

impl std::fmt::Debug for SendWindows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SendWindows").finish_non_exhaustive()
    }
}

impl SendPermit<'_> {
    /// The write has got this answer.
    pub fn finish(mut self, answer: &Result<Response, RpcError>) {
        self.end = match answer {
            Ok(response) => WriteEnd::of(response),
            Err(RpcError::Lost(_)) => WriteEnd::Overloaded,
            Err(RpcError::NotSent(_)) => WriteEnd::Other,
        };
    }
}

impl Drop for SendPermit<'_> {
    fn drop(&mut self) {
        let mut queues = lock(&self.windows.queues);
        let Some(queue) = queues.get_mut(&self.to) else { return };
        if let Some((place, passed)) = &mut self.waiting {
            queue.withdraw(*place);
            self.pass = passed.try_recv().ok();
        }
        let now = (self.windows.clock)();
        if let Some(pass) = self.pass.take() {
            queue.finish(pass, self.end, now);
        }
        while let Some((pass, sender)) = queue.pop(now) {
            sender.send(pass).expect("a permit leaves the queue before its receiver is dropped");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::FutureExt as _;

    use super::*;
    use crate::report::testing::node;
    use roundtable_core::id::PartitionId;
    use roundtable_core::state_machine::Operation;
    use roundtable_core::time::Timestamp;

    #[tokio::test(start_paused = true)]
    async fn a_wait_that_ends_in_any_way_leaves_the_window_to_others() {
        let windows = SendWindows::new(Arc::new(|| Timestamp::ZERO), 3 << 20);
        let put = Operation::Put { key: vec![1], value: vec![0; 1_000_000], ttl_ms: None };
        let enter = |to| Box::pin(windows.enter(node(to), Demand::new(0, PartitionId(0), &put), TARGET));
        let first = enter(1).await.unwrap();
        assert!(enter(2).await.is_some(), "each node has its own window");
        assert!(enter(1).await.is_none(), "the wait has a limit");
        let mut waits = [(); 3].map(|()| enter(1));
        assert!(waits.iter_mut().all(|wait| wait.now_or_never().is_none()));
        assert!(enter(1).now_or_never().unwrap().is_none(), "too much waits");
        let [passed, withdrawn, last] = waits;
        drop((first, withdrawn, passed));
        drop(last.now_or_never().unwrap().unwrap());
        assert!(lock(&windows.queues).values().all(Queue::is_idle));
    }
}
