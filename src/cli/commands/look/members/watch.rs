//! `members --watch`: prints each change of the members, or runs a command for it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::machine::signals::{Signal, Signals};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, visible};
use crate::supervisor::{Attended, Launch, cannot_start, find};
use roundtable_client::client::Watcher;
use roundtable_client::report::members::event_json;
use roundtable_client::report::view::plain_address;
use roundtable_client::{MemberEvent, MemberEvents, MemberInfo, NodeId, Presence};

/// The most events that wait for the command. Later changes are merged until there is room.
const MAX_WAITING: usize = 1024;
/// The command holds no lease, but is supervised as if it had this one.
const LEASE: Duration = Duration::from_secs(10);

pub(super) async fn run(events: MemberEvents, command: &[OsString], output: Output) -> Result<(), Failure> {
    let (queue, mut waiting) = mpsc::channel(MAX_WAITING);
    let (mut running, hosts) = (None, RefCell::default());
    let handle = async {
        if !command.is_empty() {
            let launch =
                Launch { words: command.to_vec(), has_input: false, lease: LEASE, grace: None, output };
            let signal = execute_each(&launch, waiting, &hosts, &mut running).await?;
            return if signal == Signal::INT { Err(Failure::new(Code::Interrupted, "")) } else { Ok(()) };
        }
        while let Some(event) = waiting.recv().await {
            if output.json() || !event.members().is_empty() {
                output.answer(|| lines(&event), || event_json(&event))?;
            }
        }
        Ok(())
    };
    let (ended, grace) = tokio::select! {
        Err(failure) = follow(events, queue, &hosts) => (Err(failure), LEASE),
        handled = handle => (handled, Duration::ZERO),
    };
    // The next watch could start the command while it still runs.
    if let Some(mut command) = running {
        command.end(Some(grace)).await?;
    }
    ended
}

/// Queues the events, through all outages. The hosts don't wait in that queue.
async fn follow(
    mut events: MemberEvents,
    queue: mpsc::Sender<MemberEvent>,
    hosts: &RefCell<LivingHosts>,
) -> Result<(), Failure> {
    let mut is_in_outage = false;
    while let Some(event) = events.next().await {
        let was_in_outage = std::mem::replace(&mut is_in_outage, event.is_err());
        match event {
            Ok(event) => {
                hosts.borrow_mut().apply(&event);
                // The receiver lives as long as this runs.
                drop(queue.send(event).await);
            }
            Err(error) if !Watcher::survives(&error) => return Err(error.into()),
            Err(error) if !was_in_outage => note(&format!("roundtable: {error}: reconnecting")),
            Err(_) => {}
        }
    }
    Ok(())
}

fn lines(event: &MemberEvent) -> String {
    let line = |member: &MemberInfo| {
        let name = format!("{}..{}", member.name().unwrap_or_default(), member.node.short());
        let address =
            member.addresses.first().map(|it| visible(plain_address(it).as_bytes())).unwrap_or_default();
        format!("{}\t{name}\t{}\t{address}\t{}", event.name(), member.presence.name(), member.labels)
    };
    event.members().iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Runs the command for each event, until a signal comes. Passes that on, and waits for the command or another signal.
async fn execute_each(
    launch: &Launch,
    mut waiting: mpsc::Receiver<MemberEvent>,
    hosts: &RefCell<LivingHosts>,
    running: &mut Option<Attended<'static>>,
) -> Result<Signal, Failure> {
    let mut signals = Signals::new()?;
    loop {
        *running = None;
        let event = tokio::select! {
            biased;
            signal = signals.next() => return Ok(signal),
            Some(event) = waiting.recv() => event,
        };
        let command = running.insert(start(launch, &event, &hosts.borrow().text())?);
        let status = tokio::select! {
            biased;
            signal = signals.next() => {
                command.signal(signal);
                return tokio::select! {
                    _ = command.wait() => Ok(signal),
                    () = signals.again() => Ok(signal),
                };
            }
            status = command.wait() => status?,
        };
        if let Some(signal) = command.typed() {
            return Ok(signal);
        } else if cannot_start(status).is_some() {
            find(&launch.words[0].to_string_lossy()).map_err(cannot_run)?;
        }
        if !status.success() {
            note(&format!(
                "roundtable: the command failed for `{}` ({status}); still watching",
                event.name()
            ));
        }
    }
}

fn start(launch: &Launch, event: &MemberEvent, hosts: &str) -> Result<Attended<'static>, Failure> {
    let member = event.members().first().filter(|_| !matches!(event, MemberEvent::Listed(_)));
    let (id, labels) = member.map(|it| (it.node.to_string(), it.labels.to_string())).unwrap_or_default();
    let variables = [
        ("ROUNDTABLE_EVENT", event.name()),
        ("ROUNDTABLE_HOSTS", hosts),
        ("ROUNDTABLE_MEMBER", &id),
        ("ROUNDTABLE_MEMBER_NAME", member.and_then(MemberInfo::name).unwrap_or_default()),
        ("ROUNDTABLE_MEMBER_HOST", member.and_then(MemberInfo::host).unwrap_or_default()),
        ("ROUNDTABLE_MEMBER_LABELS", &labels),
    ];
    launch.start(None, &variables).map_err(cannot_run)
}

fn cannot_run(why: impl std::fmt::Display) -> Failure {
    Failure::other(format!("cannot run the command: {why}"))
}

/// The host of each living member.
#[derive(Default)]
struct LivingHosts(BTreeMap<NodeId, String>);

impl LivingHosts {
    fn apply(&mut self, event: &MemberEvent) {
        for member in event.members() {
            match member.host().filter(|_| member.presence == Presence::Alive) {
                Some(host) => self.0.insert(member.node, host.to_owned()),
                None => self.0.remove(&member.node),
            };
        }
    }

    /// Each host once, sorted.
    fn text(&self) -> String {
        let hosts: BTreeSet<&str> = self.0.values().map(String::as_str).collect();
        Vec::from_iter(hosts).join(" ")
    }
}
