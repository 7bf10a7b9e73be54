//! Strings in a row, each found by its rank: a B-tree whose clones share their nodes.
//!
//! A leaf is one allocation with its [`strings`], so an element costs a byte or two beside its own. A clone costs nothing,
//! and a change copies the nodes on its way that are shared.

use std::iter;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use crate::kind::{strings, strings_at};
use roundtable_core::invariant::{Checked, ensure};

/// A leaf with more bytes is split, unless it has only one string.
const LEAF_BYTES: usize = 2048;
/// A leaf with more strings is split.
const LEAF_STRINGS: usize = 128;
/// A branch with more children is split.
const CHILDREN: usize = 32;

/// A row of strings.
#[derive(Clone, Default)]
pub(super) struct Sequence {
    // Invariant: the number of strings in all leaves, and their encoded length.
    len: usize,
    bytes: usize,
    node: TreeNode,
}

#[derive(Clone)]
enum TreeNode {
    Leaf(Arc<[u8]>),
    // Invariant: not empty; no child is empty; all children have the same depth.
    Branch(Arc<Vec<Sequence>>),
}

impl Default for TreeNode {
    fn default() -> Self {
        Self::Leaf(Arc::default())
    }
}

impl Sequence {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The encoded length of its strings.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn check_invariants(&self) -> Checked {
        match &self.node {
            TreeNode::Leaf(leaf) => {
                ensure!((self.len, self.bytes) == (strings(leaf).count(), leaf.len()));
                ensure!(self.len <= LEAF_STRINGS, self.len == 1 || self.bytes <= LEAF_BYTES);
            }
            TreeNode::Branch(children) => {
                ensure!((1..=CHILDREN).contains(&children.len()));
                ensure!(self.len == children.iter().map(Self::len).sum::<usize>());
                ensure!(self.bytes == children.iter().map(Self::bytes).sum::<usize>());
                ensure!(children.iter().all(|child| child.len > 0 && child.depth() == children[0].depth()));
                children.iter().try_for_each(Self::check_invariants)?;
            }
        }
        Ok(())
    }

    fn depth(&self) -> usize {
        match &self.node {
            TreeNode::Leaf(_) => 0,
            TreeNode::Branch(children) => 1 + children.first().map_or(0, Self::depth),
        }
    }

    /// Whether a clone has all the same nodes.
    pub(super) fn is_shared(&self) -> bool {
        matches!(&self.node, TreeNode::Branch(children) if Arc::strong_count(children) > 1)
    }

    pub(super) fn get(&self, rank: usize) -> Option<&[u8]> {
        let (leaf, ranks) = self.leaf(rank);
        strings(leaf).nth(rank - ranks.start)
    }

    pub(super) fn last(&self) -> Option<&[u8]> {
        self.get(self.len.checked_sub(1)?)
    }

    /// The strings of these ranks, from the first or from the last one.
    pub(super) fn range(&self, ranks: Range<usize>, reverse: bool) -> impl Iterator<Item = &[u8]> {
        let mut ranks = ranks.start..ranks.end.min(self.len);
        let next_leaf = move || {
            let next = if reverse { ranks.clone().next_back() } else { ranks.clone().next() }?;
            let (leaf, held) = self.leaf(next);
            let from = ranks.start.max(held.start);
            let to = ranks.end.min(held.end);
            let mut part: Vec<_> = strings(leaf).skip(from - held.start).take(to - from).collect();
            if reverse {
                part.reverse();
                ranks.end = from;
            } else {
                ranks.start = to;
            }
            Some(part)
        };
        iter::from_fn(next_leaf).flatten()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.range(0..self.len, false)
    }

    /// The rank of the first string for which `before` is false. All strings for which it is true must come first.
    pub(super) fn partition_point(&self, before: impl Fn(&[u8]) -> bool) -> usize {
        let mut node = self;
        let mut rank = 0;
        loop {
            match &node.node {
                TreeNode::Leaf(leaf) => {
                    let mut all = Vec::with_capacity(node.len);
                    all.extend(strings(leaf));
                    return rank + all.partition_point(|string| before(string));
                }
                TreeNode::Branch(children) => {
                    let at = children[1..].partition_point(|child| child.get(0).is_some_and(&before));
                    rank += children[..at].iter().map(Self::len).sum::<usize>();
                    node = &children[at];
                }
            }
        }
    }

    /// [`Self::partition_point`] for each of these keys, which must ascend; with the two strings from that rank on.
    pub(super) fn partition_points<'a, K>(
        &'a self,
        keys: &[K],
        before: impl Fn(&'a [u8], &K) -> bool,
    ) -> Vec<(usize, [Option<&'a [u8]>; 2])> {
        let mut points = Vec::with_capacity(keys.len());
        let mut held = Vec::new();
        let mut open = vec![(self, 0, keys)];
        while let Some((node, first, mut keys)) = open.pop() {
            match &node.node {
                TreeNode::Leaf(leaf) => {
                    held.clear();
                    held.extend(strings(leaf));
                    let mut at = 0;
                    for key in keys {
                        at += held[at..node.len].partition_point(|string| before(string, key));
                        while held.len() < at + 2 && first + held.len() < self.len {
                            held.extend(self.get(first + held.len()));
                        }
                        points.push((first + at, [at, at + 1].map(|at| held.get(at).copied())));
                    }
                }
                // From the last child to the first, which is then visited first.
                TreeNode::Branch(children) => {
                    while let Some(last) = keys.last() {
                        let begins_before =
                            |child: &'a Self, key: &K| child.get(0).is_some_and(|string| before(string, key));
                        let mut at = 0;
                        let mut end = children.len();
                        while at + 1 < end {
                            let middle = usize::midpoint(at, end);
                            (at, end) = if begins_before(&children[middle], last) {
                                (middle, end)
                            } else {
                                (at, middle)
                            };
                        }
                        let earlier = keys[..keys.len() - 1]
                            .partition_point(|key| at > 0 && !begins_before(&children[at], key));
                        open.push((
                            &children[at],
                            first + children[..at].iter().map(Self::len).sum::<usize>(),
                            &keys[earlier..],
                        ));
                        keys = &keys[..earlier];
                    }
                }
            }
        }
        points
    }

    /// Many splices in one pass. Each removes at most one string; their ranks are those from before, and ascend.
    pub(super) fn splice_each(&mut self, each: &[(Range<usize>, &[u8])]) {
        let mut parts = Vec::new();
        take(self).spliced_each(0, each, &mut parts);
        self.join(parts);
    }

    /// Adds the nodes that take this one's place to `parts`. Its ranks begin at `first`.
    fn spliced_each(self, mut first: usize, mut each: &[(Range<usize>, &[u8])], parts: &mut Vec<Self>) {
        if each.is_empty() {
            return parts.push(self);
        }
        let new = match self.node {
            TreeNode::Leaf(leaf) => {
                let mut bytes = Vec::with_capacity(2 * leaf.len());
                let mut rest = &leaf[..];
                let mut len = self.len;
                for (ranks, new) in each {
                    let (kept, later) = rest.split_at(strings_at(rest, ranks.start - first));
                    bytes.extend_from_slice(kept);
                    bytes.extend_from_slice(new);
                    rest = &later[strings_at(later, ranks.len())..];
                    first = ranks.end;
                    len = len - ranks.len() + strings(new).count();
                }
                bytes.extend_from_slice(rest);
                Self::leaves(&bytes, len)
            }
            TreeNode::Branch(children) => {
                let mut new = Vec::with_capacity(children.len());
                let last = first + self.len;
                for child in Arc::unwrap_or_clone(children) {
                    let end = first + child.len;
                    let (own, later) =
                        each.split_at(each.partition_point(|(ranks, _)| ranks.start < end || end == last));
                    child.spliced_each(first, own, &mut new);
                    each = later;
                    first = end;
                }
                new.dedup_by(|right, left| left.merged(right).map(|both| *left = both).is_some());
                Self::branches(new)
            }
        };
        parts.extend(new);
    }

    /// Replaces the strings of these ranks by the `new` ones, which [`push_string`](super::push_string) has encoded.
    pub(super) fn splice(&mut self, ranks: Range<usize>, new: &[u8]) {
        let end = ranks.end.min(self.len);
        let parts = take(self).spliced(ranks.start.min(end)..end, new);
        self.join(parts);
    }

    /// Becomes the root above these nodes.
    fn join(&mut self, mut parts: Vec<Self>) {
        while parts.len() > 1 {
            parts = Self::branches(parts);
        }
        *self = parts.pop().unwrap_or_default();
        while let TreeNode::Branch(children) = &self.node
            && let [only] = children.as_slice()
        {
            *self = only.clone();
        }
    }

    /// The nodes that take this one's place.
    fn spliced(self, ranks: Range<usize>, new: &[u8]) -> Vec<Self> {
        let mut children = match self.node {
            TreeNode::Branch(children) => Arc::unwrap_or_clone(children),
            TreeNode::Leaf(leaf) => {
                let from = if ranks.start == self.len { leaf.len() } else { strings_at(&leaf, ranks.start) };
                let to = from + strings_at(&leaf[from..], ranks.len());
                let len = self.len - ranks.len() + strings(new).count();
                return Self::leaves(&[&leaf[..from], new, &leaf[to..]].concat(), len);
            }
        };
        let (first, before) = locate(&children, ranks.start);
        let (last, before_last) = locate(&children, ranks.end.saturating_sub(1).max(ranks.start));
        let child = take(&mut children[first]);
        let end = child.len.min(ranks.end - before);
        let mut parts = child.spliced(ranks.start - before..end, new);
        if last > first {
            parts.extend(take(&mut children[last]).spliced(0..ranks.end - before_last, &[]));
        }
        let changed = first.saturating_sub(1)..first + parts.len();
        children.splice(first..=last, parts);
        for at in changed.rev() {
            if let Some([left, right]) = children.get(at..at + 2)
                && let Some(both) = left.merged(right)
            {
                children.splice(at..at + 2, [both]);
            }
        }
        Self::branches(children)
    }

    /// One node for two neighbours, if it is at most half full.
    fn merged(&self, right: &Self) -> Option<Self> {
        let len = self.len + right.len;
        let bytes = self.bytes + right.bytes;
        let node = match (&self.node, &right.node) {
            (TreeNode::Leaf(left), TreeNode::Leaf(right))
                if len <= LEAF_STRINGS / 2 && bytes <= LEAF_BYTES / 2 =>
            {
                TreeNode::Leaf([&left[..], right].concat().into())
            }
            (TreeNode::Branch(left), TreeNode::Branch(right)) if left.len() + right.len() <= CHILDREN / 2 => {
                TreeNode::Branch(Arc::new([&left[..], right].concat()))
            }
            _ => return None,
        };
        Some(Self { len, bytes, node })
    }

    /// Cuts so many encoded strings into leaves of about the same size.
    fn leaves(mut rest: &[u8], mut len: usize) -> Vec<Self> {
        let mut leaves = Vec::new();
        while len > 0 {
            let parts = rest.len().div_ceil(LEAF_BYTES).max(len.div_ceil(LEAF_STRINGS));
            let (mut count, mut bytes) =
                if parts == 1 { (len, rest.len()) } else { (1, strings_at(rest, 1)) };
            while count < len.div_ceil(parts) {
                let next = bytes + strings_at(&rest[bytes..], 1);
                if next > LEAF_BYTES {
                    break;
                }
                count += 1;
                bytes = next;
            }
            leaves.push(Self { len: count, bytes, node: TreeNode::Leaf(rest[..bytes].into()) });
            rest = &rest[bytes..];
            len -= count;
        }
        leaves
    }

    /// Puts nodes below as few branches as can hold them.
    fn branches(children: Vec<Self>) -> Vec<Self> {
        let branch = |children: Vec<Self>| Self {
            len: children.iter().map(Self::len).sum(),
            bytes: children.iter().map(Self::bytes).sum(),
            node: TreeNode::Branch(Arc::new(children)),
        };
        match children.len().div_ceil(CHILDREN) {
            0 => Vec::new(),
            1 => vec![branch(children)],
            parts => {
                children.chunks(children.len().div_ceil(parts)).map(|part| branch(part.to_vec())).collect()
            }
        }
    }

    /// The leaf that has a rank, or else the last one, with the ranks of its strings.
    fn leaf(&self, rank: usize) -> (&[u8], Range<usize>) {
        let mut node = self;
        let mut first = 0;
        loop {
            match &node.node {
                TreeNode::Leaf(leaf) => return (leaf, first..first + node.len),
                TreeNode::Branch(children) => {
                    let (at, before) = locate(children, rank - first);
                    node = &children[at];
                    first += before;
                }
            }
        }
    }
}

/// The child that has a rank, or else the last one, and the number of strings before it.
fn locate(children: &[Sequence], rank: usize) -> (usize, usize) {
    let mut at = 0;
    let mut before = 0;
    while at + 1 < children.len() && before + children[at].len <= rank {
        before += children[at].len;
        at += 1;
    }
    (at, before)
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::kind::joined;

    #[test]
    #[ignore = "slow"]
    fn it_behaves_as_a_vector_and_clones_stay_as_they_were() {
        for seed in 0..12 {
            let mut rng = StdRng::seed_from_u64(seed);
            let (mut sequence, mut plain) = (Sequence::default(), Vec::<Vec<u8>>::new());
            let longest = [3, 600, 3000][usize::try_from(seed).unwrap() % 3];
            for _ in 0..60 {
                let (clone, before) = (sequence.clone(), plain.clone());
                let from = rng.random_range(0..=plain.len());
                let most = if rng.random_ratio(1, 8) { plain.len() } else { from + 2 };
                let to = rng.random_range(from..=most.min(plain.len()));
                let count = if rng.random_ratio(1, 4) { 400 } else { rng.random_range(0..3) };
                let new: Vec<_> =
                    (0..count).map(|_| vec![rng.random(); rng.random_range(0..longest)]).collect();
                sequence.splice(from..to, &joined(&new));
                plain.splice(from..to, new);
                assert_eq!(sequence.check_invariants(), Ok(()));
                assert!(sequence.iter().eq(&plain) && clone.iter().eq(&before), "seed {seed}");
                let ranks = from.min(plain.len())..plain.len();
                assert!(sequence.range(ranks.clone(), true).eq(plain[ranks].iter().rev()));
                assert_eq!(sequence.get(from), plain.get(from).map(Vec::as_slice));
            }
        }
    }

    #[test]
    fn a_sorted_one_is_searched_and_one_that_has_lost_most_strings_has_few_leaves() {
        let mut sequence = Sequence::default();
        sequence.splice(0..0, &joined((0..20_000_u32).map(u32::to_be_bytes)));
        for number in [0_u32, 1, 127, 128, 4096, 19_999, 20_000] {
            assert_eq!(sequence.partition_point(|it| *it < number.to_be_bytes()[..]), number as usize);
        }
        for kept in 1..=200 {
            sequence.splice(kept..kept + 99, &[]);
        }
        assert_eq!((sequence.len(), sequence.check_invariants()), (200, Ok(())));
        let leaves = (0..200).filter(|rank| sequence.leaf(*rank).1.start == *rank).count();
        assert!(leaves <= 8, "{leaves} leaves");
    }
}
