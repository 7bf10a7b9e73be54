//! `dataset list`.

use clap::Args;
use futures::TryStreamExt as _;
use serde_json::Value;

use crate::commands::Command;
use crate::commands::data::copy::summary_json;
use crate::connect::{Target, connect};
use crate::output::exit::Failure;
use crate::output::render::{Output, Table, printable};
use roundtable_client::report::json::with_bytes;
use roundtable_client::report::units;
use roundtable_core::batch::dataset::DatasetSummary;

/// List all datasets
#[derive(Debug, Args)]
pub(super) struct List {}

impl Command for List {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let mut datasets: Vec<_> = session.client.datasets().try_collect().await?;
        datasets.sort_by(|(one, _), (other, _)| one.cmp(other));
        let text = || {
            let mut table = Table::new(&["NAME", "RECORDS", "BYTES", "BLOCKS", "FORMAT"]);
            for (name, dataset) in &datasets {
                let DatasetSummary { format, blocks, records, bytes, .. } = dataset.summary;
                table.row([
                    printable(name),
                    units::count(records),
                    units::bytes(bytes),
                    blocks.to_string(),
                    format.to_string(),
                ]);
            }
            table.render(output)
        };
        let json = || {
            let rows = datasets
                .iter()
                .map(|(name, dataset)| with_bytes(&summary_json(&dataset.summary), "name", name));
            Value::Array(rows.collect())
        };
        output.answer(text, json)?;
        Ok(())
    }
}
