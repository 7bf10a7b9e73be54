//! The options of commands that answer Redis clients.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use clap::Args;

use super::port::{bind_first, host_alone};
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::report::units::parse_positive_duration;
use roundtable_ports::redis::{Address, BindError, DEFAULT_TIMEOUT, Listener, Password, Server};
use roundtable_ports::tls::Certificate;

// No doc comment: clap would show it as the program's description.
#[derive(Debug, Args)]
#[expect(clippy::struct_field_names, reason = "they are the names of the options")]
pub(crate) struct Redis {
    /// Accept Redis clients, by default at 127.0.0.1:6379 or the next free port
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_REDIS",
        hide_env_values = true,
        num_args = 0..=1,
        default_missing_value = "127.0.0.1"
    )]
    redis: Option<Address>,
    /// File with the password that Redis clients must give; required if other machines can reach the address
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_REDIS_PASSWORD_FILE", hide_env_values = true)]
    redis_password_file: Option<PathBuf>,
    /// Without a password, accept Redis clients from every account on this machine, not only from yours and root's
    #[arg(long, env = "ROUNDTABLE_REDIS_ALL_ACCOUNTS", hide_env_values = true)]
    redis_all_accounts: bool,
    /// Time limit of a Redis command; by default 2500ms. Keep it below the timeout of your clients
    #[arg(long, value_name = "TIME", env = "ROUNDTABLE_REDIS_TIMEOUT", hide_env_values = true, value_parser = parse_positive_duration)]
    redis_timeout: Option<Duration>,
    /// Its file may be a pipe, which can be read only once.
    #[arg(skip)]
    password: OnceLock<Password>,
}

impl Redis {
    /// Whether there is an address to listen at.
    pub(crate) fn is_wanted(&self) -> bool {
        self.redis.is_some()
    }

    /// Whether the address leaves the port open.
    pub(crate) fn chooses_port(&self) -> bool {
        self.redis.and_then(host_alone).is_some()
    }

    /// Opens the port, if one is wanted. If the address has none, these `ports` come first.
    pub(crate) async fn listen(
        &self,
        tls: Option<Certificate>,
        ports: &[u16],
    ) -> Result<Option<Listener>, Failure> {
        let Some(address) = self.redis else { return Ok(None) };
        if let Some(file) = self.redis_password_file.as_ref().filter(|_| self.password.get().is_none()) {
            let password = Password::from_file(file).map_err(|error| {
                Failure::new(
                    Code::Usage,
                    format!("the password of Redis clients: {}: {error}", file.display()),
                )
            })?;
            self.password.get_or_init(|| password);
        }
        match bind_first(address, ports, async |at| Listener::bind(at, self.password.get().cloned()).await)
            .await
        {
            Ok(listener) => {
                let listener = listener.timeout(self.redis_timeout.unwrap_or(DEFAULT_TIMEOUT));
                let listener = if self.redis_all_accounts { listener.all_accounts() } else { listener };
                Ok(Some(tls.into_iter().fold(listener, Listener::tls)))
            }
            Err(error @ BindError::NoPassword(_)) => Err(Failure::new(
                Code::Usage,
                format!("{error}. Write one into a file and give it with --redis-password-file."),
            )),
            Err(error) => Err(Failure::other(error.to_string())),
        }
    }
}

/// Says where Redis clients connect.
pub(crate) fn introduce(server: &Server, has_tls: bool, output: Output) -> Result<(), Failure> {
    let address = server.address();
    let endpoint = match address.ip() {
        ip if ip.is_unspecified() => format!("port {} of this machine", address.port()),
        _ => address.to_string(),
    };
    output.introduce(
        || format!("Redis clients connect to {endpoint}{}", if has_tls { ", with TLS" } else { "" }),
        || EventJson::Redis { address: address.to_string(), tls: has_tls }.json(),
    )?;
    if !has_tls && !address.ip().is_loopback() {
        note(&output.warning(
            "the Redis protocol is not encrypted, so others on the network can read the password and the data. \
             Give --tls-cert and --tls-key.",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::commands::nodes::serve::Serve;
    use crate::commands::parsed;

    #[test]
    fn the_address_may_be_left_out_but_not_the_protocol() {
        for (line, address) in [
            ("--redis", "127.0.0.1"),
            ("--redis 6380", "127.0.0.1:6380"),
            ("--redis=0.0.0.0 --redis-password-file f", "0.0.0.0"),
        ] {
            let serve = parsed::<Serve>(line).expect(line);
            assert_eq!(serve.redis.redis.map(|address| address.to_string()).as_deref(), Some(address));
        }
        assert!(parsed::<Serve>("").expect_err("no protocol").contains("--redis"));
        assert!(parsed::<Serve>("--redis x").expect_err("no address").contains("127.0.0.1:6379"));
    }
}
