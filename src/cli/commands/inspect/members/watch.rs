//! `members --watch`: prints each change of the members, or runs a command for it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::mpsc;

use crate::connect::outages::Follower;
use crate::output::exit::Failure;
use crate::output::render::{Output, visible};
use crate::supervisor::{Hook, HookRun, HookRuns, run_hook};
use roundtable_client::report::members::event_json;
use roundtable_client::report::view::plain_address;
use roundtable_client::{MemberEvent, MemberEvents};
use roundtable_core::id::NodeId;
use roundtable_wire::{MemberInfo, Presence};

/// The most events that wait for the command. Later changes are merged until there is room.
const MAX_WAITING: usize = 1024;

pub(super) async fn run(
    events: Follower<MemberEvents>,
    hook: Hook<'_>,
    output: Output,
) -> Result<(), Failure> {
    let (queue, mut waiting) = mpsc::channel(MAX_WAITING);
    let hosts = RefCell::default();
    let watch = follow(events, queue, &hosts);
    if !hook.words.is_empty() {
        return run_hook(hook, output, watch, Events { waiting, first: None, hosts: &hosts }).await;
    }
    let print = async {
        while let Some(event) = waiting.recv().await {
            if output.json() || !event.members().is_empty() {
                output.answer(|| lines(&event), || event_json(&event))?;
            }
        }
        Ok(())
    };
    tokio::select! {
        Err(failure) = watch => Err(failure),
        printed = print => printed,
    }
}

/// Queues the events. The hosts don't wait in that queue.
async fn follow(
    mut events: Follower<MemberEvents>,
    queue: mpsc::Sender<MemberEvent>,
    hosts: &RefCell<LivingHosts>,
) -> Result<(), Failure> {
    loop {
        let event = events.next().await?;
        hosts.borrow_mut().apply(&event);
        // The receiver lives as long as this runs.
        drop(queue.send(event).await);
    }
}

/// The events that wait for the command.
struct Events<'a> {
    waiting: mpsc::Receiver<MemberEvent>,
    /// The next one, if it was taken from the queue.
    first: Option<MemberEvent>,
    hosts: &'a RefCell<LivingHosts>,
}

impl HookRuns for Events<'_> {
    async fn changed(&mut self) {
        if self.first.is_none() {
            self.first = self.waiting.recv().await;
        }
    }

    async fn next(&mut self) -> Option<HookRun> {
        self.changed().await;
        Some(run_for(&self.first.take()?, self.hosts.borrow().text()))
    }

    fn repeat(&mut self, _: HookRun) -> Option<HookRun> {
        Some(run_for(&MemberEvent::Listed(Vec::new()), self.hosts.borrow().text()))
    }
}

fn lines(event: &MemberEvent) -> String {
    let line = |member: &MemberInfo| {
        let name = member.node.with_name(member.name().unwrap_or_default());
        let address = member.addresses.first().map_or_default(|it| visible(plain_address(it).as_bytes()));
        format!("{}\t{name}\t{}\t{address}\t{}", event.name(), member.presence.name(), member.labels)
    };
    event.members().iter().map(line).collect::<Vec<_>>().join("\n")
}

fn run_for(event: &MemberEvent, hosts: String) -> HookRun {
    let member = event.members().first().filter(|_| !matches!(event, MemberEvent::Listed(_)));
    let (id, labels) = member.map_or_default(|it| (it.node.to_string(), it.labels.to_string()));
    let variables = vec![
        ("ROUNDTABLE_EVENT", event.name().to_owned()),
        ("ROUNDTABLE_HOSTS", hosts),
        ("ROUNDTABLE_MEMBER", id),
        ("ROUNDTABLE_MEMBER_NAME", member.and_then(MemberInfo::name).unwrap_or_default().to_owned()),
        ("ROUNDTABLE_MEMBER_HOST", member.and_then(MemberInfo::host).unwrap_or_default().to_owned()),
        ("ROUNDTABLE_MEMBER_LABELS", labels),
    ];
    HookRun { cause: format!("`{}`", event.name()), variables, input: None }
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
