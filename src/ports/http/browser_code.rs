//! A code that a page exchanges for the token, so that the token is not among the arguments of a browser.
//!
//! Every account can read those arguments, and may be faster than the browser. So the code works once, for a short
//! time, and only for the account of this process, if the system tells the account of a client.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use super::access::Token;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Accounts;

/// Time in which a browser must start and load the page.
const LIFETIME: Duration = Duration::from_secs(300);

/// The addresses of a connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub(super) local: SocketAddr,
    pub(super) peer: SocketAddr,
}

/// The one code of a server that is valid, if there is one.
#[derive(Debug, Default)]
pub(super) struct BrowserCode(Mutex<Option<Issued>>);

#[derive(Debug)]
struct Issued {
    code: Token,
    expires: Timestamp,
    accounts: Option<Accounts>,
}

impl BrowserCode {
    /// Makes a code, which replaces an earlier one.
    pub(super) fn issue(&self, accounts: Option<Accounts>, now: Timestamp) -> Token {
        let code = Token::random();
        *lock(&self.0) = Some(Issued { code: code.clone(), expires: now + LIFETIME, accounts });
        code
    }

    /// Uses the code up, and returns whether that has worked. A refused request leaves the code valid.
    pub(super) fn redeem(&self, given: &[u8], Ends { local, peer }: Ends, now: Timestamp) -> bool {
        let is_valid = |issued: &mut Issued| {
            issued.code.is(given)
                && now < issued.expires
                && issued.accounts.as_mut().is_none_or(|accounts| accounts.is_own(local, peer))
        };
        lock(&self.0).take_if(is_valid).is_some()
    }
}

#[cfg(test)]
#[test]
fn a_code_works_once_and_expires() {
    let (codes, start) = (BrowserCode::default(), Timestamp::ZERO);
    let address = ([127, 0, 0, 1], 1).into();
    let redeem =
        |code: &Token, at| codes.redeem(code.text().as_bytes(), Ends { local: address, peer: address }, at);
    let code = codes.issue(None, start);
    assert!(!redeem(&Token::random(), start) && !redeem(&code, start + LIFETIME));
    assert_eq!([redeem(&code, start), redeem(&code, start)], [true, false]);
}
