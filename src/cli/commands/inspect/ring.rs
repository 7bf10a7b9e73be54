//! `ring`: shows how partitions are spread over the nodes.

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::Failure;
use crate::output::render::{Output, Table};
use roundtable_client::layout::Layout;
use roundtable_client::report::names::named_view;
use roundtable_client::report::plural::counted;
use roundtable_client::report::view::{leads, name};
use roundtable_core::id::NodeId;
use roundtable_wire::{MemberView, SwarmView};

/// Show how many partitions each node owns and holds
#[derive(Debug, Args)]
pub(crate) struct Ring {}

impl Command for Ring {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let view = named_view(&session.client).await?;
        let layout = Layout::look(&session.client, &view).await;
        output.answer(|| ring_text(&view, &layout, output), || ring_json(&view, &layout))?;
        Ok(())
    }
}

/// One member's part of the ring.
#[derive(Debug, PartialEq)]
struct Share {
    node: NodeId,
    weight: u32,
    owns: usize,
    holds: usize,
    leads: usize,
    /// Held partitions, relative to the weighted share; 1.0 is perfect.
    load: f64,
}

#[expect(
    clippy::cast_precision_loss,
    reason = "at most 4096 partitions and a few members; two digits are shown"
)]
fn shares(view: &SwarmView, layout: &Layout) -> Vec<Share> {
    let Some(ring) = layout.ring(view) else {
        return Vec::new();
    };
    let placed: Vec<&MemberView> = view.members.iter().filter(|member| member.on_ring).collect();
    let leads = leads(view);
    let weights: u32 = placed.iter().map(|member| member.weight).sum();
    let replicas = layout.replicas.get().min(placed.len()) * view.partitions as usize;
    placed
        .into_iter()
        .map(|member| {
            let (owns, holds) = ring.share(member.node);
            // No node holds a partition twice, so a share is at most all partitions.
            let share = replicas as f64 * f64::from(member.weight) / f64::from(weights.max(1));
            let share = share.min(f64::from(view.partitions));
            Share {
                node: member.node,
                weight: member.weight,
                owns,
                holds,
                leads: leads.get(&member.node).copied().unwrap_or(0),
                load: holds as f64 / share.max(f64::MIN_POSITIVE),
            }
        })
        .collect()
}

/// The ring as a table.
pub(crate) fn ring_text(view: &SwarmView, layout: &Layout, output: Output) -> String {
    let shares = shares(view, layout);
    let mut table = Table::new(&["NODE", "WEIGHT", "OWNS", "HOLDS", "LEADS NOW", "LOAD"]);
    for share in &shares {
        table.row([
            name(share.node),
            share.weight.to_string(),
            share.owns.to_string(),
            share.holds.to_string(),
            share.leads.to_string(),
            format!("{:.2}", share.load),
        ]);
    }
    let replicas = layout.replicas.get().min(shares.len());
    // Replicas on different machines are worth an uneven load.
    let limit = if layout.ring(view) == (Layout { replicas: layout.replicas, ..Layout::default() }).ring(view)
    {
        1.25
    } else {
        2.5
    };
    let fullest = shares.iter().map(|share| share.load).fold(0.0, f64::max);
    format!(
        "{}\n\n{}, {} of each; the fullest node holds {fullest:.2} times its share (limit {limit})",
        table.render(output),
        counted(view.partitions, "partition"),
        counted(replicas, "replica"),
    )
}

#[derive(Serialize)]
struct RingJson {
    partitions: u32,
    members: Vec<ShareJson>,
}

#[derive(Serialize)]
struct ShareJson {
    node: String,
    weight: u32,
    owns: usize,
    holds: usize,
    leads: usize,
    load: f64,
}

fn ring_json(view: &SwarmView, layout: &Layout) -> Value {
    let member = |Share { node, weight, owns, holds, leads, load }| ShareJson {
        node: node.to_string(),
        weight,
        owns,
        holds,
        leads,
        load: (load * 1000.0).round() / 1000.0,
    };
    let members = shares(view, layout).into_iter().map(member).collect();
    json!(RingJson { partitions: view.partitions, members })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::inspect::members::members_text;
    use crate::output::render::Format;
    use roundtable_client::report::members::MemberDetails;
    use roundtable_client::report::testing::view;
    use roundtable_core::member::MemberState;

    fn plain() -> Output {
        Output::plain(Format::Text)
    }

    #[test]
    fn the_shares_of_a_ring_add_up_and_keep_the_bound() {
        let shares = shares(&view(5), &Layout::default());
        assert_eq!(shares.iter().map(|share| share.owns).sum::<usize>(), 64);
        assert_eq!(shares.iter().map(|share| share.holds).sum::<usize>(), 3 * 64);
        assert_eq!(shares.iter().map(|share| share.leads).sum::<usize>(), 64);
        assert!(shares.iter().all(|share| share.load <= 1.27), "{shares:?}");
    }

    #[test]
    fn a_member_that_left_is_shown_and_holds_nothing() {
        let mut view = view(3);
        view.members[2].state = MemberState::Left;
        view.members[2].on_ring = false;
        assert_eq!(shares(&view, &Layout::default()).len(), 2);
        let text = members_text(&view, MemberDetails::default(), &[], plain());
        assert!(text.contains("left"), "{text}");
        assert!(text.contains("2 alive"), "{text}");
        assert!(ring_text(&view, &Layout::default(), plain()).contains("2 replicas of each"));
    }
}
