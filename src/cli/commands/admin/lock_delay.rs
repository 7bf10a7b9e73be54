//! The lock delay that follows `recover` and `restore`: the option that ends it.

use std::time::Duration;

use clap::Args;

use crate::commands::locks::lock_delay::{CURE, rounded};
use crate::connect::Client;
use crate::output::exit::Failure;
use crate::output::render::note;

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Default, Args)]
pub(crate) struct LockDelay {
    /// Grant locks immediately, without waiting for the leases of earlier holders. Use this only if all earlier holders
    /// are gone
    #[arg(long)]
    pub(super) skip_lock_delay: bool,
}

impl LockDelay {
    /// Ends the delay if the user wants that, or says how long it lasts. Returns what is left of it, if that is known.
    pub(super) async fn settle(&self, client: &Client) -> Result<Option<Duration>, Failure> {
        if self.skip_lock_delay {
            client.skip_lock_delay().await.map_err(|error| {
                let code = Failure::from(error.clone()).code;
                Failure::new(
                    code,
                    format!(
                        "some locks may still wait: {error}; repeat `roundtable recover --skip-lock-delay`"
                    ),
                )
            })?;
            note("locks are granted from now on");
            return Ok(Some(Duration::ZERO));
        }
        let delay = client.internal().lock_delay().await;
        match &delay {
            Ok(Duration::ZERO) => {}
            Ok(left) => note(&format!(
                "locks wait for {}, because earlier holders may still run. A longer lease waits for its own length.\n{CURE}",
                rounded(*left)
            )),
            Err(error) => note(&format!(
                "locks wait for the leases of earlier holders; it is unknown how long: {error}"
            )),
        }
        Ok(delay.ok())
    }
}
