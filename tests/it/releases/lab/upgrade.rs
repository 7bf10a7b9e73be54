//! Upgrades from the binary of the last release, and from that of the last release at the floor. The last release may
//! have the level of this version, so only the other is sure to show what happens between two levels.
//!
//! `ROUNDTABLE_RELEASED` names the directory in which `.ci/released` has built both; without it, these tests are skipped.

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

/// A swarm that the old version has created, under load.
struct Upgrade {
    load: Load,
    lab: Lab,
    old: PathBuf,
}

impl Upgrade {
    /// With the directory of an earlier release, the swarm has the level of that one.
    fn begin(release: Release, stored_by: Option<&str>) -> Option<Self> {
        let old = release.program()?;
        let mut lab = Lab::bridge(NODES + 1)?;
        lab.programs.extend((0..NODES).map(|node| (node, old.clone())));
        if let Some(version) = stored_by {
            copy(&fixture(version).join("data"), &lab.data_dir(0));
            lab.up_durable(0);
            lab.ready(0);
            (1..NODES).for_each(|node| lab.up_durable(node));
        } else {
            lab.up_all_durable_with(0..NODES, &[&FLAGS[..], &["--partitions", "8"]].concat());
        }
        lab.settled();
        let mut load = lab.load(lab.client_hosts()[0], &lab.addresses(), 8, Work::Mixed);
        load.goes_on(SOME);
        Some(Self { load, lab, old })
    }

    /// Starts a node that doesn't run, and waits until it is in its place.
    fn start(&mut self, node: usize, is_old: bool) {
        self.lab.programs.remove(&node);
        self.lab.programs.extend(is_old.then(|| (node, self.old.clone())));
        self.lab.up_durable(node);
        self.lab.settled();
        self.load.goes_on(SOME);
    }

    fn replace(&mut self, node: usize, is_old: bool) {
        self.lab.stop(node);
        self.start(node, is_old);
    }

    /// Runs the old command on the host of node 0.
    fn old_cli(&self, words: &[&str]) -> Said {
        let mut command = self.lab.command(0, &self.old);
        command.args(words);
        Lab::said(command)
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

    fn await_floor(&self, node: usize) {
        within(LIMIT, "the swarm is at the floor", || {
            (self.lab.json(node, &["upgrade"])?["level"] == FLOOR).then_some(())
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
    replace_put_back_and_finish(Release::newest());
}

#[test]
#[ignore = "slow"]
fn from_the_floor_nodes_are_replaced_put_back_and_finished_without_a_failed_operation() {
    replace_put_back_and_finish(Release::at_floor());
}

fn replace_put_back_and_finish(release: Release) {
    let Some(mut upgrade) = Upgrade::begin(release, None) else { return };
    let level = u64::from(release.level);
    let begin = now();
    upgrade.replace(0, false);
    upgrade.assert_levels(level, &[level, level, NEW]);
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
    upgrade.assert_levels(level, &[NEW; 3]);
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
    let old = upgrade.old.clone();
    let (lab, history) = upgrade.judge();
    history.assert_no_error();
    measured("the longest operation in a rolling upgrade", history.slowest_since(begin).0, PAUSE_LIMIT);
    if level < NEW {
        assert_is_kept_out(lab, old, level);
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_that_never_finished_an_upgrade_reaches_the_floor_while_it_serves() {
    let Some(mut upgrade) = Upgrade::begin(Release::at_floor(), Some("0.1.0")) else { return };
    upgrade.assert_levels(1, &[FLOOR; 3]);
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
fn a_swarm_that_the_last_release_has_left_at_the_floor_is_upgraded_put_back_and_finished() {
    let Some(mut upgrade) = Upgrade::begin(Release::newest(), Some("0.1.0")) else { return };
    let level = u64::from(Release::newest().level);
    upgrade.await_floor(0);
    for (node, is_old) in [(0, false), (1, false), (0, true)] {
        upgrade.replace(node, is_old);
    }
    upgrade.assert_levels(FLOOR, &[level, level, NEW]);
    for node in [2, 0] {
        upgrade.replace(node, false);
    }
    upgrade.assert_levels(FLOOR, &[NEW; 3]);
    upgrade.finish();
    upgrade.judge().1.assert_no_error();
}

#[test]
#[ignore = "slow"]
fn a_swarm_reaches_the_floor_despite_a_dead_member_and_a_crash_in_the_raise() {
    let Some(mut upgrade) = Upgrade::begin(Release::at_floor(), Some("0.1.1")) else { return };
    upgrade.lab.kill_all();
    // The state after a crash, when the first node has saved the level and told nobody.
    let format = format!("roundtable data directory, format {FLOOR}\n");
    std::fs::write(upgrade.lab.data_dir(0).join("format"), format).unwrap();
    upgrade.lab.programs.retain(|node, _| *node == 2);
    (0..2).for_each(|node| upgrade.lab.up_durable(node));
    upgrade.await_floor(1);
    upgrade.start(2, true);
    upgrade.assert_levels(FLOOR, &[FLOOR, NEW, NEW]);
    upgrade.judge();
}

/// Checks that the old version neither joins the finished swarm, nor uses one of its directories.
fn assert_is_kept_out(mut lab: Lab, old: PathBuf, level: u64) {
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
    upgrade_with_faults(Release::newest());
}

#[test]
#[ignore = "slow"]
fn from_the_floor_an_upgrade_survives_kills_snapshots_both_ways_and_a_crash_in_the_finish() {
    upgrade_with_faults(Release::at_floor());
}

fn upgrade_with_faults(release: Release) {
    let Some(mut upgrade) = Upgrade::begin(release, None) else { return };
    let level = u64::from(release.level);
    // A new node gets its replicas as snapshots: from old leaders, then from new ones, to an old version.
    upgrade.start(NODES, false);
    for node in 0..NODES {
        upgrade.lab.kill(node);
        upgrade.start(node, false);
    }
    assert_eq!(upgrade.lab.cli(NODES, &["leave"]).code, Some(0));
    upgrade.lab.gone(NODES);
    upgrade.start(NODES, true);
    upgrade.assert_levels(level, &[level, NEW, NEW, NEW]);
    upgrade.lab.kill(0);
    upgrade.start(0, true);
    for node in [0, NODES] {
        upgrade.lab.kill(node);
        upgrade.start(node, false);
    }

    // The state after a crash of all nodes, when the first has saved the level and told nobody.
    upgrade.lab.kill_all();
    std::fs::write(
        upgrade.lab.data_dir(1).join("format"),
        format!("roundtable data directory, format {NEW}\n"),
    )
    .unwrap();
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
    dissolve_into_a_swarm_of(Release::newest());
}

#[test]
#[ignore = "slow"]
fn an_empty_swarm_of_the_new_program_dissolves_into_one_at_the_floor() {
    dissolve_into_a_swarm_of(Release::at_floor());
}

fn dissolve_into_a_swarm_of(release: Release) {
    let Some(old) = release.program() else { return };
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.cut(&[0], &[1]);
    lab.programs.insert(0, old.clone());
    lab.up_durable(0);
    lab.up_durable(1);
    lab.ready(0);
    lab.ready(1);
    lab.put(0, "key", "kept");
    lab.heal();
    let first = lab.addresses().remove(0);
    lab.stop(1);
    lab.up_durable_with(1, &["--lan", "--open", "--join", &first]);
    lab.says(1, "joined the swarm");
    lab.settled();
    // Its directory has the old swarm's level.
    lab.stop(1);
    lab.programs.insert(1, old);
    lab.up_durable(1);
    lab.settled();
    assert_eq!(lab.get(1, "key"), "kept");
}

#[test]
#[ignore = "slow"]
fn blocks_move_apart_at_the_floor_and_old_clients_find_them() {
    let Some(old) = Release::at_floor().program() else { return };
    let Some(mut lab) = Lab::bridge(6) else { return };
    let start = |lab: &mut Lab, node: usize| {
        lab.up_durable_with(node, &[&FLAGS[..], &["--zone", ["a", "b", "c"][node / 2]]].concat());
    };
    lab.programs.extend((0..6).map(|node| (node, old.clone())));
    copy(&fixture("0.1.0").join("data"), &lab.data_dir(0));
    start(&mut lab, 0);
    lab.ready(0);
    (1..6).for_each(|node| start(&mut lab, node));
    lab.settled();
    let (file, text) = lab.lines(12);
    let old_cli = |lab: &Lab, words: &[&str]| {
        let mut command = lab.command(0, &old);
        command.args(words);
        let said = Lab::said(command);
        assert_eq!(said.code, Some(0), "{words:?}: {}", said.err);
        said.out
    };
    assert_eq!(lab.cli(1, &["dataset", "put", "before", &file]).code, Some(0));
    lab.stop(0);
    lab.programs.clear();
    start(&mut lab, 0);
    lab.settled();
    old_cli(&lab, &["dataset", "put", "after", &file]);
    lab.each_has_all_blocks(&[&[0, 1], &[2, 3], &[4, 5]], 2 * 12);
    for name in ["before", "after"] {
        assert!(old_cli(&lab, &["dataset", "get", name]) == text);
    }
}

#[test]
#[ignore = "slow"]
fn an_upload_lasts_through_an_upgrade_and_the_last_release_reads_files() {
    upload_during_an_upgrade(Release::newest());
}

#[test]
#[ignore = "slow"]
fn an_upload_lasts_through_an_upgrade_from_the_floor_and_files_wait_for_its_end() {
    upload_during_an_upgrade(Release::at_floor());
}

fn upload_during_an_upgrade(release: Release) {
    let Some(mut upgrade) = Upgrade::begin(release, None) else { return };
    let has_files = Level(release.level).has_files();
    let (file, text) = upgrade.lab.lines(6);
    let host = upgrade.lab.client_hosts()[1];
    let upload = format!(
        r#"(cat {file}; until [ -e go ]; do sleep 0.1; done; cat {file}) | "$0" dataset put text - --server @all"#
    );
    upgrade.lab.script(0, r#""$0" ticket --save all"#);
    let mut upload = upgrade.lab.start_script(host, "upload", &upload);
    (0..NODES).for_each(|node| upgrade.replace(node, false));
    let put_zeros = r#"head -c 3000000 /dev/zero | "$0" dataset put zeros -"#;
    let replace = r#"echo | "$0" dataset put other - --replace"#;
    if has_files {
        upgrade.lab.script(0, replace);
    } else {
        for line in [put_zeros, replace] {
            let refused = upgrade.lab.try_script(0, line);
            assert!(refused.code == Some(1) && refused.err.contains("upgrade finish"), "{refused:?}");
        }
    }
    upgrade.finish();
    std::fs::write(upgrade.lab.file("go"), "").unwrap();
    assert!(upload.ended(LIMIT).success(), "{}", upload.output());
    upgrade.lab.script(0, put_zeros);
    assert!(upgrade.old_cli(&["dataset", "get", "text"]).out == text.repeat(2));
    let zeros = upgrade.old_cli(&["dataset", "get", "zeros"]);
    if has_files {
        assert!(zeros.code == Some(0) && zeros.out == "\0".repeat(3_000_000), "{}", zeros.err);
    } else {
        assert!(zeros.code == Some(1) && zeros.err.contains("upgrade it"), "{zeros:?}");
    }
    upgrade.judge();
}
