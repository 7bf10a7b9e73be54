//! WebAssembly programs in the swarm: datasets named by the hash of their content.
//!
//! A program is uploaded once for all its users, and stays until its dataset is removed. A node that fetches it
//! verifies the content against the name.

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use crate::datasets::DatasetError;
use crate::handle::{Client, InternalClient, Outcome};
use roundtable_compute::programs::{MAX_COMPONENT_BYTES, ProgramError};
use roundtable_core::dataset::Format;
use roundtable_wire::ProgramRef;

/// Prefix of the names of datasets that are programs; the hash follows.
const PREFIX: &str = ".program/";
/// Bytes per record of such a dataset.
const RECORD_BYTES: usize = 64 * 1024;

/// Why a program could not be uploaded or fetched.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UploadError {
    /// The component is not a valid program, or not the one that its name says. Nothing was done.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// Reading or writing the program's dataset failed.
    #[error(transparent)]
    Dataset(#[from] DatasetError),
}

impl UploadError {
    /// Whether the program may have been uploaded.
    pub fn outcome(&self) -> Outcome {
        if let Self::Dataset(error) = self { error.outcome() } else { Outcome::NotApplied }
    }

    /// As [`Error::is_retryable`](crate::Error::is_retryable).
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Dataset(error) if error.is_retryable())
    }
}

impl Client {
    /// Uploads a program for [`Client::job_of`]: a WebAssembly component with the interface in
    /// `roundtable::docs::programs`. With the feature `wasm`, it is compiled and checked first. Uploading
    /// the same program again transfers no data.
    ///
    /// The program is a dataset named `.program/` and the SHA-256 of the component. It stays until that dataset is
    /// removed.
    ///
    /// # Errors
    /// If the component is not a valid program, or cannot be stored. The error says whether it may have been uploaded.
    pub async fn upload(&self, component: Vec<u8>) -> Result<ProgramRef, UploadError> {
        self.store_program(component).await
    }
}

impl Client {
    async fn store_program(&self, component: Vec<u8>) -> Result<ProgramRef, UploadError> {
        check_length(component.len() as u64)?;
        #[cfg(feature = "wasm")]
        let component = checked(component).await?;
        let sha256 = Sha256::digest(&component).into();
        let dataset = self.dataset(name(&sha256));
        let program = ProgramRef::Uploaded { sha256 };
        let mut writer = match dataset.create(Format::Records).await {
            Err(DatasetError::Exists) => return Ok(program),
            writer => writer?,
        };
        for record in component.chunks(RECORD_BYTES) {
            writer.write_record(record).await?;
        }
        match writer.finish().await {
            // Another client uploaded the same component first.
            Err(DatasetError::Exists) | Ok(_) => Ok(program),
            Err(error) => Err(error.into()),
        }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// The component with this hash.
    #[cfg(feature = "wasm")]
    pub async fn uploaded(self, sha256: &[u8; 32]) -> Result<Vec<u8>, UploadError> {
        use futures::TryStreamExt as _;

        let reader = self.client.dataset(name(sha256)).read().await?;
        // The dataset also contains the length of each record: 4 bytes.
        check_length(reader.summary().bytes.saturating_sub(4 * reader.summary().records))?;
        let mut component = Vec::new();
        let mut blocks = std::pin::pin!(reader.blocks());
        while let Some(block) = blocks.try_next().await? {
            Format::Records.records(&block).for_each(|record| component.extend_from_slice(record));
        }
        if Sha256::digest(&component)[..] != sha256[..] {
            return Err(ProgramError::component("its bytes are not those of its name").into());
        }
        Ok(component)
    }
}

fn name(sha256: &[u8; 32]) -> String {
    format!("{PREFIX}{}", HEXLOWER.encode(sha256))
}

fn check_length(bytes: u64) -> Result<(), ProgramError> {
    let limit = MAX_COMPONENT_BYTES;
    if bytes > limit as u64 {
        return Err(ProgramError::component(format!("it has {bytes} bytes, more than {limit}")));
    }
    Ok(())
}

/// Returns the component if it is a valid program, as far as this machine can tell.
#[cfg(feature = "wasm")]
async fn checked(component: Vec<u8>) -> Result<Vec<u8>, ProgramError> {
    let check = move || match crate::wasm::Runtime::new() {
        Ok(runtime) => runtime.load(&component).map(|_| component).map_err(ProgramError::from),
        // This machine cannot compile it, but nodes may.
        Err(_) => Ok(component),
    };
    roundtable_net::future::spawn_blocking(check).await.map_err(ProgramError::component)?
}
