//! Waits for a file that another program holds.
//!
//! **Problem.** On Windows, a virus scanner, an indexer or a backup program opens each new file. Meanwhile the system may
//! refuse to open, rename or remove it, or to rename its directory. Nothing is wrong with the disk.
//!
//! **Method.** A refused operation has changed nothing, so it is repeated for a limited time. The rules of Windows are
//! compiled on every system, because the faulty disk of the tests plays them.

use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

/// Refusals after which a warning names the file: about a second.
const QUIET_RETRIES: u32 = 100;

/// Which errors mean that another program holds a file, and how long to wait for it.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// Error numbers of the system.
    pub held: &'static [i32],
    /// The time between two attempts.
    pub pause: Duration,
    /// Most repetitions of one operation.
    pub retries: u32,
}

impl Patience {
    /// For a system on which an open file hinders no other program.
    pub const NONE: Self = Self { held: &[], pause: Duration::ZERO, retries: 0 };

    /// For 30 s. Windows also says "access is denied" if rights are missing, so that error comes this late.
    pub const WINDOWS: Self = {
        const ACCESS_DENIED: i32 = 5;
        const SHARING_VIOLATION: i32 = 32;
        const LOCK_VIOLATION: i32 = 33;
        // A removed file may keep its name until it is closed.
        const DIR_NOT_EMPTY: i32 = 145;
        const USER_MAPPED_FILE: i32 = 1224;
        Self {
            held: &[ACCESS_DENIED, SHARING_VIOLATION, LOCK_VIOLATION, DIR_NOT_EMPTY, USER_MAPPED_FILE],
            pause: Duration::from_millis(10),
            retries: 3000,
        }
    };

    /// For a second at most, and without a warning: for a thread that has other work.
    #[must_use]
    pub const fn brief(self) -> Self {
        Self { retries: if self.retries < QUIET_RETRIES { self.retries } else { QUIET_RETRIES }, ..self }
    }

    /// Whether the operation may succeed once another program has closed the file.
    pub fn is_held(self, error: &io::Error) -> bool {
        error.raw_os_error().is_some_and(|code| self.held.contains(&code))
    }

    /// Runs an operation on `path`, and repeats it while the file is held. Blocks the thread meanwhile.
    pub fn retry<T>(self, path: &Path, mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        for retries in 0..self.retries {
            match operation() {
                Err(error) if self.is_held(&error) => {
                    if retries == QUIET_RETRIES {
                        warn(path, &error);
                    }
                    sleep(self.pause);
                }
                result => return result,
            }
        }
        operation()
    }
}

fn warn(path: &Path, error: &io::Error) {
    tracing::warn!(
        %error,
        path = %path.display(),
        "the disk waits for a file that another program holds, or that this user may not change. Exclude its directory \
         from virus scanners and backup programs, and check its rights."
    );
}
