use super::*;
use crate::commands::parsed;
use crate::connect::known::Known;
use roundtable_core::id::SwarmId;

const SWARM: Option<SwarmId> = Some(SwarmId(7));

fn service() -> Record {
    let secret = Some(Hidden(Secret::from_bytes([1; 32]).to_text()));
    Record { swarm: SWARM, secret, reach: Reach::Lan, directory: Some("/d".into()), ..Record::default() }
}

fn facts_of(situation: &str, up: &Up) -> Facts {
    let plain = Facts { join: up.join.clone(), ..Facts::default() };
    let running = Neighbour { service: service(), has_usable_data: true, ..Neighbour::default() };
    let code = |secret| {
        vec![Hidden(Ticket::of_node("default", SWARM, secret, &["/ip4/10.0.0.1/tcp/1".into()]).to_string())]
    };
    let secret = Secret::random();
    match situation {
        "" => plain,
        "code" => Facts { join: code(Some(&secret)), is_by_code: true, ..plain },
        "open code" => Facts { join: code(None), is_by_code: true, ..plain },
        "open ticket" => Facts { join: code(None), ..plain },
        "service runs" => Facts { neighbour: Some(running), ..plain },
        "service is down" => {
            Facts { neighbour: Some(Neighbour { down: Some(Failure::other("")), ..running }), ..plain }
        }
        "own data" => Facts { neighbour: Some(Neighbour { own_swarm: SWARM, ..running }), ..plain },
        "boot" => Facts { starter: Starter::Service { record: service().into(), has_data: false }, ..plain },
        _ => panic!("{situation}"),
    }
}

fn described(plan: &StartPlan) -> String {
    let words = [
        (plan.open, " open"),
        (plan.only_joins, " joins"),
        (plan.data_dir.is_some(), " directory"),
        (plan.in_memory && plan.weight == Some(0), " weightless"),
    ];
    let reach = plan.reach.as_ref().map_or("as before".to_owned(), |reach| format!("{reach:?}"));
    words.into_iter().filter(|(is_so, _)| *is_so).fold(reach, |text, (_, word)| text + word)
}

#[test]
fn each_situation_has_one_plan() {
    for (line, situation, expected) in [
        ("", "", "as before"),
        ("--lan --open", "", "Lan open"),
        ("--open", "", "exit 2"),
        ("--listen 1.2.3.4", "", r#"Exact(["1.2.3.4"])"#),
        ("--announce db:7400", "", "Lan"),
        ("--join 127.0.0.1:7400", "", "ThisMachine"),
        ("--join 10.0.0.1:7400", "", "exit 2"),
        ("", "code", "Lan"),
        ("", "open code", "Lan open"),
        ("", "open ticket", "exit 2"),
        ("", "service runs", "Lan joins weightless"),
        ("--weight 5", "service runs", "Lan joins"),
        ("--new", "service runs", "as before"),
        ("--open", "service runs", "exit 2"),
        ("", "own data", "as before joins"),
        ("", "service is down", "as before joins directory"),
        ("--in-memory", "service is down", "exit 1"),
        ("--lan", "boot", "Lan joins"),
    ] {
        let up = parsed::<Up>(line).unwrap();
        let found = match StartPlan::of(&up, &facts_of(situation, &up)) {
            Ok(plan) => described(&plan),
            Err(failure) => format!("exit {}", failure.code.number()),
        };
        assert_eq!(found, expected, "up {line}: {situation}");
    }
}

#[test]
fn an_id_from_advice_never_becomes_a_name() {
    let up = parsed::<Up>("").unwrap();
    for purpose in [Purpose::Node { up: &up, state: None }, Purpose::Install] {
        let meant = |text| MeantSwarm::of(&Known::default(), Some(text), purpose).map(|it| it.swarm.name);
        assert!(meant("id:1a2b3c4d").is_err());
        assert_eq!(meant("1a2b3c4d").unwrap(), "1a2b3c4d", "a test may name its swarm after a commit");
    }
}
