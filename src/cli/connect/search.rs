//! Words for what the search for a code has found, with the next step. Pure, but for a look at this machine's addresses.

use tokio::time::Instant;

use roundtable_client::invite::RedeemError;
use roundtable_client::invite::sightings::{Fault, Sightings, Unreached};
use roundtable_client::report::units::first_few;
use roundtable_client::report::unreached::{self, open_port};
use roundtable_client::report::view::plain_address;

/// Unreached addresses that are named.
const MAX_NAMED: usize = 3;
const WITH_ADDRESS: &str = "the long form CODE@ADDRESS, which `roundtable invite` shows there";
const SAME_NODE: &str = "The address must lead to the node that `roundtable invite` shows there.";

/// What the code is to let in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guest {
    Node,
    Login,
}

/// What the user has typed. Advice never names that.
#[derive(Debug, Clone, Copy)]
pub(super) struct Search {
    pub(super) guest: Guest,
    pub(super) has_address: bool,
}

impl Search {
    /// What is known so far, with a line for each finding.
    pub(super) fn findings(self, sightings: &Sightings, now: Instant) -> String {
        let unreached = sightings.unreached(now);
        let mut lines: Vec<String> =
            unreached.iter().take(MAX_NAMED).map(|it| self.of_unreached(it)).collect();
        let answered = sightings.without_invitation();
        if !answered.is_empty() {
            lines.push(self.of_answered(&answered));
        }
        match &lines[..] {
            [] if self.has_address => "the node at that address is slow to answer".to_owned(),
            [] => format!(
                "no node answers by multicast. It doesn't cross routers or VPNs, a firewall may drop its UDP port \
                 5353, or the node there runs without --lan. Run this again with {WITH_ADDRESS}."
            ),
            lines => lines.join("\n"),
        }
    }

    fn of_unreached(self, Unreached { address, fault, .. }: &Unreached) -> String {
        let shown = plain_address(address);
        let open = open_port(address);
        match fault {
            _ if !self.has_address => {
                format!(
                    "{}. If that machine shows the code, {open}.",
                    unreached::text(address, &fault.to_string())
                )
            }
            Fault::NoHost(why) => format!("cannot reach {shown}: {why}"),
            Fault::Garbled => format!("cannot reach {shown}: {fault}. {SAME_NODE}"),
            Fault::Silent | Fault::Refused => {
                format!("cannot reach {shown}: {fault}. {SAME_NODE} If it does, {open}.")
            }
        }
    }

    fn of_answered(self, addresses: &[String]) -> String {
        let at = first_few(addresses.iter().map(|address| plain_address(address))).join(", ");
        let fact = match addresses {
            [_] => format!("the node at {at} answers, but has no such code"),
            _ => format!("the nodes at {at} answer, but have no such code"),
        };
        let check = "Check the code's number, and that `roundtable invite` there still runs.";
        if self.has_address {
            return format!("{fact}. {check} {SAME_NODE}");
        }
        format!("{fact}. {check} If its machine is not named here, run this again with {WITH_ADDRESS}.")
    }

    /// Why the search has ended without a ticket.
    pub(super) fn why_not(self, error: &RedeemError, sightings: &Sightings, now: Instant) -> String {
        match error {
            RedeemError::NotFound { .. } if self.guest == Guest::Node => {
                self.findings(sightings, now) + "\nA node that has joined before needs no code, so leave --join out for it."
            }
            RedeemError::NotFound { .. } => self.findings(sightings, now),
            RedeemError::Unreachable { .. } => self.findings(sightings, now) + "\nThe code is still good.",
            RedeemError::WrongCode if self.has_address => {
                format!("the code is wrong. Type the new one that the other machine shows. {SAME_NODE}")
            }
            RedeemError::TooManyGuesses if self.has_address => {
                "too many wrong codes from this machine or its network. Use a ticket, or wait for ten minutes.".to_owned()
            }
            error => error.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::invite::sightings::Outcome;

    #[test]
    fn advice_never_asks_for_an_address_that_was_given() {
        let outcomes = [Fault::Silent, Fault::Refused, Fault::Garbled].map(Outcome::Failed);
        for outcome in outcomes.into_iter().chain([Outcome::NoInvitation]) {
            let (now, mut sightings) = (Instant::now(), Sightings::default());
            sightings.given("db:7401", now);
            sightings.note("db:7401", outcome);
            let search = Search { guest: Guest::Login, has_address: true };
            assert!(search.findings(&sightings, now).contains("db:7401"));
            let not_found = RedeemError::NotFound { number: 4, asked: 1 };
            for error in [not_found, RedeemError::WrongCode, RedeemError::TooManyGuesses] {
                let said = search.why_not(&error, &sightings, now);
                assert!(
                    !["@ADDRESS", "with the address", "multicast"].iter().any(|it| said.contains(it)),
                    "{said}"
                );
            }
        }
    }
}
