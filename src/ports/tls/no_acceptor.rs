//! Stands in for `acceptor` and `connector` in a build without TLS.

use std::future::Ready;
use std::io;
use std::net::TcpStream;
use std::path::Path;

use super::CertificateError;

const NO_TLS: &str = "this program has no TLS: build it with `--features full`";

pub(super) type Encrypted<S> = S;

#[derive(Clone)]
pub(super) struct Acceptor(std::convert::Infallible);

impl Acceptor {
    pub(super) fn read(chain: &Path, _: &Path, _: Option<Self>) -> Result<Self, CertificateError> {
        Err(CertificateError::new(chain, NO_TLS))
    }

    pub(super) fn accept<S>(&self, _: S) -> Ready<io::Result<S>> {
        match self.0 {}
    }

    pub(super) fn is_for(&self, _: &str) -> bool {
        match self.0 {}
    }

    pub(super) fn expiry(&self) -> u64 {
        match self.0 {}
    }
}

pub(super) fn expiry_in(_: &Path) -> Result<u64, String> {
    Err(NO_TLS.to_owned())
}

#[doc(hidden)]
pub fn connect(_: TcpStream, _: &str, _: Option<&Path>) -> io::Result<TcpStream> {
    Err(io::Error::other(NO_TLS))
}
