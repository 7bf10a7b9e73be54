//! A map and a set of partitions, in the order of their ids.
//!
//! The driver looks up a group some twenty times for each write. The ids are small and dense, so a position in a
//! list saves the search in a tree. Insert only partitions of the swarm: the memory grows with the highest id.

use roundtable_core::id::PartitionId;

/// A value for some partitions.
#[derive(Debug)]
pub(super) struct PartitionMap<T>(Vec<Option<Box<T>>>);

impl<T> Default for PartitionMap<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> PartitionMap<T> {
    pub(super) fn get(&self, partition: PartitionId) -> Option<&T> {
        self.0.get(partition.0 as usize)?.as_deref()
    }

    pub(super) fn get_mut(&mut self, partition: PartitionId) -> Option<&mut T> {
        self.0.get_mut(partition.0 as usize)?.as_deref_mut()
    }

    /// Returns the value that it replaces.
    pub(super) fn insert(&mut self, partition: PartitionId, value: T) -> Option<T> {
        match grown(&mut self.0, partition.0 as usize) {
            Some(old) => Some(std::mem::replace(old, value)),
            free => {
                *free = Some(Box::new(value));
                None
            }
        }
    }

    pub(super) fn remove(&mut self, partition: PartitionId) -> Option<T> {
        Some(*self.0.get_mut(partition.0 as usize)?.take()?)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (PartitionId, &T)> {
        (0..).zip(&self.0).filter_map(|(number, value)| Some((PartitionId(number), value.as_deref()?)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (PartitionId, &mut T)> {
        (0..)
            .zip(&mut self.0)
            .filter_map(|(number, value)| Some((PartitionId(number), value.as_deref_mut()?)))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = PartitionId> {
        self.iter().map(|(partition, _)| partition)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }
}

/// Some partitions, a bit for each.
#[derive(Debug, Clone, Default)]
pub(super) struct PartitionSet(Vec<u64>);

impl PartitionSet {
    pub(super) fn insert(&mut self, partition: PartitionId) {
        let (word, bit) = position(partition);
        *grown(&mut self.0, word) |= bit;
    }

    pub(super) fn remove(&mut self, partition: PartitionId) {
        let (word, bit) = position(partition);
        if let Some(word) = self.0.get_mut(word) {
            *word &= !bit;
        }
    }

    pub(super) fn contains(&self, partition: PartitionId) -> bool {
        let (word, bit) = position(partition);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    pub(super) fn pop_first(&mut self) -> Option<PartitionId> {
        let (number, word) = (0..).zip(&self.0).find(|(_, word)| **word != 0)?;
        let first = PartitionId(number * u64::BITS + word.trailing_zeros());
        self.remove(first);
        Some(first)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn to_vec(&self) -> Vec<PartitionId> {
        let mut rest = self.clone();
        std::iter::from_fn(|| rest.pop_first()).collect()
    }
}

/// The word of a partition, and its bit.
fn position(partition: PartitionId) -> (usize, u64) {
    ((partition.0 / u64::BITS) as usize, 1 << (partition.0 % u64::BITS))
}

/// The element at this index. Extends the list with defaults if it is too short.
fn grown<T: Default>(list: &mut Vec<T>, at: usize) -> &mut T {
    if list.len() <= at {
        list.resize_with(at + 1, T::default);
    }
    &mut list[at]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_behave_like_a_tree(steps in prop::collection::vec((0..140_u32, any::<Option<u8>>()), 0..60)) {
            let (mut map, mut set, mut tree) = (PartitionMap::default(), PartitionSet::default(), BTreeMap::new());
            for (number, value) in steps {
                let partition = PartitionId(number);
                prop_assert_eq!(map.get(partition), tree.get(&partition));
                if let Some(value) = value {
                    prop_assert_eq!(map.insert(partition, value), tree.insert(partition, value));
                    set.insert(partition);
                } else {
                    prop_assert_eq!(map.remove(partition), tree.remove(&partition));
                    set.remove(partition);
                }
                prop_assert_eq!([map.is_empty(), set.is_empty()], [tree.is_empty(); 2]);
            }
            prop_assert!(map.iter().eq(tree.iter().map(|(partition, value)| (*partition, value))));
            prop_assert!(set.to_vec().iter().eq(tree.keys()));
        }
    }
}
