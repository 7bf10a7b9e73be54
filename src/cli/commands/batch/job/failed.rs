//! The records that failed in a job that keeps going: a list for people, and a file that can be the next input.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use crate::commands::batch::location::{Input, Location};
use crate::local::signals::interruptible;
use crate::local::user_file::{MAX_NAME_BYTES, Readers, UserFile, hidden_beside};
use crate::output::exit::{Code, Failure};
use crate::output::render::{note, visible};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::{FailedRecord, JobSummary};
use roundtable_compute::table::Converter;
use roundtable_core::dataset::Format;
use roundtable_core::text::Encoder;

/// Suffix of the copy of an input that the failed records replace.
const INPUT_COPY: &str = ".roundtable.previous";

/// How the input was written.
pub(super) struct InputForm<'a> {
    /// Its file, whose ending tells a table from text.
    pub(super) file: Option<&'a Path>,
    pub(super) format: Format,
    /// Knows its header, encoding and line ends.
    pub(super) converter: Option<Converter>,
}

/// Names each failed record with its error.
pub(super) fn list(summary: &JobSummary) {
    for failed in &summary.failed {
        note(&format!("failed: {}", visible(failed.to_string().as_bytes())));
    }
}

/// Where the output goes. One that lacks records never replaces the input, which a retry needs: it gets a new file.
pub(super) async fn output(
    to: &Location,
    inputs: &[Input],
    is_incomplete: bool,
) -> Result<Location, Failure> {
    let Some(file) = to.replaced(inputs).filter(|_| is_incomplete) else { return Ok(to.clone()) };
    let spare = file.with_file_name(new_name("incomplete", '-', file.file_name().unwrap_or_default()));
    // The input may be private.
    UserFile::save(&spare, Readers::Owner, b"").await?;
    note(&format!(
        "some records failed, so the input stays as it is: the output goes into {}",
        spare.display()
    ));
    Ok(Location::File(spare))
}

/// A random name for a file. It has as much of the end of `rest` as fits, since the ending tells the format.
fn new_name(kind: &str, separator: char, rest: &OsStr) -> String {
    let start = format!("{kind}-{:08x}{separator}", rand::random::<u32>());
    let rest = rest.to_string_lossy();
    let excess = (start.len() + rest.len()).saturating_sub(MAX_NAME_BYTES);
    start + &rest[rest.ceil_char_boundary(excess)..]
}

/// Copies an input that is about to be replaced. A loop of retries leaves one copy: that of its last round.
async fn copy_input(file: &Path) -> Result<(), Failure> {
    let path = hidden_beside(file, INPUT_COPY);
    // The input may be private.
    let mut input = tokio::fs::File::open(file).await?;
    let mut copy = UserFile::create(&path, Readers::Owner).await?;
    interruptible(tokio::io::copy(&mut input, &mut copy.file))
        .await?
        .map_err(|error| copy.failure(&error))?;
    copy.finish().await?;
    note(&format!("the failed records replace the input; a copy of it is in {}", path.display()));
    Ok(())
}

/// Saves the failed records; by default in a new file, if there are any.
///
/// # Errors
/// If a record has failed, or the file cannot be written.
pub(super) async fn save(
    summary: &JobSummary,
    file: Option<&Path>,
    inputs: &[Input],
    form: InputForm<'_>,
) -> Result<(), Failure> {
    let unnamed = || PathBuf::from(new_name("failed", '.', form.ending()));
    let Some(file) = file.map(PathBuf::from).or_else(|| (!summary.failed.is_empty()).then(unnamed)) else {
        return Ok(());
    };
    let replaces_input = file.is_file() && inputs.iter().any(|input| input.is_at(&file));
    let saved = async {
        if replaces_input && summary.input_records > 0 {
            copy_input(&file).await?;
        }
        let bytes = form.encode(&summary.failed, file.extension().is_some_and(|ending| ending == "gz"))?;
        UserFile::save(&file, Readers::AsBefore, &bytes).await
    };
    let where_listed = match saved.await {
        Ok(()) if summary.failed.is_empty() => return Ok(()),
        Ok(()) => {
            let resume = if summary.is_command && !replaces_input { "--resume, or " } else { "" };
            format!(
                "to run them again, give {resume}another output and --input {}",
                Path::new(".").join(&file).display()
            )
        }
        Err(failure) => format!("their list was not saved: {}", failure.message),
    };
    let failed = units::count(summary.failed.len() as u64);
    let all = counted(summary.input_records, "record");
    let code = if summary.failed.is_empty() { Code::Failed } else { Code::RecordsFailed };
    Err(Failure::new(
        code,
        format!("{failed} of {all} failed, and the output has the others; {where_listed}"),
    )
    .partly())
}

impl InputForm<'_> {
    /// The ending of a file that is read as the input was, without compression.
    fn ending(&self) -> &OsStr {
        let unpacked = self.file.and_then(|file| match file.extension() {
            Some(ending) if ending.eq_ignore_ascii_case("gz") => file.file_stem().map(Path::new),
            _ => Some(file),
        });
        unpacked.and_then(Path::extension).unwrap_or("txt".as_ref())
    }

    fn encode(self, failed: &[FailedRecord], is_packed: bool) -> Result<Vec<u8>, Failure> {
        let restorer = self.converter.map(|converter| converter.finish(true, self.format));
        let mut restorer = restorer.transpose().map_err(|error| Failure::other(error.to_string()))?;
        let (mut text, encoding) =
            restorer.as_ref().map_or_default(|restorer| (restorer.top(), restorer.encoding()));
        for FailedRecord { record, .. } in failed {
            if restorer.as_mut().and_then(|restorer| restorer.record(record, &mut text)).is_none() {
                self.format.append(&mut text, record);
            }
        }
        let mut encoder = Encoder::new(encoding, is_packed);
        Ok([encoder.encode(&text)?.into_owned(), encoder.finish()?].concat())
    }
}

#[cfg(test)]
#[test]
fn the_failed_rows_of_a_table_are_a_table() {
    for (file, ending) in [("a.csv", "csv"), ("x/a.1.tsv.gz", "tsv"), ("a.gz", "txt"), ("x.y/a", "txt")] {
        let form = InputForm { file: Some(Path::new(file)), format: Format::Lines, converter: None };
        assert_eq!(form.ending(), ending);
    }
}
