//! Makes the client's side of TLS, for an import from another Redis.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, RootCertStore, SignatureScheme, StreamOwned,
};

use super::acceptor::cryptography;
use super::acceptor::{is_for, read_pem, valid_now};
use roundtable_core::os::CERTIFICATE_FILES;

/// Makes the handshake with `host`. Trusts the certificates in this PEM file; `None`: those of the system.
#[doc(hidden)]
pub fn connect(
    mut stream: TcpStream,
    host: &str,
    trusted: Option<&Path>,
) -> io::Result<impl Read + Write + Send + use<>> {
    let system = || CERTIFICATE_FILES.iter().map(PathBuf::from).find(|file| file.exists());
    let file = trusted.map(Path::to_owned).or_else(system);
    let file = file.ok_or_else(|| io::Error::other("this machine has no trusted certificate"))?;
    let trust = Trust::read(&file).map_err(|why| io::Error::other(format!("{}: {why}", file.display())))?;
    let config = ClientConfig::builder_with_provider(cryptography())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(trust))
        .with_no_client_auth();
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let mut connection = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    connection.complete_io(&mut stream)?;
    Ok(StreamOwned::new(connection, stream))
}

/// Trusts what the certificates of a file have signed, and these certificates themselves. rustls alone refuses a server
/// that shows an authority's certificate, which is what `openssl req -x509` makes.
#[derive(Debug)]
struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    signed: Arc<WebPkiServerVerifier>,
}

impl Trust {
    fn read(file: &Path) -> Result<Self, String> {
        let certificates: Vec<_> =
            CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).flatten().collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        let signed = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), cryptography());
        Ok(Self { certificates, signed: signed.build().map_err(|_| "it has no certificate")? })
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(known) = self.certificates.iter().find(|known| *known == own) else {
            return self.signed.verify_server_cert(own, intermediates, name, ocsp, now);
        };
        valid_now(vec![known.clone()]).map_err(Error::General)?;
        let is_named = is_for(own, Some(name)).then(ServerCertVerified::assertion);
        is_named.ok_or(Error::InvalidCertificate(tokio_rustls::rustls::CertificateError::NotValidForName))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}
