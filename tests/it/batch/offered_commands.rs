//! Commands that nodes offer as programs, with real processes.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roundtable::{Limits, Rights, WorkError};
use roundtable_core::id::JobId;
use roundtable_net::Role;
use roundtable_net::Rpc;
use roundtable_net::future::{Boxed, boxed};
use roundtable_node::internal::{Launcher, Offer, Offers};
use roundtable_wire::{
    Callers, CommandCall, CommandEnd, Refusal, Request, Response, WorkRequest, WorkResponse,
};
use rustix::process::{Pid, Signal, test_kill_process};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::fixtures::datasets::put;
use crate::fixtures::peer::knock;
use crate::fixtures::program::{Machine, Running, finish};
use crate::fixtures::swarm::{client_of, machine, on, settled, start, until, within};

/// Starts two children, one of which leaves its session where it can, and notes all three ids in the file `$1`.
const FAMILY: &str = r#"sleep 600 & one=$!
$(command -v setsid) sleep 600 >/dev/null 2>&1 &
echo $$ $one $! > "$1.new"; mv "$1.new" "$1"
"#;

/// Starts a node that offers these commands. They must not see its variable `A_TOKEN`.
async fn up(desk: &Machine, name: &str, options: &str, offers: &[&str]) -> Running {
    let mut command = desk.command(&format!("up --in-memory --port 0 --partitions 4 {options}"));
    command.env("A_TOKEN", "secret").args(offers.iter().flat_map(|offer| ["--program", offer]));
    let mut node = desk.begin(&mut command, name);
    node.says("ed the swarm").await;
    node
}

/// Waits until a [`FAMILY`] has noted its ids in this file, and returns them.
async fn family(desk: &Machine, file: &str) -> String {
    until("the command runs", || !desk.file(file).is_empty()).await;
    desk.file(file)
}

async fn all_end(ids: &str) {
    let has_ended = |id: &str| {
        let is_zombie =
            fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|stat| stat.contains(") Z "));
        is_zombie || test_kill_process(Pid::from_raw(id.parse().unwrap()).unwrap()).is_err()
    };
    until("the command and its children end", || ids.split_whitespace().all(has_ended)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn each_input_is_once_in_the_output_although_a_laptop_and_a_member_are_killed() {
    let desk = machine();
    desk.script("work", r#"read n; echo >> "on$1"; until [ -e go ]; do sleep 0.1; done; echo "did $n""#);
    desk.script("hang", &format!("{FAMILY}wait"));
    let lines = |before: &str| (0..1000).map(|n| format!("{before}{n}\n")).collect::<Vec<_>>().concat();
    desk.save("list.txt", lines(""));
    let mut nodes = Vec::new();
    for node in 0..3 {
        nodes.push(
            up(&desk, &format!("node{node}"), "--program-slots 4", &[&format!("it=./work {node}")]).await,
        );
    }
    let mut job = desk.command("job run it --input list.txt --output out.txt --task-time 1h --format json");
    let mut job = desk.begin(&mut job, "summary");
    let runs = || (0..3).map(|node| desk.file(&format!("on{node}")).len()).collect::<Vec<_>>();
    until("each slot has a record", || runs() == [4; 3]).await;

    let laptop = up(&desk, "laptop", "--weight 0 --program-slots 1", &["it=./hang ids"]).await;
    let ids = family(&desk, "ids").await;
    drop(laptop);
    all_end(&ids).await;
    assert_eq!(runs(), [4; 3]);
    drop(nodes.remove(0));
    desk.save("go", "");

    assert!(job.ended().await.success());
    assert!(desk.file("out.txt") == lines("did "));
    let summary: Value = serde_json::from_str(&desk.file("summary")).unwrap();
    assert_eq!((&summary["tasks"], summary["members"].as_array().unwrap().len()), (&1000.into(), 2));
    assert!(summary["again"].as_u64() >= Some(1 + 4), "{summary}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_records_can_be_the_next_input() {
    let desk = machine();
    desk.script("show", r#"read n; cat "${n%,*}""#);
    let _node = up(&desk, "node", "", &["show=./show", "flood=yes"]).await;
    desk.save("list.txt", "a\nb\nc\nd\n");
    desk.save("a", "one\ntwo\n");
    desk.save("c", "no line end");
    desk.says("job run show -i list.txt -o out.txt", 1, "--keep-going keeps");
    assert!(!desk.path().join("out.txt").exists());

    let (code, out, error) = desk.typed("job run show -i list.txt --keep-going");
    assert_eq!((code, &*out), (10, "one\ntwo\nno line end\n"));
    assert!(error.contains("failed: `b`: on ..") && error.contains("exit status: 1: cat: d"), "{error}");
    let failed = error.split_whitespace().next_back().unwrap();
    assert_eq!(desk.file(failed), "b\nd\n");

    desk.save("table.csv", "name,n\r\na,1\r\nb,2\r\n");
    desk.says(
        "job run show -i table.csv --as csv --header --keep-going --failed left.csv",
        10,
        "1 of 2 records",
    );
    assert_eq!(desk.file("left.csv"), "name,n\r\nb,2\r\n");
    desk.says("job run flood -i list.txt", 1, "longer than 1024000 bytes");
    desk.says("job run show -i list.txt --keep-going -o same --failed ./same", 2, "would replace the output");

    desk.save("b", "");
    desk.save("d", "mended\n");
    let (code, out, _) = desk.typed(&format!("job run show -i {failed} --keep-going --failed {failed}"));
    assert_eq!((code, &*out, &*desk.file(failed)), (0, "mended\n", ""));
    assert_eq!(desk.file(&format!(".{}.roundtable.previous", failed.trim_start_matches("./"))), "b\nd\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_runs_if_its_results_cannot_be_saved() {
    let desk = machine();
    desk.script("work", "touch ran");
    let _node = up(&desk, "node", "", &["work=./work"]).await;
    desk.save("list.txt", "a\n");
    desk.says("job run work -i list.txt --output none/out.txt", 1, "none/out.txt: No such file");
    desk.says(
        "job run work -i list.txt --keep-going --failed none/left.txt",
        1,
        "none/left.txt: No such file",
    );
    desk.says("job run work -i list.txt --output run", 1, "run: is a directory");
    desk.says("job run work -i list.txt --journal list.txt", 1, "File exists");
    desk.says("job run work -i list.txt --journal list.txt --resume", 4, "not the journal of a job");
    desk.says("job run work -i list.txt --journal same -o run/../same", 2, "a file of its own");
    desk.says("job run ./work -i list.txt", 1, "offer it on each machine");
    assert!(!desk.path().join("ran").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_decides_nothing_but_the_record() {
    let desk = machine();
    let _node = up(&desk, "node", "", &["quote=printf [%s] {}", "env=env", "copy,write=cat"]).await;
    desk.save("list.txt", "a  b; echo $(id) *\n--version\n+x\n\n");
    let (code, out, error) = desk.typed("job run quote -i list.txt --keep-going --failed left");
    assert_eq!((code, &*out, &*desk.file("left")), (10, "[a  b; echo $(id) *]\n[]\n", "--version\n+x\n"));
    assert!(error.contains("could be read as an option"), "{error}");
    desk.says("job run quote --arg x -i list.txt", 2, "takes no arguments");
    let (_, variables, _) = finish(desk.command("job run env -i list.txt").env("A_TOKEN", "secret"));
    assert!(variables.contains("PATH=") && !variables.contains("A_TOKEN"), "{variables}");

    assert_eq!(desk.typed("ticket --rights write --save ticket").0, 0);
    let elsewhere = machine();
    elsewhere.save("ticket", desk.file("ticket"));
    elsewhere.save("list.txt", "-a\n");
    elsewhere.says("job run env -i list.txt --server @ticket", 1, "the ticket has write rights");
    assert_eq!(elsewhere.typed("job run copy -i list.txt --server @ticket").1, "-a\n");

    let up = "up --in-memory --no-mdns --listen /ip4/127.0.0.1/tcp/0";
    elsewhere.says(&format!("{up} --open --program copy=cat"), 2, "an open swarm takes no commands");
    elsewhere.says(&format!("{up} --program grep=cat"), 2, "registered twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_two_lines_of_the_manual_work() {
    let (offer, run) = ("sum=cksum {}", "job run sum --input -");
    let jobs = include_str!("../../../src/docs/jobs.md");
    let offering = format!("--in-memory --program '{offer}'`");
    assert!(jobs.contains(&offering) && jobs.contains(&format!("{run}`")));
    let desk = machine();
    let _node = up(&desk, "node", "", &[offer]).await;
    desk.save("list", "/bin/sh\n/bin/ls\n");
    let sums = desk.command(run).stdin(fs::File::open(desk.path().join("list")).unwrap()).output().unwrap();
    assert_eq!(sums.stdout, Command::new("cksum").args(["/bin/sh", "/bin/ls"]).output().unwrap().stdout);
}

#[derive(Debug)]
struct Echo;

impl Launcher for Echo {
    fn execute(&self, call: CommandCall, _: CancellationToken) -> Boxed<'_, CommandEnd> {
        boxed(async { Ok(call.record).into() })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offer_of_a_member_that_has_just_started_is_found() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let client = client_of(&first);
    put(&client, "list", b"a\n").await;
    let all = vec![Offer { name: "echo".to_owned(), callers: Callers::Admins, launcher: Arc::new(Echo) }];
    let second = start(on(&machine).offering(Offers { all, slots: None })).await;
    settled(&[&first, &second], 2).await;
    let (records, _) = within("the job", client.job("echo").input("list").collect(|_| {})).await.unwrap();
    assert_eq!(records, [b"a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_checks_the_rights_whatever_a_request_claims() {
    let machine = machine();
    let offer = |name: &str, callers| Offer { name: name.to_owned(), callers, launcher: Arc::new(Echo) };
    let all = vec![offer("admins", Callers::Admins), offer("writers", Callers::Writers)];
    let node = start(on(&machine).offering(Offers { all, slots: None })).await;
    // A new node refuses all work for a moment.
    within("a job", client_of(&node).job("count").keys("").collect(|_| {})).await.unwrap();
    for (rights, allowed) in [
        (Rights::Admin, &["admins", "writers"][..]),
        (Rights::Write(Bytes::new()), &["writers"]),
        (Rights::Write("a".into()), &[]),
        (Rights::Read(Bytes::new()), &[]),
    ] {
        let ticket = client_of(&node).issue_ticket(rights.clone(), "test").await.unwrap().ticket;
        let (net, mut ran) = (knock(&node, &ticket, Role::Client).await.unwrap(), Vec::new());
        for name in ["admins", "writers"] {
            for caller in [Callers::Admins, Callers::Writers] {
                let (record, limits) = (Bytes::new(), Limits::default());
                let call =
                    CommandCall { job: JobId(1), name: name.to_owned(), record, cells: None, limits, caller };
                let request =
                    Request::Work { swarm: node.swarm().unwrap(), request: WorkRequest::Execute(call) };
                match Rpc::call(&net, node.id(), request, Duration::from_secs(60)).await.unwrap() {
                    Response::Work(WorkResponse::Executed(_)) => ran.push(name),
                    Response::Refused(Refusal::Denied(_))
                    | Response::Work(WorkResponse::Failed(WorkError::Refused(_))) => {}
                    other => panic!("{other:?}"),
                }
            }
        }
        ran.dedup();
        assert_eq!(ran, allowed, "{rights}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_command_and_its_children_end_with_their_task() {
    let desk = machine();
    desk.script("leave", FAMILY);
    desk.script("hang", &format!("{FAMILY}wait"));
    let _node = up(&desk, "node", "", &["leave=./leave {}", "hang=./hang {}"]).await;
    desk.save("list.txt", "left");
    desk.says("job run leave -i list.txt", 0, "a background process still had the output open");
    all_end(&family(&desk, "left").await).await;

    // A filter that has only standard error open holds up no result.
    desk.script("leave", "sleep 600 | cat >/dev/null & echo result");
    let (code, out, _) = desk.typed("job run leave -i list.txt --task-time 60s");
    assert_eq!((code, &*out), (0, "result\n"));

    desk.script("leave", &format!("exec >/dev/null 2>&1; trap '' TERM; {FAMILY}"));
    desk.save("list.txt", "deaf");
    assert_eq!(desk.typed("job run leave -i list.txt").0, 0);
    all_end(&family(&desk, "deaf").await).await;

    desk.save("list.txt", "late");
    desk.says("job run hang -i list.txt --task-time 500ms", 1, "took longer than 500 ms");
    all_end(&desk.file("late")).await;

    desk.save("list.txt", "interrupted");
    let mut job = desk.begin(&mut desk.command("job run hang -i list.txt --task-time 1h"), "out");
    let ids = family(&desk, "interrupted").await;
    job.signal(Signal::INT);
    assert_eq!(job.ended().await.code(), Some(130));
    all_end(&ids).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_goes_on_from_its_journal_whatever_has_ended_it() {
    let desk = machine();
    let step = "until [ -e go$1 ]; do sleep 0.1; done; echo $1 >> ran; [ ! -e bad$1 ] && echo $1";
    desk.script("step", step);
    let _node = up(&desk, "node", "--program-slots 1", &["step=./step {}"]).await;
    let all = "1\n2\n3\n4\n5\n";
    desk.save("list", all);
    for (done, signal, resume) in
        [(1, Signal::INT, ""), (2, Signal::TERM, "--resume"), (3, Signal::KILL, "--resume")]
    {
        let mut job = desk.command(&format!("job run step -i list --task-time 1h {resume}"));
        let mut job = desk.begin(job.stderr(fs::File::create(desk.path().join("said")).unwrap()), "out");
        desk.save(&format!("go{done}"), "");
        until("the results so far are printed", || desk.file("out") == all[..2 * done]).await;
        job.signal(signal);
        assert!(!job.ended().await.success());
        let said = desk.file("said");
        assert!(signal == Signal::KILL || said.contains(&format!("{done} of 5 commands ran")), "{said}");
    }
    desk.save("other", "1\n2\n3\n4\n6\n");
    desk.says("job run step -i other --resume", 4, "no unfinished job");
    for file in ["bad4", "go4", "go5"] {
        desk.save(file, "");
    }
    desk.says("job run step -i list --resume -o whole", 1, "4 of 5 commands ran to the end, and 1 failed");
    assert!(!desk.path().join("whole").exists());
    desk.says("job run step -i list --resume --keep-going", 10, "--resume");

    let journals = || fs::read_dir(desk.path().join("state/roundtable/jobs")).unwrap().flatten();
    let journal = fs::read_to_string(journals().next().unwrap().path()).unwrap();
    assert!(journal.contains(r#"{"record":3,"exit_code":1,"machine":""#), "{journal}");
    desk.script("step", &step.replace("bad", "worse"));
    desk.says("job run step -i list --resume", 4, "has changed");
    desk.save("ran", "");
    assert_eq!(desk.typed("job run step -i list --resume --force -o whole").0, 0);
    assert_eq!((&*desk.file("whole"), &*desk.file("ran"), journals().count()), (all, "4\n", 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn output_and_errors_arrive_as_they_were_printed() {
    let desk = machine();
    desk.script("bytes", r#"printf "$1\n\000"; printf "odd $1\033\n" >&2"#);
    // The filter takes longer than a background process may, and that of record b leaves the process group.
    desk.save(
        "filter",
        "[ $1 = a ] || away=setsid; exec > >(exec $away sh -c 'sleep 3; sort'); echo z$1; echo $1",
    );
    let _node = up(&desk, "node", "--program-slots 2", &["bytes=./bytes {}", "filter=bash filter {}"]).await;
    desk.save("list", "a\nb\n");
    let (code, out, error) = desk.typed("job run bytes -i list");
    assert_eq!((code, &*out), (0, "a\n\0b\n\0"));
    assert!(error.contains("odd a\\u{1b}\n") && error.contains("odd b"), "{error}");
    assert_eq!(desk.typed("job run bytes -i list -o dataset:bytes").0, 0);
    assert_eq!(desk.typed("dataset get bytes -").1, out);
    assert_eq!(desk.typed("job run filter -i list").1, "a\nza\nb\nzb\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cells_of_a_table_are_arguments() {
    let desk = machine();
    let _node = up(&desk, "node", "", &["quote=printf [%s] {2} {1}"]).await;
    desk.save("a.csv", "\u{feff}n;note\r\n1;\"a;\"\"b\"\"\"\r\n\r\n2;\"c\nd\"\r\n3;\r\n4\r\n5;-x\r\n");
    let (code, out, error) = desk.typed("job run quote -i a.csv --header --keep-going");
    assert_eq!((code, &*out), (10, "[a;\"b\"][1]\n[c\nd][2]\n[][3]\n"));
    assert!(error.contains("it has no cell 2") && error.contains("read as an option"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn records_pass_a_machine_that_lacks_its_script_or_is_busy() {
    let desk = machine();
    desk.script("hang", &format!("{FAMILY}wait"));
    let _oak = up(&desk, "oak", "--name oak --program-slots 1", &["it=cat", "hang=./hang {}"]).await;
    let _elm = up(&desk, "elm", "--name elm --program-slots 1", &["it=./late"]).await;
    let offers = || desk.typed("job offers").1;
    until("both are listed", || offers().lines().filter(|line| line.starts_with("it")).count() == 2).await;
    until("the cause is listed", || offers().contains("`./late` is no executable file")).await;
    desk.save("list", "a\nb\nc\nd\ne\nf\n");
    // So short a job may end before the caller has a link with elm.
    let meets_elm = || {
        let (code, out, error) = desk.typed("job run it -i list");
        assert_eq!((code, out), (0, desk.file("list")));
        let rests = error.contains("fails where others succeed");
        assert_eq!(rests, error.contains("on 2 nodes"), "{error}");
        rests && error.contains("roundtable: elm..")
    };
    until("elm rests", meets_elm).await;

    desk.script("late", "cat");
    desk.save("one", "ids");
    let _long = desk.begin(&mut desk.command("job run hang -i one --task-time 1h"), "out");
    family(&desk, "ids").await;
    let _short = desk.begin(&mut desk.command("job run it -i list"), "short");
    until("the idle machine has run all", || desk.file("short") == desk.file("list")).await;
    until("oak is listed as busy", || offers().contains("1 of 1")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_warns_once_if_its_machines_run_different_scripts() {
    let desk = machine();
    // No record ends before each machine has one.
    for name in ["oak", "elm"] {
        desk.script(
            name,
            &format!("touch {name}.runs; until [ -e oak.runs -a -e elm.runs ]; do sleep 0.1; done; cat"),
        );
    }
    let _oak = up(&desk, "oak.log", "--program-slots 1", &["it=./oak", "same=cat"]).await;
    let _elm = up(&desk, "elm.log", "--program-slots 1", &["it=./elm", "same=cat"]).await;
    desk.save("list", "a\nb\nc\nd\ne\nf\n");
    for (program, warnings) in [("it", 1), ("same", 0)] {
        let (code, out, error) = desk.typed(&format!("job run {program} -i list"));
        assert_eq!((code, out), (0, desk.file("list")));
        assert_eq!(error.matches("differs between").count(), warnings, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_cleans_up_when_its_job_or_its_node_ends() {
    let desk = machine();
    desk.script("tidy", &format!("trap 'echo tidy; rm $1' TERM; {FAMILY}wait"));
    let node = up(&desk, "node", "", &["tidy=./tidy {}"]).await;
    desk.save("list", "ids");
    for ends_node in [false, true] {
        let job = desk.begin(&mut desk.command("job run tidy -i list --task-time 1h"), "out");
        let ids = family(&desk, "ids").await;
        (if ends_node { &node } else { &job }).signal(Signal::TERM);
        all_end(&ids).await;
        assert_eq!(desk.file("ids"), "", "{ends_node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_a_watch_of_members_ends_before_it() {
    let desk = machine();
    desk.script(
        "balance",
        "trap 'sleep 0.2; echo tidy; exit 1' TERM; echo $$ > id; while [ -e id ]; do sleep 0.1; done",
    );
    let _node = up(&desk, "node", "", &[]).await;
    let mut watch = desk.begin(&mut desk.command("members --watch -- ./balance"), "out");
    family(&desk, "id").await;
    watch.signal(Signal::TERM);
    assert_eq!((watch.ended().await.code(), &*desk.file("out")), (Some(0), "tidy\n"));

    // The command has its own process group, so it gets Ctrl-C once, from the watch.
    desk.script(
        "deaf",
        "trap 'echo int' INT; echo $$ > deaf.id; while [ -e deaf.id ]; do sleep 0.1 & wait; done",
    );
    let mut watch = desk.begin(&mut desk.command("members --watch -- ./deaf"), "out");
    let id = family(&desk, "deaf.id").await;
    watch.signal(Signal::INT);
    watch.says("int").await;
    watch.signal(Signal::INT);
    assert_eq!((watch.ended().await.code(), &*desk.file("out")), (Some(130), "int\n"));
    all_end(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_of_register_ends_with_it() {
    let desk = machine();
    desk.script("hang", &format!("{FAMILY}wait"));
    let _node = up(&desk, "node", "", &[]).await;
    let register = desk.begin(&mut desk.command("register web/1 here -- ./hang ids"), "out");
    let ids = family(&desk, "ids").await;
    drop(register);
    all_end(&ids).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_command_runs_as_long_as_its_caller_lives() {
    let desk = machine();
    desk.script("hang", &format!("{FAMILY}wait"));
    let _node = up(&desk, "node", "--program-slots 2", &["hang=./hang {}", "nap=sleep {}"]).await;
    desk.save("list.txt", "ids");
    desk.save("naps.txt", "35");
    let job = desk.begin(&mut desk.command("job run hang -i list.txt --task-time 1h"), "out");
    let ids = family(&desk, "ids").await;
    drop(job);
    desk.says("job run nap -i naps.txt", 0, "0 lines of output: in");
    all_end(&ids).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_makes_room_only_among_the_journals_that_jobs_have_named() {
    let desk = machine();
    let _node = up(&desk, "node", "", &["it=cat"]).await;
    let jobs = desk.path().join("state/roundtable/jobs");
    fs::create_dir_all(&jobs).unwrap();
    for number in 0..100 {
        fs::write(jobs.join(format!("{number:032x}-{number:08x}.journal")), "some results").unwrap();
    }
    // It is the oldest and the shortest.
    let named_by_user = jobs.join("mine.journal");
    fs::write(&named_by_user, "results").unwrap();
    fs::File::open(&named_by_user).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    desk.save("list", "a\n");
    desk.says("job run it --input list", 0, "only 100 are kept");
    assert!(named_by_user.exists());
}
