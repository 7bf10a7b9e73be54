//! Whether a new node may create its swarm. A second swarm of one name would grant the locks of the first, so a node
//! creates none where the first may only be out of sight.
//!
//! | the first swarm may be | the node |
//! |---|---|
//! | in the directory of a stopped node of this user | fails at the moment when it would create the swarm |
//! | on another machine, because the node was given its secret and listens on a network | waits until it has met another new node that would hold data |
//! | where the user has sent the node, or where the node has left | only joins |

use std::path::{Path, PathBuf};

use super::secret::ChosenSecret;
use super::steps::Start;
use crate::data::DataDirInfo;
use crate::machine::reach::{Reach, is_on_network};
use roundtable_core::access::Secret;
use roundtable_protocol::Creation;

/// The new nodes that must meet if their secret was given, and the user has not said how many there are.
const WITH_GIVEN_SECRET: usize = 2;

impl Start {
    /// Whether the node may create the swarm. After it has left one, it waits for that.
    pub(super) fn creation(&self, is_registered: bool) -> Creation {
        if self.history.departure.is_some() {
            return Creation::Never;
        }
        self.creation_if_new(is_registered)
    }

    /// Whether the node might create the swarm if it had never left one.
    pub(super) fn creation_if_new(&self, is_registered: bool) -> Creation {
        let joins = !self.options.join.is_empty();
        match self.options.expect.map(std::num::NonZeroUsize::get) {
            _ if self.history.missing_backup.is_some() => Creation::AtOnce,
            _ if self.options.only_joins => Creation::Never,
            Some(nodes)
                if (nodes > 1 || joins) && self.tickets.iter().all(|ticket| ticket.swarm.is_none()) =>
            {
                Creation::Expecting(nodes)
            }
            _ if joins => Creation::Never,
            None if self.shares_secret => Creation::Expecting(WITH_GIVEN_SECRET),
            _ if is_registered => Creation::WhenAllowed,
            _ => Creation::Free,
        }
    }

    /// Whether the node creates the swarm if no other node of this machine does.
    pub(super) fn creates(&self) -> bool {
        self.options.weight != Some(0)
            && matches!(self.creation(true), Creation::WhenAllowed | Creation::AtOnce)
    }

    /// Notes whether other machines may have the secret of this new node, and so its swarm.
    pub(super) fn note_secret(&mut self, chosen: &ChosenSecret, reach: &Reach) {
        self.shares_secret = chosen.is_given()
            && is_on_network(reach)
            && self.swarm_id().is_none()
            && !self.options.begins_anew;
    }

    /// The directory that keeps this new node from creating a swarm of this name. `apart` is the node's runtime directory,
    /// if that keeps it apart from the user's other nodes.
    pub(super) fn namesake(
        &self,
        name: &str,
        chosen: &ChosenSecret,
        apart: Option<&Path>,
        directories: impl FnOnce() -> Vec<(PathBuf, DataDirInfo)>,
    ) -> Option<PathBuf> {
        if self.swarm_id().is_some() || self.options.begins_anew {
            return None;
        }
        let half = chosen.secret.as_ref().map(Secret::common_half);
        let is_namesake = |node: &DataDirInfo| {
            let may_be_meant = chosen.is_made_up || node.secret.as_ref().map(Secret::common_half) == half;
            node.swarm_name == name && node.is_weightless != Some(true) && node.ran_in(apart) && may_be_meant
        };
        directories().into_iter().find(|(_, node)| is_namesake(node)).map(|(path, _)| path)
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use super::*;
    use crate::{Node, NodeBuilder};

    fn secret(number: u8) -> Secret {
        Secret::from_bytes([number; 32])
    }

    #[test]
    fn only_a_given_secret_on_a_network_waits_for_a_second_node() {
        let given = || Node::builder().secret(secret(1)).reach(Reach::Lan);
        let exact = |address: &str| given().reach(Reach::Exact(vec![address.to_owned()]));
        for (builder, creation) in [
            (given(), Creation::Expecting(2)),
            (exact("10.0.0.1:7400"), Creation::Expecting(2)),
            (given().expect(NonZeroUsize::new(3).unwrap()), Creation::Expecting(3)),
            (given().expect(NonZeroUsize::MIN), Creation::WhenAllowed),
            (given().beginning_anew(), Creation::WhenAllowed),
            (given().reach(Reach::ThisMachine), Creation::WhenAllowed),
            (exact("127.0.0.1:7400"), Creation::WhenAllowed),
            (Node::builder().reach(Reach::Lan), Creation::WhenAllowed),
            (Node::builder().reach(Reach::Lan).open(true), Creation::WhenAllowed),
            (given().join(["10.0.0.1:7400"]), Creation::Never),
        ] {
            let mut start = Start::new(builder).unwrap();
            start.note_secret(&start.choose_secret(&[]), &start.choose_reach(true));
            assert_eq!(start.creation(true), creation, "{start:?}");
        }
    }

    #[test]
    fn a_stopped_node_keeps_its_name_unless_the_user_means_another_swarm() {
        let stopped =
            DataDirInfo { swarm_name: "shop".to_owned(), secret: Some(secret(1)), ..DataDirInfo::default() };
        let is_refused = |builder: NodeBuilder, name: &str, apart: Option<&str>, stopped: &DataDirInfo| {
            let start = Start::new(builder).unwrap();
            let directories = || vec![(PathBuf::from("1"), stopped.clone())];
            start.namesake(name, &start.choose_secret(&[]), apart.map(Path::new), directories).is_some()
        };
        let plain = Node::builder;
        assert!(is_refused(plain(), "shop", None, &stopped));
        assert!(is_refused(plain().secret(secret(1).sibling([2; 16])), "shop", None, &stopped));
        for builder in [plain().secret(secret(2)), plain().open(true), plain().beginning_anew()] {
            assert!(!is_refused(builder, "shop", None, &stopped));
        }
        assert!(!is_refused(plain(), "office", None, &stopped));
        assert!(!is_refused(plain(), "shop", Some("own"), &stopped));
        assert!(!is_refused(
            plain(),
            "shop",
            None,
            &DataDirInfo { is_weightless: Some(true), ..stopped.clone() }
        ));
    }
}
