//! Shares the connections of a server among its clients.
//!
//! **Problem.** No client may keep the others out alone, so each address gets a share. But behind a proxy, all clients
//! have one address, and their watches would use it up: health checks and short requests would get no answer.
//!
//! **Method.** A *lasting* request, such as a watch or the wait for a lock, doesn't count for its address. All lasting
//! requests together get half of the connections. They need the token, so strangers can't make them.

use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use hyper::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::response::Problem;

/// The open connections of a server.
#[derive(Debug)]
pub(super) struct Connections {
    most: usize,
    open: Vec<(IpAddr, Weak<Connection>)>,
    lasting: Arc<Semaphore>,
}

/// An open connection; it counts until it is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    /// Its lasting requests.
    own: AtomicUsize,
    lasting: Arc<Semaphore>,
}

/// A long-lived request, such as a watch. It counts against the limit until this is dropped.
#[derive(Debug)]
pub(super) struct Lasting {
    connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

impl Connections {
    /// For a server that accepts `most` connections.
    pub(super) fn new(most: usize) -> Self {
        Self { most, open: Vec::new(), lasting: Arc::new(Semaphore::new(most.div_ceil(2))) }
    }

    /// Admits a connection, unless its address has its share.
    pub(super) fn admit(&mut self, from: IpAddr) -> Option<Arc<Connection>> {
        self.open.retain(|(_, connection)| connection.strong_count() > 0);
        let same = self.open.iter().filter(|(ip, _)| *ip == from).filter_map(|(_, other)| other.upgrade());
        if same.filter(|other| other.own.load(Ordering::Relaxed) == 0).count() >= self.most.div_ceil(4) {
            return None;
        }
        let connection =
            Arc::new(Connection { own: AtomicUsize::new(0), lasting: Arc::clone(&self.lasting) });
        self.open.push((from, Arc::downgrade(&connection)));
        Some(connection)
    }
}

impl Connection {
    /// Begins a lasting request, unless there are too many.
    pub(super) fn lasting(self: &Arc<Self>) -> Result<Lasting, Problem> {
        let permit = Arc::clone(&self.lasting).try_acquire_owned().map_err(|_| {
            let why = "too many watches and waits for locks: no more are served here until others end";
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
        })?;
        self.own.fetch_add(1, Ordering::Relaxed);
        Ok(Lasting { connection: Arc::clone(self), _permit: permit })
    }
}

impl Drop for Lasting {
    fn drop(&mut self) {
        self.connection.own.fetch_sub(1, Ordering::Relaxed);
    }
}
