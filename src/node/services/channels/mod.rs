//! A member's mailboxes for subscribers. `client/channels` explains the method.
//!
//! `index` finds the mailboxes that want a message, and `backlog` holds the messages of one. `history` keeps a new
//! member's first messages for clients that have yet to find it.

mod backlog;
mod history;
mod index;
mod mailboxes;
#[cfg(test)]
mod tests;

pub(crate) use mailboxes::Mailboxes;
