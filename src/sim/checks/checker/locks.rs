//! Checks that the critical sections under a lock did not overlap, as the fenced store saw them, and ran in the order
//! in which they were requested.
//!
//! **Exclusion.** Each section writes to one key when it begins and again when it ends, under its token. The versions
//! of these writes are positions in one log, so they order the writes without any clock. A section whose second write
//! was refused was overtaken, and did no harm; two sections that both wrote twice must not overlap.
//!
//! **Fairness.** A position in a queue has an arrival: the log index of its request. Each holder reads the queue
//! while it holds the lock. It must see no waiter that arrived before itself ([`Queue`]); of two holders, the one
//! that arrived first has the lower token; and a request, which has a unique name, must not be seen at two positions,
//! unless its process was paused or cut off meanwhile ([`Away`]): then its position may have expired.

use std::collections::BTreeMap;
use std::time::Duration;

use roundtable_core::id::{FencingToken, Version};
use serde::{Deserialize, Serialize};

/// Identifies a request: the process, the contender in it, and the number of the contender's earlier requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct LockRequest {
    /// The process.
    pub(crate) process: u32,
    /// The contender.
    pub(crate) lane: u32,
    /// Its requests before this one.
    pub(crate) number: u32,
}

impl LockRequest {
    /// The note that others see in the lock's queue.
    pub(crate) fn note(self) -> Vec<u8> {
        format!("{}.{}.{}", self.process, self.lane, self.number).into_bytes()
    }

    /// Parses a note.
    pub(crate) fn of(note: &[u8]) -> Option<Self> {
        let mut parts = std::str::from_utf8(note).ok()?.split('.').map(str::parse);
        let mut next = || parts.next()?.ok();
        Some(Self { process: next()?, lane: next()?, number: next()? })
    }
}

/// A lock's queue as its holder saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Queue {
    /// When the holder asked for it, and when it got the response. The queue was like this at some time in between.
    pub(crate) asked: Duration,
    pub(crate) answered: Duration,
    /// The holder's own arrival.
    pub(crate) holder: Version,
    /// The waiters, in the order of the queue.
    pub(crate) waiters: Vec<(Version, LockRequest)>,
}

/// One critical section as its holder saw it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Section {
    /// The request that it belongs to.
    pub(crate) request: LockRequest,
    /// The fencing token of its grant.
    pub(crate) token: FencingToken,
    /// When the lock was requested, by a clock that all holders share.
    pub(crate) asked: Duration,
    /// When the holder learned of the grant.
    pub(crate) granted: Duration,
    /// Just before the holder released the lock.
    pub(crate) released: Duration,
    /// Its first write, if that was acknowledged.
    pub(crate) entered: Option<Version>,
    /// Its last write, if that was acknowledged.
    pub(crate) left: Option<Version>,
    /// How long its last write took.
    pub(crate) wrote_within: Duration,
    /// The queue in between, if the holder held the lock then.
    pub(crate) queue: Option<Queue>,
    /// Whether the store refused a write, because a holder with a higher token had written before.
    pub(crate) fenced: bool,
    /// Whether the holder was told, before it ended, that the lock was lost.
    pub(crate) lost: bool,
}

/// A time in which a process was paused or cut off, so that its positions may have expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Away {
    /// The process.
    pub(crate) process: u32,
    /// When it began.
    pub(crate) from: Duration,
    /// When it ended.
    pub(crate) to: Duration,
}

/// Describes all violations of exclusion.
pub(crate) fn violations(sections: &[Section]) -> Vec<String> {
    let mut found = Vec::new();
    for section in sections.iter().filter(|section| section.fenced && !section.lost) {
        found.push(format!("a holder that was overtaken was not told: {section:?}"));
    }
    let mut by_token: BTreeMap<FencingToken, &Section> = BTreeMap::new();
    for section in sections {
        if let Some(other) = by_token.insert(section.token, section) {
            found.push(format!("one token was granted twice: {other:?} and {section:?}"));
        }
    }
    // Accepted sections must follow each other.
    let mut spans: Vec<(Version, Version, FencingToken)> = sections
        .iter()
        .filter_map(|section| Some((section.entered?, section.left?, section.token)))
        .collect();
    spans.sort_unstable();
    for pair in spans.windows(2) {
        let ((_, left, first), (entered, _, second)) = (pair[0], pair[1]);
        if entered < left {
            found.push(format!("the sections under {first} and {second} overlap"));
        }
        if second <= first {
            found.push(format!("the section under {second} came after that under {first}"));
        }
    }
    // A holder that had the lock before another requested it has the lower token.
    let mut by_grant: Vec<&Section> = sections.iter().collect();
    by_grant.sort_unstable_by_key(|section| section.granted);
    let mut by_asking: Vec<&Section> = sections.iter().collect();
    by_asking.sort_unstable_by_key(|section| section.asked);
    let mut granted = by_grant.into_iter().peekable();
    let mut highest = FencingToken::default();
    for section in by_asking {
        while let Some(earlier) = granted.next_if(|earlier| earlier.granted < section.asked) {
            highest = highest.max(earlier.token);
        }
        if section.token <= highest {
            found.push(format!("{} was granted after {highest}", section.token));
        }
    }
    found
}

/// The result of the fairness check.
#[derive(Debug, Default)]
pub(crate) struct Fairness {
    /// Descriptions of all violations.
    pub(crate) found: Vec<String>,
    /// Holders that saw others wait: without them nothing was checked.
    pub(crate) judged: usize,
    /// Requests that lost their position while their process was away.
    pub(crate) excused: usize,
}

/// Checks that no waiter was passed over while its process was there.
pub(crate) fn fairness(sections: &[Section], away: &[Away]) -> Fairness {
    let mut fairness = Fairness::default();
    // Each position of each request, a time by which the request was there, and one until which it certainly stayed.
    let mut positions: BTreeMap<LockRequest, BTreeMap<Version, (Duration, Duration)>> = BTreeMap::new();
    let mut by_arrival: BTreeMap<Version, &Section> = BTreeMap::new();
    for section in sections {
        let Some(queue) = &section.queue else { continue };
        fairness.judged += usize::from(!queue.waiters.is_empty());
        for (arrival, request) in &queue.waiters {
            if *arrival < queue.holder {
                fairness
                    .found
                    .push(format!("{request:?}, waiting since {arrival}, was passed over: {section:?}"));
            }
        }
        for (arrival, request) in queue.waiters.iter().chain([&(queue.holder, section.request)]) {
            let seen = positions.entry(*request).or_default().entry(*arrival);
            let seen = seen.or_insert((queue.answered, queue.asked));
            *seen = (seen.0.min(queue.answered), seen.1.max(queue.asked));
        }
        if let Some(other) = by_arrival.insert(queue.holder, section) {
            fairness.found.push(format!("one place was granted twice: {other:?} and {section:?}"));
        }
    }
    let in_order: Vec<_> = by_arrival.values().collect();
    for pair in in_order.windows(2) {
        if pair[0].token > pair[1].token {
            fairness.found.push(format!("a later request was served first: {:?} and {:?}", pair[0], pair[1]));
        }
    }
    for (request, positions) in positions {
        let positions: Vec<_> = positions.into_iter().collect();
        for pair in positions.windows(2) {
            let ((first, (_, last_seen)), (second, (seen_again, _))) = (pair[0], pair[1]);
            let was_away = away.iter().any(|away| {
                away.process == request.process && away.from <= seen_again && away.to >= last_seen
            });
            if was_away {
                fairness.excused += 1;
            } else {
                fairness.found.push(format!(
                    "{request:?} was there and lost its place: at {first} until {last_seen:?}, at {second} from {seen_again:?}"
                ));
            }
        }
    }
    fairness
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(process: u32) -> LockRequest {
        LockRequest { process, lane: 0, number: 0 }
    }

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn section(token: u64, entered: u64, left: u64) -> Section {
        Section {
            request: request(u32::try_from(token).expect("small")),
            token: FencingToken(token),
            asked: at(token * 10),
            granted: at(token * 10 + 5),
            released: at(token * 10 + 8),
            entered: Some(Version(entered)),
            left: Some(Version(left)),
            wrote_within: at(1),
            queue: None,
            fenced: false,
            lost: false,
        }
    }

    /// A section with this token, and the queue that it saw: the holder's arrival, then each waiter's arrival and
    /// process.
    fn saw(token: u64, arrival: u64, waiters: &[(u64, u32)]) -> Section {
        let waiters =
            waiters.iter().map(|(arrival, process)| (Version(*arrival), request(*process))).collect();
        let mut section = section(token, 0, 0);
        let (asked, answered) = (section.granted, section.granted);
        section.queue = Some(Queue { asked, answered, holder: Version(arrival), waiters });
        section
    }

    #[test]
    fn consecutive_sections_pass() {
        let mut overtaken = section(2, 4, 0);
        overtaken.left = None;
        assert!(violations(&[section(1, 1, 3), overtaken, section(3, 6, 9)]).is_empty());
    }

    #[test]
    fn planted_faults_are_found() {
        let found = |sections: &[Section], what: &str| {
            let found = violations(sections);
            assert!(found.iter().any(|one| one.contains(what)), "{found:?}");
        };
        found(&[section(1, 1, 3), section(2, 2, 5)], "overlap");
        found(&[section(1, 1, 9), section(2, 2, 5)], "overlap");
        found(&[section(3, 1, 3), section(2, 4, 5)], "came after");
        found(&[section(3, 1, 3), section(3, 4, 5)], "twice");
        let mut trusting = section(2, 4, 5);
        trusting.fenced = true;
        found(&[trusting], "not told");
        let mut late = section(2, 4, 5);
        late.asked = Duration::from_secs(1);
        found(&[section(3, 6, 7), late], "granted after");
    }

    #[test]
    fn the_order_of_arrival_is_fair() {
        // The fourth arrives while the second holds; the third leaves the queue by itself.
        let served =
            [saw(1, 1, &[(2, 2), (3, 3)]), saw(2, 2, &[(3, 3), (9, 4)]), saw(4, 9, &[]), section(5, 10, 11)];
        let fairness = fairness(&served, &[]);
        assert!(fairness.found.is_empty(), "{:?}", fairness.found);
        assert_eq!((fairness.judged, fairness.excused), (2, 0));
    }

    #[test]
    fn planted_unfairness_is_found() {
        let found = |sections: &[Section], what: &str| {
            let found = fairness(sections, &[]).found;
            assert!(found.iter().any(|one| one.contains(what)), "{found:?}");
        };
        found(&[saw(3, 7, &[(4, 9)])], "was passed over");
        found(&[saw(3, 7, &[]), saw(4, 6, &[])], "served first");
        found(&[saw(3, 7, &[]), saw(4, 7, &[])], "twice");
        // Seen at 4, and granted as one that arrived at 8.
        found(&[saw(1, 1, &[(4, 9)]), saw(9, 8, &[])], "lost its place");
        found(&[saw(1, 1, &[(4, 9)]), saw(2, 5, &[(8, 9)])], "lost its place");
    }

    #[test]
    fn only_a_process_that_was_away_may_lose_a_position() {
        let served = [saw(1, 1, &[(4, 9)]), saw(2, 5, &[(8, 9)])];
        let judge = |process, from, to| {
            let fairness = fairness(&served, &[Away { process, from: at(from), to: at(to) }]);
            (fairness.found.len(), fairness.excused)
        };
        // It was last seen at 15, and again at 25.
        assert_eq!(judge(9, 16, 24), (0, 1));
        assert_eq!(judge(9, 0, 15), (0, 1));
        assert_eq!(judge(8, 16, 24), (1, 0));
        assert_eq!(judge(9, 0, 14), (1, 0));
        assert_eq!(judge(9, 26, 30), (1, 0));
    }

    #[test]
    fn a_late_response_does_not_show_that_a_position_lasted() {
        let mut served = [saw(1, 1, &[(4, 9)]), saw(2, 5, &[(8, 9)])];
        // The first holder asks at 15.
        served[0].queue.as_mut().expect("it has looked").answered = at(24);
        let found =
            |from, to| fairness(&served, &[Away { process: 9, from: at(from), to: at(to) }]).found.len();
        assert_eq!([found(0, 20), found(0, 14), found(26, 30)], [0, 1, 1]);
        assert_eq!(fairness(&served, &[]).found.len(), 1);
    }

    #[test]
    fn a_request_is_identified_by_its_note() {
        let request = LockRequest { process: 1, lane: 20, number: 300 };
        assert_eq!(LockRequest::of(&request.note()), Some(request));
        assert_eq!(LockRequest::of(b"backup (17)"), None);
    }
}
