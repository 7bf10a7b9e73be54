//! Opens the directory of blocks, notices when it changes, frees space when the disk's margin is short, and finds out
//! when a full node has room again.

use std::sync::Arc;
use std::time::Duration;

use super::Blocks;
use roundtable_net::future::spawn_blocking;
use roundtable_storage::BlockAccess;
use tracing::warn;

/// Time between two looks at the directory. If it is open and has no blocks, the longer one applies.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
const EMPTY_INTERVAL: Duration = Duration::from_secs(15);
/// A node that has refused a block tests its disk at every so many looks.
const LOOKS_PER_PROBE: u32 = 4;

pub(super) async fn run(blocks: Arc<Blocks>) {
    let mut logged = None;
    for look in 0..u32::MAX {
        let store = blocks.store();
        let before = (store.status().0, store.with_index(|index| index.stamp().losses));
        if store.swarm().is_some() {
            let blocks = Arc::clone(&blocks);
            let work = move || {
                blocks.store().restore_margin();
                // The store's status has the error.
                if blocks.store().refresh().is_ok() && look % LOOKS_PER_PROBE == 0 {
                    blocks.probe();
                }
                blocks.store().measure_disk();
            };
            // This only fails when the node stops.
            drop(spawn_blocking(work).await);
        }
        let (access, count) = store.status();
        if before != (access.clone(), store.with_index(|index| index.stamp().losses)) {
            blocks.note_change();
        }
        let trouble = match &access {
            BlockAccess::Shared(why) | BlockAccess::Failed(why) => Some(Arc::clone(why)),
            BlockAccess::Unread | BlockAccess::Open => None,
        };
        if let Some(why) = trouble.as_ref().filter(|_| trouble != logged) {
            warn!("this node stores no blocks of datasets, because {why}");
        }
        logged = trouble;
        let is_idle = access == BlockAccess::Open && count == 0 && blocks.refusal().is_none();
        let _ = tokio::time::timeout(
            if is_idle { EMPTY_INTERVAL } else { LOOK_INTERVAL },
            blocks.upkeep_needed(),
        )
        .await;
    }
}
