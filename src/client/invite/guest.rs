//! The guest's part: it finds the member that issued a code, and gets the ticket.
//!
//! **Guesses.** Everybody on a network can answer multicast DNS. So a false node can test a guess at the code when a guest
//! proves that it has it. The inviter doesn't notice, and the code stays valid. A guest shows proofs to three nodes at
//! most, so three false ones can also keep it from the real one. Neither is possible if the caller gives the address.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream, FuturesUnordered};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::code::Code;
use super::exchange::{Denial, Ends, Exchange, FromGuest, FromMember};
use super::sightings::{Fault, Outcome, Sightings, Unreached};
use crate::report::view::plain_address;
use roundtable_core::codec::{decode, encode};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_net::{GuestStream, Identity, discovered, visit};

/// Pause before a node that doesn't know the invitation, or doesn't answer, is asked again.
const RETRY: Duration = Duration::from_secs(1);
/// How long to look for another inviter after one has refused the code.
const SECOND_CHANCE: Duration = Duration::from_secs(1);
/// Nodes to which a guest shows that it has the code. Each of them could be somebody who guesses it.
const MAX_PROOFS: usize = 3;
/// How long a node may take to answer a guest.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// What a guest got for its code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admission {
    /// The ticket, with which it can join.
    pub ticket: Hidden<String>,
    /// The host of the inviter's node.
    pub host: String,
    /// The words that the inviter sees too.
    pub words: String,
}

/// Why a guest got no ticket. It can try again with another code.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RedeemError {
    /// A node has the invitation, but another code. Or it pretends to.
    #[error(
        "the code is wrong. Type the new one that the other machine shows. If it still shows this one, somebody \
         else answered. In that case, use the code with the address that it shows."
    )]
    WrongCode,
    /// The connection broke, or another guest was faster.
    #[error("the code was used up before this machine got the ticket. Get a new one on the other machine.")]
    Lost,
    /// Too many wrong codes came from the address of this machine, or from its IPv6 network. Or a node pretends that.
    #[error(
        "too many wrong codes from this machine or its network. Use a ticket, or wait for ten minutes. If nobody \
         typed them, somebody else may have answered. In that case, use the code with the address of the other machine."
    )]
    TooManyGuesses,
    /// No node has the invitation.
    #[error(
        "no node here has the invitation {number} (asked: {asked}). Check that the other machine still shows that \
         code. Without multicast, the search needs the address that it shows, and no other."
    )]
    NotFound {
        /// The number of the code.
        number: u8,
        /// Number of nodes that answered.
        asked: usize,
    },
    /// No node answered at the addresses that the caller gave, or that multicast DNS has found. The code is still good.
    #[error("cannot reach {address}: {reason} The code is still good.")]
    Unreachable {
        /// One of the addresses.
        address: String,
        /// Why not, in words for users.
        reason: String,
    },
    /// Multicast DNS doesn't work.
    #[error(
        "cannot look for nodes on the network ({0}). Use the code with the address of the other machine."
    )]
    Discovery(#[from] io::Error),
}

/// How one node answered.
enum Answer {
    Admitted(Admission),
    Failed(RedeemError),
    /// The code was not at stake, so the node may be asked again.
    Nothing(Outcome),
}

/// Gets the ticket for a code, from the node at one of these addresses or, without any, from one on the local network.
/// Keeps trying until `limit` is over.
///
/// # Errors
/// If there is no such node, or the code is wrong.
pub async fn redeem(code: Code, addresses: &[String], limit: Duration) -> Result<Admission, RedeemError> {
    redeem_noting(code, addresses, limit, &Mutex::default()).await
}

/// As [`redeem`]. Meanwhile, `sightings` has what the search has found so far.
///
/// # Errors
/// As for [`redeem`].
pub(super) async fn redeem_noting(
    code: Code,
    addresses: &[String],
    limit: Duration,
    sightings: &Mutex<Sightings>,
) -> Result<Admission, RedeemError> {
    let guest = Guest { identity: Identity::generate(), code, nodes: Mutex::default() };
    let mut found = if addresses.is_empty() { by_multicast()? } else { stream::pending().boxed() };
    let mut visits = FuturesUnordered::new();
    for address in addresses {
        if lock(sightings).given(address, Instant::now()) {
            visits.push(guest.visit(address.clone(), Duration::ZERO));
        }
    }
    let mut until = Instant::now() + limit;
    let mut failure = None;
    loop {
        tokio::select! {
            Some((claimed, address)) = found.next() => {
                if lock(sightings).found(&address, claimed, Instant::now()) {
                    visits.push(guest.visit(address, Duration::ZERO));
                }
            }
            Some((address, answer)) = visits.next() => match answer {
                Answer::Admitted(admission) => return Ok(admission),
                Answer::Failed(error) => {
                    // With an address, the guest knows which node to ask. On a network, another node may have an invitation with
                    // the same number, or pretend to.
                    let chance = if addresses.is_empty() { SECOND_CHANCE } else { Duration::ZERO };
                    until = until.min(Instant::now() + chance);
                    failure = Some(error);
                    lock(sightings).note(&address, Outcome::Reached);
                }
                Answer::Nothing(outcome) => {
                    lock(sightings).note(&address, outcome);
                    if lock(sightings).is_hopeless() {
                        until = Instant::now();
                    }
                    visits.push(guest.visit(address, RETRY));
                }
            },
            () = sleep_until(until) => {
                let asked = lock(&guest.nodes).len();
                let unreached = lock(sightings).unreached(Instant::now()).pop().filter(|_| asked == 0);
                // A node that has seen the proof may have used the code up, although its answer has not arrived.
                let is_proved = lock(&guest.nodes).values().any(|visit| *visit == Visit::Proved);
                let failure = failure.or(is_proved.then_some(RedeemError::Lost)).or(unreached.map(unreachable));
                return Err(failure.unwrap_or(RedeemError::NotFound { number: code.number, asked }));
            }
        }
    }
}

fn unreachable(Unreached { address, fault, .. }: Unreached) -> RedeemError {
    let reason = match fault {
        Fault::NoHost(why) => format!("{}.", why.trim_end_matches('.')),
        fault => format!("{fault}. Check that a node runs there with --lan, and that its port is open."),
    };
    RedeemError::Unreachable { address: plain_address(&address), reason }
}

/// The addresses on the local network, each with the id that it claims.
pub(super) fn by_multicast() -> io::Result<BoxStream<'static, (Option<NodeId>, String)>> {
    discovered(RETRY)
}

/// A guest that visits several nodes at once.
struct Guest {
    identity: Identity,
    code: Code,
    /// All nodes that have answered. A node may have several addresses, but must see only one attempt.
    nodes: Mutex<VecMap<NodeId, Visit>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Visit {
    /// The node had nothing to offer, and may be asked again.
    Over,
    Begun,
    /// The node was shown that the guest has a code, and so could test a guess.
    Proved,
}

impl Guest {
    /// Visits the node at an address, after a pause.
    async fn visit(&self, address: String, pause: Duration) -> (String, Answer) {
        sleep(pause).await;
        let stream = match visit(&self.identity, &address).await {
            Ok(stream) => stream,
            Err(error) => {
                tracing::debug!(%address, %error, "no node answers a guest there");
                return (address, Answer::Nothing(Outcome::Failed((&error).into())));
            }
        };
        let node = stream.them;
        if lock(&self.nodes).get(&node).is_some_and(|visit| *visit != Visit::Over) {
            return (address, Answer::Nothing(Outcome::Reached));
        }
        lock(&self.nodes).insert(node, Visit::Begun);
        let answer = timeout(ANSWER_LIMIT, self.attempt(stream)).await;
        let answer = answer.unwrap_or(Answer::Nothing(Outcome::Failed(Fault::Garbled)));
        if let Some(visit @ Visit::Begun) = lock(&self.nodes).get_mut(&node) {
            *visit = Visit::Over;
        }
        (address, answer)
    }

    /// Proves to the node that the guest has the code, if the node has the invitation.
    async fn attempt(&self, mut node: GuestStream) -> Answer {
        let ends = Ends { guest: node.us, member: node.them };
        let (exchange, element) = Exchange::guest(self.code, ends);
        let element = match ask(&mut node, &FromGuest::Begin { number: self.code.number, element }).await {
            Ok(FromMember::Element(element)) => element,
            Ok(FromMember::Refused(Denial::TooManyGuesses)) => {
                return Answer::Failed(RedeemError::TooManyGuesses);
            }
            Ok(FromMember::Refused(Denial::NoInvitation)) => return Answer::Nothing(Outcome::NoInvitation),
            _ => return Answer::Nothing(Outcome::Failed(Fault::Garbled)),
        };
        let Some(key) = exchange.finish(&element).filter(|_| self.may_prove(node.them)) else {
            return Answer::Nothing(Outcome::Reached);
        };
        match ask(&mut node, &FromGuest::Prove { proof: key.prove_guest() }).await {
            Ok(FromMember::Welcome { proof, ticket }) if key.is_member(&ticket, &proof) => {
                let host = node.host.clone();
                let words = key.words().join(" ");
                Answer::Admitted(Admission { ticket, host, words })
            }
            // The node doesn't have this code: it has said so, or its proof is wrong.
            Ok(FromMember::Refused(Denial::WrongCode) | FromMember::Welcome { .. }) => {
                Answer::Failed(RedeemError::WrongCode)
            }
            _ => Answer::Failed(RedeemError::Lost),
        }
    }

    /// Whether this node may see a proof, too. Notes that it has.
    fn may_prove(&self, node: NodeId) -> bool {
        let mut nodes = lock(&self.nodes);
        let proofs = nodes.values().filter(|visit| **visit == Visit::Proved).count();
        let may = proofs < MAX_PROOFS;
        if may {
            nodes.insert(node, Visit::Proved);
        }
        may
    }
}

pub(super) async fn ask(node: &mut GuestStream, question: &FromGuest) -> io::Result<FromMember> {
    node.send(&encode(question)).await?;
    decode(&node.receive().await?).map_err(io::Error::other)
}
