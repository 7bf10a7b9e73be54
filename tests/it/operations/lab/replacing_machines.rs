//! Machines are replaced and removed as the manual says, and the number of replicas changes.

use crate::fixtures::lab::{LIMIT, Lab, operator, within};

const UPGRADING: &str = include_str!("../../../../src/docs/upgrading.md");
const SMALL: [&str; 4] = ["--lan", "--open", "--partitions", "4"];

impl Lab {
    fn refuses(&self, words: &[&str], code: i32, why: &str) {
        let said = self.cli(0, words);
        assert!(said.code == Some(code) && said.err.contains(why), "{words:?}: {said:?}");
    }

    /// Types each line of a recipe on the machine that its comment names.
    fn follow_recipe(&mut self, title: &str) {
        let (_, text) = UPGRADING.split_once(&format!("### {title}\n")).expect("the recipe");
        let block = text.split("```").nth(1).expect("its commands");
        let number = |name: &str| name.trim_start_matches("db").parse::<usize>().expect("a machine") - 1;
        for line in block.replace("@ticket", &format!("@{}", self.file("ticket").display())).lines().skip(1) {
            let (command, machine) = line.split_once("# on ").expect("a machine");
            let words: Vec<&str> =
                command.strip_prefix("roundtable").expect("a command").split_whitespace().collect();
            if let ["up", flags @ ..] = &words[..] {
                self.up_with(number(machine), flags);
                self.ready(number(machine));
            } else {
                self.output_of(number(machine), &words);
            }
            if let ["stop", name] = words[..] {
                self.gone(number(name));
            }
        }
        self.settled();
        assert_eq!(self.members(0).expect("members").members.len(), self.nodes.len(), "{title}");
    }

    /// Waits until these nodes have the one block of the dataset. The verdict of `members` covers only partitions.
    fn have_the_block(&self, nodes: &[usize]) {
        let has_it = |node: &usize| Self::blocks_in(&self.home(*node).join("1")).len() == 1;
        within(LIMIT, "the block is copied", || nodes.iter().all(has_it).then_some(()));
    }

    fn has_its_data(&self, node: usize, lines: &str) {
        let keys = self.output_of(node, &["scan", "key"]);
        assert_eq!(keys.lines().filter(|line| line.contains("first")).count(), operator::KEYS, "{keys}");
        assert!(self.output_of(node, &["dataset", "get", "lines"]) == lines);
    }
}

#[test]
#[ignore = "slow"]
fn a_machine_and_a_disk_are_replaced_and_three_nodes_become_one_and_three_again() {
    let Some(mut lab) = Lab::named_machines(4) else { return };
    lab.up_with(0, &["--lan", "--no-mdns", "--partitions", "4"]);
    lab.ready(0);
    let ticket = lab.file("ticket").display().to_string();
    lab.output_of(0, &["ticket", "--save", &ticket]);
    for node in [1, 2] {
        lab.up_with(node, &["--join", &format!("@{ticket}")]);
    }
    lab.settled();
    lab.writes_and_reads(0, "first");
    let (file, lines) = lab.lines(1);
    lab.output_of(0, &["dataset", "put", "lines", &file]);
    lab.have_the_block(&[0, 1, 2]);
    lab.refuses(&["remove", "db3"], 1, "stop it first");

    lab.kill(2);
    lab.follow_recipe("Replace a machine");
    lab.kill(1);
    lab.has_its_data(3, &lines);
    std::fs::remove_dir_all(&lab.hosts[1].state_dir).expect("the old disk");
    lab.follow_recipe("Replace a disk");
    let before = lab.ids();
    lab.follow_recipe("Run fewer nodes");
    lab.has_its_data(0, &lines);
    lab.put(0, "later", "alone");
    lab.says(0, &format!("asked to remove {}", before[&1]));

    for node in [1, 3] {
        lab.up_with(node, &[]);
    }
    within(LIMIT, "two new nodes are members", || {
        let members = lab.members(0)?.members;
        (members.len() == 3 && [1, 3].iter().all(|node| !members.contains_key(&before[node]))).then_some(())
    });
    within(LIMIT, "any one machine may stop", || {
        (lab.json(0, &["members"])?["any_one_machine"]["may_stop"] == true).then_some(())
    });
    assert_eq!(lab.heard("created the swarm"), 1);
    lab.have_the_block(&[1, 3]);
    lab.kill(0);
    assert_eq!(lab.get(3, "later"), "alone");
    lab.has_its_data(3, &lines);
}

#[test]
#[ignore = "slow"]
fn a_replaced_node_can_be_removed_for_as_long_as_it_is_dialled() {
    let Some(mut lab) = Lab::bridge(5) else { return };
    let Some(library) = lab.shared_library("operations/lab/later.c") else { return };
    let later = lab.file("later");
    let up = |lab: &mut Lab, node: usize| {
        lab.environment
            .insert(node, vec![("LD_PRELOAD", library.clone().into()), ("LATER", later.clone().into())]);
        let name = ["ash", "oak", "elm", "elm", "lime"][node];
        lab.up_durable_with(node, &[&SMALL[..], &["--replace-after", "1s", "--name", name]].concat());
    };
    (0..5).for_each(|node| up(&mut lab, node));
    lab.settled();
    let ids = lab.ids();
    for node in [3, 4] {
        lab.kill(node);
        lab.settled();
    }
    // Gossip would remember the two for an hour of real time.
    lab.kill_all();
    (0..3).for_each(|node| up(&mut lab, node));
    let all_list = |lab: &Lab, state: Option<&str>| {
        let lists = |asked: usize| {
            let members = lab.members(asked)?.members;
            let state_of = |node| members.get(&ids[node]).map(|member| member.state.as_str());
            ([&3, &4].map(state_of) == [state; 2]).then_some(())
        };
        within(LIMIT, &format!("all list the two as {state:?}"), || (0..3).try_for_each(lists));
    };
    lab.settled();
    all_list(&lab, Some("dead"));
    std::fs::write(&later, "").expect("a file");
    all_list(&lab, None);

    // No id has an `l`, so these names can't be the end of one.
    lab.refuses(&["remove", "larch"], 1, "no member is called");
    lab.output_of(0, &["remove", "lime"]);
    let refusal = lab.cli(0, &["remove", "elm"]).err;
    let advised =
        refusal.rsplit('`').nth(1).and_then(|it| it.strip_prefix("roundtable remove ")).expect(&refusal);
    assert_eq!(lab.json(0, &["remove", advised]).expect("an answer")["removed"], ids[&3]);
    for node in [3, 4] {
        let is_gone =
            || lab.cli(0, &["remove", &ids[&node]]).err.contains("no member is called").then_some(());
        within(LIMIT, "no member dials it", is_gone);
    }
}

#[test]
#[ignore = "slow"]
fn the_recipes_work_on_five_nodes_of_which_none_holds_everything() {
    let Some(mut lab) = Lab::named_machines(6) else { return };
    lab.up_with(0, &["--lan", "--no-mdns", "--partitions", "16"]);
    lab.ready(0);
    let ticket = lab.file("ticket").display().to_string();
    lab.output_of(0, &["ticket", "--save", &ticket]);
    for node in [1, 2, 4, 5] {
        lab.up_with(node, &["--join", &format!("@{ticket}")]);
    }
    lab.settled();
    lab.writes_and_reads(0, "first");
    let (file, lines) = lab.lines(1);
    lab.output_of(0, &["dataset", "put", "lines", &file]);

    lab.kill(2);
    lab.follow_recipe("Replace a machine");
    lab.kill(1);
    std::fs::remove_dir_all(&lab.hosts[1].state_dir).expect("the old disk");
    lab.follow_recipe("Replace a disk");
    lab.follow_recipe("Run fewer nodes");
    lab.has_its_data(4, &lines);
}

#[test]
#[ignore = "slow"]
fn the_cure_that_verify_advises_for_one_odd_node_of_five_keeps_the_swarm_serving() {
    let Some(mut lab) = Lab::named_machines(5) else { return };
    let flags = ["--lan", "--open", "--partitions", "16"];
    lab.up_all_durable_with(0..5, &flags);
    lab.settled();
    lab.writes_and_reads(0, "first");
    lab.kill_all();
    let copy = |lab: &Lab, node: usize| lab.file(&format!("copy{node}"));
    for node in 0..4 {
        lab.script(0, &format!("cp -a {} {}", lab.data_dir(node).display(), copy(&lab, node).display()));
    }
    lab.up_all_durable_with(0..5, &flags);
    lab.settled();
    // The logs fork, and db5 alone has the lost branch.
    let import = |lab: &Lab, branch: &str| {
        let lines = format!(r#"seq 100 | sed 's/.*/{{"key":"{branch}&","value":"v"}}/'"#);
        lab.script(0, &format!(r#"{lines} | "$0" import - --timeout 60s"#));
    };
    import(&lab, "lost");
    // With later entries, db5 stores that those are committed.
    import(&lab, "later");
    let terms = |lab: &Lab, node: usize| -> Vec<u64> {
        let status = within(LIMIT, "it answers", || lab.json(node, &["status"]));
        status["replicas"]
            .as_array()
            .expect("replicas")
            .iter()
            .map(|it| it["term"].as_u64().expect("a term"))
            .collect()
    };
    let lost_term = terms(&lab, 4).into_iter().max();
    lab.kill_all();
    for node in 0..4 {
        std::fs::remove_dir_all(lab.data_dir(node)).expect("a directory");
        std::fs::rename(copy(&lab, node), lab.data_dir(node)).expect("its copy");
    }
    // Each restart raises the terms. Below that of db5, it could win an election.
    loop {
        lab.up_all_durable_with(0..4, &flags);
        within(LIMIT, "the four serve", || lab.json(0, &["scan", "--count"]));
        if (0..4).flat_map(|node| terms(&lab, node)).min() > lost_term {
            break;
        }
        lab.kill_all();
    }
    import(&lab, "kept");
    lab.up_durable_with(4, &flags);
    let advice =
        within(LIMIT, "replicas differ", || Some(lab.cli(0, &["verify"])).filter(|it| it.code == Some(4)));
    assert!(
        advice.out.contains("Stop the node that differs, and run `roundtable remove NODE`"),
        "{advice:?}"
    );

    lab.stop(4);
    let count = |lab: &Lab| lab.output_of(0, &["scan", "kept", "--count", "--timeout", "60s"]);
    assert_eq!(count(&lab).trim(), "100");
    within(LIMIT, "it is removed", || lab.json(0, &["remove", "db5"]));
    lab.up_durable_with(4, &flags);
    within(LIMIT, "it is a member again", || lab.members(0).filter(|it| it.members.len() == 5));
    within(LIMIT, "the replicas are equal", || lab.json(0, &["verify"]).filter(|it| it["equal"] == 16));
    assert_eq!(count(&lab).trim(), "100");
}

#[test]
#[ignore = "slow"]
fn a_node_that_a_quorum_or_a_dataset_needs_is_not_removed() {
    let Some(mut lab) = Lab::named_machines(2) else { return };
    lab.up_durable_with(1, &SMALL);
    lab.ready(1);
    let (file, _) = lab.lines(2);
    lab.output_of(1, &["dataset", "put", "lines", &file]);
    lab.up_durable_with(0, &[&SMALL[..], &["--data-limit", "1KiB", "--replicas", "5"]].concat());
    lab.says(0, "this one keeps 3");
    lab.settled();
    lab.kill(1);
    lab.refuses(&["remove", "db2"], 5, "no quorum in 4 partitions");
    lab.up_durable_with(1, &SMALL);
    lab.settled();
    lab.stop(1);
    lab.refuses(&["remove", "db2"], 1, "the dataset `lines`");
    lab.output_of(0, &["dataset", "del", "lines"]);
    lab.output_of(0, &["remove", "db2"]);
}

#[test]
#[ignore = "long"]
fn with_five_replicas_any_two_of_five_machines_may_fail() {
    let Some(mut lab) = Lab::named_machines(5) else { return };
    lab.up_all_durable_with(0..5, &[&SMALL[..], &["--replicas", "5"]].concat());
    within(LIMIT, "any two machines may stop", || {
        (lab.json(0, &["members"])?["may_stop_at_once"]["machines"] == 2).then_some(())
    });
    lab.members_show(0, "any two nodes may stop now");
    lab.writes_and_reads(0, "first");
    let (file, lines) = lab.lines(2);
    lab.output_of(0, &["dataset", "put", "lines", &file]);

    for (count, may_stop) in [(3, "any one node may stop now:"), (5, "any two nodes may stop now")] {
        assert_eq!(
            lab.output_of(0, &["replicas", &count.to_string()]),
            format!("the swarm keeps {count} replicas\n")
        );
        lab.members_show(1, may_stop);
        let copies = || (0..5).map(|node| lab.blocks(node).len()).sum::<usize>();
        within(LIMIT, "the blocks have followed", || (copies() == 2 * count).then_some(()));
    }
    assert_eq!(lab.heard("only for a new swarm"), 0);

    lab.kill_all();
    lab.up_all_durable_with(0..3, &SMALL);
    within(LIMIT, "each partition has a quorum", || (lab.cli(0, &["status"]).code == Some(0)).then_some(()));
    assert_eq!(lab.output_of(0, &["replicas"]), "the swarm keeps 5 replicas\n");
    lab.has_its_data(0, &lines);
    lab.put(0, "later", "second");
    lab.refuses(&["replicas", "3"], 1, "every member must answer");
}
