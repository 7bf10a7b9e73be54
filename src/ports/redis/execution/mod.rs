//! Runs plans on a swarm. A command has two routes: one request that its partition understands, or the client's engine
//! for transactions.
//!
//! `pipeline` and `blocking` hand single plans to `dispatch`, which chooses the route. A transaction waits for others in
//! `group_commit`. Then `attempt` fetches what its commands need in their `view`. All requests go through a `store`.
//! `gets`, `existence`, `short_group` and `unread` are faster ways for some commands.

mod attempt;
mod blocking;
mod dispatch;
mod existence;
mod gets;
mod group_commit;
mod keys_of_prefix;
mod keyspace;
mod limits;
mod lookahead;
mod pipeline;
mod publish;
mod sentinel;
mod server_commands;
mod short_group;
mod store;
mod stored_scripts;
mod unread;
mod view;

pub(crate) use limits::scripts_over_limit;
pub(super) use store::PipelineStore;
