//! Threads that run scripts, and transactions with much work.
//!
//! **Why.** A script may calculate for seconds, and there may be ways to keep Lua busy that nobody knows. So scripts never
//! run where connections are served. If all threads are occupied, scripts are refused, and everything else goes on.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

use tokio::sync::{Semaphore, oneshot};

use super::lua::Interpreter;
use roundtable_core::sync::lock;

/// Scripts that run at the same time, per server.
const MAX_THREADS: usize = 4;
/// The stack of a script's thread: large, for deeply nested tables and calls.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// Why work was not done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(in crate::redis) enum Interrupted {
    #[error(
        "BUSY all {MAX_THREADS} threads for scripts and long transactions are occupied: nothing was changed"
    )]
    Busy,
    #[error("ERR the script or transaction took too long: nothing was changed")]
    TooLong,
    #[error("ERR the interpreter failed: nothing was changed")]
    Failed,
}

/// Starts threads as they are needed. They end when this is dropped, unless they are stuck.
#[derive(Debug)]
pub(in crate::redis) struct Threads {
    /// One for each thread that may work.
    permits: Arc<Semaphore>,
    /// Threads that wait for work.
    idle: Arc<Mutex<Vec<SyncSender<Job>>>>,
}

type Work = Box<dyn FnOnce(&mut Interpreter, &dyn Fn()) + Send>;

/// Work for a thread, and the sender through which that thread gets its next job.
struct Job {
    work: Work,
    thread: SyncSender<Job>,
}

impl Default for Threads {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_THREADS)), idle: Arc::default() }
    }
}

/// Tells a thread to stop when the caller no longer waits for its result.
struct StopOnDrop(Arc<AtomicBool>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Keeps a test's paused clock from advancing until the result is dropped. Tokio knows nothing of our threads, and would
/// skip to the deadline while one works. But it waits for a blocking task.
#[cfg(test)]
fn hold_paused_clock() -> oneshot::Sender<()> {
    let (held, released) = oneshot::channel();
    tokio::task::spawn_blocking(|| released.blocking_recv());
    held
}

impl Threads {
    /// Does work on one of the threads, until the time has `expired`. The work must end soon after its second argument is `true`.
    pub(in crate::redis) async fn run<T: Send + 'static>(
        &self,
        expired: impl Future<Output = ()>,
        work: impl FnOnce(&mut Interpreter, &Arc<AtomicBool>) -> T + Send + 'static,
    ) -> Result<T, Interrupted> {
        let mut has_thread = false;
        let stop = Arc::new(AtomicBool::new(false));
        let _stop_on_drop = StopOnDrop(Arc::clone(&stop));
        #[cfg(test)]
        let _clock = hold_paused_clock();
        let working = async {
            // Never closed.
            let permit = Arc::clone(&self.permits).acquire_owned().await;
            has_thread = true;
            let (answer, answered) = oneshot::channel();
            self.give(Box::new(move |interpreter, become_idle| {
                let result = work(interpreter, &stop);
                // Before the answer, so that the next script finds this thread.
                become_idle();
                drop(permit);
                // Fails if the caller no longer waits.
                drop(answer.send(result));
            }))?;
            answered.await.map_err(|_| Interrupted::Failed)
        };
        tokio::select! {
            biased;
            result = working => result,
            () = expired => Err(if has_thread { Interrupted::TooLong } else { Interrupted::Busy }),
        }
    }

    fn give(&self, work: Work) -> Result<(), Interrupted> {
        let idle = lock(&self.idle).pop();
        let thread = idle.map_or_else(|| self.start(), Ok)?;
        // The thread is idle, so it takes the job at once.
        let job = Job { work, thread: thread.clone() };
        thread.send(job).map_err(|_| Interrupted::Failed)
    }

    fn start(&self) -> Result<SyncSender<Job>, Interrupted> {
        let (thread, jobs) = sync_channel::<Job>(1);
        let idle = Arc::downgrade(&self.idle);
        let run = move || {
            let mut interpreter = Interpreter::default();
            while let Ok(Job { work, thread }) = jobs.recv() {
                let become_idle = || {
                    if let Some(idle) = idle.upgrade() {
                        lock(&idle).push(thread.clone());
                    }
                };
                work(&mut interpreter, &become_idle);
            }
        };
        let started = thread::Builder::new().name("script".to_owned()).stack_size(STACK_BYTES).spawn(run);
        started.map(|_| thread).map_err(|error| {
            tracing::warn!(%error, "cannot start a thread for scripts");
            Interrupted::Failed
        })
    }
}
