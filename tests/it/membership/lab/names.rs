//! Names of nodes, as users give, see and type them.

use crate::fixtures::lab::{LIMIT, Lab, within};

#[test]
#[ignore = "slow"]
fn a_node_is_shown_and_chosen_by_its_name() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "2", "--name", "kitchen"]);
    lab.up(1, &["--name", "twin"]);
    lab.up(2, &["--name", "twin"]);
    lab.settled();
    let (kitchen, twin) = (lab.id(0), lab.id(1));
    let shown = |name: &str, id: &str| format!("{name}..{}", &id[id.len() - 6..]);
    for command in [&["members"][..], &["ring"], &["where", "k"]] {
        let out = lab.cli(0, command).out;
        assert!(out.contains(&shown("kitchen", &kitchen)) && out.contains(&shown("twin", &twin)), "{out}");
    }
    let status = lab.json(0, &["status", "kitchen"]).unwrap();
    assert_eq!((&status["node"], &status["node_name"]), (&kitchen.as_str().into(), &"kitchen".into()));
    assert_eq!(lab.json(0, &["status", &shown("twin", &twin)]).unwrap()["node"], twin.as_str());

    let said = lab.cli(0, &["leave", "twin"]);
    assert!(said.code == Some(1) && said.err.contains(&shown("twin", &twin)), "{said:?}");
    assert_eq!(lab.cli(0, &["status", &shown("kitchen", &twin)]).code, Some(1));
    assert_eq!(lab.cli(0, &["up", "--in-memory", "--name", "two words"]).code, Some(2));

    // A name matters most when its node is missing.
    lab.kill(0);
    within(LIMIT, "the dead node has its name", || {
        let members = lab.json(0, &["members"])?;
        let dead = members["members"].as_array()?.iter().find(|member| member["state"] == "dead")?;
        assert_eq!(dead["name"], "kitchen");
        Some(())
    });
}
