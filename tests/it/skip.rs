//! Tests that this machine cannot run.

use std::io::Write as _;

/// Makes every skip a failure, unless it is empty. It has no prefix `ROUNDTABLE_`, because the program warns of those
/// that it doesn't know.
const MUST_RUN: &str = "TESTS_MUST_RUN";

/// Says why a test, or a part of it, is left out. Panics in CI, which has all that tests need.
#[track_caller]
pub(super) fn skip(why: &str) {
    let must_run = std::env::var_os(MUST_RUN).is_some_and(|value| !value.is_empty());
    assert!(!must_run, "{why}, and {MUST_RUN} allows no skip");
    // Past the capture of the test harness. A closed standard error is no reason to fail.
    let _ = writeln!(std::io::stderr().lock(), "skipped: {why}");
}
