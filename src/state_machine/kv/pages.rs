//! The keys of a map page by page: in their own order, or in that of their checksums.

use super::item::PackedItem;
use super::{KeyMap, KeySlot, MAX_SHOWN_BYTES};
use crate::logged::Kind;
use crate::{Entry, KeyBytes, MAX_SCAN_BYTES, MAX_SCAN_ENTRIES, PageSize, PartitionTime, QueryResult};

/// A page in the order of checksums costs a look at each chunk. So it has the keys that were asked for once for each so
/// many chunks: a whole scan then costs the same for each key, however many there are.
const CHUNKS_PER_PAGE: usize = 250;

/// The keys with a prefix, after the key `after` and before `until`, which also has the prefix.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyRange<'a> {
    pub(crate) prefix: &'a [u8],
    pub(crate) after: &'a [u8],
    pub(crate) until: Option<&'a [u8]>,
}

/// The fields of [`QueryResult::Listed`].
type Page = (Vec<(KeyBytes, Entry)>, Option<(KeyBytes, u32)>);

impl KeyMap {
    pub(crate) fn page(
        &self,
        KeyRange { prefix, after, until }: KeyRange<'_>,
        size: PageSize,
        with_values: bool,
        now: PartitionTime,
    ) -> Page {
        let beginning = after.is_empty() || after < prefix;
        let rest = self.items.range(if beginning { prefix } else { after }, beginning).map(PackedItem::parts);
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut room = size.bytes;
        for (key, slot) in
            rest.take_while(|(key, _)| key.starts_with(prefix) && until.is_none_or(|end| *key < end))
        {
            let slot = if with_values { slot } else { KeySlot::new(&[], slot.version) };
            let needed = PageSize::new(1, PageSize::of_entry(key, slot.bytes().min(MAX_SHOWN_BYTES))).bytes;
            if entries.len() >= size.entries.min(MAX_SCAN_ENTRIES) as usize
                || bytes > MAX_SCAN_BYTES
                || needed > room
            {
                return (entries, Some((KeyBytes::from(key), needed)));
            }
            let entry = slot.entry(true, now);
            bytes = bytes + key.len() + entry.value.len();
            room -= needed;
            entries.push((KeyBytes::from(key), entry));
        }
        (entries, until.map(|key| (KeyBytes::from(key), 0)))
    }

    /// One page of the keys with a prefix in the order of their checksums, if given only those of a kind.
    pub(crate) fn by_checksum(
        &self,
        prefix: &[u8],
        from: u32,
        limit: u32,
        kind: Option<Kind>,
    ) -> QueryResult {
        let limit =
            limit.min(MAX_SCAN_ENTRIES) as usize * self.items.chunks_with(prefix).div_ceil(CHUNKS_PER_PAGE);
        let mut keys = Vec::new();
        let mut bytes = 0;
        for (checksum, item) in self.items.by_checksum(prefix, from) {
            let (key, slot) = item.parts();
            if kind.is_some_and(|kind| kind != slot.kind) {
                continue;
            }
            bytes += key.len();
            // All keys of the first checksum are taken: the next page begins after it.
            if checksum > from && (keys.len() >= limit || bytes > MAX_SCAN_BYTES) {
                return QueryResult::Keys { keys, next: Some(checksum) };
            }
            keys.push(KeyBytes::from(key));
        }
        QueryResult::Keys { keys, next: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::Version;

    fn filled(count: usize, value_bytes: usize) -> KeyMap {
        let (mut keys, value) = (KeyMap::default(), vec![7; value_bytes]);
        for number in 0..count {
            keys.insert(format!("key:{number:07}").as_bytes(), KeySlot::new(&value, Version(1)));
        }
        keys
    }

    #[test]
    fn a_page_has_no_more_than_its_size_and_names_the_next_key() {
        let (keys, range) = (filled(9, 1000), KeyRange { prefix: b"key", after: b"", until: None });
        let page = |entries, bytes, with_values| {
            let (entries, next) =
                keys.page(range, PageSize::new(entries, bytes), with_values, PartitionTime(0));
            (entries.len(), next.map(|(key, bytes)| (key[10], bytes as usize)))
        };
        let one = PageSize::of_entry(b"key:0000000", 1000);
        assert_eq!(page(9, one - 1, true), (0, Some((b'0', one))));
        assert_eq!(page(9, 3 * one, true), (3, Some((b'3', one))));
        assert_eq!(page(2, 3 * one, true), (2, Some((b'2', one))));
        assert_eq!(page(9, one, false), (9, None));
    }

    #[test]
    fn a_scan_by_checksums_looks_at_as_many_chunks_for_each_key_in_a_larger_partition() {
        let looks = |count, prefix: &[u8], expected| {
            // Few keys fill a chunk.
            let (keys, mut from, mut found, mut looks) = (filled(count, 4000), Some(0), 0, 0);
            while let Some(checksum) = from {
                let QueryResult::Keys { keys: page, next } = keys.by_checksum(prefix, checksum, 500, None)
                else {
                    panic!()
                };
                (from, found, looks) = (next, found + page.len(), looks + keys.items.chunks_with(prefix));
            }
            assert_eq!(found, expected);
            looks
        };
        assert!(looks(35_000, b"", 35_000) <= 12 * looks(3_500, b"", 3_500));
        assert!(looks(3_500, b"key:000123", 10) <= 2);
    }
}
