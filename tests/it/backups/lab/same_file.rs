//! A nightly backup goes to the same file, also after its swarm is lost.

use std::fs;

use crate::fixtures::lab::disk::SmallDisk;
use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::skip::skip;

#[test]
fn the_backup_of_a_lost_swarm_stays_beside_that_of_the_next() {
    let mut lab = Lab::this_machine();
    let directory = lab.file("backups");
    fs::create_dir(&directory).expect("a directory");
    let night = |lab: &Lab| {
        let said = lab.try_script(0, r#""$0" backup backups/shop.rtb"#);
        assert_eq!(said.code, Some(0), "{said:?}");
        (said.err, fs::read_dir(&directory).expect("its files").count())
    };
    lab.up_ready(0, &["--partitions", "1"]);
    lab.put(0, "price", "7");
    fs::write(directory.join("shop.rtb"), "no backup").expect("a file");
    assert_eq!([night(&lab), night(&lab)], [(String::new(), 1), (String::new(), 1)]);

    lab.kill(0);
    lab.up_ready(0, &["--partitions", "1"]);
    let (said, files) = night(&lab);
    let kept = said.trim().rsplit_once("kept as ").expect(&said).1;
    assert_eq!((kept, files), ("backups/.shop.rtb.roundtable.latest", 2));
    assert_eq!(night(&lab), (String::new(), 2));
    assert!(lab.script(0, &format!(r#""$0" export --from {kept}"#)).contains("price"));
}

#[test]
fn a_backup_that_cannot_be_read_is_kept() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "1"]);
    let kept = || fs::read(lab.file(".shop.rtb.roundtable.latest")).expect("a kept file");

    let of_later_version = b"roundtable backup\n\xff\xff";
    fs::write(lab.file("shop.rtb"), of_later_version).expect("a file");
    lab.script(0, r#""$0" backup shop.rtb"#);
    assert_eq!(kept(), of_later_version);

    // In a user namespace, the mode binds root too.
    if lab.try_script(0, "unshare --map-user=1000 true").code != Some(0) {
        return skip("there are no user namespaces here");
    }
    let unreadable = fs::read(lab.file("shop.rtb")).expect("a backup");
    lab.script(0, r#"chmod 200 shop.rtb && unshare --map-user=1000 "$0" backup shop.rtb"#);
    lab.script(0, "chmod 600 .shop.rtb.roundtable.latest");
    assert_eq!(kept(), unreadable);
}

#[test]
fn the_file_of_a_restore_is_kept_too_and_a_full_volume_names_the_copies() {
    let mut lab = Lab::this_machine();
    let volume = lab.file("volume");
    let Some(disk) = SmallDisk::mount(&volume, 4) else { return };
    let night = |lab: &Lab, day: &str| lab.try_script(0, &format!(r#"cd volume && "$0" backup {day}.rtb"#));
    let hidden = |day: &str| volume.join(format!(".{day}.rtb.roundtable.latest"));
    lab.up_ready(0, &["--partitions", "1"]);
    for day in ["monday", "tuesday"] {
        lab.put(0, day, "sold out");
        assert_eq!(night(&lab, day).code, Some(0));
    }
    let [older, newer] =
        ["monday.rtb", "tuesday.rtb"].map(|name| fs::read(volume.join(name)).expect("a backup"));

    lab.kill(0);
    lab.up(0, &["--partitions", "1", "--restore", volume.join("monday.rtb").to_str().expect("a name")]);
    within(LIMIT, "it is restored", || (lab.cli(0, &["get", "monday"]).code == Some(0)).then_some(()));
    for day in ["monday", "tuesday"] {
        assert_eq!(night(&lab, day).code, Some(0));
    }
    assert_eq!(fs::read(hidden("monday")).expect("it may be the last copy"), older);

    disk.fill();
    let said = night(&lab, "monday");
    let named = format!(": .tuesday.rtb.roundtable.latest ({} B), .monday.rtb.", newer.len());
    assert!(said.code == Some(1) && said.err.contains(&named), "{said:?}");
    assert_eq!(fs::read(hidden("tuesday")).expect("it stays"), newer);

    disk.make_room();
    fs::create_dir(volume.join("friday.rtb")).expect("a directory");
    let said = night(&lab, "friday");
    assert!(said.code == Some(1) && !said.err.contains("roundtable.latest"), "{said:?}");
}
