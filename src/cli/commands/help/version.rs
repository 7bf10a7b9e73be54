//! `version`: prints the versions of the program and of its protocol.

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::connect::Target;
use crate::output::exit::Failure;
use crate::output::render::Output;

/// Print the versions of the program and its protocol
#[derive(Debug, Args)]
pub(crate) struct Version {}

impl Command for Version {
    async fn run(self, _: &Target, output: Output) -> Result<(), Failure> {
        let version = env!("CARGO_PKG_VERSION");
        let protocol = roundtable_wire::PROTOCOL_VERSION;
        let level = roundtable_core::level::Level::LATEST;
        output.answer(
            || format!("roundtable {version}, protocol {protocol}, level {level}"),
            || json!({"version": version, "protocol": protocol, "level": level}),
        )?;
        Ok(())
    }
}
