//! Lists of what has a name, such as locks and datasets: partition by partition, page by page.

use futures::{Stream, StreamExt, TryStreamExt, stream};

use super::map::ReadPage;
use crate::handle::{Client, Error};
use roundtable_core::state_machine::Query;

impl Client {
    /// Streams the entries of all partitions, in the order of their names within each. This is not a snapshot. The
    /// stream ends after its first error. `query` asks for the page after a name; `read` takes it from the answer.
    pub(crate) fn list_named<T: Send + 'static>(
        &self,
        query: fn(Vec<u8>) -> Query,
        read: ReadPage<T>,
    ) -> impl Stream<Item = Result<(Vec<u8>, T), Error>> + Send + use<T> {
        let client = self.clone();
        stream::once(async move {
            let pages = client.known_view().await?.places().map(move |place| {
                let client = client.clone();
                let pages = stream::try_unfold(Some(Vec::new()), move |after| {
                    let client = client.clone();
                    async move {
                        let Some(after) = after else { return Ok::<_, Error>(None) };
                        let (entries, more) =
                            client.read_page(place, &after, &query(after.clone()), read).await?;
                        let next = entries.last().filter(|_| more).map(|(last, _)| last.clone());
                        Ok(Some((entries, next)))
                    }
                });
                Ok::<_, Error>(pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten())
            });
            Ok::<_, Error>(stream::iter(pages).try_flatten())
        })
        .try_flatten()
    }
}
