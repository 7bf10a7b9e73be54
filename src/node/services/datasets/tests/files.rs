//! Datasets of any bytes, replacements, and the chain of replicas.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;

use super::*;
use roundtable_client::{DatasetReader, Error};
use roundtable_core::level::{BELOW_FLOOR, Level};
use roundtable_wire::RpcError;

const MINUTE: Duration = Duration::from_secs(60);

fn upgraded() -> Members {
    Members { level: Level::LATEST, ..Members::new() }
}

async fn replace(client: &Client, bytes: &[u8]) -> BlockId {
    let mut writer = client.dataset("file").replace(Format::Bytes).await.unwrap();
    writer.write(bytes).await.unwrap();
    BlockId { dataset: writer.finish().await.unwrap().id, number: 0 }
}

async fn rest(reader: DatasetReader) -> Result<Vec<u8>, DatasetError> {
    Ok(reader.blocks().try_collect::<Vec<_>>().await?.concat())
}

#[tokio::test(start_paused = true)]
async fn any_bytes_are_copied_in_and_out_and_any_range_is_read() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    let counted = (0..MAX_BLOCK_BYTES).map(|at| u8::try_from(at % 251).unwrap());
    let file: Vec<u8> = counted.chain(vec![0; MAX_BLOCK_BYTES + 1]).chain(*b"end").collect();
    let dataset = client.dataset("file");
    let mut writer = dataset.create(Format::Lines).await.unwrap().or_bytes();
    tokio::io::copy(&mut &file[..], &mut writer).await.unwrap();
    writer.shutdown().await.unwrap();
    assert_eq!(dataset.info().await.unwrap(), None);
    let summary = writer.finish().await.unwrap();
    assert_eq!((summary.format, summary.records, summary.bytes), (Format::Bytes, 0, file.len() as u64));
    let mut copy = Vec::new();
    tokio::io::copy(&mut dataset.read().await.unwrap(), &mut copy).await.unwrap();
    assert!(copy == file);
    for range in [0..1, 1000..MAX_BLOCK_BYTES + 5, file.len() - 4..file.len()] {
        let reader = dataset.read().await.unwrap().within(&(range.start as u64..range.end as u64));
        assert!(rest(reader).await.unwrap() == file[range]);
    }

    let mut backup = std::io::Cursor::new(Vec::new());
    client.backup(&mut backup, |_| {}).await.unwrap();
    let others = upgraded();
    let (restored, _repairing) = (others.client(), others.repair());
    backup.set_position(0);
    restored.restore(&mut backup, |_| {}).await.unwrap();
    let reader = restored.dataset("file").read().await.unwrap();
    assert!(reader.summary().format == Format::Bytes && rest(reader).await.unwrap() == file);
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_has_failed_publishes_nothing_and_a_reader_never_seems_to_end() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    let dataset = client.dataset("file");
    let block = replace(&client, b"old").await;
    let mut writer = dataset.replace(Format::Lines).await.unwrap();
    writer.write_all(b"line\n").await.unwrap();
    writer.write_all(&vec![0; 2 * MAX_BLOCK_BYTES]).await.unwrap_err();
    assert!(matches!(writer.finish().await, Err(DatasetError::Data(_))));
    assert_eq!(read(&client, "file").await, "old");

    let mut reader = dataset.read().await.unwrap();
    dataset.remove().await.unwrap();
    members.wait_until(|members| members.holders(block).is_empty()).await;
    for _ in 0..2 {
        let error = reader.read(&mut [0]).await.unwrap_err();
        assert_eq!(error.downcast::<DatasetError>().unwrap(), DatasetError::Removed);
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_replacements_of_one_version_the_later_fails_and_leaves_no_block() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    let dataset = client.dataset("file");
    replace(&client, b"old").await;
    let seen = Some(dataset.read().await.unwrap().version());
    let mut late = dataset.replace_if_version(seen, Format::Bytes).await.unwrap();
    late.write(b"late").await.unwrap();
    let mut early = dataset.replace_if_version(seen, Format::Bytes).await.unwrap();
    early.write(b"early").await.unwrap();
    early.finish().await.unwrap();
    let conflict = DatasetError::Conflict { version: Some(dataset.read().await.unwrap().version()) };
    assert_eq!(late.finish().await.unwrap_err(), conflict);
    assert_eq!(dataset.replace_if_version(seen, Format::Bytes).await.unwrap_err(), conflict);
    assert_eq!(read(&client, "file").await, "early");
    members.wait_until(|members| members.blocks(node(1)).store().status().1 == 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_read_can_finish_for_ten_minutes_after_a_replacement() {
    // With and without the time for the nodes to see the dataset sealed.
    for pause in [Duration::ZERO, MINUTE] {
        let members = upgraded();
        let (client, _repairing) = (members.client(), members.repair());
        let old = replace(&client, b"old").await;
        let dataset = client.dataset("file");
        let [soon, late] = [dataset.read().await.unwrap(), dataset.read().await.unwrap()];
        sleep(pause).await;
        replace(&client, b"new").await;
        sleep(9 * MINUTE).await;
        assert_eq!(rest(soon).await.unwrap(), b"old");
        sleep(2 * MINUTE).await;
        assert_eq!((members.holders(old), rest(late).await), (vec![], Err(DatasetError::Replaced)));
        assert_eq!(read(&client, "file").await, "new");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dataset_that_was_replaced_at_once_is_not_taken_for_an_upload_after_a_restart() {
    let mut members = upgraded();
    let (client, mut repairing) = (members.client(), members.repair());
    let old = replace(&client, b"old").await;
    replace(&client, b"new").await;
    sleep(MINUTE).await;
    repairing.shutdown().await;
    (1..=3).for_each(|number| members.restart(number, 1000));
    let _repairing = members.repair();
    sleep(9 * MINUTE).await;
    assert_eq!(members.holders(old).len(), 3);
    sleep(2 * MINUTE).await;
    assert_eq!(members.holders(old), []);
}

#[tokio::test(start_paused = true)]
async fn replaced_datasets_give_way_to_a_new_one_and_the_oldest_goes_first() {
    let mut members = upgraded();
    (1..=3).for_each(|number| members.restart(number, 9));
    let (client, _repairing) = (members.client(), members.repair());
    let mut blocks = Vec::new();
    for text in ["one", "two", "six", "ten", "end"] {
        blocks.push(replace(&client, text.as_bytes()).await);
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(Vec::from_iter(blocks.iter().map(|block| members.holders(*block).len())), [0, 0, 3, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn below_the_floor_files_are_refused_and_leave_no_blocks_and_the_writer_sends_each_copy() {
    let members = Members { level: Level::SIX, ..Members::new() };
    members.net.reset_to(Level::SIX);
    let (client, _repairing) = (members.client(), members.repair());
    write(&client, "text", "one\n").await;
    assert_eq!(Vec::from_iter(lock(&members.sent).iter().map(|(from, _)| *from)), [None; 3]);

    let dataset = client.dataset("file");
    let refused = DatasetError::Store(Error::Refused(BELOW_FLOOR.to_owned()));
    for writer in [dataset.replace(Format::Lines).await, dataset.create(Format::Bytes).await] {
        let mut writer = writer.unwrap();
        writer.write(b"two\n").await.unwrap();
        assert_eq!(writer.finish().await.unwrap_err(), refused);
        assert_eq!(dataset.info().await.unwrap(), None);
        let last_put = lock(&members.requests).iter().rev().find_map(|(_, request)| match request {
            BlockRequest::Put { block, .. } => Some(*block),
            _ => None,
        });
        members.wait_until(|members| members.holders(last_put.unwrap()).is_empty()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_block_crosses_each_link_once() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    let block = replace(&client, b"one").await;
    assert_eq!(members.holders(block).len(), 3);
    let sent = lock(&members.sent).clone();
    let [(None, first), (Some(from_first), second), (Some(from_second), _)] = sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!((first, second), (from_first, from_second));
}

#[tokio::test(start_paused = true)]
async fn a_chain_goes_round_a_member_that_hangs_or_is_full() {
    const BLOCKS: usize = 12;
    for (number, hangs) in [(1, true), (2, true), (3, true), (1, false), (2, false)] {
        let mut members = Members { hung: hangs.then(|| node(number)), ..upgraded() };
        if !hangs {
            members.restart(number, 0);
        }
        let (client, _repairing) = (members.client(), members.repair());
        let began = Instant::now();
        let BlockId { dataset, .. } = replace(&client, &vec![0; BLOCKS * MAX_BLOCK_BYTES]).await;
        assert!(began.elapsed() < Duration::from_secs(5), "{number}: {:?}", began.elapsed());
        assert!((0..).take(BLOCKS).all(|number| members.holders(BlockId { dataset, number }).len() == 2));
        let by_writer = lock(&members.sent).iter().filter(|(from, _)| from.is_none()).count();
        // Only the first blocks can meet the member as their head.
        assert!((BLOCKS..=BLOCKS + 4).contains(&by_writer), "{number}: {by_writer}");
    }
}

#[tokio::test(start_paused = true)]
async fn busy_members_make_transfers_slower_and_fail_them_only_after_ten_minutes() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    for error in [RpcError::Lost(RpcError::HUNG_UP), RpcError::Lost(RpcError::BROKE)] {
        let busy_for =
            |time| Members { congested: Some((Instant::now() + time, error.clone())), ..members.clone() };
        replace(&client, b"old").await;
        assert_eq!(read(&busy_for(9 * MINUTE).client(), "file").await, "old");
        let stalled = rest(busy_for(11 * MINUTE).client().dataset("file").read().await.unwrap()).await;
        assert!(matches!(stalled, Err(DatasetError::BlockStalled { number: 0, .. })), "{stalled:?}");
    }
    let congested = Some((Instant::now() + 9 * MINUTE, RpcError::NotSent(RpcError::QUEUE_FULL)));
    replace(&Members { congested, ..members.clone() }.client(), b"new").await;
    assert_eq!(read(&client, "file").await, "new");
}

#[tokio::test(start_paused = true)]
async fn a_reader_avoids_a_member_that_hangs_and_names_it_if_no_other_has_the_block() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    replace(&client, &vec![0; 16 * MAX_BLOCK_BYTES]).await;
    let dataset = Members { hung: Some(node(2)), ..members.clone() }.client().dataset("file");
    let began = Instant::now();
    assert_eq!(rest(dataset.read().await.unwrap()).await.unwrap().len(), 16 * MAX_BLOCK_BYTES);
    assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());

    let [first, second] = [dataset.read().await.unwrap(), dataset.read().await.unwrap()];
    members.set_away(1, true);
    members.set_away(3, true);
    let stalled = rest(first).await;
    assert!(
        matches!(stalled, Err(DatasetError::BlockStalled { node: it, .. }) if it == node(2)),
        "{stalled:?}"
    );
    members.set_away(2, true);
    assert_eq!(rest(second).await, Err(DatasetError::BlockMissing { number: 0 }));
}

#[tokio::test(start_paused = true)]
async fn readers_that_pause_hold_few_blocks_together_and_hold_up_no_other() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    replace(&client, &vec![0; 5 * MAX_BLOCK_BYTES]).await;
    members.requests();
    let mut paused = Vec::new();
    for _ in 0..40 {
        paused.push_mut(client.dataset("file").read().await.unwrap()).read_u8().await.unwrap();
    }
    sleep(MINUTE).await;
    let fetched = members.requests().iter().filter(|(_, it)| matches!(it, BlockRequest::Get { .. })).count();
    assert!((40..=40 + 64).contains(&fetched), "{fetched}");
    assert_eq!(read(&client, "file").await.len(), 5 * MAX_BLOCK_BYTES);
}

#[tokio::test(start_paused = true)]
async fn a_read_uses_a_link_that_has_come_up_while_a_member_was_silent() {
    let members = upgraded();
    let (client, _repairing) = (members.client(), members.repair());
    replace(&client, b"one").await;
    let reader = Members { hung: Some(node(2)), ..members.clone() }.client().dataset("file").read().await;
    members.set_away(1, true);
    members.set_away(3, true);
    let link = async {
        sleep(Duration::from_secs(6)).await;
        members.set_away(1, false);
    };
    assert_eq!(tokio::join!(biased; rest(reader.unwrap()), link).0.unwrap(), b"one");
}
