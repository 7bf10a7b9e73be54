//! A code among the addresses and tickets that a user or a program has given.

use std::sync::Mutex;
use std::time::Duration;

use super::code::{Code, CodeError, split_address};
use super::guest::{Admission, RedeemError, redeem_noting};
use super::sightings::Sightings;
use roundtable_core::hidden::Hidden;
use roundtable_net::{Ticket, canonical};

/// How long to look for the node of a code on the network.
const SEARCH_LIMIT: Duration = Duration::from_secs(30);
/// How long to ask at given addresses.
const ADDRESS_LIMIT: Duration = Duration::from_secs(9);

/// A code, and where to ask for its ticket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GivenCode {
    code: Code,
    /// Empty: multicast DNS finds the node.
    pub addresses: Vec<String>,
}

impl GivenCode {
    /// Removes the first text that `is_code` from these. It is asked for at the address that it carries, and otherwise at
    /// the addresses beside it.
    ///
    /// # Errors
    /// If that code is mistyped.
    pub fn take(
        given: &mut Vec<Hidden<String>>,
        is_code: fn(&str) -> bool,
    ) -> Result<Option<Self>, CodeError> {
        let Some(index) = given.iter().position(|Hidden(text)| is_code(text)) else { return Ok(None) };
        let Hidden(text) = given.remove(index);
        let (code, carried) = split_address(&text);
        let beside = given.iter().map(|Hidden(text)| text).filter(|text| !Ticket::looks_like(text));
        let addresses = carried.map_or_else(|| beside.cloned().collect(), |address| vec![address]);
        Ok(Some(Self { code: code.parse()?, addresses }))
    }

    /// Exchanges the code for a ticket, which also has the addresses that were asked. Meanwhile, `sightings` has what the
    /// search has found so far.
    ///
    /// # Errors
    /// If no node has the code, or it is wrong.
    pub async fn redeem(&self, sightings: &Mutex<Sightings>) -> Result<Admission, RedeemError> {
        let limit = if self.addresses.is_empty() { SEARCH_LIMIT } else { ADDRESS_LIMIT };
        let mut admission = redeem_noting(self.code, &self.addresses, limit, sightings).await?;
        // Behind a forwarded port, the guest's own way to the swarm is the only one.
        if let Ok(mut ticket) = admission.ticket.0.parse::<Ticket>() {
            let asked = self.addresses.iter().filter_map(|address| canonical(address).ok());
            let new: Vec<_> = asked.filter(|address| !ticket.addresses.contains(address)).collect();
            ticket.addresses.splice(..0, new);
            admission.ticket = Hidden(ticket.to_string());
        }
        Ok(admission)
    }

    /// [`redeem`](Self::redeem) for a program, which logs the words that the inviter sees too.
    ///
    /// # Errors
    /// As `redeem`.
    pub async fn ticket(&self) -> Result<Hidden<String>, RedeemError> {
        let Admission { ticket, host, words } = self.redeem(&Mutex::default()).await?;
        tracing::info!("{host} lets this program in: both show `{words}`");
        Ok(ticket)
    }
}

#[cfg(test)]
#[test]
fn a_code_with_an_address_asks_only_there() {
    let take = |texts: &[&str]| {
        let mut given = texts.iter().map(|text| Hidden((*text).to_owned())).collect();
        let code = GivenCode::take(&mut given, Code::looks_like);
        code.map(|code| (code.map(|it| it.addresses.join(" ")), given.len()))
    };
    assert_eq!(take(&["db", "4-violin-harbor@Oak:7400"]), Ok((Some("Oak:7400".to_owned()), 1)));
    assert_eq!(take(&["4 vio har＠[::1]：7400\n"]), Ok((Some("[::1]:7400".to_owned()), 0)));
    assert_eq!(take(&["db", "4-violin-harbor"]), Ok((Some("db".to_owned()), 1)));
    assert_eq!(take(&["db", "ann@db"]), Ok((None, 2)));
    assert_eq!(take(&["4-voilin-harbor@db"]), Err(CodeError::Word("voilin".to_owned())));
}
