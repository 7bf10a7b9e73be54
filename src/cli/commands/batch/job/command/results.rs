//! Writes a command's results from the journal to the output, in the order of the input.

use std::io::IsTerminal as _;

use indicatif::{ProgressBar, ProgressDrawTarget};

use super::CommandRun;
use crate::commands::batch::copy::Destination;
use crate::commands::batch::job::failed;
use crate::commands::batch::location::Location;
use crate::output::exit::Failure;
use roundtable_client::jobs::Journal;
use roundtable_core::dataset::{DatasetSummary, Format, MAX_BLOCK_BYTES};
use roundtable_core::id::DatasetId;
use roundtable_core::text::Encoding;

/// Writes each result as soon as those before it are written. `None`: the job has ended before its last record.
pub(super) async fn write(
    &CommandRun { client, inputs, to, .. }: &CommandRun<'_>,
    journal: &Journal,
    records: u64,
    mut joiner: Joiner,
    bar: &ProgressBar,
) -> Result<Option<(Destination, DatasetSummary)>, Failure> {
    let records = usize::try_from(records).unwrap_or(usize::MAX);
    let unreadable = |error| Failure::other(format!("the journal cannot be read: {error}"));
    if matches!(to, Location::Dataset(_)) || to.replaced(inputs).is_some() {
        // Results may come hours apart, and nodes would give up a dataset that is written so slowly. And only the last
        // result tells whether the output may replace the input.
        for record in 0..records {
            let Some(_) = journal.output(record).await.map_err(unreadable)? else { return Ok(None) };
        }
    }
    let to = failed::output(to, inputs, journal.results() < records as u64).await?;
    let (mut destination, mut encoder) = to.open_output(client, joiner.format, Encoding::Plain).await?;
    let is_terminal = to == Location::Pipe && std::io::stdout().is_terminal();
    let mut lines = 0;
    let mut bytes = 0;
    for record in 0..records {
        let Some(output) = journal.output(record).await.map_err(unreadable)? else { return Ok(None) };
        let output = joiner.next(output)?;
        if is_terminal && bytes == 0 && !output.is_empty() {
            // From here on, the results show the progress.
            bar.finish_and_clear();
            bar.set_draw_target(ProgressDrawTarget::hidden());
        }
        destination.write(&encoder.encode(&output)?).await?;
        if let Some(stream) = destination.stream() {
            stream.flush().await?;
        }
        lines += joiner.format.records(&output).count() as u64;
        bytes += output.len() as u64;
    }
    destination.write(&encoder.finish()?).await?;
    let blocks = u32::try_from(bytes.div_ceil(MAX_BLOCK_BYTES as u64)).unwrap_or(u32::MAX);
    let local = DatasetSummary { id: DatasetId(0), format: joiner.format, blocks, records: lines, bytes };
    Ok(Some((destination, local)))
}

/// Which outputs are lines, and get their last line end if they lack it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LineEnds {
    Always,
    OfText,
    Never,
}

/// Joins the outputs of records.
#[derive(Debug)]
pub(super) struct Joiner {
    format: Format,
    ends: LineEnds,
    /// Whether the outputs without a last line end were text.
    were_text: Option<bool>,
}

impl Joiner {
    pub(super) fn new(format: Format, ends: LineEnds) -> Self {
        Self { format, ends, were_text: None }
    }

    /// The bytes for the next output.
    fn next(&mut self, output: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let is_text = self.ends == LineEnds::Always || self.ends == LineEnds::OfText && !is_binary(&output);
        // Short binary data may look like text, and a line end would damage it.
        if output.last().is_some_and(|last| *last != b'\n')
            && *self.were_text.get_or_insert(is_text) != is_text
        {
            return Err(Failure::other(
                "some outputs look like text and others are binary: give --exact to add no line ends, or \
                 `--output-as lines` to end each with one",
            ));
        }
        let mut joined = Vec::new();
        if is_text {
            Format::Lines.records(&output).for_each(|line| self.format.append(&mut joined, line));
        } else if self.format == Format::Records {
            self.format.append(&mut joined, &output);
        } else {
            return Ok(output);
        }
        Ok(joined)
    }
}

/// Whether bytes are text neither in UTF-8 nor in a code page.
fn is_binary(bytes: &[u8]) -> bool {
    let is_odd = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace() && *byte != 0x1b;
    bytes.contains(&0) || str::from_utf8(bytes).is_err() && bytes.iter().any(is_odd)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(ends: LineEnds, outputs: &[&[u8]]) -> Option<Vec<u8>> {
        let mut joiner = Joiner::new(Format::Lines, ends);
        outputs.iter().try_fold(Vec::new(), |all, it| Some([all, joiner.next(it.to_vec()).ok()?].concat()))
    }

    #[test]
    fn only_text_gains_a_line_end_and_a_mix_needs_the_user() {
        let text = joined(LineEnds::OfText, &[b"a\r\n\n", b"", b"caf\xe9", b"b\x1fc"]);
        assert_eq!(text.unwrap(), b"a\r\n\ncaf\xe9\nb\x1fc\n");
        assert_eq!(joined(LineEnds::OfText, &[b"a\0", b"b\n", b"\x1f\x8b"]).unwrap(), b"a\0b\n\x1f\x8b");
        assert_eq!(joined(LineEnds::OfText, &[b"a", b"\0"]), None);
        assert_eq!(joined(LineEnds::Never, &[b"a", b"\0"]).unwrap(), b"a\0");
        assert_eq!(joined(LineEnds::Always, &[b"a", b"\0"]).unwrap(), b"a\n\0\n");
    }
}
