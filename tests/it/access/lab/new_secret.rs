//! The secret changes and a member is expelled, under load: clients see a pause and nothing else.

use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::Work;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, rounds, say, within};

const NODES: usize = 4;
/// Operations between two steps.
const SOME: usize = 300;

impl Lab {
    /// The output of a command that succeeds.
    fn done(&self, host: usize, words: &[&str]) -> String {
        let said = self.cli(host, words);
        assert_eq!(said.code, Some(0), "{words:?}: {said:?}");
        said.out.trim().to_owned()
    }

    fn joins_by_ticket(&mut self, node: usize) {
        let ticket = self.done(0, &["ticket"]);
        self.up(node, &["--join", &ticket, "--replace-after", "1s"]);
    }
}

#[test]
#[ignore = "slow"]
fn rotation_and_expulsion_under_load_lose_nothing() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    lab.up_ready(0, &["--lan", "--partitions", "4", "--replace-after", "1s"]);
    lab.joins_by_ticket(1);
    lab.settled();
    let needed = lab.id(1);
    let said = lab.cli(0, &["expel", &needed]);
    assert!(said.code == Some(5) && said.err.contains("--force"), "{said:?}");
    (2..NODES).for_each(|node| lab.joins_by_ticket(node));
    lab.settled();

    let [host, laptop] = lab.client_hosts();
    lab.done(laptop, &["login", &lab.done(0, &["ticket"])]);
    let ticket = [lab.done(laptop, &["ticket", "--rights", "write", "--note", "load"])];
    let mut load = lab.load(host, &ticket, 4, Work::Mixed);
    for round in 0..rounds(1) {
        let (victim, apart) = (1 + round % 3, 1 + (round + 1) % 3);
        load.goes_on(SOME);
        lab.done(laptop, &["secret", "rotate"]);
        load.goes_on(SOME);
        // Both sides of a cut draw a secret.
        lab.cut(&[apart], &(0..NODES).filter(|node| *node != apart).collect::<Vec<_>>());
        for side in [0, apart] {
            lab.done(side, &["secret", "rotate"]);
        }
        lab.heal();
        lab.settled();
        let id = lab.id(victim);
        lab.done(laptop, &["expel", &id]);
        let mut expelled = lab.nodes.remove(&victim).expect("it runs");
        assert_eq!(expelled.ended(LIMIT).code(), Some(1));
        assert!(
            expelled.output().contains("this node was expelled, and has stopped"),
            "{}",
            expelled.output()
        );
        load.goes_on(SOME);
        lab.joins_by_ticket(victim);
        lab.settled();
    }
    let history = History::of(load.stop());
    say(&format!("{} operations; errors {:?}", history.len(), history.errors()));
    let at_the_end = lab.each_key(host, &ticket, Work::ReadEachOnce);
    history.assert_no_error();
    history.assert_correct(&at_the_end);

    let list = lab.done(0, &["ticket", "--list"]);
    let login = list.lines().find(|line| line.contains("login")).and_then(|line| line.split(' ').next());
    lab.done(0, &["revoke", login.expect("the ticket of the laptop")]);
    assert_eq!(lab.cli(laptop, &["members", "--timeout", "1s"]).code, Some(6));
}

/// As in a container, where the node and its health check have the same variables.
#[test]
fn commands_beside_a_node_work_with_the_secret_from_before_a_rotation() {
    let mut lab = Lab::this_machine();
    let secret = secret_file(&lab, "first");
    lab.up_ready(0, &["--secret-file", &secret]);
    lab.done(0, &["secret", "rotate", "--secret-file", &secret]);
    lab.done(0, &["status", "--secret-file", &secret]);
    let other = secret_file(&lab, "other");
    assert_eq!(lab.cli(0, &["status", "--secret-file", &other, "--timeout", "1s"]).code, Some(6));
}

#[test]
#[ignore = "slow"]
fn a_rotation_names_the_members_without_data_that_it_locks_out() {
    let mut lab = Lab::this_machine();
    let secret = secret_file(&lab, "first");
    lab.up_ready(0, &["--secret-file", &secret, "--partitions", "1"]);
    for (node, name) in [(1, "runs"), (2, "off")] {
        lab.up_ready(node, &["--secret-file", &secret, "--weight", "0", "--name", name]);
    }
    let is_off = |member: &serde_json::Value| member["name"] == "off" && member["state"] == "dead";
    lab.members_show(0, "3 alive");
    lab.kill(2);
    within(LIMIT, "it is dead", || {
        lab.json(0, &["members"])?["members"].as_array()?.iter().any(is_off).then_some(())
    });
    let said = lab.cli(0, &["secret", "rotate"]);
    assert!(said.code == Some(0) && said.err.starts_with("locked out: off.."), "{said:?}");
    assert!(!said.err.contains("runs.."), "{said:?}");
}

#[test]
#[ignore = "slow"]
fn a_member_without_data_follows_a_rotation_after_a_restart_and_ends_if_it_has_missed_one() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let disk = lab.file("disk");
    let flags = ["--lan", "--partitions", "2", "--data-dir", disk.to_str().expect("a name")];
    lab.up_ready(0, &flags);
    let ticket = lab.done(0, &["ticket"]);
    lab.up_ready(1, &["--join", &ticket, "--weight", "0"]);
    let await_present = |lab: &Lab, node, count| {
        let is_present = |it: &&serde_json::Value| it["state"] == "alive" || it["state"] == "suspect";
        within(LIMIT, "the number of members", || {
            let view = lab.json(node, &["members"])?;
            (view["members"].as_array()?.iter().filter(is_present).count() == count).then_some(())
        });
    };
    await_present(&lab, 0, 2);

    lab.kill(0);
    lab.up_ready(0, &flags);
    lab.done(0, &["secret", "rotate"]);
    lab.says(1, "the swarm has a new secret");

    lab.cut(&[0], &[1]);
    await_present(&lab, 0, 1);
    lab.done(0, &["secret", "rotate"]);
    lab.heal();
    let mut locked_out = lab.nodes.remove(&1).expect("it runs");
    assert_eq!(locked_out.ended(LIMIT).code(), Some(6), "{}", locked_out.output());
    assert!(locked_out.output().contains("changed while this node was away"), "{}", locked_out.output());
}
