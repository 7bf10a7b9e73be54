//! Upgrades from the binary of the last release, in a swarm that it has founded, and in one that it has left below the
//! floor. The last release may have the level of this version, so only the second is sure to change its level.
//!
//! `ROUNDTABLE_RELEASED` names the directory in which `.ci/released` has built the last release and the last one below
//! the floor; without it, these tests are skipped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use roundtable::Level;
use serde_json::json;

use crate::fixtures::lab::durable::FLAGS;
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{Load, Work};
use crate::fixtures::lab::{LIMIT, Lab, Said, measured, now, within};
use crate::fixtures::releases::{Release, copy, fixture};

const NODES: usize = 3;
/// Operations between one step and the next.
const SOME: usize = 200;
/// The longest that an operation may take while nodes are replaced.
const PAUSE_LIMIT: Duration = Duration::from_millis(500);

/// The level of the version under test.
const NEW: u64 = Level::LATEST.get() as u64;
const FLOOR: u64 = Level::FLOOR.get() as u64;

/// Every file of a directory, with its contents.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            found.insert(path.clone(), std::fs::read(path).unwrap());
        }
    }
    found
}

fn format_of(lab: &Lab, node: usize) -> String {
    std::fs::read_to_string(lab.data_dir(node).join("format")).unwrap()
}

fn format_at(level: u64) -> String {
    format!("roundtable data directory, format {level}\n")
}

/// Where a swarm of the last release comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The last release has founded it.
    LastRelease,
    /// The last release below the floor has founded it, and nobody has run `upgrade finish` since.
    BelowFloor,
    /// It began with the directory that this release has stored, and nobody has run `upgrade finish` since.
    Stored(&'static str),
}

impl Origin {
    /// The level at which the last release leaves the swarm.
    fn level(self) -> u64 {
        if self == Self::LastRelease { Release::newest() } else { Release::below_floor() }.level.into()
    }

    /// Creates the swarm on node 0, which runs the last release afterwards. Its founder writes the key `founded`.
    fn found(self, lab: &mut Lab) -> Option<()> {
        let last = Release::newest().program()?;
        let founder = if self == Self::BelowFloor { Release::below_floor().program()? } else { last.clone() };
        lab.programs.insert(0, founder.clone());
        if let Self::Stored(version) = self {
            copy(&fixture(version).join("data"), &lab.data_dir(0));
            lab.up_durable(0);
        } else {
            lab.up_durable_with(0, &[&FLAGS[..], &["--partitions", "8"]].concat());
        }
        lab.ready(0);
        let said = run(lab, &founder, &["put", "founded", "kept"]);
        assert_eq!(said.code, Some(0), "{said:?}");
        if founder != last {
            lab.stop(0);
            lab.programs.insert(0, last);
            lab.up_durable(0);
            lab.ready(0);
        }
        Some(())
    }
}

/// Runs a command of a release on the host of node 0.
fn run(lab: &Lab, program: &Path, words: &[&str]) -> Said {
    let mut command = lab.command(0, program);
    command.args(words);
    Lab::said(command)
}

/// A swarm of the last release, under load.
struct Upgrade {
    load: Load,
    lab: Lab,
    old: PathBuf,
}

impl Upgrade {
    fn begin(origin: Origin) -> Option<Self> {
        let old = Release::newest().program()?;
        let mut lab = Lab::bridge(NODES + 1)?;
        origin.found(&mut lab)?;
        lab.programs.extend((1..NODES).map(|node| (node, old.clone())));
        (1..NODES).for_each(|node| lab.up_durable(node));
        lab.settled();
        let mut load = lab.load(lab.client_hosts()[0], &lab.addresses(), 8, Work::Mixed);
        load.goes_on(SOME);
        let upgrade = Self { load, lab, old };
        upgrade.assert_levels(origin.level(), &[Release::newest().level.into(); NODES]);
        Some(upgrade)
    }

    /// Starts a node that doesn't run, with a release or with the version under test.
    fn launch(&mut self, node: usize, program: Option<PathBuf>) {
        self.lab.programs.remove(&node);
        self.lab.programs.extend(program.map(|program| (node, program)));
        self.lab.up_durable(node);
    }

    /// Starts a node that doesn't run, and waits until it is in its place.
    fn start(&mut self, node: usize, is_old: bool) {
        self.launch(node, is_old.then(|| self.old.clone()));
        self.lab.settled();
        self.load.goes_on(SOME);
    }

    fn replace(&mut self, node: usize, is_old: bool) {
        self.lab.stop(node);
        self.start(node, is_old);
    }

    /// Runs the old command on the host of node 0.
    fn old_cli(&self, words: &[&str]) -> Said {
        run(&self.lab, &self.old, words)
    }

    /// Checks the level of the swarm, and those of its nodes, once all have answered.
    fn assert_levels(&self, swarm: u64, programs: &[u64]) {
        let levels = within(LIMIT, "all members answer", || {
            let members = self.lab.json(0, &["members"])?;
            let alive = members["members"].as_array()?.iter().filter(|member| member["state"] == "alive");
            let mut programs: Vec<_> =
                alive.map(|member| member["program"]["level"].as_u64()).collect::<Option<_>>()?;
            programs.sort_unstable();
            Some((members["level"].as_u64()?, programs))
        });
        assert_eq!(levels, (swarm, programs.to_vec()));
    }

    /// Waits until all partitions have at least the level of the floor.
    fn await_floor(&self, node: usize) {
        within(LIMIT, "the swarm is at the floor", || {
            (self.lab.json(node, &["upgrade"])?["level"].as_u64()? >= FLOOR).then_some(())
        });
    }

    /// Lets the new command send batches to a swarm that still has old nodes.
    fn import_and_delete(&self) {
        let (file, line) =
            (self.lab.file("many.jsonl"), |number| json!({"key": format!("many/{number}"), "value": ""}));
        std::fs::write(&file, (0..900).map(|number| line(number).to_string()).collect::<String>()).unwrap();
        assert_eq!(self.lab.cli(0, &["import", file.to_str().unwrap()]).out, "imported 900 keys\n");
        assert_eq!(self.lab.cli(0, &["del", "--prefix", "many/"]).out, "deleted 900 keys\n");
    }

    fn finish(&mut self) {
        let said = self.lab.cli(0, &["upgrade", "finish"]);
        assert!(
            said.code == Some(0) && said.out.ends_with(&format!("the swarm is at level {NEW}\n")),
            "{said:?}"
        );
        self.load.goes_on(SOME);
    }

    /// Stops the load, and checks what it saw.
    fn judge(self) -> (Lab, History) {
        let Self { lab, load, .. } = self;
        let mut history = History::default();
        history.add(load.stop());
        let at_the_end = lab.each_key(lab.client_hosts()[0], &lab.addresses(), Work::ReadEachOnce);
        history.assert_nothing_lost(&at_the_end);
        history.assert_linearizable(&at_the_end);
        assert_eq!(lab.get(0, "founded"), "kept");
        assert_eq!(
            lab.heard("are rebuilt")
                + lab.heard("cannot read")
                + lab.heard("message refused")
                + lab.heard("messages refused"),
            0
        );
        (lab, history)
    }
}

#[test]
#[ignore = "slow"]
fn nodes_are_replaced_put_back_and_finished_without_a_failed_operation() {
    replace_put_back_and_finish(Origin::LastRelease);
}

#[test]
#[ignore = "slow"]
fn below_the_floor_nodes_are_replaced_put_back_and_finished_without_a_failed_operation() {
    replace_put_back_and_finish(Origin::BelowFloor);
}

fn replace_put_back_and_finish(origin: Origin) {
    let Some(mut upgrade) = Upgrade::begin(origin) else { return };
    let level = u64::from(Release::newest().level);
    let begin = now();
    upgrade.replace(0, false);
    upgrade.await_floor(0);
    let swarm = origin.level().max(FLOOR);
    upgrade.assert_levels(swarm, &[level, level, NEW]);
    upgrade.import_and_delete();
    if level < NEW {
        let early = upgrade.lab.cli(0, &["upgrade", "finish"]);
        let names_both =
            early.err.contains("nothing was changed: restart ") && early.err.matches("..").count() == 2;
        assert!(early.code == Some(1) && names_both, "{early:?}");
    } else {
        // There is no level to raise, so the nodes can still be put back.
        upgrade.finish();
    }
    for (node, is_old) in
        [(1, false), (2, false), (0, true), (1, true), (2, true), (0, false), (1, false), (2, false)]
    {
        upgrade.replace(node, is_old);
    }
    upgrade.assert_levels(swarm, &[NEW; 3]);
    upgrade.finish();
    upgrade.assert_levels(NEW, &[NEW; 3]);

    let backup = upgrade.lab.file("old.backup");
    let commands: [&[&str]; 5] = [
        &["put", "k", "v"],
        &["incr", "n"],
        &["lock", "l", "--", "true"],
        &["members"],
        &["backup", backup.to_str().unwrap()],
    ];
    for words in commands {
        let said = upgrade.old_cli(words);
        assert_eq!(said.code, Some(0), "{words:?}: {said:?}");
    }
    let second = upgrade.lab.file("second.backup");
    let old_backup = [upgrade.old.to_str().unwrap(), "backup", second.to_str().unwrap()];
    let said = upgrade.lab.cli(0, &[&["register", "web", "v", "--"][..], &old_backup].concat());
    assert!(said.code == Some(0) && second.exists(), "{said:?}");
    let (lab, history) = upgrade.judge();
    history.assert_no_error();
    measured("the longest operation in a rolling upgrade", history.slowest_since(begin).0, PAUSE_LIMIT);
    if origin.level() < NEW {
        assert_is_kept_out(lab, if level < NEW { Release::newest() } else { Release::below_floor() });
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_from_the_directory_of_the_first_release_reaches_the_floor_while_it_serves() {
    let Some(mut upgrade) = Upgrade::begin(Origin::Stored("0.1.0")) else { return };
    upgrade.replace(0, false);
    upgrade.await_floor(0);
    for (node, is_old) in [(1, false), (0, true), (2, false), (0, false)] {
        upgrade.replace(node, is_old);
    }
    upgrade.assert_levels(FLOOR, &[NEW; 3]);
    upgrade.finish();
    upgrade.judge().1.assert_no_error();
}

#[test]
#[ignore = "slow"]
fn a_swarm_reaches_the_floor_despite_a_dead_member_which_returns_with_each_release() {
    let Some(mut upgrade) = Upgrade::begin(Origin::BelowFloor) else { return };
    upgrade.lab.kill(2);
    for node in 0..2 {
        upgrade.lab.stop(node);
        upgrade.launch(node, None);
        upgrade.lab.ready(node);
        upgrade.load.goes_on(SOME);
    }
    upgrade.await_floor(1);

    upgrade.launch(2, Release::below_floor().program());
    upgrade.lab.says(1, "it is older than");
    upgrade.load.goes_on(SOME);
    upgrade.lab.kill(2);
    assert_eq!(format_of(&upgrade.lab, 2), format_at(Origin::BelowFloor.level()));

    upgrade.start(2, true);
    upgrade.assert_levels(FLOOR, &[Release::newest().level.into(), NEW, NEW]);
    assert_eq!(format_of(&upgrade.lab, 2), format_at(FLOOR));
    upgrade.judge();
}

#[test]
#[ignore = "slow"]
fn the_raise_shuts_out_a_running_member_below_the_floor_until_it_is_upgraded() {
    let Some(mut upgrade) = Upgrade::begin(Origin::BelowFloor) else { return };
    upgrade.lab.stop(2);
    upgrade.launch(2, Release::below_floor().program());
    upgrade.lab.ready(2);
    upgrade.load.goes_on(SOME);
    upgrade.lab.stop(0);
    upgrade.launch(0, None);
    // Node 1 runs the last release, which has linked with node 2 so far.
    upgrade.lab.says(1, "the versions of the two programs differ");
    upgrade.load.goes_on(SOME);
    upgrade.lab.kill(2);
    let levels = [FLOOR, FLOOR, Origin::BelowFloor.level()];
    assert_eq!([0, 1, 2].map(|node| format_of(&upgrade.lab, node)), levels.map(format_at));
    upgrade.start(2, false);
    upgrade.await_floor(2);
    upgrade.judge();
}

#[test]
#[ignore = "slow"]
fn a_swarm_reaches_the_floor_although_all_nodes_are_killed_during_the_raise() {
    let Some(mut upgrade) = Upgrade::begin(Origin::BelowFloor) else { return };
    upgrade.lab.stop(0);
    upgrade.launch(0, None);
    within(LIMIT, "the raise has begun", || (format_of(&upgrade.lab, 0) == format_at(FLOOR)).then_some(()));
    upgrade.lab.kill_all();
    (0..NODES).for_each(|node| upgrade.lab.up_durable(node));
    upgrade.lab.settled();
    upgrade.await_floor(1);
    upgrade.load.goes_on(SOME);
    upgrade.judge();
}

#[test]
#[ignore = "slow"]
fn the_last_release_completes_a_raise_that_only_one_node_has_saved() {
    let Some(mut upgrade) = Upgrade::begin(Origin::BelowFloor) else { return };
    // The state after a crash, when the first node has saved the level and told nobody.
    upgrade.lab.kill_all();
    std::fs::write(upgrade.lab.data_dir(0).join("format"), format_at(FLOOR)).unwrap();
    (0..NODES).for_each(|node| upgrade.lab.up_durable(node));
    upgrade.lab.settled();
    upgrade.await_floor(1);
    upgrade.load.goes_on(SOME);
    upgrade.judge();
}

/// Checks that a release neither joins the finished swarm, nor uses one of its directories.
fn assert_is_kept_out(mut lab: Lab, release: Release) {
    let (old, level) = (release.program().unwrap(), release.level);
    let refusal = format!("one has level {level}, and the other's swarm is at level {NEW}");
    lab.programs.insert(NODES, old.clone());
    let first = lab.addresses().remove(0);
    lab.up(NODES, &["--lan", "--open", "--no-mdns", "--join", &first]);
    lab.says(0, "the versions of the two programs differ");
    // A release names the cause only when it is dialled, and with several threads its multicast may not announce it.
    let outsider = lab.addresses().remove(NODES);
    lab.stop(1);
    lab.up_durable_with(1, &[&FLAGS[..], &["--join", &outsider]].concat());
    lab.says(NODES, &refusal);

    lab.stop(2);
    let before = files(&lab.data_dir(2));
    lab.programs.insert(2, old);
    lab.up_durable(2);
    lab.says(2, &format!("has format {NEW}, this version of Roundtable knows {level}"));
    assert!(!lab.node(2).ended(LIMIT).success());
    assert!(files(&lab.data_dir(2)) == before, "the old version changed the directory");
}

#[test]
#[ignore = "slow"]
fn an_upgrade_survives_kills_snapshots_both_ways_and_a_crash_in_the_finish() {
    upgrade_with_faults(Origin::LastRelease);
}

#[test]
#[ignore = "slow"]
fn below_the_floor_an_upgrade_survives_kills_snapshots_both_ways_and_a_crash_in_the_finish() {
    upgrade_with_faults(Origin::BelowFloor);
}

fn upgrade_with_faults(origin: Origin) {
    let Some(mut upgrade) = Upgrade::begin(origin) else { return };
    let level = u64::from(Release::newest().level);
    // A new node gets its replicas as snapshots: from old leaders, then from new ones, to an old version.
    upgrade.start(NODES, false);
    upgrade.await_floor(NODES);
    for node in 0..NODES {
        upgrade.lab.kill(node);
        upgrade.start(node, false);
    }
    assert_eq!(upgrade.lab.cli(NODES, &["leave"]).code, Some(0));
    upgrade.lab.gone(NODES);
    upgrade.start(NODES, true);
    upgrade.assert_levels(origin.level().max(FLOOR), &[level, NEW, NEW, NEW]);
    upgrade.lab.kill(0);
    upgrade.start(0, true);
    for node in [0, NODES] {
        upgrade.lab.kill(node);
        upgrade.start(node, false);
    }

    // The state after a crash of all nodes, when the first has saved the level and told nobody.
    upgrade.lab.kill_all();
    std::fs::write(upgrade.lab.data_dir(1).join("format"), format_at(NEW)).unwrap();
    for node in 0..=NODES {
        upgrade.lab.up_durable(node);
    }
    upgrade.lab.ready(1);
    upgrade.lab.kill(2);
    upgrade.start(2, false);
    within(LIMIT, "the members complete the finish", || {
        (upgrade.lab.json(0, &["upgrade"])?["finished"] == json!(true)).then_some(())
    });
    upgrade.finish();
    upgrade.judge();
}

#[test]
#[ignore = "slow"]
fn an_empty_swarm_of_the_new_program_dissolves_into_an_old_one() {
    dissolve_into_a_swarm_of(Origin::LastRelease);
}

#[test]
#[ignore = "slow"]
fn an_empty_swarm_of_the_new_program_dissolves_into_one_below_the_floor() {
    dissolve_into_a_swarm_of(Origin::BelowFloor);
}

fn dissolve_into_a_swarm_of(origin: Origin) {
    let Some(old) = Release::newest().program() else { return };
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.cut(&[0], &[1]);
    lab.up_durable(1);
    origin.found(&mut lab).unwrap();
    lab.ready(1);
    lab.heal();
    let first = lab.addresses().remove(0);
    lab.stop(1);
    lab.up_durable_with(1, &["--lan", "--open", "--join", &first]);
    lab.says(1, "joined the swarm");
    lab.settled();
    // Its directory has a level that the last release knows.
    lab.stop(1);
    lab.programs.insert(1, old);
    lab.up_durable(1);
    lab.settled();
    assert_eq!(lab.get(1, "founded"), "kept");
}

#[test]
#[ignore = "slow"]
fn a_stopped_swarm_of_level_one_is_raised_its_blocks_move_apart_and_old_clients_find_them() {
    let (Some(founder), Some(old)) = (Release::below_floor().program(), Release::newest().program()) else {
        return;
    };
    let Some(mut lab) = Lab::bridge(6) else { return };
    let start = |lab: &mut Lab, node: usize| {
        lab.up_durable_with(node, &[&FLAGS[..], &["--zone", ["a", "b", "c"][node / 2]]].concat());
    };
    lab.programs.extend((0..6).map(|node| (node, founder.clone())));
    copy(&fixture("0.1.0").join("data"), &lab.data_dir(0));
    start(&mut lab, 0);
    lab.ready(0);
    for node in 1..6 {
        start(&mut lab, node);
        lab.ready(node);
    }
    let (file, text) = lab.lines(12);
    let output = |lab: &Lab, program: &Path, words: &[&str]| {
        let said = run(lab, program, words);
        assert_eq!(said.code, Some(0), "{words:?}: {}", said.err);
        said.out
    };
    output(&lab, &founder, &["dataset", "put", "before", &file]);
    lab.kill_all();
    assert_eq!(format_of(&lab, 0), format_at(1));
    lab.programs.clear();
    (0..6).for_each(|node| start(&mut lab, node));
    lab.settled();
    output(&lab, &old, &["dataset", "put", "after", &file]);
    lab.each_has_all_blocks(&[&[0, 1], &[2, 3], &[4, 5]], 2 * 12);
    for name in ["before", "after"] {
        assert!(output(&lab, &old, &["dataset", "get", name]) == text);
    }
}

#[test]
#[ignore = "slow"]
fn an_upload_lasts_through_an_upgrade_and_the_last_release_reads_files() {
    upload_during_an_upgrade(Origin::LastRelease);
}

#[test]
#[ignore = "slow"]
fn an_upload_lasts_through_the_raise_to_the_floor_and_files_are_refused_before_it() {
    upload_during_an_upgrade(Origin::BelowFloor);
}

fn upload_during_an_upgrade(origin: Origin) {
    let Some(mut upgrade) = Upgrade::begin(origin) else { return };
    let (file, text) = upgrade.lab.lines(6);
    let host = upgrade.lab.client_hosts()[1];
    let upload = format!(
        r#"(cat {file}; until [ -e go ]; do sleep 0.1; done; cat {file}) | "$0" dataset put text - --server @all"#
    );
    upgrade.lab.script(0, r#""$0" ticket --save all"#);
    let mut upload = upgrade.lab.start_script(host, "upload", &upload);
    let put_zeros = r#"head -c 3000000 /dev/zero | "$0" dataset put zeros -"#;
    let replace = r#"echo | "$0" dataset put other - --replace"#;
    if origin.level() < FLOOR {
        for line in [put_zeros, replace] {
            // The command retries until its deadline, in case the level rises.
            let refused = upgrade.lab.try_script(0, &format!("{line} --timeout 5s"));
            assert!(refused.code == Some(1) && refused.err.contains("upgrade finish"), "{refused:?}");
        }
        // A listing of one moment needs no log entry, so it works at any level.
        assert_eq!(upgrade.lab.cli(0, &["scan", "founded", "--keys-only"]).out, "founded\n");
    }
    (0..NODES).for_each(|node| upgrade.replace(node, false));
    upgrade.lab.script(0, replace);
    upgrade.finish();
    std::fs::write(upgrade.lab.file("go"), "").unwrap();
    assert!(upload.ended(LIMIT).success(), "{}", upload.output());
    upgrade.lab.script(0, put_zeros);
    assert!(upgrade.old_cli(&["dataset", "get", "text"]).out == text.repeat(2));
    let zeros = upgrade.old_cli(&["dataset", "get", "zeros"]);
    assert!(zeros.code == Some(0) && zeros.out == "\0".repeat(3_000_000), "{}", zeros.err);
    upgrade.judge();
}
