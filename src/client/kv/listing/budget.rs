//! The memory for the pages of listings.
//!
//! **Rule.** A listing gets room for its next entry, and reads ahead into at most a quarter of what is free beyond a reserve.
//! An entry that its caller has taken no longer counts. So callers that stop reading only make the pages of others smaller. A
//! listing waits only if its next entry is larger than what is free, and holds nothing meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The budget of a listing that has one to itself.
const ALONE_BYTES: usize = 64 * 1024 * 1024;
/// The budget of a port.
const PORT_BYTES: usize = 16 * 1024 * 1024;
/// Bytes that nobody reads ahead into: they stay for large entries that callers wait for.
const RESERVE_BYTES: usize = 4 * 1024 * 1024;
/// Bytes of each reservation that the budget doesn't count.
const OWN_BYTES: usize = 16 * 1024;

/// Memory that listings share. Clones share it too.
#[derive(Debug, Clone)]
pub struct ListBudget {
    free: Arc<Semaphore>,
}

/// For one listing.
impl Default for ListBudget {
    fn default() -> Self {
        Self { free: Arc::new(Semaphore::new(ALONE_BYTES)) }
    }
}

impl ListBudget {
    /// For all clients of a port.
    pub fn of_port() -> Self {
        Self { free: Arc::new(Semaphore::new(PORT_BYTES)) }
    }

    /// The bytes that one listing may read ahead into.
    pub(super) fn spare(&self) -> usize {
        self.free.available_permits().saturating_sub(RESERVE_BYTES) / 4
    }

    /// As [`ListBudget::try_reserve`], for a further page of a listing that has one: it only reads ahead, and all its bytes count.
    pub(super) fn try_read_ahead(&self, needed: usize, wanted: usize) -> Option<Room> {
        let bytes = Some(wanted.max(needed).min(self.spare())).filter(|bytes| *bytes >= needed)?;
        let permit = Arc::clone(&self.free).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
        Some(Room { permit, uncounted: 0, page_permit: None, tallied: None })
    }

    /// At least `needed` bytes, and up to `wanted`. `None`: so many are not free.
    pub(super) fn try_reserve(&self, needed: usize, wanted: usize) -> Option<Room> {
        let bytes = wanted.min(self.spare()).max(needed);
        let permit = Arc::clone(&self.free).try_acquire_many_owned(counted(bytes)).ok()?;
        Some(Room { permit, uncounted: OWN_BYTES, page_permit: None, tallied: None })
    }

    /// As [`ListBudget::try_reserve`], but waits.
    pub(super) async fn reserve(&self, needed: usize, wanted: usize) -> Room {
        if let Some(room) = self.try_reserve(needed, wanted) {
            return room;
        }
        let permit = Arc::clone(&self.free).acquire_many_owned(counted(needed.min(PORT_BYTES))).await;
        Room {
            permit: permit.expect("nobody closes it"),
            uncounted: OWN_BYTES,
            page_permit: None,
            tallied: None,
        }
    }

    #[cfg(test)]
    pub(super) fn used_of_port(&self) -> usize {
        PORT_BYTES - self.free.available_permits()
    }
}

fn counted(bytes: usize) -> u32 {
    u32::try_from(bytes.saturating_sub(OWN_BYTES)).unwrap_or(u32::MAX)
}

/// The bytes that the rooms of one listing were given, until they are dropped.
#[derive(Debug, Clone, Default)]
pub(super) struct Tally(Arc<AtomicUsize>);

impl Tally {
    pub(super) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// Bytes of a budget, until it is dropped.
#[derive(Debug)]
pub(crate) struct Room {
    permit: OwnedSemaphorePermit,
    /// Its bytes beside those of the permit.
    uncounted: usize,
    page_permit: Option<OwnedSemaphorePermit>,
    tallied: Option<(Tally, usize)>,
}

impl Drop for Room {
    fn drop(&mut self) {
        if let Some((tally, bytes)) = &self.tallied {
            tally.0.fetch_sub(*bytes, Ordering::Relaxed);
        }
    }
}

impl Room {
    pub(super) fn counted_in(mut self, tally: &Tally) -> Self {
        tally.0.fetch_add(self.bytes(), Ordering::Relaxed);
        self.tallied = Some((tally.clone(), self.bytes()));
        self
    }

    /// Keeps the permit of a listing's page as long as the bytes.
    pub(super) fn with_page_permit(mut self, page_permit: Option<OwnedSemaphorePermit>) -> Self {
        self.page_permit = page_permit;
        self
    }

    pub(super) fn bytes(&self) -> usize {
        self.uncounted + self.permit.num_permits()
    }

    /// Gives back the bytes of an entry, if they are worth it.
    pub(super) fn release(&mut self, bytes: usize) {
        if bytes > OWN_BYTES {
            self.shrink(self.bytes().saturating_sub(bytes));
        }
    }

    /// Gives back all but so many bytes.
    pub(super) fn shrink(&mut self, bytes: usize) {
        drop(self.permit.split(self.bytes().saturating_sub(bytes.max(self.uncounted))));
    }
}
