//! Version 0.1.3 saved no record, so its units are read in place of one.

use std::path::{Path, PathBuf};

use super::{Record, unit};
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_node::Reach;
use roundtable_node::internal::DataDirInfo;

impl Record {
    /// What a unit of `service install` and its data directory say; `None` if there is no such unit.
    pub(crate) fn of_older_unit(path: &Path) -> Option<Self> {
        let text = std::fs::read_to_string(path).ok().filter(|text| text.starts_with(unit::MARK))?;
        let command = text.lines().find_map(|line| line.strip_prefix("ExecStart="))?;
        let is_for_offers = |line: &&str| {
            ["WorkingDirectory=", "Environment=PATH=", "Environment=\"PATH="]
                .iter()
                .any(|it| line.starts_with(it))
        };
        let mut record = Self {
            unit: Some(path.to_owned()),
            // The binary and `up` come first.
            options: unit::unquoted(&command.replace("%%", "%").replace("$$", "$"))
                .into_iter()
                .skip(2)
                .collect(),
            surroundings: text.split_inclusive('\n').filter(is_for_offers).collect(),
            ..Self::default()
        };
        record.directory = record.option("data-dir").map(PathBuf::from);
        record.name = record.option("swarm").unwrap_or(DEFAULT_SWARM).into();
        let typed = record.options.iter().any(|word| word == "--lan").then_some(Reach::Lan);
        record.reach =
            record.directory.as_deref().and_then(DataDirInfo::last_reach).or(typed).unwrap_or_default();
        record.learn_from_directory();
        Some(record)
    }

    /// Whether the unit is of that version. Its node doesn't know the record.
    pub(crate) fn has_older_unit(&self) -> bool {
        let text = self.unit.as_ref().and_then(|unit| std::fs::read_to_string(unit).ok());
        text.is_some_and(|text| !text.contains(super::VARIABLE))
    }

    /// Whether this process is the node of such a unit. Only its arguments tell.
    pub(crate) fn is_run_by_older_unit(&self) -> bool {
        std::env::args_os().skip(2).eq(self.options.iter().map(String::as_str)) && self.has_older_unit()
    }
}

#[cfg(test)]
#[test]
fn a_released_unit_gives_its_options_back() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let surroundings = "WorkingDirectory=/a 5%%\nEnvironment=\"PATH=/my bin\"\n";
    let command = r#""/my bin/rt" up "--program=a=b \"c\" 5%% $$HOME \\" --lan --swarm=shop --data-dir=/d"#;
    std::fs::write(&file, format!("{}\n[Service]\n{surroundings}ExecStart={command}\n", unit::MARK)).unwrap();
    let record = Record::of_older_unit(file.path()).unwrap();
    assert_eq!(record.options, [r#"--program=a=b "c" 5% $HOME \"#, "--lan", "--swarm=shop", "--data-dir=/d"]);
    assert_eq!(record.reach, Reach::Lan);
    assert_eq!(
        (&*record.name, &*record.surroundings, record.directory),
        ("shop", surroundings, Some("/d".into()))
    );
}
