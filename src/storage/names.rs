//! Recognises the files that a node creates. It deletes no others, since a user may keep files in the same directories.

use super::dir::TEMP_SUFFIX;
use super::end::END_FILE;
use super::reader::STATE_SUFFIX;
use super::segment::segment_number;
use super::writer::{LOG_FILE, RECYCLED_FILE};
use roundtable_core::data_dir::{FORMAT_FILE, IDENTITY_FILE, SWARM_FILE};
use roundtable_core::id::SwarmId;

/// The files of a data directory that are written as `NAME.tmp` first. If a name is missing here, what a crash leaves of
/// that file stays until it is next written.
const REPLACED_FILES: [&str; 18] = [
    FORMAT_FILE,
    IDENTITY_FILE,
    SWARM_FILE,
    "announce",
    "before-recovery",
    "growth",
    "hosts",
    "left",
    "lineage",
    "notes",
    "past",
    "policy",
    "restore",
    "runtime",
    "saved-labels",
    "start",
    "twin",
    "weightless",
];

/// Whether a name in a data directory is that of a file that a node has not finished.
pub(super) fn is_unfinished(name: &str) -> bool {
    name.strip_suffix(TEMP_SUFFIX).is_some_and(|name| REPLACED_FILES.contains(&name))
}

/// The swarm whose directory has this name.
pub(super) fn swarm_of(name: &str) -> Option<SwarmId> {
    name.parse().ok().filter(|swarm: &SwarmId| swarm.to_string() == name)
}

/// Whether a node creates a file of this name in the directory of a swarm.
pub(super) fn is_of_swarm(name: &str) -> bool {
    [LOG_FILE, END_FILE, RECYCLED_FILE, IDENTITY_FILE, SWARM_FILE].contains(&name)
        || segment_number(name).is_some()
        || is_snapshot(name)
        || is_unfinished_of_swarm(name)
}

/// As [`is_unfinished`], in the directory of a swarm.
pub(super) fn is_unfinished_of_swarm(name: &str) -> bool {
    name.strip_suffix(TEMP_SUFFIX)
        .is_some_and(|name| [LOG_FILE, END_FILE].contains(&name) || is_snapshot(name))
}

/// Whether a name has the form `PARTITION-REPLICA-INDEX-SEQUENCE.state`.
pub(super) fn is_snapshot(name: &str) -> bool {
    let is_number = |part: &str| part.parse::<u64>().is_ok_and(|number| number.to_string() == part);
    name.strip_suffix(STATE_SUFFIX).is_some_and(|name| name.split('-').map(is_number).eq([true; 4]))
}
