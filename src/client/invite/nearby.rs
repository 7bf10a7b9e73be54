//! Finds the swarms of a name on the local network, whatever their secret is.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};

use super::exchange::{FromGuest, FromMember};
use super::guest::{ANSWER_LIMIT, ask, by_multicast};
use super::sightings::{Outcome, Sightings, Unreached};
use roundtable_core::id::SwarmId;
use roundtable_net::{GuestStream, Identity, visit};

/// How long a command looks. Most machines answer within 0.1 s, but some sleep between two packets of a wireless network.
pub const LOOK_WINDOW: Duration = Duration::from_millis(1500);

/// A swarm on the local network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwarmNearby {
    /// Its id.
    pub swarm: SwarmId,
    /// The host of one of its nodes.
    pub host: String,
}

/// What a look at the local network has found.
#[derive(Debug, Default)]
pub struct Neighbours {
    /// The swarms of the name, each once.
    pub swarms: Vec<SwarmNearby>,
    /// The nodes that could not be asked for their swarm.
    pub unreached: Vec<Unreached>,
}

/// Looks for a swarm of this name on the local network, whatever its secret is. Returns as soon as one is found.
///
/// # Errors
/// If multicast DNS doesn't work.
pub async fn look_for(name: &str, limit: Duration) -> io::Result<Option<SwarmNearby>> {
    Ok(look_around(name, limit, 1).await?.swarms.pop())
}

/// Looks until `limit` is over, or it has found `enough` swarms of this name.
///
/// # Errors
/// If multicast DNS doesn't work.
pub async fn look_around(name: &str, limit: Duration, enough: usize) -> io::Result<Neighbours> {
    let mut found = by_multicast()?;
    let mut over = std::pin::pin!(sleep(limit));
    let mut sightings = Sightings::default();
    let mut swarms = Vec::<SwarmNearby>::new();
    let mut visits = FuturesUnordered::new();
    let mut questions = FuturesUnordered::new();
    while swarms.len() < enough {
        tokio::select! {
            Some((claimed, address)) = found.next() => {
                if sightings.found(&address, claimed, Instant::now()) {
                    visits.push(async move { (visit(&Identity::generate(), &address).await, address) });
                }
            }
            Some((visited, address)) = visits.next() => match visited {
                Ok(node) => {
                    sightings.note(&address, Outcome::Reached);
                    questions.push(swarm_of(node, name));
                }
                Err(error) => sightings.note(&address, Outcome::Failed((&error).into())),
            },
            Some(answer) = questions.next() => {
                let new = answer.filter(|new| swarms.iter().all(|known| known.swarm != new.swarm));
                swarms.extend(new);
            }
            () = &mut over => break,
        }
    }
    Ok(Neighbours { swarms, unreached: sightings.unreached(Instant::now()) })
}

/// The swarm of the node at an address, if it has this name, whatever its secret is.
pub async fn swarm_at(address: &str, name: &str) -> Option<SwarmNearby> {
    swarm_of(visit(&Identity::generate(), address).await.ok()?, name).await
}

async fn swarm_of(mut node: GuestStream, name: &str) -> Option<SwarmNearby> {
    let question = FromGuest::Find { name: name.to_owned() };
    match timeout(ANSWER_LIMIT, ask(&mut node, &question)).await {
        Ok(Ok(FromMember::Swarm(Some(swarm)))) => Some(SwarmNearby { swarm, host: node.host.clone() }),
        _ => None,
    }
}
