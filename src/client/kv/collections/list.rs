//! Lists, and the queues that they make.

use std::ops::RangeBounds;

use super::take::Taking;
use super::{KeyHandle, Take, ranks};
use crate::handle::KeyError;
use crate::kv::values::owned;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::joined;

/// Elements in a row, from [`Client::list`](crate::Client::list). [`Database`](super::Database) describes errors and
/// cancellation.
///
/// A reliable queue keeps each job in the swarm until it is done. After a crash, the worker finds it in its own list:
///
/// ```no_run
/// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
/// let (jobs, mine) = (client.list("{mail}/jobs"), client.list("{mail}/worker-1"));
/// jobs.push_back("greet ada").await?;
/// while let Some(job) = jobs.move_to(&mine).wait(std::time::Duration::MAX).await? {
///     println!("{}", job.escape_ascii());
///     mine.remove(job).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct List(pub(super) KeyHandle);

impl List {
    /// Adds an element at the back. Returns the new length.
    pub async fn push_back(&self, element: impl AsRef<[u8]>) -> Result<usize, KeyError> {
        self.0.count(Action::Push { elements: &joined([element]), front: false, creates: true }).await
    }

    /// Adds an element at the front. Returns the new length.
    pub async fn push_front(&self, element: impl AsRef<[u8]>) -> Result<usize, KeyError> {
        self.0.count(Action::Push { elements: &joined([element]), front: true, creates: true }).await
    }

    /// Removes the first element, and returns it.
    pub fn pop_front(&self) -> Take {
        Take::new(&self.0, Taking::First)
    }

    /// Removes the last element, and returns it.
    pub fn pop_back(&self) -> Take {
        Take::new(&self.0, Taking::Last)
    }

    /// Moves the first element to the back of another list of this swarm at one moment, and returns it. That is fastest if
    /// both keys have the same `{tag}`.
    pub fn move_to(&self, other: &Self) -> Take {
        Take::new(&self.0, Taking::MoveTo(Box::new(other.0.clone())))
    }

    /// Removes the first element that equals this one. Returns whether there was one.
    pub async fn remove(&self, element: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        Ok(self.0.count(Action::RemoveEqual { element: element.as_ref(), reverse: false, limit: 1 }).await?
            > 0)
    }

    /// The elements at these positions, as far as they exist; `..` reads all.
    pub async fn range(&self, positions: impl RangeBounds<usize>) -> Result<Vec<Vec<u8>>, KeyError> {
        Ok(owned(&self.0.range(ranks(&positions)).await?))
    }

    /// The number of elements.
    pub async fn len(&self) -> Result<usize, KeyError> {
        self.0.count(Action::COUNT).await
    }

    /// Whether there are no elements.
    pub async fn is_empty(&self) -> Result<bool, KeyError> {
        Ok(self.len().await? == 0)
    }
}
