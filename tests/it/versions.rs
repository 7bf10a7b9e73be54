//! The releases, as `tests/released/versions.txt` lists them.

/// One row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Release {
    pub(super) version: &'static str,
    pub(super) level: u8,
}

impl Release {
    /// All releases, oldest first.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let rows = include_str!("../released/versions.txt").lines().filter(|line| !line.starts_with('#'));
        rows.map(|row| {
            let cells: Vec<_> = row.split_whitespace().collect();
            Self { version: cells[0], level: cells[2].parse().unwrap() }
        })
    }

    /// Those whose swarms can be upgraded while they run. The preview connects with no later version.
    fn upgradable() -> impl Iterator<Item = Self> {
        Self::all().filter(|release| release.version != "preview")
    }

    /// The first release with a rolling upgrade. Slow tests run only this one and the newest.
    pub(super) fn oldest() -> Self {
        Self::upgradable().next().unwrap()
    }

    pub(super) fn newest() -> Self {
        Self::upgradable().last().unwrap()
    }

    /// The releases between the oldest and the newest. Only long tests run them.
    pub(super) fn between() -> impl Iterator<Item = Self> {
        Self::upgradable().filter(|release| ![Self::oldest(), Self::newest()].contains(release))
    }
}

#[test]
fn the_table_has_every_version_before_this_one() {
    let headings = include_str!("../../CHANGELOG.md").lines().filter_map(|line| line.strip_prefix("## "));
    for version in headings.skip(1) {
        assert!(Release::all().any(|release| release.version == version), "{version}");
    }
}
