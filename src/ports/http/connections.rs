//! Shares the connections of a server among its clients.
//!
//! **Problem.** No client may keep the others out alone, so each address gets a share. But behind a proxy, all clients
//! have one address, and their watches would use it up: health checks and short requests would get no answer. A pool of
//! idle connections would do the same.
//!
//! **Method.** A *lasting* request, such as a watch or the wait for a lock, doesn't count for its address. All lasting
//! requests together get half of the connections. They need the token, so strangers can't make them.
//!
//! At its share, an address loses its longest idle connection, or else the download that has paused longest. If it has
//! neither, the new connection is refused with an answer. Each of these takes a moment to end, so each address may have
//! an eighth of the connections beyond its share. If it has those too, its oldest refused connection ends at once.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use hyper::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::response::Problem;
use super::socket::ClientEnd;
use roundtable_core::sync::lock;

/// The open connections of a server.
#[derive(Debug)]
pub(super) struct Connections {
    most: usize,
    /// The oldest first.
    open: Vec<(IpAddr, Weak<Connection>)>,
    lasting: Arc<Semaphore>,
}

/// An open connection; it counts until it is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    /// Whether its address had its share, so that it only gets a refusal.
    pub(super) is_refused: bool,
    /// Cancelled when it must make room. An answer that is under way is still completed.
    pub(super) displaced: CancellationToken,
    /// Cancelled when it must end at once.
    pub(super) cut: CancellationToken,
    pub(super) client_end: ClientEnd,
    /// Whether a request was answered before its body had ended. That answer is the last one.
    pub(super) has_unread_body: AtomicBool,
    /// When its last answer ended. `None`: it has had none, or a request is under way.
    idle_since: Mutex<Option<Instant>>,
    /// Its lasting requests.
    own: AtomicUsize,
    lasting: Arc<Semaphore>,
}

/// A request that is being answered. Its connection is idle once this is dropped.
#[derive(Debug)]
pub(super) struct Busy(Arc<Connection>);

/// A long-lived request, such as a watch. It counts against the limit until this is dropped.
#[derive(Debug)]
pub(super) struct StreamPermit {
    connection: Arc<Connection>,
    _permit: OwnedSemaphorePermit,
}

impl Connections {
    /// For a server that accepts `most` connections.
    pub(super) fn new(most: usize) -> Self {
        Self { most, open: Vec::new(), lasting: Arc::new(Semaphore::new(most.div_ceil(2))) }
    }

    /// Counts a new connection, and makes room for it if it can.
    pub(super) fn admit(&mut self, from: IpAddr) -> Arc<Connection> {
        self.open.retain(|(_, connection)| connection.strong_count() > 0);
        let cut = CancellationToken::new();
        let connection = Arc::new(Connection {
            is_refused: !self.make_room(from),
            displaced: cut.child_token(),
            cut,
            client_end: ClientEnd::default(),
            has_unread_body: AtomicBool::new(false),
            idle_since: Mutex::default(),
            own: AtomicUsize::new(0),
            lasting: Arc::clone(&self.lasting),
        });
        self.open.push((from, Arc::downgrade(&connection)));
        connection
    }

    /// Returns whether the address may have one more connection.
    fn make_room(&self, from: IpAddr) -> bool {
        let same = self.open.iter().filter(|(ip, _)| *ip == from).filter_map(|(_, other)| other.upgrade());
        let (ending, served): (Vec<_>, Vec<_>) = same
            .filter(|other| other.own.load(Ordering::Relaxed) == 0)
            .partition(|other| other.is_refused || other.displaced.is_cancelled());
        if served.len() < self.most.div_ceil(4) {
            return true;
        }
        if ending.len() >= self.most.div_ceil(8) {
            let oldest = ending.iter().find(|other| !other.displaced.is_cancelled());
            oldest.inspect(|refused| refused.displaced.cancel());
            return false;
        }
        let idle = served.iter().filter_map(|other| Some(((*lock(&other.idle_since))?, other)));
        idle.min_by_key(|(since, _)| *since).inspect(|(_, longest)| longest.displaced.cancel()).is_some()
            || cut_longest_pause(served)
    }

    /// Ends the download whose client has paused longest, if there is one with a long pause.
    pub(super) fn cut_longest_pause(&self) {
        cut_longest_pause(self.open.iter().filter_map(|(_, connection)| connection.upgrade()));
    }
}

/// Returns whether one of the connections had a long pause.
fn cut_longest_pause(connections: impl IntoIterator<Item = Arc<Connection>>) -> bool {
    let open = connections.into_iter().filter(|connection| !connection.cut.is_cancelled());
    let paused = open.filter_map(|connection| Some((connection.client_end.long_pause()?, connection)));
    paused.min_by_key(|(since, _)| *since).inspect(|(_, longest)| longest.cut.cancel()).is_some()
}

impl Connection {
    /// Begins a request.
    pub(super) fn busy(self: &Arc<Self>) -> Busy {
        *lock(&self.idle_since) = None;
        Busy(Arc::clone(self))
    }

    /// Begins a lasting request, unless there are too many.
    pub(super) fn lasting(self: &Arc<Self>) -> Result<StreamPermit, Problem> {
        let permit = Arc::clone(&self.lasting).try_acquire_owned().map_err(|_| {
            let why = "too many watches and waits for locks: no more are served here until others end";
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, why)
        })?;
        self.own.fetch_add(1, Ordering::Relaxed);
        Ok(StreamPermit { connection: Arc::clone(self), _permit: permit })
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        *lock(&self.0.idle_since) = Some(Instant::now());
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.connection.own.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const OURS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const THEIRS: IpAddr = IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);

    fn displaced<const N: usize>(connections: &[Arc<Connection>; N]) -> [bool; N] {
        connections.each_ref().map(|connection| connection.displaced.is_cancelled())
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_longest_idle_connection_of_the_same_address_makes_room() {
        let mut connections = Connections::new(16);
        let [theirs, watch] = [THEIRS, OURS].map(|from| connections.admit(from));
        drop(theirs.busy());
        let _watching = (watch.busy(), watch.lasting().unwrap());
        let ours = [(); 4].map(|()| connections.admit(OURS));
        let [_new, busy, later, earlier] = &ours;
        for answered in [busy, earlier, later] {
            drop(answered.busy());
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let _answering = busy.busy();
        assert_eq!(displaced(&ours), [false; 4]);
        let next = connections.admit(OURS);
        assert_eq!((next.is_refused, displaced(&ours)), (false, [false, false, false, true]));
        assert_eq!(displaced(&[theirs, watch]), [false; 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_long_pause_makes_room_and_the_longest_first() {
        let mut connections = Connections::new(16);
        let ours = [(); 4].map(|()| connections.admit(OURS));
        for paused in [&ours[2], &ours[0]] {
            paused.client_end.note_write(false);
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
        assert!(connections.admit(OURS).is_refused);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!connections.admit(OURS).is_refused);
        assert_eq!(ours.each_ref().map(|it| it.cut.is_cancelled()), [false, false, true, false]);
    }

    #[test]
    fn an_address_without_idle_connections_is_refused_and_keeps_few_of_those() {
        let mut connections = Connections::new(16);
        let ours = [(); 8].map(|()| connections.admit(OURS));
        assert_eq!(
            ours.each_ref().map(|it| it.is_refused),
            [false, false, false, false, true, true, true, true]
        );
        assert_eq!(displaced(&ours), [false, false, false, false, true, true, false, false]);
        assert!(!connections.admit(THEIRS).is_refused);
    }
}
