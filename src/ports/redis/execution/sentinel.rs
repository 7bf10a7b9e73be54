//! The protocol of Redis Sentinel, by which clients find another node when theirs is gone.
//!
//! **Method.** Every server is a sentinel. It names the oldest healthy member that the client can reach as the master,
//! and otherwise itself. A client that loses its connection asks one sentinel after the other. A node names no master if
//! most of its replicas lack a quorum. Members tell each other their ports, so clients can learn all from one.
//! `failover` makes clients ask again.

use std::net::SocketAddr;

use rand::seq::IteratorRandom as _;

use super::store::PipelineStore;
use crate::redis::plan::{About, Sentinel};
use crate::redis::reply::Reply;
use crate::redis::server::{ip_of, reachable};
use roundtable_client::Error;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

impl PipelineStore<'_> {
    pub(super) async fn sentinel(&self, question: Sentinel) -> Result<Reply, Error> {
        let Sentinel { about, name, local, asks_no_other } = question;
        // Clients with any rights must find a node.
        let client = self.client()?.internal().on_behalf_of(None);
        let view = client.view().await?;
        if name.as_ref().is_some_and(|name| name != view.name.as_bytes()) {
            let unknown = format!("No such master with that name: the swarm is called '{}'", view.name);
            return Ok(if about == About::Address { Reply::NilArray } else { Reply::error(unknown) });
        }
        let failover = &self.shared.failover;
        let ports = failover.other_ports(&client, self.shared.address).await?.into_iter();
        let others: Vec<_> = ports
            .filter_map(|(node, port)| Some((node, reachable(&view, node, port, local.ip())?)))
            .collect();
        let master = async {
            if !failover.has_quorum(&client).await? {
                return Ok::<_, Error>(None);
            }
            Ok(Some(failover.master(&view, &failover.healthy(&client).await, local)))
        };
        Ok(match about {
            About::Address => {
                let master = if let Some(master) = master.await? {
                    Some(master)
                } else if asks_no_other {
                    // The quorum may be with the members that this one has lost. If not, the client asks again.
                    let lost = lock(&failover.lost);
                    let lost =
                        lost.iter().filter_map(|(node, port)| reachable(&view, *node, *port, local.ip()));
                    lost.chain(others.into_iter().map(|(_, port)| port)).choose(&mut rand::rng())
                } else {
                    None
                };
                master.map_or(Reply::NilArray, |at| {
                    Reply::Array(vec![Reply::bulk(ip_of(at)), Reply::bulk(at.port().to_string())])
                })
            }
            About::Master => {
                let (at, flags) = master.await?.map_or((local, "s_down,o_down,master"), |at| (at, "master"));
                let counts = [("num-slaves", 0), ("num-other-sentinels", others.len()), ("quorum", 1)];
                let master = described(&view.name, at, flags, &counts);
                if name.is_some() { master } else { Reply::Array(vec![master]) }
            }
            About::Sentinels => {
                let sentinel =
                    |(node, port): (NodeId, _)| described(&node.to_string(), port, "sentinel", &[]);
                Reply::Array(others.into_iter().map(sentinel).collect())
            }
            About::Replicas => Reply::Array(Vec::new()),
        })
    }
}

fn described(name: &str, address: SocketAddr, flags: &str, counts: &[(&'static str, usize)]) -> Reply {
    let ip = ip_of(address);
    let port = address.port().to_string();
    let fields = [("name", name.to_owned()), ("ip", ip), ("port", port), ("flags", flags.to_owned())];
    let fields = fields.into_iter().chain(counts.iter().map(|(name, count)| (*name, count.to_string())));
    Reply::fields(fields.map(|(name, value)| (name, Reply::bulk(value))))
}
