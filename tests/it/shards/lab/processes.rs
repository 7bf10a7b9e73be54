//! Pools whose members are processes: commands of `roundtable shards`, and programs that keep counters.

use std::io::Read as _;
use std::time::Duration;

use roundtable::{Client, Connection, MAX_DEADLINE, Node, Outcome, Reach, Shard, ShardResult};
use rustix::process::Signal;

use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, Lab, say, setting, within};

/// The variable that tells [`program`] its role, and after a space the addresses of the swarm.
const ROLE: &str = "ROUNDTABLE_TEST_POOL";
/// A member owns at most 1.25 times its share, rounded up. With 8 shards, two of three members could own all.
const COUNTERS: u32 = 16;
const LEASE: Duration = Duration::from_secs(3);

/// Notes its start and its end in the file `$1`, and takes a moment to save. `flock` shows a second owner.
const WORKER: &str = r#"
exec 9>>"$1.$ROUNDTABLE_SHARD"
flock -n 9 || echo twice >>"$1"
trap 'trap "" TERM; sleep 0.2; echo "saved $ROUNDTABLE_SHARD" >>"$1"; exit' TERM
echo "began $ROUNDTABLE_SHARD $2 $ROUNDTABLE_LOCK_TOKEN" >>"$1"
while :; do sleep 1; done
"#;

impl Lab {
    /// Waits until exactly these members own the four shards, and their commands run.
    fn shared_by(&self, members: &[&str]) {
        within(LIMIT, "the members share the shards", || {
            let (shown, log) =
                (self.json(0, &["shards", "carts"])?, std::fs::read_to_string(self.file("log")).ok()?);
            let mut owners = Vec::new();
            for shard in shown["shards"].as_array()? {
                let owner = shard["owner"].as_str()?;
                log.find(&format!("began {} {owner} {}\n", shard["shard"], shard["token"]))?;
                owners.push(owner);
            }
            let is_shared = members.iter().all(|member| owners.contains(member));
            (is_shared && owners.len() == 4 && owners.iter().all(|it| members.contains(it))).then_some(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_command_runs_once_for_each_shard_and_saves_before_the_next_begins() {
    let lab = one_node();
    assert_eq!(lab.cli(0, &["shards", "carts"]).code, Some(3));
    let log = lab.file("log");
    let member = |name| {
        let options =
            ["shards", "carts", "--count", "4", "--lease", "10m", "--handover", "5m", "--note", name];
        // A shell in between ends at once, and its child saves.
        let command = ["--", "sh", "-c", "sh -c \"$@\"; true", "-", WORKER, "-", log.to_str().unwrap(), name];
        lab.begin(name, &[&options[..], &command].concat())
    };
    let mut first = member("first");
    lab.shared_by(&["first"]);
    let mut second = member("second");
    lab.shared_by(&["first", "second"]);
    let refused = lab.cli(0, &["shards", "carts", "--count", "5", "--", "true"]);
    assert!(refused.code == Some(4) && refused.err.contains("has 4 shards, not 5"), "{refused:?}");
    assert_eq!(lab.cli(0, &["shards", "carts", "--set-count", "5"]).code, Some(4));
    first.signal(Signal::TERM);
    assert_eq!(first.ended(LIMIT).code(), Some(0));
    lab.shared_by(&["second"]);
    second.signal(Signal::INT);
    assert_eq!(second.ended(LIMIT).code(), Some(130));

    let log = std::fs::read_to_string(&log).unwrap();
    assert!(!log.contains("twice") && log.matches("began").count() == log.matches("saved").count(), "{log}");
    assert_eq!(lab.cli(0, &["shards", "carts"]).out.matches("none").count(), 4);
    assert_eq!(lab.cli(0, &["shards", "carts", "--set-count", "5"]).code, Some(0));
    assert_eq!(lab.cli(0, &["shards", "carts"]).out.matches("none").count(), 5);
}

#[test]
fn a_command_that_fails_to_save_fails_its_member() {
    let lab = one_node();
    let worker = "trap 'exit 3' TERM; echo began; while :; do sleep 1; done";
    let mut member =
        lab.begin("member", &["shards", "carts", "--count", "1", "--lease", "10m", "--", "sh", "-c", worker]);
    member.says("began", LIMIT);
    member.signal(Signal::TERM);
    assert_eq!(member.ended(LIMIT).code(), Some(1));
    assert!(member.output().contains("shard 0 may not be saved"), "{}", member.output());
}

#[test]
fn a_command_that_ends_starts_again_and_one_that_cannot_run_ends_the_member() {
    let lab = one_node();
    let missing = lab.cli(0, &["shards", "carts", "--count", "1", "--", "roundtable-is-not-there"]);
    assert!(missing.code == Some(127) && missing.err.contains("left the pool"), "{missing:?}");
    let member = lab.begin("member", &["shards", "carts", "--", "sh", "-c", "exit 3"]);
    within(LIMIT, "it ran twice", || (member.output().matches("exit status: 3").count() >= 2).then_some(()));
    let shown = "keeps failing at shard 0; last error at shard 0: its command has ended (exit status: 3)";
    within(LIMIT, "the failure is shown", || lab.cli(0, &["shards", "carts"]).out.find(shown));
}

/// Not a test by itself: a member or a caller of the counters, until its input ends.
#[tokio::test(flavor = "multi_thread")]
async fn program() {
    let Some(role) = setting(ROLE) else { return };
    let (role, addresses) = role.split_once(' ').unwrap();
    let (mut node, mut ended) = (None, tokio::task::spawn_blocking(|| std::io::stdin().read(&mut [0])));
    let client: Client = if role == "node" {
        let builder = Node::builder().open(true).reach(Reach::Lan).weight(0).join(addresses.split(' '));
        let node = node.insert(Box::pin(builder.start()).await.unwrap());
        node.ready().await;
        node.client()
    } else {
        Connection::builder().join(addresses.split(' ')).timeout(LIMIT).connect().await.unwrap().client()
    };
    let client = client.with_deadline(MAX_DEADLINE);
    let counters = client.shards("counters");
    if role != "caller" {
        let member = counters.serve(move |shard| count(client.clone(), shard)).count(COUNTERS).lease(LEASE);
        return member.name(std::process::id().to_string()).until(ended).await.unwrap();
    }
    for key in (0..100).cycle() {
        match counters.request_json::<(u32, u64)>(key.to_string(), &()).await {
            Ok((shard, total)) => say(&format!("answered {shard} {total}")),
            Err(error) if error.outcome() == Outcome::NotApplied => say(&format!("refused: {error}")),
            Err(_) => say(&format!("unsure {}", shard_of(&key.to_string()))),
        }
        if tokio::time::timeout(Duration::from_millis(10), &mut ended).await.is_ok() {
            break;
        }
    }
}

/// As the documentation of `Shards` says.
fn shard_of(key: &str) -> u32 {
    u32::from(roundtable_ring::RingPosition::of_key(key.as_bytes()).as_bytes()[0]) * COUNTERS / 256
}

/// Counts requests, and saves before each answer.
async fn count(client: Client, mut shard: Shard) -> ShardResult {
    let key = format!("counters/{}", shard.number());
    let mut total = client.json::<u64>().get(&key).await?.unwrap_or(0);
    while let Some(request) = shard.next().await {
        total += 1;
        client.put_fenced(key.as_str(), total.to_string(), shard.token()).await?;
        request.reply_json(&(shard.number(), total));
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn counters_keep_every_answered_request_through_kills_pauses_and_cuts() {
    let Some(mut lab) = Lab::open_swarm(3, 5) else { return };
    // One member and one caller reach the swarm only through a tunnel.
    let [remote, gateway] = lab.client_hosts();
    lab.network().tunnel(gateway, 0);
    let isolate = |lab: &Lab| lab.cut(&[remote], &[0, 1, 2, 3]);
    isolate(&lab);
    let (direct, tunnel) = (lab.addresses().join(" "), format!("{}:7001", address(gateway)));
    let begin = |lab: &Lab, name: &str, host, role: &str| {
        let mut command = lab.command(host, &std::env::current_exe().unwrap());
        command.args(entry_point(program));
        command.env(ROLE, format!("{role} {}", if host == remote { &tunnel } else { &direct }));
        Process::spawn(command, &lab.file(name))
    };
    let mut callers = [begin(&lab, "near", gateway, "caller"), begin(&lab, "far", remote, "caller")];
    let goes_on = |lab: &Lab, members: usize| {
        within(LIMIT, "all members own shards", || {
            let shown = lab.json(0, &["shards", "counters"])?;
            let owners = shown["shards"].as_array()?.iter().map(|shard| shard["owner"].as_str());
            (owners.collect::<Option<std::collections::BTreeSet<_>>>()?.len() == members).then_some(())
        });
        for caller in &callers {
            let answered = || caller.output().matches("answered").count();
            let before = answered();
            within(LIMIT, "requests are answered", || (answered() > before + 20).then_some(()));
        }
    };
    let mut in_node = begin(&lab, "in-node", 3, "node");
    let (connected, _behind_tunnel) =
        (begin(&lab, "connected", 4, "member"), begin(&lab, "remote", remote, "member"));
    goes_on(&lab, 3);

    connected.signal(Signal::STOP);
    goes_on(&lab, 2);
    connected.signal(Signal::CONT);
    goes_on(&lab, 3);
    lab.cut(&[4], &[0, 1, 2, 3]);
    goes_on(&lab, 2);
    lab.heal();
    isolate(&lab);
    goes_on(&lab, 3);
    in_node.kill();
    goes_on(&lab, 2);
    lab.kill(2);
    goes_on(&lab, 2);

    let mut seen = String::new();
    for caller in &mut callers {
        caller.close_input();
        assert!(caller.ended(LIMIT).success(), "{}", caller.output());
        seen += &caller.output();
    }
    for shard in 0..COUNTERS {
        let total: usize = lab.get(0, &format!("counters/{shard}")).parse().unwrap();
        let prefix = format!("answered {shard} ");
        let mut answers: Vec<_> = seen.lines().filter_map(|line| Some(line.split_once(&prefix)?.1)).collect();
        let (answered, unknown) = (answers.len(), seen.matches(&format!("unsure {shard}\n")).count());
        assert!(
            (answered..=answered + unknown).contains(&total),
            "{total} for {answered} and {unknown} unknown"
        );
        answers.sort_unstable();
        answers.dedup();
        assert_eq!(answers.len(), answered, "two requests got the same count");
    }
}
