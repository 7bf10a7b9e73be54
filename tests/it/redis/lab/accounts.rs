//! Which accounts of its machine a Redis port without a password serves.

use crate::fixtures::lab::accounts::as_account;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, Lab};
use crate::fixtures::program::has;
use crate::fixtures::skip::skip;

const PORT: &str = "--redis 0 --redis-timeout 1m";

fn port_of(server: &mut Process) -> String {
    server.says("Redis clients connect to", LIMIT).rsplit(':').next().unwrap().to_owned()
}

/// The responses to these lines, on one connection of an account.
fn responses(lab: &Lab, account: &str, port: &str, lines: &[&str]) -> Vec<String> {
    let said = lab.script(0, &format!("echo '{}' | {account} redis-cli -p {port}", lines.join("\n")));
    said.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

fn first_words(responses: &[String]) -> Vec<&str> {
    responses.iter().filter_map(|response| response.split(' ').next()).collect()
}

#[test]
fn another_account_needs_a_ticket_and_gets_only_its_rights() {
    let Some(other) = as_account(61001).filter(|_| has("redis-cli")) else { return };
    let mut lab = Lab::this_machine();
    lab.up_by_script(0, "true", PORT);
    let port = port_of(lab.node(0));
    assert_eq!(responses(&lab, "", &port, &["SET k v"]), ["OK"]);

    let refused = responses(&lab, &other, &port, &["GET k", "RT.LOCK a me", "AUTH default x", "FLUSHALL"]);
    assert_eq!(first_words(&refused), ["NOAUTH"; 4]);
    assert!(refused[0].contains("a ticket") && refused[0].contains("--redis-all-accounts"), "{refused:?}");

    let auth = format!("AUTH {}", lab.output_of(0, &["ticket", "--rights", "read"]).trim());
    let said = responses(&lab, &other, &port, &[&auth, "GET k", "AUTH default x", "DEL k", "RESET", "GET k"]);
    assert_eq!(first_words(&said), ["OK", "v", "NOAUTH", "NOPERM", "RESET", "NOAUTH"]);
    assert!(!lab.node(0).output().contains("can't tell"));
}

#[test]
fn a_port_serves_its_own_account_and_root_and_with_the_option_all() {
    let Some(owner) = as_account(61001).filter(|_| has("redis-cli")) else { return };
    let other = as_account(61002).unwrap();
    let lab = one_node();
    lab.put(0, "k", "v");
    // The other account may not be able to reach the program's directory.
    lab.script(0, r#"chmod 711 .; install -m 755 "$0" program; "$0" ticket >ticket"#);
    for (variable, for_other) in [("false", "NOAUTH"), ("true", "v")] {
        let line = format!(
            "export ROUNDTABLE_SERVER=$(cat ticket) ROUNDTABLE_REDIS_ALL_ACCOUNTS={variable}
            exec {owner} ./program serve {PORT}"
        );
        let mut server = lab.start_script(0, "serve", &line);
        let port = port_of(&mut server);
        let said = [&*owner, "", &other].map(|account| responses(&lab, account, &port, &["GET k"])).concat();
        assert_eq!(first_words(&said), ["v", "v", for_other]);
    }
}

#[test]
fn the_id_of_nobody_is_an_account_only_outside_a_user_namespace() {
    let Some(owner) = as_account(61001).filter(|_| has("redis-cli")) else { return };
    let [other, nobody] = [61002, 65534].map(|id| as_account(id).unwrap());
    let lab = one_node();
    let probe = format!("grep -q 4294967295 /proc/self/uid_map && {owner} unshare --user true");
    if lab.try_script(0, &probe).code != Some(0) {
        return skip("the tests run in a user namespace, or can't create one");
    }
    lab.put(0, "k", "v");
    lab.script(0, r#"chmod 711 .; install -m 755 "$0" program; "$0" ticket >ticket"#);
    // How the port runs, its own account, and the responses to that account and to another one.
    for (start, own, expected) in [
        (format!("{owner} unshare --map-user=65534"), &owner, ["NOAUTH", "NOAUTH"]),
        (format!("{owner} unshare --user"), &owner, ["NOAUTH", "NOAUTH"]),
        (format!("{owner} unshare --map-user=1000"), &owner, ["v", "NOAUTH"]),
        (nobody.clone(), &nobody, ["v", "NOAUTH"]),
    ] {
        let line = format!("export ROUNDTABLE_SERVER=$(cat ticket); exec {start} ./program serve {PORT}");
        let mut server = lab.start_script(0, "serve", &line);
        let port = port_of(&mut server);
        let said = [own, &other].map(|account| responses(&lab, account, &port, &["GET k"])).concat();
        assert_eq!(first_words(&said), expected, "{start}");
        if expected[0] == "NOAUTH" {
            server.says("outside its user namespace", LIMIT);
        } else {
            assert!(!server.output().contains("can't tell"), "{start}");
        }
    }
}

#[test]
fn where_the_system_tells_no_accounts_a_node_starts_and_its_port_refuses() {
    let mut lab = Lab::this_machine();
    let Some(library) = lab.shared_library("redis/lab/no_sock_diag.c").filter(|_| has("redis-cli")) else {
        return;
    };
    let preload = format!("export LD_PRELOAD={}", library.display());
    for (node, option, response) in [(0, "", "NOAUTH"), (1, "--redis-all-accounts", "PONG")] {
        lab.up_by_script(node, &preload, &format!("{PORT} {option}"));
        let port = port_of(lab.node(node));
        assert_eq!(first_words(&responses(&lab, "", &port, &["PING"])), [response]);
    }
    lab.says(0, "can't tell the account of a Redis client");
    assert!(!lab.node(1).output().contains("can't tell"));
}
