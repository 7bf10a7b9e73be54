//! A disk that waits while another program holds a file, so that a virus scanner doesn't end a node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::disk::{Disk, File, Lock};
use roundtable_core::os::Patience;

/// Repeats the operations on names that a held file refuses. It never repeats a sync: a failed one may have lost data.
#[derive(Debug)]
pub(super) struct PatientDisk(pub(super) Arc<dyn Disk>);

impl Disk for PatientDisk {
    fn make_dir(&self, path: &Path) -> io::Result<()> {
        self.0.make_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.patience().retry(path, || self.0.list(path))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.patience().retry(path, || self.0.create(path))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.patience().retry(path, || self.0.open(path))
    }

    fn open_durable(&self, path: &Path) -> Option<Box<dyn File>> {
        self.0.open_durable(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.patience().retry(from, || self.0.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.patience().retry(path, || self.0.remove(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.patience().retry(path, || self.0.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Lock>>> {
        self.patience().retry(path, || self.0.lock(path))
    }

    fn patience(&self) -> Patience {
        self.0.patience()
    }
}
