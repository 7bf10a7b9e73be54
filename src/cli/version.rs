//! `version`: prints the versions of the program and of its protocol.

use clap::Args;
use serde_json::json;

use super::command::Command;
use super::connect::Target;
use super::exit::Failure;
use super::render::Output;

/// Print the versions of the program and its protocol
#[derive(Debug, Args)]
pub(super) struct Version {}

impl Command for Version {
    async fn run(self, _: &Target, output: Output) -> Result<(), Failure> {
        let version = env!("CARGO_PKG_VERSION");
        let (protocol, level) =
            (roundtable_core::wire::PROTOCOL_VERSION, roundtable_core::level::Level::LATEST);
        output.answer(
            || format!("roundtable {version}, protocol {protocol}, level {level}"),
            || json!({"version": version, "protocol": protocol, "level": level}),
        )?;
        Ok(())
    }
}
