//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }


const _: () = {
    fn _traits(it: roundtable::Mirror<u64>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::MirrorBuilder<u64>) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn key_of<'a>(this: &'static roundtable::Order, format: roundtable::Format, record: &'a [u8], made: &'a mut Vec<u8>) -> &'a [u8] { <roundtable::Order>::key_of(this, format, record, made) }
};

const _: () = {
    const _: () = {
    #[derive(Clone)] struct Own;
    impl roundtable::Rpc for Own {
        fn call(self: &Self, to: roundtable::NodeId, request: roundtable::wire::Request, timeout: std::time::Duration) -> impl std::future::Future<Output = Result<roundtable::wire::Response, roundtable::wire::RpcError>> + Send { async { loop {} } }
        fn linked(self: &Self) -> Vec<roundtable::NodeId> { loop {} }
        fn request_link(self: &Self, node: roundtable::NodeId, addresses: &[String]) { loop {} }
        fn call_patiently(self: &Self, to: roundtable::NodeId, request: roundtable::wire::Request, patience: std::time::Duration, limit: std::time::Duration) -> impl std::future::Future<Output = Result<roundtable::wire::Response, roundtable::wire::RpcError>> + Send { async { loop {} } }
        fn is_linked(self: &Self, node: roundtable::NodeId) -> bool { loop {} }
        fn home(self: &Self) -> Option<roundtable::NodeId> { loop {} }
        fn access(self: &Self) -> Option<tokio::sync::watch::Receiver<std::sync::Arc<roundtable::access::AccessList>>> { loop {} }
        fn is_revoked(self: &Self) -> bool { loop {} }
    } };
};

const _: () = {
    fn _variants(it: roundtable::Update<u64>) { match it {
        roundtable::Update::Put { key: _key, value: _value, version: _version, .. } => { let _: Vec<u8> = _key; let _: u64 = _value; let _: roundtable::Version = _version; }
        roundtable::Update::Deleted { key: _key, .. } => { let _: Vec<u8> = _key; }
        roundtable::Update::Listed {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::Update<u64>) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::Values<u64>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};
