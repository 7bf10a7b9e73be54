//! Describes conflicts with a second swarm or with the twin of a node, and says how to resolve them.

use super::{ConflictKind, SwarmConflict, SwarmView};
use roundtable_core::id::NodeId;
use roundtable_core::multiaddr::ip_in;

/// The first advice for a node without a quorum.
const MAY_BE_LATE: &str = "The other nodes of this swarm may only be late: start them, or wait. ";
/// The first advice for a swarm that another one outranks. Size and age can't tell which one the operator means.
const STOP_THE_OTHER: &str = "If this swarm is the real one, stop the other.";
/// The way out for the wrong one of two twins.
const REINSTATE: &str =
    " If this node is the one to keep, stop the other process for good, and run `roundtable reinstate` here.";

/// What is wrong. `name` gives the name of a node for people.
pub fn cause(rival: &SwarmConflict, name: impl Fn(NodeId) -> String) -> String {
    let at = rival.host.map_or_default(|host| format!(" at {host}"));
    match rival.kind {
        ConflictKind::COPY => format!(
            "a second swarm of this name runs{at}. It was restored from a backup of this one, and each has its own \
             keys and locks"
        ),
        ConflictKind::Swarm(swarm) => {
            let which =
                if rival.prevails { "this is a second swarm. The main one" } else { "a second swarm" };
            format!("{which} of this name runs{at} ({swarm}), and each has its own keys and locks")
        }
        ConflictKind::NewerSecret => format!("the swarm{at} has a newer secret, and refuses this node"),
        ConflictKind::Twin(node) => {
            format!("another process{at} has the id of {}, because a data directory was copied", name(node))
        }
    }
}

/// What to do; the step that saves data comes first. `view` is that of the node, if it has a swarm.
pub fn cure(rival: &SwarmConflict, view: Option<&SwarmView>) -> String {
    const NEW_SECRET: &str = "the file of `roundtable ticket --save FILE` from there as its --secret-file";
    let restart = match rival.kind {
        ConflictKind::COPY => return cure_beside_copy(rival, view),
        ConflictKind::NewerSecret if view.is_some_and(|view| !rival.prevails || !has_member_at(view, rival)) => {
            let late = if rival.prevails { MAY_BE_LATE } else { "" };
            return format!(
                "{late}No known member has refused this node. If that swarm is a restored copy, change nothing here. Only \
                 if this node belongs there, save its keys with `roundtable backup --stale FILE`, and restart it with \
                 --new and {NEW_SECRET}."
            );
        }
        ConflictKind::Swarm(_) if !rival.prevails && view.is_some_and(|view| view.is_cut_off(|_| false)) => {
            return format!(
                "{MAY_BE_LATE}If the other swarm has replaced this one, save this node's keys with \
                 `roundtable backup --stale FILE`, and restart it with an empty data directory (or --new) and --join."
            );
        }
        _ if !rival.prevails => return "`roundtable status` there says what to do.".to_owned(),
        ConflictKind::NewerSecret if view.is_none() => {
            return format!("This node creates no second swarm. Start it again with {NEW_SECRET}.");
        }
        ConflictKind::NewerSecret => format!("this node with an empty data directory and {NEW_SECRET}"),
        ConflictKind::Swarm(_) => {
            "this swarm's nodes together, with empty data directories (or --new) and with --join to the main one".to_owned()
        }
        ConflictKind::Twin(_) => "the copy with an empty data directory (or `up --new`)".to_owned(),
    };
    let reinstate = if matches!(rival.kind, ConflictKind::Twin(_)) { REINSTATE } else { "" };
    let first = match rival.kind {
        ConflictKind::Swarm(_) => format!("{STOP_THE_OTHER} Otherwise, if"),
        _ => "If".to_owned(),
    };
    format!(
        "{first} keys were written here, save them with `roundtable export > FILE`. Then restart {restart}, and run \
         `roundtable import --if-absent FILE`. Without a quorum, first run `roundtable backup --stale BACKUP`, \
         and give `export` the option --from BACKUP.{reinstate}"
    )
}

/// Whether a member announces the host of a rival.
fn has_member_at(view: &SwarmView, rival: &SwarmConflict) -> bool {
    let others = view.members.iter().filter(|member| member.node != view.node);
    others.flat_map(|member| &member.addresses).any(|address| ip_in(address) == rival.host)
}

/// Only the operator knows whether the copy is a drill or replaces this swarm.
fn cure_beside_copy(rival: &SwarmConflict, view: Option<&SwarmView>) -> String {
    let (first, condition) = if view.is_some_and(|view| view.is_cut_off(|_| false)) {
        (MAY_BE_LATE.trim_end(), "If they are lost for good")
    } else if rival.prevails {
        (STOP_THE_OTHER, "If the copy has replaced it")
    } else {
        return "Stop the one that clients should not use. For a drill, use `roundtable sandbox --restore FILE`."
            .to_owned();
    };
    let steps = if view.is_none_or(|view| view.holders().any(|member| member.node == view.node)) {
        "this node may have newer values than the backup. Save them with `roundtable backup --stale BACKUP` and \
         `roundtable export --from BACKUP > FILE`. Run `roundtable import FILE` in the restored swarm: for these keys, \
         it overwrites what was written since the restore. Then get a code there with `roundtable invite`, and restart \
         this node with --new --join CODE"
    } else {
        "get a code with `roundtable invite` in the restored swarm. Restart this node with --weight 0 --join CODE, and \
         with --new if it has a data directory"
    };
    let service = if roundtable_core::os::HAS_SERVICE_AND_OFFERS {
        " For a service, run `roundtable stop`, and give `service install` those options."
    } else {
        ""
    };
    format!("{first} {condition}, {steps}.{service}")
}

/// What is wrong, and what to do.
pub fn warning(rival: &SwarmConflict, view: Option<&SwarmView>, name: impl Fn(NodeId) -> String) -> String {
    format!("{}. {}", cause(rival, name), cure(rival, view))
}

/// Why a node refuses a write or a lock.
pub fn refusal(rival: &SwarmConflict, name: impl Fn(NodeId) -> String) -> String {
    let to_keep =
        if matches!(rival.kind, ConflictKind::Twin(_)) { REINSTATE.trim_start() } else { STOP_THE_OTHER };
    format!(
        "{}. So this node takes no writes and grants no locks. {to_keep} To use the other one, connect to it; \
         `roundtable status` here says how to move this node there",
        cause(rival, name)
    )
}
