//! Asks what is wrong with the swarm of a service's node, or why the node finds none.

use std::path::PathBuf;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::{Instant, sleep, timeout};

use super::POLL_INTERVAL;
use crate::connect::cause::fix_for;
use crate::connect::known::{Known, Swarm};
use crate::connect::{Target, secret};
use crate::options::given::given;
use crate::systemd::Record;
use roundtable_client::connection::{GIVE_A_TICKET, split};
use roundtable_client::health::may_stop::MayStop;
use roundtable_client::health::problems::{Problem, ProblemKind};
use roundtable_client::health::rivals::diagnose;
use roundtable_client::health::{Gathered, HealthReport, HealthScope};
use roundtable_client::report::names;
use roundtable_client::report::view::plain_address;
use roundtable_client::{Client, ConnectError, Connection};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_net::{Cause, Interfaces, canonical};

/// How long a node may take to answer. A dial gives up after 2 s, and only then has its reason.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// How long a node that has just started may take to link with the other members.
pub(super) const SETTLING: Duration = Duration::from_secs(3);

/// The health of a swarm, as the service's node sees it now.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) problems: Vec<Problem>,
    /// `None`: the node has not told of its swarm.
    pub(crate) verdict: Option<MayStop>,
    /// Whether a member on another machine has tried to dial the node, if there is any.
    is_complete: bool,
}

/// The standing problems of the swarm, and its verdict; none if the node doesn't answer. Problems count only if they are
/// still there after `patience`.
pub(super) async fn in_swarm(record: &Record, patience: Duration) -> Findings {
    let until = Instant::now() + patience;
    let Some((connection, node)) = reach(record, ANSWER_LIMIT).await else { return Findings::default() };
    let client = connection.client().with_deadline(ANSWER_LIMIT);
    loop {
        let found = look(&client, node).await;
        if (found.problems.is_empty() && found.is_complete) || Instant::now() >= until {
            return found;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Connects to the service's node, if it runs and answers within `limit`.
pub(super) async fn reach(record: &Record, limit: Duration) -> Option<(Connection, NodeId)> {
    let directory = record.option("runtime-dir").map(PathBuf::from);
    let known = Known::read(directory.as_deref(), None);
    let is_ours = |swarm: &&Swarm| swarm.service.as_ref().is_some_and(|it| it.unit == record.unit);
    let swarm = known.swarms.iter().find(is_ours)?;
    let node = swarm.service_node().or(swarm.nodes.first())?.node.parse().ok()?;
    let mut builder = Connection::builder().swarm(&swarm.name).among(vec![node]).timeout(limit);
    if let Some(directory) = directory {
        builder = builder.runtime_directory(directory);
    }
    Some((builder.connect().await.ok()?, node))
}

pub(crate) async fn look(client: &Client, node: NodeId) -> Findings {
    let (view, diagnosis) = tokio::join!(names::named_view(client), diagnose(client, node));
    let Ok(view) = view else {
        return Findings { problems: Problem::of_rivals(&diagnosis, None), ..Findings::default() };
    };
    let known = Gathered { here: vec![node], diagnosis: Some(diagnosis), ..Gathered::default() };
    let checkup = HealthReport::complete(client, view, HealthScope::Service, known).await;
    Findings {
        problems: checkup.problems(),
        verdict: Some(checkup.health().node),
        is_complete: !checkup.lacks_dial(node),
    }
}

/// The addresses and tickets that the service joins.
fn joined(record: &Record) -> Vec<Hidden<String>> {
    let join = record.options.iter().filter_map(|word| word.strip_prefix("--join="));
    given(&join.map(|text| Hidden(text.to_owned())).collect::<Vec<_>>()).unwrap_or_default()
}

/// Whether an address or a name that the service joins leads to this machine.
pub(super) async fn joins_this_machine(record: &Record) -> bool {
    let interfaces = Interfaces::read();
    let (_tickets, addresses) = split(&joined(record)).unwrap_or_default();
    for address in addresses.iter().filter_map(|text| canonical(text).ok()) {
        if let Ok(Ok(mut found)) = timeout(ANSWER_LIMIT, lookup_host(plain_address(&address))).await
            && found.any(|it| interfaces.is_inward(&it.to_string()))
        {
            return true;
        }
    }
    false
}

/// Why no member answers at the addresses that the service joins, if so.
pub(super) async fn of_search(record: &Record, target: &Target) -> Option<Problem> {
    let join = joined(record);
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
    Some(Problem::new(ProblemKind::NoMember, text, &advice))
}
