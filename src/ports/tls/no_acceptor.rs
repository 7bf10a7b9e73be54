//! Stands in for `acceptor` in a build without TLS.

use std::future::Ready;
use std::io;
use std::path::Path;

use super::CertificateError;

pub(super) type Encrypted<S> = S;

#[derive(Clone)]
pub(super) struct Acceptor(std::convert::Infallible);

impl Acceptor {
    pub(super) fn read(chain: &Path, _: &Path, _: Option<Self>) -> Result<Self, CertificateError> {
        Err(CertificateError::new(chain, "this program has no TLS: build it with `--features full`"))
    }

    pub(super) fn accept<S>(&self, _: S) -> Ready<io::Result<S>> {
        match self.0 {}
    }
}
