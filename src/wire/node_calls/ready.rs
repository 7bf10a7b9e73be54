//! Whether a node has been ready since its start.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::time::Timestamp;

/// How far a node has come since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartPhase {
    /// It has never been ready in its swarm.
    Joining,
    /// It has restarted with its data, and has not been ready since.
    Returning,
    /// It has been ready.
    Started,
}

/// Ask for a node's [`StartPhase`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetStartPhase;

impl NodeCall for GetStartPhase {
    type Output = StartPhase;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<StartPhase, Refusal> {
        member.start_phase()
    }
}

/// Tell a node that it was found ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteReady;

impl NodeCall for NoteReady {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<(), Refusal> {
        member.note_ready();
        Ok(())
    }
}
