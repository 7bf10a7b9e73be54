//! What holds on every system.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use super::*;

#[test]
fn a_directory_is_synced_and_a_missing_one_is_an_error() {
    let home = tempfile::tempdir().unwrap();
    let inner = home.path().join("not/yet");
    check_durable(&inner).unwrap();
    assert_eq!(sync_dir(&inner).unwrap_err().kind(), io::ErrorKind::NotFound);
    make_private_dir(&inner).unwrap();
    sync_dir(&inner).unwrap();
}

#[test]
fn reads_and_writes_keep_to_their_offsets() {
    let file = tempfile::tempfile().unwrap();
    FileAt(&file, 4).write_all(b"late").unwrap();
    FileAt(&file, 0).write_all(b"soon").unwrap();
    let mut text = String::new();
    FileAt(&file, 2).read_to_string(&mut text).unwrap();
    assert_eq!(text, "onlate");
    assert_eq!(read_at(&file, &mut [0], 100).unwrap(), 0);
}

#[test]
fn a_directory_goes_with_its_locked_file() {
    let home = tempfile::tempdir().unwrap();
    let lock = File::create(home.path().join("lock")).unwrap();
    lock.lock().unwrap();
    remove_locked_dir(home.path(), lock).unwrap();
    assert!(!home.path().exists());
}

#[test]
fn the_machine_tells_its_memory() {
    let total = Machine::this().total().unwrap();
    assert!((1 << 28..1 << 48).contains(&total), "{total}");
    assert!(resident_bytes().is_none_or(|bytes| (1 << 20..total).contains(&bytes)));
}

#[test]
fn the_clock_counts_microseconds() {
    let wall = crate::time::Clock::unix_us;
    let (wall_before, before) = (wall(), micros_since_boot());
    std::thread::sleep(Duration::from_millis(100));
    let (passed, on_the_wall) = (micros_since_boot() - before, wall() - wall_before);
    assert!((80_000..on_the_wall + 20_000).contains(&passed), "{passed} µs of {on_the_wall}");
}

#[test]
fn only_a_held_file_is_tried_again_and_not_for_ever() {
    let tries = |patience: Patience, code| {
        let mut tries = 0;
        let failed = Patience { pause: Duration::ZERO, ..patience }.retry::<()>(Path::new("file"), || {
            tries += 1;
            Err(io::Error::from_raw_os_error(code))
        });
        assert_eq!(failed.unwrap_err().raw_os_error(), Some(code));
        tries
    };
    // A sharing violation, a missing file, a full disk and a bad medium.
    assert_eq!([32, 2, 112, 23].map(|code| tries(Patience::WINDOWS, code)), [3001, 1, 1, 1]);
    assert_eq!(tries(Patience::WINDOWS.brief(), 32), 101);
    assert_eq!(tries(Patience::NONE, 32), 1);
}
