//! A page of keys as JSON. It is made as fast as its client reads, so a slow one holds little memory.
//!
//! **Guarantee.** A first page without `next` is of one moment (`moment`). Longer listings hold no writer back.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use hyper::StatusCode;
use hyper::body::Bytes;
use serde_json::json;

use super::moment::NoMoment;
use super::request::Parameters;
use super::response::{Answer, Body, JSON, Problem, whole};
use super::{HttpState, moment};
use roundtable_client::internal::ListOptions;
use roundtable_client::report::json::entry_json;
use roundtable_client::{Client, Error};
use roundtable_state_machine::collection::AnyEntry;

/// Keys in a page, if the request does not say how many.
const DEFAULT_PAGE: usize = 100;
/// Most keys in a page.
const MAX_PAGE: usize = 1000;
/// A page ends with the key that takes it over this many bytes.
const MAX_PAGE_BYTES: usize = 4 * 1024 * 1024;
/// A piece of the answer ends with the key that takes it over this many bytes.
const PIECE_BYTES: usize = 64 * 1024;

/// A page of keys, in the order of their bytes.
pub(super) async fn list(
    site: &HttpState,
    client: &Client,
    mut parameters: Parameters,
) -> Result<Answer, Problem> {
    let prefix = parameters.bytes("prefix").unwrap_or_default();
    let after = match parameters.parsed("page", from_hex)? {
        Some(last) => last,
        None => parameters.bytes("after").unwrap_or_default(),
    };
    let is_atomic = parameters.flag("atomic")?;
    let default = if is_atomic { MAX_PAGE } else { DEFAULT_PAGE };
    let left = parameters.number("limit")?.unwrap_or(default).clamp(1, MAX_PAGE);
    parameters.finish()?;
    if is_atomic && !after.is_empty() {
        return Err(Problem::bad_request("an atomic listing has no pages: leave out `page` and `after`"));
    } else if is_atomic {
        return Ok(moment::list(site, client, &prefix, left).await?);
    }
    let is_first = after.is_empty();
    let keys = |after, names_only| {
        // One more shows whether a page follows.
        let limit = Some(left + 1);
        let options =
            ListOptions { after, limit, names_only, budget: site.lists.clone(), ..ListOptions::default() };
        client.internal().list_keys(&prefix, options)
    };
    if is_first
        && keys(Vec::new(), true).take(left + 1).try_fold(0, async |count, _| Ok(count + 1)).await? <= left
    {
        match moment::list(site, client, &prefix, left).await {
            Err(NoMoment::TooLarge(_) | NoMoment::Busy) => {}
            answer => return Ok(answer?),
        }
    }
    let mut page = KeyPage { entries: Some(keys(after, false)), is_first, left, bytes: 0, last: None };
    let mut first = br#"{"entries":["#.to_vec();
    page.add_piece(&mut first).await?;
    if is_first && page.bytes == 0 {
        // The keys have gone meanwhile, so this page has nothing to continue from.
        return Ok(moment::list(site, client, &prefix, left).await?);
    } else if page.entries.is_none() {
        return Ok(whole(StatusCode::OK, JSON, first));
    }
    let rest = stream::unfold(page, async |mut page| {
        page.entries.as_ref()?;
        let mut piece = Vec::new();
        // The status is sent, so the page ends early. If the error lasts, the next page gets it.
        if page.add_piece(&mut piece).await.is_err() {
            page.end(&mut piece, true);
        }
        Some((Bytes::from(piece), page))
    });
    let mut answer = whole(StatusCode::OK, JSON, Bytes::new());
    *answer.body_mut() = Body::Stream(stream::iter([first.into()]).chain(rest).boxed());
    Ok(answer)
}

type AnyEntries = BoxStream<'static, Result<(Vec<u8>, AnyEntry), Error>>;

/// A page that is being written.
struct KeyPage {
    /// `None`: it has ended.
    entries: Option<AnyEntries>,
    /// A first page always has a `next`, because it would otherwise pass for a listing of one moment.
    is_first: bool,
    /// Keys that it may still get.
    left: usize,
    /// Bytes of its keys and values so far.
    bytes: usize,
    last: Option<Vec<u8>>,
}

impl KeyPage {
    async fn add_piece(&mut self, text: &mut Vec<u8>) -> Result<(), Error> {
        while text.len() <= PIECE_BYTES
            && let Some(entries) = &mut self.entries
        {
            match entries.try_next().await? {
                Some((key, entry)) if self.left > 0 && self.bytes <= MAX_PAGE_BYTES => {
                    self.left -= 1;
                    self.bytes = self.bytes + key.len() + entry.value.len();
                    text.extend(self.last.is_some().then_some(b','));
                    text.extend_from_slice(entry_json(&key, &entry).to_string().as_bytes());
                    self.last = Some(key);
                }
                more => self.end(text, more.is_some()),
            }
        }
        Ok(())
    }

    fn end(&mut self, text: &mut Vec<u8>, has_more: bool) {
        // The cursor is hexadecimal, so that it needs no escaping in a URL.
        let next = self.last.take().filter(|_| has_more || self.is_first).map(|last| HEXLOWER.encode(&last));
        text.extend_from_slice(format!("],\"next\":{}}}\n", json!(next)).as_bytes());
        self.entries = None;
    }
}

/// Reads hexadecimal text.
fn from_hex(text: &str) -> Result<Vec<u8>, String> {
    HEXLOWER_PERMISSIVE
        .decode(text.as_bytes())
        .map_err(|_| "give `next` of the page before, as it is".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_client_changes_where_a_list_goes_on() {
        let key = b"a b/\xc3\xa9?&+%\0~";
        assert!(HEXLOWER.encode(key).bytes().all(|letter| letter.is_ascii_alphanumeric()));
        assert_eq!(from_hex(&HEXLOWER.encode(key)), Ok(key.to_vec()));
        for wrong in ["a", "0g", "user%3A42", "+1"] {
            assert!(from_hex(wrong).is_err(), "{wrong}");
        }
    }
}
