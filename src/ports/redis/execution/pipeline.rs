//! Runs the commands of a pipeline, so that no client can see them out of order.
//!
//! **Problem.** One command after the other would cost a round trip each. All at once would let `GET counter` overtake
//! `SET lock NX`, since their keys are in different partitions.
//!
//! **Method.** Neighbouring commands on keys, scripts and `MULTI`s without `WATCH` run as one transaction.
//! That is only a faster way. If it meets other clients, or one of the commands is refused, nothing has happened, and the
//! commands run in smaller groups, at last one by one. Scripts and `MULTI`s also run apart if a partition of their group
//! has no quorum. But all share any other outage, and an unknown outcome, which is never repeated.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::{Plan, RedisTransaction};
use crate::redis::reply::Reply;
use crate::redis::scripts::Interrupted;
use roundtable_client::Error;

/// Fewer commands than this are faster one by one, except a [short group](super::short_group). A group that has failed is cut into this many.
const MIN_GROUP: usize = 4;

/// Neighbouring commands.
type Group = Vec<Arc<Plan>>;

/// The commands of a `MULTI`, or else the plan itself.
fn steps(plan: &Arc<Plan>) -> &[Arc<Plan>] {
    if let Plan::Transaction { transaction, .. } = &**plan {
        &transaction.steps
    } else {
        std::slice::from_ref(plan)
    }
}

/// Whether it is a script or a `MULTI`. Alone, each of those is a transaction anyway.
fn is_transaction(plan: &Plan) -> bool {
    matches!(plan, Plan::Script(..) | Plan::Transaction { .. })
}

/// Whether it has the same effect in a larger transaction. `INFO` in a `MULTI`, for one, runs after the commit.
fn may_join(plan: &Plan) -> bool {
    match plan {
        Plan::Script(..) => true,
        Plan::Transaction { transaction, .. } => {
            transaction.watched.is_empty()
                && transaction.steps.iter().all(|step| step.publishes() || may_join(step))
        }
        _ => plan.updates().is_some(),
    }
}

/// Cuts a pipeline into groups that can each be a transaction. Reads before the first write are a group of their own:
/// they need no log, and their answers need not wait.
fn groups(plans: Vec<Plan>) -> VecDeque<Group> {
    let mut groups = VecDeque::<Group>::new();
    // Whether the last group only reads; `None`: nothing may join it.
    let mut open = None;
    for plan in plans.into_iter().map(Arc::new) {
        let only_reads = may_join(&plan).then(|| steps(&plan).iter().all(|step| step.only_reads()));
        if let (Some(group), (Some(false), Some(_)) | (Some(true), Some(true))) =
            (groups.back_mut(), (open, only_reads))
        {
            group.push(plan);
        } else {
            groups.push_back(vec![plan]);
            open = only_reads;
        }
    }
    groups
}

/// Takes the answer of a plan from the replies to all steps of its group.
fn answer_of(plan: &Plan, replies: &mut impl Iterator<Item = Reply>) -> Reply {
    let Plan::Transaction { transaction, has_run } = plan else {
        return replies.next().unwrap_or(Reply::Nil);
    };
    has_run.get_or_init(|| true);
    Reply::Array(replies.take(transaction.steps.len()).collect())
}

impl PipelineStore<'_> {
    /// Sends each answer as soon as it is there; `answers` has capacity for all.
    pub(in crate::redis) async fn run_all(&self, plans: Vec<Plan>, answers: mpsc::Sender<Reply>) {
        // Fails only if the client is gone.
        let answer = |reply| drop(answers.try_send(reply));
        let mut groups = groups(plans);
        while let Some(group) = groups.pop_front() {
            let has_transactions = group.iter().any(|plan| is_transaction(plan));
            let requests = group.iter().filter(|plan| !matches!(***plan, Plan::Answer(_))).count();
            if requests < if has_transactions { 2 } else { MIN_GROUP } {
                if requests > 1
                    && let Some(replies) = Box::pin(self.run_short_group(&group)).await
                {
                    replies.into_iter().for_each(answer);
                    continue;
                }
                for plan in group {
                    answer(self.run(plan).await);
                }
                continue;
            }
            if !has_transactions && let Some(replies) = Box::pin(self.run_gets(&group)).await {
                replies.into_iter().for_each(answer);
                continue;
            }
            let all = RedisTransaction::merged(group.iter().flat_map(steps).cloned().collect());
            match Box::pin(self.transact(&Arc::new(all))).await {
                Ok(replies) => {
                    let mut replies = replies.into_iter().flatten();
                    for plan in group {
                        answer(answer_of(&plan, &mut replies));
                    }
                }
                Err(failure) if has_transactions && self.prepare_to_run_apart(&failure) => {
                    for part in
                        group.chunk_by(|one, next| !is_transaction(one) && !is_transaction(next)).rev()
                    {
                        groups.push_front(part.to_vec());
                    }
                }
                Err(failure) if has_transactions || failure.is_of_the_swarm() => {
                    let refusal = failure.into_reply();
                    for plan in group {
                        answer(if let Plan::Answer(reply) = &*plan { reply } else { &refusal }.clone());
                    }
                }
                Err(failure) => {
                    if matches!(failure, ExecFailure::Interrupted(Interrupted::TooLong)) {
                        self.extend();
                    }
                    for part in group.chunks(group.len() / MIN_GROUP).rev() {
                        groups.push_front(part.to_vec());
                    }
                }
            }
        }
    }

    /// Whether the scripts and `MULTI`s of a failed group run again, each by itself. They keep the group's deadline, so
    /// that a client gets its errors before it gives up and retries. There are two exceptions.
    fn prepare_to_run_apart(&self, failure: &ExecFailure) -> bool {
        match failure.error() {
            // The keys of other partitions need a round trip, and nothing waits for a quorum a second time.
            Some(Error::NoQuorum) => self.stop_waiting_for_quorums(),
            // The group was too large or too slow as a whole. Each script has the full time limit.
            Some(Error::Refused(_) | Error::Limit(_)) => {}
            None if matches!(failure, ExecFailure::Interrupted(Interrupted::TooLong)) => {}
            _ => return self.may_fall_back(failure),
        }
        self.extend();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::commands::plan;
    use crate::redis::tests::{answers, session};
    use roundtable_client::internal::testing::{Net, NodeBehaviour};
    use roundtable_wire::Refusal;

    fn counting(keys: &[String]) -> Vec<u8> {
        keys.iter()
            .flat_map(|key| format!("multi\nincr {key}\nexpire {key} 99\nexec\n").into_bytes())
            .collect()
    }

    #[test]
    fn a_multi_joins_its_neighbours_unless_it_watches_or_asks_the_server() {
        for (lines, count) in [
            ("set a 1,multi,incr a,publish c m,exec,get a,multi,exec", 1),
            ("set a 1,multi,info,exec,get a", 3),
            ("watch a,set b 1,multi,incr a,exec,get a", 4),
        ] {
            let session = &mut session(None);
            let plan = |line: &str| plan(session, line.split(' ').map(Into::into).collect(), 0).unwrap();
            assert_eq!(groups(lines.split(',').map(plan).collect()).len(), count, "{lines}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_dead_partition_fails_no_healthy_multi_of_its_connection() {
        let net = Net::new();
        let client = net.client();
        let view = client.internal().map().await.unwrap();
        let partition = |key: &str| view.partition_of(key.as_bytes()).span.id();
        let mut keys = vec!["dead".to_owned(); 10];
        keys.extend(
            (0..).map(|key| format!("k{key}")).filter(|key| partition(key) != partition("dead")).take(10),
        );
        net.lead(partition("dead").0, 2);
        net.behaviour(2, NodeBehaviour::Refusing(Refusal::NoQuorum));
        let said = answers(&client, None, &counting(&keys)).await;
        assert_eq!((said.matches("*2\n:1\n:1\n").count(), said.matches("\n-").count()), (10, 10), "{said}");
    }

    #[tokio::test(start_paused = true)]
    async fn multis_of_one_connection_share_their_requests() {
        let net = Net::new();
        let said = answers(&net.client(), None, &counting(&vec!["a".to_owned(); 50])).await;
        assert!(said.ends_with("+QUEUED\n*2\n:50\n:1\n") && net.asked() < 10, "{}: {said}", net.asked());
    }

    #[test]
    fn reads_join_earlier_writes_and_other_commands_run_alone() {
        let lines = "get a,mget a b,set a 1,ping,get b,dbsize,del a b,get a";
        let plan =
            |line: &str| plan(&mut session(None), line.split(' ').map(Into::into).collect(), 0).unwrap();
        let lengths: Vec<_> = groups(lines.split(',').map(plan).collect()).iter().map(Vec::len).collect();
        assert_eq!(lengths, [2, 3, 1, 2]);
    }
}
