//! The commands that users mean by the words of other tools.

use roundtable_core::os::HAS_SERVICE_AND_OFFERS;

const IN_BACKGROUND: &str = if HAS_SERVICE_AND_OFFERS {
    "`service install` (at each boot) or `up --background`"
} else {
    "`up --background`"
};

/// Words that users try before they know a command's name.
pub(crate) const MEANT: &[(&[&str], &str)] = &[
    (&["example", "tour", "try"], "`demo`"),
    (&["start", "server", "node"], "`up`"),
    (&["join"], "`up --join`"),
    (&["daemon", "systemd", "install", "enable"], IN_BACKGROUND),
    (&["redis"], "`up --redis` (in a node) or `serve --redis` (on an application's machine)"),
    (&["run"], "`up` (run a node) or `job run` (run a program)"),
    (&["down", "exit", "quit", "shutdown", "restart"], "`stop` or `leave`"),
    (&["kick", "ban", "evict"], "`expel` (a node) or `revoke` (a ticket)"),
    (&["forget", "decommission"], "`leave` (a node that runs) or `remove` (one that does not)"),
    (&["rotate", "password"], "`secret rotate`"),
    (&["user", "acl", "auth", "token", "grant", "tickets"], "`ticket --rights` or `ticket --list`"),
    (&["split", "reshard", "repartition", "scale"], "`grow`"),
    (&["logout"], "`login --forget`"),
    (&["swarms", "context", "switch", "use"], "`login` (list the swarms) or `login --use` (switch)"),
    (&["set", "write", "store", "add"], "`put`"),
    (&["cas", "swap"], "`put --if-version`"),
    (&["read", "cat", "show"], "`get`"),
    (&["delete", "rm", "unset"], "`del`"),
    (&["touch"], "`expire`"),
    (&["list", "ls", "keys", "find"], "`scan`"),
    (&["listen", "wait"], "`watch` (keys) or `subscribe` (channels)"),
    (&["data", "file", "upload", "download"], "`dataset`"),
    (&["nodes", "peers", "cluster"], "`members`"),
    (&["info", "health", "stats"], "`status`"),
    (&["ui", "web", "http", "metrics", "page", "browser"], "`dashboard` or `up --http`"),
    (&["check", "diagnose"], "`doctor`"),
    (&["completion", "complete"], "`completions`"),
    (&["dump", "save"], "`backup` or `export`"),
    (&["transaction", "multi", "batch"], "`txn`"),
    (&["load"], "`restore` or `import`"),
];

/// The command, in backticks, that users mean by a word that is none. It may be a choice of several.
pub(crate) fn meant(word: &str) -> Option<&'static str> {
    MEANT.iter().find(|(words, _)| words.contains(&word)).map(|(_, meant)| *meant)
}
