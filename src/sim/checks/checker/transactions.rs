//! Checks that transactions were strictly serializable: that they have an order which explains what each of them read,
//! and in which none stands before another that had ended when it began.
//!
//! **Method** (Adya, *Weak Consistency*, 1999; Kingsbury and Alvaro, *Elle*, 2020). Every value is written once, and a
//! transaction reads each key that it writes. So what it read names the transaction before it, and for each key the
//! order of all writes is known. From that follow the edges of a graph: from a transaction to those that read or replaced
//! its values, from a reader to the writer of the next value, and from a transaction to all that began after its end. A
//! cycle is a violation.
//!
//! A transaction with an unknown outcome has happened if somebody read a value of it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Names a transaction, and the values that it writes.
pub(crate) type Name = u64;

/// A transaction as its client saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) name: Name,
    /// Each key that it read, with the transaction that wrote the value; `None`: absent.
    pub(crate) reads: BTreeMap<String, Option<Name>>,
    /// Keys that it wrote; each is among `reads`.
    pub(crate) writes: BTreeSet<String>,
    pub(crate) began: Duration,
    /// `None`: its client never learned whether it happened.
    pub(crate) ended: Option<Duration>,
}

/// What a restored backup holds.
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) began: Duration,
    /// `None`: it had no leases, and need not be of one moment.
    pub(crate) ended: Option<Duration>,
    /// Each key, with the transaction that wrote its value; `None`: absent.
    pub(crate) values: BTreeMap<String, Option<Name>>,
}

impl Restored {
    /// Describes a transaction that the backup has in part, or lacks although it ended before.
    pub(crate) fn violation(&self, history: &[Seen]) -> Option<String> {
        let by_name: BTreeMap<Name, &Seen> = history.iter().map(|seen| (seen.name, seen)).collect();
        // The writes that led to its values.
        let mut writes = BTreeSet::new();
        for (key, last) in &self.values {
            let mut next = *last;
            while let Some(name) = next.filter(|name| writes.insert((*name, key))) {
                let Some(writer) = by_name.get(&name) else {
                    return Some(format!(
                        "has a value of {key} whose transaction {name} was refused: {self:?}"
                    ));
                };
                next = writer.reads.get(key).copied().flatten();
            }
        }
        history.iter().find_map(|seen| {
            let has = seen.writes.iter().filter(|key| writes.contains(&(seen.name, *key))).count();
            let is_due = has > 0 || seen.ended.is_some_and(|ended| ended < self.began);
            (is_due && has < seen.writes.len())
                .then(|| format!("has {has} of the writes of\n  {seen:?}\n  {self:?}"))
        })
    }
}

/// [`violation`], where each backup of one moment is a transaction that reads all keys.
pub(crate) fn violation_with(history: &[Seen], backups: &[Restored]) -> Option<String> {
    let read = |(name, Restored { began, ended, values }): (Name, &Restored)| {
        Some(Seen {
            name,
            reads: values.clone(),
            writes: BTreeSet::new(),
            began: *began,
            ended: Some((*ended)?),
        })
    };
    violation(
        &(0..Name::MAX)
            .rev()
            .zip(backups)
            .filter_map(read)
            .chain(history.iter().cloned())
            .collect::<Vec<_>>(),
    )
}

/// Describes a violation, if there is one. `history` has no transactions that were refused.
pub(crate) fn violation(history: &[Seen]) -> Option<String> {
    let happened = match happened(history) {
        Ok(happened) => happened,
        Err(what) => return Some(what),
    };
    let mut next: BTreeMap<(&str, Option<Name>), usize> = BTreeMap::new();
    for (index, seen) in happened.iter().enumerate() {
        for key in &seen.writes {
            let before = seen.reads.get(key).copied().flatten();
            if let Some(other) = next.insert((key, before), index) {
                let other = happened[other];
                return Some(format!("both replaced the same value of {key}:\n  {other:?}\n  {seen:?}"));
            }
        }
    }
    let graph = Graph::new(&happened, &next);
    let cycle = graph.cycle()?;
    let of_it = cycle.into_iter().filter_map(|node| happened.get(node));
    Some(of_it.map(|seen| format!("  {seen:?}")).collect::<Vec<_>>().join("\n"))
}

/// The transactions that happened. `Err`: a value was read that no such transaction can have written.
fn happened(history: &[Seen]) -> Result<Vec<&Seen>, String> {
    let by_name: BTreeMap<Name, &Seen> = history.iter().map(|seen| (seen.name, seen)).collect();
    let mut waiting: VecDeque<&Seen> = history.iter().filter(|seen| seen.ended.is_some()).collect();
    let mut happened: BTreeMap<Name, &Seen> = waiting.iter().map(|seen| (seen.name, *seen)).collect();
    while let Some(seen) = waiting.pop_front() {
        for (key, writer) in &seen.reads {
            let Some(writer) = writer else { continue };
            match by_name.get(writer).filter(|writer| writer.writes.contains(key)) {
                Some(writer) if happened.insert(writer.name, writer).is_none() => waiting.push_back(writer),
                Some(_) => {}
                None => {
                    return Err(format!(
                        "read a value of {key} whose transaction {writer} was refused:\n  {seen:?}"
                    ));
                }
            }
        }
    }
    Ok(happened.into_values().collect())
}

/// Who must come before whom. After the transactions come nodes for moments in time, which keep the number of edges low:
/// each transaction leads to the moment of its end, each moment to the next one, and each to those that begin after it.
struct Graph {
    edges: Vec<Vec<usize>>,
}

impl Graph {
    fn new(happened: &[&Seen], next: &BTreeMap<(&str, Option<Name>), usize>) -> Self {
        let index: BTreeMap<Name, usize> =
            happened.iter().enumerate().map(|(index, seen)| (seen.name, index)).collect();
        let mut ends: Vec<(Duration, usize)> =
            happened.iter().enumerate().filter_map(|(index, seen)| Some((seen.ended?, index))).collect();
        ends.sort_unstable();
        let mut edges = vec![Vec::new(); happened.len() + ends.len()];
        for (number, (_, ended)) in ends.iter().enumerate() {
            let moment = happened.len() + number;
            edges[*ended].push(moment);
            if number > 0 {
                edges[moment - 1].push(moment);
            }
        }
        for (reader, seen) in happened.iter().enumerate() {
            let before = ends.partition_point(|(ended, _)| *ended < seen.began);
            if before > 0 {
                edges[happened.len() + before - 1].push(reader);
            }
            for (key, writer) in &seen.reads {
                if let Some(writer) = writer.and_then(|writer| index.get(&writer)) {
                    edges[*writer].push(reader);
                }
                if let Some(replacer) = next.get(&(key.as_str(), *writer)).filter(|next| **next != reader) {
                    edges[reader].push(*replacer);
                }
            }
        }
        Self { edges }
    }

    /// A shortest cycle through one of the nodes that are on a cycle.
    fn cycle(&self) -> Option<Vec<usize>> {
        let mut missing = vec![0_usize; self.edges.len()];
        self.edges.iter().flatten().for_each(|to| missing[*to] += 1);
        let mut free: Vec<usize> = (0..missing.len()).filter(|node| missing[*node] == 0).collect();
        while let Some(node) = free.pop() {
            for to in &self.edges[node] {
                missing[*to] -= 1;
                if missing[*to] == 0 {
                    free.push(*to);
                }
            }
        }
        // What is left is on a cycle, or behind one.
        (0..missing.len()).filter(|node| missing[*node] > 0).find_map(|node| self.way_back(node))
    }

    fn way_back(&self, start: usize) -> Option<Vec<usize>> {
        let mut from: BTreeMap<usize, usize> = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        while let Some(node) = queue.pop_front() {
            for to in &self.edges[node] {
                if *to == start {
                    let mut way = vec![node];
                    while let Some(before) =
                        way.last().filter(|last| **last != start).and_then(|last| from.get(last))
                    {
                        way.push(*before);
                    }
                    way.reverse();
                    return Some(way);
                }
                if !from.contains_key(to) {
                    from.insert(*to, node);
                    queue.push_back(*to);
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::seq::IteratorRandom as _;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const KEYS: u64 = 6;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// A transaction that takes effect somewhere between its beginning and its end.
    fn seen(name: Name, reads: &[(&str, Option<Name>)], writes: &[&str], at: (u64, u64)) -> Seen {
        Seen {
            name,
            reads: reads.iter().map(|(key, writer)| ((*key).to_owned(), *writer)).collect(),
            writes: writes.iter().map(|key| (*key).to_owned()).collect(),
            began: ms(at.0),
            ended: Some(ms(at.1)),
        }
    }

    /// Transactions that ran one after the other, as clients that overlap see them. Some outcomes are unknown.
    fn good(seed: u64) -> Vec<Seen> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut store: BTreeMap<String, Name> = BTreeMap::new();
        let mut history = Vec::new();
        for name in 1..rng.random_range(20..200) {
            let count = rng.random_range(1..4);
            let keys: Vec<String> = (0..KEYS).map(|key| format!("k{key}")).sample(&mut rng, count);
            let writes: BTreeSet<String> = keys.iter().filter(|_| rng.random()).cloned().collect();
            let reads = keys.iter().map(|key| (key.clone(), store.get(key).copied())).collect();
            let moment = name * 10;
            let is_known = rng.random_bool(0.9);
            if is_known || rng.random() {
                store.extend(writes.iter().map(|key| (key.clone(), name)));
            }
            let (began, ended) = (moment - rng.random_range(0..9), moment + rng.random_range(0..50));
            history.push(Seen { name, reads, writes, began: ms(began), ended: is_known.then(|| ms(ended)) });
        }
        history
    }

    #[test]
    #[ignore = "slow"]
    fn good_histories_pass() {
        for seed in 0..1000 {
            assert_eq!(violation(&good(seed)), None, "seed {seed}");
        }
    }

    #[test]
    fn planted_violations_are_found() {
        let (a, b) = (("a", None), ("b", None));
        let writer = seen(1, &[a, b], &["a", "b"], (0, 10));
        let cases = [
            ("a lost update", vec![seen(2, &[a], &["a"], (0, 10))]),
            ("half of a transaction", vec![seen(2, &[("a", Some(1)), b], &[], (0, 10))]),
            ("an old value", vec![seen(2, &[a], &[], (11, 12))]),
            ("a value of nobody", vec![seen(2, &[("a", Some(7))], &[], (0, 10))]),
        ];
        for (what, others) in cases {
            let history = [vec![writer.clone()], others].concat();
            assert!(violation(&history).is_some(), "{what}");
        }
        // Each misses what the other wrote.
        let skew = [seen(1, &[a, b], &["a"], (0, 10)), seen(2, &[a, b], &["b"], (0, 10))];
        assert!(violation(&skew).is_some());
        // Each alone would be an order.
        assert_eq!(violation(&skew[..1]), None);
    }

    #[test]
    fn a_backup_with_half_a_transaction_or_without_an_earlier_one_is_found() {
        let history = [
            seen(1, &[("a", None), ("b", None)], &["a", "b"], (0, 10)),
            seen(2, &[("a", Some(1))], &["a"], (20, 30)),
        ];
        let is_right = |began, a, b| {
            let values = BTreeMap::from([("a".to_owned(), a), ("b".to_owned(), b)]);
            Restored { began: ms(began), ended: None, values }.violation(&history).is_none()
        };
        assert!(is_right(5, None, None) && is_right(15, Some(1), Some(1)) && is_right(15, Some(2), Some(1)));
        assert!(!is_right(5, Some(2), None) && !is_right(15, None, None) && !is_right(5, Some(7), None));
    }

    #[test]
    fn a_backup_with_a_write_but_not_the_one_before_it_is_found() {
        let history =
            [seen(1, &[("job", None)], &["job"], (1, 2)), seen(2, &[("id", None)], &["id"], (3, 4))];
        let is_right = |job, id| {
            let values = BTreeMap::from([("job".to_owned(), job), ("id".to_owned(), id)]);
            violation_with(&history, &[Restored { began: ms(0), ended: Some(ms(9)), values }]).is_none()
        };
        assert!(is_right(None, None) && is_right(Some(1), None) && !is_right(None, Some(2)));
    }

    #[test]
    #[ignore = "slow"]
    fn a_planted_stale_read_is_found_in_any_history() {
        let mut found = 0;
        for seed in 0..300 {
            let mut history = good(seed);
            let Some((key, old)) = history.iter().find_map(|seen| {
                let key = seen.writes.first().filter(|_| seen.ended.is_some())?;
                Some((key.clone(), seen.reads.get(key).copied().flatten()))
            }) else {
                continue;
            };
            history.push(seen(10_000, &[(&key, old)], &[], (10_000, 10_001)));
            assert!(violation(&history).is_some(), "seed {seed}");
            found += 1;
        }
        assert!(found > 250, "only {found} histories had a write");
    }
}
