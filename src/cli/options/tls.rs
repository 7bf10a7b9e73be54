//! The options that give the Redis and HTTP ports a certificate.

use std::path::PathBuf;

use clap::Args;

use crate::output::exit::{Code, Failure};
use roundtable_ports::tls::Certificate;

// No doc comment: clap would show it as the program's description.
#[derive(Debug, Args)]
pub(crate) struct Tls {
    /// Require TLS from Redis and HTTP clients, with the certificate chain in this PEM file; a renewed file takes
    /// effect without a restart
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_TLS_CERT", hide_env_values = true)]
    tls_cert: Option<PathBuf>,
    /// PEM file with the private key of that certificate
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_TLS_KEY", hide_env_values = true)]
    tls_key: Option<PathBuf>,
}

impl Tls {
    /// Reads the certificate, if one is given.
    pub(crate) fn certificate(&self, has_port: bool) -> Result<Option<Certificate>, Failure> {
        let usage = |why: &str| Failure::new(Code::Usage, format!("not started: {why}"));
        match (&self.tls_cert, &self.tls_key) {
            (None, None) => Ok(None),
            _ if !has_port => {
                Err(usage("TLS needs --redis or --http. Links between nodes are encrypted without it."))
            }
            (Some(chain), Some(key)) => {
                Certificate::from_files(chain, key).map(Some).map_err(|error| usage(&error.to_string()))
            }
            _ => Err(usage("TLS needs both --tls-cert and --tls-key")),
        }
    }
}
