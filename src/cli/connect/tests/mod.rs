//! The table of situations: what a machine knows, what a command says, and which swarm that means.
//!
//! A swarm is written `NAME:NUMBER`, and the number gives its id, its secret and its address.

mod histories;

use super::arrival::{Start, settled};
use super::choice::{Asked, Source, choose};
use super::known::Known;
use super::logins::{self, Logins};
use super::saved::Saved;
use crate::machine::service::{End, Record};
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::Ticket;
use roundtable_net::rendezvous::{RegisteredStage, Registration};
use roundtable_node::internal::KeptNode;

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
    let mut started = None;
    for (index, (kind, swarm)) in (0..).zip(words.split_whitespace().map(|it| it.split_once('=').unwrap())) {
        let ticket = ticket(swarm);
        let (name, swarm) = (ticket.name.clone(), ticket.swarm);
        let secret = ticket.secret.as_ref().map(|secret| Hidden(secret.to_text()));
        match kind {
            "node" | "joined-node" | "app" => nodes.push(Registration {
                swarm: name,
                node: NodeId::from_public_key([index; 32]).to_string(),
                addresses: ticket.addresses,
                secret,
                stage: RegisteredStage::Member(swarm.unwrap()),
                is_secret_made_up: false,
                is_invited: kind == "joined-node",
                is_transient: kind == "app",
                has_data_on_disk: false,
                started_in: None,
                client_ports: Vec::new(),
                reached: std::collections::BTreeMap::new(),
            }),
            "data" | "joined-data" => {
                let joined = Vec::from_iter((kind == "joined-data").then(|| Hidden(String::new())));
                let node = KeptNode { swarm, swarm_name: name, joined, ..KeptNode::default() };
                directories.push((index.to_string().into(), node));
            }
            "service" | "left-service" => {
                let end = (kind == "left-service").then_some(End::Left);
                services.push(Record { name, swarm, secret, end, ..Record::default() });
            }
            "login" | "chosen-login" => {
                logins.choice.is_chosen = kind == "chosen-login";
                logins.others.extend(logins.current.replace(ticket));
            }
            "started" => started = swarm,
            "older-login" => logins.others.push(ticket),
            "beside" => drop(logins.choice.beside.insert(name, logins::id(&ticket))),
            "saved" | "fixed" => saved = Some(Saved { name, swarm, is_fixed: kind == "fixed" }),
            "saved-name" => saved = Some(Saved { name, swarm: None, is_fixed: false }),
            _ => panic!("{kind}"),
        }
    }
    let mut known = Known::of(nodes, directories, services, &logins, saved);
    for swarm in &mut known.swarms {
        swarm.is_of_this_session = swarm.id == started;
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
    let way = match (choice.servers.0.is_empty(), &choice.login) {
        (false, None) => "server",
        (false, Some(_)) => "server with login",
        (true, Some(_)) => "login",
        (true, None) if choice.swarm.is_some_and(|swarm| !swarm.nodes.is_empty()) => "node",
        (true, None) => "down",
    };
    let id = choice.id.or(choice.login.and_then(|login| login.swarm));
    format!("{}{} {way}", choice.name, id.map(|id| format!(":{}", id.0 >> 124)).unwrap_or_default())
}

const TWO: &str = "node=default:1 data=default:1 node=staging:2 data=staging:2";

/// What the machine knows, what the command says, and the outcome.
const SITUATIONS: &[(&str, &str, &str)] = &[
    // One swarm is the one, whatever its name.
    ("", "", "default down"),
    ("node=shop:1", "", "shop:1 node"),
    ("data=shop:1", "", "shop:1 down"),
    ("service=shop:1", "", "shop:1 down"),
    ("login=shop:1", "", "shop:1 login"),
    ("older-login=shop:1", "", "shop:1 login"),
    ("node=shop:1", "--swarm=default", "default down"),
    ("node=shop:1 app=demo:2", "", "shop:1 node"),
    // Of several, the saved one, else `default`.
    (TWO, "", "default:1 node"),
    ("data=default:1 node=staging:2", "", "default:1 down"),
    ("left-service=default:1 node=staging:2", "", "default:1 down"),
    ("node=shop:1 node=staging:2", "", "exit 6"),
    ("data=shop:1 node=staging:2", "", "exit 6"),
    ("node=default:1 node=staging:2 fixed=staging:2", "", "staging:2 node"),
    ("node=default:1 saved-name=staging:2", "", "staging down"),
    ("node=default:1 node=staging:3 saved-name=staging:2", "", "staging:3 node"),
    // A node that is down gives way only to its own swarm.
    ("node=default:1 saved=default:2", "", "default:2 down"),
    ("node=default:1 saved=default:2", "--swarm=default", "default:2 down"),
    ("node=default:1 data=default:2 login=default:2 saved=default:2", "", "default:2 login"),
    ("node=default:1 login=default:1", "", "default:1 node"),
    ("service=default:1 node=default:2", "", "default:1 down"),
    ("joined-data=default:1 app=default:2", "", "default:1 down"),
    // A plain node beside a login stands in for it, until the user chooses.
    ("node=default:1 login=shop:2 saved=shop:2", "", "default:1 node"),
    ("node=default:1 login=default:2 saved=default:2", "--swarm=default", "default:1 node"),
    ("node=default:1 login=shop:2 saved=shop:2", "--swarm=shop", "shop:2 login"),
    ("node=default:1 login=shop:2 fixed=shop:2", "", "shop:2 login"),
    ("data=default:1 login=shop:2 saved=shop:2", "", "shop:2 login"),
    // Beside a named service, it gets only the commands of the session that has started it.
    ("node=default:1 service=shop:2 saved=shop:2", "", "shop:2 down"),
    ("node=default:1 started=default:1 service=shop:2 saved=shop:2", "", "default:1 node"),
    ("node=default:1 node=default:3 started=default:3 service=shop:2 saved=shop:2", "", "default:3 node"),
    ("node=default:1 started=default:1 service=shop:2 saved=shop:2", "$swarm=shop", "shop:2 down"),
    ("node=default:1 started=default:1 service=shop:2 fixed=shop:2", "", "shop:2 down"),
    ("node=default:1 started=default:1 service=default:2 saved=default:2", "", "default:2 down"),
    // A name or an id.
    (TWO, "--swarm=staging", "staging:2 node"),
    (TWO, "$swarm=staging", "staging:2 node"),
    (TWO, "--swarm=20000000", "staging:2 node"),
    (TWO, "--swarm=id:20000000", "staging:2 node"),
    (TWO, "--swarm=2", "2 down"),
    ("login=default:1 chosen-login=staging:2", "--swarm=default", "default:1 login"),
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
    // What older versions and Rust applications leave, without a saved choice.
    ("node=default:1 joined-node=default:2", "", "default:2 node"),
    ("node=default:1 node=default:2", "", "exit 2"),
    ("node=default:1 app=default:2", "", "default:1 node"),
    ("data=default:1 app=default:2", "", "default:2 node"),
    ("data=default:1 chosen-login=shop:2", "", "shop:2 login"),
    ("node=default:1 chosen-login=shop:2", "", "default:1 node"),
    ("app=default:1 login=shop:2", "", "shop:2 login"),
    ("data=default:1 login=default:2", "", "default:1 down"),
    ("data=default:1 login=default:1 login=default:2", "", "default:1 login"),
    ("beside=default:1 login=default:2", "", "default:1 down"),
    ("beside=default:1 login=default:1 data=default:2", "", "exit 6"),
    ("older-login=default:1 older-login=shop:2", "", "exit 6"),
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
        "chosen-login=default:5",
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

#[test]
fn only_a_plain_node_takes_the_commands_from_another_swarm() {
    for (before, node, start, current) in [
        ("", "node=default:9", Start::Up, None),
        ("node=default:1", "node=staging:9", Start::Up, Some(1)),
        ("data=shop:1", "node=staging:9", Start::Up, Some(1)),
        ("data=shop:1", "node=default:9", Start::Up, Some(9)),
        ("chosen-login=default:1", "node=default:9", Start::Up, Some(1)),
        ("chosen-login=default:1", "joined-node=default:9", Start::Up, Some(9)),
        ("chosen-login=default:1", "node=default:9", Start::Aside, Some(1)),
        ("login=default:1 saved=default:1", "node=default:9", Start::Install, Some(9)),
        ("login=default:1 fixed=default:1", "node=default:9", Start::Up, Some(1)),
        ("node=default:1", "joined-node=default:9", Start::Up, Some(9)),
        ("joined-node=default:1", "node=default:9", Start::Up, Some(1)),
        ("service=default:1", "joined-node=default:9", Start::Up, Some(1)),
        ("service=shop:1", "node=default:9", Start::Up, Some(1)),
        ("data=default:1", "service=shop:9", Start::Install, Some(9)),
        ("joined-data=default:1", "service=shop:9", Start::Install, Some(1)),
        ("fixed=staging:1", "node=staging:9", Start::Up, Some(9)),
    ] {
        let known = machine(&format!("{before} {node}"));
        let settled = settled(&known, machine(before).current(), known.with_id(id(9)).unwrap(), start);
        assert_eq!(settled.and_then(|(swarm, _)| swarm.id), current.map(id), "{before} {node}");
    }
}

#[test]
fn a_command_beside_a_plain_node_says_which_swarm_it_uses() {
    for (known, words, has_note) in [
        ("node=default:1 login=shop:2 saved=shop:2", "", true),
        ("node=default:1 login=shop:2 fixed=shop:2", "", true),
        ("node=default:1 service=shop:2 saved=shop:2", "", true),
        ("node=default:1 service=shop:2 saved=shop:2", "--swarm=shop", false),
        ("data=default:1 login=shop:2 fixed=shop:2", "", false),
        ("node=default:1 service=default:1 login=shop:2 fixed=shop:2", "", false),
        (TWO, "", false),
    ] {
        assert_eq!(
            choose(&mut machine(known), asked(words)).unwrap().note.is_some(),
            has_note,
            "{known} {words}"
        );
    }
}
