//! Programs that embed a node or connect to one.

mod codes;
mod embedding;
mod leave_on_signal;
mod mirrors_and_collections;
mod replaced_swarm;

mod lab {
    mod chat;
    mod embedded_nodes;
    mod start_and_end;
}
