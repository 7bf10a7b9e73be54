//! The table of slips: after each, `up`, `service install` and `login` name the cause, and their advice works.
//!
//! Each cell has a user of its own, so the cells of a test wait at the same time.

use std::cell::Cell;

use rustix::process::Signal;

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::systemd::Systemd;
use crate::fixtures::lab::{LIMIT, Lab, within};

/// A column of the table.
struct Way {
    /// What precedes a code or a ticket.
    command: &'static str,
    /// The option for an address.
    option: &'static str,
    /// What it says once the machine is in.
    success: &'static str,
}

/// The nodes hold no data, so the swarm serves whatever becomes of them.
const WAYS: [Way; 3] = [
    Way { command: "roundtable up --weight 0 --join", option: "--join", success: "joined the swarm" },
    Way {
        command: "roundtable service install --weight 0 --join",
        option: "--join",
        success: "runs in its swarm",
    },
    Way { command: "roundtable login", option: "--server", success: "logged in" },
];
const INVITER: usize = 0;
const SAME_NODE: &str = "The address must lead to the node that `roundtable invite` shows there.";
const OPEN_PORT: &str = "allow TCP port 7400 in the firewalls of both machines";
const NEW_CONNECTIONS: &str = "ct state new tcp dport 7400";

/// A swarm of one node, and users on other machines.
struct Office {
    lab: Lab,
    /// Numbers the homes of users, and the files of inviters.
    count: Cell<usize>,
}

/// A user on a machine, with the command that was typed last.
struct User {
    terminal: Process,
    systemd: Systemd,
    host: usize,
}

impl Office {
    /// Its hosts are 0 to 3.
    fn new() -> Option<Self> {
        let mut lab = Lab::bridge(2)?;
        Systemd::new(&lab, 0)?;
        lab.up_ready(INVITER, &["--lan", "--partitions", "1"]);
        Some(Self { lab, count: Cell::new(0) })
    }

    fn number(&self) -> usize {
        self.count.set(self.count.get() + 1);
        self.count.get()
    }

    fn user(&self, host: usize, typed: &str) -> User {
        let systemd = Systemd::new(&self.lab, self.number()).expect("it was possible before");
        User { terminal: systemd.begins(&self.lab, host, typed), systemd, host }
    }

    /// A row of the table. `ADDRESS=` in `typed` stands for the option for an address.
    fn row(&self, host: usize, typed: &str) -> [User; 3] {
        WAYS.map(|way| {
            self.user(
                host,
                &format!("{} {}", way.command, typed.replace("ADDRESS=", &format!("{} ", way.option))),
            )
        })
    }

    /// Each user gets a new code, and types the line that `line` makes of it and of the address that `invite` shows.
    fn lets_in(&self, users: &mut [User; 3], line: impl Fn(&Way, &User, &str, &str) -> String) {
        for (way, user) in WAYS.iter().zip(users) {
            let mut inviter = self.lab.invite(INVITER, &format!("invite{}", self.number()));
            let (code, shown) = (inviter.code().to_string(), inviter.process.says("@192", LIMIT));
            let (_, address) = shown.trim().split_once('@').expect("an address");
            self.retypes(user, &line(way, user, &code, address));
            user.terminal.says(way.success, LIMIT);
            assert!(!user.terminal.output().contains("problem:"), "{}", user.terminal.output());
            inviter.used();
        }
    }

    fn retypes(&self, user: &mut User, typed: &str) {
        user.terminal.kill();
        user.terminal = user.systemd.begins(&self.lab, user.host, typed);
    }
}

impl User {
    /// Waits for the line with this cause, and checks its advice.
    fn reads(&mut self, cause: &str, advice: &str) -> String {
        let line = self.terminal.says(cause, LIMIT);
        assert!(line.contains(advice), "{line}");
        line
    }

    /// The command in the user's output that begins so, with this code.
    fn advised(&self, beginning: &str, code: &str) -> String {
        let output = self.terminal.output();
        let command = output.split('`').find(|it| it.starts_with(beginning) && it.ends_with(" CODE"));
        command.unwrap_or_else(|| panic!("no `{beginning}`: {output}")).replace("CODE", code)
    }
}

#[test]
#[ignore = "slow"]
fn a_search_for_a_code_names_each_slip_and_its_advice_works() {
    const OTHER_NODE: usize = 1;
    const NO_MULTICAST: usize = 2;
    const SHUT_OUT: usize = 3;
    let Some(mut office) = Office::new() else { return };
    let ticket = office.lab.cli(INVITER, &["ticket"]).out.trim().to_owned();
    office.lab.up_ready(OTHER_NODE, &["--join", &ticket, "--weight", "0", "--no-mdns"]);
    let network = office.lab.network();
    network.firewall(NO_MULTICAST, &["udp dport 5353 drop"]);
    network.firewall(INVITER, &[&format!("ip saddr {} {NEW_CONNECTIONS} drop", address(SHUT_OUT))]);
    // No invitation is open yet, so this stands for a code with a wrong number, and for one whose `invite` has ended.
    let table = [
        (
            NO_MULTICAST,
            "ADDRESS=http://192.168.77.1:7400",
            "is not an address",
            "as `roundtable invite` shows there",
        ),
        (NO_MULTICAST, "ADDRESS=192.168.77.99", "cannot reach 192.168.77.99: it doesn't answer", SAME_NODE),
        (NO_MULTICAST, "ADDRESS=192.168.77.1:7401", "cannot reach 192.168.77.1:7401: it refuses", SAME_NODE),
        (
            NO_MULTICAST,
            "ADDRESS=192.168.77.2",
            "the node at 192.168.77.2 answers, but has no such code",
            SAME_NODE,
        ),
        (NO_MULTICAST, "", "no node answers by multicast", "the long form CODE@ADDRESS"),
        (
            OTHER_NODE,
            "",
            "the node at 192.168.77.1:7400 answers, but has no such code",
            "`roundtable invite` there still",
        ),
        (SHUT_OUT, "ADDRESS=192.168.77.1", "cannot reach 192.168.77.1: it doesn't answer", OPEN_PORT),
        (SHUT_OUT, "", "found a node at 192.168.77.1:7400 by multicast, but cannot reach it", OPEN_PORT),
    ];
    let mut rows = table.map(|(host, typed, ..)| office.row(host, &format!("4-violin-harbor {typed}")));
    for (users, (_, typed, cause, advice)) in rows.iter_mut().zip(table) {
        for user in users {
            let line = user.reads(cause, advice);
            let asks_for_address = line.contains("CODE@ADDRESS");
            assert_eq!(asks_for_address, typed.is_empty() && advice != OPEN_PORT, "{line}");
            user.terminal.kill();
        }
    }
    // These nodes start, so the searches above would find them.
    for mut user in office.row(SHUT_OUT, &ticket) {
        user.reads("192.168.77.1:7400: no answer within", "firewall");
        if user.terminal.output().contains("cannot join") {
            // The install goes on to start its node, which must not outlive the user.
            within(LIMIT, "the service runs", || user.systemd.node.pid());
        }
    }
    for mut user in office.row(OTHER_NODE, "4-voilin-harbor") {
        user.reads("no code has the word `voilin`", "Read it again");
    }
    for mut user in office.row(SHUT_OUT, "4-violin-harbor@192.168.77.1:7400") {
        user.terminal.says("The code is still good.", LIMIT);
    }
    // All other advice leads to one of these two steps.
    let [.., without_multicast, _, _, shut_out] = &mut rows;
    office.lets_in(without_multicast, |way, _, code, address| format!("{} {code}@{address}", way.command));
    network.open_firewall(INVITER);
    office.lets_in(shut_out, |way, _, code, _| format!("{} {code}", way.command));
}

#[test]
#[ignore = "slow"]
fn a_wrong_secret_is_named_and_the_advised_command_lets_the_machine_in() {
    let Some(office) = Office::new() else { return };
    let addresses = ["/ip4/192.168.77.1/tcp/7400".to_owned()];
    let ticket =
        roundtable::Ticket::of_node("default", None, Some(&roundtable::Secret::random()), &addresses);
    let mut users = office.row(1, &ticket.to_string());
    for user in &mut users {
        user.reads("another secret", "`roundtable invite` there");
    }
    office
        .lets_in(&mut users, |way, user, code, _| user.advised(&way.command[.."roundtable up".len()], code));
}

#[test]
#[ignore = "slow"]
fn a_firewall_on_the_joining_machine_is_a_problem_only_for_a_node_with_data() {
    let Some(office) = Office::new() else { return };
    let network = office.lab.network();
    network.firewall(1, &["ct state new tcp dport 7400-7499 reject"]);
    let mut users = WAYS.map(|_| office.user(1, "true"));
    office.lets_in(&mut users, |way, _, code, _| format!("{} {code}", way.command));
    let has_problem = |user: &User, command: &str| {
        let said = user.systemd.types(&office.lab, 1, &format!("roundtable {command} --timeout 5m"));
        assert!(command == "doctor" || said.code == Some(0), "{said:?}");
        said.out.contains("other machines cannot dial")
    };
    assert!(!has_problem(&users[1], "service status") && !has_problem(&users[1], "doctor"));

    // `a_node_that_only_dials_out_says_so` has the cell of `up`.
    let mut inviter = office.lab.invite(INVITER, "invite");
    let mut user = office.user(1, &format!("roundtable service install --join {}", inviter.code()));
    user.reads("problem: other machines cannot dial", "allow its TCP port in the firewall");
    assert!(user.terminal.ended(LIMIT).success());
    for command in ["service status", "members", "doctor"] {
        within(LIMIT, command, || has_problem(&user, command).then_some(()));
    }
    network.open_firewall(1);
    within(LIMIT, "the problem is gone", || (!has_problem(&user, "service status")).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_new_swarm_beside_a_firewall_names_the_other_machine_and_how_to_join_it() {
    let Some(office) = Office::new() else { return };
    let network = office.lab.network();
    network.firewall(INVITER, &[&format!("{NEW_CONNECTIONS} reject")]);
    // The two don't hear of each other: a swarm that is reached would go first.
    office.lab.cut(&[1], &[2]);
    let mut up = office.user(1, "roundtable up --lan --partitions 1");
    let mut service = office.user(2, "roundtable service install --lan --partitions 1");
    let found = "found a node at 192.168.77.1:7400 by multicast, but cannot reach it";
    up.reads(found, OPEN_PORT);
    up.terminal.says("created the swarm", LIMIT);
    assert!(service.terminal.ended(LIMIT).success());
    service.reads(found, OPEN_PORT);
    let notes = |user: &User, text: &str| {
        within(LIMIT, text, || {
            let said = user.systemd.types(&office.lab, user.host, "roundtable doctor --timeout 5m");
            said.out.lines().any(|line| line.starts_with("note") && line.contains(text)).then_some(said.out)
        })
    };
    assert!(notes(&up, found).contains(OPEN_PORT));
    network.open_firewall(INVITER);
    let swarm = office.lab.members(INVITER).expect("an answer").swarm;
    let other = format!("another swarm `default` ({swarm}) runs on 192.168.77.1");
    assert!(notes(&up, &other).contains("`roundtable up --join CODE` here"));
    assert!(notes(&service, &other).contains("here `roundtable stop` and `roundtable service install --new"));
    up.terminal.signal(Signal::TERM);
    up.terminal.ended(LIMIT);
    service.systemd.done(&office.lab, service.host, "roundtable stop --timeout 5m");
    for (user, way) in [&mut up, &mut service].into_iter().zip(WAYS) {
        let mut inviter = office.lab.invite(INVITER, &format!("invite{}", user.host));
        let advised = user.advised(&way.command[.."roundtable up".len()], &inviter.code().to_string());
        office.retypes(user, &advised);
        user.terminal.says(way.success, LIMIT);
        // A node's start doesn't change the current swarm, unless it sets that swarm's data aside.
        if !advised.contains("--new") {
            user.systemd.done(&office.lab, user.host, &format!("roundtable login --use {swarm}"));
        }
        assert!(
            user.systemd.done(&office.lab, user.host, "roundtable members --timeout 5m").contains(&swarm)
        );
    }
}
