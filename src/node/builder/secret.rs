//! Which secret a node begins with, and whether it may take another one later.

use super::NodeBuilder;
use super::joining::latest;
use crate::data::PreviousSwarm;
use roundtable_client::connection::rendezvous::{Registration, secret_giver};
use roundtable_client::net::{Secret, Ticket};

/// The secret with which a node begins.
pub(super) struct ChosenSecret {
    /// `None`: its swarm is open.
    pub(super) secret: Option<Secret>,
    /// Whether this node or another one of this machine has made it up.
    pub(super) is_made_up: bool,
}

impl NodeBuilder {
    pub(super) fn choose_secret(
        &self,
        kept: Option<&PreviousSwarm>,
        tickets: &[Ticket],
        local_nodes: &[Registration],
    ) -> ChosenSecret {
        let given = |secret| ChosenSecret { secret, is_made_up: false };
        if self.open {
            return given(None);
        }
        let latest = |secret| latest(secret, kept.and_then(|kept| kept.access.as_ref()));
        if let Some(secret) = &self.secret {
            return given(Some(latest(secret)));
        }
        if let Some(ticket) = tickets.first() {
            return given(ticket.secret.as_ref().map(latest));
        }
        if let Some(kept) = kept {
            return given(kept.secret.clone());
        }
        if let Some(giver) = secret_giver(local_nodes) {
            return ChosenSecret { secret: giver.secret(), is_made_up: giver.is_secret_made_up };
        }
        // Without a secret, an address alone only leads into an open swarm.
        ChosenSecret { secret: self.join.is_empty().then(Secret::random), is_made_up: self.join.is_empty() }
    }

    /// Whether the node can only wait for a member, and no option says of which swarm.
    pub(super) fn leaves_secret_to_machine(&self) -> bool {
        let only_waits = self.only_joins || self.weight == Some(0);
        only_waits && !self.has_left && self.secret.is_none() && self.join.is_empty() && !self.open
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DEFAULT_SWARM;
    use roundtable_client::connection::rendezvous::RegisteredStage;
    use roundtable_core::hidden::Hidden;
    use roundtable_core::id::SwarmId;

    fn local_node(stage: RegisteredStage, secret: Option<&Secret>) -> Registration {
        Registration {
            swarm: DEFAULT_SWARM.to_owned(),
            node: String::new(),
            addresses: Vec::new(),
            secret: secret.map(|secret| Hidden(secret.to_text())),
            is_secret_made_up: false,
            stage,
            is_invited: false,
            is_transient: false,
            has_data_on_disk: false,
            started_in: None,
            client_ports: Vec::new(),
            reached: std::collections::BTreeMap::new(),
        }
    }

    #[test]
    fn a_node_that_still_looks_for_its_swarm_makes_no_other_one_open() {
        let choose = |local_nodes: &[Registration]| {
            NodeBuilder::default().choose_secret(None, &[], local_nodes).secret.map(|secret| secret.to_text())
        };
        // It was started with `--join` and an address.
        let waiting = local_node(RegisteredStage::Looking, None);
        assert!(choose(std::slice::from_ref(&waiting)).is_some());
        let secret = Secret::random();
        let member = |secret| local_node(RegisteredStage::Member(SwarmId(1)), secret);
        assert_eq!(choose(&[member(None)]), None, "an open swarm");
        assert_eq!(choose(&[waiting, member(Some(&secret))]), Some(secret.to_text()));
    }

    #[test]
    fn only_a_waiting_node_that_was_told_nothing_takes_a_later_secret() {
        let waits = || NodeBuilder::default().only_joining();
        assert!(waits().leaves_secret_to_machine());
        assert!(NodeBuilder::default().weight(0).leaves_secret_to_machine());
        for builder in [
            NodeBuilder::default(),
            waits().secret(Secret::random()),
            waits().join(["127.0.0.1:7400"]),
            waits().open(true),
            NodeBuilder { has_left: true, ..waits() },
        ] {
            assert!(!builder.leaves_secret_to_machine(), "{builder:?}");
        }
    }
}
