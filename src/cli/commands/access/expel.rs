//! `expel`: shuts a node out for good, without its help.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::secret::CHANGED;
use super::{failure, off_without_data, prepare, report_rotation, save};
use crate::commands::Command;
use crate::connect::select::choose;
use crate::connect::{Client, Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_client::health::missing::count_without_majority;
use roundtable_client::report::names::named_view;
use roundtable_client::report::units;
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;
use roundtable_net::future::{ALL_AT_ONCE, join_all};

/// Permanently lock a node out, and change the secret
#[derive(Debug, Args)]
#[command(after_help = "\
Use this for a machine that is lost or stolen; otherwise use `leave` or `remove`. The members treat the expelled node \
as crashed, and rebuild its replicas. Nothing on its disk is deleted; a node that runs with --in-memory exits and \
loses its copy. `roundtable help secret rotate` says who needs a new ticket.

If no member remembers the node, run `roundtable secret rotate` instead. After that, only the absent members that the \
command names can come back.")]
pub(crate) struct Expel {
    /// The node's name, or the end of its id
    node: String,
    /// Expel it even if partitions have no quorum without it
    #[arg(long)]
    force: bool,
    /// Write the new ticket, with which nodes join, into this file
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
}

impl Command for Expel {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let output = prepare(self.save.as_deref(), output)?;
        let session = connect(target).await?;
        let client = &session.client;
        let node = self.find(client).await?;
        self.check_quorum(client, node).await?;
        let mut locked_out = off_without_data(client).await;
        locked_out.retain(|other| *other != node);
        let changed = client.expel(node).await.map_err(failure)?;
        report_rotation(
            &changed,
            &locked_out,
            format!("{} is expelled\n{CHANGED}", name(node)),
            json!({"expelled": node.to_string()}),
            output,
        )?;
        save(self.save.as_deref(), changed.ticket).await
    }
}

impl Expel {
    /// Asks all members: some may have forgotten a node that is long gone.
    async fn find(&self, client: &Client) -> Result<NodeId, Failure> {
        let view = named_view(client).await?;
        if let Ok(node) = choose(&self.node, view.members.iter().map(|member| member.node)) {
            return Ok(node);
        }
        let present = view.members.iter().filter(|member| member.state.is_present());
        let views = join_all(ALL_AT_ONCE, present.map(|member| client.view_of(member.node))).await;
        let known: BTreeSet<_> =
            views.iter().flatten().flat_map(|view| &view.members).map(|member| member.node).collect();
        choose(&self.node, known.into_iter())
    }

    /// Goes by what the other members say.
    async fn check_quorum(&self, client: &Client, node: NodeId) -> Result<(), Failure> {
        let view = client.view().await?;
        let others = view.holders().filter(|member| member.node != node);
        let statuses = join_all(ALL_AT_ONCE, others.map(|member| client.status(member.node))).await;
        let statuses: Vec<_> = statuses.into_iter().flatten().collect();
        if statuses.is_empty() {
            return Err(Failure::other("not expelled: no other member answers; start one first"));
        }
        if self.force {
            return Ok(());
        }
        match count_without_majority(client, &view, &statuses, Some(node), client.internal().deadline()).await
        {
            0 => Ok(()),
            stuck => Err(Failure::new(
                Code::NoQuorum,
                format!(
                    "not expelled: {} would have no quorum without this node; start more nodes first, or give --force \
                     and then run `roundtable recover`: what only this node has is lost then",
                    units::partitions(stuck)
                ),
            )),
        }
    }
}
