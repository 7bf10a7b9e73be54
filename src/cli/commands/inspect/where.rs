//! `where`: shows which nodes hold a key, and the path of a request.

use clap::Args;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::{Output, printable};
use roundtable_client::layout::Layout;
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
        let location = locate(&self.key.0, &view, &Layout::look(&session.client, &view).await)?;
        output.answer(|| text(&location, &view), || location.json())?;
        Ok(())
    }
}

/// Finds a key in a node's view of the swarm.
pub(crate) fn locate(key: &[u8], view: &SwarmView, layout: &Layout) -> Result<KeyLocation, Failure> {
    KeyLocation::of(key, view, layout)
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
    let replicas: Vec<String> = location.replicas.iter().map(|node| name(*node)).collect();
    let path = match location.leader {
        Some(leader) => format!("here -> {}, one hop to the leader", at(&leader)),
        None => "here -> any replica, which waits for a leader: writes may fail without a quorum".to_owned(),
    };
    let lines = [
        ("key", printable(&location.key)),
        ("hash", format!("{} (SHA-1{})", location.hash, hashed(location))),
        ("partition", format!("{} of {}", location.partition, location.partitions)),
        ("owner", location.replicas.first().map_or_else(|| "none".to_owned(), at)),
        ("leader", location.leader.as_ref().map_or_else(|| "none known".to_owned(), at)),
        ("replicas", replicas.join(", ")),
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
    use roundtable_client::report::testing::view;

    #[test]
    fn where_names_the_leader_and_the_path() {
        let mut view = view(4);
        let location = locate(b"greeting", &view, &Layout::default()).expect("placed");
        let leader = location.leader.expect("led");
        let text = text(&location, &view);
        assert!(text.contains(&format!("here -> {}", name(leader))), "{text}");
        assert_eq!(location.replicas.len(), 3);
        assert_eq!(location.json()["leader"], leader.to_string());

        let braces = |view: &SwarmView| locate(b"order{42}", view, &Layout::default()).expect("placed");
        assert!(super::text(&braces(&view), &view).contains("braces mean nothing"));
        let old = braces(&view).hash;
        view.swarm = roundtable_core::id::SwarmId::new(7 << 64);
        assert!(super::text(&braces(&view), &view).contains("of the tag `42`"));
        assert_ne!(braces(&view).hash, old);

        view.leaders.clear();
        let location = locate(b"greeting", &view, &Layout::default()).expect("placed");
        assert!(super::text(&location, &view).contains("none known"));
    }
}
