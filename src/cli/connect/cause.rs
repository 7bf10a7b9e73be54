//! What to do about each cause that keeps this machine from a swarm.

use roundtable_net::Cause;

pub(crate) const OPEN_PORT: &str =
    "see that the node runs, and that the firewall there allows its TCP port from here";

pub(crate) fn fix_for(cause: Option<&Cause>) -> &'static str {
    match cause {
        Some(Cause::UnknownHost) => crate::os::words::LOOK_UP_NAME,
        Some(Cause::Stranger) => {
            "`roundtable invite` there and `roundtable login CODE` here bring name and secret of the swarm"
        }
        Some(Cause::NotRoundtable) => "give the port that `roundtable up` shows there",
        Some(Cause::NoRoute) => "see that the machine runs, and that this one has a route to its network",
        Some(Cause::PortClosed) => {
            "see that the node runs with --lan and on this port, and that no firewall rejects it"
        }
        Some(Cause::HungUp | Cause::Cut | Cause::Slow | Cause::Unreachable(_)) | None => OPEN_PORT,
    }
}

/// How a node that has a swarm of its own gets into that of another machine.
pub(crate) fn how_to_join(is_service: bool) -> &'static str {
    if is_service {
        "run `roundtable invite` there, and here `roundtable stop` and `roundtable service install --new --join CODE`, \
         which sets this node's data aside"
    } else {
        "run `roundtable invite` there and `roundtable up --join CODE` here"
    }
}
