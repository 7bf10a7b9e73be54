//! `members --watch`: prints each change of the members, or runs a command for it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

use rustix::process::{Pid, kill_process};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;

use crate::machine::signals::{Signal, Signals};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, visible};
use roundtable_client::client::Watcher;
use roundtable_client::report::members::event_json;
use roundtable_client::report::view::plain_address;
use roundtable_client::{MemberEvent, MemberEvents, MemberInfo, NodeId, Presence};

/// The most events that wait for the command. Later changes are merged until there is room.
const MAX_WAITING: usize = 1024;

pub(super) async fn run(events: MemberEvents, command: &[OsString], output: Output) -> Result<(), Failure> {
    let (queue, mut waiting) = mpsc::channel(MAX_WAITING);
    let handle = async {
        if let [program, arguments @ ..] = command {
            return execute_each(program, arguments, waiting).await;
        }
        while let Some(event) = waiting.recv().await {
            if output.json() || !event.members().is_empty() {
                output.answer(|| lines(&event), || event_json(&event))?;
            }
        }
        Ok(())
    };
    tokio::select! {
        Err(failure) = follow(events, queue) => Err(failure),
        handled = handle => handled,
    }
}

/// Queues the events, through all outages.
async fn follow(mut events: MemberEvents, queue: mpsc::Sender<MemberEvent>) -> Result<(), Failure> {
    let mut is_in_outage = false;
    while let Some(event) = events.next().await {
        let was_in_outage = std::mem::replace(&mut is_in_outage, event.is_err());
        match event {
            // The receiver lives as long as this runs.
            Ok(event) => drop(queue.send(event).await),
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

/// Runs the command for each event, until a signal comes. A running command ends first, or the next watch could start it
/// while it still runs.
async fn execute_each(
    program: &OsString,
    arguments: &[OsString],
    mut waiting: mpsc::Receiver<MemberEvent>,
) -> Result<(), Failure> {
    let (mut signals, mut hosts) = (Signals::new()?, LivingHosts::default());
    let signal = loop {
        let event = tokio::select! {
            biased;
            signal = signals.next() => break signal,
            Some(event) = waiting.recv() => event,
        };
        let mut child = start(program, arguments, &event, &hosts.after(&event))?;
        let status = tokio::select! {
            biased;
            signal = signals.next() => {
                end(child, signal, &mut signals).await?;
                break signal;
            }
            status = child.wait() => status?,
        };
        // Ctrl-C may end the command before this process notices it.
        if !status.success() && status.signal() != Some(Signal::INT.as_raw()) {
            note(&format!(
                "roundtable: the command failed for `{}` ({status}); still watching",
                event.name()
            ));
        }
    };
    if signal == Signal::INT { Err(Failure::new(Code::Interrupted, "")) } else { Ok(()) }
}

/// Passes a signal on to the command, and waits for its end. Another signal kills it.
async fn end(mut child: Child, signal: Signal, signals: &mut Signals) -> io::Result<()> {
    // The terminal sends Ctrl-C to the command too.
    if signal != Signal::INT
        && let Some(id) = child.id().and_then(|id| Pid::from_raw(id.cast_signed()))
    {
        // An error means that it has just exited.
        let _ = kill_process(id, signal);
    }
    tokio::select! {
        status = child.wait() => status.map(drop),
        _ = signals.next() => child.kill().await,
    }
}

fn start(
    program: &OsString,
    arguments: &[OsString],
    event: &MemberEvent,
    hosts: &str,
) -> Result<Child, Failure> {
    let member = event.members().first().filter(|_| !matches!(event, MemberEvent::Listed(_)));
    Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .env("ROUNDTABLE_EVENT", event.name())
        .env("ROUNDTABLE_HOSTS", hosts)
        .env("ROUNDTABLE_MEMBER", member.map(|it| it.node.to_string()).unwrap_or_default())
        .env("ROUNDTABLE_MEMBER_NAME", member.and_then(MemberInfo::name).unwrap_or_default())
        .env("ROUNDTABLE_MEMBER_HOST", member.and_then(MemberInfo::host).unwrap_or_default())
        .env("ROUNDTABLE_MEMBER_LABELS", member.map(|it| it.labels.to_string()).unwrap_or_default())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| Failure::other(format!("cannot run {}: {error}", program.display())))
}

/// The host of each living member.
#[derive(Default)]
struct LivingHosts(BTreeMap<NodeId, String>);

impl LivingHosts {
    /// Applies an event, and returns each host once, sorted.
    fn after(&mut self, event: &MemberEvent) -> String {
        for member in event.members() {
            match member.host().filter(|_| member.presence == Presence::Alive) {
                Some(host) => self.0.insert(member.node, host.to_owned()),
                None => self.0.remove(&member.node),
            };
        }
        let hosts: BTreeSet<&str> = self.0.values().map(String::as_str).collect();
        Vec::from_iter(hosts).join(" ")
    }
}
