//! **Property.** Exactly one partition accepts writes for each position. A partition applies no write to a key beyond its
//! arc at that depth, and no child is founded anew once it has applied an entry, unless the forced recovery of an
//! ancestor has given it up. In the end all have the same depth, so their arcs cover the circle.

use std::collections::{BTreeMap, BTreeSet};

use super::Violation;
use crate::world::World;
use roundtable_core::id::{KeyRule, PartitionId};
use roundtable_protocol::Protocol;
use roundtable_replication::AppliedConfig;
use roundtable_ring::{Division, RingPosition};

const PROPERTY: &str = "one partition for each position";

/// A partition of this depth has applied a write to a key.
pub(super) fn written(
    base: u32,
    (partition, depth, key): (PartitionId, u8, Vec<u8>),
) -> Result<(), Violation> {
    let holder = Division::of(base << depth, depth)
        .map(|division| division.holding(RingPosition::of_key(KeyRule::Tag.placed_by(&key))).id());
    if holder == Some(partition) {
        return Ok(());
    }
    let what = format!(
        "{partition:?} at depth {depth} has written {}, which belongs to {holder:?}",
        key.escape_ascii()
    );
    Err(Violation::new(PROPERTY, what))
}

#[derive(Debug, Default)]
pub(super) struct Children {
    /// Where the log of each child begins, and whether it has gone on.
    starts: BTreeMap<PartitionId, ((u64, u64), bool)>,
    /// Each recovery, with its term.
    recovered: BTreeSet<(PartitionId, u64)>,
}

impl Children {
    pub(super) fn founded(&mut self, base: u32, config: &AppliedConfig) -> Result<(), Violation> {
        let start = (config.index, config.term);
        let (first, has_lived) = self.starts.entry(config.partition).or_insert((start, false));
        let born = Division::of(base, 0).and_then(|division| division.newborn(config.partition));
        let is_ancestor =
            |id| born.is_some_and(|born| (0..born.depth()).any(|depth| born.before(depth).id() == id));
        let is_recovered_since = |from: u64, to: u64| {
            self.recovered.iter().any(|(id, term)| is_ancestor(*id) && from < *term && *term <= to)
        };
        if is_recovered_since(start.1, first.1) {
            // A returning node founds a child that is given up.
            return Ok(());
        }
        if is_recovered_since(first.1, start.1)
            && self.recovered.iter().all(|(id, _)| *id != config.partition)
        {
            *has_lived = false;
        }
        if *has_lived && *first != start {
            return Err(Violation::new(
                PROPERTY,
                format!("{:?} began at {first:?}, and again at {start:?}", config.partition),
            ));
        }
        *first = start;
        Ok(())
    }

    pub(super) fn recovered(&mut self, partition: PartitionId, term: u64) {
        self.recovered.insert((partition, term));
    }

    pub(super) fn applied(&mut self, partition: PartitionId) {
        self.starts.entry(partition).and_modify(|(_, has_lived)| *has_lived = true);
    }
}

/// Checks that no growth is under way.
pub(crate) fn check(world: &mut World) -> Result<(), Violation> {
    let (growth, ids) = (world.growth(), world.ids());
    for (node, machine) in &mut world.machines {
        let Some(swarm) = machine.protocol.as_mut().and_then(Protocol::serving) else { continue };
        if growth.is_under_way() || swarm.growth() != growth {
            return Err(Violation::new(
                PROPERTY,
                format!("{node:?} is at {:?} of {growth:?}", swarm.growth()),
            ));
        }
        for id in &ids {
            if let Some(state) = swarm
                .driver()
                .state(*id)
                .filter(|state| state.depth() != growth.depth() || state.half().is_some())
            {
                let what = format!(
                    "{id:?} on {node:?} has depth {}, and a half: {}",
                    state.depth(),
                    state.half().is_some()
                );
                return Err(Violation::new(PROPERTY, what));
            }
        }
    }
    Ok(())
}
