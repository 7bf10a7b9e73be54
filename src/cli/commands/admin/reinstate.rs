//! `reinstate`: lets a node serve again that has given way to a twin.

use clap::Args;

use crate::commands::Command;
use crate::connect::select::{chosen, failure_of};
use crate::connect::{Target, connect};
use crate::output::event::EventJson;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::report::view::name;

/// Let a node serve again after it gave way to a clone of itself
#[derive(Debug, Args)]
#[command(after_help = "\
If a data directory was copied, two processes have the same node id. The later process gives way: it accepts no \
writes, grants no locks and connects to no member, even after a restart. If you want to keep that process, stop the \
other one permanently, and then run this command. The reinstated node lacks any writes that only the other process \
stored.")]
pub(crate) struct Reinstate {
    /// The node's name, or the end of its id; by default the only node on this machine
    node: Option<String>,
}

impl Command for Reinstate {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let node = chosen(&session, self.node.as_deref(), "reinstate").await?;
        let asked = session.client.internal().ask(node, roundtable_wire::Reinstate).await;
        let had_given_way = asked.map_err(|error| failure_of(&session, node, error))?;
        let what = if had_given_way { "serves again" } else { "had not given way, so nothing was changed" };
        Ok(output.answer(
            || format!("{} {what}", name(node)),
            || EventJson::Reinstated { had_given_way }.json_about(node),
        )?)
    }
}
