//! Makes the server's side of TLS 1.2 and 1.3 from PEM files.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError as Invalid, Error, RootCertStore, ServerConfig};
use tokio_rustls::{Accept, TlsAcceptor};

use super::CertificateError;

/// Longest file with certificates or a key.
const MAX_PEM_BYTES: usize = 1024 * 1024;

pub(super) type Encrypted<S> = tokio_rustls::server::TlsStream<S>;

#[derive(Clone)]
pub(super) struct Acceptor {
    chain: Vec<CertificateDer<'static>>,
    tls: TlsAcceptor,
}

impl Acceptor {
    /// Reads the files. Returns the `old` one if its certificates are still there, and still valid.
    pub(super) fn read(
        chain_file: &Path,
        key_file: &Path,
        old: Option<Self>,
    ) -> Result<Self, CertificateError> {
        let chain = read_chain(chain_file)
            .and_then(valid_now)
            .map_err(|why| CertificateError::new(chain_file, why))?;
        if let Some(old) = old.filter(|old| old.chain == chain) {
            return Ok(old);
        }
        let config =
            configure(chain.clone(), key_file).map_err(|why| CertificateError::new(key_file, why))?;
        tracing::info!(file = %chain_file.display(), "read a certificate");
        Ok(Self { chain, tls: Arc::new(config).into() })
    }

    pub(super) fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> Accept<S> {
        self.tls.accept(stream)
    }

    pub(super) fn is_for(&self, host: &str) -> bool {
        is_for(&self.chain[0], ServerName::try_from(host).ok().as_ref())
    }

    pub(super) fn expiry(&self) -> u64 {
        expiry(&self.chain)
    }
}

pub(super) fn is_for(certificate: &CertificateDer<'_>, name: Option<&ServerName<'_>>) -> bool {
    let parsed = ParsedCertificate::try_from(certificate).ok();
    parsed.zip(name).is_some_and(|(parsed, name)| verify_server_name(&parsed, name).is_ok())
}

pub(super) fn expiry_in(file: &Path) -> Result<u64, String> {
    read_chain(file).map(|chain| expiry(&chain))
}

/// When the server's own certificate expires, in seconds since 1970. rustls tells that only in its verdict on a later time.
fn expiry(chain: &[CertificateDer<'_>]) -> u64 {
    match judged(&chain[0], UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX))) {
        Err(Error::InvalidCertificate(Invalid::ExpiredContext { not_after, .. })) => not_after.as_secs(),
        _ => 0,
    }
}

/// The dates are checked first. Clients judge the rest, by their own roots.
fn judged(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, &RootCertStore::empty(), &[], now, &[])
}

/// The text of a file, without the indentation that it may have got in YAML.
pub(super) fn read_pem(file: &Path) -> Result<String, String> {
    let text = roundtable_core::text::from_file(file, MAX_PEM_BYTES)
        .map_err(|error| format!("cannot read it as PEM: {error}"))?;
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect())
}

fn read_chain(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).collect();
    let chain = chain.map_err(|_| "a certificate in it is damaged or incomplete")?;
    let first = chain.first().ok_or("it has no certificate: one begins with -----BEGIN CERTIFICATE-----")?;
    ParsedCertificate::try_from(first).map_err(
        |_| "the certificate is damaged, or not of X.509 version 3: make one with a subjectAltName",
    )?;
    Ok(chain)
}

pub(super) fn valid_now(chain: Vec<CertificateDer<'static>>) -> Result<Vec<CertificateDer<'static>>, String> {
    match judged(&chain[0], UnixTime::now()) {
        Err(Error::InvalidCertificate(Invalid::Expired | Invalid::ExpiredContext { .. })) => {
            Err("the certificate has expired: renew it".to_owned())
        }
        Err(Error::InvalidCertificate(Invalid::NotValidYet | Invalid::NotValidYetContext { .. })) => {
            Err("the certificate is not valid yet: check the clock".to_owned())
        }
        _ => Ok(chain),
    }
}

fn configure(chain: Vec<CertificateDer<'static>>, key_file: &Path) -> Result<ServerConfig, String> {
    // The parser's error may quote the key.
    let key = PrivateKeyDer::from_pem_slice(read_pem(key_file)?.as_bytes())
        .map_err(|_| "it has no private key, or one with a passphrase: `openssl pkey` removes that")?;
    ServerConfig::builder_with_provider(cryptography())
        .with_safe_default_protocol_versions()
        .and_then(|config| config.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|error| match error {
            Error::InconsistentKeys(_) => "the key does not belong to the first certificate".to_owned(),
            _ => "the key must be RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519".to_owned(),
        })
}

#[expect(deprecated, reason = "`ring` lacks post-quantum key exchange, but libp2p builds it anyway")]
pub(super) fn cryptography() -> Arc<CryptoProvider> {
    Arc::new(tokio_rustls::rustls::crypto::ring::default_provider())
}
