//! The built-in programs on tables. On the nodes they know only fields between spaces, so each gets of a row what it
//! needs: `frequency` the cell, `top` the number before the row.

use std::ffi::OsString;

use crate::commands::batch::location::{Input, Location, Passage};
use crate::commands::batch::table::{TableOptions, format_of_rows};
use crate::output::exit::{Code, Failure};
use roundtable_compute::sort::Key;
use roundtable_compute::table::{By, Characters, Compare, Converter, Purpose};
use roundtable_core::dataset::Format;
use roundtable_core::text::Encoding;

/// A program with its arguments.
pub(super) struct Call {
    name: String,
    pub(super) arguments: Vec<Vec<u8>>,
}

impl Call {
    pub(super) fn new(name: &str, arguments: &[OsString]) -> Self {
        let arguments = arguments.iter().map(|argument| argument.as_encoded_bytes().to_vec()).collect();
        Self { name: name.strip_suffix("@1").unwrap_or(name).to_owned(), arguments }
    }

    /// How the program gets its input. Changes the arguments to fit.
    ///
    /// # Errors
    /// If the field is none, or the options don't fit the input.
    pub(super) fn passage<'a>(
        &mut self,
        options: &TableOptions,
        inputs: &'a [Input],
        format: Option<Format>,
    ) -> Result<Passage<'a>, Failure> {
        let are_rows = matches!(&*self.name, "top" | "grep" | "distinct");
        let are_counts = matches!(&*self.name, "count" | "word-count" | "frequency");
        if let [Input { location: Location::Dataset(name), .. }] = inputs
            && !(are_rows || are_counts)
            && *options == TableOptions::default()
        {
            return Ok(Passage::Direct(name.clone(), Encoding::Plain));
        }
        let mut by = match (&*self.name, &self.arguments[..]) {
            ("frequency", [field]) | ("top", [_, field]) => vec![one_field(field)?],
            _ => Vec::new(),
        };
        let mut reading = options.reading(inputs, &by, are_rows || are_counts)?;
        // Other programs expect the bytes of their input, and so does an argument that is not UTF-8.
        if !(are_rows || are_counts)
            || self.arguments.iter().any(|argument| str::from_utf8(argument).is_err())
        {
            reading.encoding.get_or_insert(Encoding::Plain);
        }
        let purpose = match (&*self.name, self.arguments.len()) {
            _ if reading.is_plain() => Purpose::Rows,
            ("word-count", _) => Purpose::Words,
            ("frequency", 1) => {
                self.arguments.clear();
                Purpose::Cell
            }
            ("top", 1 | 2) => {
                self.arguments.splice(1.., [b"1".to_vec()]);
                for by in &mut by {
                    by.compare = Compare::Numbers;
                }
                Purpose::Rank
            }
            _ => Purpose::Rows,
        };
        let usual = match format_of_rows(reading, inputs) {
            Format::Csv if are_counts => Format::Lines,
            format => format,
        };
        // The other programs print rows, which get their bytes back, or a number.
        let characters = match &*self.name {
            "grep" if !self.arguments.iter().all(|text| text.is_ascii()) => Characters::OfAll,
            "word-count" | "frequency" => Characters::OfCells,
            _ => Characters::Unneeded,
        };
        let splits_lines = self.name == "word-count" || (self.name == "top" && by.is_empty());
        let converter = Converter::new(reading, purpose, by).needing_characters(characters);
        let converter = converter.splitting_lines(splits_lines).into();
        Ok(Passage::Converted { inputs, converter, are_rows, format: format.unwrap_or(usual) })
    }
}

fn one_field(argument: &[u8]) -> Result<By, Failure> {
    let text = String::from_utf8_lossy(argument).into_owned();
    match text.parse() {
        Ok(key @ Key::Fields { first, last }) if first == last => Ok(By { text, ..By::of(key) }),
        _ if text.is_empty() || text == "0" => Err(Failure::new(
            Code::Usage,
            "a field is a number, counted from 1, or a name in the header: not run",
        )),
        _ => Ok(By { text, ..By::default() }),
    }
}
