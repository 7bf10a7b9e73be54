//! Commits a small transaction as a large one is committed: in pieces.

use roundtable_client::Client;
use roundtable_client::internal::{Coordinator, Next, PartitionRef, Parts};
use roundtable_core::id::SwarmId;
use roundtable_state_machine::{PartitionTime, Query, QueryResult, Reply, Transacted, TransactionId};

/// `None`: it may not have happened.
pub(crate) async fn commit_in_pieces(
    client: &Client,
    swarm: SwarmId,
    parts: Parts,
    pieces: usize,
    random: u64,
) -> Option<()> {
    let home = PartitionRef { swarm, span: Coordinator::home_of(&parts)? };
    let Ok(QueryResult::HomeClock(clock)) = client.internal().read_at(home, Query::HomeClock).await else {
        return None;
    };
    let expiry = PartitionTime(clock.time.0 + 10_000);
    let id = TransactionId { expiry, home: home.span.id(), generation: clock.generation, random };
    let mut coordinator = Coordinator::staged(id, home.span, parts, pieces).expect("the parts are small");
    let write = async |span, operation| match client
        .internal()
        .write_at(PartitionRef { span, ..home }, 0, operation)
        .await
    {
        Ok(Reply::Transaction(reply)) => Some(reply),
        _ => None,
    };
    loop {
        for (span, operation) in coordinator.prepares() {
            match write(span, operation).await.map(|reply| coordinator.prepared(span, reply)) {
                Some(Next::Wait | Next::Prepare) => {}
                Some(Next::Commit) => {
                    let reply = write(home.span, coordinator.commit()).await;
                    return matches!(reply, Some(Transacted::Committed { .. })).then_some(());
                }
                Some(Next::Release(_)) | None => {
                    for (span, operation) in coordinator.release().collect::<Vec<_>>() {
                        write(span, operation).await;
                    }
                    return None;
                }
            }
        }
    }
}
