//! Channels between released versions and this one, as clients and as members.

use std::path::{Path, PathBuf};

use crate::fixtures::lab::durable::FLAGS;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, binary, within};
use crate::fixtures::releases::released;

fn subscribe(lab: &Lab, program: &Path, name: &str) -> Process {
    let mut command = lab.command(0, program);
    command.args(["subscribe", "news", "--timeout", "60s"]);
    Process::spawn(command, &lab.file(name))
}

#[test]
#[ignore = "long"]
fn old_and_new_clients_hear_each_other_through_an_upgrade_from_level_3() {
    let Some(old) = released("0.1.2") else { return };
    let Some(mut lab) = Lab::bridge(2) else { return };
    for node in 0..2 {
        lab.programs.insert(node, old.clone());
        lab.up_durable_with(node, &[&FLAGS[..], &["--partitions", "1"]].concat());
    }
    let (programs, mut subscribers) = ([("old", old), ("new", PathBuf::from(binary()))], Vec::new());
    for stage in 0..4 {
        if let 1 | 2 = stage {
            lab.stop(stage - 1);
            lab.programs.remove(&(stage - 1));
            lab.up_durable(stage - 1);
        }
        lab.settled();
        if stage == 3 {
            assert_eq!(lab.cli(0, &["upgrade", "finish"]).code, Some(0));
        }
        // The subscribers of earlier stages stay.
        subscribers.extend(programs.iter().map(|(age, it)| subscribe(&lab, it, &format!("{age}-{stage}"))));
        for (age, program) in &programs {
            let message = format!("from the {age} program in stage {stage}");
            // A message from before a subscription, or before its return to a member, reaches nobody.
            within(LIMIT, &message, || {
                let mut publish = lab.command(1, program);
                publish.args(["publish", "news", &message]);
                let said = Lab::said(publish);
                assert_eq!(said.code, Some(0), "{said:?}");
                subscribers.iter().all(|subscriber| subscriber.output().contains(&message)).then_some(())
            });
        }
    }
    assert_eq!(lab.heard("cannot read") + lab.heard("message refused"), 0);
}
