//! Adds or removes many elements in one pass over each tree, with the same effect as one after the other.
//!
//! By itself, an element costs several searches and copies of a leaf, and the node does nothing else meanwhile. Sorted,
//! all elements of a leaf share that work.

use std::ops::Range;

use super::sequence::Sequence;
use super::{Collection, Score, When, index_order, order};
use crate::kind::{Kind, push_string, strings};

/// A name with its key in [`order`], and its position among the names of an action.
type Named<'a> = ((u32, &'a [u8]), usize);

/// Where a name is, or would be.
struct Located<'a> {
    /// The name's position in the index, or in a set.
    position: usize,
    /// The rank of its record, and that record.
    old: Option<(usize, &'a [u8])>,
}

/// Splices of one sequence, collected in any order. Insertions at the same rank keep the order in which they were
/// added.
#[derive(Default)]
struct Splices {
    each: Vec<(Range<usize>, Range<usize>)>,
    strings: Vec<u8>,
}

impl Splices {
    fn push(&mut self, rank: usize, removes: bool, new: Option<&[u8]>) {
        let from = self.strings.len();
        if let Some(new) = new {
            push_string(&mut self.strings, new);
        }
        self.each.push((rank..rank + usize::from(removes), from..self.strings.len()));
    }

    fn apply(mut self, sequence: &mut Sequence) {
        if self.each.is_empty() {
            return;
        }
        self.each.sort_by_key(|(ranks, _)| (ranks.start, ranks.end));
        let each: Vec<_> = self.each.into_iter().map(|(ranks, new)| (ranks, &self.strings[new])).collect();
        sequence.splice_each(&each);
    }
}

impl Collection {
    /// Puts elements, and returns how many were written. `None`: nothing was done, they must go one by one.
    pub(super) fn put_many(&mut self, elements: &[u8], when: When) -> Option<usize> {
        self.build_index();
        let first = if self.kind == Kind::Hash { self.next_number().0 } else { 0 };
        let records = strings(elements)
            .zip(0..)
            .filter_map(|(element, at)| self.record_of(element, || Score(first + at)));
        let records: Vec<_> = records.collect();
        let names = sorted(records.iter().map(|record| self.name(record)));
        let mut in_records = Splices::default();
        let mut in_index = Splices::default();
        let mut added = Vec::new();
        let mut written = 0;
        for (same, Located { position, old }) in self.locate(&names)? {
            let mut now = old.map(|(_, record)| record);
            let mut earliest = now;
            for record in same.iter().map(|(_, at)| &records[*at][..]) {
                if when.allows(now, record) && now != Some(record) {
                    now = Some(record);
                    earliest = earliest.or(Some(record));
                    written += 1;
                }
            }
            let Some((now, earliest)) =
                now.filter(|now| old.is_none_or(|(_, old)| old != *now)).zip(earliest)
            else {
                continue;
            };
            // A field keeps its position.
            let new = if self.kind == Kind::Hash {
                Score::split(earliest).0.with(self.element(now))
            } else {
                now.to_vec()
            };
            match (self.kind, old) {
                (Kind::Set, _) => in_records.push(position, false, Some(&new)),
                (Kind::Hash, Some((rank, _))) => in_records.push(rank, true, Some(&new)),
                _ => {
                    if let Some((rank, _)) = old {
                        in_records.push(rank, true, None);
                    }
                    in_index.push(position, old.is_some(), Some(&self.entry(&new)));
                    added.push((Score::split(&new).0, new));
                }
            }
        }
        added.sort_unstable();
        let ranks = self.records.partition_points(&added, |other, (_, new)| other < &new[..]);
        for ((rank, _), (_, new)) in ranks.into_iter().zip(&added) {
            in_records.push(rank, false, Some(new));
        }
        self.splice_both(in_records, in_index);
        Some(written)
    }

    /// Removes the elements with these names, and returns their number. `None`: nothing was done; remove them one by
    /// one.
    pub(super) fn delete_many(&mut self, names: &[u8]) -> Option<usize> {
        self.build_index();
        let mut in_records = Splices::default();
        let mut in_index = Splices::default();
        for (_, Located { position, old }) in self.locate(&sorted(strings(names)))? {
            if let Some((rank, _)) = old {
                in_records.push(rank, true, None);
                in_index.push(position, true, None);
            }
        }
        let removed = in_records.each.len();
        self.splice_both(in_records, in_index);
        Some(removed)
    }

    /// Removes the elements of these ranks, which must ascend. Returns their number.
    pub(super) fn remove_each(&mut self, ranks: &[usize]) -> usize {
        let in_index = self.index_splices(ranks.iter().filter_map(|rank| self.records.get(*rank)), true);
        let each = ranks.iter().map(|rank| (*rank..rank + 1, 0..0)).collect();
        self.splice_both(Splices { each, strings: Vec::new() }, in_index);
        ranks.len()
    }

    /// Adds these records to the index, if there is one.
    pub(super) fn index_many(&mut self, records: &[u8]) {
        let in_index = self.index_splices(strings(records), false);
        self.splice_both(Splices::default(), in_index);
    }

    /// Removes the records of these ranks from the index, if there is one.
    pub(super) fn unindex_many(&mut self, ranks: Range<usize>) {
        let in_index = self.index_splices(self.records.range(ranks, false), true);
        self.splice_both(Splices::default(), in_index);
    }

    fn index_splices<'a>(&self, records: impl Iterator<Item = &'a [u8]>, removes: bool) -> Splices {
        let mut splices = Splices::default();
        let Some(index) = &self.index else { return splices };
        let mut entries: Vec<_> = records.map(|it| (order(self.name(it)), Score::split(it).0)).collect();
        entries.sort_unstable();
        let positions = index.partition_points(&entries, |other, entry| index_order(other) < *entry);
        let mut free = 0;
        for ((position, _), ((_, name), first)) in positions.into_iter().zip(entries) {
            if removes {
                // Equal entries follow each other.
                splices.push(position.max(free), true, None);
                free = position.max(free) + 1;
            } else {
                splices.push(position, false, Some(&first.with(name)));
            }
        }
        splices
    }

    fn splice_both(&mut self, in_records: Splices, in_index: Splices) {
        in_records.apply(&mut self.records);
        if let Some(index) = &mut self.index {
            in_index.apply(index);
        }
    }

    /// Finds each of these sorted names once. `None`: the collection has one of them twice, as it can if a client has
    /// written its flat form.
    fn locate<'a>(
        &'a self,
        names: &'a [Named<'a>],
    ) -> Option<impl Iterator<Item = (&'a [Named<'a>], Located<'a>)>> {
        let groups: Vec<_> = names.chunk_by(|one, next| one.0 == next.0).collect();
        let name_in = |entry: &'a [u8]| if self.index.is_some() { Score::split(entry).1 } else { entry };
        let by_name = self.index.as_ref().unwrap_or(&self.records);
        let positions = by_name.partition_points(&groups, |entry, same| order(name_in(entry)) < same[0].0);
        let mut located = Vec::with_capacity(groups.len());
        let mut entries = Vec::new();
        for (same, (position, found)) in groups.iter().zip(positions) {
            let [entry, again] = found.map(|entry| entry.filter(|entry| name_in(entry) == same[0].0.1));
            if again.is_some() {
                return None;
            }
            if let Some(entry) = entry.filter(|_| self.index.is_some()) {
                entries.push((
                    if self.kind == Kind::Hash { &entry[..Score::BYTES] } else { entry },
                    located.len(),
                ));
            }
            located.push(Located { position, old: entry.map(|record| (position, record)) });
        }
        entries.sort_unstable();
        let ranks = self.records.partition_points(&entries, |record, (entry, _)| record < *entry);
        for ((rank, [record, _]), (_, at)) in ranks.into_iter().zip(entries) {
            located[at].old = record.map(|record| (rank, record));
        }
        Some(groups.into_iter().zip(located))
    }
}

fn sorted<'a>(names: impl Iterator<Item = &'a [u8]>) -> Vec<Named<'a>> {
    let mut names: Vec<_> = names.map(order).zip(0..).collect();
    names.sort_unstable();
    names
}

/// Puts elements in the order of their flat form, and drops those whose name came before. Returns how many it dropped.
pub fn arrange(kind: Kind, elements: &mut Vec<Vec<u8>>) -> usize {
    let name: fn(&[u8]) -> &[u8] = match kind {
        Kind::Set => |member| member,
        Kind::SortedSet => |element| Score::split(element).1,
        Kind::Hash => |element| strings(element).next().unwrap_or_default(),
        Kind::String | Kind::List | Kind::Stream => return 0,
    };
    let mut names = sorted(elements.iter().map(|element| name(element)));
    names.dedup_by_key(|(name, _)| *name);
    let mut kept: Vec<_> = names.into_iter().map(|(_, at)| at).collect();
    match kind {
        Kind::Hash => kept.sort_unstable(),
        Kind::SortedSet => kept.sort_unstable_by_key(|at| &elements[*at]),
        _ => {}
    }
    let dropped = elements.len() - kept.len();
    *elements = kept.into_iter().map(|at| std::mem::take(&mut elements[at])).collect();
    dropped
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;
    use crate::collection::{Action, Edits, FEW, Span};
    use crate::joined;

    /// Runs an action, and returns its number and whether it has changed anything.
    fn run(collection: &mut Collection, action: Action<'_>) -> (i64, bool) {
        let edited = collection.run_all(&Edits::of(collection.kind, action), usize::MAX);
        (edited.result.unwrap().number.unwrap_or(0), edited.has_changed)
    }

    #[test]
    #[ignore = "slow"]
    fn many_elements_at_once_have_the_effect_of_one_after_the_other() {
        for seed in roundtable_core::seeds::seeds(12) {
            let mut rng = StdRng::seed_from_u64(seed);
            let kind = [Kind::Hash, Kind::Set, Kind::SortedSet][usize::try_from(seed % 3).unwrap()];
            // Long names make deep trees.
            let (names, width) = if seed % 2 == 0 { (300, 1) } else { (2000, 400) };
            let name = |rng: &mut StdRng| format!("{:width$}", rng.random_range(0..names)).into_bytes();
            let element = |rng: &mut StdRng| match (kind, name(rng), rng.random_range(0..4_u8)) {
                _ if rng.random_ratio(1, 100) => vec![9],
                (Kind::Hash, name, value) => joined([name, vec![value]]),
                (Kind::SortedSet, name, score) => Score::of(score.into()).with(&name),
                (_, name, _) => name,
            };
            // A flat form may have a name twice.
            let mut first: Vec<_> = (0..60).map(|_| element(&mut rng)).filter(|it| *it != [9]).collect();
            first.sort();
            let mut many =
                Collection::from_flat(kind, &if kind == Kind::Hash { first.concat() } else { joined(first) });
            many.build_index();
            let mut single = many.clone();
            for step in 0..24 {
                let mut maybe = || rng.random_ratio(1, 3).then(|| rng.random());
                let (when, counts_changes) = (When { exists: maybe(), higher: maybe() }, rng.random());
                let deletes = step % 3 == 2;
                let count = rng.random_range(FEW + 1..4 * FEW);
                let all: Vec<_> =
                    (0..count).map(|_| if deletes { name(&mut rng) } else { element(&mut rng) }).collect();
                let change = |collection: &mut Collection, all: &[Vec<u8>]| {
                    let elements = &joined(all);
                    run(
                        collection,
                        if deletes {
                            Action::Delete(elements)
                        } else {
                            Action::Put { elements, when, counts_changes }
                        },
                    )
                };
                let each = all.chunks(1).map(|one| change(&mut single, one));
                let expected = each.fold((0, false), |sum, one| (sum.0 + one.0, sum.1 || one.1));
                assert_eq!(change(&mut many, &all), expected, "seed {seed}, step {step}");
                let ranks: Vec<_> = (0..many.len()).filter(|_| rng.random_ratio(1, 20)).collect();
                many.remove_each(&ranks);
                for rank in ranks.into_iter().rev().map(|rank| i64::try_from(rank).unwrap()) {
                    run(&mut single, Action::Remove { span: Span::Ranks(rank, rank), limit: 1 });
                }
                assert_eq!(
                    (&many, many.bytes(), many.check_invariants()),
                    (&single, single.bytes(), Ok(())),
                    "seed {seed}"
                );
                let mut anew = Collection { index: None, ..many.clone() };
                anew.build_index();
                assert!(
                    anew.index.iter().flat_map(Sequence::iter).eq(many.index.iter().flat_map(Sequence::iter))
                );
            }
        }
    }
}
