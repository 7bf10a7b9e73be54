//! The options with which `sort` and `job run` read their input.

use clap::Args;

use super::location::Input;
use crate::output::exit::{Code, Failure};
use roundtable_compute::table::{By, InputKind, Reading};
use roundtable_core::dataset::Format;
use roundtable_core::text::Encoding;

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct TableOptions {
    /// The kind of input: lines, records, csv or tsv; by default a table if its name ends with .csv or .tsv
    #[arg(long = "as", value_name = "RECORDS")]
    kind: Option<InputKind>,
    /// The character between cells, or `tab`; detected by default
    #[arg(long, short = 't', value_name = "CHARACTER", value_parser = parse_separator)]
    separator: Option<u8>,
    /// The input has a header row, which may follow a title. `sort`, `top`, `grep` and `distinct` keep both at the top
    /// of the output; other programs and commands neither receive nor output them
    #[arg(long)]
    header: bool,
    /// The first row of a table is data. A table needs this, --header, or a column's name
    #[arg(long, conflicts_with = "header")]
    no_header: bool,
    /// Accept rows of a table that have more cells than the header, or than most rows
    #[arg(long)]
    ragged: bool,
    /// The decimal mark of a table's numbers, `.` or `,`; detected by default
    #[arg(long, value_name = "MARK", value_parser = parse_decimal)]
    decimal: Option<u8>,
    /// The encoding, such as windows-1252, gbk or utf-16le, or `bytes`; by default UTF-8, unless the input has a byte
    /// order mark
    #[arg(long, value_name = "NAME")]
    encoding: Option<Encoding>,
}

impl TableOptions {
    /// How to read these inputs. A column's name implies a header. The name of an input counts if `by_name`.
    ///
    /// # Errors
    /// If the options and the inputs don't fit together.
    pub(crate) fn reading(&self, inputs: &[Input], by: &[By], by_name: bool) -> Result<Reading, Failure> {
        let usage = |why: &str| Err(Failure::new(Code::Usage, format!("{why}: nothing was done")));
        let kind_of = |input: &Input| match (input.stored, self.kind, input.named_kind()) {
            (Some(Format::Records), ..) => InputKind::Records,
            (_, Some(kind), _) => kind,
            (_, _, kind) if kind.is_table() && (by_name || self.separator.is_some()) => kind,
            (stored, ..) if stored == Some(Format::Csv) || self.separator.is_some() => InputKind::Csv,
            _ => InputKind::Unknown,
        };
        let kinds: Vec<InputKind> = inputs.iter().map(kind_of).collect();
        let likeliest = [InputKind::Records, InputKind::Csv, InputKind::Tsv, InputKind::Lines];
        let kind = likeliest.into_iter().find(|kind| kinds.contains(kind)).unwrap_or_default();
        if kind == InputKind::Records
            && (self.separator.is_some() || kinds.iter().any(|other| *other != kind))
        {
            return usage("records with lengths go neither with lines nor with -t");
        }
        if kind == InputKind::Records && self.encoding.is_some() {
            return usage("--encoding is for lines and tables, not for records with lengths");
        }
        if self.decimal.is_some() && !kind.is_table() {
            return usage("--decimal is for tables, and `--as csv` reads one");
        }
        let has_header = self.header || by.iter().any(|by| by.key.is_none());
        if has_header && self.no_header {
            return usage("a column's name needs a header, so give its number with --no-header");
        }
        // The user has called it CSV, or asks for no column.
        let prefers_commas = self.kind.is_some()
            || inputs.iter().any(|input| input.stored == Some(Format::Csv))
            || by.is_empty();
        let Self { separator, ragged: is_ragged, decimal, encoding, .. } = *self;
        let header = (has_header || self.no_header).then_some(has_header);
        Ok(Reading { kind, separator, header, is_ragged, decimal, encoding, prefers_commas })
    }
}

/// The format of a dataset with the rows of these inputs. Only lines can hold rows with any separator.
pub(crate) fn format_of_rows(reading: Reading, inputs: &[Input]) -> Format {
    match reading.kind.format() {
        Format::Csv if inputs.iter().any(|input| input.stored != Some(Format::Csv)) => Format::Lines,
        format => format,
    }
}

fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        &[byte] if !b"\"\r\n".contains(&byte) => Ok(byte),
        _ => Err("write one character of ASCII, such as ';', or `tab`"),
    }
}

fn parse_decimal(text: &str) -> Result<u8, &'static str> {
    match text {
        "." | "point" => Ok(b'.'),
        "," | "comma" => Ok(b','),
        _ => Err("write `.` or `,`"),
    }
}
