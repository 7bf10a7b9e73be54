//! The commands that manage datasets, as an operator's script uses them.

use crate::fixtures::program::{PROGRAM, finish};
use crate::fixtures::swarm::machine;

/// Runs a script in a sandbox, with `rt` as the program. Returns its output, which has its errors too.
#[track_caller]
fn output(script: &str) -> String {
    let machine = machine();
    let script = format!("exec 2>&1; rt() {{ \"$0\" \"$@\"; }}; seq 1000 >text\n{script}");
    let mut command = machine.program(PROGRAM);
    command.args(["sandbox", "--", "sh", "-ec", &script, PROGRAM]).env("TMPDIR", machine.path());
    let (code, out, error) = finish(&mut command);
    assert_eq!(code, 0, "{out}{error}");
    out
}

#[test]
fn datasets_are_listed_checked_and_removed_by_prefix() {
    let out = output(
        r#"for name in a/1 a/2 b; do rt dataset put $name text >/dev/null; done
        rt dataset list a/ --format json
        rt verify | tail -n 1
        rt dataset del --prefix "" 2>/dev/null || echo "refused with $?"
        rt dataset del --prefix a/
        rt dataset list | awk 'NR > 1 { print $1, $NF }'"#,
    );
    let (json, rest) = out.split_once('\n').unwrap();
    let listed: Vec<serde_json::Value> = serde_json::from_str(json).unwrap();
    assert!(listed.len() == 2 && listed.iter().all(|it| it["fewest_copies"] == 1), "{json}");
    assert_eq!(rest, "checked 3 datasets\nrefused with 2\nremoved 2 datasets\nb 1\n");
}

#[test]
fn status_and_members_show_the_space_of_datasets() {
    let out = output(
        r"rt members | grep -c DATASETS || true
        rt dataset put name text >/dev/null
        rt members | grep -c DATASETS
        rt status | grep '^datasets'
        rt status --format json; rt members --format json",
    );
    let lines: Vec<_> = out.lines().collect();
    assert!(lines[..2] == ["0", "1"] && lines[2].contains(" 3.8 KiB of "), "{out}");
    let [status, members] = [3, 4].map(|at| serde_json::from_str::<serde_json::Value>(lines[at]).unwrap());
    for space in [&status["dataset_space"], &members["members"][0]["dataset_space"]] {
        assert!(space["used"] == 3893 && space["free"].as_u64() < space["limit"].as_u64(), "{out}");
    }
}

#[test]
fn a_dataset_comes_back_from_a_backup_and_an_export_names_it() {
    let out = output(
        r#"seq 400000 >large
        { rt dataset put shop/model large; rt dataset put other text; rt backup saved; } >/dev/null 2>&1
        rt dataset del shop/model
        rt dataset get shop/model copy --from saved; cmp large copy
        rt dataset get other --from saved | cmp - text
        rt dataset get shop/ copy --from saved 2>/dev/null || echo "missing: $?"
        rt dataset get other ./saved --from saved 2>/dev/null || echo "the backup stays: $?"
        rt export shop/ --from saved; rt export none/ --from saved"#,
    );
    let lines: Vec<_> = out.lines().collect();
    assert_eq!(lines[2..4], ["missing: 3", "the backup stays: 2"], "{out}");
    assert!(lines.len() == 5 && lines[4].contains("1 dataset of the backup: `shop/model`"), "{out}");
}

#[test]
fn only_text_has_records_and_a_file_above_the_limit_is_not_sent() {
    let out = output(
        r"printf 'a\0\nb\n' >binary
        for file in text binary; do rt dataset put $file $file; rt dataset get $file copy; done
        dd if=/dev/null of=huge bs=1048576 seek=40960 2>/dev/null
        rt dataset put huge huge || true",
    );
    let has_records: Vec<_> = out.lines().map(|line| line.contains("records")).collect();
    assert_eq!(has_records, [true, true, false, false, false], "{out}");
    assert!(out.contains("at most 32 GiB"), "{out}");
}

#[test]
fn a_ticket_with_a_prefix_is_not_told_to_get_write_rights_for_a_read() {
    let out = output(
        "rt dataset put models/a text >/dev/null
        rt ticket --rights read --prefix models/ --save kiosk >/dev/null 2>&1
        rt dataset get models/a --server @kiosk || true",
    );
    assert!(out.contains("without a prefix") && !out.contains("--rights"), "{out}");
}

#[test]
fn a_watch_keeps_a_file_current_and_downloads_it_only_if_it_differs() {
    let out = output(
        r#"rt dataset put tool text >/dev/null
        fetch() { rt watch --dataset tool --output copy --count 1 -- cmp text copy; ls -i copy; }
        first=$(fetch); [ "$(fetch)" = "$first" ] && echo kept
        echo edited >>copy; fetch >/dev/null
        cp /bin/sh sh
        ./sh -c '"$0" watch --dataset tool --output sh --count 1 >/dev/null; true' "$0"
        cmp text sh && [ -x sh ] && echo replaced
        echo old >banner; rt watch banner --output banner --count 1 --format json >json 2>said &
        until [ -s said ]; do sleep 0.1; done; cat said banner
        rt put banner new >/dev/null; wait $!; cat banner"#,
    );
    assert_eq!(out, "kept\nreplaced\nroundtable: `banner` doesn't exist, so banner stays as it is\nold\nnew");
}
