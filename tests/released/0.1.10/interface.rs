//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::docs::{architecture, comparison, consistency, deployment, glossary, guide, http, limits, monitoring, operations, performance, programs, protocol, queues, redis, security, shards, storage, testing, transactions, troubleshooting, upgrading, usage, windows}; };

const _: () = {
    fn _variants(it: roundtable::KeyErrorKind) { match it {
        roundtable::KeyErrorKind::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::KeyErrorKind::Json { 0: _0 } => { let _: String = _0; }
        roundtable::KeyErrorKind::WrongKind {  } => {  }
        roundtable::KeyErrorKind::NotANumber {  } => {  }
        roundtable::KeyErrorKind::Lost {  } => {  }
        roundtable::KeyErrorKind::MirrorFull { 0: _0 } => { let _: usize = _0; }
        roundtable::KeyErrorKind::Missed { 0: _0 } => { let _: u64 = _0; }
        roundtable::KeyErrorKind::Scan { 0: _0 } => { let _: roundtable::keys::ScanError = _0; }
        _ => {}
    } }
};

const _: () = {
    fn _traits(it: roundtable::keys::Entry) -> impl Clone + From<roundtable::state_machine::collection::AnyEntry> + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn scan_atomic<T: Send + Sync + 'static>(this: &roundtable::keys::Values<T>, prefix: impl Send + AsRef<[u8]>) -> Result<Vec<(Vec<u8>, T)>, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::scan_atomic(this, prefix)).await }
};

const _: () = {
    fn try_read<R: roundtable::transport::Rpc>(this: &roundtable::locks::RwLock<R>) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard<R>, roundtable::locks::LockError>> + Send + use<R> { <roundtable::locks::RwLock<R>>::try_read(this) }
};
