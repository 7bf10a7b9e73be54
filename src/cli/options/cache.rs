//! The cache of the Redis and HTTP ports.

use clap::Args;

use roundtable_client::Client;
use roundtable_client::report::units::parse_bytes;

#[derive(Debug, Args)]
pub(crate) struct PortCache {
    /// Memory for a cache of the keys that Redis and HTTP clients read often; 0 turns it off. Reads from the cache are
    /// never stale
    #[arg(long, value_name = "SIZE", default_value = "16MiB", env = "ROUNDTABLE_READ_CACHE", hide_env_values = true, value_parser = parse_bytes)]
    read_cache: u64,
}

impl PortCache {
    /// The client for all ports of this process.
    pub(crate) fn client(&self, client: &Client) -> Client {
        client.cached(usize::try_from(self.read_cache).unwrap_or(usize::MAX))
    }
}
