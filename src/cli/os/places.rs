//! Paths that commands know by name. On Windows, only that of standard output has a meaning.

/// Standard output and standard input, as files.
pub(crate) const STDOUT: &str = "/dev/stdout";
pub(crate) const STDIN: &str = "/dev/stdin";
/// Where systemd looks for the units of the machine's administrator.
pub(crate) const SYSTEM_UNITS: &str = "/etc/systemd/system";
/// The parent of the runtime directories of services, and that of those of users.
pub(crate) const RUN: &str = "/run";
pub(crate) const RUN_OF_USERS: &str = "/run/user";
/// The directory of the package's service.
pub(crate) const OF_PACKAGE: &str = "/var/lib/roundtable-service";
