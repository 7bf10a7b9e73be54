//! A backup without a quorum: of each partition, the freshest copy that a member within reach has.
//!
//! It writes nothing to the swarm. The copies are of different moments, so it may lack writes, and hold half of a
//! transaction.

use std::cmp::Reverse;
use std::collections::VecDeque;

use tokio::io::AsyncWrite;

use super::fetch::{BackupError, BackupProgress, BackupSummary, CONCURRENT_EXPORTS, Download, batch_size};
use super::file::{BackupContents, BackupMethod, Header, Section, Writer};
use super::original::Preamble;
use crate::handle::{Client, Error};
use crate::routing::map::Map;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::MemberState;
use roundtable_net::future::join_all;
use roundtable_ring::{Division, Span};
use roundtable_state_machine::LocalCopy;
use roundtable_wire::raft::ReplicaCopy;
use roundtable_wire::{ExportCopy, ListCopies, MAX_PIECE_BYTES};

/// Members that are asked at the same time.
const CONCURRENT_MEMBERS: usize = 64;

type Copies = Vec<(NodeId, ReplicaCopy)>;

/// Begins a backup with all partitions of which a copy is left. Also returns the names of their datasets.
pub(crate) async fn fetch_copies<'a, W: AsyncWrite + Unpin + Send>(
    client: &Client,
    file: &'a mut W,
    mut progress: impl FnMut(BackupProgress) + Send,
) -> Result<(Writer<'a, W>, BackupSummary, Vec<Vec<u8>>), BackupError> {
    let view = client.internal().map().await?;
    let chosen = choose(view.division(), &survey(client, &view).await?);
    let header = Header::of(&view);
    let preamble = Preamble::fetch(client, &view).await?;
    let ticket_count = preamble.ticket_count();
    let mut writer = Writer::begin_with(file, &header, preamble).await?;
    let mut contents = BackupContents::new(BackupMethod::Stale);
    let mut snapshots = Vec::new();
    let mut datasets = Vec::new();
    let of = u32::try_from(chosen.len()).unwrap_or(u32::MAX);
    let mut done = BackupProgress { of, ..BackupProgress::default() };
    let mut found = Vec::new();
    for (span, copy) in chosen {
        match copy {
            Some((node, copy)) => found.push((span, node, copy.partition)),
            None => contents.missing.push(span.before(view.division().depth()).number()),
        }
    }
    let swarm = view.swarm;
    let begin = move |(span, node, from): (Span, NodeId, PartitionId)| async move {
        let request = ExportCopy { swarm, partition: span.id(), depth: span.depth(), from };
        let mut download = Download::new(node, client.internal().ask(node, request).await?);
        download.fetch_to(MAX_PIECE_BYTES as u64, client).await.map(|()| download)
    };
    let mut ahead: VecDeque<Result<Download, Error>> = VecDeque::new();
    for (at, source @ (span, ..)) in found.iter().copied().enumerate() {
        // An older copy must not silently take the place of this one. The next backup chooses anew.
        let failed = |error| BackupError::Partition { partition: span.number(), error };
        let mut download = match ahead.pop_front() {
            Some(Ok(download)) if download.has_ended => download,
            // The node may have dropped an export that had to wait.
            _ => begin(source).await.map_err(failed)?,
        };
        while let Some(piece) = download.next(client).await.map_err(failed)? {
            writer.piece(span.id(), piece).await?;
        }
        if ahead.is_empty() && download.offset < MAX_PIECE_BYTES as u64 {
            let batch = found[at + 1..].iter().copied().take(batch_size(download.offset));
            ahead = join_all(CONCURRENT_EXPORTS, batch.map(begin)).await.into();
        }
        datasets.extend(download.verifying.datasets());
        let snapshot = download.verifying.finish().map_err(|_| failed(Error::Unreachable))?;
        done = BackupProgress {
            partitions: done.partitions + 1,
            of,
            keys: done.keys + snapshot.keys,
            bytes: writer.bytes(),
        };
        progress(done);
        snapshots.push(snapshot);
        contents.order.push(span.id());
    }
    contents.missing.dedup();
    let summary = BackupSummary { tickets: ticket_count, ..BackupSummary::of(header, &contents, &snapshots) };
    writer.section(&Section::Contents(contents)).await?;
    Ok((writer, summary, datasets))
}

/// Writes a whole stale backup that has only these copies.
pub async fn write_copies<W: AsyncWrite + Unpin>(
    file: &mut W,
    header: &Header,
    mut copies: Vec<LocalCopy>,
) -> std::io::Result<()> {
    let mut writer = Writer::begin_with(file, header, Preamble::default()).await?;
    let mut contents = BackupContents::new(BackupMethod::Stale);
    contents.missing = (0..header.partitions).map(PartitionId).collect();
    copies.sort_by_key(|copy| copy.number);
    for LocalCopy { partition, number, mut state } in copies {
        while !state.is_finished() {
            writer.piece(partition, state.next_piece(MAX_PIECE_BYTES)).await?;
        }
        contents.order.push(partition);
        contents.missing.retain(|missing| *missing != number);
    }
    writer.section(&Section::Contents(contents)).await?;
    writer.end().await.map(drop)
}

/// The copies of all members that answer. One that is taken for dead may only be cut off from the others.
async fn survey(client: &Client, view: &Map) -> Result<Copies, Error> {
    let members =
        view.members.iter().filter(|member| member.holds_data() && member.state != MemberState::Left);
    let nodes: Vec<_> = members.map(|member| member.node).collect();
    let answers = join_all(
        CONCURRENT_MEMBERS,
        nodes.iter().map(|node| client.internal().ask(*node, ListCopies { swarm: view.swarm })),
    );
    let mut copies = Vec::new();
    for (answer, node) in answers.await.into_iter().zip(nodes) {
        match answer {
            Ok(answer) => copies.extend(answer.0.into_iter().map(|copy| (node, copy))),
            Err(Error::Unreachable | Error::TimedOut | Error::NotServing) => {}
            Err(error) => return Err(error),
        }
    }
    if copies.is_empty() {
        Err(Error::Refused("no member within reach has a replica".to_owned()))
    } else {
        Ok(copies)
    }
}

/// The partitions along the ring, split as far as any copy is, each with its freshest copy.
fn choose(division: Division, copies: &Copies) -> Vec<(Span, Option<(NodeId, ReplicaCopy)>)> {
    let known: Vec<_> =
        copies.iter().filter_map(|(_, copy)| division.at(copy.depth)?.with_id(copy.partition)).collect();
    let mut open: Vec<_> = division.spans().collect();
    let mut chosen = Vec::new();
    while let Some(span) = open.pop() {
        if known.iter().any(|part| part.depth() > span.depth() && part.before(span.depth()) == span) {
            open.extend(span.halves().into_iter().flatten());
        } else {
            let covering = copies.iter().filter(|(_, copy)| copy.covers(span));
            chosen.push((span, covering.min_by_key(|(_, copy)| Reverse(copy.freshness(span))).copied()));
        }
    }
    chosen.reverse();
    chosen
}

#[cfg(test)]
#[test]
fn each_part_of_the_ring_gets_its_freshest_copy() {
    use crate::handle::testing::node;

    let copy = |id, depth, last| ReplicaCopy {
        partition: PartitionId(id),
        depth,
        has_half: false,
        generation: 0,
        last,
    };
    let (whole, parent, child) = (copy(0, 0, (2, 9)), copy(0, 1, (9, 99)), copy(2, 1, (2, 20)));
    let with_half = ReplicaCopy { has_half: true, ..parent };
    // Of each partition: its id, and which of the copies is chosen.
    for (copies, expected) in [
        (vec![copy(0, 0, (1, 50)), whole, copy(0, 0, (2, 8))], vec![(0, Some(1)), (1, None)]),
        (vec![parent], vec![(0, Some(0)), (2, None), (1, None)]),
        (vec![whole, child], vec![(0, Some(0)), (2, Some(1)), (1, None)]),
        (vec![whole, with_half], vec![(0, Some(1)), (2, Some(1)), (1, None)]),
        (vec![with_half, child], vec![(0, Some(0)), (2, Some(1)), (1, None)]),
        (vec![child, ReplicaCopy { generation: 1, ..whole }], vec![(0, Some(1)), (2, Some(1)), (1, None)]),
    ] {
        let chosen = choose(Division::of(2, 0).unwrap(), &(0..9).map(node).zip(copies).collect());
        let found = chosen.iter().map(|(span, copy)| (span.id().0, copy.map(|(node, _)| node)));
        assert!(
            found.eq(expected.iter().map(|(id, number)| (*id, number.map(node)))),
            "{expected:?}: {chosen:?}"
        );
    }
}
