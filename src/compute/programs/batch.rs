//! Batches: many byte strings in one buffer, the input and output of programs.
//!
//! A batch has the bytes, and the end of each string as a 32-bit number. So it costs two allocations for any number of
//! strings, and none if it is reused.

/// Most bytes of a batch for [`map`](super::Instance::map) or [`combine`](super::Instance::combine): a single record or
/// value may be this long.
pub const MAX_BATCH_BYTES: usize = 1024 * 1024;
/// Most bytes of one group, key and values together, and so of a batch for [`reduce`](super::Instance::reduce).
pub const MAX_GROUP_BYTES: usize = 16 * 1024 * 1024;
/// Most bytes that a program may return from one call.
pub const MAX_OUTPUT_BATCH_BYTES: usize = 64 * 1024 * 1024;

/// The batch is full: it would exceed [`MAX_OUTPUT_BATCH_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a batch is longer than {MAX_OUTPUT_BATCH_BYTES} bytes")]
pub struct BatchFull;

/// Bytes and ends that do not form a valid batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadBatch {
    /// The ends do not ascend, or the last is not the length of the bytes.
    #[error("its ends do not match its bytes")]
    Ends,
    /// The number of strings is wrong for this kind of batch.
    #[error("its number of strings is wrong")]
    Count,
    /// The batch is longer than [`MAX_OUTPUT_BATCH_BYTES`].
    #[error("it is longer than {MAX_OUTPUT_BATCH_BYTES} bytes")]
    TooLong,
}

/// Byte strings, one after the other.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Packed {
    bytes: Vec<u8>,
    // Invariant: ascending, and the last is the length of `bytes` (0 if there is none).
    ends: Vec<u32>,
}

impl Packed {
    fn from_parts(bytes: Vec<u8>, ends: Vec<u32>) -> Result<Self, BadBatch> {
        if bytes.len() > MAX_OUTPUT_BATCH_BYTES {
            return Err(BadBatch::TooLong);
        }
        let last = ends.last().map_or(0, |end| *end as usize);
        if last != bytes.len() || !ends.is_sorted() {
            return Err(BadBatch::Ends);
        }
        Ok(Self { bytes, ends })
    }

    #[inline]
    fn push(&mut self, string: &[u8]) -> Result<(), BatchFull> {
        let end = self.bytes.len() + string.len();
        if end > MAX_OUTPUT_BATCH_BYTES {
            return Err(BatchFull);
        }
        self.bytes.extend_from_slice(string);
        // The limit above fits into 32 bits.
        self.ends.push(u32::try_from(end).map_err(|_| BatchFull)?);
        Ok(())
    }

    fn append(&mut self, bytes: &[u8], ends: impl Iterator<Item = u32>) -> Result<(), BadBatch> {
        let kept = self.ends.len();
        let start = self.bytes.len();
        if start + bytes.len() > MAX_OUTPUT_BATCH_BYTES {
            return Err(BadBatch::TooLong);
        }
        // The limit above fits into 32 bits.
        let start = u32::try_from(start).map_err(|_| BadBatch::TooLong)?;
        let mut last = 0;
        let mut is_ascending = true;
        self.ends.extend(ends.map(|end| {
            is_ascending &= last <= end;
            last = end;
            start.wrapping_add(end)
        }));
        if !is_ascending || last as usize != bytes.len() {
            self.ends.truncate(kept);
            return Err(BadBatch::Ends);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn get(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends[at - 1] as usize };
        &self.bytes[start..self.ends[at] as usize]
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

/// A batch of records, without their terminators.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Records(Packed);

impl Records {
    /// A batch from bytes and the end of each record in them.
    ///
    /// # Errors
    /// If they do not match, or are too long.
    pub fn from_parts(bytes: Vec<u8>, ends: Vec<u32>) -> Result<Self, BadBatch> {
        Packed::from_parts(bytes, ends).map(Self)
    }

    /// Adds a record.
    ///
    /// # Errors
    /// If the batch is full. It is unchanged then.
    pub fn push(&mut self, record: &[u8]) -> Result<(), BatchFull> {
        self.0.push(record)
    }

    /// Adds records: their bytes, and the end of each.
    ///
    /// # Errors
    /// If they do not match, or the batch is full. It is unchanged then.
    pub fn append(&mut self, bytes: &[u8], ends: impl Iterator<Item = u32>) -> Result<(), BadBatch> {
        self.0.append(bytes, ends)
    }

    /// The records in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        (0..self.len()).map(|at| self.0.get(at))
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.0.ends.len()
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.0.ends.is_empty()
    }

    /// The bytes of all records.
    pub fn bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    /// The end of each record in [`bytes`](Self::bytes).
    pub fn ends(&self) -> &[u32] {
        &self.0.ends
    }

    /// Removes all records, but keeps the allocation.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

/// A batch of keys and values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Pairs(Packed);

impl Pairs {
    /// A batch from bytes and the ends in them: of each key, and of its value after it.
    ///
    /// # Errors
    /// If they do not match, or are too long.
    pub fn from_parts(bytes: Vec<u8>, ends: Vec<u32>) -> Result<Self, BadBatch> {
        if !ends.len().is_multiple_of(2) {
            return Err(BadBatch::Count);
        }
        Packed::from_parts(bytes, ends).map(Self)
    }

    /// Adds a pair.
    ///
    /// # Errors
    /// If the batch is full. It is unchanged then.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), BatchFull> {
        if self.0.bytes.len() + key.len() + value.len() > MAX_OUTPUT_BATCH_BYTES {
            return Err(BatchFull);
        }
        self.0.push(key)?;
        self.0.push(value)
    }

    /// Adds pairs: their bytes, and the ends in them of each key, and of its value after it.
    ///
    /// # Errors
    /// If they do not match, or the batch is full. It is unchanged then.
    pub fn append(&mut self, bytes: &[u8], ends: impl ExactSizeIterator<Item = u32>) -> Result<(), BadBatch> {
        if !ends.len().is_multiple_of(2) {
            return Err(BadBatch::Count);
        }
        self.0.append(bytes, ends)
    }

    /// The pairs in order: key, value.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &[u8])> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// The pair with this index.
    pub(super) fn get(&self, at: usize) -> (&[u8], &[u8]) {
        (self.0.get(2 * at), self.0.get(2 * at + 1))
    }

    /// The number of pairs.
    pub fn len(&self) -> usize {
        self.0.ends.len() / 2
    }

    /// Whether there are no pairs.
    pub fn is_empty(&self) -> bool {
        self.0.ends.is_empty()
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    /// The end of each key and each value in [`bytes`](Self::bytes).
    pub fn ends(&self) -> &[u32] {
        &self.0.ends
    }

    /// Removes all pairs, but keeps the allocation.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

/// A batch of keys, each with its values.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Groups {
    /// Each key, followed by its values.
    strings: Packed,
    /// The number of values of each key.
    // Invariant: the sum of all counts, plus the number of keys, is the number of strings.
    counts: Vec<u32>,
}

impl Groups {
    /// Adds a key; its values follow.
    ///
    /// # Errors
    /// If the batch is full. It is unchanged then.
    pub fn push_key(&mut self, key: &[u8]) -> Result<(), BatchFull> {
        self.strings.push(key)?;
        self.counts.push(0);
        Ok(())
    }

    /// Adds a value to the last key. Does nothing if there is no key.
    ///
    /// # Errors
    /// If the batch is full. It is unchanged then.
    pub fn push_value(&mut self, value: &[u8]) -> Result<(), BatchFull> {
        let Some(count) = self.counts.last_mut() else { return Ok(()) };
        self.strings.push(value)?;
        *count += 1;
        Ok(())
    }

    /// Adds a value to the last key, several times.
    pub(super) fn push_copies(&mut self, value: &[u8], copies: u32) -> Result<(), BatchFull> {
        let Some(count) = self.counts.last_mut().filter(|_| copies > 0) else { return Ok(()) };
        let Packed { bytes, ends } = &mut self.strings;
        let start = bytes.len();
        let end = bytes.len() + value.len() * copies as usize;
        let (Ok(first), Ok(length), ..=MAX_OUTPUT_BATCH_BYTES) =
            (u32::try_from(start), u32::try_from(value.len()), end)
        else {
            return Err(BatchFull);
        };
        bytes.extend_from_slice(value);
        while bytes.len() < end {
            bytes.extend_from_within(start..bytes.len().min(start + end - bytes.len()));
        }
        ends.extend((0..copies).map(|copy| first + (copy + 1) * length));
        *count += copies;
        Ok(())
    }

    /// The groups in order: key, values.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Values<'_>)> {
        let mut at = 0;
        self.counts.iter().map(move |count| {
            let key = self.strings.get(at);
            let values = Values { groups: self, at: at + 1, end: at + 1 + *count as usize };
            at = values.end;
            (key, values)
        })
    }

    /// The number of values of the first key.
    pub(super) fn values_of_first(&self) -> usize {
        self.counts.first().map_or(0, |count| *count as usize)
    }

    /// The value with this index of the first key.
    pub(super) fn value_of_first(&self, at: usize) -> &[u8] {
        self.strings.get(1 + at)
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.counts.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> &[u8] {
        &self.strings.bytes
    }

    /// The end of each key, followed by those of its values, in [`bytes`](Self::bytes).
    pub fn ends(&self) -> &[u32] {
        &self.strings.ends
    }

    /// The number of values of each key.
    pub fn counts(&self) -> &[u32] {
        &self.counts
    }

    /// Removes all groups, but keeps the allocation.
    pub fn clear(&mut self) {
        self.strings.clear();
        self.counts.clear();
    }
}

/// The values of a key.
#[derive(Debug, Clone)]
pub struct Values<'a> {
    groups: &'a Groups,
    at: usize,
    end: usize,
}

impl<'a> Iterator for Values<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        if self.at == self.end {
            return None;
        }
        self.at += 1;
        Some(self.groups.strings.get(self.at - 1))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.end - self.at, Some(self.end - self.at))
    }
}

impl ExactSizeIterator for Values<'_> {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn strings() -> impl Strategy<Value = Vec<Vec<u8>>> {
        prop::collection::vec(prop::collection::vec(any::<u8>(), 0..20), 0..20)
    }

    proptest! {
        #[test]
        fn a_batch_returns_what_was_pushed(keys in strings(), values in strings()) {
            let (mut records, mut pairs, mut groups) =
                (Records::default(), Pairs::default(), Groups::default());
            for key in &keys {
                records.push(key).unwrap();
                groups.push_key(key).unwrap();
                for value in &values {
                    pairs.push(key, value).unwrap();
                    groups.push_value(value).unwrap();
                }
            }
            prop_assert!(records.iter().eq(keys.iter()));
            let all = keys.iter().flat_map(|key| values.iter().map(move |value| (&key[..], &value[..])));
            prop_assert!(pairs.iter().eq(all));
            prop_assert_eq!(groups.len(), keys.len());
            for ((key, found), wanted) in groups.iter().zip(&keys) {
                prop_assert_eq!(key, wanted);
                prop_assert!(found.eq(values.iter()));
            }
            let mut twice = records.clone();
            twice.append(records.bytes(), records.ends().iter().copied()).unwrap();
            prop_assert!(twice.iter().eq(records.iter().chain(records.iter())));
            let again = Records::from_parts(records.bytes().to_vec(), records.ends().to_vec());
            prop_assert_eq!(again, Ok(records));
            let again = Pairs::from_parts(pairs.bytes().to_vec(), pairs.ends().to_vec());
            prop_assert_eq!(again, Ok(pairs));
        }

        #[test]
        fn inconsistent_parts_are_refused(
            bytes in prop::collection::vec(any::<u8>(), 0..8),
            ends in prop::collection::vec(0..10u32, 0..6),
        ) {
            if let Ok(records) = Records::from_parts(bytes.clone(), ends.clone()) {
                prop_assert_eq!(records.iter().map(<[u8]>::len).sum::<usize>(), bytes.len());
            }
            let (mut records, mut pairs) = (Records::default(), Pairs::default());
            records.push(b"before").unwrap();
            pairs.push(b"be", b"fore").unwrap();
            let is_batch = Records::from_parts(bytes.clone(), ends.clone()).is_ok();
            prop_assert_eq!(records.append(&bytes, ends.iter().copied()).is_ok(), is_batch);
            let is_batch = is_batch && ends.len().is_multiple_of(2);
            prop_assert_eq!(pairs.append(&bytes, ends.iter().copied()).is_ok(), is_batch);
            prop_assert_eq!(records.iter().next(), Some(&b"before"[..]));
            prop_assert_eq!(pairs.bytes().len(), if is_batch { 6 + bytes.len() } else { 6 });
            if let Ok(pairs) = Pairs::from_parts(bytes.clone(), ends) {
                prop_assert_eq!(pairs.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>(), bytes.len());
            }
        }
    }

    #[test]
    fn a_batch_is_bounded() {
        let mut records = Records::default();
        records.push(&vec![0; MAX_OUTPUT_BATCH_BYTES]).unwrap();
        assert_eq!(records.push(b"x"), Err(BatchFull));
        assert_eq!(records.len(), 1);
        let mut pairs = Pairs::default();
        assert_eq!(pairs.push(&vec![0; MAX_OUTPUT_BATCH_BYTES], b"x"), Err(BatchFull));
        assert!(pairs.is_empty() && pairs.bytes().is_empty());
        assert_eq!(Records::from_parts(b"abc".to_vec(), vec![2]), Err(BadBatch::Ends));
        assert_eq!(Records::from_parts(b"abc".to_vec(), vec![4, 3]), Err(BadBatch::Ends));
        assert_eq!(Pairs::from_parts(b"abc".to_vec(), vec![3]), Err(BadBatch::Count));
    }
}
