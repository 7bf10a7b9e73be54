//! The locks and datasets that the page lists.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use roundtable_client::datasets::{Census, Evidence};
use roundtable_client::report::json::{lock_json, summary_json, with_bytes};
use roundtable_client::{Client, DatasetError, Error, SealedDataset};
use roundtable_core::id::DatasetId;

/// The most locks, and the most datasets, that a page gets.
const MAX_LISTED: usize = 1000;
/// How long a member has to say which blocks it holds.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// The pause between two counts of copies is at least this long, and so many times as long as the count took.
const COUNT_PAUSE: Duration = Duration::from_secs(2);
const COUNT_PAUSE_FACTOR: u32 = 10;
/// Requests for a dead member take their whole deadline, which must not delay the next count for long.
const MAX_COUNT_PAUSE: Duration = Duration::from_secs(15);

/// For each dataset that was counted, the fewest copies of any block.
pub(super) type Copies = BTreeMap<DatasetId, Option<usize>>;

/// Locks or datasets, ordered by name.
#[derive(Debug, Default, Serialize)]
pub(super) struct List {
    items: Vec<Value>,
    /// Whether there are further ones, with any names.
    more: bool,
}

pub(super) async fn locks(client: &Client) -> Result<List, Error> {
    let (locks, more) = first(client.locks()).await?;
    Ok(List { items: locks.iter().map(|(name, lock)| lock_json(name, lock)).collect(), more })
}

pub(super) async fn datasets(client: &Client, copies: &watch::Sender<Copies>) -> Result<List, Error> {
    let (datasets, more) = first(client.datasets()).await?;
    let copies = copies.borrow();
    let item = |(name, dataset): &(Vec<u8>, SealedDataset)| {
        let mut item = with_bytes(&summary_json(&dataset.summary), "name", name);
        item["fewest_copies"] = json!(copies.get(&dataset.summary.id));
        item
    };
    Ok(List { items: datasets.iter().map(item).collect(), more })
}

/// Counts the copies of the listed datasets again and again, while a page `is_open`. That may take longer than a look.
pub(super) async fn count_copies(
    client: &Client,
    copies: &watch::Sender<Copies>,
    is_open: impl Fn() -> bool,
) -> Infallible {
    loop {
        let began = Instant::now();
        let counted = if is_open() { count(client).await.ok() } else { None };
        copies.send_replace(counted.unwrap_or_default());
        sleep((began.elapsed() * COUNT_PAUSE_FACTOR).clamp(COUNT_PAUSE, MAX_COUNT_PAUSE)).await;
    }
}

async fn count(client: &Client) -> Result<Copies, DatasetError> {
    let (datasets, _) = first(client.datasets()).await?;
    let running: Vec<_> = client.view().await?.holders().map(|member| member.node).collect();
    Ok(Census::of(client, &datasets, &running, Evidence::Index, ANSWER_LIMIT).await?.copies)
}

/// The first entries that arrive, ordered by name, and whether there are more.
async fn first<T>(
    entries: impl Stream<Item = Result<(Vec<u8>, T), Error>>,
) -> Result<(Vec<(Vec<u8>, T)>, bool), Error> {
    let mut entries: Vec<_> = entries.take(MAX_LISTED + 1).try_collect().await?;
    let more = entries.len() > MAX_LISTED;
    entries.sort_by(|(one, _), (other, _)| one.cmp(other));
    entries.truncate(MAX_LISTED);
    Ok((entries, more))
}
