//! Who may connect to a swarm, and what they may do there. No I/O.
//!
//! **Problem.** With one secret for all, every client may do everything, and a lost laptop stays in for ever.
//!
//! **Guarantee.** A ticket allows what its [`Rights`] say. A member that has heard of a revocation, an expulsion or a new
//! secret never forgets it, and tells every member that it meets. None of this needs a quorum.
//!
//! **Method.** Members share one [`Secret`]; each ticket of a client has its own. Every member has the [`AccessList`],
//! with the public keys of the tickets. `roundtable-net` asks the list about each connection, `roundtable-wire` says
//! which rights a request needs, and `roundtable-protocol` spreads the list.
//! `src/docs/security.md` says what an attacker can do.

mod list;
mod rights;
mod secret;
#[cfg(test)]
mod tests;

pub use list::{AccessList, Grant, MAX_NOTE_BYTES, MAX_PREFIX_BYTES, MAX_TICKETS, RETURN_LIMIT};
pub use list::{Credentials, ListError, Rejection, SavedTickets};
pub use rights::Need;
pub use rights::Rights;
pub use secret::{CheckKey, Secret, SecretError, TicketId};

/// The target of the log messages that say who has asked for an administrative act.
pub const AUDIT: &str = "roundtable::audit";
