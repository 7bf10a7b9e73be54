//! Whether all datasets can be read, have their copies and have room, and whether other swarms have blocks on this
//! machine.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use super::Finding;
use crate::commands::batch::copies::{describe, fix_for};
use roundtable_client::datasets::{Census, Evidence};
use roundtable_client::health::space::DatasetSpace;
use roundtable_client::report::units;
use roundtable_client::{Client, DatasetError, Error};
use roundtable_core::id::NodeId;
use roundtable_net::future::spawn_blocking;
use roundtable_storage::{BLOCKS_DIRECTORY, swarms_with_blocks};

/// How long a member has for each response, and how long the sizes of directories may take.
const LIMIT: Duration = Duration::from_secs(3);

/// Names each dataset that lacks copies on these running members.
pub(super) async fn check(client: &Client, nodes: &[NodeId]) -> Vec<Finding> {
    let flawed = match Census::of_all(client, nodes, Evidence::Index, LIMIT).await {
        Ok(census) => census.flawed,
        // This ticket can't use datasets.
        Err(DatasetError::Store(Error::Denied(_))) => Vec::new(),
        Err(error) => {
            return vec![Finding::note(
                "datasets",
                format!("not checked: {error}"),
                "run `roundtable doctor` again",
            )];
        }
    };
    let finding = |dataset| {
        let (text, fix) = (describe(dataset), fix_for(dataset));
        if dataset.missing > 0 {
            Finding::problem("datasets", text, fix)
        } else {
            Finding::note("datasets", text, fix)
        }
    };
    flawed.iter().map(finding).collect()
}

/// Names the limits on datasets that these running members are about to reach.
pub(super) async fn near_limits(client: &Client, nodes: Vec<NodeId>) -> Vec<Finding> {
    let warnings = DatasetSpace::look(client, nodes).await.warnings();
    warnings.into_iter().map(|warning| Finding::note("datasets", warning.text, warning.advice)).collect()
}

/// Names the swarms that have blocks in these data directories, but no other data. No node deletes such blocks.
pub(super) async fn of_other_swarms(directories: Vec<PathBuf>) -> Vec<Finding> {
    let findings = spawn_blocking(move || directories.iter().flat_map(|it| other_swarms_in(it)).collect());
    timeout(LIMIT, findings).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn other_swarms_in(directory: &Path) -> Vec<Finding> {
    let root = directory.join(BLOCKS_DIRECTORY);
    let others = swarms_with_blocks(&root, |swarm| !directory.join(swarm.to_string()).exists());
    let finding = |(swarm, bytes)| {
        let path = root.join(format!("{swarm}"));
        let text = format!("{} has {} of blocks of another swarm", path.display(), units::bytes(bytes));
        Finding::note(
            "blocks",
            text,
            "if no node of that swarm uses them and you don't need them, delete that directory",
        )
    };
    others.into_iter().filter(|(_, bytes)| *bytes > 0).map(finding).collect()
}

#[cfg(test)]
#[test]
fn the_blocks_of_other_swarms_are_named_with_their_size() {
    let directory = tempfile::tempdir().unwrap();
    let [own, other] = [1, 2].map(|id| format!("{id:032x}"));
    std::fs::create_dir(directory.path().join(&own)).unwrap();
    for name in [&own, &other, "photos"] {
        let dataset = directory.path().join(BLOCKS_DIRECTORY).join(name).join("dataset");
        std::fs::create_dir_all(&dataset).unwrap();
        std::fs::write(dataset.join("0"), [0; 2048]).unwrap();
    }
    let findings = other_swarms_in(directory.path());
    assert!(
        matches!(&findings[..], [one] if one.text.contains(&format!("{other} has 2.0 KiB"))),
        "{findings:?}"
    );
}
