//! The requests of applications, as their Redis libraries send them.

use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _};
use serde::Serialize;

use crate::load::{KEYS, VALUE_BYTES, key_name};
use crate::resp::command;

/// How many clients each application has, in turn.
const CLIENTS: [usize; 2] = [1, 30];
/// Size of a cached page.
pub(crate) const PAGE_BYTES: usize = 200_000;
/// Every key lives longer than a measurement.
const SECONDS: &[u8] = b"600";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Application {
    /// Counts a user's requests.
    RateLimit,
    /// Reads a session, and then writes a field of it.
    Sessions,
    /// Keeps the last 100 events of a room.
    CappedList,
    /// Reads a page, or one time in ten writes it.
    PageCache,
}

/// Each application with each number of clients.
pub(crate) fn loads() -> impl Iterator<Item = (Application, usize)> {
    use Application::{CappedList, PageCache, RateLimit, Sessions};
    [RateLimit, Sessions, CappedList, PageCache]
        .into_iter()
        .flat_map(|it| CLIENTS.map(|clients| (it, clients)))
}

/// Commands on one key that are sent together.
#[derive(Debug)]
pub(crate) struct Pipeline {
    pub(crate) encoded: Vec<u8>,
    pub(crate) commands: usize,
    pub(crate) writes: bool,
}

impl Pipeline {
    fn of(commands: &[&[&[u8]]], writes: bool) -> Self {
        let mut encoded = Vec::new();
        for words in commands {
            command(&mut encoded, words);
        }
        Self { encoded, commands: commands.len(), writes }
    }
}

impl Application {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::RateLimit => "rate limit",
            Self::Sessions => "sessions",
            Self::CappedList => "capped list",
            Self::PageCache => "page cache",
        }
    }

    /// The number of its keys.
    pub(crate) fn keys(self) -> usize {
        match self {
            Self::RateLimit | Self::Sessions => KEYS,
            Self::CappedList | Self::PageCache => 100,
        }
    }

    /// The key with this number. Pages are written beforehand, under the usual names.
    pub(crate) fn key(self, number: usize) -> String {
        if self == Self::PageCache { key_name(number) } else { format!("{self:?}/{number}") }
    }

    /// The pipelines of one request. Each is sent when the one before has its replies.
    pub(crate) fn request(self, key: &str, rng: &mut StdRng) -> Vec<Pipeline> {
        let key = key.as_bytes();
        let expire: &[&[u8]] = &[b"EXPIRE", key, SECONDS];
        let writes_page = self == Self::PageCache && rng.random_ratio(1, 10);
        let mut value = vec![0; if writes_page { PAGE_BYTES } else { VALUE_BYTES }];
        rng.fill_bytes(&mut value);
        match self {
            Self::RateLimit => vec![Pipeline::of(&[&[b"INCR", key], expire], true)],
            Self::Sessions => vec![
                Pipeline::of(&[&[b"HGETALL", key]], false),
                Pipeline::of(&[&[b"HSET", key, b"cart", &value], expire], true),
            ],
            Self::CappedList => {
                vec![Pipeline::of(&[&[b"LPUSH", key, &value], &[b"LTRIM", key, b"0", b"99"], expire], true)]
            }
            Self::PageCache if writes_page => {
                vec![Pipeline::of(&[&[b"SET", key, &value, b"EX", SECONDS]], true)]
            }
            Self::PageCache => vec![Pipeline::of(&[&[b"GET", key]], false)],
        }
    }
}
