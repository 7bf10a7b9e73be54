//! The table of situations: what a machine knows, what a command says, and which swarm that means.
//!
//! A swarm is written `NAME:NUMBER`, and the number gives its id, its secret and its address.

mod histories;

use super::choice::{Asked, Source, choose};
use super::current::{Arrival, Succession};
use super::known::{Known, Swarm};
use super::logins::Logins;
use super::saved::Saved;
use crate::systemd::{End, Record};
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::Ticket;
use roundtable_net::rendezvous::{RegisteredStage, Registration};
use roundtable_node::internal::DataDirInfo;

fn id(number: u8) -> SwarmId {
    SwarmId(u128::from(number) << 124)
}

fn ticket(swarm: &str) -> Ticket {
    let (name, number) = swarm.split_once(':').unwrap();
    let number = number.parse().unwrap();
    let secret = Secret::from_bytes([number; 32]);
    Ticket::of_node(name, Some(id(number)), Some(&secret), &[format!("/ip4/10.0.0.{number}/tcp/7400")])
}

/// Each word is `KIND=SWARM`.
fn machine(words: &str) -> Known {
    let (mut nodes, mut directories, mut services) = (Vec::new(), Vec::new(), Vec::new());
    let (mut logins, mut saved) = (Logins::default(), None);
    let mut apart = None;
    // The swarms that have come after `login --use`.
    let mut later = Vec::new();
    for (index, (kind, swarm)) in (0..).zip(words.split_whitespace().map(|it| it.split_once('=').unwrap())) {
        let ticket = ticket(swarm);
        let (name, swarm) = (ticket.name.clone(), ticket.swarm);
        let secret = ticket.secret.as_ref().map(|secret| Hidden(secret.to_text()));
        later.extend((kind == "later-node").then_some(swarm));
        match kind {
            "node" | "later-node" | "joined-node" | "app" => nodes.push(Registration {
                swarm: name,
                node: NodeId::from_public_key([index; 32]).to_string(),
                addresses: ticket.addresses,
                secret,
                stage: RegisteredStage::Member(swarm.unwrap()),
                is_secret_made_up: false,
                is_invited: kind == "joined-node",
                is_transient: kind == "app",
                has_data_on_disk: false,
                client_ports: Vec::new(),
                reached: std::collections::BTreeMap::new(),
            }),
            "data" | "joined-data" => {
                let joined = Vec::from_iter((kind == "joined-data").then(|| Hidden(String::new())));
                let node = DataDirInfo {
                    swarm,
                    swarm_name: name,
                    joined,
                    secret: ticket.secret,
                    ..DataDirInfo::default()
                };
                directories.push((index.to_string().into(), node));
            }
            "service" | "left-service" | "memory-service" => {
                let end = (kind == "left-service").then_some(End::Left);
                let directory = (kind != "memory-service").then(|| "data".into());
                services.push(Record { directory, name, swarm, secret, end, ..Record::default() });
            }
            "login" => logins.others.extend(logins.current.replace(ticket)),
            "aside-login" => {
                logins.aside.extend(swarm);
                logins.others.push(ticket);
            }
            "older-login" => logins.others.push(ticket),
            "older-choice" => logins.older_choice = Some(Saved { name, swarm, ..Saved::default() }),
            "apart" => apart = Some("test".into()),
            "saved" | "older-fixed" => {
                saved = Some(Saved { name, swarm, is_fixed: kind == "older-fixed", ..Saved::default() });
            }
            "fixed" => {
                let chosen_over = Some(Vec::new());
                saved = Some(Saved { name, swarm, is_fixed: true, chosen_over, is_on_network: None });
            }
            "saved-local" | "saved-lan" => {
                let is_on_network = Some(kind == "saved-lan");
                saved = Some(Saved { name, swarm, is_on_network, ..Saved::default() });
            }
            "saved-name" => saved = Some(Saved { name, ..Saved::default() }),
            _ => panic!("{kind}"),
        }
    }
    let mut known = Known::of(nodes, directories, services, &logins, saved, apart);
    if let Some(Saved { chosen_over: Some(keys), .. }) = &mut known.saved {
        keys.extend(known.swarms.iter().map(Swarm::key).filter(|key| !later.contains(key)));
    }
    known
}

/// `--` begins an option, `$` a variable, and `^` what the parent has passed on.
fn asked(words: &str) -> Asked {
    let mut asked = Asked::default();
    for (option, value) in words.split_whitespace().map(|it| it.split_once('=').unwrap()) {
        let source = if option.starts_with('$') { Source::Variable } else { Source::Option };
        match option.trim_start_matches(['-', '$']) {
            "swarm" => asked.swarm = Some((value.to_owned(), source)),
            "ticket" => {
                asked.servers.0.push(Hidden(ticket(value).to_string()));
                asked.servers.1 = source;
            }
            "address" => asked.servers = (vec![Hidden(format!("10.0.0.{value}:7400"))], source),
            "secret" => asked.secret = ticket(value).secret,
            "^here" | "^ticket" => {
                let parent = ticket(value);
                asked.swarm = Some((parent.name.clone(), Source::Parent));
                let here = Ticket { secret: None, addresses: Vec::new(), ..parent.clone() };
                asked.parent = Some(if option == "^here" { here } else { parent });
            }
            _ => panic!("{option}"),
        }
    }
    asked
}

/// The swarm and the way to it, or the exit code.
fn outcome(known: &str, words: &str) -> String {
    let choice = match choose(&mut machine(known), asked(words)) {
        Ok(choice) => choice,
        Err(failure) => return format!("exit {}", failure.code.number()),
    };
    let id = choice.reached();
    let way = match (choice.servers.0.is_empty(), &choice.login) {
        (false, None) => "server",
        (false, Some(_)) => "server with login",
        (true, Some(_)) => "login",
        (true, None) if choice.swarm.is_some_and(|swarm| !swarm.nodes.is_empty()) => "node",
        (true, None) => "down",
    };
    format!("{}{} {way}", choice.name, id.map_or_default(|id| format!(":{}", id.0 >> 124)))
}

const TWO: &str = "node=default:1 data=default:1 node=staging:2 data=staging:2";

/// What the machine knows, what the command says, and the outcome.
const SITUATIONS: &[(&str, &str, &str)] = &[
    // One swarm is the one, whatever its name.
    ("", "", "default down"),
    ("node=shop:1", "", "shop:1 node"),
    ("data=shop:1", "", "shop:1 down"),
    ("service=shop:1", "", "shop:1 down"),
    ("left-service=shop:1", "", "shop:1 down"),
    ("login=shop:1", "", "shop:1 login"),
    ("older-login=shop:1", "", "shop:1 login"),
    ("node=shop:1", "--swarm=default", "default down"),
    // Without a current swarm, the only one that runs.
    ("node=default:1 node=staging:2", "", "exit 2"),
    ("node=default:1 app=default:2", "", "exit 2"),
    ("data=shop:1 data=staging:2", "", "exit 6"),
    // The current swarm stays, whether it runs or not.
    (TWO, "", "default:1 node"),
    ("data=shop:1 node=staging:2", "", "shop:1 down"),
    ("data=shop:1 node=shop:1 app=demo:2", "", "shop:1 node"),
    ("saved=shop:1 data=staging:2 node=staging:2", "", "shop:1 down"),
    ("data=default:2 login=default:2 saved=default:2", "", "default:2 login"),
    ("node=default:1 login=default:1", "", "default:1 node"),
    ("data=default:1 login=shop:2 saved=shop:2", "", "shop:2 login"),
    ("node=staging:3 saved-name=staging:2", "", "staging:3 node"),
    ("memory-service=shop:1 node=shop:2 saved-name=shop:1", "", "shop:1 down"),
    // Next to another swarm `default`, a command may mean either.
    ("data=default:1 node=default:2", "", "exit 2"),
    ("data=default:1 app=default:2", "", "exit 2"),
    ("data=default:1 node=default:1 node=default:2", "", "exit 2"),
    ("data=default:1 node=default:2", "$swarm=default", "exit 2"),
    ("saved=default:1 node=default:2 data=default:2", "", "exit 2"),
    ("saved=test:1 node=test:2", "--swarm=test", "exit 2"),
    ("saved=test:1 data=test:1 node=test:2 data=test:2", "--swarm=test", "exit 2"),
    ("node=default:1 login=shop:2 saved=shop:2", "", "exit 2"),
    ("node=default:1 service=shop:2 saved=shop:2", "", "exit 2"),
    ("node=default:1 service=default:2", "", "exit 2"),
    // The user has said which one.
    ("node=default:1 login=shop:2 fixed=shop:2", "", "shop:2 login"),
    ("node=default:1 data=default:2 fixed=default:2", "", "default:2 down"),
    ("node=default:1 login=shop:2 saved=shop:2", "--swarm=shop", "shop:2 login"),
    ("node=default:1 login=shop:2 saved=shop:2", "--swarm=default", "default:1 node"),
    ("data=default:1 node=default:2", "$secret=default:1", "default:1 down"),
    ("data=default:1 node=default:2", "$secret=default:2", "default:2 node"),
    ("data=default:1 node=default:2", "$secret=default:3", "exit 2"),
    // A login that was only saved needs its name.
    ("aside-login=shop:1", "", "default down"),
    ("aside-login=shop:1", "--swarm=shop", "shop:1 login"),
    ("aside-login=default:1 node=default:2", "", "default:2 node"),
    ("aside-login=default:1 saved-name=default:2", "", "default down"),
    // The user can't have meant a swarm that came later.
    ("login=default:1 fixed=default:1 later-node=default:2", "", "exit 2"),
    ("login=shop:1 fixed=shop:1 node=default:2 later-node=default:3", "", "exit 2"),
    ("login=shop:1 fixed=shop:1 later-node=shop:2", "--swarm=shop", "exit 2"),
    ("login=shop:1 fixed=shop:1 later-node=test:2", "", "shop:1 login"),
    ("login=default:1 fixed=default:1 later-node=default:2", "^here=default:1", "default:1 login"),
    ("login=shop:1 older-fixed=shop:1 node=default:2 data=default:2", "", "shop:1 login"),
    ("login=shop:1 older-fixed=shop:1 node=default:2", "", "exit 2"),
    // A separate runtime directory has none of the account's swarms.
    ("apart=default:0 data=default:1 login=shop:2 node=default:3", "", "default:3 node"),
    ("apart=default:0 data=default:1 node=default:3", "--swarm=default", "default:3 node"),
    ("apart=default:0 login=shop:2 older-choice=shop:2", "", "default down"),
    ("apart=default:0 login=shop:2", "--swarm=shop", "shop:2 login"),
    // A name or an id.
    (TWO, "--swarm=staging", "staging:2 node"),
    (TWO, "$swarm=staging", "staging:2 node"),
    (TWO, "--swarm=20000000", "staging:2 node"),
    (TWO, "--swarm=id:20000000", "staging:2 node"),
    (TWO, "--swarm=2", "2 down"),
    ("login=default:1 login=staging:2", "--swarm=default", "default:1 login"),
    ("node=default:1 node=staging:2 fixed=staging:2", "$swarm=default", "default:1 node"),
    ("node=default:1 node=default:2 saved=default:2", "--swarm=10000000", "default:1 node"),
    ("older-login=shop:1 older-login=shop:2", "--swarm=shop", "exit 6"),
    ("node=default:1 node=default:2", "$secret=default:2", "default:2 node"),
    ("node=default:1 node=staging:2 fixed=staging:2", "$secret=default:1", "staging:2 node"),
    // An option beats a variable, and equals must agree.
    (TWO, "--ticket=shop:3", "shop:3 server"),
    (TWO, "$ticket=default:1 --swarm=staging", "staging:2 node"),
    (TWO, "$address=1 --swarm=staging", "staging:2 node"),
    (TWO, "$address=9 --swarm=staging", "staging server"),
    (TWO, "--ticket=default:1 $swarm=staging", "default:1 server"),
    (TWO, "--ticket=staging:2 --swarm=staging", "staging:2 server"),
    (TWO, "--ticket=default:1 --swarm=staging", "exit 2"),
    (TWO, "$ticket=default:1 $swarm=staging", "exit 2"),
    (TWO, "--ticket=default:3 --swarm=10000000", "exit 2"),
    (TWO, "--ticket=default:1 --ticket=staging:2", "exit 2"),
    // An address.
    (TWO, "--address=2", "staging server"),
    (TWO, "--address=9", "default server"),
    ("login=default:1 login=shop:2", "--address=1", "default:1 server with login"),
    ("login=default:1 login=shop:2", "--address=9", "default:2 server with login"),
    ("login=default:1 node=default:1", "--address=9", "default server"),
    // The parent's swarm beats the saved one, and nothing else.
    (TWO, "^here=staging:2", "staging:2 node"),
    ("node=default:1 node=default:2 fixed=default:1", "^here=default:2", "default:2 node"),
    ("node=default:1", "^here=default:2", "default:2 down"),
    (TWO, "^ticket=staging:2", "staging:2 node"),
    (TWO, "^ticket=default:3", "default:3 server"),
    (TWO, "^ticket=shop:3 --swarm=shop", "shop:3 server"),
    (TWO, "^ticket=shop:3 $swarm=staging", "staging:2 node"),
    (TWO, "^here=staging:2 --swarm=default", "default:1 node"),
    (TWO, "^here=staging:2 $ticket=shop:3", "shop:3 server"),
    (TWO, "^here=staging:2 --address=9", "default server"),
    // What earlier versions have stored.
    ("data=default:1 login=shop:2 older-choice=shop:2", "", "shop:2 login"),
    ("older-choice=default:1 login=default:2", "", "default:1 down"),
    ("data=default:1 login=shop:2 saved-name=default:1", "", "default:1 down"),
    ("data=default:1 login=default:2", "", "exit 6"),
    ("left-service=default:1 login=default:2", "", "default:2 login"),
];

#[test]
fn each_situation_means_one_swarm_or_fails() {
    let outcomes =
        SITUATIONS.iter().map(|(known, words, right)| (known, words, right, outcome(known, words)));
    let wrong: Vec<_> = outcomes.filter(|(.., right, outcome)| *right != outcome).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_saved_choice_holds_whatever_else_is_known_or_runs() {
    let words = [
        "node=default:1",
        "data=default:1",
        "login=default:1",
        "joined-node=default:2",
        "service=default:2",
        "app=default:3",
        "node=staging:4",
        "login=default:5",
    ];
    for chosen in 0..1 << words.len() {
        let known = (0..).zip(words).filter(|(bit, _)| chosen >> bit & 1 == 1).map(|(_, word)| word);
        let known = known.collect::<Vec<_>>().join(" ");
        for swarm in ["default:1", "staging:4"] {
            let outcome = outcome(&format!("{known} fixed={swarm}"), "");
            assert!(outcome.starts_with(swarm), "{known}: {outcome}");
        }
    }
}

fn arrival(replaces: Option<SwarmId>, succession: Succession) -> Arrival {
    Arrival::Node { replaces, succession }
}

#[test]
fn a_node_in_memory_joins_a_swarm_on_disk_only_if_it_is_told_to() {
    use crate::commands::nodes::up::Up;
    use crate::commands::nodes::up::plan::{Facts, MeantSwarm, StartPlan};
    const RUNS: &str = "node=default:1 data=default:1";
    for (known, line, secret, is_refused) in [
        (RUNS, "--in-memory", None, true),
        (RUNS, "--in-memory", Some("default:1"), true),
        ("service=default:1", "--in-memory", None, true),
        ("apart=default:0 data=default:1", "--in-memory --lan", Some("default:1"), true),
        ("apart=default:0 data=default:1", "--in-memory", Some("default:1"), false),
        (RUNS, "--in-memory", Some("default:2"), false),
        (RUNS, "--in-memory --lan --open", None, false),
        (RUNS, "--in-memory --weight 0", None, false),
        (RUNS, "--in-memory --join 127.0.0.1:7400", None, false),
        (RUNS, "", None, false),
        ("node=default:1 memory-service=default:1", "--in-memory", None, false),
        ("node=shop:1 data=shop:1", "--in-memory", None, false),
    ] {
        let up = crate::commands::parsed::<Up>(line).unwrap();
        let meant = MeantSwarm { swarm: Swarm::named("default"), ..MeantSwarm::default() };
        let secret = secret.and_then(|swarm| ticket(swarm).secret);
        let plan =
            StartPlan::as_asked(&up, &Facts { meant, secret, join: up.join.clone(), ..Facts::default() });
        assert_eq!(plan.unwrap().check_in_memory(&machine(known)).is_err(), is_refused, "{known}: {line}");
    }
}

#[test]
fn the_current_swarm_changes_only_on_request() {
    let node = arrival(None, Succession::IfLocal);
    let replacing = arrival(Some(id(1)), Succession::Never);
    let [resumed, requested] = [Succession::Never, Succession::Always].map(|it| arrival(None, it));
    for (known, arrival, current) in [
        ("node=default:9", node, None),
        ("node=default:9 data=default:9", node, Some(9)),
        ("saved=shop:1 node=default:9 data=default:9", node, Some(1)),
        ("saved=default:1 login=default:1 joined-node=default:9 data=default:9", node, Some(1)),
        ("saved=default:1 node=default:9 data=default:9", replacing, Some(9)),
        ("saved=shop:2 node=default:9 data=default:9", replacing, Some(2)),
        ("saved-local=test:1 node=default:9 data=default:9", node, Some(9)),
        ("saved-local=default:1 node=default:9", requested, Some(1)),
        ("saved-local=default:1 node=shop:9 data=shop:9", resumed, Some(1)),
        ("saved-local=default:1 data=default:1 node=shop:9 data=shop:9", requested, Some(1)),
        ("saved-lan=default:1 node=default:9 data=default:9", node, Some(1)),
        ("saved-lan=default:1 node=default:9 data=default:9", requested, Some(9)),
        ("saved-name=default:9 node=default:9 data=default:9", node, Some(9)),
        ("login=shop:9", Arrival::Request, Some(9)),
        ("fixed=default:1 login=default:1 login=shop:9", Arrival::Request, Some(9)),
        ("saved=default:1 data=default:1 login=shop:9", Arrival::Request, Some(1)),
        ("saved=default:1 node=default:1 service=shop:9", Arrival::Request, Some(1)),
        ("saved=staging:1 service=staging:1 service=default:9", Arrival::Request, Some(1)),
    ] {
        let machine = machine(known);
        let choice = machine.choice_after(machine.with_id(id(9)).unwrap(), arrival);
        assert_eq!(choice.map(|saved| saved.swarm), current.map(|number| Some(id(number))), "{known}");
    }
    let machine = machine("memory-service=shop:9");
    assert_eq!(
        machine.choice_after(&machine.swarms[0], node).unwrap().swarm,
        None,
        "it is saved as the service"
    );
}

#[test]
fn the_choice_lapses_only_with_the_last_part_of_its_swarm() {
    for (known, lapses) in [
        ("saved=shop:1", true),
        ("saved=shop:1 left-service=shop:1 data=shop:2", true),
        ("saved=shop:1 data=shop:1", false),
        ("saved=shop:1 login=shop:1", false),
        ("saved=shop:1 service=shop:1", false),
        ("saved=shop:2", false),
    ] {
        assert_eq!(machine(known).has_lapsed("shop", Some(id(1))), lapses, "{known}");
    }
}
