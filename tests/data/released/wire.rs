//! Prints requests, responses, messages and log entries as a released commit encodes them. It is built as an example of
//! that commit's crate `roundtable-protocol`: see `../README.md`.
//!
//! It begins with the values of an earlier record, whose path is its argument. It decodes mutated bytes, and keeps each
//! value that has a name in a new place. So it needs no list of the variants.

use std::collections::BTreeSet;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use roundtable_gossip::identity::{Gossip, WireHeader, WireMember};
use roundtable_core::level::Level;
use roundtable_wire::raft::ConfigStep;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::{Command, Kind};
use roundtable_wire::{LeaderPenalty, Message, Request, Response, encode};
use serde::Serialize;

/// The encoding of a value, the names in it, and its level if it has one.
type Found = (Vec<u8>, Vec<String>, Option<Level>);

/// As in `src/wire/recorded.rs`.
fn names(value: &impl Serialize) -> Vec<String> {
    let mut json = Vec::new();
    let _ = serde_json::to_writer(&mut json, value);
    let is_name = |word: &&str| {
        word.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_') && word.contains(|it| ('b'..='z').contains(&it))
    };
    String::from_utf8_lossy(&json).split('"').filter(is_name).map(str::to_owned).collect()
}

/// A beginning of one of the values, a small number that may select another variant, and noise.
fn mutated(found: &[Vec<u8>], rng: &mut SmallRng) -> Vec<u8> {
    let mut bytes = found[rng.random_range(0..found.len())].clone();
    bytes.truncate(rng.random_range(0..=bytes.len()));
    let (highest, usual) = ([8, 60][rng.random_range(0..2)], rng.random_range(0..2));
    bytes.push(rng.random_range(0..=highest));
    let noise: [u8; 256] = rng.random();
    bytes.extend(noise.map(|random| if random < 6 { b'a' } else if random < 48 { random % 3 } else { usual }));
    bytes
}

fn search(kind: &str, attempts: usize, read: fn(&[u8]) -> Option<Found>) {
    let earlier = std::fs::read_to_string(std::env::args_os().nth(1).expect("an earlier record")).unwrap();
    let earlier = earlier.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(' ')?.split(' ').nth(1));
    let mut earlier: Vec<_> = earlier.map(|hex| data_encoding::HEXLOWER.decode(hex.as_bytes()).unwrap()).collect();
    let mut rng = SmallRng::seed_from_u64(0);
    let (mut found, mut seen) = (vec![Vec::new()], BTreeSet::new());
    for _ in 0..earlier.len() + attempts {
        let bytes = earlier.pop().unwrap_or_else(|| mutated(&found, &mut rng));
        let Some((bytes, names, level)) = read(&bytes) else { continue };
        let is_field = |name: &&String| name.starts_with(char::is_lowercase);
        let place = |at: usize| (level, names[..at].iter().rfind(is_field).cloned(), names[at].clone());
        if level <= Some(Level::LATEST) && (0..names.len()).filter(|at| seen.insert(place(*at))).count() > 0 {
            found.push(bytes);
        }
    }
    // The shortest values that have each name, also in each variant of the outer types.
    found.sort_by_key(Vec::len);
    let (mut seen, mut lines) = (BTreeSet::new(), BTreeSet::new());
    for (bytes, names, level) in found.iter().filter_map(|bytes| read(bytes)) {
        let outer = if names.first().is_some_and(|name| name == "Node") { 2 } else { 1 }.min(names.len());
        let places = names.iter().map(|name| (level, names[..outer].to_vec(), name.clone()));
        if places.filter(|place| seen.insert(place.clone())).count() > 0 {
            let level = level.map_or("-".to_owned(), |level| level.to_string());
            lines.insert((names.join(" "), format!("{kind} {level} {}", data_encoding::HEXLOWER.encode(&bytes))));
        }
    }
    for (names, value) in lines {
        println!("{value} {names}");
    }
}

macro_rules! record {
    ($kind:literal, $attempts:literal, $type:ty, $level:expr) => {
        search($kind, $attempts, |bytes| {
            let config = bincode::config::standard().with_limit::<100_000>();
            let (value, _): ($type, _) = bincode::serde::borrow_decode_from_slice(bytes, config).ok()?;
            let level: fn(&$type) -> Option<Level> = $level;
            Some((encode(&value), names(&value), level(&value)))
        })
    };
}

fn main() {
    record!("action", 100_000, (Kind, Action<'_>), |_| None);
    record!("config", 10_000, ConfigStep, |_| None);
    record!("entry", 500_000, Command, |command| Some(command.operation.level()));
    record!("gossip", 50_000, Gossip, |_| None);
    record!("gossip-header", 50_000, WireHeader, |_| None);
    record!("gossip-member", 10_000, WireMember, |_| None);
    record!("handicap", 100, LeaderPenalty, |_| None);
    record!("message", 500_000, Message, |message| Some(message.level()));
    record!("request", 4_000_000, Request, |request| Some(request.level()));
    record!("response", 4_000_000, Response, |_| None);
}
