//! Several swarms on one machine: commands, their children and their advice reach the one that is meant.

use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, binary, within};

const STAGING: &[&str] = &["--swarm", "staging"];

impl Lab {
    /// Starts a small node with a default directory, and waits until it is in its swarm.
    fn up_small(&mut self, node: usize, flags: &[&str]) {
        self.up_with(node, &[&["--partitions", "1"], flags].concat());
        self.ready(node);
    }

    /// Node 0 runs the swarm `default`, and node 1 `staging`. The key `whose` tells them apart.
    fn with_staging() -> Self {
        let mut lab = Self::this_machine();
        lab.up_small(0, &[]);
        lab.up_small(1, STAGING);
        lab.script(0, r#""$0" put whose production && "$0" put whose staging --swarm staging"#);
        lab
    }
}

/// The first command that a text advises, and that begins so, as a line of a script.
fn advised(text: &str, command: &str) -> String {
    let (_, rest) = text.split_once(&format!("`roundtable {command}")).unwrap_or_else(|| panic!("{text}"));
    format!("\"$0\" {command}{}", rest.split('`').next().unwrap())
}

#[test]
fn options_beat_variables_and_those_beat_the_saved_choice() {
    let mut lab = Lab::with_staging();
    lab.script(0, r#""$0" ticket --save production"#);
    let whose = |lab: &Lab, before: &str, options: &str| {
        lab.try_script(0, &format!("{before} \"$0\" get whose {options}"))
    };
    assert_eq!(whose(&lab, "ROUNDTABLE_SERVER=@production", "--swarm staging").out, "staging");
    assert_eq!(whose(&lab, "", "--server @production --swarm staging").code, Some(2));
    let mistyped = whose(&lab, "", "--swarm stagin");
    assert!(mistyped.code == Some(6) && !mistyped.err.contains("roundtable up"), "{mistyped:?}");

    lab.script(0, r#""$0" login --use staging"#);
    let listed = lab.json(0, &["login"]).unwrap();
    let listed = listed.as_array().unwrap().iter().map(|it| format!("{} {}", it["name"], it["current"]));
    assert_eq!(listed.collect::<Vec<_>>(), [r#""default" false"#, r#""staging" true"#]);
    for option in ["get --swarm", "login --use"] {
        let offered = lab.script(0, &format!("\"$0\" completions fish -- {option} st"));
        assert!(offered.starts_with("none\nstaging\t"), "{offered}");
    }
    assert_eq!(whose(&lab, "", "").out, "staging");
    assert_eq!(whose(&lab, "ROUNDTABLE_SWARM=default", "").out, "production");

    // Neither the end of a node nor the start of one changes the choice.
    lab.terminate(1);
    assert_eq!(whose(&lab, "", "").code, Some(6));
    lab.terminate(0);
    lab.up_small(0, &["--swarm", "default"]);
    assert_eq!(whose(&lab, "", "").code, Some(6));
    let mut plain = lab.start_script(0, "plain", r#"exec "$0" up"#);
    plain.says("this node is for your current swarm `staging`", LIMIT);
    within(LIMIT, "staging is back", || (whose(&lab, "", "").out == "staging").then_some(()));
}

#[test]
fn the_only_swarm_needs_no_name_and_stays_current_beside_a_second_one() {
    let mut lab = Lab::this_machine();
    let directory = lab.file("shop");
    lab.up_small(0, &["--swarm", "shop", "--data-dir", directory.to_str().unwrap()]);
    lab.put(0, "whose", "shop");
    lab.terminate(0);
    lab.up_small(1, STAGING);
    let said = lab.cli(0, &["put", "whose", "lost"]);
    assert_eq!(said.code, Some(6), "{said:?}");
    let _node = lab.start_script(0, "again", &format!("exec {}", advised(&said.err, "up")));
    within(LIMIT, "the node is back", || (lab.cli(0, &["get", "whose"]).out == "shop").then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_crash_leads_no_command_into_another_swarm_of_the_same_name() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_small(0, &["--lan", "--no-mdns"]);
    lab.up_small(1, &[]);
    lab.put(0, "whose", "team");
    let ticket = lab.cli(0, &["ticket"]).out;
    let mut joined =
        lab.start_script(1, "joined", &format!("exec \"$0\" up --weight 0 --no-mdns --join {ticket}"));
    joined.says("joined the swarm", LIMIT);
    let ambiguous = lab.cli(1, &["get", "whose"]);
    assert_eq!(ambiguous.code, Some(2), "{ambiguous:?}");
    lab.script(1, &advised(&joined.says("login --use", LIMIT), "login --use"));
    assert_eq!(lab.get(1, "whose"), "team");
    joined.kill();
    let said = lab.cli(1, &["lock", "nightly", "--", "true"]);
    assert_eq!(said.code, Some(6), "{said:?}");
    let mut again = lab.start_script(1, "again", &format!("exec {}", advised(&said.err, "up")));
    again.says("back in the swarm", LIMIT);
    assert_eq!(lab.get(1, "whose"), "team");
}

#[test]
fn beside_another_swarm_called_default_a_command_must_name_one_unless_the_user_has_chosen() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_small(0, &["--lan", "--no-mdns"]);
    lab.put(0, "whose", "team");
    assert_eq!(lab.cli(1, &["login", lab.cli(0, &["ticket"]).out.trim()]).code, Some(0));
    lab.up_small(1, &[]);
    let said = lab.cli(1, &["put", "whose", "test"]);
    assert_eq!(said.code, Some(2), "{said:?}");
    let options = said.err.lines().filter_map(|line| line.strip_prefix("  --swarm ")?.split(": ").next());
    let [team, test] = options.collect::<Vec<_>>()[..] else { panic!("{said:?}") };
    lab.output_of(1, &["put", "whose", "test", "--swarm", test]);
    lab.terminate(1);
    assert_eq!(lab.get(1, "whose"), "team");
    lab.up_small(1, &[]);
    lab.output_of(1, &["login", "--use", team]);
    assert_eq!(lab.get(1, "whose"), "team");
}

#[test]
#[ignore = "slow"]
fn a_script_under_a_lock_reaches_its_own_node_and_its_own_login() {
    let lab = Lab::with_staging();
    lab.script(0, r#""$0" ticket --rights write --prefix cron/ --save cron"#);
    let locked = |script: &str| {
        lab.try_script(0, &format!(r#""$0" lock cron/it --server @cron -- sh -ec '{script}' "$0""#))
    };
    assert_eq!(locked(r#""$0" get whose"#).out, "production", "the node here gives its rights");
    assert_eq!(locked(r#"mkdir -m 700 own; "$0" put cron/stray 1 --runtime-dir own"#).code, Some(6));
    assert_eq!(locked(r#""$0" login --use staging >&2; "$0" get whose"#).out, "staging");
    assert_eq!(locked(r#""$0" get whose"#).out, "production", "the login of another script doesn't count");
}

#[test]
#[ignore = "slow"]
fn each_run_of_a_test_gets_the_usual_ports() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    for directory in ["run1", "run2"] {
        let secret = secret_file(&lab, "secret");
        let directory = lab.file(directory).display().to_string();
        lab.up_small(0, &["--redis", "--http", "--secret-file", &secret, "--data-dir", &directory]);
        assert!(lab.says(0, " listens on ").ends_with(":7400"));
        let (redis, page) = lab.ports(0);
        assert_eq!(format!("{redis} {page}"), "6379 http://127.0.0.1:7480/");
        lab.terminate(0);
    }
}

#[test]
fn a_node_with_the_name_of_a_login_advises_to_join() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_small(0, &["--lan", "--no-mdns", "--swarm", "staging"]);
    assert_eq!(lab.cli(1, &["login", lab.cli(0, &["ticket"]).out.trim()]).code, Some(0));
    let mut node = lab.start_script(1, "namesake", r#"exec "$0" up --swarm staging --partitions 1"#);
    node.says("may create another swarm of that name", LIMIT);
}

#[test]
#[ignore = "slow"]
fn commands_inherit_the_swarm_unless_they_name_another() {
    let mut lab = Lab::with_staging();
    lab.script(
        0,
        r#""$0" ticket --save production; "$0" ticket --swarm staging --rights write --save staging"#,
    );
    for parent in [
        "lock it --swarm staging",
        "elect it --server @staging",
        "register it here --server - <staging",
        "lock it --swarm staging -- \"$0\" lock inner",
    ] {
        let child = r#"sh -c 'cd /; "$0" get whose; "$0" get whose --swarm default' "$0""#;
        let said = lab.script(0, &format!("ROUNDTABLE_SERVER=@production \"$0\" {parent} -- {child}"));
        assert_eq!(said, "stagingproduction", "{parent}");
    }
    for variable in ["ROUNDTABLE_SWARM=default", "ROUNDTABLE_SERVER=@production"] {
        let line = format!(r#""$0" lock it --server @staging -- env {variable} "$0" get whose"#);
        assert_eq!(lab.script(0, &line), "production");
    }
    let address = lab.says(1, " listens on ").rsplit(' ').next().unwrap().to_owned();
    for (variables, options) in [("ROUNDTABLE_SWARM=staging", ""), ("", "--swarm staging")] {
        let line =
            format!(r#"{variables} ROUNDTABLE_SERVER={address} "$0" lock it {options} -- "$0" get whose"#);
        assert_eq!(lab.script(0, &line), "staging");
    }
    let offer = format!("whose={} get {{}}", std::path::absolute(binary()).unwrap().display());
    lab.terminate(1);
    lab.up_small(1, &["--swarm", "staging", "--program", &offer]);
    assert_eq!(
        lab.script(0, r#"echo whose | "$0" job run whose --input - --swarm staging"#).trim(),
        "staging"
    );
}

#[test]
#[cfg(target_os = "linux")]
fn advice_can_be_pasted_and_shows_no_secret() {
    let lab = Lab::with_staging();
    lab.script(0, r#""$0" ticket --swarm staging --save staging"#);
    let busy = |options: &str| {
        lab.try_script(0, &format!(r#""$0" lock it {options} -- "$0" lock it --wait 0s {options} -- true"#))
            .err
    };
    assert_eq!(
        advised(&busy("--server @staging"), "locks"),
        r#""$0" locks --swarm staging --server @staging"#
    );
    assert_eq!(
        advised(&busy("--server $(cat staging)"), "locks"),
        r#""$0" locks --swarm staging --server TICKET"#
    );
    // Data is no advice.
    let listed =
        lab.script(0, r#""$0" put '`roundtable up`' 1 --swarm staging >&2; "$0" scan '`' --swarm staging"#);
    assert!(listed.starts_with("`roundtable up`\t"), "{listed}");

    let said = lab.script(0, r#""$0" up --background --swarm test --partitions 1"#);
    let stopped = lab.try_script(0, &advised(&said, "stop"));
    let still_runs = lab.cli(0, &["stop", "--swarm", "test", "--timeout", "2s"]).code == Some(0);
    assert!(!still_runs && stopped.out.contains("`roundtable up --swarm test`"), "{stopped:?}");
    assert_eq!(lab.get(0, "whose"), "production");
}

#[test]
#[ignore = "slow"]
fn a_start_keeps_weight_and_zone_whatever_its_other_options() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_small(0, &["--lan", "--no-mdns", "--weight", "7", "--zone", "a"]);
    let ticket = lab.cli(0, &["ticket"]).out;
    lab.up_small(1, &["--join", ticket.trim(), "--no-mdns", "--weight", "0"]);
    for (node, options, kept, weight, zone) in [
        (1, &[][..], "--weight 0", 0, None),
        (1, &["--no-mdns", "--name", "desk"], "--weight 0", 0, None),
        (0, &[], "--weight 7 --zone a", 7, Some("a")),
        (0, &["--lan", "--no-mdns", "--http=0"], "--weight 7 --zone a", 7, Some("a")),
    ] {
        lab.terminate(node);
        lab.up_with(node, options);
        lab.ready(node);
        assert!(lab.node(node).output().contains(&format!("continues with {kept},")));
        let id = lab.id(node);
        within(LIMIT, "the node has its place", || {
            let members = lab.json(node, &["members"])?;
            let member = members["members"].as_array()?.iter().find(|it| it["node"] == id)?;
            (member["weight"] == weight && member["zone"].as_str() == zone).then_some(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn advice_names_the_swarm_of_its_node_whichever_is_current() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_small(0, &["--lan", "--no-mdns", "--swarm", "staging"]);
    let ticket = lab.cli(0, &["ticket"]).out;
    lab.up_small(1, &["--join", ticket.trim(), "--no-mdns", "--weight", "0"]);
    lab.terminate(1);
    lab.up_small(1, &["--swarm", "test", "--lan", "--no-mdns"]);
    assert_eq!(advised(&lab.says(1, "to let another"), "invite"), r#""$0" invite --swarm test"#);

    let stopped = Lab::with_staging().cli(0, &["stop"]).out;
    assert_eq!(advised(&stopped, "up"), r#""$0" up --swarm default"#);
}

#[test]
fn nodes_keep_their_ports_in_any_order() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let mut ports = |node: usize| {
        lab.up_small(node, &[&["--redis", "--http"], [&[], STAGING][node]].concat());
        let own = lab.says(node, " listens on ").rsplit(':').next().unwrap().to_owned();
        let (redis, page) = lab.ports(node);
        lab.terminate(node);
        format!("{own} {redis} {page}")
    };
    let (production, staging) = ("7400 6379 http://127.0.0.1:7480/", "7401 6380 http://127.0.0.1:7481/");
    assert_eq!([0, 1, 1, 0].map(&mut ports), [production, staging, staging, production]);
}

#[test]
#[ignore = "slow"]
fn a_node_takes_the_usual_port_back_only_from_a_passing_node_of_its_swarm() {
    for (swarm, afterwards) in [("default", "6379"), ("other", "6380")] {
        let Some(mut lab) = Lab::machine_without_network() else { return };
        lab.up_ready(0, &["--redis", "--partitions=1", "--swarm", swarm]);
        lab.up_small(1, &["--redis", "--http"]);
        assert_eq!(lab.ports(1).0, "6380");
        lab.kill_all();
        lab.up_small(1, &["--redis", "--http"]);
        assert_eq!(lab.ports(1).0, afterwards, "beside `{swarm}`");
    }
}

#[test]
fn members_are_sorted_and_fit_a_terminal() {
    let mut lab = Lab::this_machine();
    for (node, name) in ["oak", "elm", "ash"].into_iter().enumerate() {
        lab.up_ready(node, &["--partitions", "1", "--name", name]);
    }
    let piped = within(LIMIT, "all have names", || {
        Some(lab.cli(0, &["members"]).out)
            .filter(|out| ["oak", "elm", "ash"].iter().all(|it| out.contains(it)))
    });
    assert_eq!(
        piped.lines().skip(2).take(4).map(|line| &line[..3]).collect::<Vec<_>>(),
        ["NOD", "ash", "elm", "oak"]
    );
    assert!(piped.contains("LEADS") && piped.contains("PROGRAM"), "{piped}");
    let mut terminal = lab.start_script(0, "terminal", r#"script -qec "stty cols 80; $0 members" /dev/null"#);
    terminal.ended(LIMIT);
    let shown = terminal.output();
    assert!(shown.contains("MEMORY") && shown.lines().all(|line| line.chars().count() <= 80), "{shown}");
}

#[test]
#[ignore = "slow"]
fn a_code_that_finds_nobody_advises_an_address_and_goes_on() {
    let Some(lab) = Lab::bridge(1) else { return };
    let mut login = lab.begin("login", &["login", "4-violin-harbor"]);
    within(LIMIT, "the advice, or the end", || {
        (login.output().contains("CODE@ADDRESS") || login.try_ended().is_some()).then_some(())
    });
    assert!(!login.output().contains("not let in"), "{}", login.output());
}
