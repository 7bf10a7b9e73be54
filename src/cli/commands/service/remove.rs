//! `service remove`: stops the node and removes its unit. The swarm takes that for a stop, and waits for the node.

use std::fs;
use std::time::Duration;

use tokio::time::timeout;

use super::NodeService;
use super::problems::reach;
use crate::output::event::EventJson;
use crate::output::exit::Failure;
use crate::output::render::{Output, note};
use crate::systemd::{Record, remove_files};
use roundtable_client::health::may_stop::{MayStop, Obstacle};
use roundtable_client::health::stopping::loss_warning;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::report::names::named_view;
use roundtable_client::report::view::name;
use roundtable_core::member::MemberState;

/// How long the service's node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);
/// The most time that the look at the swarm adds to the command.
const LOOK_LIMIT: Duration = Duration::from_secs(3);

const DATA_STAYS: &str =
    "\nits data stays. `roundtable up` continues with it, with --data-dir if you gave one.";

impl NodeService {
    /// Refuses nothing for the sake of the swarm, but says what the swarm loses.
    pub(super) async fn remove(&self, output: Output) -> Result<(), Failure> {
        if !self.is_installed()? {
            return Err(self.not_installed());
        }
        let record = self.record().ok().flatten();
        let stays_member = record.as_ref().is_none_or(|it| it.end.is_none() && it.directory.is_some());
        // A node in memory leaves when it is stopped.
        let checkup = match record.as_ref().filter(|_| stays_member) {
            Some(record) => timeout(LOOK_LIMIT, look(record)).await.ok().flatten(),
            None => None,
        };
        let stopped = self.manager.control(&["disable", "--now", &self.name]);
        stopped.map_err(|why| Failure::other(format!("not removed: {why}")))?;
        // systemd would go on listing a unit that has failed. For other units, this may fail.
        drop(self.control("reset-failed"));
        let failure = |why: &dyn std::fmt::Display| {
            Failure::other(format!(
                "the service is stopped and disabled, but not all of it is removed: {why}"
            ))
            .partly()
        };
        remove_files(&self.directory)
            .and_then(|()| fs::remove_file(&self.unit))
            .map_err(|error| failure(&error))?;
        self.manager.control(&["daemon-reload"]).map_err(|why| failure(&why))?;
        let lingers = if self.manager.is_of_machine {
            ""
        } else {
            "\nlingering stays on for your other services. `loginctl disable-linger` ends it."
        };
        let has_swarm = record.as_ref().is_none_or(|it| it.swarm.is_some());
        let data = match (stays_member, has_swarm) {
            (false, _) => String::new(),
            (true, false) => DATA_STAYS.to_owned(),
            (true, true) => DATA_STAYS.to_owned() + &membership(checkup.as_ref()),
        };
        let needed_in_partitions = checkup.as_ref().map(HealthReport::lost_by_stop);
        output.answer(
            || format!("stopped the node and removed {}{data}{lingers}", self.unit.display()),
            || {
                let stays_member = stays_member && has_swarm;
                EventJson::Uninstalled { unit: &self.unit, stays_member, needed_in_partitions }.json()
            },
        )?;
        if let (Some(checkup), Some(lost @ 1..)) = (&checkup, needed_in_partitions) {
            note(&output.warning(&format!("WARNING: {}", loss_warning(checkup.view.node, lost))));
        }
        Ok(())
    }
}

/// The swarm as the service's node sees it, if that answers.
async fn look(record: &Record) -> Option<HealthReport> {
    let (connection, _) = reach(record, ANSWER_LIMIT).await?;
    let client = connection.client().with_deadline(ANSWER_LIMIT);
    Some(HealthReport::look(&client, named_view(&client).await.ok()?, HealthScope::Quorum).await)
}

/// A line that says how the membership of the node ends. `checkup` is from before its stop.
fn membership(checkup: Option<&HealthReport>) -> String {
    const STAYS: &str = "\nthe node stays a member of its swarm";
    const LEAVE: &str = "To remove it permanently, run `roundtable up` and then `roundtable leave`";
    let Some(checkup @ HealthReport { view, .. }) = checkup else {
        return format!(
            "{STAYS}. {LEAVE}. While the others have a quorum, `roundtable remove NODE` there does that too."
        );
    };
    let mut others = view.members.iter().filter(|member| member.node != view.node);
    if !others.any(|member| member.holds_data() && member.state != MemberState::Left) {
        format!("{STAYS}, in which no other node holds data.")
    } else if checkup.lost_by_stop() > 0
        || matches!(checkup.health().node, MayStop::Needed(Obstacle::NoQuorum(_)))
    {
        format!("{STAYS}. {LEAVE}.")
    } else {
        format!("{STAYS}. {LEAVE}, or `roundtable remove {}` on another machine.", name(view.node))
    }
}

#[cfg(test)]
#[test]
fn a_member_that_has_left_is_no_other_machine_and_a_dead_one_is() {
    use roundtable_client::report::testing::view;

    let is_last = |state| {
        let mut view = view(2);
        view.members[1].state = state;
        view.members[1].on_ring = false;
        let (layout, differences) = Default::default();
        membership(Some(&HealthReport::of(view, Vec::new(), layout, differences)))
            .contains("no other node holds data")
    };
    assert_eq!([MemberState::Left, MemberState::Dead].map(is_last), [true, false]);
}
