//! Sorted sets.

use std::ops::{Bound, RangeBounds};

use super::{KeyHandle, ranks};
use crate::handle::{KeyError, KeyErrorKind};
use crate::kv::values::scored;
use crate::routing::call::unexpected;
use roundtable_state_machine::collection::{Action, Score, Span, When};
use roundtable_state_machine::strings;

/// Members in the order of their scores, from [`Client::sorted_set`](crate::Client::sorted_set).
/// [`Database`](super::Database) describes errors and cancellation.
#[derive(Debug, Clone)]
pub struct SortedSet(pub(super) KeyHandle);

impl SortedSet {
    /// Adds a member, or changes its score. Returns whether it is new.
    pub async fn insert(&self, member: impl AsRef<[u8]>, score: f64) -> Result<bool, KeyError> {
        self.0.insert(&self.checked(score)?.with(member.as_ref())).await
    }

    /// Adds to the score of a member (absent: 0), and returns the sum.
    pub async fn increment(&self, member: impl AsRef<[u8]>, by: f64) -> Result<f64, KeyError> {
        let added = self.0.run(Action::AddScore { name: member.as_ref(), by, when: When::default() }).await?;
        strings(&added.strings).next().map(|it| scored(it).1).ok_or_else(|| self.0.failed(unexpected()))
    }

    /// Removes a member. Returns whether it was there.
    pub async fn remove(&self, member: impl AsRef<[u8]>) -> Result<bool, KeyError> {
        self.0.remove(member.as_ref()).await
    }

    /// Removes the member with the lowest score, and returns both. Not cancel safe: the member may be lost.
    pub async fn pop_first(&self) -> Result<Option<(Vec<u8>, f64)>, KeyError> {
        Ok(self.0.pop(false).await?.as_deref().map(scored))
    }

    /// Removes the member with the highest score, and returns both. Not cancel safe: the member may be lost.
    pub async fn pop_last(&self) -> Result<Option<(Vec<u8>, f64)>, KeyError> {
        Ok(self.0.pop(true).await?.as_deref().map(scored))
    }

    /// The score of a member; `None` if it is absent.
    pub async fn score(&self, member: impl AsRef<[u8]>) -> Result<Option<f64>, KeyError> {
        Ok(self.0.find(member.as_ref()).await?.map(|score| scored(&score).1))
    }

    /// The members at these positions with their scores, from the lowest; `..` reads all.
    pub async fn range(&self, positions: impl RangeBounds<usize>) -> Result<Vec<(Vec<u8>, f64)>, KeyError> {
        Ok(strings(&self.0.range(ranks(&positions)).await?).map(scored).collect())
    }

    /// The members with these scores, from the lowest.
    pub async fn range_by_score(
        &self,
        scores: impl RangeBounds<f64>,
    ) -> Result<Vec<(Vec<u8>, f64)>, KeyError> {
        let from = match scores.start_bound() {
            Bound::Included(score) => self.checked(*score)?.0,
            Bound::Excluded(score) => self.checked(*score)?.0 + 1,
            Bound::Unbounded => 0,
        };
        let until = match scores.end_bound() {
            Bound::Included(score) => self.checked(*score)?.0 + 1,
            Bound::Excluded(score) => self.checked(*score)?.0,
            Bound::Unbounded => u64::MAX,
        };
        let [from, until] = [from, until].map(u64::to_be_bytes);
        let span = Span::Between { from: &from, until: Some(&until), by_name: false };
        Ok(strings(&self.0.range(span).await?).map(scored).collect())
    }

    fn checked(&self, score: f64) -> Result<Score, KeyError> {
        if score.is_nan() { Err(self.0.failed(KeyErrorKind::NotANumber)) } else { Ok(Score::of(score)) }
    }

    /// The number of members.
    pub async fn len(&self) -> Result<usize, KeyError> {
        self.0.count(Action::COUNT).await
    }

    /// Whether there are no members.
    pub async fn is_empty(&self) -> Result<bool, KeyError> {
        Ok(self.len().await? == 0)
    }
}
