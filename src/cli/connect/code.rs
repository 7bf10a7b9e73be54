//! The code of an invitation among the addresses and tickets that a user gives: it is exchanged for a ticket.

use std::ffi::OsString;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::search::{Guest, Search};
use crate::output::exit::{Code as Exit, Failure};
use crate::output::render::note;
use roundtable_client::invite::{Admission, Code, CodeError, GivenCode, RedeemError};
use roundtable_core::hidden::Hidden;
use roundtable_core::sync::lock;
use roundtable_net::canonical;

/// How long to look before the user learns what was found.
const SILENT_SEARCH: Duration = Duration::from_secs(4);
/// Pause between two looks at that afterwards.
const NEWS_INTERVAL: Duration = Duration::from_secs(1);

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

/// Replaces a code by the ticket that it stands for, which comes first then. The address in it, or else those beside
/// it, say where the other machine is; without any, multicast DNS finds it.
pub(crate) async fn redeemed(
    mut given: Vec<Hidden<String>>,
    guest: Guest,
) -> Result<Vec<Hidden<String>>, Failure> {
    let Some(mut code) = GivenCode::take(&mut given, Code::looks_like)? else { return Ok(given) };
    code.addresses = valid_among(code.addresses, guest)?;
    note("looking for the machine that shows this code");
    let search = Search { guest, has_address: !code.addresses.is_empty() };
    let sightings = Mutex::default();
    let mut redeeming = std::pin::pin!(code.redeem(&sightings));
    let mut pause = SILENT_SEARCH;
    let mut told = String::new();
    let found = loop {
        if let Ok(found) = timeout(pause, &mut redeeming).await {
            break found;
        }
        let findings = search.findings(&lock(&sightings), Instant::now());
        if findings != told {
            note(&format!("still looking: {findings}"));
        }
        pause = NEWS_INTERVAL;
        told = findings;
    };
    let Admission { ticket, host, words } = found.map_err(|error| {
        let is_wrong = matches!(error, RedeemError::WrongCode | RedeemError::TooManyGuesses);
        let why = search.why_not(&error, &lock(&sightings), Instant::now());
        Failure::new(if is_wrong { Exit::Failed } else { Exit::Unreachable }, format!("not let in: {why}"))
    })?;
    note(&format!("{host} lets this machine in: both show `{words}`"));
    given.insert(0, ticket);
    Ok(given)
}

/// Fails if one of these can't be an address. A login goes on if another one can.
fn valid_among(texts: Vec<String>, guest: Guest) -> Result<Vec<String>, Failure> {
    let (valid, invalid): (Vec<_>, Vec<_>) = texts.into_iter().partition(|text| canonical(text).is_ok());
    if let Some(error) = invalid.iter().find_map(|text| canonical(text).err()) {
        let message = format!(
            "{error}. Write it as `roundtable invite` shows there, such as 4-violin-harbor@192.168.1.7:7400. The code \
             is still good."
        );
        if valid.is_empty() || guest == Guest::Node {
            return Err(Failure::new(Exit::Usage, message));
        }
        note(&message);
    }
    Ok(valid)
}

impl From<CodeError> for Failure {
    fn from(error: CodeError) -> Self {
        Self::new(Exit::Usage, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_can_be_no_address_is_refused_unless_a_login_has_another() {
        let among =
            |texts: &[&str], guest| valid_among(texts.iter().map(|&text| text.to_owned()).collect(), guest);
        for slip in ["http://10.0.0.1:7400", "http://db", "ann@db", "10.0.0.1/24"] {
            assert_eq!(among(&[slip], Guest::Login).expect_err(slip).code, Exit::Usage);
            assert_eq!(among(&[slip, "db"], Guest::Node).expect_err(slip).code, Exit::Usage);
            assert_eq!(among(&[slip, "db"], Guest::Login), Ok(vec!["db".to_owned()]));
        }
        let right = ["db", "db:1", "10.0.0.1", "::1", "[::1]:1", "/dns4/db/tcp/1"];
        assert_eq!(among(&right, Guest::Node), Ok(right.map(str::to_owned).to_vec()));
    }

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
