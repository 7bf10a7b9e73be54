//! A number with its noun.

use super::units;

/// `1 key`, `52,110 keys`, `2 log entries`.
pub fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    let number = units::count(count);
    match noun.strip_suffix("ry") {
        _ if count == 1 => format!("1 {noun}"),
        Some(stem) => format!("{number} {stem}ries"),
        None => format!("{number} {noun}s"),
    }
}

/// `1 of 3 replicas has`, `0 of 1 partition have`: the verb is the first of the two if `count` is 1.
pub fn some_of(count: usize, all: impl TryInto<u64>, noun: &str, [one, other]: [&str; 2]) -> String {
    format!("{count} of {} {}", counted(all, noun), if count == 1 { one } else { other })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        let texts =
            [counted(0, "key"), counted(1, "record"), counted(52_110, "key"), counted(2, "log entry")];
        assert_eq!(texts, ["0 keys", "1 record", "52,110 keys", "2 log entries"]);
    }
}
