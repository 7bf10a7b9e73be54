//! `where`: shows which nodes hold a key, and the path of a request.

use clap::Args;

use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::{Output, printable};
use roundtable_client::location::KeyLocation;
use roundtable_client::report::names::named_view;
use roundtable_client::report::view::{name, plain_address};
use roundtable_core::id::NodeId;
use roundtable_wire::SwarmView;

/// Show which nodes hold a key
#[derive(Debug, Args)]
pub(crate) struct Where {
    /// The key
    key: Key,
}

impl Command for Where {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let view = named_view(&session.client).await?;
        let location = locate(&session.client, &self.key.0, &view).await?;
        output.answer(|| text(&location, &view), || location.json())?;
        Ok(())
    }
}

/// Finds the nodes that hold a key.
pub(crate) async fn locate(client: &Client, key: &[u8], view: &SwarmView) -> Result<KeyLocation, Failure> {
    KeyLocation::look(client, key, view)
        .await
        .ok_or_else(|| Failure::other("the node's view of the swarm is damaged"))
}

/// A location as text, one fact per line.
pub(crate) fn text(location: &KeyLocation, view: &SwarmView) -> String {
    let at = |node: &NodeId| {
        let member = view.members.iter().find(|member| member.node == *node);
        match member.and_then(|member| member.addresses.first()) {
            Some(address) => format!("{} at {}", name(*node), plain_address(address)),
            None => name(*node),
        }
    };
    let state = |node| if location.dead.contains(node) { " (dead)" } else { "" };
    let replicas = location.replicas.iter().map(|node| name(*node) + state(node));
    let replicas = replicas.reduce(|all, next| format!("{all}, {next}"));
    let path = match location.leader {
        Some(leader) => format!("here -> {}, one hop to the leader", at(&leader)),
        None => "here -> any replica, which waits for a leader: writes may fail without a quorum".to_owned(),
    };
    let lines = [
        ("key", printable(&location.key)),
        ("hash", format!("{} (SHA-1{})", location.hash, hashed(location))),
        ("partition", format!("{} of {}", location.partition, location.partitions)),
        (
            "owner",
            location.replicas.first().map_or_else(|| "unknown".to_owned(), |node| at(node) + state(node)),
        ),
        ("leader", location.leader.as_ref().map_or_else(|| "none known".to_owned(), at)),
        ("replicas", replicas.unwrap_or_else(|| "unknown: no node that responds has a copy".to_owned())),
        ("path", path),
    ];
    let lines = lines.map(|(title, text)| format!("{title:<9}  {text}"));
    lines.join("\n")
}

/// Which part of the key is hashed, if that is not obvious.
fn hashed(location: &KeyLocation) -> String {
    match &location.tag {
        Some(tag) => format!(" of the tag `{}`", printable(tag)),
        None if location.ignores_braces => {
            " of the whole key: braces mean nothing in this swarm, an older version created it".to_owned()
        }
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::layout::Layout;
    use roundtable_client::report::testing::{replica, status, view};
    use roundtable_core::member::MemberState;

    fn planned(key: &[u8], view: &SwarmView) -> KeyLocation {
        KeyLocation::of(key, view, &Layout::default()).expect("placed")
    }

    #[test]
    fn without_a_majority_where_shows_the_last_voters_and_not_the_plan() {
        let mut view = view(5);
        for member in &mut view.members[..2] {
            (member.state, member.on_ring) = (MemberState::Dead, false);
        }
        let partition = planned(b"k", &view).partition.0;
        let statuses = [
            status(3, vec![replica(partition, &[1, 2, 3], (9, 2))]),
            status(4, vec![replica(partition, &[1, 2, 4], (12, 1))]),
            status(5, vec![replica(partition, &[], (0, 0))]),
        ];
        let shown = text(&planned(b"k", &view).held_as(&statuses, &view), &view);
        let [one, two, three] = [0, 1, 2].map(|at| name(view.members[at].node));
        assert!(shown.contains(&format!("replicas   {three}, {one} (dead), {two} (dead)\n")), "{shown}");
        assert!(shown.contains("leader     none known"), "{shown}");
        let shown = text(&planned(b"k", &view).held_as(&statuses[2..], &view), &view);
        assert!(shown.contains("replicas   unknown"), "{shown}");
    }

    #[test]
    fn where_names_the_leader_and_the_path() {
        let mut view = view(4);
        let location = planned(b"greeting", &view);
        let leader = location.leader.expect("led");
        let text = text(&location, &view);
        assert!(text.contains(&format!("here -> {}", name(leader))), "{text}");
        assert_eq!(location.replicas.len(), 3);
        assert_eq!(location.json()["leader"], leader.to_string());

        let braces = |view: &SwarmView| planned(b"order{42}", view);
        assert!(super::text(&braces(&view), &view).contains("braces mean nothing"));
        let old = braces(&view).hash;
        view.swarm = roundtable_core::id::SwarmId::new(7 << 64);
        assert!(super::text(&braces(&view), &view).contains("of the tag `42`"));
        assert_ne!(braces(&view).hash, old);

        view.leaders.clear();
        let location = planned(b"greeting", &view);
        assert!(super::text(&location, &view).contains("none known"));
    }
}
