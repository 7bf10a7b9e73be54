//! Holds long polls: requests that get their response when the list of members changes.
//!
//! The list depends on gossip, the members' hosts and labels, and the time. So the node doesn't track each cause. It
//! computes the list at intervals, once for all waiting requests.

use std::collections::VecDeque;
use std::time::Duration;

use super::Output;
use roundtable_core::time::Timestamp;
use roundtable_wire::{ListMembers, MemberList, NodeResponse, Refusal, Response};

/// The interval at which the node checks whether the list of members has changed, while any request waits for that.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// The most requests that may wait for a change of the members, per node.
const MAX_WAITS: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct MemberWaits {
    waits: Vec<MemberWait>,
    next_look: Timestamp,
}

#[derive(Debug)]
struct MemberWait {
    request_id: u64,
    /// The checksum of the list of members that the caller already has.
    known: u64,
    until: Timestamp,
}

impl MemberWaits {
    pub(super) fn add(&mut self, request_id: u64, known: u64, now: Timestamp) -> Result<(), Refusal> {
        if self.waits.len() >= MAX_WAITS {
            return Err(Refusal::Overloaded);
        }
        self.waits.push(MemberWait { request_id, known, until: now + ListMembers::WAIT });
        self.next_look = self.next_look.max(now);
        Ok(())
    }

    pub(super) fn next_deadline(&self) -> Timestamp {
        if self.waits.is_empty() { Timestamp::NEVER } else { self.next_look }
    }

    /// Responds to the requests whose callers have an outdated list, or that have waited long enough.
    pub(super) fn look(
        &mut self,
        list: &Result<MemberList, Refusal>,
        outputs: &mut VecDeque<Output>,
        now: Timestamp,
    ) {
        self.next_look = now + LOOK_INTERVAL;
        let checksum = list.as_ref().ok().map(MemberList::checksum);
        self.waits.retain(|wait| {
            let response = match list {
                Err(refusal) => Response::Refused(refusal.clone()),
                Ok(list) if checksum != Some(wait.known) => {
                    Response::Node(NodeResponse::ListMembers(list.clone()))
                }
                Ok(_) if wait.until <= now => Response::Unchanged,
                Ok(_) => return true,
            };
            outputs.push_back(Output::Respond { request_id: wait.request_id, response });
            false
        });
    }
}
