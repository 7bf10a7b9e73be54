//! Scenarios as text: steps for three nodes, and below each step what every node sends and does.
//!
//! The files in `transcripts` are made to be reviewed. The test runs their steps again and compares the results; with
//! `ROUNDTABLE_TRANSCRIPTS=update` it writes the new results instead.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use super::sim::{Sim, ms, node_id};
use super::{P, apply_change, grow};
use crate::{Change, GroupStatus, MultiRaftConfig, Outcome, Output, Role, Write};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Query, QueryResult, Reply};
use roundtable_wire::raft::{Body, GroupMessage, LogEntry, RaftKind, RaftMessage, SnapshotState};

const NAMES: [char; 5] = ['a', 'b', 'c', 'd', 'e'];

fn node(name: &str) -> NodeId {
    let number = NAMES.iter().position(|known| name == known.to_string());
    node_id(u8::try_from(number.unwrap_or_else(|| panic!("no node is called `{name}`"))).unwrap() + 1)
}

fn name(id: NodeId) -> char {
    (1..).zip(NAMES).find(|(number, _)| node_id(*number) == id).expect("a node of the scenario").1
}

/// Lines about the current step.
#[derive(Default)]
pub(super) struct Recorder {
    began: Timestamp,
    lines: Vec<String>,
    /// The last recorded status and applied index of each node.
    before: BTreeMap<NodeId, (String, u64)>,
}

impl Recorder {
    pub(super) fn record(
        &mut self,
        now: Timestamp,
        id: NodeId,
        status: Option<&GroupStatus>,
        outputs: &[Output],
    ) {
        let current = match status {
            Some(status) if status.damaged => ("is damaged, and takes no part".to_owned(), 0),
            Some(status) => (format!("is {} in term {}", role(status.role), status.term), status.applied),
            None => ("has no replica".to_owned(), 0),
        };
        let mut says = Vec::new();
        let before = self.before.insert(id, current.clone()).unwrap_or_default();
        if before.0 != current.0 {
            says.push(current.0);
        }
        if before.1 < current.1 {
            says.push(format!("applies up to {}", current.1));
        }
        for output in outputs {
            describe(output, &mut says);
        }
        let after = now.since(self.began).as_micros();
        for said in says {
            self.lines.push(format!("{:>6}.{} ms  {} {said}", after / 1000, after % 1000 / 100, name(id)));
        }
    }
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
    }
}

fn describe(output: &Output, says: &mut Vec<String>) {
    match output {
        Output::Persist { writes, .. } => says.extend(writes.iter().map(|write| match write {
            Write::Append { first, entries, .. } => format!("writes {} to its disk", range(*first, entries)),
            Write::HardState { state, .. } => {
                format!("writes term {} and commit {} to its disk", state.term, state.commit)
            }
            Write::State { state, .. } => format!("writes its state at {} to its disk", state.index),
            Write::Saved { .. } => "refers to the saved state on its disk".to_owned(),
            Write::Destroy { .. } => "deletes the replica from its disk".to_owned(),
        })),
        Output::Save(snapshot) => says.push(format!("saves its state at {}", snapshot.index)),
        Output::Discard(_) => says.push("discards a saved state".to_owned()),
        Output::Frame { to, messages } => {
            let said = messages.iter().filter_map(message);
            says.extend(said.map(|said| format!("-> {}  {said}", name(*to))));
        }
        Output::Outcome { result, .. } => says.push(format!("answers the client: {}", outcome(result))),
        Output::ReplicaCreated { .. } => says.push("creates a replica".to_owned()),
        Output::ReplicaRemoved { .. } => says.push("deletes its replica".to_owned()),
        Output::LeaderChanged { leader, .. } => says.push(match leader {
            Some(leader) => format!("knows {} as the leader", name(*leader)),
            None => "knows no leader".to_owned(),
        }),
        Output::MemoryFull(true) => says.push("reaches its memory limit".to_owned()),
        Output::MemoryFull(false) => says.push("is below its memory limit again".to_owned()),
        Output::TooLarge { node, .. } => says.push(format!("reports that {} lacks the memory", name(*node))),
        Output::Grows { depth } => says.push(format!("learns of the growth to depth {depth}")),
        Output::Transactions { .. } => says.push("has locked keys or decided".to_owned()),
        Output::Superseded { .. } => says.push("sets its copy aside".to_owned()),
        Output::Unreadable { index, .. } => says.push(format!("cannot read entry {index}")),
    }
}

fn range(first: u64, entries: &[LogEntry]) -> String {
    let last = first + entries.len() as u64 - 1;
    let kind = if entries.iter().any(|entry| entry.config) { " (configuration)" } else { "" };
    if first == last { format!("entry {first}{kind}") } else { format!("entries {first} to {last}{kind}") }
}

/// `None` for plain heartbeats and their responses, which would hide everything else.
fn message(message: &GroupMessage) -> Option<String> {
    Some(match &message.body {
        Body::Raft(message) => return raft(message),
        Body::SnapshotChunk(_) => "a chunk of the snapshot".to_owned(),
        Body::SnapshotAck(ack) => match ack.state {
            SnapshotState::Received(_) => "the chunk has arrived".to_owned(),
            SnapshotState::Installed => "the snapshot is installed".to_owned(),
            SnapshotState::Refused => "snapshot refused".to_owned(),
            SnapshotState::TooLarge => "snapshot too large for this node".to_owned(),
        },
        Body::Grown(_) => "I am ready for the next step of the split".to_owned(),
        Body::Inquiry => "is my replica still in the group?".to_owned(),
        Body::Retired => "the group has removed your replica".to_owned(),
        Body::Lost => "my replica has lost data: replace it".to_owned(),
    })
}

fn raft(message: &RaftMessage) -> Option<String> {
    let RaftMessage { kind, term, log_term, index, commit, reject, reject_hint, context, entries, .. } =
        message;
    let last = format!("term {term}, last entry {index} of term {log_term}");
    Some(match kind {
        RaftKind::Append if entries.is_empty() => format!("append nothing after {index}, commit {commit}"),
        RaftKind::Append => format!("append {}, commit {commit}", range(index + 1, entries)),
        RaftKind::AppendResponse if *reject => format!("no entry {index} here, try after {reject_hint}"),
        RaftKind::AppendResponse if *index == 0 => "there is a newer term".to_owned(),
        RaftKind::AppendResponse => format!("has everything up to {index}"),
        RaftKind::PreVote => format!("would you vote for me? {last}"),
        RaftKind::Vote if context.is_empty() => format!("vote for me: {last}"),
        RaftKind::Vote => format!("vote for me (leadership transfer): {last}"),
        RaftKind::PreVoteResponse | RaftKind::VoteResponse => {
            let answer = if *reject { "no" } else { "yes" };
            format!("{answer}, term {term}")
        }
        RaftKind::Heartbeat if context.is_empty() => return None,
        RaftKind::Heartbeat => "do I still lead? (for a read)".to_owned(),
        RaftKind::HeartbeatResponse if *reject => "my disk is full".to_owned(),
        RaftKind::HeartbeatResponse if context.is_empty() => return None,
        RaftKind::HeartbeatResponse => "yes, you lead".to_owned(),
        RaftKind::TimeoutNow => "take over".to_owned(),
    })
}

fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Reply(Reply::Written { version }) => format!("written, version {}", version.0),
        Outcome::Answer { answer: QueryResult::Entry(Some(entry)), stale } => {
            let old = if *stale { " (may be old)" } else { "" };
            format!("{} is version {}{old}", String::from_utf8_lossy(&entry.value), entry.version.0)
        }
        Outcome::Answer { answer: QueryResult::Entry(None), .. } => "no such key".to_owned(),
        Outcome::Refused(refusal) => format!("refused: {refusal}"),
        Outcome::Unknown => "unknown: it may be written".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Runs one scenario; returns its text with the new results.
fn run(text: &str) -> String {
    let durable = text.lines().any(|line| line == "> durable");
    let mut sim = Sim::new(1, 1, MultiRaftConfig { durable, ..MultiRaftConfig::default() });
    sim.faults.latency_us = (500, 500);
    sim.disk_latency_us = (1_000, 1_000);
    let mut seen = String::new();
    for line in text.lines() {
        let Some(step) = line.strip_prefix("> ") else {
            if !line.starts_with(' ') {
                writeln!(seen, "{line}").unwrap();
            }
            continue;
        };
        writeln!(seen, "{line}").unwrap();
        let (step, quiet) = step.strip_suffix(" quietly").map_or((step, false), |step| (step, true));
        let words: Vec<_> = step.split(' ').collect();
        if let Some(recorder) = &mut sim.recorder {
            recorder.began = sim.now;
        }
        let report = take(&mut sim, &words);
        let lines = sim.recorder.as_mut().map_or_default(|recorder| std::mem::take(&mut recorder.lines));
        for line in lines.into_iter().filter(|_| !quiet).chain(report) {
            writeln!(seen, "  {line}").unwrap();
        }
    }
    seen
}

/// Runs one step; returns lines in addition to those of the nodes.
fn take(sim: &mut Sim, words: &[&str]) -> Vec<String> {
    let now = sim.now;
    match *words {
        ["durable"] => {}
        // Recording starts only when the first three are voters.
        ["start", "a", "b", "c"] => {
            let nodes: Vec<_> = (1..=3).map(|number| sim.start(number)).collect();
            grow(sim, P, &nodes);
            sim.run(ms(1000));
            sim.recorder = Some(Recorder::default());
            for id in nodes {
                sim.settle(id);
            }
            sim.recorder.as_mut().unwrap().lines.clear();
        }
        ["start", new] => {
            let id = sim.start(
                u8::try_from(NAMES.iter().position(|name| new == name.to_string()).unwrap() + 1).unwrap(),
            );
            assert_eq!(id, node(new));
        }
        ["put", at, key, value] => {
            sim.put(node(at), P, key.as_bytes(), value.as_bytes());
        }
        ["put", at, count, "times", bytes, "bytes"] => {
            for number in 0..count.parse::<u32>().unwrap() {
                let mut value = vec![b'.'; bytes.parse().unwrap()];
                value[..4].copy_from_slice(&number.to_be_bytes());
                sim.put(node(at), P, b"filler", &value);
                sim.run(ms(2));
            }
        }
        ["get", at, key] => {
            sim.get(node(at), P, key.as_bytes());
        }
        ["get", at, key, "from", "its", "own", "copy"] => {
            let query = Query::Get { key: key.as_bytes().to_vec() };
            sim.driver(node(at)).read_stale(P, 0, &query);
            sim.settle(node(at));
        }
        ["run", millis, "ms"] => sim.run(ms(millis.parse().unwrap())),
        ["crash", which] => sim.crash(node(which)),
        ["restart", which] => sim.restart(node(which)),
        ["restart", which, "with", "a", "damaged", "log"] => sim.restart_damaged(node(which), |stored| {
            let replica = stored.replicas.get_mut(&P).unwrap();
            replica.entries.pop_back();
            replica.damaged = true;
        }),
        ["lose", "frames", from, to] => {
            sim.blocked.insert((node(from), node(to)));
        }
        ["deliver", "frames", "again"] => sim.blocked.clear(),
        ["break", "the", "links", "of", which] => {
            for other in sim.ids().into_iter().filter(|other| *other != node(which)) {
                sim.blocked.extend([(node(which), other), (other, node(which))]);
                sim.link(node(which), other, false, (0, 0));
            }
        }
        [which, "alone", "sees", "its", "link", "to", other, "break"] => {
            sim.blocked.extend([(node(which), node(other)), (node(other), node(which))]);
            sim.driver(node(which)).link_down(node(other), now);
            sim.settle(node(which));
        }
        ["mend", "the", "links", "of", which] => {
            for other in sim.ids().into_iter().filter(|other| *other != node(which)) {
                sim.blocked.remove(&(node(which), other));
                sim.blocked.remove(&(other, node(which)));
                sim.link(node(which), other, true, (0, 0));
            }
        }
        ["fill", "the", "disk", "of", which] => sim.fill(node(which)),
        ["free", "the", "disk", "of", which] => sim.free_disk(node(which)),
        ["transfer", from, to] => {
            assert!(sim.driver(node(from)).transfer(P, node(to), now), "refused");
            sim.settle(node(from));
        }
        ["add", new] => apply_change(sim, P, &Change::AddLearners(vec![node(new)])),
        ["promote", new, "demote", old] => {
            apply_change(sim, P, &Change::Replace { promote: vec![node(new)], remove: vec![node(old)] });
        }
        ["promote", new] => {
            apply_change(sim, P, &Change::Replace { promote: vec![node(new)], remove: vec![] });
        }
        ["demote" | "remove", old] => {
            apply_change(sim, P, &Change::Replace { promote: vec![], remove: vec![node(old)] });
        }
        ["begin", "to", "demote", old] => {
            let leader = sim.leader(P).unwrap();
            let config = sim.status(leader, P).unwrap().config;
            let change = Change::Replace { promote: vec![], remove: vec![node(old)] };
            sim.driver(leader).change(P, config, &change, now).unwrap();
            sim.settle(leader);
        }
        ["status"] => return status(sim),
        _ => panic!("no such step: {words:?}"),
    }
    Vec::new()
}

fn status(sim: &Sim) -> Vec<String> {
    let names = |ids: &[NodeId]| ids.iter().map(|id| name(*id)).collect::<String>();
    let ids = sim.nodes.keys().copied();
    let line = |id| match sim.status(id, P) {
        Some(status) if status.damaged => format!("{}: damaged", name(id)),
        Some(status) => format!(
            "{}: {} in term {}, applied {}, last entry {}, voters {}{}{}",
            name(id),
            role(status.role),
            status.term,
            status.applied,
            status.last.0,
            names(&status.voters),
            if status.learners.is_empty() {
                String::new()
            } else {
                format!(", learners {}", names(&status.learners))
            },
            if status.has_quorum { "" } else { ", without quorum" },
        ),
        None => format!("{}: no replica", name(id)),
    };
    ids.map(line).collect()
}

fn files() -> Vec<PathBuf> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let entries = std::fs::read_dir(directory).unwrap();
    let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

#[test]
fn replicas_do_what_the_transcripts_say() {
    let update = std::env::var_os("ROUNDTABLE_TRANSCRIPTS").is_some_and(|value| value == "update");
    for file in files() {
        let text = std::fs::read_to_string(&file).unwrap();
        let seen = run(&text);
        if update {
            std::fs::write(&file, seen).unwrap();
            continue;
        }
        let differs = text.lines().zip(seen.lines()).position(|(old, new)| old != new);
        let line = differs.unwrap_or_else(|| text.lines().count().min(seen.lines().count()));
        assert!(
            text == seen,
            "{}:{}: expected\n{}\nbut saw\n{}\nIf that is right, run with ROUNDTABLE_TRANSCRIPTS=update and review the change.",
            file.display(),
            line + 1,
            text.lines().nth(line).unwrap_or("(the end)"),
            seen.lines().nth(line).unwrap_or("(the end)"),
        );
    }
}
