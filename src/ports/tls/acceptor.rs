//! Makes the server's side of TLS 1.2 and 1.3 from PEM files; the only user of rustls.

use std::path::Path;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::ring::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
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
        let chain = read_chain(chain_file).map_err(|why| CertificateError::new(chain_file, why))?;
        if let Some(old) = old.filter(|old| old.chain == chain) {
            return Ok(old);
        }
        let config =
            configure(chain.clone(), key_file).map_err(|why| CertificateError::new(key_file, why))?;
        roundtable_core::log::info!(file = %chain_file.display(), "read a certificate");
        Ok(Self { chain, tls: Arc::new(config).into() })
    }

    pub(super) fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> Accept<S> {
        self.tls.accept(stream)
    }
}

/// The text of a file, without the indentation that it may have got in YAML.
fn read_pem(file: &Path) -> Result<String, String> {
    let text = roundtable_core::text::from_file(file, MAX_PEM_BYTES)
        .map_err(|error| format!("cannot read it as PEM: {error}"))?;
    Ok(text.lines().flat_map(|line| [line.trim(), "\n"]).collect())
}

fn read_chain(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).collect();
    let chain = chain.map_err(|_| "a certificate in it is damaged or incomplete")?;
    let first = chain.first().ok_or("it has no certificate: one begins with -----BEGIN CERTIFICATE-----")?;
    let parsed = ParsedCertificate::try_from(first).map_err(
        |_| "the certificate is damaged, or not of X.509 version 3: make one with a subjectAltName",
    )?;
    // The dates are checked first. Clients judge the rest, by their own roots.
    match verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &RootCertStore::empty(),
        &[],
        UnixTime::now(),
        &[],
    ) {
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
    ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|config| config.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|error| match error {
            Error::InconsistentKeys(_) => "the key does not belong to the first certificate".to_owned(),
            _ => "the key must be RSA of 2048 to 4096 bits, P-256, P-384 or Ed25519".to_owned(),
        })
}
