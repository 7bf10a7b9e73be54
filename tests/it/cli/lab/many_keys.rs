//! The commands for many keys at once, as users type them.

use std::fs;
use std::process::Command;

use rustix::process::Signal;
use serde_json::json;

use crate::fixtures::lab::{LIMIT, Lab, Said, binary, within};
use crate::fixtures::skip::skip;

fn one_node() -> Lab {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "4"]);
    lab
}

impl Lab {
    /// Imports a file with this content.
    fn import(&self, content: &[u8], flags: &[&str]) -> Said {
        let file = self.file("keys.jsonl");
        fs::write(&file, content).unwrap();
        self.cli(0, &[&["import", file.to_str().unwrap()], flags].concat())
    }

    /// What a command prints that must succeed.
    fn out(&self, line: &str) -> String {
        let said = self.cli(0, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(said.code, Some(0), "{line}: {said:?}");
        said.out
    }
}

const KEYS: &str = r#"{"key":"a/binary","value":"AP8K","value_encoding":"base64"}
{"key":"a/empty","value":""}
{"key":"a/hash","kind":"hash","items":["z","1","a","2"]}
{"key":"a/text","value":"北京\n\"x\""}
{"key":"YS//","key_encoding":"base64","value":"v"}
"#;

#[test]
fn keys_are_exported_as_they_were_imported_beside_other_data() {
    let lab = one_node();
    lab.put(0, "a/text", "old");
    lab.put(0, "b", "stays");
    assert_eq!(
        lab.import(KEYS.as_bytes(), &["--if-absent"]).out,
        "imported 4 keys, kept 1 key that existed\n"
    );
    assert_eq!(
        lab.import(KEYS.as_bytes(), &["--if-absent"]).out,
        "imported 0 keys, kept 5 keys that existed\n"
    );
    assert_eq!(lab.get(0, "a/text"), "old");
    assert_eq!(lab.import(KEYS.as_bytes(), &[]).out, "imported 5 keys\n");
    assert_eq!(lab.out("export a/"), KEYS);
    assert_eq!((lab.get(0, "a/text"), lab.get(0, "b")), ("北京\n\"x\"".to_owned(), "stays".to_owned()));

    // As PowerShell saves the output of a program.
    let saved = format!("\u{feff}{}\r\n", KEYS.replace('\n', "\r\n"));
    let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(lab.out("del --prefix a/"), "deleted 5 keys\n");
    assert_eq!(lab.import(&utf16, &[]).out, "imported 5 keys\n");
    assert_eq!(lab.out("export a/"), KEYS);
}

#[test]
fn times_to_live_are_shown_exported_and_imported() {
    let lab = one_node();
    lab.out("put session abc --ttl 100h");
    let exported = lab.out("export");
    lab.put(0, "session", "abc");
    assert_eq!(lab.out("ttl session"), "never\n");
    assert_eq!(lab.json(0, &["ttl", "session"]), Some(json!({"ttl_ms": null})));
    assert_eq!(lab.import(exported.as_bytes(), &[]).out, "imported 1 key\n");
    let left = lab.json(0, &["ttl", "session"]).unwrap()["ttl_ms"].as_u64().unwrap();
    assert!((99 * 3_600_000..=100 * 3_600_000).contains(&left), "{left}");
    assert!(lab.out("ttl session").starts_with("4d"));
    assert_eq!(lab.cli(0, &["ttl", "missing"]).code, Some(3));
}

#[test]
fn a_bad_line_stops_a_file_before_its_first_key_and_a_pipe_at_that_line() {
    let lab = one_node();
    let said = lab.import(format!("{KEYS}{{\"key\":\"cut\n{KEYS}").as_bytes(), &[]);
    assert!(said.code == Some(1) && said.err.contains("keys.jsonl, line 6"), "{said:?}");
    assert_eq!(lab.out("scan --count"), "0\n");

    let mut command = lab.roundtable(0);
    command.args(["import", "-", "--format", "json"]).stdin(fs::File::open(lab.file("keys.jsonl")).unwrap());
    let said = Lab::said(command);
    assert!(said.err.contains(r#""applied":"partly""#) && said.err.contains("importing 5 keys"), "{said:?}");
    assert_eq!(lab.out("scan --count"), "5\n");
}

#[test]
fn many_keys_are_imported_counted_listed_and_deleted() {
    let lab = one_node();
    let line = |key: String, value: usize| json!({"key": key, "value": value.to_string()}).to_string() + "\n";
    let many = (0..600).map(|number| line(format!("many/{number:03}"), number));
    let same = (0..50).map(|number| line("many".to_owned(), number));
    assert_eq!(lab.import(many.chain(same).collect::<String>().as_bytes(), &[]).out, "imported 650 keys\n");
    assert_eq!(lab.get(0, "many"), "49");
    assert_eq!(lab.out("scan many/ --count"), "600\n");
    assert_eq!(lab.json(0, &["scan", "--count", "--limit", "7"]), Some(json!({"count": 7})));
    assert_eq!(lab.out("scan --keys-only --limit 2"), "many\nmany/000\n");

    assert_eq!(lab.cli(0, &["del", "--prefix", ""]).code, Some(2));
    assert_eq!(lab.out("del --prefix many/"), "deleted 600 keys\n");
    assert_eq!(lab.out("del --prefix many/"), "deleted 0 keys\n");
    assert_eq!(lab.json(0, &["scan", "--keys-only"]), Some(json!({"key": "many", "key_encoding": "utf8"})));
}

#[test]
#[ignore = "slow"]
fn an_interrupted_deletion_says_that_keys_are_gone() {
    let mut lab = Lab::this_machine();
    lab.up_all(0..2, &["--partitions", "1"]);
    lab.settled();
    lab.put(0, "many/1", "v");
    // Without a quorum, it is still at work when the signal comes.
    lab.pause(1);
    let mut del = lab.begin("del", &["del", "--prefix", "many/", "--timeout", "5m"]);
    within(LIMIT, "it has begun", || del.catches(Signal::TERM).then_some(()));
    del.signal(Signal::TERM);
    assert_eq!(del.ended(LIMIT).code(), Some(143));
    assert!(del.output().contains("interrupted after deleting at least 0 keys"), "{}", del.output());
}

#[test]
fn a_temporary_file_that_cannot_grow_is_not_blamed_on_the_output() {
    let lab = one_node();
    lab.put(0, "large", &"x".repeat(20_000));
    let items: Vec<_> = (0..1500).map(|number| format!("{number:01000}")).collect();
    lab.import(json!({"key": "orders", "kind": "list", "items": items}).to_string().as_bytes(), &[]);
    assert_eq!(lab.script(0, r#"TMPDIR=/nowhere "$0" export large"#).lines().count(), 1, "it needs no file");
    for command in ["export orders", "watch --prefix l -- true"] {
        // The message fits within the limit, and the key doesn't.
        let line = format!(r#"trap "" XFSZ; ulimit -f 4; exec "$0" {command}"#);
        lab.start_script(0, "said", &line).says("TMPDIR chooses another directory", LIMIT);
    }
}

#[test]
fn no_command_leaves_out_a_database_a_collection_or_its_end_in_silence() {
    let lab = one_node();
    let items: Vec<_> = (0..1500).map(|number| format!("{number:01000}")).collect();
    let lines = [
        json!({"key": "shop/queue", "kind": "list", "items": ["one", "two"]}),
        json!({"key": "shop/session", "database": 1, "value": "ada"}),
        json!({"key": "orders", "kind": "list", "items": items}),
    ];
    lab.import(lines.map(|line| line.to_string()).concat().as_bytes(), &[]);
    assert_eq!(lab.out("export shop/").lines().count(), 2);
    for how in ["--atomic", "--live"] {
        assert_eq!(lab.out(&format!("export {how}")), lab.out("export"));
    }
    assert_eq!(lab.out("export shop/ --database 0"), lab.out("export shop/queue"));
    assert_eq!(lab.out("export --database 1"), lab.out("export shop/session"));
    assert!(serde_json::from_str::<Vec<String>>(&lab.out("get orders")).unwrap() == items);
    assert_eq!(lab.out("job run grep --arg two --keys shop/"), "shop/queue\t[\"one\",\"two\"]\n");
    assert!(lab.cli(0, &["job", "run", "count", "--keys", ""]).err.contains("`orders` is too large"));
}

#[test]
#[ignore = "slow"]
fn a_key_that_has_expired_since_its_backup_stays_gone() {
    let lab = one_node();
    let file = lab.file("night.rtb").display().to_string();
    lab.out("put session ada --ttl 24h");
    lab.out("put reset token --ttl 8s");
    lab.out(&format!("backup {file}"));
    let exported = |options: &str| lab.out(&format!("export --from {file}{options}")).lines().count();
    within(LIMIT, "the key expires", || (exported("") == 1).then_some(()));
    assert_eq!(exported(" --ignore-time-off"), 2);
    for (options, keys) in [(&[][..], "session\n"), (&["--ignore-time-off"], "reset\nsession\n")] {
        let copy = one_node();
        let said = copy.cli(0, &[&["restore", &file], options].concat());
        assert_eq!(said.err.contains("left out 1 key"), options.is_empty(), "{said:?}");
        assert_eq!(copy.out("scan --keys-only"), keys);
    }
}

#[test]
fn a_bench_changes_no_key_that_exists() {
    let lab = one_node();
    lab.put(0, "bench/00000000", "mine");
    lab.out("bench --op mixed --keys 1 --clients 1 --seconds 1");
    assert_eq!(lab.out("export"), "{\"key\":\"bench/00000000\",\"value\":\"mine\"}\n");
}

#[test]
fn advice_for_more_rights_does_not_use_the_weak_ticket() {
    let lab = one_node();
    let said = lab.try_script(0, r#""$0" ticket --rights read --save weak >&2; "$0" put a 1 --server @weak"#);
    assert!(said.err.contains("run `roundtable ticket --rights write` there"), "{said:?}");
}

#[test]
fn deleted_keys_come_back_from_a_backup_and_newer_ones_stay() {
    let lab = one_node();
    let elsewhere = "{\"key\":\"a/three\",\"database\":3,\"value\":\"3\"}\n";
    lab.import(format!("{KEYS}{elsewhere}").as_bytes(), &[]);
    lab.put(0, "b", "old");
    let file = lab.file("monday.rtb").to_str().unwrap().to_owned();
    lab.out(&format!("backup {file}"));
    lab.out("del --prefix a/");
    lab.put(0, "b", "new");
    let saved = lab.cli(0, &["export", "a/", "--from", &file, "--swarm", "none"]);
    lab.import(saved.out.as_bytes(), &[]);
    assert_eq!((lab.out("export a/"), lab.get(0, "b")), (format!("{KEYS}{elsewhere}"), "new".to_owned()));
    assert_eq!(lab.out(&format!("export --from {file} --database 3")), elsewhere);
    assert_eq!(lab.out("export --database 3"), elsewhere);

    let summary = lab.json(0, &["export", "--from", &file, "--summary"]).unwrap();
    assert_eq!(summary["databases"], json!({"0": 6, "3": 1}));
    assert!(summary["taken_unix_ms"].is_u64() && summary["one_moment"] == true, "{summary}");
    let mut bytes = fs::read(&file).unwrap();
    bytes[200] ^= 1;
    fs::write(&file, bytes).unwrap();
    for flag in ["--summary", "a/"] {
        let said = lab.cli(0, &["export", "--from", &file, flag]);
        assert!(said.code == Some(1) && said.out.is_empty() && said.err.contains("damaged"), "{said:?}");
    }
}

#[test]
fn an_import_that_ends_within_a_collection_names_it() {
    let lab = one_node();
    fs::write(lab.file("cut"), r#"{"key":"jobs","kind":"list","items":["1"]} {"key":"jo"#).unwrap();
    let mut command = lab.roundtable(0);
    command.args(["import", "-"]).stdin(fs::File::open(lab.file("cut")).unwrap());
    let said = Lab::said(command);
    assert!(said.code == Some(1) && said.err.contains("`jobs` may lack elements"), "{said:?}");
}

#[test]
fn an_export_that_lacks_keys_or_values_fails_and_empties_no_key() {
    let lab = one_node();
    lab.put(0, "a", "kept");
    for (export, code) in [
        (r#"{"kvs":[{"key":"YQ=="}]}"#, 1),
        (r#"{"kvs":[{"key":"Yg==","value":"aGk="}]} {"kvs":[{"key":"YQ=="}]}"#, 1),
        (r#"{"kvs":[{"key":"Yg==","value":"aGk="}],"more":true}"#, 1),
    ] {
        assert_eq!(
            (lab.import(export.as_bytes(), &[]).code, &*lab.get(0, "a")),
            (Some(code), "kept"),
            "{export}"
        );
    }
    let whole = br#"{"kvs":[{"key":"YQ=="},{"key":"Yg==","value":"aGk="}]}"#;
    assert_eq!((lab.import(whole, &[]).code, &*lab.get(0, "a")), (Some(0), ""), "that key is really empty");
}

#[test]
#[ignore = "slow"]
fn keys_from_a_real_redis_compare_equal() {
    if Command::new("redis-server").arg("--version").output().is_err() {
        return skip("there is no redis-server here");
    }
    let output = Command::new("tests/redis/import.py").args([&binary(), "1000"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
