//! The patterns of `KEYS`, `SCAN ... MATCH` and `PSUBSCRIBE`.

use super::reply::Reply;
use crate::channels::glob::MAX_PATTERN_BYTES;
pub(super) use crate::channels::glob::{literal_prefix, matches};

/// Refuses a pattern that is too long.
pub(super) fn checked(pattern: Vec<u8>) -> Result<Vec<u8>, Reply> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(Reply::error(format!("the pattern is longer than {MAX_PATTERN_BYTES} bytes")));
    }
    Ok(pattern)
}
