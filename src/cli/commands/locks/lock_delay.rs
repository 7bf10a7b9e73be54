//! How commands show the lock delay that follows `recover` and `restore`.

use std::time::Duration;

use crate::connect::Client;
use roundtable_client::internal::LOCK_DELAY;
use roundtable_client::report::units;

/// How to end the delay.
pub(crate) const CURE: &str = "if all earlier holders are gone, run `roundtable recover --skip-lock-delay`";
/// How long a report waits for the partitions. Those without a quorum never answer.
const ASK_LIMIT: Duration = Duration::from_secs(1);

/// What is left of the delay, if any partition has one.
pub(crate) async fn left(client: &Client) -> Option<Duration> {
    let client =
        client.with_deadline(client.internal().deadline().min(ASK_LIMIT)).with_quorum_wait(Duration::ZERO);
    client.internal().lock_delay().await.ok().filter(|left| !left.is_zero())
}

pub(crate) fn text(left: Duration) -> String {
    format!("{LOCK_DELAY}: up to {} more", rounded(left))
}

pub(crate) fn rounded(left: Duration) -> String {
    units::duration(Duration::from_secs(left.as_secs() + u64::from(left.subsec_nanos() > 0)))
}
