//! The live view below the events of a running node: the members, whether a node may stop, and what to run next.

use std::convert::Infallible;
use std::time::Duration;

use indicatif::ProgressDrawTarget;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::output::advice::aimed;
use crate::output::progress::Live;
use crate::output::render::Output;
use roundtable_client::Client;
use roundtable_client::health::may_stop::{MayStop, Obstacle};
use roundtable_client::health::watch::MayStopWatch;
use roundtable_client::health::{HealthScope, RepeatedCheckup};
use roundtable_client::report::members::MemberDetails;
use roundtable_client::report::names::named_view;
use roundtable_client::report::view::{alive, name, plain_address};
use roundtable_core::id::NodeId;
use roundtable_wire::{MemberView, SwarmView};

/// Pause between two updates of the view.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Members that are shown, so that the events above stay on the screen.
const MAX_SHOWN: usize = 10;

/// Shows whether a node may stop: on a terminal in the live view, otherwise as lines.
#[derive(Debug)]
pub(crate) struct Screen {
    watch: MayStopWatch,
    /// `None`: the output is not a terminal. It disappears when this is dropped.
    view: Option<View>,
}

impl Screen {
    pub(crate) fn new(client: Client, output: Output) -> Self {
        let is_seen = output.terminal && !output.json();
        let view = is_seen.then(|| View::new(client.clone(), output));
        Self { watch: MayStopWatch::new(client), view }
    }

    /// A member has come or gone.
    pub(crate) fn note_change(&mut self) {
        self.watch.note_change();
        if let Some(view) = &mut self.view {
            view.looks.reset_immediately();
        }
    }

    /// Keeps the view up to date until there is something to print. Nothing is lost if this is dropped.
    pub(crate) async fn next(&mut self) -> MayStop {
        let Self { watch, view } = self;
        let Some(view) = view else { return watch.next().await };
        let advice = async {
            loop {
                let verdict = watch.next().await;
                // The view does not say what to do then.
                if matches!(verdict, MayStop::Needed(Obstacle::NoQuorum(_))) {
                    return verdict;
                }
            }
        };
        tokio::select! {
            verdict = advice => verdict,
            never = view.keep() => match never {},
        }
    }
}

/// The live view, below all other lines of the terminal.
#[derive(Debug)]
struct View {
    client: Client,
    output: Output,
    live: Live,
    looks: Interval,
    checkups: RepeatedCheckup,
    /// The members at the last update.
    members: Vec<(NodeId, &'static str)>,
}

impl View {
    fn new(client: Client, output: Output) -> Self {
        let mut looks = interval(POLL_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            client,
            output,
            live: Live::new(ProgressDrawTarget::stdout()),
            looks,
            checkups: RepeatedCheckup::new(HealthScope::Up),
            members: Vec::new(),
        }
    }

    /// Shows the swarm for as long as this runs.
    async fn keep(&mut self) -> Infallible {
        loop {
            self.update().await;
        }
    }

    /// Shows the swarm when the next look is due.
    async fn update(&mut self) {
        self.looks.tick().await;
        // There is none before the node is in a swarm.
        let Ok(view) = named_view(&self.client).await else { return };
        let details = MemberDetails::look(&self.client, view.node).await;
        let members = view.members.iter().map(|member| (member.node, details.standing(member))).collect();
        if self.members != members {
            // The last answer may be wrong now, and the next one takes a second if a node does not answer.
            self.live.show(text(&view, &details, "checking whether a node may stop now", self.output));
            self.members = members;
        }
        let checkup = self.checkups.look(&self.client, view, None).await;
        self.live.show(text(&checkup.view, &details, &checkup.health().node.short(), self.output));
    }
}

fn text(view: &SwarmView, details: &MemberDetails, may_stop: &str, output: Output) -> String {
    let mut members: Vec<&MemberView> = view.members.iter().collect();
    // Those that need attention first, then this node.
    members.sort_by_key(|member| (details.standing(member) == "alive", member.node != view.node));
    let nodes = match alive(view) {
        1 => "1 node".to_owned(),
        count => format!("{count} nodes"),
    };
    let mut lines = vec![String::new(), output.bold(&format!("swarm `{}`: {nodes}", view.name))];
    let width =
        members.iter().take(MAX_SHOWN).map(|member| name(member.node).chars().count()).max().unwrap_or(0);
    for member in members.iter().take(MAX_SHOWN) {
        let here = if member.node == view.node { " (this node)" } else { "" };
        let address = member.addresses.first().map_or_else(String::new, |address| plain_address(address));
        lines.push(format!(
            "  {:width$}  {:<7}  {address}{here}",
            name(member.node),
            details.standing(member)
        ));
    }
    if members.len() > MAX_SHOWN {
        lines.push(format!("  and {} more", members.len() - MAX_SHOWN));
    }
    lines.push(may_stop.to_owned());
    lines.push("more: `roundtable members`, `roundtable status`".to_owned());
    aimed(&lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::render::Format;
    use roundtable_client::report::testing::{node, view};
    use roundtable_core::member::MemberState;

    #[test]
    fn a_person_sees_who_is_there_and_whether_a_node_may_stop() {
        let mut view = view(3);
        view.members[2].state = MemberState::Dead;
        let [first, second, third] = [1, 2, 3].map(|number| name(node(number)));
        assert_eq!(
            text(&view, &MemberDetails::default(), "any one may", Output::plain(Format::Text)),
            format!(
                "\nswarm `default`: 2 nodes\n  \
                 {third}  dead     10.0.0.3:7400\n  \
                 {first}  alive    10.0.0.1:7400 (this node)\n  \
                 {second}  alive    10.0.0.2:7400\n\
                 any one may\n\
                 more: `roundtable members`, `roundtable status`"
            )
        );
    }

    #[test]
    fn a_large_swarm_does_not_fill_the_screen() {
        let text = text(&view(50), &MemberDetails::default(), "any one may", Output::plain(Format::Text));
        assert!(text.lines().count() <= 16, "{text}");
        assert!(text.contains("and 40 more"), "{text}");
    }
}
