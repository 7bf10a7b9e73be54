//! Replaces [`uploaded`](super::uploaded) without the feature `wasm`: there are no WebAssembly programs.

use std::sync::Arc;

use super::Service;
use roundtable_compute::programs::Executable;
use roundtable_wire::WorkError;

#[derive(Debug)]
pub(super) struct UploadedPrograms;

impl UploadedPrograms {
    pub(super) fn new() -> Self {
        Self
    }

    #[expect(clippy::unused_self, reason = "in place of what has something")]
    pub(super) fn find(
        &self,
        _sha256: [u8; 32],
        _service: &Service,
    ) -> impl Future<Output = Result<Arc<dyn Executable>, WorkError>> {
        std::future::ready(Err(WorkError::NoProgram))
    }
}
