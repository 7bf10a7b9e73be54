//! The fields of `INFO`, for clients, `redis-cli --stat` and `redis_exporter`. What is not measured is left out.

use std::fmt::Display;
use std::sync::atomic::Ordering::Relaxed;

use super::connection::REDIS_VERSION;
use super::{Arguments, Planned, answer};
use crate::redis::plan::{Plan, ServerCommand};
use crate::redis::reply::Reply;
use crate::redis::session::Session;
use roundtable_core::os;
use roundtable_net::ClientPort;
use roundtable_wire::TopicKind;

pub(super) fn info(session: &mut Session, arguments: Arguments) -> Planned {
    let wanted = arguments.words.as_slice();
    let is_named = |name: &str| wanted.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let wants =
        |name: &str| wanted.is_empty() || [name, "default", "all", "everything"].into_iter().any(is_named);
    let text = own_sections(session, wants);
    let memory = wants("memory");
    let keyspace = wants("keyspace");
    if memory || keyspace {
        return Ok(Plan::Server(ServerCommand::Info { text, memory, keyspace }));
    }
    answer(Reply::Text(text))
}

/// The wanted ones of the sections that the server knows by itself.
fn own_sections(session: &Session, wants: impl Fn(&str) -> bool) -> String {
    let mut lines = Vec::new();
    let mut section = |name: &str, fields: &[(&str, &dyn Display)]| {
        if wants(name) {
            lines.push(format!("# {name}\r\n"));
            lines.extend(fields.iter().map(|(name, value)| format!("{name}:{value}\r\n")));
            lines.push("\r\n".to_owned());
        }
    };
    let shared = &session.shared;
    let counters = &session.shared.counters;
    let uptime = session.now.since(shared.started).as_secs();
    section(
        "Server",
        &[
            ("redis_version", &REDIS_VERSION),
            ("redis_mode", &if session.seeks_sentinel == Some(true) { "sentinel" } else { "standalone" }),
            ("os", &os::NAME),
            ("arch_bits", &usize::BITS),
            ("process_id", &std::process::id()),
            ("run_id", &shared.run_id),
            ("tcp_port", &shared.address.port()),
            ("uptime_in_seconds", &uptime),
            ("uptime_in_days", &(uptime / 86_400)),
            ("roundtable_version", &env!("CARGO_PKG_VERSION")),
        ],
    );
    section(
        "Clients",
        &[
            ("connected_clients", &counters.clients.load(Relaxed)),
            ("maxclients", &shared.max_clients),
            ("blocked_clients", &counters.blocked_clients.load(Relaxed)),
        ],
    );
    section(
        "Persistence",
        &[("loading", &0), ("rdb_bgsave_in_progress", &0), ("aof_rewrite_in_progress", &0)],
    );
    section(
        "Stats",
        &[
            ("total_connections_received", &counters.connections.load(Relaxed)),
            ("total_commands_processed", &counters.commands.load(Relaxed)),
            ("total_net_input_bytes", &counters.input_bytes.load(Relaxed)),
            ("total_net_output_bytes", &counters.output_bytes.load(Relaxed)),
            ("rejected_connections", &ClientPort::Redis.refusals()),
            ("evicted_keys", &0),
            ("pubsub_channels", &shared.channels.count(TopicKind::Channel)),
            ("pubsub_patterns", &shared.channels.count(TopicKind::Pattern)),
        ],
    );
    if shared.failover.is_demoted.load(Relaxed) && session.seeks_sentinel != Some(true) {
        section(
            "Replication",
            &[("role", &"slave"), ("master_link_status", &"down"), ("connected_slaves", &0)],
        );
    } else {
        section("Replication", &[("role", &"master"), ("connected_slaves", &0)]);
    }
    if let Some([user, system]) = wants("cpu").then(cpu_seconds).flatten() {
        section("CPU", &[("used_cpu_sys", &system), ("used_cpu_user", &user)]);
    }
    section("Cluster", &[("cluster_enabled", &0)]);
    lines.concat()
}

/// The time that this process has run in user and in system mode, to 10 ms.
fn cpu_seconds() -> Option<[String; 2]> {
    Some(
        os::user_and_system_time()?
            .map(|time| format!("{}.{:02}", time.as_secs(), time.subsec_millis() / 10)),
    )
}
