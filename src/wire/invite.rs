//! Invitations by a short code. A node keeps them in memory, outside its protocol task.

use serde::{Deserialize, Serialize};

use roundtable_core::hidden::Hidden;

/// Keep an invitation open, and wait for news of it. A request that knows nothing yet opens it; it closes when nobody
/// asks any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteRequest {
    /// The random number of the invitation.
    pub id: u128,
    /// What the guest gets: a ticket.
    pub ticket: Hidden<String>,
    /// [`InvitationView::step`] of the last answer; 0 at first.
    pub known: u64,
    /// Timeout in milliseconds, at most [`MAX_WAIT_MS`](super::MAX_WAIT_MS). Then the answer has no news.
    pub timeout_ms: u32,
}

/// An invitation as its node has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitationView {
    /// Grows with each change.
    pub step: u64,
    /// What has become of it.
    pub state: InvitationState,
}

/// What has become of an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InvitationState {
    /// It waits for its guest.
    Open {
        /// The present code.
        code: Hidden<String>,
        /// How long it is still good, in milliseconds.
        left_ms: u64,
        /// The host from which the last wrong code came. That made the code before this one void.
        wrong_from: Option<String>,
    },
    /// A guest has used the code.
    Used {
        /// The host of the guest.
        host: String,
        /// The words that the guest shows too.
        words: String,
    },
    /// Nobody has used the code in time.
    Expired,
    /// Too many wrong codes: somebody guesses.
    Guessed {
        /// The host from which the last one came.
        host: String,
    },
    /// The node no longer has it: it was restarted, or was not asked for too long. The last code is void, but a guest
    /// may have used it before.
    Forgotten,
}
