//! `service install`: creates or amends the record, derives the unit from it, and starts the node.
//!
//! It does once what must not happen at each boot: it redeems a code, sets old data aside, and chooses the directory. An
//! amendment never changes the node's swarm without `--new`, and is undone if the node doesn't start with it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;

use super::{NodeService, options, problems};
use crate::commands::nodes::up::Up;
use crate::commands::nodes::up::plan::{Facts, StartPlan, Starter};
use crate::connect::code::has_code;
use crate::connect::current::Arrival;
use crate::connect::known::Swarm;
use crate::connect::{Target, secret};
use crate::local::link_file;
use crate::local::settings::{Protocol, SavedSettings};
use crate::local::state::{self, write_private};
use crate::options::given::given;
use crate::output::advice::followed_by;
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use crate::systemd::{BINARY_FILE, End, Record, SECRET_FILE, TICKET_PREFIX, unit};
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_client::report::view::plain_address;
use roundtable_core::hidden::Hidden;
use roundtable_core::private;
use roundtable_net::Ticket;
use roundtable_net::rendezvous::swarms_here;
use roundtable_node::Reach;
use roundtable_node::internal::DataDirInfo;

const COPIED: &str =
    "it runs a copy of this program, which `cargo clean` leaves alone. Install again after a new build.\n";

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Args)]
pub(super) struct Install {
    #[command(flatten)]
    pub(super) up: Up,
    /// Remove one of the service's options, such as `redis`; repeatable
    #[arg(long, value_name = "OPTION", value_delimiter = ',', allow_hyphen_values = true, value_parser = parse_option)]
    unset: Vec<String>,
}

fn parse_option(text: &str) -> Result<String, &'static str> {
    let name = text.trim_start_matches('-');
    let is_known = Up::definition().get_arguments().any(|option| option.get_long() == Some(name));
    is_known.then(|| name.to_owned()).ok_or("give the name of an option of `up`, without a value")
}

fn refusal(why: impl std::fmt::Display) -> Failure {
    Failure::other(format!("not installed: {why}"))
}

/// The node that the service is to run.
struct Plan {
    up: Up,
    target: Target,
    /// So far it has only the options of offered commands that stay. This shell may not find those commands.
    record: Record,
    /// The service has no node to continue: it is new, or is to forget its swarm.
    begins: bool,
    /// With `--new`.
    is_new: bool,
}

impl Install {
    pub(super) async fn run(
        self,
        service: &NodeService,
        target: &Target,
        output: Output,
    ) -> Result<(), Failure> {
        target.known().pin();
        let old = service.record()?;
        let plan = self.plan(old.as_ref(), target)?;
        let old_text = old.as_ref().map(|_| fs::read_to_string(&service.unit)).transpose()?;
        let begins = plan.begins;
        let own_binary = std::env::current_exe()?;
        // Cargo marks the directories that `cargo clean` removes.
        let is_copied = own_binary.ancestors().any(|directory| directory.join("CACHEDIR.TAG").exists());
        let binary = if is_copied { service.directory.join(BINARY_FILE) } else { own_binary.clone() };
        let text = |record: &Record| {
            unit::text(&binary, record, &service.directory, service.manager.is_of_machine).map_err(refusal)
        };
        // Find what a unit can't hold before a code is used up.
        text(&Record { options: words_as_asked(&plan.up)?, ..Record::default() })?;
        plan.up.check_owner()?;
        let at = |error| refusal(format!("{}: {error}", service.directory.display()));
        private::make_directory(&service.directory).map_err(at)?;
        let is_replaced = is_copied && fs::read(&binary).ok() != Some(fs::read(&own_binary)?);
        if is_replaced {
            copy_binary(&own_binary, &binary).map_err(at)?;
        }
        if begins && old.is_some() {
            note("stopping the service, which is to begin as a new node");
            service.control("stop").map_err(refusal)?;
        }
        let record =
            Record { unit: Some(service.unit.clone()), ..plan.settle(&service.directory, output).await? };
        let text = text(&record)?;
        if !begins && (is_replaced || old_text.as_ref() != Some(&text) || record.swarm.is_none()) {
            service.control("stop").map_err(refusal)?;
        }
        // The node would say this only in its log. But its own address answers only once it runs.
        let joins_itself = problems::joins_this_machine(&record).await;
        let looks_now = record.swarm.is_none() && !joins_itself;
        let obstacle = if looks_now { problems::of_search(&record, target).await } else { None };
        if let Some(problem) = &obstacle {
            note(&problem.to_string());
        }
        let is_ready = match service.start_as(&record, &text).await {
            Ok(is_ready) => is_ready,
            Err(why) => return Err(undo(service, &why, old.zip(old_text).filter(|_| !begins)).await),
        };
        let known = target.known();
        let is_ours = |swarm: &&Swarm| swarm.service.as_ref().is_some_and(|it| it.unit == record.unit);
        let ours = known.swarms.iter().find(is_ours);
        if let Some(ours) = ours {
            if begins && let Some(news) = known.note_arrival(ours, Arrival::Request) {
                note(&news);
            }
            target.adopt_swarm(ours, &target.known());
        }
        let serves = addresses(&record, ours, &service.directory);
        for word in old.iter().flat_map(|old| &old.options).filter(|word| !record.options.contains(word)) {
            note(&format!("the service no longer has {word}"));
        }
        let problems = if is_ready {
            problems::in_swarm(&record, problems::SETTLING).await.problems
        } else if joins_itself {
            Vec::from_iter(problems::of_search(&record, target).await)
        } else {
            Vec::from_iter(obstacle)
        };
        let standing: String = problems.iter().map(|it| "\nproblem: ".to_owned() + &it.to_string()).collect();
        let copied = if is_copied { COPIED } else { "" };
        let whose = if service.manager.is_of_machine {
            ". Commands of root find it, and other users need `roundtable login`."
        } else {
            ""
        };
        let unit = &service.unit;
        let log = &service.log();
        let state = super::state(is_ready);
        Ok(output.answer(
            || {
                format!(
                    "wrote {}\n{copied}{state}, and starts at boot{whose}\nits log: {log}\n`{}` undoes this{serves}{standing}",
                    unit.display(),
                    record.command("remove")
                )
            },
            || EventJson::Installed { unit, text: &text, log, ready: is_ready, problems: serde_json::json!(problems) }.json(),
        )?)
    }

    /// Combines the typed options with the saved ones, and changes nothing.
    fn plan(self, old: Option<&Record>, target: &Target) -> Result<Plan, Failure> {
        let Self { up: typed, unset } = self;
        let facts = Facts { join: given(&typed.join)?, secret: secret(target)?, ..Facts::default() };
        let asked = StartPlan::as_asked(&typed, &facts)?;
        let begins = old.is_none_or(|old| {
            typed.new || (!asked.join.is_empty() && (old.swarm.is_none() || old.end == Some(End::Left)))
        });
        let old = old.cloned().unwrap_or_default();
        let is_ticket = |Hidden(text): &Hidden<String>| Ticket::looks_like(text);
        let brings_ticket = has_code(&asked.join) || asked.join.iter().any(is_ticket);
        let brings_secret = facts.secret.is_some();

        let mut line = words_as_asked(&typed)?;
        // The user may have given an id, or nothing. A service that is in its swarm needs no new word for it.
        line.retain(|word| options::name(word) != "swarm");
        if target.swarm != DEFAULT_SWARM && begins {
            line.push(format!("--swarm={}", target.swarm));
        }
        let mut names: Vec<&str> = line.iter().map(|word| options::name(word)).collect();
        names.extend((brings_secret || brings_ticket).then_some("secret-file"));
        let unset: Vec<&str> = unset.iter().map(String::as_str).collect();
        let usage = |why| Failure::new(Code::Usage, format!("not installed: {why}"));
        let mut kept = options::kept(&old.options, &names, &unset).map_err(usage)?;
        let has_default_directory =
            old.directory.as_deref().and_then(Path::parent) == state::directory().as_deref();
        kept.retain(|word| match options::name(word) {
            // A ticket has the secret, so new addresses don't replace it.
            "join" if word.starts_with("--join=@") => !typed.new && !brings_ticket,
            "join" => !typed.new && asked.join.is_empty(),
            "data-dir" => !(begins && has_default_directory),
            _ => true,
        });
        // Without its --join, the node would listen only on loopback.
        let mut all = kept.iter().chain(&line).map(|word| options::name(word));
        if typed.new && old.reach == Reach::Lan && !all.any(|name| name == "lan" || name == "listen") {
            kept.push("--lan".to_owned());
        }
        let mut record = if begins { Record::default() } else { old.clone() };
        record.options = kept.extract_if(.., |word| options::name(word) == "program").collect();
        record.surroundings = if names.contains(&"program") {
            let path = std::env::var_os("PATH").unwrap_or_default();
            unit::surroundings(&std::env::current_dir()?, &path).map_err(refusal)?
        } else if record.options.is_empty() {
            String::new()
        } else {
            old.surroundings.clone()
        };
        let join = asked.join.iter().map(|Hidden(text)| format!("--join={text}"));
        let (up, mut merged) = Up::of_line(kept.into_iter().chain(line).chain(join)).map_err(usage)?;
        merged.secret_file = merged.secret_file.or(target.secret_file.clone());
        let mut plan = Plan { up, target: merged, record, begins, is_new: typed.new };
        if begins {
            plan.check_beginning(&old)?;
        } else {
            plan.check_amendment(&asked)?;
        }
        Ok(plan)
    }
}

impl Plan {
    fn check_beginning(&self, old: &Record) -> Result<(), Failure> {
        let running = swarms_here(old.option("runtime-dir").map(Path::new), &old.name);
        if old.end.is_none() && old.swarm.is_some_and(|swarm| running.contains(&swarm)) {
            return Err(refusal(
                "the service runs in its swarm. To change its options, leave --new out. To begin with nothing, \
                 first run `roundtable leave` or `roundtable stop`.",
            ));
        }
        match &self.up.data_dir {
            Some(path) if self.is_new && DataDirInfo::read(path).is_ok_and(|node| node.swarm.is_some()) => {
                Err(refusal(format!(
                    "{} has data. Move that directory away, or add `--unset data-dir`.",
                    path.display()
                )))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the service goes on as the same node, in the same swarm.
    fn check_amendment(&mut self, asked: &StartPlan) -> Result<(), Failure> {
        let record = &mut self.record;
        let directory = &self.up.data_dir;
        let moves = record.directory != *directory || (directory.is_none() && !self.up.in_memory);
        if let Some(why) = record.obstacle().filter(|_| !moves || record.end.is_some()) {
            return Err(refusal(why));
        }
        record.directory.clone_from(directory);
        let Some(swarm) = record.swarm else { return Ok(()) };
        if moves && record.swarm_on_disk() != Some(swarm) {
            return Err(refusal(
                "the node would be without its data. To move the data, run `roundtable stop`, move the directory, \
                 and give --data-dir. To begin with nothing, run `roundtable service remove` first.",
            ));
        }
        if has_code(&asked.join) || asked.leads_away_from(record) {
            return Err(refusal(format!(
                "the service is in the swarm {swarm} already. For another swarm, run `roundtable leave` or \
                 `roundtable stop`, then add --new."
            )));
        }
        Ok(())
    }

    /// Redeems a code, chooses the directory, and completes the record. Tickets and the secret go into private files in
    /// `directory`, because all users can read a unit.
    async fn settle(self, directory: &Path, output: Output) -> Result<Record, Failure> {
        let Self { up, target, mut record, begins, is_new } = self;
        if begins {
            up.check_for_service(&target).await?;
        }
        let starter = Starter::Install { is_new, has_swarm: record.swarm.is_some() };
        let start = up.plan_for_service(starter, &target, output).await?;
        if record.swarm.is_none() {
            record.is_new |= is_new;
            record.directory = up.reserve_directory(&start, &target)?;
            start.swarm_name().clone_into(&mut record.name);
            record.learn_from_directory();
        }
        let saved = |name: &str, text: &Hidden<String>| {
            let path = directory.join(name);
            write_private(&path, text).map_err(|error| refusal(format!("{}: {error}", path.display())))?;
            Ok::<PathBuf, Failure>(path)
        };
        record.options.extend(words(&up, &start, record.directory.as_deref())?);
        for (number, text) in (1..).zip(&start.join) {
            record.options.push(if Ticket::looks_like(&text.0) {
                format!("--join=@{}", saved(&format!("{TICKET_PREFIX}{number}"), text)?.display())
            } else {
                format!("--join={}", text.0)
            });
        }
        if let Some(secret) = secret(&target)? {
            let path = saved(SECRET_FILE, &Hidden(secret.to_text()))?;
            record.options.push(format!("--secret-file={}", path.display()));
        }
        // The same options give the same unit, which needs no restart.
        record.options.sort_by(|one, other| options::name(one).cmp(options::name(other)));
        Ok(record)
    }
}

/// A line for each kind of address that the service's node answers at. `directory` is that of the service.
fn addresses(record: &Record, swarm: Option<&Swarm>, directory: &Path) -> String {
    let settings = SavedSettings::read(record.directory.as_deref().unwrap_or(directory));
    let nodes = swarm.iter().flat_map(|swarm| &swarm.nodes);
    let own = |address: &&String| settings.port.is_none_or(|port| address.ends_with(&format!("/tcp/{port}")));
    let own: Vec<String> =
        nodes.flat_map(|node| &node.addresses).filter(own).map(|it| plain_address(it)).collect();
    let of_nodes = (!own.is_empty()).then(|| format!("\nthe node listens on {}", own.join(", ")));
    let link = directory.join(link_file::OF_SERVICE);
    let has_link = record.option("http-token-file").is_none() && link.exists();
    let of_clients = settings.serves.iter().map(|(protocol, address)| match protocol {
        Protocol::Redis => format!("\nRedis clients connect to {address}"),
        Protocol::Http if has_link => {
            format!("\nHTTP clients connect to {address}; the link with the token is in {}", link.display())
        }
        Protocol::Http => format!("\nHTTP clients connect to {address}"),
    });
    of_nodes.into_iter().chain(of_clients).collect()
}

/// The failure of a node that did not start. Goes back to the `old` record and unit first.
async fn undo(service: &NodeService, why: &str, old: Option<(Record, String)>) -> Failure {
    let log = service.log();
    if let Some((record, text)) = old
        && service.control("stop").is_ok()
        && service.start_as(&record, &text).await.is_ok()
    {
        let advice = format!("The service runs with its old options again. For the cause, see `{log}`.");
        return refusal(followed_by(why, &advice));
    }
    let advice = format!("See `{log}`, then install or remove the service.");
    Failure::other(followed_by(&format!("the service's node doesn't run: {why}"), &advice)).partly()
}

/// The options as text, before any code is redeemed.
fn words_as_asked(up: &Up) -> Result<Vec<String>, Failure> {
    words(up, &StartPlan::as_asked(up, &Facts::default())?, up.data_dir.as_deref())
}

/// The options of a node as text.
fn words(up: &Up, plan: &StartPlan, data_dir: Option<&Path>) -> Result<Vec<String>, Failure> {
    let words =
        up.line(plan, data_dir).map_err(refusal)?.into_iter().skip(1).map(std::ffi::OsString::into_string);
    words
        .collect::<Result<_, _>>()
        .map_err(|word| refusal(format!("a unit holds only UTF-8: {}", word.display())))
}

/// Replaces the service's copy of the binary, which may be running.
fn copy_binary(from: &Path, to: &Path) -> io::Result<()> {
    state::replace(to, |new| fs::hard_link(from, new).or_else(|_| fs::copy(from, new).map(drop)))
}
