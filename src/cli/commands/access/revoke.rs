//! `revoke`: makes the ticket of a client void.

use clap::Args;
use serde_json::json;

use super::{failure, report};
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::given::given;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::StartError;
use roundtable_core::access::Rights;
use roundtable_core::hidden::Hidden;
use roundtable_net::Ticket;

/// Make a client's ticket invalid
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable revoke 7Hk2mQx9Tz     by its name in `roundtable ticket --list`
  roundtable revoke @shop.ticket   by the ticket itself

Clients with this ticket lose their connections immediately, and their locks when the leases expire.")]
pub(crate) struct Revoke {
    /// The ticket's name, or the ticket in a file (@FILE) or on standard input (-)
    ticket: Hidden<String>,
}

impl Command for Revoke {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let [Hidden(text)] = &given(&[self.ticket])?[..] else {
            return Err(Failure::new(Code::Usage, "give one ticket, or its name"));
        };
        let session = connect(target).await?;
        let tickets = session.client.tickets().await?;
        let id = match tickets.keys().find(|id| id.to_string() == *text) {
            None if Ticket::looks_like(text) => {
                text.parse::<Ticket>().map_err(StartError::from)?.secret.map(|secret| secret.id())
            }
            named => named.copied(),
        };
        let Some(id) = id else {
            let message =
                "no valid ticket has this name: nothing was changed; `roundtable ticket --list` shows them";
            return Err(Failure::new(Code::NotFound, message));
        };
        let changed = session.client.revoke(id).await.map_err(failure)?;
        report(&changed, format!("the ticket {id} is revoked"), json!({"revoked": id.to_string()}), output)?;
        if tickets.get(&id).is_some_and(|grant| grant.rights == Rights::Admin) {
            note(
                "it had admin rights: if it was in the wrong hands, run `roundtable secret rotate`, then look for strangers \
                 in `members` and `ticket --list`",
            );
        }
        Ok(())
    }
}
