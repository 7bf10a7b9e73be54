//! For tests: a ticket, a check that nothing shows it or its secret, and planted faults on a paused clock.

use std::fmt::Debug;

pub use roundtable_core::hidden::testing::SECRET;

use super::Ticket;
use roundtable_core::mutation::{Mutation, finds};

/// The text of a ticket with [`SECRET`].
pub fn ticket() -> String {
    let address = "/ip4/10.0.0.1/tcp/7400".to_owned();
    Ticket::of_node("default", None, Some(&SECRET), &[address]).to_string()
}

/// Checks that `Debug` shows the value, but neither the ticket nor any form of its secret.
///
/// # Panics
/// If it shows either.
pub fn assert_hidden(value: &impl Debug) {
    roundtable_core::hidden::testing::assert_hidden(value);
    let shown = format!("{value:?}");
    assert!(!shown.contains(&ticket()), "the ticket is in {shown}");
}

/// [`finds`], for a test that runs on a paused clock.
///
/// # Panics
/// If the test passes with the fault.
pub fn finds_in_time(mutation: Mutation, test: impl AsyncFn()) {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    finds(mutation, || runtime().expect("a runtime needs only memory").block_on(test()));
}
