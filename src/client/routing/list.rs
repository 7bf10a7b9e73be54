//! Lists the swarm's named items, such as locks and datasets, by reading each partition page by page.

use futures::future::OptionFuture;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};

use super::map::ReadPage;
use crate::handle::{Client, Error};
use roundtable_net::future::join_all;
use roundtable_state_machine::Query;

/// The number of partitions whose first pages are read at the same time.
const CONCURRENT_PARTITIONS: usize = 16;

impl Client {
    /// Streams the entries of all partitions, in the order of their names within each. This is not a snapshot. The
    /// stream ends after its first error. `query` asks for the page after a name; `read` takes it from the response.
    pub(crate) fn list_named<T: Send + 'static>(
        &self,
        query: fn(Vec<u8>) -> Query,
        read: ReadPage<T>,
    ) -> impl Stream<Item = Result<(Vec<u8>, T), Error>> + Send + use<T> {
        let client = self.internal().for_bulk();
        stream::once(async move {
            let partitions: Vec<_> = client.internal().known_view().await?.partitions().collect();
            let page = move |partition, after: Vec<u8>| {
                let client = client.clone();
                async move {
                    let (entries, more) =
                        client.read_page(partition, &after, &query(after.clone()), read).await?;
                    let next = entries.last().filter(|_| more).map(|(last, _)| (partition, last.clone()));
                    Ok::<_, Error>((entries, next))
                }
            };
            // Each batch of requests is awaited as a whole, so that no deadline runs out while the caller is slow.
            let first_page = page.clone();
            let batches = stream::iter(partitions).chunks(CONCURRENT_PARTITIONS).then(move |batch| {
                join_all(batch.len(), batch.into_iter().map(|partition| first_page(partition, Vec::new())))
            });
            let listings = batches.flat_map(stream::iter).map_ok(move |(first, next)| {
                let page = page.clone();
                let rest = stream::try_unfold(next, move |next| {
                    OptionFuture::from(next.map(|(partition, after)| page(partition, after)))
                        .map(Option::transpose)
                });
                stream::iter([Ok(first)]).chain(rest).map_ok(|page| stream::iter(page).map(Ok)).try_flatten()
            });
            Ok::<_, Error>(listings.try_flatten())
        })
        .try_flatten()
    }
}
