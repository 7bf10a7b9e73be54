//! Runs the commands of a pipeline, so that no client can see them out of order.
//!
//! **Problem.** One command after the other would cost a round trip each. All at once would let `GET counter` overtake
//! `SET lock NX`, since their keys are in different partitions.
//!
//! **Method.** Neighbouring commands on keys, or scripts, run as one transaction: they travel together.
//! That is only a faster way. If it meets other clients, or one of the commands is refused, nothing has happened, and the
//! commands run in smaller groups, at last one by one.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::{Plan, RedisTransaction};
use crate::redis::reply::Reply;
use crate::redis::scripts::Interrupted;

/// Fewer commands than this are faster one by one. A group that has failed is cut into this many.
const MIN_GROUP: usize = 4;

/// Neighbouring commands.
type Group = Vec<Arc<Plan>>;

/// Cuts a pipeline into groups that can each be a transaction. Reads before the first write are a group of their own:
/// they need no log, and their answers need not wait.
fn groups(plans: Vec<Plan>) -> VecDeque<Group> {
    let mut groups = VecDeque::<Group>::new();
    for plan in plans.into_iter().map(Arc::new) {
        let joins = |first: &Plan| match (first, &*plan) {
            (Plan::Script(..), Plan::Script(..)) => true,
            _ if first.only_reads() => plan.only_reads(),
            _ => first.updates().is_some() && plan.updates().is_some(),
        };
        match groups.back_mut() {
            Some(group) if joins(&group[0]) => group.push(plan),
            _ => groups.push_back(vec![plan]),
        }
    }
    groups
}

impl PipelineStore<'_> {
    /// Sends each answer as soon as it is there; `answers` has capacity for all.
    pub(in crate::redis) async fn run_all(&self, plans: Vec<Plan>, answers: mpsc::Sender<Reply>) {
        // Fails only if the client is gone.
        let answer = |reply| drop(answers.try_send(reply));
        let mut groups = groups(plans);
        while let Some(group) = groups.pop_front() {
            // Each script is a transaction anyway.
            let are_scripts = matches!(*group[0], Plan::Script(..));
            let requests = group.iter().filter(|plan| !matches!(***plan, Plan::Answer(_))).count();
            if requests < if are_scripts { 2 } else { MIN_GROUP } {
                for plan in group {
                    answer(self.run(plan).await);
                }
                continue;
            }
            if let Some(replies) = Box::pin(self.run_gets(&group)).await {
                replies.into_iter().for_each(answer);
                continue;
            }
            match Box::pin(self.transact(&Arc::new(RedisTransaction::merged(group.clone())))).await {
                Ok(replies) => replies.into_iter().flatten().for_each(answer),
                Err(failure) if failure.is_of_the_swarm() => {
                    let refusal = failure.into_reply();
                    for plan in group {
                        answer(if let Plan::Answer(reply) = &*plan { reply } else { &refusal }.clone());
                    }
                }
                Err(failure) => {
                    if matches!(failure, ExecFailure::Interrupted(Interrupted::TooLong))
                        || (are_scripts && failure.is_of_size())
                    {
                        // The failed group has used up the deadline of its first command.
                        self.extend();
                    }
                    for part in group.chunks(if are_scripts { 1 } else { group.len() / MIN_GROUP }).rev() {
                        groups.push_front(part.to_vec());
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::commands::plan;
    use crate::redis::tests::session;

    #[test]
    fn reads_join_earlier_writes_and_other_commands_run_alone() {
        let lines = "get a,mget a b,set a 1,ping,get b,dbsize,del a b,get a";
        let plan =
            |line: &str| plan(&mut session(None), line.split(' ').map(Into::into).collect(), 0).unwrap();
        let lengths: Vec<_> = groups(lines.split(',').map(plan).collect()).iter().map(Vec::len).collect();
        assert_eq!(lengths, [2, 3, 1, 2]);
    }
}
