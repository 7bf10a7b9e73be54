//! Passes requests on to the node that can answer them, and their responses back.
//!
//! A forwarded write uses the same link as this node's logs. So writes go only as fast as they are answered, like those of a
//! client.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::runtime::inbox::{Refusals, Respond};
use roundtable_client::internal::SendWindows;
use roundtable_core::id::NodeId;
use roundtable_core::time::Clock;
use roundtable_net::Net;
use roundtable_net::future::boxed;
use roundtable_wire::overload::{Demand, MAX_WAITING_BYTES};
use roundtable_wire::{MAX_WAIT_MS, Refusal, Request, Response, RpcError};

/// The most requests that are being forwarded, per node. Waits count apart, so that they leave this room to work.
const MAX_FORWARDS: usize = 4096;
/// The most waits that are being forwarded, per node.
const MAX_FORWARDED_WAITS: usize = 16 * 1024;
/// How long a forwarded request may take, beyond the time that it asks to wait by itself.
pub(super) const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// How much longer it may take while it or its response is on the way through a slow link.
const BULK_TIMEOUT: Duration = Duration::from_secs(30);

/// The requests that a node is forwarding.
pub(super) struct Forwarder {
    work: JoinSet<()>,
    waits: JoinSet<()>,
    windows: Arc<SendWindows>,
    refusals: Arc<Refusals>,
}

impl Forwarder {
    pub(super) fn new(refusals: Arc<Refusals>) -> Self {
        let windows = Arc::new(SendWindows::new(Arc::new(|| Clock.now()), MAX_WAITING_BYTES));
        Self { work: JoinSet::new(), waits: JoinSet::new(), windows, refusals }
    }

    /// Frees the tasks that have ended.
    pub(super) fn reap(&mut self) {
        for tasks in [&mut self.work, &mut self.waits] {
            while !tasks.is_empty() && tasks.try_join_next().is_some() {}
        }
    }

    pub(super) fn forward(&mut self, net: &Net, to: NodeId, request: Box<Request>, respond: Respond) {
        let demand = match &*request {
            Request::Write { origin, partition, operation, .. } => {
                Some(Demand::new(origin.session.0, *partition, operation))
            }
            _ => None,
        };
        let (tasks, limit, asked) = match *request {
            Request::Wait { timeout_ms, .. } => {
                (&mut self.waits, MAX_FORWARDED_WAITS, timeout_ms.min(MAX_WAIT_MS))
            }
            _ if demand.is_some_and(|it| it.is_high_priority) => (&mut self.work, 2 * MAX_FORWARDS, 0),
            _ => (&mut self.work, MAX_FORWARDS, 0),
        };
        if tasks.len() >= limit {
            return self.refusals.refuse(respond);
        }
        let timeout = FORWARD_TIMEOUT + Duration::from_millis(u64::from(asked));
        let net = net.clone();
        let windows = Arc::clone(&self.windows);
        let refusals = Arc::clone(&self.refusals);
        tasks.spawn(boxed(async move {
            let mut permit = None;
            if let Some(demand) = demand {
                permit = windows.enter(to, demand, demand.queue_timeout()).await.ok();
                if permit.is_none() {
                    return refusals.refuse(respond);
                }
            }
            let first = if let Respond::There(responder) = &respond { Some(responder) } else { None };
            let answer = net.ask(to, &request, (timeout, timeout + BULK_TIMEOUT), first);
            drop(request);
            let answer = answer.await;
            if let Some(permit) = permit {
                permit.finish(&answer);
            }
            let response = match answer {
                Ok(response) => response,
                Err(RpcError::Lost(_)) if demand.is_some() => Response::Unknown,
                // The leader is there, and its link is full or slow. To name no leader would be read as "no quorum".
                Err(RpcError::NotSent(_)) if net.is_linked(to) => return refusals.refuse(respond),
                Err(RpcError::Lost(_)) if net.is_linked(to) => return,
                Err(_) => Response::Refused(Refusal::NotLeader { leader: None }),
            };
            respond.send(response);
        }));
    }
}
