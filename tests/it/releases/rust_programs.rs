//! Programs written for the releases compile. The files in `tests/released` are their examples, and never change.
//! With the older ones, `interface.rs` uses all that its release has documented, and up to 0.1.9 every public path: see
//! `.ci/interface`.
//! `features.rs` adds the paths that need a feature, and `traits.rs` the provided methods of traits.
//! An example with several files says `super::` for `crate::`, because it is a module here.
//! `embed` of the preview is missing: it disagrees with 0.1.0 on the type of `Node::ready`.

#![allow(dead_code, deprecated, reason = "old programs, compiled and not run")]

use std::time::Duration;

#[allow(unused_imports, reason = "that they resolve is the test")]
use roundtable::{
    ClaimView as PlaceView, Client, DEFAULT_TIMEOUT as DEFAULT_PATIENCE, Dataset, DatasetError,
    DatasetReader, DatasetWriter, Error, Job, JobError, JobProgress, JobStage, JobSummary, LockView, Sort,
    SortError, SortProgress, SortStage, SortSummary, UploadError as ShipError,
};
use roundtable::{
    Connection as Visitor, ConnectionBuilder as VisitorBuilder, FencingToken, NodeEvent, NodeId, Rpc,
};
#[allow(unused_imports, reason = "that they resolve is the test")]
use roundtable_client::blocks::Placement;
use roundtable_core::wire::{Request, Response, RpcError, View};

#[rustfmt::skip]
#[path = "../../released/preview/chat.rs"]
mod chat_preview;
#[rustfmt::skip]
#[path = "../../released/preview/sort_file.rs"]
mod sort_file_preview;
#[rustfmt::skip]
#[path = "../../released/preview/word_count.rs"]
mod word_count_preview;
#[rustfmt::skip]
#[path = "../../released/0.1.0/chat.rs"]
mod chat_0_1_0;
#[rustfmt::skip]
#[path = "../../released/0.1.0/embed.rs"]
mod embed_0_1_0;
#[rustfmt::skip]
#[path = "../../released/0.1.0/sort_file.rs"]
mod sort_file_0_1_0;
#[rustfmt::skip]
#[path = "../../released/0.1.0/word_count.rs"]
mod word_count_0_1_0;
#[rustfmt::skip]
#[path = "../../released/0.1.1/chat.rs"]
mod chat_0_1_1;
#[rustfmt::skip]
#[path = "../../released/0.1.1/embed.rs"]
mod embed_0_1_1;
#[rustfmt::skip]
#[path = "../../released/0.1.1/interface.rs"]
mod interface_0_1_1;
#[rustfmt::skip]
#[path = "../../released/0.1.1/sort_file.rs"]
mod sort_file_0_1_1;
#[rustfmt::skip]
#[path = "../../released/0.1.1/word_count.rs"]
mod word_count_0_1_1;
#[rustfmt::skip]
#[path = "../../released/0.1.2/chat.rs"]
mod chat_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/config.rs"]
mod config_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/embed.rs"]
mod embed_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/features.rs"]
mod features_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/interface.rs"]
mod interface_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/queue.rs"]
mod queue_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/registry.rs"]
mod registry_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/sort_file.rs"]
mod sort_file_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/traits.rs"]
mod traits_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.2/word_count.rs"]
mod word_count_0_1_2;
#[rustfmt::skip]
#[path = "../../released/0.1.3/chat.rs"]
mod chat_0_1_3;
#[rustfmt::skip]
#[path = "../../released/0.1.3/embed.rs"]
mod embed_0_1_3;
#[rustfmt::skip]
#[path = "../../released/0.1.3/features.rs"]
mod features_0_1_3;
#[rustfmt::skip]
#[path = "../../released/0.1.3/interface.rs"]
mod interface_0_1_3;
#[rustfmt::skip]
#[path = "../../released/0.1.3/peer.rs"]
mod peer_0_1_3;
#[rustfmt::skip]
#[path = "../../released/0.1.3/shards.rs"]
mod shards_0_1_3;
#[rustfmt::skip]
#[path = "../../released/0.1.4/chat.rs"]
mod chat_0_1_4;
#[rustfmt::skip]
#[path = "../../released/0.1.4/interface.rs"]
mod interface_0_1_4;
#[rustfmt::skip]
#[path = "../../released/0.1.4/shards.rs"]
mod shards_0_1_4;
#[rustfmt::skip]
#[path = "../../released/0.1.5/chat.rs"]
mod chat_0_1_5;
#[rustfmt::skip]
#[path = "../../released/0.1.5/interface.rs"]
mod interface_0_1_5;
#[rustfmt::skip]
#[path = "../../released/0.1.6/chat/main.rs"]
mod chat_0_1_6;
#[rustfmt::skip]
#[path = "../../released/0.1.6/interface.rs"]
mod interface_0_1_6;
#[rustfmt::skip]
#[path = "../../released/0.1.6/peer.rs"]
mod peer_0_1_6;
#[rustfmt::skip]
#[path = "../../released/0.1.6/queue.rs"]
mod queue_0_1_6;
#[rustfmt::skip]
#[path = "../../released/0.1.6/registry.rs"]
mod registry_0_1_6;
#[rustfmt::skip]
#[path = "../../released/0.1.6/shards.rs"]
mod shards_0_1_6;
#[rustfmt::skip]
#[path = "../../released/0.1.7/chat/main.rs"]
mod chat_0_1_7;
#[rustfmt::skip]
#[path = "../../released/0.1.7/interface.rs"]
mod interface_0_1_7;
#[rustfmt::skip]
#[path = "../../released/0.1.8/chat/main.rs"]
mod chat_0_1_8;
#[rustfmt::skip]
#[path = "../../released/0.1.8/embed.rs"]
mod embed_0_1_8;
#[rustfmt::skip]
#[path = "../../released/0.1.8/interface.rs"]
mod interface_0_1_8;
#[rustfmt::skip]
#[path = "../../released/0.1.8/peer.rs"]
mod peer_0_1_8;
#[rustfmt::skip]
#[path = "../../released/0.1.9/chat/main.rs"]
mod chat_0_1_9;
#[rustfmt::skip]
#[path = "../../released/0.1.9/interface.rs"]
mod interface_0_1_9;
#[rustfmt::skip]
#[path = "../../released/0.1.9/peer.rs"]
mod peer_0_1_9;
#[rustfmt::skip]
#[path = "../../released/0.1.10/chat/main.rs"]
mod chat_0_1_10;
#[rustfmt::skip]
#[path = "../../released/0.1.10/interface.rs"]
mod interface_0_1_10;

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

/// A network of 0.1.1, which says which of its methods was called.
#[derive(Clone)]
struct PatientNetwork;

impl Rpc for PatientNetwork {
    async fn call(&self, _: NodeId, _: Request, _: Duration) -> Result<Response, RpcError> {
        Err(RpcError::NotSent("call"))
    }

    async fn call_patiently(
        &self,
        _: NodeId,
        _: Request,
        _: Duration,
        _: Duration,
    ) -> Result<Response, RpcError> {
        Err(RpcError::NotSent("call_patiently"))
    }

    fn linked(&self) -> Vec<NodeId> {
        Vec::new()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

#[tokio::test]
async fn an_override_of_call_patiently_gets_the_calls_of_its_new_name() {
    let node = NodeId::from_public_key([1; 32]);
    let called =
        PatientNetwork.call_with_soft_timeout(node, View.into(), DEFAULT_PATIENCE, DEFAULT_PATIENCE).await;
    assert_eq!(called, Err(RpcError::NotSent("call_patiently")));
}
