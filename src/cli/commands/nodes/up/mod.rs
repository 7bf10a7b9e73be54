//! `up`: runs a node until it is told to end, and prints its events.
//!
//! Ctrl-C (or SIGTERM, SIGHUP) stops the node, which keeps its data: other nodes take over what it leads. A node in
//! memory leaves instead: it moves its data to other nodes, and a second Ctrl-C ends the process at once.
//!
//! This file has the options. `facts` looks at the machine, `plan` decides, and `start` and `serve` carry that out.

mod as_service;
pub(crate) mod background;
pub(crate) mod events;
mod facts;
mod for_install;
pub(crate) mod help;
pub(crate) mod line;
pub(crate) mod nearby;
mod notify;
pub(crate) mod plan;
pub(crate) mod quorum;
mod restore;
mod screen;
mod serve;
mod settings;
mod start;
mod storage;
mod swarm;

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};

use crate::commands::Command;
use crate::commands::admin::policy::parse_count;
use crate::connect::Target;
use crate::local::{parse_name, state};
use crate::options::cache::PortCache;
use crate::options::http::Http;
use crate::options::redis::Redis;
use crate::options::tls::Tls;
use crate::os::words::STATE_DIRECTORY;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::MIN_JOB_MEMORY;
use roundtable_client::report::units::{parse_bytes, parse_duration};
use roundtable_core::hidden::Hidden;
use roundtable_core::os::HAS_SERVICE_AND_OFFERS;
use roundtable_net::{AddressError, canonical};
use roundtable_node::MIN_MEMORY_LIMIT;
use roundtable_ring::{DomainName, ReplicaCount, ZoneError};
use roundtable_wire::Labels;

const AS_SERVICE: &str = if HAS_SERVICE_AND_OFFERS {
    " `roundtable service install` takes the same options, and starts the node at each boot. While that service runs, \
     a node started with `up` holds no data unless you give --weight or --data-dir."
} else {
    ""
};

/// Run a node
#[derive(Debug, Args)]
#[command(mut_args = help::headed, after_help = format!("\
Who can join depends on where the node listens:
  roundtable up                          this user's processes on this machine
  roundtable up --lan                    machines with the secret
  roundtable up --join 4-violin-harbor   the same, with a code from `invite`
  roundtable up --lan --open             everyone who reaches it. No secret!

The node keeps its data in its own directory under {STATE_DIRECTORY}. Ctrl-C stops the node. The next `up` continues \
with that data, in the same swarm and on the same addresses and ports, with the same weight and zone. To remove a node \
permanently, use `roundtable leave`.{AS_SERVICE}

With --in-memory, Ctrl-C moves the node's data to other nodes, then stops it; a second Ctrl-C stops it immediately \
    (exit code 130).

For a test or a restore drill, use `roundtable sandbox`, which gives a command a temporary swarm."))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag that people type")]
pub(crate) struct Up {
    // First: clap takes the values of the other fields out of the matches.
    #[command(flatten)]
    given: line::Given,
    /// Join a swarm with a code from `roundtable invite`, a ticket (@FILE, or - for standard input) or a node's address
    /// (192.168.1.7:7400); repeatable
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_JOIN",
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub(crate) join: Vec<Hidden<String>>,
    /// With --lan or --join: create a swarm only when N new nodes have found each other. Choose more than half of your
    /// nodes, so that they create only one swarm. The default is 2 if you give the node a secret, and otherwise 1.
    /// Give 1 to create a swarm even if one of this name runs nearby with another secret
    #[arg(long, value_name = "N", env = "ROUNDTABLE_EXPECT", hide_env_values = true)]
    expect: Option<NonZeroUsize>,
    /// The node's name, which commands show and accept; by default the host name
    #[arg(long, value_name = "NAME", env = "ROUNDTABLE_NAME", hide_env_values = true, value_parser = parse_name)]
    name: Option<String>,
    /// Listen on all interfaces, and let other nodes find this one by multicast DNS
    #[arg(long, env = "ROUNDTABLE_LAN", hide_env_values = true)]
    lan: bool,
    /// Use no secret: anyone who can reach this machine may join, read and write
    #[arg(long, env = "ROUNDTABLE_OPEN", hide_env_values = true)]
    open: bool,
    /// Do not look for nodes by multicast DNS
    #[arg(long, env = "ROUNDTABLE_NO_MDNS", hide_env_values = true)]
    no_mdns: bool,
    /// Listen on this address only (repeatable), for example 10.0.0.5:7400; the node waits until the machine has the
    /// address. It turns multicast DNS off, so other nodes need --join
    #[arg(
        long,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_LISTEN",
        hide_env_values = true,
        value_delimiter = ','
    )]
    listen: Vec<String>,
    /// Tell other nodes and clients to connect to this address, such as a forwarded port or a host name; repeatable
    #[arg(long, value_name = "ADDRESS", env = "ROUNDTABLE_ANNOUNCE", hide_env_values = true, value_delimiter = ',', value_parser = parse_announced)]
    announce: Vec<String>,
    /// Listen on this port; by default the port that the node used last time, or the first free port from 7400
    #[arg(long, value_name = "PORT", env = "ROUNDTABLE_PORT", hide_env_values = true)]
    port: Option<u16>,
    /// Keep the data in this directory instead of under the user's state directory
    #[arg(long, value_name = "DIR", env = "ROUNDTABLE_DATA_DIR", hide_env_values = true)]
    pub(crate) data_dir: Option<PathBuf>,
    /// Keep nothing on disk, as for a cache: data is lost when the last node stops. To join a swarm that has a data
    /// directory on this account, also give --weight or --join
    #[arg(long, env = "ROUNDTABLE_IN_MEMORY", hide_env_values = true)]
    pub(crate) in_memory: bool,
    /// Start without the data of earlier nodes: their directories are renamed, not deleted
    #[arg(long)]
    pub(crate) new: bool,
    /// Run the node in the background, and return once it is in a swarm; stop it with `roundtable stop`
    #[arg(long)]
    background: bool,
    /// Number of partitions if this node creates the swarm; the default, 32, suits up to 16 nodes. `roundtable grow`
    /// doubles the number later
    #[arg(long, value_name = "N", env = "ROUNDTABLE_PARTITIONS", hide_env_values = true)]
    partitions: Option<NonZeroU32>,
    /// Number of replicas if this node creates the swarm: 3, or 5 to survive two failures. `roundtable replicas`
    /// changes the number later
    #[arg(long, value_name = "N", env = "ROUNDTABLE_REPLICAS", hide_env_values = true, value_parser = parse_count)]
    replicas: Option<ReplicaCount>,
    /// Rebuild a crashed node's replicas on other nodes after this time; by default 30s
    #[arg(long, value_name = "TIME", env = "ROUNDTABLE_REPLACE_AFTER", hide_env_values = true, value_parser = parse_duration)]
    replace_after: Option<Duration>,
    /// Pause the keys' times to live while the whole swarm is off, and between a backup and its --restore. Set this on
    /// all nodes if their clocks may be wrong at boot
    #[arg(long, env = "ROUNDTABLE_IGNORE_TIME_OFF", hide_env_values = true)]
    ignore_time_off: bool,
    /// Space for datasets on this node, for example 20GiB; by default 16GiB
    #[arg(long, value_name = "SIZE", env = "ROUNDTABLE_DATA_LIMIT", hide_env_values = true, value_parser = parse_bytes)]
    data_limit: Option<u64>,
    /// Memory for the data of this node, for example 2GiB. At this limit, the node refuses writes that need more. The
    /// default is a fifth of the machine's memory, or up to two fifths of a container in which the node is alone
    #[arg(long, value_name = "SIZE", env = "ROUNDTABLE_MEMORY_LIMIT", hide_env_values = true, value_parser = parse_memory_limit)]
    memory_limit: Option<u64>,
    /// Memory for jobs and sorts on this node, at least 128MiB; by default a twentieth of the memory of the machine or
    /// container, at most 1GiB
    #[arg(long, value_name = "SIZE", env = "ROUNDTABLE_JOB_MEMORY", hide_env_values = true, value_parser = parse_job_memory)]
    job_memory: Option<u64>,
    /// This node's share of the data, relative to other nodes; by default it depends on the memory limit. With 0, the
    /// node holds no data. With --in-memory, the default is 0 if at least half of the members with data have disks
    #[arg(long, value_name = "N", env = "ROUNDTABLE_WEIGHT", hide_env_values = true)]
    weight: Option<u32>,
    /// The rack or availability zone of this machine: if every node has a zone, a partition's replicas go to different
    /// zones. An empty name removes the node's zone
    #[arg(long, value_name = "NAME", env = "ROUNDTABLE_ZONE", hide_env_values = true, value_parser = parse_zone)]
    zone: Option<String>,
    /// A label by which `roundtable members` finds this node, such as role=web; repeatable, up to 512 bytes in total
    #[arg(long, value_name = "NAME=VALUE", env = "ROUNDTABLE_LABEL", hide_env_values = true, value_parser = Labels::of_user)]
    label: Vec<Labels>,
    /// Be a member of this pool of shards, and answer each request with its body. For `benches/peers`
    #[arg(long, env = "ROUNDTABLE_ECHO", hide = true)]
    echo: Option<String>,
    /// Where a container has its volume. For the image, which gives --data-dir if something is mounted there
    #[arg(long, env = "ROUNDTABLE_VOLUME", hide = true)]
    volume: Option<PathBuf>,
    #[command(flatten)]
    backup: restore::FromBackup,
    #[command(flatten)]
    offers: super::offer::OfferOptions,
    #[command(flatten)]
    redis: Redis,
    #[command(flatten)]
    http: Http,
    #[command(flatten)]
    tls: Tls,
    #[command(flatten)]
    cache: PortCache,
}

fn parse_announced(text: &str) -> Result<String, AddressError> {
    canonical(text).map(|_| text.to_owned())
}

pub(super) fn parse_memory_limit(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text).map_err(|error| error.to_string())?;
    if bytes < MIN_MEMORY_LIMIT {
        return Err(format!("a node needs at least {} MiB", MIN_MEMORY_LIMIT >> 20));
    }
    Ok(bytes)
}

fn parse_zone(text: &str) -> Result<String, ZoneError> {
    if !text.is_empty() {
        DomainName::try_from(text.to_owned())?;
    }
    Ok(text.to_owned())
}

fn parse_job_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text).map_err(|error| error.to_string())?;
    if bytes < MIN_JOB_MEMORY {
        return Err(format!("jobs need at least {} MiB", MIN_JOB_MEMORY >> 20));
    }
    Ok(bytes)
}

impl Command for Up {
    fn check(&self, matches: &ArgMatches) -> Result<(), String> {
        Labels::new(self.label.iter().flat_map(Labels::iter)).map_err(|error| error.to_string())?;
        // Exported, `--server` is for other commands. Typed here, it would create a second swarm.
        if matches.value_source("server") == Some(ValueSource::CommandLine) {
            return Err("--server is for clients. To join the swarm of a node, give --join.".to_owned());
        }
        // A service or an image has --lan and a port by default, and its user may narrow that.
        let is_typed = |option| matches.value_source(option) == Some(ValueSource::CommandLine);
        if is_typed("lan") && is_typed("listen") {
            return Err("--lan listens everywhere, --listen on one address. Give one of them.".to_owned());
        }
        // An image or a service may set it for all its nodes: a directory is the exception then.
        if matches.value_source("in_memory") == Some(ValueSource::CommandLine) && self.data_dir.is_some() {
            return Err("--in-memory keeps nothing in a --data-dir. Give one of them.".to_owned());
        }
        if self.new && (self.in_memory || self.data_dir.is_some()) {
            return Err(
                "--new sets aside what a plain `up` continues with. Leave --data-dir and --in-memory out."
                    .to_owned(),
            );
        }
        let has_multicast = self.lan && self.listen.is_empty() && !self.no_mdns;
        if self.expect.is_some_and(|nodes| nodes.get() > 1) && self.join.is_empty() && !has_multicast {
            return Err("--expect above 1 needs --join, with addresses or a name at which the nodes meet, or --lan with multicast".to_owned());
        }
        if let Some(volume) = self
            .volume
            .as_deref()
            .filter(|_| self.data_dir.is_none() && !self.in_memory && self.weight != Some(0))
        {
            return Err(format!(
                "not started: nothing is mounted at {0}, so a restart of the container would lose the node's data. Give \
                 `docker run` a volume, as with `-v roundtable:{0}`. For a cache or a trial, give `up` --in-memory.",
                volume.display()
            ));
        }
        if is_typed("port") && !self.listen.is_empty() {
            return Err("--listen already has the port. Leave --port out.".to_owned());
        }
        Ok(())
    }

    async fn run(mut self, target: &Target, output: Output) -> Result<(), Failure> {
        // Only a node without data gets here if its container has no volume.
        self.in_memory |= self.volume.is_some() && self.data_dir.is_none();
        let meant = self.choose_swarm(target)?;
        let target = &Target { swarm: meant.swarm.name.clone(), ..target.clone() };
        self.check_owner()?;
        if self.background {
            return background::start(&self, meant, target, output).await;
        }
        let ended = Box::pin(start::run_node(&self, meant, target, output)).await;
        notify::status(ended.as_ref().map_or_else(|failure| &*failure.message, |()| "stopped"));
        ended
    }
}

impl Up {
    /// Refuses the data of another user.
    pub(crate) fn check_owner(&self) -> Result<(), Failure> {
        if self.in_memory && self.data_dir.is_none() {
            return Ok(());
        }
        state::check_owner(self.data_dir.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn contradictions_are_usage_errors_that_say_what_to_do() {
        for (line, hint) in [
            ("--lan --listen /ip4/1.2.3.4/tcp/1", "Give one of them"),
            ("--listen /ip4/1.2.3.4/tcp/1 --port 1", "Leave --port out"),
            ("--in-memory --data-dir /d", "Give one of them"),
            ("--new --in-memory", "Leave --data-dir and --in-memory out"),
            ("--expect 3", "needs --join"),
            ("--expect 3 --lan --no-mdns", "with multicast"),
            ("--volume /data", "`-v roundtable:/data`"),
            ("--announce 0.0.0.0:7400", "cannot be dialled"),
            ("--replicas 4", "3 or 5"),
            ("--zone a,b", "letters, digits"),
            ("--label web", "NAME=VALUE"),
            ("--label a=1 --label a=2", "two values"),
            ("--job-memory 64MiB", "128 MiB"),
            ("--server 10.0.0.5:7400", "--join"),
        ] {
            let error = parsed::<Up>(line).expect_err(line);
            assert!(error.contains(hint), "{line}: {error}");
        }
    }

    #[test]
    fn a_swarm_of_one_needs_no_multicast_and_a_node_without_data_no_volume() {
        for line in [
            "--expect 1",
            "--volume /data --weight 0",
            "--volume /data --in-memory",
            "--volume /data --data-dir /d",
        ] {
            parsed::<Up>(line).expect(line);
        }
    }
}
