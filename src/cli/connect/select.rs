//! Finds the node that a command means: by its name or the end of its id, the nearest one, or the only one on this machine.

use super::{Client, Session};
use crate::output::exit::{Code, Failure};
use roundtable_client::Error;
use roundtable_client::report::names;
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;

/// The node that this process is linked with.
pub(crate) fn nearest(session: &Session) -> Result<NodeId, Failure> {
    session
        .linked_node()
        .ok_or_else(|| Failure::new(Code::Unreachable, "no node responds; `roundtable up` starts one"))
}

/// The member that `text` means.
pub(crate) async fn member_named(client: &Client, text: &str) -> Result<NodeId, Failure> {
    let view = names::named_view(client).await?;
    choose(text, view.members.iter().map(|member| member.node))
}

/// Whether `text` is a node's name, its id or the end of it, or both as tables show them.
pub(crate) fn fits(text: &str, node: NodeId) -> bool {
    let is_called = |name: &str| names::of(node).as_deref() == Some(name);
    let ends = |end: &str| !end.is_empty() && node.to_string().ends_with(end);
    match text.split_once("..") {
        Some((name, end)) if !name.is_empty() => is_called(name) && ends(end),
        _ => is_called(text) || ends(text.trim_start_matches('.')),
    }
}

/// The only one of these nodes that `text` [fits].
pub(crate) fn choose(text: &str, nodes: impl Iterator<Item = NodeId>) -> Result<NodeId, Failure> {
    match nodes.filter(|node| fits(text, *node)).collect::<Vec<_>>().as_slice() {
        [node] => Ok(*node),
        [] => Err(Failure::other(format!(
            "no member is called `{text}`, and no member's id ends with it; `roundtable members` lists the members"
        ))),
        several => {
            let shown: Vec<String> = several.iter().map(|node| name(*node)).collect();
            Err(Failure::other(format!("`{text}` matches several members: give one of {}", shown.join(", "))))
        }
    }
}

/// The node that `verb` applies to: the given one, otherwise the only one of this user on this machine.
pub(crate) async fn chosen(session: &Session, given: Option<&str>, verb: &str) -> Result<NodeId, Failure> {
    if given.is_none() {
        names::learn(&session.client).await;
    }
    match (given, session.local_nodes()) {
        (Some(text), _) => member_named(&session.client, text).await,
        (None, [node]) => Ok(*node),
        (None, []) => Err(Failure::new(
            Code::Usage,
            format!("you run no node on this machine: say which node to {verb}"),
        )),
        (None, several) => {
            let names: Vec<String> = several.iter().map(|node| name(*node)).collect();
            let names = names.join(", ");
            let message = format!("you run several nodes on this machine: say which one to {verb}: {names}");
            Err(Failure::new(Code::Usage, message))
        }
    }
}

/// The failure of a request to one member. While the session has a link, only that member is out of reach.
pub(crate) fn failure_of(session: &Session, node: NodeId, error: Error) -> Failure {
    if error != Error::Unreachable || session.linked_node().is_none() {
        return error.into();
    }
    let message = format!(
        "{} does not respond, so nothing was changed. It has stopped or is cut off. `roundtable members` shows the \
         state of the swarm, and `roundtable remove` removes the node permanently.",
        name(node)
    );
    Failure::new(Code::Unreachable, message)
}

/// The failure after a node was told to stop and may have done so.
pub(crate) fn no_answer() -> Failure {
    let message =
        "no response in time: the node may be stopping; `roundtable members` shows whether it is alive";
    Failure::new(Code::Unknown, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::node;

    #[test]
    fn nodes_are_chosen_by_the_end_of_their_id() {
        let nodes = [node(1), node(2)];
        let choose = |text: &str| choose(text, nodes.iter().copied());
        assert_eq!(choose(&node(1).to_string()), Ok(node(1)));
        assert_eq!(choose(&name(node(2))), Ok(node(2)));
        assert!(choose("unknown").is_err());
        assert!(choose("").is_err());
    }
}
