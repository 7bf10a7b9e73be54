//! Which secret a node begins with, and whether it may take another one later.

use super::joining::latest;
use super::steps::Start;
use roundtable_core::access::Secret;
use roundtable_net::rendezvous::{Registration, secret_giver};

/// The secret with which a node begins.
pub(super) struct ChosenSecret {
    /// `None`: its swarm is open.
    pub(super) secret: Option<Secret>,
    /// Whether this node or another one of this machine has made it up.
    pub(super) is_made_up: bool,
}

impl ChosenSecret {
    /// Whether the user has given it, to this node or to another one of this machine.
    pub(super) fn is_given(&self) -> bool {
        self.secret.is_some() && !self.is_made_up
    }
}

impl Start {
    /// Chooses the secret: that of the options, else of the directory, else of the `local_nodes`, else a new one.
    pub(super) fn choose_secret(&self, local_nodes: &[Registration]) -> ChosenSecret {
        let given = |secret| ChosenSecret { secret, is_made_up: false };
        if self.is_open() {
            return given(None);
        }
        let kept = self.history.membership.as_ref();
        let latest = |secret: &Secret| latest(secret, kept.and_then(|kept| kept.access.as_ref()));
        if let Some(secret) = &self.configured_secret() {
            return given(Some(latest(secret)));
        }
        if let Some(ticket) = self.tickets.first() {
            return given(ticket.secret.as_ref().map(latest));
        }
        if let Some(kept) = kept {
            return given(kept.secret.clone());
        }
        if let Some(giver) = secret_giver(local_nodes) {
            return ChosenSecret { secret: giver.secret(), is_made_up: giver.is_secret_made_up };
        }
        // Without a secret, an address alone only leads into an open swarm.
        let is_made_up = self.options.join.is_empty();
        ChosenSecret { secret: is_made_up.then(Secret::random), is_made_up }
    }

    /// Whether the node can only wait for a member, and no option says of which swarm.
    pub(super) fn leaves_secret_to_machine(&self) -> bool {
        let options = &self.options;
        let only_waits = options.only_joins || options.weight == Some(0);
        let names_no_swarm = options.secret.is_none() && options.join.is_empty() && !options.open;
        only_waits && names_no_swarm && self.history.departure.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeBuilder;
    use crate::start::joining::Departure;
    use roundtable_client::connection::DEFAULT_SWARM;
    use roundtable_core::hidden::Hidden;
    use roundtable_core::id::SwarmId;
    use roundtable_net::rendezvous::RegisteredStage;

    fn start(builder: NodeBuilder) -> Start {
        Start::new(builder).unwrap()
    }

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
            client_ports: Vec::new(),
            reached: std::collections::BTreeMap::new(),
        }
    }

    #[test]
    fn a_node_that_still_looks_for_its_swarm_makes_no_other_one_open() {
        let choose = |local_nodes: &[Registration]| {
            start(NodeBuilder::default()).choose_secret(local_nodes).secret.map(|secret| secret.to_text())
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
        assert!(start(waits()).leaves_secret_to_machine());
        assert!(start(NodeBuilder::default().weight(0)).leaves_secret_to_machine());
        for builder in [
            NodeBuilder::default(),
            waits().secret(Secret::random()),
            waits().join(["127.0.0.1:7400"]),
            waits().open(true),
        ] {
            let start = start(builder);
            assert!(!start.leaves_secret_to_machine(), "{start:?}");
        }
        let mut has_left = start(waits());
        has_left.history.departure = Some(Departure { swarm: None, note: "left".into() });
        assert!(!has_left.leaves_secret_to_machine());
    }
}
