//! `job offers`: which member offers which command.

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::Failure;
use crate::output::render::{Output, Table, note, visible};
use roundtable_client::jobs::offered_commands;
use roundtable_client::report::{names, view};
use roundtable_wire::Callers;

/// List the commands that members offer
#[derive(Debug, Args)]
#[command(
    after_help = "VERSION is a checksum of the command line and of the files that it names. All commands of a node \
share that node's slots."
)]
pub(super) struct Offers {}

impl Command for Offers {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        names::learn(&session.client).await;
        let mut offers = Vec::new();
        let mut unknown = Vec::new();
        for (node, told) in offered_commands(&session.client).await? {
            unknown.extend(told.is_none().then_some(node));
            offers.extend(told.into_iter().flatten().map(|offer| (offer, node)));
        }
        offers.sort_by_cached_key(|(offer, node)| (offer.name.clone(), view::name(*node)));
        let mut table = Table::new(&["COMMAND", "NODE", "BUSY", "RIGHTS", "VERSION"]);
        let mut rows = Vec::new();
        for (offer, node) in offers {
            let rights = if offer.callers == Callers::Admins { "admin" } else { "write" };
            let version = offer.version.map(|version| format!("{version:08x}"));
            rows.push(json!({
                "command": offer.name, "node": node.to_string(), "node_name": names::of(node), "rights": rights,
                "slots": offer.slots, "busy": offer.busy,
                "version": version.as_ref().ok(), "error": version.as_ref().err(),
            }));
            let busy = format!("{} of {}", offer.busy, offer.slots);
            let version = version.unwrap_or_else(|why| format!("none: {}", visible(why.as_bytes())));
            table.row([visible(offer.name.as_bytes()), view::name(node), busy, rights.to_owned(), version]);
        }
        for node in unknown.iter().filter(|_| !output.json()) {
            note(&format!("{} is not listed: it doesn't answer", view::name(*node)));
        }
        let unknown = roundtable_client::report::json::ids(&unknown);
        Ok(output.answer(|| table.render(output), || json!({"offers": rows, "unknown": unknown}))?)
    }
}
