//! **Property.** A disk holds nothing above both the floor and the level in its directory, and a binary gets no message
//! above its own: so the last release can take a node's place until the upgrade is finished there.

use super::Violation;
use roundtable_core::codec::decode;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_protocol::Output;
use roundtable_replication::Write;
use roundtable_state_machine::{Command, StateMachine};

/// Checks something that a node stores or gets.
pub(crate) fn check(node: NodeId, what: &str, level: Level, limit: Level) -> Result<(), Violation> {
    if level <= limit {
        return Ok(());
    }
    Err(Violation::new(
        "nothing is above its level",
        format!("{node:?} of level {limit} has {what} of level {level}"),
    ))
}

/// The highest level of what an output puts on the disk.
pub(crate) fn stored(output: &Output) -> Level {
    let of_state = |bytes: &[u8]| StateMachine::restore(bytes).expect("a valid snapshot").level();
    let of_write = |write: &Write| match write {
        Write::Append { entries, .. } => {
            let commands =
                entries.iter().filter(|entry| !entry.config).map(|entry| decode::<Command>(&entry.data));
            commands.flatten().map(|command| command.operation.level()).max()
        }
        Write::State { state, .. } => Some(of_state(&state.data)),
        Write::HardState { .. } | Write::Saved { .. } | Write::Destroy { .. } => None,
    };
    match output {
        Output::Persist { writes, .. } => writes.iter().filter_map(of_write).max().unwrap_or_default(),
        Output::Save(snapshot) => of_state(&snapshot.clone().stored().data),
        _ => Level::ONE,
    }
}
