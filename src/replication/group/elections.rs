//! Votes and campaigns.
//!
//! **Rule.** A replica that hears from its leader supports no other one for a fixed time: its *vote guard*.
//! Reads under the leader lease rely on it. So within its vote guard a replica neither votes (except in a leadership
//! transfer, before which the leader has given up that lease) nor campaigns.
//!
//! When the leader's link breaks, the survivors do not wait for election timeouts: the linked one with the lowest id
//! campaigns as soon as its vote guard has passed, the next a step later. Raft's own timeouts remain, for leaders
//! that fall silent while their links are up. They use the driver's random numbers, so that the same seed gives the
//! same run.
//!
//! A voter responds only when its vote is on its disk. If that disk is very slow, a candidate that restarts its
//! campaign before the vote arrives never wins. So a candidate waits for the votes that it has asked for, with a
//! backoff that at least doubles after each failure. After a transfer of leadership it starts with the maximum backoff.

use std::time::Duration;

use raft::StateRole;
use rand::RngExt;

use super::messages::TRANSFER_CONTEXT;
use super::replicas::Replicas;
use super::{Group, GroupContext, RawRaft};
use crate::{MultiRaftConfig, Output, Refusal};
use roundtable_core::backoff::Backoff;
use roundtable_core::id::{NodeId, ReplicaId};
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_wire::raft::RaftMessage;

/// Shortest and longest pause between campaigns in a group without a leader whose quorum is linked.
const CAMPAIGN_RETRY: Duration = Duration::from_millis(100);
const CAMPAIGN_RETRY_MAX: Duration = Duration::from_millis(1600);
/// The longest that a candidate waits for votes. The first wait is [`CAMPAIGN_RETRY`].
const VOTE_WAIT_MAX: Duration = Duration::from_secs(10);

/// When a replica may vote, and when it campaigns.
#[derive(Debug, Default)]
pub(super) struct ElectionState {
    /// Until then this replica supports no other leader. Never decreases.
    vote_guard_until: Timestamp,
    /// The election timeout of this term.
    // Invariant: within `election_bounds`, or Raft would panic.
    timeout_ticks: usize,
    /// The leader in the last [`Output::LeaderChanged`].
    announced: Option<NodeId>,
    /// When to campaign next, and the number of campaigns since the group had a leader.
    // Invariant: a replica without state plans none.
    campaign_at: Option<Timestamp>,
    campaigns: u32,
    vote_wait: VoteWait,
}

/// A candidate's wait for real votes, since the group had a leader or a voter's link changed.
#[derive(Debug, Default)]
struct VoteWait {
    /// Until then, a candidate begins no new campaign.
    until: Timestamp,
    /// In how many terms it has asked for votes, and the last of them.
    requests: u32,
    term: u64,
    /// When it asked in that term.
    asked_at: Timestamp,
    /// How long the latest response to that request took; zero without one.
    response_time: Duration,
}

impl ElectionState {
    pub(super) fn in_vote_guard(&self, now: Timestamp) -> bool {
        now < self.vote_guard_until
    }

    pub(super) fn renew_vote_guard(&mut self, cx: &GroupContext) {
        self.guard_until(cx.now + cx.config.lease);
    }

    pub(super) fn guard_until(&mut self, until: Timestamp) {
        self.vote_guard_until = self.vote_guard_until.max(until);
    }

    pub(super) fn plans_campaign(&self) -> bool {
        self.campaign_at.is_some()
    }

    pub(super) fn end_campaigns(&mut self) {
        self.campaign_at = None;
        self.campaigns = 0;
        self.vote_wait = VoteWait::default();
    }

    /// The replica has become a candidate. Its requests go out when its own vote is on the disk.
    pub(super) fn note_candidacy(&mut self, cx: &GroupContext) {
        self.vote_wait.until = cx.now + VOTE_WAIT_MAX;
    }

    /// This request for a real vote goes out now.
    pub(super) fn note_vote_request(
        &mut self,
        request: &RaftMessage,
        replicas: &Replicas,
        cx: &mut GroupContext,
    ) {
        let term = request.term;
        if term == self.vote_wait.term {
            return;
        }
        let wait = if request.context == TRANSFER_CONTEXT {
            // The former leader may have handed over because of its slow disk. If its vote is lost, it campaigns itself.
            VOTE_WAIT_MAX
        } else {
            // A response that came too late shows how long to wait. A lost one doesn't.
            let doubled = Backoff::new(CAMPAIGN_RETRY, VOTE_WAIT_MAX).after(self.vote_wait.requests);
            doubled.max(2 * self.vote_wait.response_time)
        };
        // The rank keeps two candidates from splitting the votes again.
        let until = cx.now + (wait + cx.config.campaign_step * replicas.rank(cx)).min(VOTE_WAIT_MAX);
        let requests = self.vote_wait.requests + 1;
        self.vote_wait = VoteWait { until, requests, term, asked_at: cx.now, response_time: Duration::ZERO };
        cx.timers.insert((until, replicas.partition()));
    }

    pub(super) fn note_vote_response(&mut self, term: u64, now: Timestamp) {
        if term == self.vote_wait.term {
            self.vote_wait.response_time = now.since(self.vote_wait.asked_at);
        }
    }

    pub(super) fn wake_at_campaign(&self, replicas: &Replicas, cx: &mut GroupContext) {
        cx.timers.extend(self.campaign_at.map(|at| (at.max(cx.now), replicas.partition())));
    }

    /// Whether the replica is a candidate that still waits for votes.
    pub(super) fn awaits_votes(&self, raw: &RawRaft, now: Timestamp) -> bool {
        raw.raft.state == StateRole::Candidate
            && now < self.vote_wait.until
            && !planted(Mutation::CandidateDoesNotWait)
    }

    /// Without a leader: campaigns once the vote guard has passed, unless a survivor with a lower rank has done so.
    pub(super) fn plan_campaign(&mut self, raw: &RawRaft, replicas: &Replicas, cx: &mut GroupContext) {
        if !replicas.voting().votes(replicas.id().0) || raw.raft.state == StateRole::Leader {
            return;
        }
        let mut at = cx.now.max(self.vote_guard_until) + cx.config.campaign_step * replicas.rank(cx);
        // The replica that got the vote may be about to announce its leadership. Without this pause, a leader that
        // transfers its leadership would campaign against its successor.
        let vote = ReplicaId(raw.raft.vote);
        if raw.raft.leader_id == 0 && vote != replicas.id() && replicas.is_linked(vote, cx) {
            at = at + CAMPAIGN_RETRY;
        }
        if self.campaigns > 0 {
            let retry = Backoff::new(CAMPAIGN_RETRY, CAMPAIGN_RETRY_MAX).after(self.campaigns - 1);
            let jitter = cx.rng.random_range(0..=retry.as_micros().try_into().unwrap_or(0u64) / 4);
            at = at + retry + Duration::from_micros(jitter);
        }
        self.campaign_at = Some(at);
        cx.timers.insert((self.vote_guard_until.max(cx.now), replicas.partition()));
        cx.timers.insert((at, replicas.partition()));
    }

    /// Lets another candidate try first.
    pub(super) fn postpone_campaign(&mut self, raw: &RawRaft, replicas: &Replicas, cx: &mut GroupContext) {
        if self.plans_campaign() {
            self.campaigns = self.campaigns.max(1);
            self.plan_campaign(raw, replicas, cx);
        }
    }

    /// Reports a change of the leader, and plans a campaign if there is none.
    pub(super) fn announce(&mut self, raw: &RawRaft, replicas: &Replicas, cx: &mut GroupContext) {
        let leader = replicas.leader(raw, cx);
        if leader != self.announced {
            self.announced = leader;
            cx.outputs.push_back(Output::LeaderChanged { partition: replicas.partition(), leader });
        }
        if leader.is_some() {
            self.end_campaigns();
        } else if self.campaign_at.is_none() && replicas.are_known() {
            self.plan_campaign(raw, replicas, cx);
        }
    }

    pub(super) fn draw_timeout(&mut self, cx: &mut GroupContext) {
        let (min, max) = election_bounds(&cx.config);
        self.timeout_ticks = cx.rng.random_range(min..max);
    }

    /// Ticks of silence before this replica campaigns: the maximum if the disk is full.
    pub(super) fn timeout_ticks(&self, cx: &GroupContext) -> usize {
        if cx.is_disk_full() { election_bounds(&cx.config).1 - 1 } else { self.timeout_ticks }
    }

    /// A timer has fired. Returns whether it is time to campaign, and counts that campaign.
    fn take_due_campaign(&mut self, raw: &mut RawRaft, replicas: &Replicas, cx: &mut GroupContext) -> bool {
        let now = cx.now;
        let Some(at) = self.campaign_at else { return false };
        if raw.raft.state == StateRole::Leader {
            return false;
        }
        if self.in_vote_guard(now) {
            cx.timers.insert((self.vote_guard_until, replicas.partition()));
            return false;
        }
        if raw.raft.leader_id != 0 {
            if replicas.leader(raw, cx).is_some() {
                self.campaign_at = None;
                return false;
            }
            // The vote guard has passed and the leader's link is down, so this replica may vote for another one. This
            // cannot elect a second leader in the same term, because a majority voted for the first.
            raw.raft.leader_id = 0;
        }
        if now < at {
            return false;
        }
        if self.awaits_votes(raw, now) {
            cx.timers.insert((self.vote_wait.until, replicas.partition()));
            return false;
        }
        self.campaigns += 1;
        true
    }

    pub(super) fn check_invariants(&self, replicas: &Replicas, config: &MultiRaftConfig) -> Checked {
        let (min, max) = election_bounds(config);
        ensure!((min..max).contains(&self.timeout_ticks), replicas.are_known() || !self.plans_campaign());
        Ok(())
    }
}

impl Group {
    pub(crate) fn link_changed(&mut self, node: NodeId, up: bool, cx: &mut GroupContext) {
        self.replicas.relink(cx);
        let Some(id) = self.replicas.roster().replica_on(node) else { return };
        if self.replicas.voting().votes(id.0) {
            self.election.vote_wait = VoteWait::default();
            self.election.wake_at_campaign(&self.replicas, cx);
        }
        if up {
            return;
        }
        if let Some(lead) = &mut self.lead {
            lead.followers.note_link_change(id);
        }
        if self.is_leader() {
            self.raw.report_unreachable(id.0);
            if self.raw.raft.lead_transferee == Some(id.0) {
                self.cancel_transfer();
            }
            if !self.replicas.quorum_linked() {
                self.refuse_waiting(Refusal::NoQuorum, cx);
            }
        } else if self.raw.raft.leader_id == id.0 {
            self.election.plan_campaign(&self.raw, &self.replicas, cx);
        }
        self.election.announce(&self.raw, &self.replicas, cx);
    }

    pub(crate) fn on_timer(&mut self, cx: &mut GroupContext) {
        if !self.election.take_due_campaign(&mut self.raw, &self.replicas, cx) {
            return;
        }
        self.write_unstable(cx);
        if self.replicas.quorum_linked() && self.may_campaign(cx) {
            // An error means that there is no reason to campaign.
            let _ = self.raw.campaign();
        }
        self.election.plan_campaign(&self.raw, &self.replicas, cx);
    }

    /// The leader sent a message: renews the vote guard.
    pub(super) fn hear(&mut self, cx: &GroupContext) {
        self.contact.hear(cx.now);
        self.election.renew_vote_guard(cx);
    }

    /// Lets Raft write its unstable entries before a message that may decide an election: it must have none when it
    /// is elected.
    pub(super) fn write_unstable(&mut self, cx: &mut GroupContext) {
        let log = &self.raw.raft.raft_log;
        if !log.unstable_entries().is_empty() || log.unstable_snapshot().is_some() {
            self.run_pass(cx);
        }
    }

    /// A replica that can elect itself alone leads at once, so its whole log must be on the disk before; other
    /// candidates have it there before they send their vote requests. And a replica must be able to apply every entry
    /// that it would commit.
    ///
    /// Raft reads all entries that were not reported as applied. A snapshot is reported only when it is on the
    /// disk; until then the entries before its end are missing.
    pub(super) fn may_campaign(&mut self, cx: &mut GroupContext) -> bool {
        let reported = self.raw.raft.raft_log.applied;
        (self.persistence.is_synced() || !self.replicas.voting().has_quorum(|id| id == self.id.0))
            && !self.persistence.waits_for_disk(cx)
            && self.raw.store().follows_on(reported)
            && self.readability.can_read_log(self.partition, &self.raw, cx)
    }
}

/// The minimum ticks of silence before a campaign, and the maximum plus one.
pub(super) fn election_bounds(config: &MultiRaftConfig) -> (usize, usize) {
    let min = config.ticks(config.election_min).max(2);
    (min, config.ticks(config.election_max).max(min + 1))
}
