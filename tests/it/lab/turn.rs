//! With strict limits, one lab test of this user runs at a time on this machine, whichever process runs it.

use std::cell::RefCell;
use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Weak};

/// A locked file. The labs of one test share it, or the second would wait for the first for ever.
pub(super) type Turn = Arc<File>;

/// Waits for this test's turn, if the lab is strict.
pub(super) fn turn() -> Option<Turn> {
    // One per user: a user cannot open another's file.
    let user = rustix::process::geteuid().as_raw();
    super::is_strict().then(|| lock(&std::env::temp_dir().join(format!("roundtable-lab-{user}.lock"))))
}

fn lock(path: &Path) -> Turn {
    thread_local!(static HELD: RefCell<Weak<File>> = const { RefCell::new(Weak::new()) });
    HELD.with_borrow(Weak::upgrade).unwrap_or_else(|| {
        let file = Arc::new(File::create(path).expect("a lock file"));
        file.lock().expect("a lock");
        HELD.set(Arc::downgrade(&file));
        file
    })
}

#[test]
fn a_turn_lasts_until_the_last_lab_of_its_test_ends() {
    let other = tempfile::NamedTempFile::new().unwrap();
    let (first, second) = (lock(other.path()), lock(other.path()));
    drop(first);
    assert!(other.as_file().try_lock().is_err());
    drop(second);
    other.as_file().lock().unwrap();
}
