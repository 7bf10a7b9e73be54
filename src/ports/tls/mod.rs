//! TLS for the [Redis](crate::redis) and [HTTP](crate::http) ports. It needs the feature `tls` or `full`.
//!
//! Links between nodes don't use it: they are always encrypted, without certificates.

#[cfg_attr(not(feature = "tls"), path = "no_acceptor.rs")]
mod acceptor;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::either::Either;

use acceptor::{Acceptor, Encrypted};
use roundtable_core::sync::lock;

/// Pause between two looks at the files.
const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// Time in which a client must finish its handshake. Meanwhile it counts as a connection of its port.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);

/// A certificate and its private key, which follow their files.
///
/// A server reads the files every 2 s, and shows a renewed certificate to new connections. If they can't be used, it logs
/// why, and keeps the certificate that it has.
#[derive(Clone)]
pub struct Certificate(Arc<CertificateFiles>);

struct CertificateFiles {
    chain: PathBuf,
    key: PathBuf,
    acceptor: Mutex<Acceptor>,
    /// Why the files were refused at the last look.
    refusal: Mutex<Option<String>>,
}

/// Why a certificate can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", file.display())]
pub struct CertificateError {
    file: PathBuf,
    why: String,
}

impl CertificateError {
    fn new(file: &Path, why: impl Into<String>) -> Self {
        Self { file: file.to_owned(), why: why.into() }
    }
}

impl Certificate {
    /// Reads two PEM files, which may be the same: the certificate followed by its intermediates, and the private key.
    ///
    /// # Errors
    /// If a file can't be read, the key is not the certificate's, the certificate is not valid now, or the program was
    /// built without TLS.
    pub fn from_files(chain: &Path, key: &Path) -> Result<Self, CertificateError> {
        let acceptor = Mutex::new(Acceptor::read(chain, key, None)?);
        let (chain, key) = (chain.to_owned(), key.to_owned());
        Ok(Self(Arc::new(CertificateFiles { chain, key, acceptor, refusal: Mutex::default() })))
    }

    /// Takes renewed files, for as long as this runs.
    pub(crate) async fn follow(self) {
        loop {
            tokio::time::sleep(RENEW_INTERVAL).await;
            let files = Arc::clone(&self.0);
            // It fails only when the runtime ends.
            drop(roundtable_core::future::spawn_blocking(move || files.renew()).await);
        }
    }
}

impl std::fmt::Debug for Certificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Certificate").field(&self.0.chain).finish()
    }
}

impl CertificateFiles {
    fn renew(&self) {
        // Both ports may look at once. Handshakes don't wait for this lock, nor for the disk.
        let mut refusal = lock(&self.refusal);
        let old = lock(&self.acceptor).clone();
        match Acceptor::read(&self.chain, &self.key, Some(old)) {
            Ok(acceptor) => (*lock(&self.acceptor), *refusal) = (acceptor, None),
            Err(error) => {
                if refusal.replace(error.to_string()) != *refusal {
                    roundtable_core::log::warn!("the ports keep the certificate that they have: {error}");
                }
            }
        }
    }
}

/// Makes the handshake, if the port has a certificate. What is written to the result must be flushed.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    certificate: Option<&Certificate>,
    stream: S,
) -> io::Result<Either<S, Box<Encrypted<S>>>> {
    let Some(certificate) = certificate else { return Ok(Either::Left(stream)) };
    let handshake = Box::pin(lock(&certificate.0.acceptor).accept(stream));
    let encrypted = tokio::time::timeout(HANDSHAKE_LIMIT, handshake).await?;
    let encrypted =
        encrypted.inspect_err(|error| roundtable_core::log::debug!(%error, "a TLS handshake failed"))?;
    Ok(Either::Right(Box::new(encrypted)))
}
