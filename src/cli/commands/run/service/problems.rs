//! Asks what is wrong with the swarm of a service's node, or why the node finds none.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::POLL_INTERVAL;
use crate::connect::cause::fix_for;
use crate::connect::known::{Known, Swarm};
use crate::connect::{Target, secret};
use crate::machine::service::Record;
use crate::options::given::given;
use roundtable_client::client::Client;
use roundtable_client::connection::GIVE_A_TICKET;
use roundtable_client::net::Cause;
use roundtable_client::report::inbound::{dials, elsewhere};
use roundtable_client::report::may_stop::statuses;
use roundtable_client::report::names;
use roundtable_client::report::peers::PeerHealth;
use roundtable_client::report::problems::{Problem, ProblemKind, problems};
use roundtable_client::report::rivals::diagnose;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_node::{ConnectError, Connection};

/// How long a node may take to answer. A dial gives up after 2 s, and only then has its reason.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// How long a node that has just started may take to link with the other members.
pub(super) const SETTLING: Duration = Duration::from_secs(3);

/// The standing problems of the swarm, as the service's node sees them; none if it doesn't answer. They count only if
/// they are still there after `patience`.
pub(super) async fn in_swarm(record: &Record, patience: Duration) -> Vec<Problem> {
    let until = Instant::now() + patience;
    let Some((connection, node)) = reach(record).await else { return Vec::new() };
    let client = connection.client().erased().with_deadline(ANSWER_LIMIT);
    loop {
        let (problems, is_complete) = look(&client, node).await;
        if (problems.is_empty() && is_complete) || Instant::now() >= until {
            return problems;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn reach(record: &Record) -> Option<(Connection, NodeId)> {
    let directory = record.option("runtime-dir").map(PathBuf::from);
    let known = Known::read(directory.as_deref(), None);
    let is_ours = |swarm: &&Swarm| swarm.service.as_ref().is_some_and(|it| it.unit == record.unit);
    let swarm = known.swarms.iter().find(is_ours)?;
    let node = swarm.service_node().or(swarm.nodes.first())?.node.parse().ok()?;
    let mut builder = Connection::builder().swarm(&swarm.name).among(vec![node]).timeout(ANSWER_LIMIT);
    if let Some(directory) = directory {
        builder = builder.runtime_directory(directory);
    }
    Some((builder.connect().await.ok()?, node))
}

/// The problems, and whether a member on another machine has tried to dial the node, if there is any.
async fn look(client: &Client, node: NodeId) -> (Vec<Problem>, bool) {
    let (view, diagnosis) = tokio::join!(names::named_view(client), diagnose(client, node));
    let Ok(view) = view else { return (problems(&diagnosis, None, &[], &PeerHealth::default()), false) };
    let statuses = statuses(client, &view).await;
    // No member needs to dial a node without data.
    let is_without_data = view.members.iter().any(|member| member.node == node && !member.holds_data());
    let asked =
        if is_without_data || elsewhere(&view, node).next().is_none() { Vec::new() } else { vec![node] };
    let (dials, mut peers) =
        tokio::join!(dials(client, &view, &statuses, &asked), PeerHealth::look(client, &view, &statuses));
    peers.note_dials(&dials);
    (problems(&diagnosis, Some(&view), &statuses, &peers), dials.len() == asked.len())
}

/// Why no member answers at the addresses that the service joins, if so.
pub(super) async fn of_search(record: &Record, target: &Target) -> Option<Problem> {
    let join = record.options.iter().filter_map(|word| word.strip_prefix("--join="));
    let join = given(&join.map(|text| Hidden(text.to_owned())).collect::<Vec<_>>()).ok()?;
    if join.is_empty() {
        return None;
    }
    let join = join.into_iter().map(|Hidden(text)| text);
    let mut builder = Connection::builder().swarm(&record.name).join(join).timeout(ANSWER_LIMIT);
    // The service doesn't get the secret of this shell.
    let in_file = record
        .option("secret-file")
        .and_then(|file| secret(&Target { secret_file: Some(file.into()), ..target.clone() }).ok().flatten());
    if let Some(secret) = record.secret().or(in_file) {
        builder = builder.secret(secret);
    }
    let mut cause = None;
    let Err(ConnectError::Unreachable { reasons, .. }) = builder.connect_noting(&mut cause).await else {
        return None;
    };
    let advice = match cause {
        Some(Cause::Stranger) => {
            format!("run `roundtable invite` there and `{} --join CODE` here", record.command("install"))
        }
        cause => fix_for(cause.as_ref()).to_owned(),
    };
    let text = match &reasons[..] {
        [] => format!("cannot join yet: no address of --join has answered within {ANSWER_LIMIT:?}"),
        reasons => format!("cannot join {}", reasons.join("; ").replace(&format!(". {GIVE_A_TICKET}"), "")),
    };
    Some(Problem { kind: ProblemKind::NoMember, text, advice })
}

/// The problems in a JSON answer.
pub(super) fn json(problems: &[Problem]) -> Value {
    problems.iter().map(|problem| json!({"text": problem.text, "fix": problem.advice})).collect()
}
