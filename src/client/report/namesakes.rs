//! Words for two swarms of one name on one machine, which have different secrets and so never meet.

use super::view::plain_address;
use crate::net::rendezvous::{Namesakes, Registration};
use roundtable_core::id::SwarmId;

pub fn text(Namesakes { made_up, other }: Namesakes<'_>) -> String {
    let located = |(swarm, node): (SwarmId, &Registration)| {
        format!(
            "{swarm}{}",
            node.addresses.first().map(|it| format!(" at {}", plain_address(it))).unwrap_or_default()
        )
    };
    format!(
        "two swarms `{}` run on this machine, and each has its own keys and locks: {} was created with a new secret, and {} \
         has another",
        other.1.swarm.escape_debug(),
        located(made_up),
        located(other)
    )
}

/// What to do; the step that saves data comes first.
pub fn advice(Namesakes { made_up: (new, _), .. }: Namesakes<'_>) -> String {
    format!(
        "If they are meant to be one, save the keys of the first with `roundtable export --swarm id:{new} > FILE`. Then end \
         all its nodes, and start them again with no data: they join the other swarm. `NodeBuilder::only_joining` keeps a \
         program from creating a swarm. To keep the two apart, give one another name."
    )
}
