//! Where the runtime directory of a user is, however a process was started.
//!
//! **Problem.** A login session and systemd's user manager set `XDG_RUNTIME_DIR`; cron, `sudo -u` and a system service
//! don't. `sudo -E` and `su` pass on that of another user.
//!
//! **Method.** A node registers where released binaries look, and everybody reads all the usual directories. An
//! `XDG_RUNTIME_DIR` other than the system's stands alone: users set it to keep swarms apart.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::os::RuntimeDirs;

/// Where the system has the runtime directories of sessions.
const SESSIONS: &str = "/run/user";
/// The runtime directory of the package's service.
const OF_SERVICE: &str = "/run/roundtable";

impl RuntimeDirs {
    pub(crate) fn of_this_process() -> Self {
        let user = rustix::process::getuid().as_raw();
        let given = std::env::var_os("XDG_RUNTIME_DIR").filter(|path| !path.is_empty()).map(PathBuf::from);
        let is_foreign =
            |path: &Path| path.metadata().is_ok_and(|it| it.uid() != user && it.mode() & 0o022 == 0);
        Self::of(user, given.as_deref(), given.as_deref().is_some_and(is_foreign), &std::env::temp_dir())
    }

    /// `given` is `XDG_RUNTIME_DIR`; `is_foreign`: it belongs to another user.
    fn of(user: u32, given: Option<&Path>, is_foreign: bool, temporary: &Path) -> Self {
        let session = Path::new(SESSIONS).join(user.to_string());
        let in_session = session.join("roundtable");
        let name = format!("roundtable-{user}");
        let (own, mut others) = match given {
            Some(given) if given == session => (vec![in_session, temporary.join(&name)], Vec::new()),
            Some(given) if !is_foreign && given.parent() != session.parent() => {
                return Self::only(given.join("roundtable"));
            }
            // A released node may have registered in the directory of another user.
            _ => {
                let inherited = given.map(|given| given.join("roundtable"));
                (vec![temporary.join(&name)], inherited.into_iter().chain([in_session]).collect())
            }
        };
        // A service of root also registers below `/run`, for processes that have a `/tmp` of their own.
        others.extend([Path::new("/tmp").join(&name), Path::new("/run").join(name), OF_SERVICE.into()]);
        others.retain(|other| !own.contains(other));
        Self { own, others }
    }
}

/// Fails unless only this user can access the directory.
pub(crate) fn check_private(directory: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(directory)?;
    let mine = metadata.uid() == rustix::process::getuid().as_raw();
    if !metadata.is_dir() || !mine || metadata.mode() & 0o077 != 0 {
        let message = format!("{} must be a directory of yours with mode 0700", directory.display());
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, message));
    }
    Ok(())
}

/// Whether the system takes a file whose name begins with this word for a device.
pub(crate) fn is_device(_name: &str) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dirs(user: u32, given: Option<&str>, is_foreign: bool) -> RuntimeDirs {
        RuntimeDirs::of(user, given.map(Path::new), is_foreign, Path::new("/tmp"))
    }

    #[test]
    fn a_session_and_cron_register_as_released_binaries_and_read_each_other() {
        let (session, cron) = (dirs(7, Some("/run/user/7/"), false), dirs(7, None, false));
        assert_eq!(session.own[0], Path::new("/run/user/7/roundtable"));
        assert_eq!(cron.own, [Path::new("/tmp/roundtable-7")]);
        for reader in [&session, &cron] {
            for directory in [&session.own[0], &cron.own[0], Path::new(OF_SERVICE)] {
                assert_eq!(reader.all().filter(|known| *known == directory).count(), 1, "{reader:?}");
            }
        }
    }

    #[test]
    fn root_writes_nothing_into_the_directory_of_the_user_of_sudo() {
        for (given, is_foreign) in [("/run/user/7", true), ("/run/user/7", false), ("/home/ann/run", true)] {
            assert_eq!(dirs(0, Some(given), is_foreign).own, [Path::new("/tmp/roundtable-0")]);
        }
    }

    #[test]
    fn a_directory_that_the_user_chose_stands_alone() {
        assert_eq!(dirs(7, Some("/lab/a"), false), RuntimeDirs::only("/lab/a/roundtable".into()));
    }
}
