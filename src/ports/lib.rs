//! The ports of Roundtable, a peer-to-peer key-value store and lock service: [`redis`] answers Redis clients, and
//! [`http`] serves keys, metrics and a live page.
//!
//! A port works through a client of the swarm. So this crate uses `roundtable-client` and `roundtable-core`, but no
//! node. What its documentation shows keeps compiling with every 0.1 release. What it hides is for the other crates of
//! Roundtable, and is not promised.

#![forbid(unsafe_code)]

pub mod http;
pub mod redis;
#[cfg(test)]
#[path = "../../tests/it/fixtures/skip.rs"]
mod skip;
pub mod tls;

#[cfg(test)]
#[test]
fn tokens_and_passwords_are_read_in_every_form() {
    let (file, digits) = (tempfile::NamedTempFile::new().unwrap(), "5a".repeat(32));
    for bytes in roundtable_core::text::testing::saved(&format!("{digits}\r\n")) {
        std::fs::write(&file, bytes).unwrap();
        http::Token::from_file(file.path()).unwrap();
        assert_eq!(redis::Password::from_file(file.path()).unwrap(), redis::Password::new(&digits));
    }
}
