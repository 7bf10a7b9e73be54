//! The ticket, with which other machines join.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::hidden::Hidden;
use roundtable_core::time::Timestamp;

/// Ask for the ticket, with which another machine can join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTicket;

impl NodeCall for JoinTicket {
    type Output = Hidden<String>;

    fn answer(self, member: &mut impl Member, _now: Timestamp) -> Result<Hidden<String>, Refusal> {
        Ok(member.ticket())
    }
}
