//! `tracing`'s macros, with the targets that users filter by.
//!
//! A message's target is the path of its module in the crate `roundtable`, such as `roundtable::net::link`. `tracing`
//! would begin it with the name of the inner crate. The crates above this one don't depend on `tracing`, so they can
//! log only this way.

pub use tracing;

/// How the path of a module begins, and what its target has instead. The first match counts. A module that has moved
/// keeps its released target by a line here.
const CRATES: &[(&str, &str)] = &[
    ("roundtable_client::locks", "roundtable::client::lock"),
    ("roundtable_client::handle::ending", "roundtable::client::lock::keeper"),
    ("roundtable_client::routing::call::responses", "roundtable::routing::call"),
    ("roundtable_client::routing::silence_check", "roundtable::routing::roll_call"),
    ("roundtable_client::shards", "roundtable::client::shards"),
    ("roundtable_net::handle", "roundtable::net"),
    ("roundtable_net::link::connection", "roundtable::net::connection"),
    ("roundtable_net::auth::refusals", "roundtable::net::refusals"),
    ("roundtable_net::transport::names", "roundtable::net::names"),
    ("roundtable_cli::commands::run::up::settings", "roundtable::cli::up::place"),
    ("roundtable_cli::commands::run", "roundtable::cli"),
    ("roundtable_cli::connect::logins", "roundtable::cli::login"),
    ("roundtable_core::gossip", "roundtable::membership"),
    ("roundtable_node::builder::start", "roundtable::node::builder"),
    ("roundtable_node::builder::directory", "roundtable::node::builder"),
    ("roundtable_node::builder::plan", "roundtable::node::builder"),
    ("roundtable_node::protocol::swarm::routing", "roundtable::node::core::swarm::requests"),
    ("roundtable_node::protocol::same_name::copies", "roundtable::node::core::remains"),
    ("roundtable_node::protocol", "roundtable::node::core"),
    ("roundtable_node::services::jobs", "roundtable::jobs::worker"),
    ("roundtable_node::services", "roundtable"),
    ("roundtable_core", "roundtable"),
    ("roundtable_net", "roundtable::net"),
    ("roundtable_client", "roundtable"),
    ("roundtable_ports", "roundtable"),
    ("roundtable_node", "roundtable::node"),
    ("roundtable_cli", "roundtable::cli"),
];
/// A longer target fails to compile.
const MAX_TARGET_BYTES: usize = 64;

/// The target of a module's messages, computed at compile time.
#[derive(Debug)]
pub struct LogTarget {
    bytes: [u8; MAX_TARGET_BYTES],
    len: usize,
}

impl LogTarget {
    /// The target of the module with this path.
    pub const fn of(module_path: &str) -> Self {
        let mut at = 0;
        while !begins_with(module_path, CRATES[at].0) {
            at += 1;
        }
        let (inner, outer) = CRATES[at];
        Self { bytes: [0; MAX_TARGET_BYTES], len: 0 }.and(outer).and(module_path.split_at(inner.len()).1)
    }

    const fn and(mut self, text: &str) -> Self {
        self.bytes.split_at_mut(self.len).1.split_at_mut(text.len()).0.copy_from_slice(text.as_bytes());
        self.len += text.len();
        self
    }

    /// The target as text.
    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(text) => text,
            Err(_) => unreachable!(),
        }
    }
}

/// `str::starts_with`, which is not `const`.
const fn begins_with(text: &str, prefix: &str) -> bool {
    matches!(text.split_at_checked(prefix.len()), Some((start, _)) if start.eq_ignore_ascii_case(prefix))
}

/// Defines macros that log at a level. A macro can write the `$` of another one only if it gets it as an argument.
macro_rules! levels {
    ($d:tt $($exported:ident $name:ident $level:ident),+) => {$(
        #[doc(hidden)]
        #[macro_export]
        macro_rules! $exported {
            (target: $d target:expr, $d($d message:tt)+) => {
                $d crate::log::tracing::event!(
                    target: $d target,
                    $d crate::log::tracing::Level::$level,
                    $d($d message)+
                )
            };
            ($d($d message:tt)+) => {{
                const TARGET: &str = $d crate::log::LogTarget::of(module_path!()).as_str();
                $d crate::log::$name!(target: TARGET, $d($d message)+)
            }};
        }
        pub use $exported as $name;
    )+};
}
levels!($ log_error error ERROR, log_warn warn WARN, log_info info INFO, log_debug debug DEBUG, log_trace trace TRACE);

#[cfg(test)]
#[test]
fn targets_are_the_paths_in_the_released_crate() {
    for (module, target) in [
        ("roundtable_core::storage::store", "roundtable::storage::store"),
        ("roundtable_net::link", "roundtable::net::link"),
        ("roundtable_ports::redis", "roundtable::redis"),
        ("roundtable_node::protocol::swarm", "roundtable::node::core::swarm"),
        ("roundtable_node", "roundtable::node"),
        ("roundtable_node::builder::plan", "roundtable::node::builder"),
        ("roundtable_client::routing::call::responses", "roundtable::routing::call"),
        ("roundtable_cli::commands::run::up", "roundtable::cli::up"),
    ] {
        assert_eq!(LogTarget::of(module).as_str(), target);
    }
}
