//! The second half of a job, for one range: merges the range's part of every run, and reduces each group.
//!
//! One batch of groups is in memory. The values of a long group are combined as they arrive. If it still exceeds
//! [`MAX_GROUP_BYTES`], or the program has no `combine`, the program reads its values piece by piece ([`LongGroup`]).

use std::mem;

use bytes::Bytes;

use super::batch::{Groups, MAX_BATCH_BYTES, MAX_GROUP_BYTES, Pairs, Records};
use super::long::{LongGroup, PIECE_BYTES};
use super::merge::PairMerge;
use super::program::{Instance, Limits, ProgramError, Shape};
use super::{BATCH_BYTES, Budget, TaskError, check_pair};
use crate::sort::{Fingerprint, MergeError};

/// Merges the parts of one range, and passes the resulting records to `record`, in order. Returns the fingerprint of
/// the consumed pairs. Calls `go_on` between batches; an error ends the task. Call this for an empty range only if all
/// ranges are empty.
///
/// # Errors
/// The task has failed then.
pub fn reduce<E, S: Iterator<Item = Result<Bytes, E>>>(
    instance: Box<dyn Instance>,
    (shape, limits): (Shape, &Limits),
    sources: impl IntoIterator<Item = S>,
    go_on: &dyn Fn() -> Result<(), TaskError>,
    record: &mut dyn FnMut(&[u8]) -> Result<(), TaskError>,
) -> Result<Fingerprint, TaskError> {
    let mut consumed = Fingerprint::default();
    let mut merge = PairMerge::new(sources).map_err(source_error)?;
    if !shape.reduce {
        while let Some((key, value)) = merge.next_pair().map_err(source_error)? {
            consumed.add_pair(key, value);
            record(value)?;
        }
        return Ok(consumed);
    }
    let mut reducer = Reducer {
        instance,
        combines: shape.combine,
        output: Budget::new(limits.output_bytes),
        go_on,
        record,
        whole: Groups::default(),
        key: Vec::new(),
        values: Pairs::default(),
        combine_at: BATCH_BYTES,
        out: Records::default(),
    };
    while let Some((key, value)) = merge.next_pair().map_err(source_error)? {
        consumed.add_pair(key, value);
        if reducer.pair(key, value)? == GroupCapacity::None {
            reducer.reduce_long(&mut merge, &mut consumed)?;
        }
    }
    if consumed.records == 0 {
        reducer.reduce_nothing()?;
    } else {
        reducer.finish()?;
    }
    Ok(consumed)
}

/// Whether the current group can take more values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GroupCapacity {
    Left,
    None,
}

struct Reducer<'a> {
    instance: Box<dyn Instance>,
    combines: bool,
    output: Budget,
    go_on: &'a dyn Fn() -> Result<(), TaskError>,
    record: &'a mut dyn FnMut(&[u8]) -> Result<(), TaskError>,
    /// Complete groups that wait to be reduced.
    whole: Groups,
    /// The current group: pairs of one key.
    key: Vec<u8>,
    values: Pairs,
    /// The size of its values, in bytes, at which they are combined.
    combine_at: usize,
    /// Reused between batches.
    out: Records,
}

impl Reducer<'_> {
    fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<GroupCapacity, TaskError> {
        if self.values.is_empty() || self.key != key {
            self.end_group()?;
            self.key.clear();
            self.key.extend_from_slice(key);
            self.combine_at = BATCH_BYTES;
        }
        self.add_value(value)
    }

    fn add_value(&mut self, value: &[u8]) -> Result<GroupCapacity, TaskError> {
        self.values.push(b"", value).map_err(ProgramError::bad_output)?;
        if self.combines && self.values.bytes().len() >= self.combine_at {
            self.combine()?;
            self.combine_at = BATCH_BYTES.max(self.values.bytes().len() * 2);
        }
        let is_full = self.key.len() + self.values.bytes().len() > MAX_GROUP_BYTES;
        Ok(if is_full { GroupCapacity::None } else { GroupCapacity::Left })
    }

    /// Lets the program combine the values of the current group.
    fn combine(&mut self) -> Result<(), TaskError> {
        let values = mem::take(&mut self.values);
        let mut batch = Groups::default();
        for (_, value) in values.iter() {
            if batch.bytes().len() + value.len() > MAX_BATCH_BYTES {
                self.combine_batch(&mut batch)?;
            }
            if batch.is_empty() {
                batch.push_key(&self.key).map_err(ProgramError::bad_output)?;
            }
            batch.push_value(value).map_err(ProgramError::bad_output)?;
        }
        self.combine_batch(&mut batch)
    }

    fn combine_batch(&mut self, batch: &mut Groups) -> Result<(), TaskError> {
        if batch.is_empty() {
            return Ok(());
        }
        (self.go_on)()?;
        let mut combined = Pairs::default();
        self.instance.combine(batch, &mut combined)?;
        batch.clear();
        for (key, value) in combined.iter() {
            check_pair(key, value)?;
            if key != self.key {
                return Err(ProgramError::bad_output("`combine` made a key that it was not given").into());
            }
            self.values.push(b"", value).map_err(ProgramError::bad_output)?;
        }
        Ok(())
    }

    /// Moves the current group, which is complete, to the waiting ones.
    fn end_group(&mut self) -> Result<(), TaskError> {
        if self.values.is_empty() {
            return Ok(());
        }
        let bytes = self.key.len() + self.values.bytes().len();
        if !self.whole.is_empty() && self.whole.bytes().len() + bytes > BATCH_BYTES {
            self.reduce()?;
        }
        self.whole.push_key(&self.key).map_err(ProgramError::bad_output)?;
        for (_, value) in self.values.iter() {
            self.whole.push_value(value).map_err(ProgramError::bad_output)?;
        }
        self.values.clear();
        Ok(())
    }

    /// Reduces the waiting groups.
    fn reduce(&mut self) -> Result<(), TaskError> {
        if self.whole.is_empty() {
            return Ok(());
        }
        (self.go_on)()?;
        self.out.clear();
        self.instance.reduce(&self.whole, &mut self.out)?;
        self.whole.clear();
        hand_out(&self.out, &mut self.output, self.record)
    }

    /// Reduces the current group, which is long, together with its values still to come.
    fn reduce_long<E, S: Iterator<Item = Result<Bytes, E>>>(
        &mut self,
        merge: &mut PairMerge<S>,
        consumed: &mut Fingerprint,
    ) -> Result<(), TaskError> {
        self.reduce()?;
        let key = mem::take(&mut self.key);
        let mut collected = mem::take(&mut self.values);
        let mut next = 0;
        let Self { instance, go_on, output, record, .. } = self;
        let mut pull = |piece: &mut Groups| {
            go_on()?;
            piece.clear();
            piece.push_key(&key).map_err(ProgramError::bad_output)?;
            let mut is_there = false;
            while piece.bytes().len() - key.len() < PIECE_BYTES {
                let value = if next < collected.len() {
                    next += 1;
                    collected.get(next - 1).1
                } else {
                    // Frees the collected values.
                    collected = Pairs::default();
                    next = 0;
                    let Some(value) = merge.next_value_of(&key).map_err(source_error)? else { break };
                    consumed.add_pair(&key, value);
                    value
                };
                piece.push_value(value).map_err(ProgramError::bad_output)?;
                is_there = true;
            }
            Ok(is_there)
        };
        let mut take = |records: &Records| hand_out(records, output, *record);
        let mut group = LongGroup::new(&key, &mut pull, &mut take);
        let reduced = instance.reduce_long(&mut group);
        // These errors take precedence over the program's result.
        if let Some(failed) = group.failed() {
            return Err(failed);
        }
        reduced?;
        while let Some(value) = merge.next_value_of(&key).map_err(source_error)? {
            consumed.add_pair(&key, value);
        }
        Ok(())
    }

    fn reduce_nothing(mut self) -> Result<(), TaskError> {
        self.instance.reduce_nothing(&mut self.out)?;
        hand_out(&self.out, &mut self.output, self.record)
    }

    fn finish(mut self) -> Result<(), TaskError> {
        self.end_group()?;
        self.reduce()
    }
}

fn hand_out(
    records: &Records,
    output: &mut Budget,
    record: &mut dyn FnMut(&[u8]) -> Result<(), TaskError>,
) -> Result<(), TaskError> {
    output.spend(records.bytes().len())?;
    records.iter().try_for_each(record)
}

#[expect(clippy::needless_pass_by_value, reason = "it is handed to map_err")]
fn source_error<E>(error: MergeError<E>) -> TaskError {
    match error {
        MergeError::Source { at, .. } => TaskError::Source { at },
        MergeError::NoRun { at } => TaskError::NoRun { at },
    }
}
