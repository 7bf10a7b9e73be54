//! The options of commands that answer over HTTP.

use std::path::PathBuf;
use std::sync::OnceLock;

use clap::Args;

use super::port::{bind_first, host_alone};
use crate::output::exit::{Code, Failure};
use roundtable_ports::http::{Access, Address, Listener, Token};
use roundtable_ports::tls::Certificate;

// No doc comment: clap would show it as the program's description.
#[derive(Debug, Args)]
pub(crate) struct Http {
    /// Serve HTTP: a live page, metrics, health checks and keys; by default at 127.0.0.1:7480 or the next free port
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_HTTP",
        hide_env_values = true,
        num_args = 0..=1,
        default_missing_value = "127.0.0.1"
    )]
    http: Option<Address>,
    #[command(flatten)]
    pub(crate) guard: Guard,
}

// Who may use it. No doc comment, as above.
#[derive(Debug, Args)]
pub(crate) struct Guard {
    /// File with the token that HTTP requests must include; by default a new token at each start
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_HTTP_TOKEN_FILE", hide_env_values = true)]
    http_token_file: Option<PathBuf>,
    /// Also accept HTTP requests for this host name, not only for this machine's addresses; repeatable
    #[arg(
        long,
        value_name = "NAME",
        env = "ROUNDTABLE_HTTP_HOST",
        hide_env_values = true,
        value_delimiter = ','
    )]
    http_host: Vec<String>,
    /// Its file may be a pipe, which can be read only once.
    #[arg(skip)]
    token: OnceLock<Token>,
}

impl Http {
    /// Whether there is an address to listen at.
    pub(crate) fn is_wanted(&self) -> bool {
        self.http.is_some()
    }

    /// Whether the address leaves the port open.
    pub(crate) fn chooses_port(&self) -> bool {
        self.http.and_then(host_alone).is_some()
    }

    /// Opens the port, if one is wanted. If the address has none, these `ports` come first.
    pub(crate) async fn listen(
        &self,
        tls: Option<Certificate>,
        ports: &[u16],
    ) -> Result<Option<Listener>, Failure> {
        let Some(address) = self.http else { return Ok(None) };
        let listener = self.guard.listen(address, ports).await?;
        Ok(Some(tls.into_iter().fold(listener, Listener::tls)))
    }
}

impl Guard {
    /// Whether the token is new at each start.
    pub(crate) fn has_new_token(&self) -> bool {
        self.http_token_file.is_none()
    }

    /// Opens a port.
    pub(crate) async fn listen(&self, address: Address, ports: &[u16]) -> Result<Listener, Failure> {
        let token = match (self.token.get(), &self.http_token_file) {
            (Some(token), _) => token.clone(),
            (_, Some(file)) => Token::from_file(file).map_err(|error| {
                Failure::new(Code::Usage, format!("the token for HTTP: {}: {error}", file.display()))
            })?,
            _ => Token::random(),
        };
        let access =
            Access { token: self.token.get_or_init(|| token).clone(), hosts: self.http_host.clone() };
        let bound = bind_first(address, ports, async |at| Listener::bind(at, access.clone()).await).await;
        bound.map_err(|error| Failure::other(error.to_string()))
    }
}
