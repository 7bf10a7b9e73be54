//! The thread of a node in a test. Holding it pauses the node, and the background tasks of its clients.

use std::io;
use std::sync::mpsc;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use roundtable_net::future::{Boxed, boxed};

/// A runtime on a thread of its own. Dropping this ends both.
#[derive(Debug)]
pub(super) struct NodeThread {
    runtime: Handle,
    /// The thread is held until this is dropped.
    pause: Option<mpsc::SyncSender<()>>,
    _alive: oneshot::Sender<()>,
}

impl NodeThread {
    pub(super) async fn start(number: usize) -> io::Result<Self> {
        let (alive, dropped) = oneshot::channel();
        let (started, runtime) = oneshot::channel();
        std::thread::Builder::new().name(format!("node-{number}")).spawn(move || {
            match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => {
                    drop(started.send(Ok(runtime.handle().clone())));
                    drop(runtime.block_on(dropped));
                }
                Err(error) => drop(started.send(Err(error))),
            }
        })?;
        Ok(Self { runtime: runtime.await.map_err(io::Error::other)??, pause: None, _alive: alive })
    }

    /// Runs a future on the thread.
    pub(super) async fn run<T: Send + 'static>(&self, work: Boxed<'static, T>) -> T {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        task.join_all().await.swap_remove(0)
    }

    /// Polls a future here, but with the timers of the thread: the test may have paused its own time.
    pub(super) async fn timing<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        std::future::poll_fn(|context| {
            let _entered = self.runtime.enter();
            work.as_mut().poll(context)
        })
        .await
    }

    /// Returns when no task of the thread runs any more.
    pub(super) async fn pause(&mut self) {
        if self.pause.is_some() {
            return;
        }
        let (pause, resumed) = mpsc::sync_channel(0);
        let (holding, is_held) = oneshot::channel::<()>();
        self.pause = Some(pause);
        self.runtime.spawn(boxed(async move {
            drop(holding);
            let _ = resumed.recv();
        }));
        drop(is_held.await);
    }

    pub(super) fn resume(&mut self) {
        self.pause = None;
    }
}
