//! The Redis and HTTP ports of a sandbox, and the variables in which its command finds them.

use std::net::{Ipv4Addr, SocketAddr};

use crate::local::inherited::Variable;
use crate::output::exit::Failure;
use roundtable_client::ConnectionBuilder;
use roundtable_core::hidden::Hidden;
use roundtable_ports::{http, redis};

const FREE_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The open ports. Dropping this closes them.
#[derive(Debug, Default)]
pub(super) struct Ports {
    /// With its password. Without one, a process that outlives the sandbox could reach the next server on that port.
    redis: Option<(redis::Server, Hidden<String>)>,
    http: Option<http::Server>,
}

impl Ports {
    /// Opens the ports that are wanted. Without any, it doesn't connect.
    pub(super) async fn open(
        has_redis: bool,
        has_http: bool,
        connection: ConnectionBuilder,
    ) -> Result<Self, Failure> {
        let mut ports = Self::default();
        if !has_redis && !has_http {
            return Ok(ports);
        }
        let client = connection.connect().await?.client();
        if has_redis {
            let password = format!("{:032x}", rand::random::<u128>());
            let bound = redis::Listener::bind(FREE_PORT.into(), Some(redis::Password::new(&password))).await;
            ports.redis = Some((bound.map_err(not_run)?.serve(&client), Hidden(password)));
        }
        if has_http {
            let bound = http::Listener::bind(FREE_PORT.into(), http::Access::default()).await;
            ports.http = Some(bound.map_err(not_run)?.serve(&client));
        }
        Ok(ports)
    }

    /// Sets the variables of the open ports, and removes those that an outer sandbox may have set for the others.
    pub(super) fn variables(&self) -> Vec<Variable> {
        let redis = self.redis.as_ref();
        let redis =
            redis.map(|(server, password)| format!("redis://default:{}@{}", password.0, server.address()));
        let http = self.http.as_ref().and_then(|server| server.link().split_once("/#"));
        let mut variables = vec![
            ("ROUNDTABLE_REDIS_URL", redis.clone().map(Into::into)),
            ("ROUNDTABLE_HTTP_URL", http.map(|(url, _)| url.into())),
            ("ROUNDTABLE_HTTP_TOKEN", http.map(|(_, token)| token.into())),
        ];
        // Most frameworks read this one, and its old value may lead to a real server.
        variables.extend(redis.map(|url| ("REDIS_URL", Some(url.into()))));
        variables
    }
}

fn not_run(error: impl std::fmt::Display) -> Failure {
    Failure::other(format!("the command was not run: {error}"))
}
