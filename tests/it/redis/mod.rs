//! The Redis port.

mod clients;
mod databases;
mod differential;
mod linearizability;
mod queues;
#[cfg(feature = "lua")]
mod scripts;
mod transactions;

mod lab {
    mod accounts;
    mod cache;
    mod sentinel;
}
