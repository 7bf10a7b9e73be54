//! `dataset list`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::note_if_pattern;
use crate::commands::Command;
use crate::commands::batch::copies;
use crate::connect::{Target, connect};
use crate::output::exit::Failure;
use crate::output::render::{Output, Table, printable};
use roundtable_client::datasets::{Census, Evidence, is_temporary};
use roundtable_client::report::json::{dataset_json, with_bytes};
use roundtable_client::report::units;
use roundtable_core::dataset::DatasetSummary;

/// How long a member has to say which blocks it holds.
const RESPONSE_LIMIT: Duration = Duration::from_secs(2);

/// List datasets
#[derive(Debug, Args)]
#[command(after_help = "\
COPIES is `complete`, `lacking` if some blocks have fewer copies than the running nodes should hold, or `unreadable` \
if no running node has some block. It is `-` for temporary datasets, and if the nodes could not be asked. A new \
dataset may lack copies for a few seconds. FEWEST is the lowest number of copies of any block.")]
pub(super) struct List {
    /// Only the datasets whose names begin with this
    prefix: Option<OsString>,
}

impl Command for List {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let prefix = self.prefix.map_or_default(OsString::into_encoded_bytes);
        let datasets = session.client.internal().datasets_with(&prefix).await?;
        if datasets.is_empty() {
            note_if_pattern(&prefix);
        }
        let nodes: Vec<_> =
            session.client.internal().known_view().await?.holders().map(|member| member.node).collect();
        let census = Census::of(&session.client, &datasets, &nodes, Evidence::Index, RESPONSE_LIMIT).await;
        let flawed: Option<BTreeMap<_, _>> =
            census.as_ref().ok().map(|census| census.flawed.iter().map(|it| (it.id, it)).collect());
        let fewest = |id| *census.as_ref().ok()?.copies.get(&id)?;
        let state = |name: &[u8], id| {
            Some(copies::state(flawed.as_ref().filter(|_| !is_temporary(name, id))?.get(&id).copied()))
        };
        let text = || {
            let mut table =
                Table::new(&["NAME", "RECORDS", "BYTES", "BLOCKS", "FORMAT", "COPIES", "VERSION", "FEWEST"]);
            for (name, dataset) in &datasets {
                let DatasetSummary { id, format, blocks, records, bytes } = dataset.summary;
                table.row([
                    printable(name),
                    records.to_string(),
                    units::bytes(bytes),
                    blocks.to_string(),
                    format.to_string(),
                    state(name, id).unwrap_or("-").to_owned(),
                    dataset.version.to_string(),
                    fewest(id).map_or_else(|| "-".to_owned(), |count| count.to_string()),
                ]);
            }
            table.render(output)
        };
        let json = || {
            let rows = datasets.iter().map(|(name, dataset)| {
                let mut row = with_bytes(&dataset_json(dataset.version, &dataset.summary), "name", name);
                row["copies"] = state(name, dataset.summary.id).into();
                row["fewest_copies"] = fewest(dataset.summary.id).into();
                row
            });
            Value::Array(rows.collect())
        };
        output.answer(text, json)?;
        Ok(())
    }
}
