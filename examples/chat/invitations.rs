//! Lets a user on another machine in with a short code, instead of a long ticket.

use roundtable::{Invitation, InvitationState};

use crate::terminal::show;

/// Shows the code, and what becomes of it. The code is valid only while this runs.
pub(crate) async fn follow(mut invitation: Invitation) {
    loop {
        match invitation.next().await {
            // After a wrong guess, there is a new code.
            Ok(InvitationState::Open { code, .. }) => {
                show(format!("* one user can join within ten minutes, with the code {}", code.0));
                for address in invitation.addresses() {
                    show(format!("* without multicast: {}@{address}", code.0));
                }
            }
            Ok(InvitationState::Used { host, .. }) => return show(format!("* {host} has used the code")),
            Ok(_) => return show("* the code is no longer valid; /invite makes a new one"),
            Err(error) => return show(format!("* the invitation has ended: {error}")),
        }
    }
}
