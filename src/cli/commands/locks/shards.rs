//! `shards`: runs a command once for each shard that this machine owns, or shows the owners.

use std::ffi::OsString;
use std::io;
use std::process::ExitStatus;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::{ArgMatches, Args};
use serde_json::json;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::local::signals::{Signal, Signals};
use crate::options::input::Key;
use crate::os::{self, words::ON_COMMANDS};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, Table, note, printable, visible};
use crate::supervisor::{GuardedCommand, Launch, cannot_start};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units::{parse_duration, parse_positive_duration};
use roundtable_client::{Owner, PoolMember, Serve, Shard, ShardError, ShardResult, Shards as Pool};
use roundtable_ring::MAX_PARTITIONS;

/// Divide work among machines: run a command per shard
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable shards carts --count 12 -- ./worker    on each machine
  roundtable shards carts                           shows owners and failures

Each shard's command runs on one machine at a time, with the shard's number, from 0, in ROUNDTABLE_SHARD, and its \
fencing token in ROUNDTABLE_LOCK_TOKEN. When a shard moves, its command gets SIGTERM, and the new owner's command \
starts after the old one has exited. A command that exits on its own is restarted after a delay; if it keeps failing, \
another machine gets its shard for a while. A command that leaves processes running has failed, and those are \
stopped. Ctrl-C and SIGTERM hand all shards over; a second signal stops their \
commands immediately.{ON_COMMANDS}"))]
pub(crate) struct Shards {
    /// The name of the pool of machines
    #[arg(value_name = "POOL")]
    name: Key,
    /// The number of shards, 1 to 4096; the first machine sets it, by default to 64
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PARTITIONS)))]
    count: Option<u32>,
    /// Change the number of shards; no member of the pool may be running. This moves keys to other shards
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PARTITIONS)))]
    #[arg(conflicts_with_all = ["count", "command"])]
    set_count: Option<u32>,
    /// How long the shards have no owner after this process stops renewing them; 100ms to 1h
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration, default_value = "10s")]
    lease: Duration,
    /// Give up if this process can't join the pool within this time because of an outage; by default, keep trying
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Time between SIGTERM and SIGKILL when a shard moves
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "10s")]
    handover: Duration,
    /// Time between SIGTERM and SIGKILL when a shard is lost; by default a twentieth of the lease
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    grace: Option<Duration>,
    /// Text that the list of owners shows for this process; by default the host name and the process id
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// The command and its arguments
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<OsString>,
}

impl Command for Shards {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        if self.command.is_empty() && self.count.is_some() {
            return Err("`--count` needs a command: roundtable shards POOL --count N -- COMMAND".to_owned());
        }
        Ok(())
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let _telling = session.tell_of_outdated_secret();
        let pool = session.client.shards(&self.name.0);
        if let Some(count) = self.set_count {
            pool.set_count(count).await?;
            let text = || format!("the pool has {} now", counted(count, "shard"));
            return Ok(output.answer(text, || json!({"count": count}))?);
        }
        if self.command.is_empty() { show(&pool, output).await } else { self.serve(&pool, output).await }
    }
}

/// What the commands of all shards share.
#[derive(Debug)]
struct Commands {
    launch: Launch,
    running: TaskTracker,
    /// Cancelled when this process should leave the pool.
    leaving: CancellationToken,
    /// Why it leaves, unless that is a signal.
    failure: OnceLock<Failure>,
}

impl Shards {
    async fn serve(self, pool: &Pool, output: Output) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let commands = Arc::new(Commands {
            launch: Launch {
                words: self.command,
                has_input: false,
                lease: self.lease,
                grace: self.grace,
                output,
            },
            running: TaskTracker::new(),
            leaving: CancellationToken::new(),
            failure: OnceLock::new(),
        });
        let name = self.note.unwrap_or_else(|| {
            format!("{} ({})", crate::local::host_name().unwrap_or_default(), std::process::id())
        });
        let mut member = member(pool, &commands)
            .name(name)
            .lease(self.lease)
            .handover(self.handover)
            .wait(self.wait.unwrap_or(Duration::MAX));
        if let Some(count) = self.count {
            member = member.count(count);
        }
        let mut first = None;
        let second_signal = async {
            first = Some(signals.next().await);
            commands.leaving.cancel();
            signals.again().await;
        };
        let served = tokio::select! {
            served = member => served,
            () = second_signal => Ok(()),
        };
        commands.running.close();
        commands.running.wait().await;
        if let Some(failure) = commands.failure.get() {
            return Err(failure.clone());
        }
        served?;
        if first == Some(Signal::INT) { Err(Failure::new(Code::Interrupted, "")) } else { Ok(()) }
    }
}

fn member(pool: &Pool, commands: &Arc<Commands>) -> Serve {
    let leaving = commands.leaving.clone().cancelled_owned();
    let commands = Arc::clone(commands);
    pool.serve(move |shard| Arc::clone(&commands).run(shard)).without_requests().until(leaving).on_error(
        |shard, error| {
            note(&format!("roundtable: shard {shard}: {}", visible(error.to_string().as_bytes())));
        },
    )
}

impl Commands {
    /// Runs the command in a task that outlives a cancellation: it keeps the lock until it has ended the command.
    async fn run(self: Arc<Self>, shard: Shard) -> ShardResult {
        let cancelled = CancellationToken::new();
        let _cancels = cancelled.drop_guard_ref();
        let lock = shard.lock().ok_or("its lock was lost")?;
        let number = shard.number();
        let closing = shard.closing();
        let this = Arc::clone(&self);
        let cancelled = cancelled.clone();
        let command = async move {
            let mut command = this.launch.start(Some(&lock), &[("ROUNDTABLE_SHARD", &number.to_string())])?;
            command.end_leftovers();
            let ended = cancelled.run_until_cancelled(attend(&mut command, closing)).await;
            let ended = ended.filter(|_| lock.is_held()).unwrap_or(Ok(None));
            // Not even a daemon may work on beside the shard's next owner.
            command.end(None).await.and(ended).map(|status| (status, command.leftovers()))
        };
        let (Some(status), leftovers) = self.running.spawn(command).await?? else { return Ok(()) };
        if let Some(code) = cannot_start(status) {
            // Its share of the shards would have no owner for as long as this process stays.
            let failure = Failure::new(Code::Command(code), "the command cannot be run: left the pool");
            self.failure.get_or_init(|| failure);
            self.leaving.cancel();
            return Err("its command cannot be run".into());
        }
        if let Some(message) = leftovers.filter(|_| status.success() && !self.leaving.is_cancelled()) {
            return Err(message.into());
        }
        // A service manager may send its signal to the commands too.
        if status.success() || (self.leaving.is_cancelled() && !has_failed(status)) {
            return Ok(());
        }
        Err(format!("its command has ended ({status})").into())
    }
}

/// At `closing`, the command gets SIGTERM, and time to save. Returns its status if it has ended by itself, or has failed
/// to save.
async fn attend(
    command: &mut GuardedCommand<'_>,
    closing: impl Future<Output = ()>,
) -> io::Result<Option<ExitStatus>> {
    tokio::select! {
        biased;
        () = closing => Ok(Some(command.end(Some(Duration::MAX)).await?).filter(|it| has_failed(*it))),
        status = command.wait() => status.map(Some),
    }
}

/// Whether a command that got SIGTERM reports an error. A shell reports a signal with a code from 128 to 255.
fn has_failed(status: ExitStatus) -> bool {
    !matches!(os::exit_code(status), 0 | 128..=255)
}

async fn show(pool: &Pool, output: Output) -> Result<(), Failure> {
    let owners = pool.owners().await?;
    let members = pool.members().await?;
    let text = || {
        let mut table = Table::new(&["shard", "token", "owner"]);
        for (shard, owner) in owners.iter().enumerate() {
            let [token, name] = match owner {
                Some(owner) => [owner.token().to_string(), printable(owner.name().as_bytes())],
                None => ["-", "none"].map(str::to_owned),
            };
            table.row([shard.to_string(), token, name]);
        }
        let troubles = members.iter().filter_map(trouble);
        std::iter::once(table.render(output)).chain(troubles).collect::<Vec<_>>().join("\n")
    };
    let one = |(shard, owner): (usize, &Option<Owner>)| {
        let (name, token) = owner.as_ref().map(|owner| (owner.name(), owner.token().0)).unzip();
        json!({"shard": shard, "owner": name, "token": token})
    };
    let member = |PoolMember { name, is_out, failing, error, handovers, failures, waiting, .. }: &_| {
        json!({
            "name": name, "out": is_out, "failing": failing, "error": error,
            "handovers": handovers, "failures": failures, "waiting": waiting,
        })
    };
    let shards: Vec<_> = owners.iter().enumerate().map(one).collect();
    Ok(output.answer(
        text,
        || json!({"shards": shards, "members": members.iter().map(member).collect::<Vec<_>>()}),
    )?)
}

/// A line about a member whose functions keep failing.
fn trouble(member: &PoolMember) -> Option<String> {
    let what = match &member.failing[..] {
        _ if member.is_out => "has stepped out, and tries again later".to_owned(),
        [] => return None,
        [shard] => format!("keeps failing at shard {shard}"),
        shards => format!("keeps failing at the shards {shards:?}"),
    };
    let name = printable(member.name.as_bytes());
    let error = visible(member.error.as_ref()?.as_bytes());
    Some(format!("{name} {what}; last error at {error}"))
}

impl From<ShardError> for Failure {
    fn from(error: ShardError) -> Self {
        match error {
            ShardError::Store(error) => error.into(),
            ShardError::NoPool => Self::new(Code::NotFound, error.to_string()),
            ShardError::OtherCount { .. } | ShardError::InUse => Self::new(Code::Conflict, error.to_string()),
            _ => Self::other(error.to_string()),
        }
    }
}
