//! A number with its noun.

use super::units;

/// `1 key`, `52_110 keys`, `2 log entries`.
pub(crate) fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(u64::MAX);
    let number = units::count(count);
    match noun.strip_suffix("ry") {
        _ if count == 1 => format!("1 {noun}"),
        Some(stem) => format!("{number} {stem}ries"),
        None => format!("{number} {noun}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        let texts =
            [counted(0, "key"), counted(1, "record"), counted(52_110, "key"), counted(2, "log entry")];
        assert_eq!(texts, ["0 keys", "1 record", "52_110 keys", "2 log entries"]);
    }
}
