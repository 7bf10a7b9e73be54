//! The code of an invitation among the addresses and tickets that a user gives: it is exchanged for a ticket.

use std::ffi::OsString;
use std::time::Duration;

use crate::output::exit::{Code as Exit, Failure};
use crate::output::render::note;
use roundtable_client::invite::{Admission, Code, CodeError, RedeemError, redeem};
use roundtable_client::net::Ticket;
use roundtable_core::hidden::Hidden;

/// How long to look for the machine that shows the code.
const LIMIT: Duration = Duration::from_secs(30);
/// How long to look before the user gets this advice.
const SILENT_SEARCH: Duration = Duration::from_secs(4);
const BY_ADDRESS: &str = "still looking. If multicast doesn't reach that machine, press Ctrl-C, and add the \
    address that it shows with the code. Use --join ADDRESS, or --server ADDRESS for `login`.";

/// Whether there is a code among these.
pub(crate) fn has_code(given: &[Hidden<String>]) -> bool {
    given.iter().any(|Hidden(text)| Code::looks_like(text))
}

/// The command line with one argument for a code that was typed with spaces, after `login` or `--join`.
pub(crate) fn joined(args: &[OsString]) -> Option<Vec<OsString>> {
    args.windows(4).enumerate().find_map(|(at, words)| {
        let code = words[1..].join("-".as_ref());
        let is_code = (words[0] == "login" || words[0] == "--join") && Code::looks_like(code.to_str()?);
        is_code.then(|| [&args[..=at], &[code], &args[at + 4..]].concat())
    })
}

/// The error for a text that was probably meant as a code, and is none.
pub(crate) fn mistyped(given: &[Hidden<String>]) -> Option<Failure> {
    given.iter().any(|Hidden(text)| Code::resembles(text)).then(|| CodeError::Parts.into())
}

/// Replaces a code by the ticket that it stands for, which comes first then. Addresses beside it say where the other
/// machine is; without them, multicast DNS finds it.
pub(crate) async fn redeemed(mut given: Vec<Hidden<String>>) -> Result<Vec<Hidden<String>>, Failure> {
    let Some(index) = given.iter().position(|Hidden(text)| Code::looks_like(text)) else { return Ok(given) };
    let code = given.remove(index).0.parse()?;
    let addresses = given.iter().filter(|Hidden(text)| !Ticket::looks_like(text));
    let addresses: Vec<String> = addresses.map(|Hidden(text)| text.clone()).collect();
    note("looking for the machine that shows this code");
    let mut search = std::pin::pin!(redeem(code, &addresses, LIMIT));
    let found = match tokio::time::timeout(SILENT_SEARCH, &mut search).await {
        Ok(found) => found,
        Err(_) if addresses.is_empty() => {
            note(BY_ADDRESS);
            search.await
        }
        Err(_) => search.await,
    };
    let Admission { ticket, host, words } = found?;
    note(&format!("{host} lets this machine in: both show `{words}`"));
    given.insert(0, ticket);
    Ok(given)
}

impl From<CodeError> for Failure {
    fn from(error: CodeError) -> Self {
        Self::new(Exit::Usage, error.to_string())
    }
}

impl From<RedeemError> for Failure {
    fn from(error: RedeemError) -> Self {
        let (code, more) = match error {
            RedeemError::WrongCode | RedeemError::TooManyGuesses => (Exit::Failed, ""),
            RedeemError::NotFound { .. } => (
                Exit::Unreachable,
                "\nCheck that firewalls admit TCP port 7400, and UDP port 5353 for multicast DNS.\n\
                 A node that has joined before needs no code, so leave --join out for it.",
            ),
            _ => (Exit::Unreachable, ""),
        };
        Self::new(code, format!("not let in: {error}{more}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_may_be_typed_as_three_arguments() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        let typed = words("roundtable up --join 4 violin harbor --lan");
        assert_eq!(joined(&typed), Some(words("roundtable up --join 4-violin-harbor --lan")));
        assert!(crate::args::parse(typed).is_ok());
        assert!(crate::args::parse(words("roundtable login 4 violin harbor")).is_ok());
        assert_eq!(joined(&words("roundtable put 4 violin harbor")), None);
    }
}
