//! Programs written for the released commits compile. The files in `tests/released` are their examples, and never change.
//! With the older ones, `interface.rs` uses every public path of its release, and all that was documented: see `.ci/interface`.
//! `features.rs` adds the paths that need a feature.
//! `embed` of 898ac0d is missing: the two releases disagree on the type of `Node::ready`.

#![allow(dead_code, deprecated, reason = "old programs, compiled and not run")]

use std::time::Duration;

#[allow(unused_imports, reason = "that they resolve is the test")]
use roundtable::client::{
    Client, DEFAULT_PATIENCE, Dataset, DatasetError, DatasetReader, DatasetWriter, Error, Job, JobError,
    JobProgress, JobStage, JobSummary, LockView, PlaceView, Placement, ShipError, Sort, SortError,
    SortProgress, SortStage, SortSummary,
};
use roundtable::id::FencingToken;
use roundtable::node::{NodeEvent, Visitor, VisitorBuilder};

#[rustfmt::skip]
#[path = "../released/898ac0d/chat.rs"]
mod chat_898ac0d;
#[rustfmt::skip]
#[path = "../released/898ac0d/sort_file.rs"]
mod sort_file_898ac0d;
#[rustfmt::skip]
#[path = "../released/898ac0d/word_count.rs"]
mod word_count_898ac0d;
#[rustfmt::skip]
#[path = "../released/e20d971/chat.rs"]
mod chat_e20d971;
#[rustfmt::skip]
#[path = "../released/e20d971/embed.rs"]
mod embed_e20d971;
#[rustfmt::skip]
#[path = "../released/e20d971/sort_file.rs"]
mod sort_file_e20d971;
#[rustfmt::skip]
#[path = "../released/e20d971/word_count.rs"]
mod word_count_e20d971;
#[rustfmt::skip]
#[path = "../released/abab7b5/chat.rs"]
mod chat_abab7b5;
#[rustfmt::skip]
#[path = "../released/abab7b5/embed.rs"]
mod embed_abab7b5;
#[rustfmt::skip]
#[path = "../released/abab7b5/interface.rs"]
mod interface_abab7b5;
#[rustfmt::skip]
#[path = "../released/abab7b5/sort_file.rs"]
mod sort_file_abab7b5;
#[rustfmt::skip]
#[path = "../released/abab7b5/word_count.rs"]
mod word_count_abab7b5;
#[rustfmt::skip]
#[path = "../released/acdeed99/chat.rs"]
mod chat_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/config.rs"]
mod config_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/embed.rs"]
mod embed_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/features.rs"]
mod features_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/interface.rs"]
mod interface_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/queue.rs"]
mod queue_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/registry.rs"]
mod registry_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/sort_file.rs"]
mod sort_file_acdeed99;
#[rustfmt::skip]
#[path = "../released/acdeed99/word_count.rs"]
mod word_count_acdeed99;
#[rustfmt::skip]
#[path = "../released/afd3fe5c/chat.rs"]
mod chat_afd3fe5c;
#[rustfmt::skip]
#[path = "../released/afd3fe5c/embed.rs"]
mod embed_afd3fe5c;
#[rustfmt::skip]
#[path = "../released/afd3fe5c/features.rs"]
mod features_afd3fe5c;
#[rustfmt::skip]
#[path = "../released/afd3fe5c/interface.rs"]
mod interface_afd3fe5c;
#[rustfmt::skip]
#[path = "../released/afd3fe5c/peer.rs"]
mod peer_afd3fe5c;
#[rustfmt::skip]
#[path = "../released/afd3fe5c/shards.rs"]
mod shards_afd3fe5c;
#[rustfmt::skip]
#[path = "../released/cc25e54b/chat.rs"]
mod chat_cc25e54b;
#[rustfmt::skip]
#[path = "../released/cc25e54b/interface.rs"]
mod interface_cc25e54b;
#[rustfmt::skip]
#[path = "../released/cc25e54b/shards.rs"]
mod shards_cc25e54b;

async fn ship(builder: VisitorBuilder) -> Result<Option<PlaceView>, Box<dyn std::error::Error>> {
    let visitor: Visitor = builder.connect().await?;
    let client = visitor.client().with_patience(DEFAULT_PATIENCE);
    let shipped: Result<_, ShipError> = client.ship(Vec::new()).await;
    shipped?;
    Ok(client.lock_state("it").await?.and_then(|mut lock| lock.holders.pop()))
}

#[test]
fn old_variants_match_what_they_meant() {
    assert!(matches!(NodeEvent::StorageNotFull, NodeEvent::StorageRoom));
    assert!(!matches!(NodeEvent::StorageFull, NodeEvent::StorageRoom));
    assert!(!matches!(Error::TokenTooOld { oldest: FencingToken(7) }, Error::TooManyFenced));
    assert_eq!(DEFAULT_PATIENCE, Duration::from_millis(1500));
}
