//! The options of a write under a lock. They are never taken from the environment: the caller decides which writes a lock
//! protects.

use clap::Args;

use crate::connect::Client;
use crate::options::input::Key;
use roundtable_client::Held;
use roundtable_client::internal::LockGrant;
use roundtable_core::id::FencingToken;

// No doc comment: clap would show it as the command's description. The command has the option `token`.
#[derive(Debug, Args)]
pub(super) struct Holding {
    /// Write only while this lock is held with --token; otherwise exit with code 4
    #[arg(long, value_name = "LOCK", requires = "token")]
    holding: Option<Key>,
}

impl Holding {
    pub(super) fn grant(self, token: Option<u64>) -> Option<LockGrant> {
        // Without a token, no write must happen: no lock issues 0.
        Some(LockGrant { name: self.holding?.0, token: FencingToken(token.unwrap_or(0)) })
    }

    pub(super) fn held(self, client: &Client, token: Option<u64>) -> Option<Held> {
        self.grant(token).map(|grant| client.holding(grant.name, grant.token))
    }
}
