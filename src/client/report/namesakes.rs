//! Words for two swarms of one name that a user may take for one.

use super::view::plain_address;
use roundtable_core::id::SwarmId;
use roundtable_net::rendezvous::{Registration, SameNameSwarms};

/// The swarm `found` has responded to the ticket of the swarm `wanted`, and is no copy of it.
pub fn stranger(wanted: SwarmId, found: SwarmId) -> String {
    format!(
        "the ticket is for the swarm {wanted}, but the swarm {found} has responded, with the same name and secret. If you \
         mean that swarm, get its ticket with the command `ticket` or `invite` on one of its machines"
    )
}

/// Two swarms on one machine have different secrets, and so never meet.
pub fn text(SameNameSwarms { made_up, other }: SameNameSwarms<'_>) -> String {
    let located = |(swarm, node): (SwarmId, &Registration)| {
        format!("{swarm}{}", node.addresses.first().map_or_default(|it| format!(" at {}", plain_address(it))))
    };
    // The order says nothing: a swarm in production also has a new secret until its first restart.
    let [one, another] = if made_up.0 < other.0 { [made_up, other] } else { [other, made_up] };
    format!(
        "two swarms `{}` run on this machine, and each has its own keys and locks: {} and {} have different secrets",
        one.1.swarm.escape_debug(),
        located(one),
        located(another)
    )
}

/// What to do. It names neither swarm, because only the user knows which one matters. The step that saves data comes first.
pub fn advice(_: SameNameSwarms<'_>) -> String {
    "If they are meant to be one, choose which to give up, and stop writing to it. In a shell without ROUNDTABLE_SECRET, \
     save it with \
     `roundtable backup FILE --swarm id:ITS_ID`, and copy its keys with \
     `roundtable export --from FILE --database all | roundtable import - --if-absent --swarm id:OTHER_ID`. Keep the file: \
     datasets stay there, and so do the values of keys that the other swarm already has. Then end its nodes, and start them \
     again without their data and their secret: they join the other swarm. `NodeBuilder::only_joining` keeps a program \
     from creating a swarm. To keep the two apart, give one another name."
        .to_owned()
}
