//! TLS for the [Redis](crate::redis) and [HTTP](crate::http) ports. It needs the feature `tls` or `full`.
//!
//! Links between nodes don't use it: they are always encrypted, without certificates.

#[cfg_attr(not(feature = "tls"), path = "no_acceptor.rs")]
mod acceptor;
#[cfg(feature = "tls")]
mod connector;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_util::either::Either;

#[cfg(not(feature = "tls"))]
#[doc(hidden)]
pub use acceptor::connect;
use acceptor::{Acceptor, Encrypted};
#[cfg(feature = "tls")]
#[doc(hidden)]
pub use connector::connect;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;

/// Pause between two looks at the files.
const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// Time in which a client must finish its handshake. Meanwhile it counts as a connection of its port.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// The first byte of every handshake.
const HANDSHAKE: u8 = 22;
/// A certificate with less time left needs its operator's attention.
#[doc(hidden)]
pub const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);
/// Pause between two warnings of that in the log.
const WARNING_INTERVAL: Duration = Duration::from_hours(24);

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
    /// When the log may warn of the expiry again, in seconds since 1970.
    warn_at: Mutex<u64>,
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
    /// If a file can't be read, the key is not the certificate's, the certificate is not valid now, or the binary was
    /// built without TLS.
    pub fn from_files(chain: &Path, key: &Path) -> Result<Self, CertificateError> {
        let acceptor = Mutex::new(Acceptor::read(chain, key, None)?);
        let chain = chain.to_owned();
        let key = key.to_owned();
        Ok(Self(Arc::new(CertificateFiles {
            chain,
            key,
            acceptor,
            refusal: Mutex::default(),
            warn_at: Mutex::default(),
        })))
    }

    /// Whether it is valid for this name.
    pub(crate) fn is_for(&self, host: &str) -> bool {
        lock(&self.0.acceptor).is_for(host)
    }

    /// When it expires, in seconds since 1970.
    pub(crate) fn expiry(&self) -> u64 {
        lock(&self.0.acceptor).expiry()
    }

    /// The time until the first certificate of a PEM file expires; zero if it has.
    #[doc(hidden)]
    pub fn time_left(chain: &Path) -> Result<Duration, CertificateError> {
        let expiry = acceptor::expiry_in(chain).map_err(|why| CertificateError::new(chain, why))?;
        Ok(Duration::from_secs(expiry.saturating_sub(Clock::unix_ms() / 1000)))
    }

    fn warn_of_expiry(&self) {
        let now = Clock::unix_ms() / 1000;
        let mut warn_at = lock(&self.0.warn_at);
        let left = self.expiry().saturating_sub(now);
        if left < EXPIRY_WARNING.as_secs() && *warn_at <= now {
            *warn_at = now + WARNING_INTERVAL.as_secs();
            let file = self.0.chain.display();
            let hours_left = left / 3600;
            tracing::warn!(%file, hours_left, "the certificate of the ports expires: renew it");
        }
    }

    /// Takes renewed files, for as long as this runs.
    pub(crate) async fn follow(self) {
        loop {
            self.warn_of_expiry();
            tokio::time::sleep(RENEW_INTERVAL).await;
            let files = Arc::clone(&self.0);
            // It fails only when the runtime ends.
            drop(roundtable_net::future::spawn_blocking(move || files.renew()).await);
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
            Ok(acceptor) => {
                *lock(&self.acceptor) = acceptor;
                *refusal = None;
            }
            Err(error) => {
                if refusal.replace(error.to_string()) != *refusal {
                    tracing::warn!("the ports keep the certificate that they have: {error}");
                }
            }
        }
    }
}

/// Makes the handshake over `wrap(stream)`, if the port has a certificate. A client that speaks no TLS then gets the
/// `refusal`. What is written to the result must be flushed.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    certificate: Option<&Certificate>,
    mut stream: TcpStream,
    wrap: impl FnOnce(TcpStream) -> S,
    refusal: &str,
) -> io::Result<Either<S, Box<Encrypted<S>>>> {
    let Some(certificate) = certificate else { return Ok(Either::Left(wrap(stream))) };
    let handshake = Box::pin(async {
        let mut first = [HANDSHAKE];
        stream.peek(&mut first).await?;
        if first != [HANDSHAKE] {
            stream.write_all(refusal.as_bytes()).await?;
            stream.shutdown().await?;
            // Closing with unread input would reset the connection, and the client might miss the refusal.
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
            return Err(io::Error::other("the client speaks no TLS"));
        }
        let handshake = lock(&certificate.0.acceptor).accept(wrap(stream));
        handshake.await
    });
    let encrypted = tokio::time::timeout(HANDSHAKE_LIMIT, handshake).await?;
    let encrypted = encrypted.inspect_err(|error| tracing::debug!(%error, "a TLS handshake failed"))?;
    Ok(Either::Right(Box::new(encrypted)))
}
