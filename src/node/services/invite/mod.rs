//! A member's side of invitations. `client/invite` explains the method.

mod invitations;
mod member;
#[cfg(test)]
mod tests;

pub(crate) use member::InvitationService;
