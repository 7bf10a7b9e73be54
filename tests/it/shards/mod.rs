//! Pools of workers that own shards.

mod pools;

mod lab {
    mod processes;
}
