//! Windows runs no offered commands: `cmd.exe` parses the arguments of a batch file again, so a record could run as code.

use std::io;
use std::process::{Command, ExitStatus};

use tokio_util::sync::CancellationToken;

use crate::os::{Note, Printed};

#[derive(Debug, Clone)]
pub(crate) struct OfferedRuns;

#[derive(Debug)]
pub(crate) enum OfferedRun {}

impl OfferedRuns {
    pub(crate) fn new() -> Self {
        Self
    }

    #[expect(clippy::unused_self, reason = "as on Unix")]
    pub(crate) fn start(self, _: Command, _: &str, _: Note) -> io::Result<OfferedRun> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl OfferedRun {
    #[expect(clippy::unused_async, reason = "as on Unix")]
    pub(crate) async fn attend(
        self,
        _: &[u8],
        _: &mut Printed,
        _: u64,
        _: &CancellationToken,
    ) -> io::Result<ExitStatus> {
        match self {}
    }
}

pub(crate) fn was_stopped(_: ExitStatus) -> bool {
    false
}
