//! `invite`: shows a short code that lets one other machine in, until it is used.

use std::collections::BTreeSet;
use std::io;
use std::sync::Mutex;

use clap::builder::RangedU64ValueParser;
use clap::{ArgMatches, Args};

use super::Terms;
use crate::commands::Command;
use crate::connect::{Target, connect_to_main};
use crate::local::signals::{self, Signals};
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::Invitation;
use roundtable_client::health::may_stop::statuses;
use roundtable_client::health::missing::{advice, without_majority};
use roundtable_client::invite::{MAX_INVITATIONS, remote_addresses};
use roundtable_client::layout::Layout;
use roundtable_client::report::units;
use roundtable_client::report::view::missing_text;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::sync::lock;
use roundtable_net::Ticket;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{InvitationState, JoinTicket, NodeStatus, SwarmView};

/// The node closes an invitation 15 s after the last request for news has ended, which waits for 5 s.
const KEEP_RUNNING: &str = "keep this command running: unused codes expire when it exits";
const INTERRUPTED: &str = "interrupted: the unused codes expire within 20 s. For a new code, run `roundtable invite` \
    again, and leave it running while you use another terminal.";

const AS_SERVICE: &str = if roundtable_core::os::HAS_SERVICE_AND_OFFERS {
    "\n  roundtable service install --join 4-violin-harbor   add a node as a service"
} else {
    ""
};

/// Show a short code that lets another machine join
#[derive(Debug, Args)]
#[command(after_help = format!("\
On the other machine, type the code that this command shows:
  roundtable up --join 4-violin-harbor                add a node{AS_SERVICE}
  roundtable login 4-violin-harbor                    log in without a node

A code is valid for one machine and for ten minutes, and only while this command runs. If somebody tries a wrong code, \
the code is no longer valid, and this command shows a new one. If the other machine is in another network, or the code \
alone doesn't work, use the long form that this command shows: 4-violin-harbor@192.168.1.7:7400. Only the node at that \
address knows the code. Without --server, that node is this machine's service, or else the local node with the lowest \
port on the network. Both machines show the same two words at the end; if they differ, somebody else has used the \
code.

With --rights, the code works only for `login`. To withdraw a machine's access later, use `revoke` or `expel`."))]
pub(crate) struct Invite {
    /// Show N codes, each for one machine
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = RangedU64ValueParser::<usize>::new().range(1..=MAX_INVITATIONS as u64))]
    count: usize,
    #[command(flatten)]
    terms: Terms,
}

impl Command for Invite {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        self.terms.check()
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let (session, node) = connect_to_main(target).await?;
        let ticket = session.client.internal().ask(node, JoinTicket).await?.0;
        let addresses = remote_addresses(&ticket);
        if addresses.is_empty() {
            let cure = match target.service() {
                Some(service) => service.how_to_set("--lan"),
                None => "stop it, and run `roundtable up --lan`".to_owned(),
            };
            note(&format!(
                "this node has no address beyond this machine, so no other machine can use the code. If it has --lan, \
                 connect this machine to a network, and invite again. If not, {cure}."
            ));
        }
        if let Ok(view) = session.client.view().await
            && let Some(warning) = cannot_serve(
                &view,
                &statuses(&session.client, &view).await,
                &Layout::look(&session.client, &view).await,
            )
        {
            note(&output.warning(&warning));
        }
        let shown = Mutex::default();
        let invite = async |_| {
            let issued = self.terms.issue(&session.client).await?;
            let ticket = issued.as_ref().map_or_else(|| ticket.clone(), Ticket::to_string);
            let usage = Usage { for_nodes: issued.is_none(), count: self.count, shown: &shown };
            let ended = follow(session.client.invite(node, ticket), &addresses, usage, output).await;
            if ended.is_err()
                && let Some(id) = issued.and_then(|ticket| ticket.secret).map(|secret| secret.id())
                && session.client.revoke(id).await.is_err()
            {
                note(&format!(
                    "the ticket of this invitation may still be valid. Run `roundtable revoke {id}`."
                ));
            }
            // The other codes stay good, so the command goes on.
            ended.inspect_err(|failure| {
                if self.count > 1 {
                    note(&failure.message);
                }
            })
        };
        let mut signals = Signals::for_command()?;
        let ended = tokio::select! {
            biased;
            ended = join_all(ALL_AT_ONCE, (0..self.count).map(invite)) => ended,
            _ = signals.next() => {
                let code = signals::check().err().map_or(Code::Interrupted, |failure| failure.code);
                return Err(Failure::new(code, INTERRUPTED));
            }
        };
        let used = ended.iter().flatten().count();
        match ended.into_iter().find_map(Result::err) {
            Some(failure) if self.count > 1 => {
                Err(failure.after(used as u64, &format!("{used} of {} machines", self.count)))
            }
            failure => failure.map_or(Ok(()), Err),
        }
    }
}

/// A warning if partitions can't elect a leader without the missing nodes. There is none while a node is only slow: it
/// may have the replicas that seem to be missing.
fn cannot_serve(view: &SwarmView, statuses: &[NodeStatus], layout: &Layout) -> Option<String> {
    let replicas = || statuses.iter().flat_map(|status| &status.replicas);
    let mut stopped = without_majority(view, statuses);
    for replica in replicas().filter(|replica| replica.has_quorum) {
        stopped.remove(&replica.partition);
    }
    let with_data =
        view.members.iter().filter(|member| member.holds_data() && member.state != MemberState::Left);
    let voters = replicas().flat_map(|replica| replica.voters.iter().copied());
    let mut missing: BTreeSet<_> = with_data.map(|member| member.node).chain(voters).collect();
    missing.retain(|node| statuses.iter().all(|status| status.node != *node));
    let runs =
        |node: &NodeId| *node == view.node || statuses.iter().any(|status| status.links.contains(node));
    if missing.iter().any(runs) {
        return None;
    }
    (!stopped.is_empty() && !missing.is_empty()).then(|| {
        let returning: Vec<_> = missing.iter().filter(|node| layout.may_return(**node)).collect();
        let cure = match &units::first_few(returning.iter().map(|node| missing_text(**node, &view.members)))[..] {
            [] => advice(&missing, layout),
            nodes => format!(
                "Start the missing nodes again, with `roundtable up --lan` where they ran: {}",
                nodes.join(", ")
            ),
        };
        format!(
            "WARNING: the swarm can't serve, and another machine won't help. It has no quorum in {}.\n{cure}\n\
             To begin a new swarm instead, stop the nodes here and run `roundtable up --lan --new`.",
            units::partitions(stopped.len()),
        )
    })
}

/// What the user is told to do with the codes.
#[derive(Clone, Copy)]
struct Usage<'a> {
    /// They let nodes in, and not only clients.
    for_nodes: bool,
    count: usize,
    /// The codes that were shown so far.
    shown: &'a Mutex<Vec<String>>,
}

/// Shows what becomes of an invitation, until it ends.
async fn follow(
    mut invitation: Invitation,
    addresses: &[String],
    usage: Usage<'_>,
    output: Output,
) -> Result<(), Failure> {
    loop {
        match invitation.next().await? {
            InvitationState::Open { code, left_ms, wrong_from } => {
                show(&code.0, left_ms, wrong_from.as_deref(), addresses, usage, output)?;
            }
            InvitationState::Used { host, words } => {
                output.answer(
                    || format!("{host} is let in: both machines show `{words}`"),
                    || EventJson::Used { host: &host, words: &words }.json(),
                )?;
                return Ok(());
            }
            InvitationState::Expired => {
                return Err(Failure::other(
                    "the code expired unused after ten minutes. Run this again for a new one.",
                ));
            }
            InvitationState::Forgotten => {
                return Err(Failure::other(
                    "the node no longer has this invitation, because it was restarted or this command was suspended. \
                     The code is no longer valid, but somebody may already have used it. Check the nodes with \
                     `roundtable members`, and run this again for a new code.",
                ));
            }
            InvitationState::Guessed { host } => {
                let message = format!(
                    "too many wrong codes, the last from {host}, so no machine was let in. Use a ticket instead \
                     (`roundtable ticket --save FILE`)."
                );
                return Err(Failure::new(Code::Failed, message));
            }
        }
    }
}

fn show(
    code: &str,
    left_ms: u64,
    wrong_from: Option<&str>,
    addresses: &[String],
    usage: Usage<'_>,
    output: Output,
) -> io::Result<()> {
    let Usage { for_nodes, count, shown } = usage;
    // All first codes are explained together, and one that replaces a guessed one by itself.
    let codes = if wrong_from.is_some() {
        vec![code.to_owned()]
    } else {
        let mut shown = lock(shown);
        shown.push(code.to_owned());
        shown.clone()
    };
    let is_last = codes.len() == count;
    let otherwise = format!("{KEEP_RUNNING}\n{}", long_forms(&codes, addresses));
    let commands = if for_nodes {
        "`roundtable up --join CODE` or `roundtable login CODE`"
    } else {
        "`roundtable login CODE`"
    };
    output.answer(
        || match wrong_from {
            Some(host) => {
                format!(
                    "a wrong code came from {host}, so the code is no longer valid. The new one is\n\n  \
                     {code}\n\n{otherwise}"
                )
            }
            None if !is_last => format!("  {code}"),
            None if count > 1 => format!("  {code}\n\non each other machine, with a code of its own, within ten minutes:\n  {commands}\n{otherwise}"),
            None if !for_nodes => format!("\n  {code}\n\non the other machine, within ten minutes:\n  roundtable login {code}\n{otherwise}"),
            None => format!(
                "\n  {code}\n\non the other machine, within ten minutes:\n  \
                 roundtable up --join {code}   adds a node\n  \
                 roundtable login {code}       logs in without a node\n{otherwise}"
            ),
        },
        || {
            EventJson::Code { code, left_ms, wrong_from, addresses }.json()
        },
    )
}

/// The codes with each address. They need no multicast, and nobody else can answer for this machine.
fn long_forms(codes: &[String], addresses: &[String]) -> String {
    let forms =
        addresses.iter().flat_map(|address| codes.iter().map(move |code| format!("  {code}@{address}\n")));
    let forms: String = forms.collect();
    if forms.is_empty() {
        forms
    } else {
        format!("\nwithout multicast, or if a machine isn't let in, use the long form:\n{forms}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{node, replica, status, view};
    use roundtable_client::report::view::name;
    use roundtable_wire::PartitionStatus;

    #[test]
    fn only_a_swarm_that_waits_for_missing_nodes_gets_a_warning() {
        let warning = |running: u8, has_quorum| {
            let held = PartitionStatus { has_quorum, ..replica(0, &[1, 2, 3], (9, 1)) };
            let statuses: Vec<_> = (1..=running).map(|number| status(number, vec![held.clone()])).collect();
            cannot_serve(&SwarmView { partitions: 1, ..view(3) }, &statuses, &Layout::default())
        };
        let text = warning(1, false).expect("a warning");
        assert!(text.contains(&name(node(2))) && !text.contains(&name(node(1))), "{text}");
        assert_eq!(warning(2, true), None);
        assert_eq!(warning(3, false), None, "an election");
    }

    #[test]
    fn a_busy_swarm_gets_no_warning() {
        let view = SwarmView { partitions: 1, ..view(3) };
        let warning = |statuses: &[NodeStatus]| cannot_serve(&view, statuses, &Layout::default());
        let electing = |number| status(number, vec![replica(0, &[1, 2, 3], (9, 1))]);
        assert_eq!(warning(&[electing(1), electing(2)]), None, "an election beside a dead node");
        assert_eq!(warning(&[NodeStatus { links: vec![node(2)], ..electing(1) }]), None, "node 2 is slow");
        assert_eq!(warning(&[]), None, "the node that gave the view is slow");
    }
}
