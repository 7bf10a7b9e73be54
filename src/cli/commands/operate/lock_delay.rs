//! The lock delay that follows `recover` and `restore`: how commands show it, and end it.

use std::time::Duration;

use clap::Args;

use crate::connect::Client;
use crate::output::exit::Failure;
use crate::output::render::note;
use roundtable_client::client::LOCK_DELAY;
use roundtable_client::report::units;

/// How to end the delay.
pub(crate) const CURE: &str = "if all earlier holders are gone, run `roundtable recover --skip-lock-delay`";
/// How long a report waits for the partitions. Those without a quorum never answer.
const ASK_LIMIT: Duration = Duration::from_secs(1);

/// What is left of the delay, if any partition has one.
pub(crate) async fn left(client: &Client) -> Option<Duration> {
    let client = client.with_deadline(client.deadline().min(ASK_LIMIT)).with_quorum_wait(Duration::ZERO);
    client.lock_delay().await.ok().flatten().filter(|left| !left.is_zero())
}

pub(crate) fn text(left: Duration) -> String {
    format!("{LOCK_DELAY}: up to {} more", rounded(left))
}

fn rounded(left: Duration) -> String {
    units::duration(Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0)))
}

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Default, Args)]
pub(crate) struct LockDelay {
    /// Grant locks at once, without waiting for the leases of earlier holders. Only if they are all gone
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
        let delay = client.lock_delay().await;
        match &delay {
            Ok(Some(Duration::ZERO)) => {}
            Ok(Some(left)) => note(&format!(
                "locks wait for {}, because earlier holders may still run. A longer lease waits for its own length.\n{CURE}",
                rounded(*left)
            )),
            Ok(None) => note(
                "WARNING: until `roundtable upgrade finish`, this swarm may grant a lock whose earlier holder still runs: \
                 stop the holders",
            ),
            Err(error) => note(&format!(
                "locks wait for the leases of earlier holders; it is unknown how long: {error}"
            )),
        }
        Ok(delay.unwrap_or_default())
    }
}
