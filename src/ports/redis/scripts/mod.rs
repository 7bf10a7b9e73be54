//! Scripts that clients send in Lua: `EVAL` and what belongs to it.
//!
//! **Problem.** Most libraries for locks, rate limits and caches are written as such scripts. Redis runs a script while
//! nothing else happens.
//!
//! **Method.** A script is a function of keys, like every other command, and a step of a
//! transaction. It runs over what was read, without changing anything. If it needs a key that was
//! not read, it waits while its connection reads the key, or many at once. What it has written is committed if
//! nothing that it depends on has changed; otherwise it runs again. So a script is atomic over all partitions, needs not
//! declare its keys, and only its effects are replicated.
//!
//! `lua` runs a script on one of the `threads`. Its commands, and the texts that the swarm stores, belong to `execution`.

#[cfg_attr(not(feature = "lua"), path = "no_lua.rs")]
mod lua;
#[cfg(test)]
#[cfg(feature = "lua")]
mod tests;
mod threads;

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use sha1::{Digest, Sha1};

use super::reply::Reply;
pub(super) use lua::{IS_BUILT_IN, Interpreter};
use roundtable_core::sync::lock;
use roundtable_state_machine::Database;
pub(super) use threads::{Interrupted, Threads};

/// Longest text of a script, in bytes.
pub(super) const MAX_SCRIPT_BYTES: usize = 1024 * 1024;
/// Scripts that a server remembers.
const MAX_KNOWN: usize = 1000;
/// Bytes of the scripts that a server remembers.
const MAX_KNOWN_BYTES: usize = 16 * 1024 * 1024;
/// Options of a script that allow what is always allowed here.
const NEEDLESS_OPTIONS: [&str; 4] = ["allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

/// The SHA-1 of a script's text, by which clients name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct ScriptHash([u8; 20]);

impl ScriptHash {
    pub(super) fn of(text: &[u8]) -> Self {
        Self(Sha1::digest(text).into())
    }

    /// Reads 40 hexadecimal digits.
    pub(super) fn read(digits: &[u8]) -> Option<Self> {
        HEXLOWER_PERMISSIVE.decode(digits).ok()?.try_into().ok().map(Self)
    }
}

impl fmt::Display for ScriptHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}

/// The text of a script.
#[derive(Debug)]
pub(super) struct Script {
    pub(super) hash: ScriptHash,
    pub(super) text: Vec<u8>,
    /// Length of a first line with options, which is not Lua.
    options: usize,
    pub(super) is_read_only: bool,
    /// The swarm has it.
    pub(super) is_kept: AtomicBool,
    /// The log has a warning that it exceeded a limit.
    pub(super) is_reported: AtomicBool,
}

impl Script {
    fn new(hash: ScriptHash, text: Vec<u8>) -> Result<Self, Reply> {
        if text.len() > MAX_SCRIPT_BYTES {
            return Err(Reply::error(format!("a script can have {MAX_SCRIPT_BYTES} bytes")));
        }
        let (options, is_read_only) = options(&text).map_err(Reply::error)?;
        Ok(Self { hash, text, options, is_read_only, is_kept: false.into(), is_reported: false.into() })
    }

    /// What Lua runs. It begins with a line end if there were options, so that its lines keep their numbers.
    #[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "there is no interpreter"))]
    fn lua(&self) -> &[u8] {
        &self.text[self.options..]
    }
}

/// Reads a first line such as `#!lua flags=no-writes`. Returns its length, and whether the script may not write.
fn options(text: &[u8]) -> Result<(usize, bool), String> {
    if !text.starts_with(b"#!") {
        return Ok((0, false));
    }
    let Some(end) = memchr::memchr(b'\n', text) else { return Err("Invalid script shebang".to_owned()) };
    let line = String::from_utf8_lossy(&text[..end]);
    let mut words = line.split_ascii_whitespace();
    let engine = words.next().unwrap_or_default();
    if engine != "#!lua" {
        return Err(format!("Unexpected engine in script shebang: {engine}"));
    }
    let mut is_read_only = false;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return Err(format!("Unknown lua shebang option: {word}"));
        };
        for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
            if flag == "no-writes" {
                is_read_only = true;
            } else if !NEEDLESS_OPTIONS.contains(&flag) {
                return Err(format!("Unexpected flag in script shebang: {flag}"));
            }
        }
    }
    Ok((end, is_read_only))
}

/// One execution of a script, as a step of a transaction.
#[derive(Debug)]
pub(super) struct Invocation {
    /// Where its commands begin.
    pub(super) database: Database,
    pub(super) hash: ScriptHash,
    /// Found before the transaction runs; empty: the script is unknown.
    pub(super) script: OnceLock<Arc<Script>>,
    /// The keys that it declares. It may use others, too.
    pub(super) keys: Vec<Vec<u8>>,
    #[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "there is no interpreter"))]
    pub(super) arguments: Vec<Vec<u8>>,
    pub(super) is_read_only: bool,
    /// Seeds the script's random numbers, so that a retry draws the same ones.
    #[cfg_attr(not(feature = "lua"), expect(dead_code, reason = "there is no interpreter"))]
    pub(super) seed: u64,
}

/// What `SCRIPT` does.
#[derive(Debug)]
pub(super) enum ScriptCommand {
    Load(Arc<Script>),
    Exist(Vec<Option<ScriptHash>>),
    Flush,
}

/// The answer for an unknown script. Clients recognise the first word, and send the text.
pub(super) fn no_script() -> Reply {
    Reply::Error("NOSCRIPT No matching script. Please use EVAL.".to_owned())
}

/// The scripts of a server, and the threads that run them.
#[derive(Debug, Default)]
pub(super) struct Scripts {
    /// Each with the number of its last use.
    known: Mutex<HashMap<ScriptHash, (Arc<Script>, u64)>>,
    uses: AtomicU64,
    pub(super) threads: Threads,
    /// Scripts in the swarm when this server last counted them, and those that it has added since.
    pub(super) stored: AtomicUsize,
    /// When it counts them again, in microseconds by the client's clock.
    pub(super) count_after: AtomicU64,
    /// When it tries again to add one, in microseconds by the client's clock.
    pub(super) add_after: AtomicU64,
}

impl Scripts {
    /// The script with this text, from now on known by its hash.
    pub(super) fn remember(&self, text: Vec<u8>) -> Result<Arc<Script>, Reply> {
        let hash = ScriptHash::of(&text);
        if let Some(known) = self.known(hash) {
            return Ok(known);
        }
        let script = Arc::new(Script::new(hash, text)?);
        let mut known = lock(&self.known);
        known.insert(hash, (Arc::clone(&script), self.uses.fetch_add(1, Ordering::Relaxed)));
        let mut bytes: usize = known.values().map(|(script, _)| script.text.len()).sum();
        while (known.len() > MAX_KNOWN || bytes > MAX_KNOWN_BYTES)
            && let Some((oldest, _)) = known.values().min_by_key(|(_, used)| *used).cloned()
        {
            bytes -= oldest.text.len();
            known.remove(&oldest.hash);
        }
        Ok(script)
    }

    pub(super) fn known(&self, hash: ScriptHash) -> Option<Arc<Script>> {
        lock(&self.known).get_mut(&hash).map(|(script, used)| {
            *used = self.uses.fetch_add(1, Ordering::Relaxed);
            Arc::clone(script)
        })
    }

    /// Forgets a text that doesn't compile.
    pub(super) fn forget(&self, hash: ScriptHash) {
        lock(&self.known).remove(&hash);
    }

    pub(super) fn forget_all(&self) {
        lock(&self.known).clear();
    }
}
