//! Calls that carry a block: their time limit tells a node that hangs from a link that is slow.
//!
//! A fixed limit would give up a block that is still on its way, and send it again behind itself. So the limit begins
//! anew as long as the link carries requests or responses in bulk.

use std::time::Duration;

use crate::id::NodeId;
use crate::wire::{Request, Response, Rpc, RpcError};

/// A link that carries fewer bytes within the limit is not what a call waits for.
const MIN_BYTES: u64 = 16 * 1024;
/// Nor is one that has carried this many since the call began: twice the blocks that a reader or writer has under way.
const MAX_BYTES: u64 = 8 * 1024 * 1024;
/// No call takes longer.
const MAX_WAIT: Duration = Duration::from_secs(120);

/// As [`Rpc::call`], but longer than `limit` while the link is busy.
pub(super) async fn call<R: Rpc>(
    rpc: &R,
    to: NodeId,
    request: Request,
    limit: Duration,
) -> Result<Response, RpcError> {
    tokio::select! {
        biased;
        response = rpc.call(to, request, MAX_WAIT.max(limit)) => response,
        () = stalled(|| rpc.carried(to), limit) => Err(RpcError::Lost("timed out")),
    }
}

/// Waits until the link is no reason to wait any more.
async fn stalled(carried: impl Fn() -> u64, limit: Duration) {
    let first = carried();
    let mut before = first;
    loop {
        tokio::time::sleep(limit).await;
        let now = carried();
        if now < before + MIN_BYTES || now > first + MAX_BYTES {
            return;
        }
        before = now;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_link_that_moves_extends_the_limit() {
        // Bytes per second, for how many seconds, and the seconds until the call is given up.
        for (rate, busy, expected) in [(100, 100, 2), (500_000, 6, 8), (100_000_000, 100, 2)] {
            let start = Instant::now();
            stalled(|| rate * start.elapsed().as_secs().min(busy), Duration::from_secs(2)).await;
            assert_eq!(start.elapsed().as_secs(), expected, "{rate} bytes per second");
        }
    }
}
