//! Programs that every node has.
//!
//! | name | arguments | output |
//! |---|---|---|
//! | `count` | | the number of records, even if it is 0 |
//! | `word-count` | | each word (between Unicode's spaces), a tab, and its number of occurrences |
//! | `word-count` | `unicode` | the same by Unicode's word boundaries, without punctuation; also called `unicode-words` |
//! | `frequency` | \[FIELD\] | each record, or each value of that field, a tab, and its number of occurrences |
//! | `top` | N \[FIELD\] | the N records with the greatest number in that field (default: the last), greatest first |
//! | `distinct` | | each record once |
//! | `grep` | TEXT | the records that contain the text, in the order of the input |
//!
//! Fields are separated by spaces and tabs, and counted from 1. A missing field is empty, or 0.

use std::cmp::Reverse;

use memchr::memmem::Finder;
use unicode_segmentation::UnicodeSegmentation as _;

use super::batch::{Groups, Pairs, Records};
use super::long::LongGroup;
use super::native::{PairSink, Program, RecordSink};
use super::program::{Executable, Instance, Limits, ProgramError, Shape};
use crate::sort::Order;
use roundtable_core::dataset::Format;

/// Version of all these programs.
const VERSION: u32 = 1;
const UNICODE_WORDS: &str = "unicode-words";
/// Largest N of `top`.
const MAX_TOP: usize = 1000;

/// All built-in programs.
pub fn programs() -> Vec<Program> {
    vec![
        Program::from_executable("count", VERSION, Count),
        counting(Program::new("word-count", VERSION).map(words)),
        counting(Program::new(UNICODE_WORDS, VERSION).map(unicode_words)),
        counting(Program::new("frequency", VERSION).map(frequency)),
        Program::from_executable("top", VERSION, Top),
        Program::new("distinct", VERSION)
            .combine(|_, _, _| {})
            .reduce(|record, _, out: &mut RecordSink<'_>| out.record(record)),
        Program::from_executable("grep", VERSION, Grep),
    ]
}

/// Whether a program of this name is built in.
pub fn has(name: &str) -> bool {
    programs().iter().any(|program| program.name().name == name)
}

/// The program that does the work of a call. A node that is too old for an argument would ignore it, but gets no task
/// of a program that it lacks.
pub fn specialised(name: &str, arguments: &[impl AsRef<[u8]>]) -> Option<&'static str> {
    matches!(arguments, [only] if name == "word-count" && only.as_ref() == b"unicode")
        .then_some(UNICODE_WORDS)
}

const ONE: [u8; 8] = 1u64.to_le_bytes();

/// The sum of values that are 64-bit little-endian numbers. Ignores other values, and saturates.
pub fn sum(values: impl IntoIterator<Item: AsRef<[u8]>>) -> u64 {
    let numbers =
        values.into_iter().filter_map(|value| value.as_ref().try_into().ok().map(u64::from_le_bytes));
    numbers.fold(0, u64::saturating_add)
}

/// Sums the values of each key, and writes the key, a tab, and the sum.
fn counting(program: Program) -> Program {
    program
        .combine(|_, values, value| value.extend_from_slice(&sum(values).to_le_bytes()))
        .reduce(|key, values, out| out.record(&[key, format!("\t{}", sum(values)).as_bytes()].concat()))
}

fn words(record: &[u8], out: &mut PairSink<'_>) {
    if out.argument(0).is_some() {
        return out.fail("the only argument of `word-count` is `unicode`");
    }
    let mut count = |word: &[u8]| {
        if !word.is_empty() {
            out.pair(word, &ONE);
        }
    };
    if record.is_ascii() {
        return record.split(|byte| matches!(byte, b' ' | b'\t'..=b'\r')).for_each(count);
    }
    // Bytes that are not UTF-8 belong to their word.
    let mut start = 0;
    let mut offset = 0;
    for chunk in record.utf8_chunks() {
        for (at, space) in chunk.valid().match_indices(char::is_whitespace) {
            count(&record[start..offset + at]);
            start = offset + at + space.len();
        }
        offset += chunk.valid().len() + chunk.invalid().len();
    }
    count(&record[start..]);
}

fn unicode_words(record: &[u8], out: &mut PairSink<'_>) {
    match str::from_utf8(record) {
        Ok(text) => text.unicode_words().for_each(|word| out.pair(word.as_bytes(), &ONE)),
        Err(_) => out.fail("the text is not UTF-8: convert it, or count without `unicode`"),
    }
}

fn frequency(record: &[u8], out: &mut PairSink<'_>) {
    match out.argument(0).map(parse::<usize>) {
        None => out.pair(record, &ONE),
        Some(Some(number)) if number > 0 => out.pair(field(record, Some(number)), &ONE),
        Some(_) => out.fail("the field must be a number, counted from 1"),
    }
}

/// A field of a record; `None`: the last.
fn field(record: &[u8], number: Option<usize>) -> &[u8] {
    let mut fields = record.split(|byte| matches!(byte, b' ' | b'\t')).filter(|field| !field.is_empty());
    let found = match number {
        Some(number) => fields.nth(number.saturating_sub(1)),
        None => fields.next_back(),
    };
    found.unwrap_or_default()
}

fn parse<T: std::str::FromStr>(argument: &[u8]) -> Option<T> {
    str::from_utf8(argument).ok()?.parse().ok()
}

/// `count`: makes one pair per batch, instead of one per record.
#[derive(Debug)]
struct Count;

impl Executable for Count {
    fn shape(&self) -> Shape {
        Shape { combine: true, reduce: true }
    }

    fn start(&self, _: &[Vec<u8>], _: &Limits) -> Result<Box<dyn Instance>, ProgramError> {
        Ok(Box::new(Self))
    }
}

impl Instance for Count {
    fn map(&mut self, records: &Records, out: &mut Pairs) -> Result<(), ProgramError> {
        out.push(b"", &(records.len() as u64).to_le_bytes()).map_err(ProgramError::bad_output)
    }

    fn combine(&mut self, groups: &Groups, out: &mut Pairs) -> Result<(), ProgramError> {
        for (key, values) in groups.iter() {
            out.push(key, &sum(values).to_le_bytes()).map_err(ProgramError::bad_output)?;
        }
        Ok(())
    }

    fn reduce(&mut self, groups: &Groups, out: &mut Records) -> Result<(), ProgramError> {
        for (_, values) in groups.iter() {
            out.push(sum(values).to_string().as_bytes()).map_err(ProgramError::bad_output)?;
        }
        Ok(())
    }

    fn reduce_nothing(&mut self, out: &mut Records) -> Result<(), ProgramError> {
        out.push(b"0").map_err(ProgramError::bad_output)
    }
}

/// `grep`.
#[derive(Debug)]
struct Grep;

impl Executable for Grep {
    fn shape(&self) -> Shape {
        Shape::default()
    }

    fn start(&self, arguments: &[Vec<u8>], _: &Limits) -> Result<Box<dyn Instance>, ProgramError> {
        let [text] = arguments else {
            return Err(ProgramError::arguments("`grep` takes one, the text to find"));
        };
        Ok(Box::new(Grepping(Finder::new(text).into_owned())))
    }
}

struct Grepping(Finder<'static>);

impl Instance for Grepping {
    fn map(&mut self, records: &Records, out: &mut Pairs) -> Result<(), ProgramError> {
        let found = records.iter().filter(|record| self.0.find(record).is_some());
        found.into_iter().try_for_each(|record| out.push(record, b"")).map_err(ProgramError::bad_output)
    }

    fn combine(&mut self, _: &Groups, _: &mut Pairs) -> Result<(), ProgramError> {
        Ok(())
    }

    fn reduce(&mut self, _: &Groups, _: &mut Records) -> Result<(), ProgramError> {
        Ok(())
    }
}

/// `top`.
#[derive(Debug)]
struct Top;

impl Executable for Top {
    fn shape(&self) -> Shape {
        Shape { combine: true, reduce: true }
    }

    fn start(&self, arguments: &[Vec<u8>], _: &Limits) -> Result<Box<dyn Instance>, ProgramError> {
        let wrong = || {
            let text = format!("`top` takes the number of records, 1 to {MAX_TOP}, and optionally a field");
            ProgramError::arguments(text)
        };
        let (count, number) = match arguments {
            [count] => (count, None),
            [count, number] => (count, Some(parse(number).filter(|number| *number > 0).ok_or_else(wrong)?)),
            _ => return Err(wrong()),
        };
        let count = parse(count).filter(|count| (1..=MAX_TOP).contains(count)).ok_or_else(wrong)?;
        Ok(Box::new(Topping { count, number, best: Vec::new() }))
    }
}

struct Topping {
    count: usize,
    number: Option<usize>,
    /// The best records of one batch: their sort keys and indices.
    best: Vec<(Reverse<Vec<u8>>, usize)>,
}

impl Topping {
    /// The best of some records, in order: by descending number, then by ascending bytes.
    fn best<'a>(&mut self, records: impl Iterator<Item = &'a [u8]>) -> Vec<&'a [u8]> {
        let by_number = Order { numeric: true, ..Order::default() };
        let records: Vec<&[u8]> = records.collect();
        let cut = |best: &mut Vec<(Reverse<Vec<u8>>, usize)>, count: usize| {
            best.sort_unstable_by(|one, other| {
                one.0.cmp(&other.0).then_with(|| records[one.1].cmp(records[other.1]))
            });
            best.truncate(count);
        };
        self.best.clear();
        for (at, record) in records.iter().enumerate() {
            let mut made = Vec::new();
            by_number.key_of(Format::Lines, field(record, self.number), &mut made);
            self.best.push((Reverse(made), at));
            if self.best.len() >= 2 * self.count + 64 {
                cut(&mut self.best, self.count);
            }
        }
        cut(&mut self.best, self.count);
        self.best.iter().map(|(_, at)| records[*at]).collect()
    }
}

impl Instance for Topping {
    fn map(&mut self, records: &Records, out: &mut Pairs) -> Result<(), ProgramError> {
        let best = self.best(records.iter());
        best.into_iter().try_for_each(|record| out.push(b"", record)).map_err(ProgramError::bad_output)
    }

    fn combine(&mut self, groups: &Groups, out: &mut Pairs) -> Result<(), ProgramError> {
        for (key, values) in groups.iter() {
            for record in self.best(values) {
                out.push(key, record).map_err(ProgramError::bad_output)?;
            }
        }
        Ok(())
    }

    fn reduce(&mut self, groups: &Groups, out: &mut Records) -> Result<(), ProgramError> {
        for (_, values) in groups.iter() {
            for record in self.best(values) {
                out.push(record).map_err(ProgramError::bad_output)?;
            }
        }
        Ok(())
    }

    fn reduce_long(&mut self, group: &mut LongGroup<'_>) -> Result<(), ProgramError> {
        let mut best: Vec<Vec<u8>> = Vec::new();
        let mut piece = Groups::default();
        while group.next_piece(&mut piece) {
            let more = piece.iter().flat_map(|(_, values)| values);
            best = self
                .best(best.iter().map(Vec::as_slice).chain(more))
                .into_iter()
                .map(<[u8]>::to_vec)
                .collect();
        }
        let mut out = Records::default();
        for record in best {
            out.push(&record).map_err(ProgramError::bad_output)?;
            group.take(&mut out);
        }
        Ok(())
    }
}
