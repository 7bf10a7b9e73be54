//! How much room the members have left for datasets.

use std::time::Duration;

use super::problems::{Problem, ProblemKind};
use crate::handle::Client;
use crate::report::units;
use crate::report::view::name;
use roundtable_core::id::NodeId;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_state_machine::MAX_DATASETS;
use roundtable_wire::{BlockSpace, GetReport, NodeReport};

/// How long a member has to respond.
const RESPONSE_LIMIT: Duration = Duration::from_secs(1);
/// A limit is near once this many fifths of it are used.
const NEAR_FIFTHS: u64 = 4;

/// The reports of some members. One that is silent, or runs version 0.2.0, has none.
#[derive(Debug, Default)]
pub struct DatasetSpace(VecMap<NodeId, NodeReport>);

impl DatasetSpace {
    /// Asks these members, which run.
    pub async fn look(client: &Client, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let client = &client.with_deadline(RESPONSE_LIMIT);
        let ask = |node| async move { Some((node, client.internal().ask(node, GetReport).await.ok()?.0)) };
        let asked: Vec<_> = nodes.into_iter().map(ask).collect();
        Self(join_all(ALL_AT_ONCE, asked).await.into_iter().flatten().collect())
    }

    /// The space of a member's blocks.
    pub fn of(&self, node: NodeId) -> Option<BlockSpace> {
        self.0.get(&node)?.block_space
    }

    /// A warning for each limit that is near. Nothing fails yet.
    pub fn warnings(&self) -> Vec<Problem> {
        let of_bytes = self.0.iter().filter_map(|(node, report)| bytes_warning(*node, report.block_space?));
        let most = self.0.values().filter_map(|report| report.most_datasets).max();
        of_bytes.chain(most.and_then(count_warning)).collect()
    }
}

/// The space of a member's blocks, in words.
pub fn space_text(space: BlockSpace) -> String {
    let text = format!("{} of {}", units::bytes(space.used), units::bytes(space.limit));
    if space.is_bound_by_disk() {
        format!("{text}; the disk has room for {} more", units::bytes(space.free))
    } else {
        text
    }
}

fn is_near(used: u64, limit: u64) -> bool {
    used > 0 && used >= limit / 5 * NEAR_FIFTHS
}

fn bytes_warning(node: NodeId, space: BlockSpace) -> Option<Problem> {
    let capacity = space.used.saturating_add(space.free).min(space.limit);
    if !is_near(capacity.saturating_sub(space.free), capacity) {
        return None;
    }
    let cure = if space.is_bound_by_disk() { "free space on its disk" } else { "raise its --data-limit" };
    let text = format!("{} is running out of room for datasets: {}", name(node), space_text(space));
    Some(Problem::new(ProblemKind::Blocks, text, &format!("delete datasets, add a node, or {cure}")))
}

fn count_warning(most: u64) -> Option<Problem> {
    is_near(most, MAX_DATASETS as u64).then(|| {
        let text = format!("a partition has {most} datasets, and takes at most {MAX_DATASETS}");
        Problem::new(ProblemKind::Blocks, text, "delete datasets, or add partitions with `roundtable grow`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::node;

    fn warnings([used, limit, free]: [u64; 3], most_datasets: u64) -> String {
        let block_space = Some(BlockSpace { used: used << 20, limit: limit << 20, free: free << 20 });
        let report = NodeReport { block_space, most_datasets: Some(most_datasets) };
        let warnings = DatasetSpace([(node(1), report)].into_iter().collect()).warnings();
        warnings.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_warning_comes_at_four_fifths_of_each_limit() {
        assert_eq!(warnings([79, 100, 21], 815), "");
        assert!(warnings([80, 100, 20], 0).contains("raise its --data-limit"));
        assert!(warnings([80, 16_000, 20], 0).contains("free space on its disk"));
        assert!(warnings([0, 100, 100], 820).contains("a partition has 820 datasets"));
    }

    #[test]
    fn old_editions_and_a_node_without_blocks_cause_no_warning() {
        assert_eq!(warnings([95, 100, 50], 0), "");
        assert_eq!(warnings([0, 100, 0], 0), "");
    }
}
