//! Who may use the swarm over HTTP.
//!
//! **Problem.** A browser lets any web page send requests to this machine, also to its loopback interface. With a name
//! that resolves to 127.0.0.1 such a page can even read the answers.
//!
//! **Method.** Every request needs a bearer token, which no other page knows and no browser sends by itself. A request
//! from another page (`Origin`) or by an unknown name (`Host`) is refused even with the token.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::Path;

use hyper::header::{AUTHORIZATION, HOST, HeaderMap, HeaderName, ORIGIN};
use rand::RngExt;

use crate::tls::Certificate;

/// Shortest token in a file, in bytes.
const MIN_TOKEN_BYTES: usize = 16;
/// Longest file with a token, in bytes.
const MAX_TOKEN_FILE_BYTES: usize = 64 * 1024;
/// Length of a random token, in letters and digits: more than 160 bits.
const RANDOM_TOKEN_LENGTH: usize = 28;

/// The token that each request must bear.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(String);

impl Token {
    /// A token that nobody can guess.
    pub fn random() -> Self {
        let letters = rand::rng().sample_iter(rand::distr::Alphanumeric);
        Self(letters.take(RANDOM_TOKEN_LENGTH).map(char::from).collect())
    }

    /// Reads a token from a file, without the spaces, quotes and line ends around it.
    ///
    /// # Errors
    /// If the file cannot be read, or if its text is too short or not only letters, digits, `-`, `_` and `.`.
    pub fn from_file(file: &Path) -> io::Result<Self> {
        let text = roundtable_core::text::from_file(file, MAX_TOKEN_FILE_BYTES)?;
        let text = text.trim().trim_matches(['"', '\'']);
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if text.len() < MIN_TOKEN_BYTES || !text.bytes().all(fits) {
            let why = format!(
                "a token has at least {MIN_TOKEN_BYTES} letters and digits (`openssl rand -hex 20` makes one)"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        Ok(Self(text.to_owned()))
    }

    /// The token itself.
    pub(super) fn text(&self) -> &str {
        &self.0
    }

    /// Compares in a time that does not depend on the first difference.
    pub(super) fn is(&self, other: &[u8]) -> bool {
        let differences = self.0.bytes().zip(other).fold(0, |sum, (one, other)| sum | (one ^ other));
        self.0.len() == other.len() && differences == 0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// Who may use a server.
#[derive(Debug, Clone)]
pub struct Access {
    /// What each request must bear.
    pub token: Token,
    /// Names by which clients may address the server, beside `localhost` and addresses.
    pub hosts: Vec<String>,
}

impl Default for Access {
    /// A random token, and no names.
    fn default() -> Self {
        Self { token: Token::random(), hosts: Vec::new() }
    }
}

/// Why a request is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denied {
    #[error("the Host is neither an address nor `localhost`: allow it with --http-host")]
    Host,
    #[error("the request comes from another web page")]
    Origin,
    #[error(
        "this needs the token: send the header `Authorization: Bearer TOKEN`; it is in the link that `roundtable` printed or saved"
    )]
    Token,
    #[error(
        "this ticket is not valid: it is revoked, or not a client's, or the swarm was restored without --tickets; get a new one"
    )]
    Ticket,
    #[error(
        "this code is used up, has expired, or is for another account: open the link that `roundtable` printed or saved"
    )]
    Code,
}

impl Access {
    /// Checks the headers of a request. The names of the port's certificate are known, too.
    pub(super) fn check(&self, headers: &HeaderMap, certificate: Option<&Certificate>) -> Result<(), Denied> {
        let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let authority = text(HOST).unwrap_or_default();
        let host = host(authority);
        if !self.is_known(host) && !certificate.is_some_and(|certificate| certificate.is_for(host)) {
            return Err(Denied::Host);
        }
        let is_ours = |origin: &str| {
            let rest = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
            rest.is_some_and(|rest| rest.eq_ignore_ascii_case(authority))
        };
        if text(ORIGIN).is_some_and(|origin| !is_ours(origin)) {
            return Err(Denied::Origin);
        }
        if given_token(headers).is_some_and(|token| self.token.is(token)) {
            Ok(())
        } else {
            Err(Denied::Token)
        }
    }

    /// An address cannot be made to resolve to this machine, so only names are dangerous.
    fn is_known(&self, host: &str) -> bool {
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host.eq_ignore_ascii_case("localhost")
            || self.hosts.iter().any(|known| known.eq_ignore_ascii_case(host))
    }
}

/// The token of a request.
pub(super) fn given_token(headers: &HeaderMap) -> Option<&[u8]> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.as_bytes().split_at_checked(7)?;
    scheme.eq_ignore_ascii_case(b"bearer ").then_some(token)
}

/// The host of `host:port`.
fn host(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(headers: &[(HeaderName, &str)]) -> Result<(), Denied> {
        let access = Access { token: Token("t".repeat(20)), hosts: vec!["node-1.example".to_owned()] };
        let headers = headers.iter().map(|(name, value)| (name.clone(), value.parse().unwrap()));
        access.check(&headers.collect(), None)
    }

    const TOKEN: (HeaderName, &str) = (AUTHORIZATION, "Bearer tttttttttttttttttttt");

    #[test]
    fn a_request_needs_the_whole_token() {
        assert_eq!(check(&[(HOST, "127.0.0.1:7480"), TOKEN]), Ok(()));
        for wrong in
            ["Bearer ttt", "Bearer tttttttttttttttttttt1", "Basic tttttttttttttttttttt", "", "Bearer"]
        {
            assert_eq!(check(&[(HOST, "127.0.0.1"), (AUTHORIZATION, wrong)]), Err(Denied::Token), "{wrong}");
        }
        assert_eq!(check(&[(HOST, "127.0.0.1")]), Err(Denied::Token));
    }

    #[test]
    fn a_name_that_others_could_resolve_to_this_machine_is_refused() {
        for known in ["localhost:1", "LOCALHOST", "[::1]:7480", "10.0.0.5", "node-1.example:80"] {
            assert_eq!(check(&[(HOST, known), TOKEN]), Ok(()), "{known}");
        }
        for unknown in ["evil.example:7480", "127.0.0.1.evil.example", "", "localhost.evil.example:1"] {
            assert_eq!(check(&[(HOST, unknown), TOKEN]), Err(Denied::Host), "{unknown}");
        }
        assert_eq!(check(&[TOKEN]), Err(Denied::Host));
    }

    #[test]
    fn a_page_of_another_origin_is_refused() {
        let from = |origin| check(&[(HOST, "127.0.0.1:7480"), (ORIGIN, origin), TOKEN]);
        assert_eq!(from("http://127.0.0.1:7480"), Ok(()));
        for other in ["http://127.0.0.1:8000", "http://evil.example", "null", "file://127.0.0.1:7480"] {
            assert_eq!(from(other), Err(Denied::Origin), "{other}");
        }
    }

    #[test]
    fn the_token_is_not_logged() {
        let token = Token::random();
        let link = super::super::link("http", "127.0.0.1:7480".parse().unwrap(), &token);
        assert!(link.0.ends_with(token.text()));
        for shown in [format!("{token:?}"), format!("{link:?}")] {
            assert!(!shown.contains(token.text()), "{shown}");
        }
    }

    #[test]
    fn a_token_in_a_file_must_be_hard_to_guess() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("token");
        let read = |text: &str| {
            std::fs::write(&file, text).unwrap();
            Token::from_file(&file)
        };
        assert_eq!(read("0123456789abcdef\n").unwrap().text(), "0123456789abcdef");
        assert!(read("secret\n").is_err());
        assert!(read("two words of some length").is_err());
        assert_ne!(Token::random(), Token::random());
    }
}
