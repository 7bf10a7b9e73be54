//! The list of members that other applications get.

use std::time::Duration;

use super::{Scenario, for_seeds};
use crate::world::machine::Spot;
use roundtable_core::id::NodeId;
use roundtable_wire::{Member as _, MemberInfo, Presence};

const LIMIT: Duration = Duration::from_secs(20);

fn seen(scenario: &Scenario, by: NodeId, node: NodeId) -> MemberInfo {
    let now = scenario.world.machines[&by].clock.show(scenario.now());
    scenario.protocol(by).members(now).unwrap().members.into_iter().find(|it| it.node == node).unwrap()
}

#[test]
#[ignore = "slow"]
fn a_member_does_not_return_with_the_labels_of_its_last_run() {
    for_seeds(|scenario| {
        let spots = [0, 1, 2].map(|machine| Spot { zone: Some(1), machine });
        let [watcher, _, node] = spots.map(|spot| scenario.world.start_at(Some(spot), true, false));
        scenario.settle();
        scenario.world.crash(node, true);
        scenario.run_until(LIMIT, "it is dead", |it| seen(it, watcher, node).presence == Presence::Dead);
        assert_eq!(seen(scenario, watcher, node).labels.get("zone"), Some("1"));

        // So the watcher hears of the return from the third member first.
        scenario.cut(&[watcher], &[node]);
        scenario.world.machines.get_mut(&node).unwrap().spot.zone = None;
        scenario.world.restart_in(node, Duration::from_secs(1));
        scenario.run_until(LIMIT, "gossip has it back", |it| {
            let view = it.protocol(watcher).view(it.world.machines[&watcher].clock.show(it.now())).unwrap();
            view.members.iter().any(|member| member.node == node && member.state.is_present())
        });
        scenario.world.heal();
        scenario.run_until(LIMIT, "it is back", |it| seen(it, watcher, node).presence == Presence::Alive);
        assert_eq!(seen(scenario, watcher, node).labels.get("zone"), None);
    });
}
