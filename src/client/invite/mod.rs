//! Invitations: a machine gets into a swarm by a short code, as `4-violin-harbor`, that a person reads on another one.
//!
//! **Guarantee.** Who has the code gets the ticket, once. Nobody else does, except with a probability of 1 in 65,536
//! for each guess. A member allows few guesses, and a guest up to three each time that somebody types the
//! code (`guest`). Listening to the exchange, or standing in its middle, doesn't help.
//!
//! **No guarantee.** Somebody on the same network can keep others out by guessing. A ticket needs no code.
//!
//! **Method.** An inviter, which is any client with the secret, gives its ticket to a member and waits for news
//! ([`Client::invite`](crate::Client::invite)). The member draws the code. A guest finds the member by
//! multicast DNS, talks to it before it knows any secret ([`Guests`](roundtable_net::Guests)), and exchanges the code for
//! the ticket with SPAKE2 (`exchange`). What happens next is the same as with a ticket that somebody typed.
//!
//! The member's side is in `node/services/invite`.

mod code;
pub mod exchange;
mod guest;
mod inviter;
mod nearby;
pub mod sightings;
mod typed;
mod words;

pub use code::{Code, CodeError, MAX_NUMBER};
pub use guest::{Admission, RedeemError, redeem};
pub use inviter::{Invitation, remote_addresses};
pub use nearby::{LOOK_WINDOW, Neighbours, look_around};
pub use nearby::{SwarmNearby, look_for, swarm_at};
pub use typed::GivenCode;

/// The most open invitations, per node.
pub const MAX_INVITATIONS: usize = 16;
