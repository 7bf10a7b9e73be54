//! `watch --output`: the file that a watch keeps current.
//!
//! A hidden file next to it records which dataset it is, so that a restart of the watch downloads nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde_json::json;

use crate::local::user_file::{Readers, UserFile, hidden_beside, is_stdout, is_stream};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_core::id::{DatasetId, Version};

/// Suffix of the record's name.
const RECORD: &str = ".roundtable.dataset";

/// The file of a watch.
#[derive(Debug)]
pub(super) struct KeptFile {
    path: PathBuf,
    /// Where to report each version. `None`: the output belongs to a command.
    output: Option<Output>,
}

impl KeptFile {
    /// Fails unless the file can be replaced.
    pub(super) fn new(path: &Path, output: Option<Output>) -> Result<Self, Failure> {
        if path == "-" || is_stdout(path) || is_stream(path) && !path.is_dir() {
            return Err(Failure::new(Code::Usage, "nothing was done: --output needs an ordinary file"));
        }
        UserFile::check_for(path, Readers::AsBefore)?;
        Ok(Self { path: path.into(), output })
    }

    /// Begins the next content.
    pub(super) async fn begin(&self) -> Result<UserFile, Failure> {
        UserFile::create(&self.path, Readers::AsBefore).await
    }

    /// Whether the file is this dataset, and has not changed since it was written.
    pub(super) fn holds(&self, id: DatasetId) -> bool {
        let saved = fs::read_to_string(hidden_beside(&self.path, RECORD));
        saved.is_ok_and(|saved| self.record(id).is_ok_and(|present| present == saved))
    }

    /// Records that the file is this dataset.
    pub(super) fn note_dataset(&self, id: DatasetId) {
        let path = hidden_beside(&self.path, RECORD);
        if let Err(error) = self.record(id).and_then(|record| fs::write(&path, record)) {
            note(&format!(
                "roundtable: {}: {error}, so the next start downloads the dataset again",
                path.display()
            ));
        }
    }

    fn record(&self, id: DatasetId) -> io::Result<String> {
        let file = self.path.metadata()?;
        let modified = file.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(format!("{id} {} {}\n", file.len(), modified.as_nanos()))
    }

    pub(super) fn report(&self, version: Version) {
        let Some(output) = self.output else { return };
        let file = self.path.display().to_string();
        // The file stays current even if nobody reads these lines.
        drop(output.answer(
            || format!("version {version} is in {file}"),
            || json!({"file": file, "version": version.0}),
        ));
    }

    /// Says that the key or dataset is missing.
    pub(super) fn report_missing(&self, name: &str) {
        note(&format!("roundtable: {name} doesn't exist, so {} stays as it is", self.path.display()));
    }
}
