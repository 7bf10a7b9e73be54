//! Turns the rows of inputs into the records of a dataset.

use std::io::Read;

use memchr::{memchr, memchr_iter, memchr3};

use super::charset::Charset;
use super::key::{self, By, Compare, Part};
use super::layout::{self, SAMPLED_ROWS};
use super::restore::{Form, Restorer};
use super::rows::{Cut, LineEnd, READ_BYTES, Row, Rows, Syntax};
use super::{Cells, Characters, InputKind, Keying, Purpose, Reading, RowError, TableError, Tally, shown};
use crate::sort::Key;
use roundtable_core::dataset::{Format, MAX_RECORD_BYTES};
use roundtable_core::text::{self, Encoding, Reader, TextDecoder};

type Source<'a> = Rows<Box<dyn Read + 'a>>;

/// Call [`read`](Self::read) for each input, then [`finish`](Self::finish). Notes are sentences for users.
#[derive(Debug, Clone)]
pub struct Converter {
    reading: Reading,
    purpose: Purpose,
    by: Vec<By>,
    /// Known from the first input that is not empty.
    form: Option<Form>,
    names: Vec<Vec<u8>>,
    pub(super) parts: Vec<Part>,
    /// Rows so far, without headers and empty rows.
    pub(super) rows: u64,
    /// The most cells of a row, if there is such a limit.
    pub(super) columns: Option<usize>,
    /// The separator of the table that an input of unknown kind looks like. It is read as lines while that does no harm.
    likely_separator: Option<u8>,
    /// Whether quotes between tabs may be text, although the first rows didn't show that.
    doubts_quotes: bool,
    charset: Charset,
    characters: Characters,
    /// Whether the program splits each line at spaces, although no field is named.
    splits_lines: bool,
    scratch: Vec<u8>,
    notes: Vec<String>,
}

impl Converter {
    /// Without `by`, a sort compares whole rows, and [`Purpose::Rank`] takes the last column.
    pub fn new(reading: Reading, purpose: Purpose, by: Vec<By>) -> Self {
        let (names, parts, scratch, notes) = Default::default();
        Self {
            reading,
            purpose,
            by,
            form: None,
            names,
            parts,
            rows: 0,
            columns: None,
            likely_separator: None,
            doubts_quotes: true,
            charset: Charset::new(reading.encoding),
            characters: Characters::default(),
            splits_lines: false,
            scratch,
            notes,
        }
    }

    /// The same for a program that prints or searches text, and so must get none that is decoded by a guess.
    #[must_use]
    pub fn needing_characters(self, characters: Characters) -> Self {
        Self { characters, ..self }
    }

    /// The same for a program that splits each line at spaces, and so must get no table as lines.
    #[must_use]
    pub fn splitting_lines(self, splits_lines: bool) -> Self {
        Self { splits_lines, ..self }
    }

    /// The format of the converted records.
    pub fn format(&self) -> Format {
        let is_as_read = matches!(self.purpose, Purpose::Rows | Purpose::Lines);
        if is_as_read && self.reading.kind.format() == Format::Lines {
            Format::Lines
        } else {
            Format::Records
        }
    }

    /// Whether nodes can work on a dataset as it is. Reads only as far as it takes to tell.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn takes_as_it_is(&mut self, format: Format, source: impl Read + Send) -> Result<bool, TableError> {
        if !matches!(self.purpose, Purpose::Rows | Purpose::Lines)
            || !self.reading.is_plain()
            || format != self.format()
        {
            return Ok(false);
        }
        let (mut rows, encoding, mark_bytes) = self.open(source)?;
        let is_unix = layout::line_end(&rows, Syntax::Lines) == LineEnd::Lf
            && (self.purpose == Purpose::Lines || memchr(b'\r', rows.ahead()).is_none());
        if mark_bytes != Some(0) || format == Format::Lines && !is_unix {
            return Ok(false);
        }
        let cut = self.begin(&mut rows, encoding)?;
        let mut record = Vec::new();
        // Only a search for characters is worth fetching the whole dataset.
        let mut sampled = if self.likely_separator.is_some() { rows.sample(cut).count() } else { 0 };
        while (sampled > 0 || self.needs_each_row(cut.syntax))
            && let Some(row) = rows.next(cut)?
        {
            sampled = sampled.saturating_sub(1);
            record.clear();
            self.convert(row, &mut record)
                .map_err(|cause| TableError::RowInLine { line: row.line, cause })?;
        }
        Ok(true)
    }

    /// How the rows that it has read divide into cells.
    pub fn cells(&self) -> Cells {
        Cells(self.form.as_ref().map_or(Syntax::Lines, |form| form.syntax))
    }

    /// Whether its records begin with a sort key.
    pub fn makes_keys(&self) -> bool {
        matches!(self.purpose, Purpose::Sort { .. })
    }

    /// Reads the beginning of a dataset, so that nodes can convert all of it and write rows in this format. `None`: they
    /// cannot, or [`read`](Self::read) has something to say first.
    pub fn keying(&mut self, format: Format, source: impl Read + Send) -> Option<Keying> {
        let Purpose::Sort { stable, unique, reverse } = self.purpose else { return None };
        let (mut rows, encoding, mark_bytes) = self.open(source).ok()?;
        let cut = self.begin(&mut rows, encoding).ok()?;
        rows.sample(cut).try_for_each(|row| self.convert(row, &mut Vec::new())).ok()?;
        self.check(cut.syntax).ok()?;
        let top_bytes = mark_bytes? + rows.offset();
        let end = self.form.as_ref()?.end;
        let parts = self.parts.clone();
        let columns = self.columns;
        let keying = Keying { cut, top_bytes, parts, columns, stable, unique, reverse, end, format };
        // Datasets are cut at line feeds.
        (keying.is_sound()
            && self.charset.unreadable.is_none()
            && self.likely_separator.is_none()
            && top_bytes <= READ_BYTES
            && cut.syntax != Syntax::Tabs
            && end != LineEnd::Cr)
            .then_some(keying)
    }

    /// Takes the notes about a dataset that nodes have converted.
    pub fn notes_of(&mut self, tally: Tally) -> Vec<String> {
        for (part, all) in self.parts.iter_mut().zip(tally.strays) {
            part.strays.iter_mut().for_each(|(count, _)| *count = all);
        }
        self.note_oddities();
        self.notes()
    }

    /// Reads an input, and passes its records to `emit`, many at once, until that returns `false`.
    ///
    /// # Errors
    /// If the input cannot be read, or not in one way only.
    pub fn read(
        &mut self,
        source: impl Read + Send,
        mut emit: impl FnMut(Vec<u8>) -> bool,
    ) -> Result<(), TableError> {
        let (mut rows, encoding, _) = self.open(source)?;
        if rows.ahead().is_empty() {
            return Ok(());
        }
        let cut = self.begin(&mut rows, encoding)?;
        let is_as_read = self.format() == Format::Lines && self.reading.is_plain() && cut.end != LineEnd::Cr;
        let mut records = Vec::with_capacity(2 * READ_BYTES);
        let needs_cells = self.purpose != Purpose::Rows || !self.by.is_empty();
        let mut is_noted = false;
        loop {
            if is_as_read && !self.needs_each_row(cut.syntax) && self.likely_separator.is_none() {
                records.extend_from_slice(rows.plain_lines(cut.end));
            }
            let row = if needs_cells { rows.next(cut) } else { rows.next_or_line(cut) };
            let Some(row) = row? else { break };
            if row.syntax != cut.syntax && !std::mem::replace(&mut is_noted, true) {
                self.notes.push(format!(
                    "line {}: a quote is not closed, so the line is a record without cells; if quotes are text, give \
                     `--as lines -t tab`",
                    row.line
                ));
            }
            if let Err(cause) = self.convert(row, &mut records) {
                if !matches!(cause, RowError::GuessedEncoding(_) | RowError::UnknownEncoding) {
                    self.note_unreadable();
                }
                return Err(TableError::RowInLine { line: row.line, cause });
            }
            if records.len() >= READ_BYTES / 2
                && !emit(std::mem::replace(&mut records, Vec::with_capacity(2 * READ_BYTES)))
            {
                return Ok(());
            }
        }
        emit(records);
        self.note_oddities();
        self.check(cut.syntax)
    }

    /// Whether a row needs a note with its line.
    pub(super) fn has_odd_row(&self) -> bool {
        self.charset.unreadable.is_some()
    }

    fn note_unreadable(&mut self) {
        if let Some(line) = self.charset.unreadable.take() {
            self.notes.push(format!(
                "line {line} is not UTF-8, and is read as bytes: --encoding names its encoding"
            ));
        }
    }

    fn note_oddities(&mut self) {
        self.note_unreadable();
        for (count, first) in self.parts.iter_mut().filter_map(|part| part.strays.take()) {
            self.notes.push(format!("what is not a number counts as the lowest: {first}, {count} in all"));
        }
        for part in &mut self.parts {
            if let Compare::Dates(notation) | Compare::JoinedDates(notation) = &mut part.compare {
                self.notes.extend(notation.notes());
            }
        }
    }

    fn check(&mut self, syntax: Syntax) -> Result<(), TableError> {
        let Some(separator) = syntax.of_table() else { return Ok(()) };
        self.parts.iter().try_for_each(|part| part.check(separator).map(|note| self.notes.extend(note)))
    }

    /// Takes what the user should know about the last input.
    pub fn notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Returns what turns the result into records of this format. If they `are_rows` of the input, they get its header,
    /// encoding and line ends.
    ///
    /// # Errors
    /// If no row had one of the fields.
    pub fn finish(self, are_rows: bool, format: Format) -> Result<Restorer, TableError> {
        let missing = self.parts.iter().find(|part| !part.is_seen && self.rows > 0);
        if let (Some(Part { key: Key::Fields { first, .. }, .. }), Some(form)) = (missing, &self.form) {
            return Err(TableError::NoField { number: *first, separator: form.syntax.separator() });
        }
        let form = self.form.clone().filter(|_| are_rows).unwrap_or_default();
        // Nodes write the format themselves, unless it could cut a row in two.
        let is_final = self.format() == self.reading.kind.format() && form.adds_nothing(self.purpose);
        let from = if is_final { format } else { self.format() };
        Ok(Restorer::new(self.purpose, &self.parts, form, (from, format)))
    }

    /// The rows of an input, its encoding, and the length of its byte order mark. That is `None` if the rows are not
    /// the input's own bytes.
    fn open<'a>(
        &mut self,
        source: impl Read + Send + 'a,
    ) -> Result<(Source<'a>, Encoding, Option<usize>), TableError> {
        let opened = if self.reading.kind == InputKind::Records {
            Source::new(Box::new(source)).map(|rows| (rows, Encoding::Plain, Some(0)))
        } else {
            Reader::with_encoding(source, self.reading.encoding).and_then(|text| {
                let encoding = text.encoding();
                let mark_bytes = text.mark_bytes();
                let rows = Source::new(Box::new(text))?;
                let is_table = self.reading.kind.is_table() || !self.named_tabs(&rows).is_empty();
                match (encoding == Encoding::Plain)
                    .then(|| self.charset.code_page(rows.lines_ahead(), is_table))
                {
                    Some(Some(page)) => {
                        let decoded = Box::new(TextDecoder::new(rows.into_rest(), page));
                        Ok((Source::new(decoded)?, Encoding::CodePage(page), None))
                    }
                    _ => Ok((rows, encoding, mark_bytes)),
                }
            })
        };
        Ok(opened?)
    }

    /// The columns that the user has named.
    fn named(&self) -> Vec<&str> {
        self.by.iter().filter(|by| by.key.is_none()).map(|by| by.text.as_str()).collect()
    }

    /// The first rows of an input of unknown kind, if columns are named and it may be a table with tabs.
    fn named_tabs<'a>(&self, rows: &'a Source<'_>) -> Vec<Row<'a>> {
        let may_be_table = self.reading.kind == InputKind::Unknown && !self.named().is_empty();
        if may_be_table { layout::with_tabs(rows) } else { Vec::new() }
    }

    /// Finds the form of an input, and reads what stands above its first row.
    fn begin(&mut self, rows: &mut Source<'_>, encoding: Encoding) -> Result<Cut, TableError> {
        let declared = layout::declared(rows.ahead()).filter(|_| self.reading.kind.is_table());
        self.note_encoding(rows, encoding);
        let mut syntax = self.syntax(rows, declared)?;
        if syntax == Syntax::Table(b'\t') && layout::quotes_are_text(rows) {
            self.notes
                .push("quotes are read as text, because each line has the same number of tabs".to_owned());
            syntax = Syntax::Tabs;
        }
        let is_table = syntax.is_table();
        let end = layout::line_end(rows, syntax);
        let is_exact = !is_table && matches!(self.purpose, Purpose::Lines | Purpose::Sort { .. });
        let cut = Cut { syntax, end: if end == LineEnd::Lf && !is_exact { LineEnd::CrLf } else { end } };
        let mut top = Vec::new();
        if declared.is_some() {
            top.extend(rows.next(cut)?.map(|row| row.bytes.to_vec()));
        }
        let (above, width) = self.find_header(rows, cut)?;
        let mut names = Vec::new();
        let was_ascii = !self.charset.exceeds_ascii;
        for _ in 0..above {
            let Some(row) = rows.next(cut)? else { break };
            names = row.cells().map(|name| name.to_vec()).collect();
            if is_table {
                self.charset.look_at(row);
            }
            // A ranking has a header only if the user asks for it.
            if self.reading.has_header() || self.purpose != Purpose::Rank {
                top.push(row.bytes.to_vec());
            }
        }
        if let Some(form) = &mut self.form {
            let same =
                |(one, other): (&Vec<u8>, &Vec<u8>)| layout::is_called(one, &String::from_utf8_lossy(other));
            if form.syntax.separator() != syntax.separator() {
                return Err(TableError::OtherSeparator);
            } else if names.len() != self.names.len() || !names.iter().zip(&self.names).all(same) {
                return Err(TableError::OtherHeader);
            } else if form.encoding != encoding && form.encoding != Encoding::Marked {
                let fits = was_ascii
                    && form.encoding == Encoding::Plain
                    && matches!(encoding, Encoding::CodePage(_));
                form.encoding = if fits { encoding } else { Encoding::Plain };
            }
            // Otherwise the rows get their bytes back.
            if !matches!(form.encoding, Encoding::CodePage(_)) && self.charset.refuse_guess().is_err() {
                return Err(TableError::OtherEncoding);
            }
        } else {
            self.parts = self.parts(&names, is_table, width).inspect_err(|_| self.note_unreadable())?;
            self.names = names;
            self.form = Some(Form { syntax, end, encoding, top });
        }
        self.columns = self.most_cells(rows, cut, above > 0);
        self.doubts_quotes = syntax == Syntax::Table(b'\t')
            && !self.reading.is_ragged
            && !rows.sample(cut).any(|row| layout::needs_quotes(row, self.columns));
        if is_table || self.makes_keys() {
            rows.sample(cut)
                .try_for_each(|row| self.parts.iter_mut().try_for_each(|part| part.look_at(row)))?;
        }
        if is_table {
            let sample: Vec<Row<'_>> = rows.sample(cut).collect();
            self.notes.extend(self.parts.iter_mut().flat_map(|part| part.learn_from_other_columns(&sample)));
            if self.makes_keys() {
                self.note_dates(&sample[..sample.len().min(SAMPLED_ROWS)]);
            }
        }
        Ok(cut)
    }

    /// The limit for the rows of a table. Without a header, a row with more cells matters only if it shifts a column.
    fn most_cells(&self, rows: &Source<'_>, cut: Cut, has_header: bool) -> Option<usize> {
        match has_header {
            _ if self.reading.is_ragged => None,
            true => Some(self.names.len()),
            false if self.parts.is_empty() || !cut.syntax.is_table() => None,
            false => layout::usual_cells(&Vec::from_iter(rows.sample(cut).take(SAMPLED_ROWS))),
        }
    }

    /// Says which code page is guessed, or might be that of lines whose characters count.
    fn note_encoding(&mut self, rows: &Source<'_>, encoding: Encoding) {
        let is_sort = matches!(self.purpose, Purpose::Lines | Purpose::Sort { .. });
        let are_characters = self.reading.kind == InputKind::Unknown
            && (self.reading.has_header() || !is_sort)
            && self.characters != Characters::OfAll;
        self.notes.extend(match (self.reading.encoding, encoding) {
            (None, Encoding::CodePage(page)) => {
                Some(format!("the encoding is guessed to be {}: --encoding names another", page.name()))
            }
            (None, Encoding::Plain) if are_characters => text::guess(rows.lines_ahead()).map(|page| {
                format!(
                    "this is not UTF-8, and is read as bytes: if it is text, try `--encoding {}`",
                    page.name()
                )
            }),
            _ => None,
        });
    }

    /// Names the columns of dates that are sorted as something else. Whole rows begin with their first column.
    fn note_dates(&mut self, sample: &[Row<'_>]) {
        let as_text =
            self.parts.iter().filter(|part| part.compare.is_text() || part.compare == Compare::General);
        for column in as_text.filter_map(Part::column).chain(self.parts.is_empty().then_some(0)) {
            if let Some(date) = layout::unsorted_date(sample, column) {
                let number = column + 1;
                let date = shown(&date);
                self.notes.push(format!(
                    "dates such as {date} are sorted as text: `--by {number}:d` sorts them by time"
                ));
            }
        }
    }

    fn syntax(&mut self, rows: &Source<'_>, declared: Option<u8>) -> Result<Syntax, TableError> {
        Ok(match (self.reading.kind, self.reading.separator.or(declared)) {
            (InputKind::Records, _) => Syntax::Records,
            (InputKind::Csv | InputKind::Tsv, Some(separator)) => Syntax::Table(separator),
            (InputKind::Tsv, None) => Syntax::Table(b'\t'),
            (InputKind::Csv, None) => match (self.separator(rows)?, &self.form) {
                (Some(separator), _) => Syntax::Table(separator),
                (None, Some(form)) => form.syntax,
                // One column, which may have decimal commas.
                (None, None) if memchr(b',', rows.ahead()).is_some() => Syntax::Table(b';'),
                (None, None) => Syntax::Table(b','),
            },
            (_, Some(separator)) => Syntax::Separated(separator),
            _ if self.named_tabs(rows).iter().any(|row| layout::has_names(*row, &self.named())) => {
                Syntax::Table(b'\t')
            }
            (InputKind::Unknown, None) => {
                self.likely_separator = layout::likely_separator(rows, self.reading.has_header());
                if (self.splits_lines && self.likely_separator.is_some()) || self.may_miss_cells(rows) {
                    return Err(TableError::AmbiguousKind);
                }
                Syntax::Lines
            }
            (InputKind::Lines, None) => Syntax::Lines,
        })
    }

    fn separator(&mut self, rows: &Source<'_>) -> Result<Option<u8>, TableError> {
        layout::separator(rows, self.reading.decimal).or_else(|other| {
            let other = char::from(other);
            if !self.reading.prefers_commas {
                return Err(TableError::AmbiguousSeparator(other));
            }
            self.notes.push(format!(
                "both `{other}` and `,` could separate the cells: it is read with commas, and -t names another separator"
            ));
            Ok(Some(b','))
        })
    }

    /// Whether lines look like a table whose cells are not the fields that were asked for.
    fn may_miss_cells(&self, rows: &Source<'_>) -> bool {
        self.by.iter().any(|by| match by.key {
            Some(Key::Fields { first, last }) => {
                let columns = first as usize - 1..last as usize;
                let differs =
                    |row: &Row<'_>| layout::differs_from_fields(*row, columns.clone(), !by.compare.is_text());
                self.likely_separator.is_some() || layout::with_tabs(rows).iter().any(differs)
            }
            None => self.likely_separator.is_some(),
            Some(_) => false,
        })
    }

    /// The number of rows up to and with the header, and that of columns.
    fn find_header(&mut self, rows: &Source<'_>, cut: Cut) -> Result<(usize, usize), TableError> {
        let sample: Vec<Row<'_>> = rows.sample(cut).take(SAMPLED_ROWS).collect();
        let has_header = self.reading.has_header();
        let width = layout::width(&sample);
        if !cut.syntax.is_table() {
            return Ok((usize::from(has_header), width));
        }
        let at = layout::header(&sample, &self.named());
        let is_named = !self.named().is_empty();
        let Some(&Row { line, bytes, .. }) = sample.get(at) else {
            return Ok((usize::from(has_header), width));
        };
        if self.reading.header.is_none() {
            return Err(TableError::AmbiguousHeader { line, row: shown(bytes) });
        } else if has_header && !is_named {
            if let Some(second) = layout::second_header(&sample, at) {
                self.notes.push(format!(
                    "line {line} is read as the header; if it is line {}, name one of its columns with --by",
                    sample[second].line
                ));
            } else if !sample[..at].iter().all(|row| row.is_empty()) {
                self.notes
                    .push(format!("line {line} is read as the header, and what is above it as a title"));
            }
        }
        Ok((if has_header { at + 1 } else { 0 }, width))
    }

    fn parts(&self, names: &[Vec<u8>], is_table: bool, width: usize) -> Result<Vec<Part>, TableError> {
        let mut all = self.by.clone();
        if self.purpose == Purpose::Rank && all.is_empty() {
            let last =
                u32::try_from(if names.is_empty() { width } else { names.len() }).unwrap_or(u32::MAX).max(1);
            all.push(By { compare: Compare::Numbers, ..By::of(Key::Fields { first: last, last }) });
        }
        for by in all.iter_mut().filter(|by| is_table && by.key == Some(Key::Whole)) {
            by.key = Some(Key::Fields { first: 1, last: if by.compare.is_text() { u32::MAX } else { 1 } });
        }
        all.iter().map(|by| Part::new(by, names, self.reading.decimal)).collect()
    }

    /// Whether plain lines can't pass without a look at each.
    fn needs_each_row(&self, syntax: Syntax) -> bool {
        self.parts.iter().any(|part| !part.is_seen)
            || (self.needs_characters(syntax) && self.reading.encoding.is_none())
    }

    fn needs_characters(&self, syntax: Syntax) -> bool {
        match self.characters {
            Characters::Unneeded => false,
            Characters::OfCells => syntax.is_table(),
            Characters::OfAll => syntax != Syntax::Records,
        }
    }

    /// Fails if a row may not be what it seems.
    fn check_shape(&self, row: Row<'_>) -> Result<(), RowError> {
        if let Some(separator) = self.likely_separator
            && (Row { syntax: Syntax::Table(separator), ..row }).has_open_quote()
        {
            return Err(RowError::Torn);
        }
        if self.doubts_quotes && layout::joins_rows(row, self.columns) {
            return Err(RowError::JoinedRows);
        }
        if let Some(separator) = row.syntax.of_table()
            && let Some(columns) = self.columns
            && memchr_iter(separator, row.bytes).count() >= columns
            && row.extent() > columns
        {
            return Err(RowError::TooManyCells(columns));
        }
        Ok(())
    }

    /// Appends the record of a row.
    pub(super) fn convert(&mut self, row: Row<'_>, out: &mut Vec<u8>) -> Result<(), RowError> {
        if row.is_empty() {
            return Ok(());
        }
        self.check_shape(row)?;
        if row.syntax.is_table() {
            self.charset.look_at(row);
        }
        self.rows += 1;
        let start = out.len();
        let format = self.format();
        if format == Format::Records {
            out.extend_from_slice(&[0; 4]);
        }
        if !self.write(row, out)? {
            out.truncate(start);
            return Ok(());
        }
        let content = start + if format == Format::Records { 4 } else { 0 };
        if self.needs_characters(row.syntax) && !out[content..].is_ascii() {
            self.charset.refuse_guess()?;
            self.charset.require_known(&out[content..])?;
        }
        if format == Format::Records {
            let length = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX);
            out[start..start + 4].copy_from_slice(&length.to_le_bytes());
        } else {
            out.push(b'\n');
        }
        if out.len() - start > MAX_RECORD_BYTES {
            return Err(RowError::TooLong);
        }
        Ok(())
    }

    /// Appends the content of a row's record; `false`: it gets none.
    pub(super) fn write(&mut self, row: Row<'_>, out: &mut Vec<u8>) -> Result<bool, RowError> {
        let mut is_kept = true;
        match self.purpose {
            Purpose::Rows | Purpose::Lines => {
                for part in self.parts.iter_mut().filter(|part| !part.is_seen) {
                    part.cells(row, |_, _, _| Ok(()))?;
                }
                out.extend_from_slice(row.bytes);
            }
            Purpose::Sort { stable, unique, reverse } => {
                for part in &mut self.parts {
                    part.write(row, out)?;
                }
                if stable || unique {
                    out.extend_from_slice(&if reverse { !self.rows } else { self.rows }.to_be_bytes());
                }
                match row.syntax.of_table() {
                    Some(separator) => key::pack(row.bytes, separator, out, &mut self.scratch),
                    None => out.extend_from_slice(row.bytes),
                }
            }
            Purpose::Cell => self.parts.iter_mut().try_for_each(|part| {
                part.cells(row, |_, _, cell| {
                    write_cell(cell, out);
                    Ok(())
                })
            })?,
            Purpose::Rank => {
                for part in &mut self.parts {
                    part.cells(row, |part, at, cell| {
                        is_kept = part
                            .number(row, (at, cell), |_| "")?
                            .map(|number| number.write_plain(out))
                            .is_ok();
                        Ok(())
                    })?;
                }
                out.push(b' ');
                out.extend_from_slice(row.bytes);
            }
            Purpose::Words => row.cells().for_each(|cell| out.extend(cell.iter().chain(b" "))),
        }
        Ok(is_kept)
    }
}

/// Appends a cell that will stand before a tab: in quotes, if it has a tab or a line end itself.
fn write_cell(cell: &[u8], out: &mut Vec<u8>) {
    if memchr3(b'\t', b'\n', b'\r', cell).is_none() {
        return out.extend_from_slice(cell);
    }
    out.push(b'"');
    out.extend(cell.iter().flat_map(|byte| std::iter::repeat_n(*byte, if *byte == b'"' { 2 } else { 1 })));
    out.push(b'"');
}
