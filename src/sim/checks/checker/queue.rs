//! Checks a queue whose elements all differ: none is lost, invented or taken twice, none overtakes another, and it never
//! seems empty while it has one. Together that is linearizability (Henzinger, Sezgin and Vafeiadis, *Aspect-Oriented
//! Linearizability Proofs*, 2013).

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use super::set::Added;

/// What the clients of a queue saw, each call from its beginning to its end.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    pub(crate) pushes: BTreeMap<u64, (Range<Duration>, Added)>,
    /// `None`: the queue was empty.
    pub(crate) pops: Vec<(Range<Duration>, Option<u64>)>,
    /// Pops whose answer was lost: each may have taken an element.
    pub(crate) unknown_pops: usize,
}

impl History {
    /// Describes the first violation. The queue has these elements in the end.
    pub(crate) fn violation(&self, left: &[u64]) -> Option<String> {
        let never = Duration::MAX..Duration::MAX;
        let popped = self.pops.iter().filter_map(|(time, element)| Some(((*element)?, time)));
        let mut taken = BTreeMap::new();
        for (element, time) in popped.chain(left.iter().map(|element| (*element, &never))) {
            if taken.insert(element, time).is_some() {
                return Some(format!("{element} came out twice"));
            }
            if self
                .pushes
                .get(&element)
                .is_none_or(|(push, added)| *added == Added::Never || time.end < push.start)
            {
                return Some(format!("{element} came out, and was not put in"));
            }
        }
        let sure = || self.pushes.iter().filter(|(_, (_, added))| *added == Added::Surely);
        let lost: Vec<_> = sure().map(|(element, _)| element).filter(|it| !taken.contains_key(it)).collect();
        if lost.len() > self.unknown_pops {
            return Some(format!("{lost:?} are lost, but only {} answers to pops", self.unknown_pops));
        }
        for (element, (push, _)) in sure() {
            let Some(pop) = taken.get(element) else { continue };
            for (time, other) in self.pops.iter().filter(|(time, _)| time.end < pop.start) {
                match other {
                    None if push.end < time.start => {
                        return Some(format!("it seemed empty, and had {element}"));
                    }
                    Some(other) if push.end < self.pushes[other].0.start => {
                        return Some(format!("{other} overtook {element}"));
                    }
                    _ => {}
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_violation_is_found() {
        let at = |time: u64| Duration::from_micros(10 * time)..Duration::from_micros(10 * time + 1);
        let judge = |pops: &[Option<u64>], left: &[u64], unknown_pops| {
            let pushes = [(1, Added::Surely), (2, Added::Surely), (3, Added::Perhaps), (4, Added::Never)];
            let pushes = pushes.map(|(element, added)| (element, (at(element), added))).into();
            let pops = (5..).map(at).zip(pops.iter().copied()).collect();
            History { pushes, pops, unknown_pops }.violation(left).unwrap_or_default()
        };
        assert_eq!(judge(&[Some(1), Some(2), None], &[], 0), "");
        assert_eq!(judge(&[Some(2)], &[3], 1), "");
        assert_eq!(judge(&[Some(2)], &[3], 0), "[1] are lost, but only 0 answers to pops");
        assert_eq!(judge(&[Some(1)], &[1, 2], 0), "1 came out twice");
        assert_eq!(judge(&[Some(1)], &[2, 4], 0), "4 came out, and was not put in");
        assert_eq!(judge(&[Some(2), Some(1)], &[], 0), "2 overtook 1");
        assert_eq!(judge(&[Some(1), None], &[2], 0), "it seemed empty, and had 2");
    }
}
