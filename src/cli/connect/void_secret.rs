//! Finds out that the secret of a command which runs for long is void, as after `secret rotate` or `expel`.
//!
//! A stranger at a node's address shows nothing: that node may come back. So only nodes that pass the handshake count, and
//! only if they refuse for a whole `--timeout`, without any link in that time.
//!
//! | process | on "outdated" from one node | on "unknown" from as many nodes as a majority of the members with data |
//! |---|---|---|
//! | a watch | ends | ends |
//! | a waiter of `lock` or `elect`, `register` without a command, `serve` | ends | goes on |
//! | the chat, and whatever runs a user's command | says so once | goes on |
//!
//! "Unknown" needs a majority, because a member that has missed a rotation says that too. A process that takes its secret
//! from a node of this machine gets the new one there. `outages` has the further rules of a watch.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Session;
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use roundtable_core::member::MemberState;
use roundtable_net::Rejections;
use roundtable_net::future::boxed;
use roundtable_wire::SwarmView;

/// Time between two looks at the refusals.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The next step after any refusal of the secret.
pub(super) const START_AGAIN: &str =
    "Start this command again; if it uses a ticket or a login, get a new one first.";

impl Session {
    /// Waits until the swarm has a newer secret, which this process can't get.
    pub(crate) fn outdated_secret(&self) -> impl Future<Output = Failure> + use<> {
        let net = self.connection.net().clone();
        let timeout = self.client.internal().deadline();
        async move {
            while net.has_secret_source() || net.rejections(timeout).outdated == 0 {
                sleep(POLL_INTERVAL).await;
            }
            outdated()
        }
    }

    /// Says once that the secret is outdated, until the result is dropped. For a process that goes on.
    #[must_use]
    pub(crate) fn tell_of_outdated_secret(&self) -> JoinSet<()> {
        let outdated = self.outdated_secret();
        JoinSet::from_iter([boxed(async move { note(&format!("WARNING: {}", outdated.await.text())) })])
    }
}

/// Why a watch ends after these refusals, if it does. `view` is its last one.
pub(super) fn of_watch(rejections: Rejections, view: Option<&SwarmView>) -> Option<Failure> {
    if rejections.outdated > 0 {
        return Some(outdated());
    }
    let with_data = view?.members.iter().filter(|it| it.holds_data() && it.state != MemberState::Left);
    (rejections.unknown > with_data.count() / 2).then(|| {
        let why =
            "the secret is no longer valid: the nodes don't know it, perhaps after a restore without --tickets.";
        Failure::new(Code::Unreachable, format!("{why} {START_AGAIN}"))
    })
}

fn outdated() -> Failure {
    let why = "the secret is no longer valid, because the swarm has a new one.";
    Failure::new(Code::Unreachable, format!("{why} {START_AGAIN}"))
}

#[cfg(test)]
#[test]
fn a_lagging_member_alone_ends_no_watch() {
    use roundtable_client::report::testing::view;
    for (members, outdated, unknown, ends) in [
        (3, 1, 0, true),
        (3, 0, 1, false),
        (3, 0, 2, true),
        (4, 0, 2, false),
        (1, 0, 1, true),
        (1, 0, 0, false),
    ] {
        let rejections = Rejections { outdated, unknown, is_refused: true };
        assert_eq!(of_watch(rejections, Some(&view(members))).is_some(), ends, "{members}: {rejections:?}");
    }
}
