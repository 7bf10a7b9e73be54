//! A nightly backup goes to the same file, also after its swarm is lost.

use std::fs;

use crate::fixtures::lab::Lab;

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
