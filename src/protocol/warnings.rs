//! Limits the rate of warnings about peers: one that keeps sending invalid messages must not fill the log.

use std::collections::BTreeMap;
use std::time::Duration;

use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// Least time between two warnings about a peer for the same reason.
const INTERVAL: Duration = Duration::from_secs(10);
/// The most peers and reasons remembered, more than there are links. Beyond that all are forgotten, and may be logged
/// again.
const MAX_REMEMBERED: usize = 1024;

/// Limits the rate of warnings in the log. For each peer and reason, it has the time of the last logged warning, and
/// the number of warnings suppressed since.
#[derive(Debug, Default)]
pub struct WarningLimiter(BTreeMap<(NodeId, &'static str), (Timestamp, u64)>);

impl WarningLimiter {
    /// Counts a warning. `Some(n)`: log it now, after `n` suppressed ones; `None`: the last one was logged a short
    /// while ago.
    pub fn next(&mut self, peer: NodeId, what: &'static str, now: Timestamp) -> Option<u64> {
        if let Some((logged, suppressed)) = self.0.get_mut(&(peer, what)) {
            if now.since(*logged) < INTERVAL {
                *suppressed += 1;
                return None;
            }
            *logged = now;
            return Some(std::mem::take(suppressed));
        }
        if self.0.len() >= MAX_REMEMBERED {
            self.0.clear();
        }
        self.0.insert((peer, what), (now, 0));
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_limited_for_each_peer_and_reason() {
        let mut warnings = WarningLimiter::default();
        let at = |seconds| Timestamp::ZERO + Duration::from_secs(seconds);
        let [one, other] = [1, 2].map(|number| NodeId::from_public_key([number; 32]));
        assert_eq!(warnings.next(one, "x", at(0)), Some(0));
        assert_eq!(warnings.next(other, "x", at(1)), Some(0));
        assert_eq!(warnings.next(one, "x", at(1)), None);
        assert_eq!(warnings.next(one, "x", at(9)), None);
        assert_eq!(warnings.next(one, "y", at(9)), Some(0));
        assert_eq!(warnings.next(one, "x", at(10)), Some(2));
        assert_eq!(warnings.next(one, "x", at(11)), None);
        for number in 0..5000_u32 {
            let mut key = [7; 32];
            key[..4].copy_from_slice(&number.to_le_bytes());
            assert_eq!(warnings.next(NodeId::from_public_key(key), "x", at(12)), Some(0));
        }
        assert!(warnings.0.len() <= MAX_REMEMBERED);
    }
}
