//! Which swarm a command means. Pure.
//!
//! 1. An option beats a variable, and that beats the swarm of the command that started this one.
//! 2. A name and a ticket of equal strength must agree.
//! 3. Without any of these, the [current](super::current) swarm counts, or if there is none, the only one that runs.
//! 4. A command next to a plain `up` may be meant for that node, or come from cron. So while another swarm `default` runs,
//!    it fails, unless its secret fits only one, or the user has chosen with `login --use` when that swarm was known already.
//!    The same holds for a name that several swarms have.
//!
//! A swarm whose node is down stays the choice: the command uses a login to the same swarm, or fails.

use super::known::{Known, Swarm, is_id};
use super::saved::Saved;
use crate::output::advice::quoted;
use crate::output::exit::{Code, Failure};
use roundtable_client::connection::{DEFAULT_SWARM, split};
use roundtable_client::report::units::first_few;
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_net::{Ticket, canonical};

/// Where a setting comes from, weakest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    #[default]
    Unset,
    Parent,
    Variable,
    Option,
}

/// What a command says about its swarm.
#[derive(Debug, Clone, Default)]
pub(super) struct Asked {
    /// A name or an id.
    pub(super) swarm: Option<(String, Source)>,
    /// Addresses and tickets.
    pub(super) servers: (Vec<Hidden<String>>, Source),
    pub(super) secret: Option<Secret>,
    /// The swarm of the command that started this one. It has addresses if that command was given some.
    pub(super) parent: Option<Ticket>,
}

/// A swarm, and the way to it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Choice {
    pub(crate) name: String,
    pub(crate) id: Option<SwarmId>,
    /// Its entry in the list, if it has one.
    pub(crate) swarm: Option<Swarm>,
    /// The addresses and tickets that count. Without any, the way is the entry's nodes, or else its login.
    pub(super) servers: (Vec<Hidden<String>>, Source),
    pub(super) secret: Option<Secret>,
    pub(super) login: Option<Ticket>,
    /// The strongest setting that has named it.
    pub(crate) source: Source,
}

impl Choice {
    /// The id of the swarm that the command will reach, as far as that is known before it connects.
    pub(crate) fn reached(&self) -> Option<SwarmId> {
        self.id.or(self.login.as_ref().and_then(|login| login.swarm))
    }
}

/// Chooses the swarm of a command.
pub(super) fn choose(known: &mut Known, asked: Asked) -> Result<Choice, Failure> {
    let Asked { swarm: mut named, mut servers, mut secret, parent } = asked;
    let fits = |text: &str, ticket: &Ticket| ticket.name == text || is_id(text, ticket.swarm);
    let names_other = |parent: &Ticket| named.as_ref().is_some_and(|(text, _)| !fits(text, parent));
    let parent = parent.filter(|parent| servers.1 == Source::Unset && !names_other(parent));
    if let Some(parent) = &parent {
        // A node of that swarm on this machine gives more rights than the parent's ticket.
        let is_here = parent.swarm.and_then(|id| known.with_id(id)).is_some_and(Swarm::is_served);
        secret = secret.or(parent.secret.clone().filter(|_| !is_here));
        if is_here || parent.addresses.is_empty() {
            known.assume(Saved { name: parent.name.clone(), swarm: parent.swarm, ..Saved::default() });
            known.is_inherited = true;
        } else if parent.swarm.is_some() || parent.secret.is_some() {
            servers = (
                parent.addresses.iter().cloned().chain([parent.to_string()]).map(Hidden).collect(),
                Source::Parent,
            );
        } else {
            servers = (parent.addresses.iter().cloned().map(Hidden).collect(), Source::Parent);
        }
    }
    // The parent's name only comes with the parent's swarm.
    named = named.filter(|(_, source)| *source > Source::Parent || parent.is_some());

    let (tickets, addresses) = split(&servers.0)?;
    let addresses: Vec<String> = addresses.iter().filter_map(|address| canonical(address).ok()).collect();
    let is_there = |swarm: &&Swarm| addresses.iter().any(|address| swarm.is_at(address));
    if let Some(other) = tickets.iter().find(|ticket| ticket.name != tickets[0].name) {
        return Err(contradiction(&tickets[0].name, &other.name));
    }
    if let Some((text, source)) = named.clone() {
        let is_elsewhere = tickets.is_empty()
            && !known.called(&text).iter().any(is_there)
            && known.swarms.iter().any(|swarm| is_there(&swarm));
        let other = tickets.iter().find(|ticket| !fits(&text, ticket));
        match other {
            _ if source > servers.1 && (other.is_some() || is_elsewhere) => {
                servers = (Vec::new(), Source::Unset);
            }
            Some(other) if source == servers.1 => return Err(contradiction(&text, &other.name)),
            Some(_) => named = None,
            None => {}
        }
    }
    let source = named.as_ref().map_or_default(|(_, source)| *source).max(servers.1);
    let source = if parent.is_some() { source.max(Source::Parent) } else { source };
    let named = named.as_ref().map(|(text, _)| text.as_str());
    let or_default = named.unwrap_or(DEFAULT_SWARM).to_owned();
    let mut choice = Choice { name: or_default, servers, secret, source, ..Choice::default() };

    if choice.servers.0.is_empty() {
        if let Some(swarm) = known.meant(named, choice.secret.as_ref())? {
            choice.login = swarm.login.clone().filter(|_| !swarm.is_served());
            choice.name = swarm.name.clone();
            choice.id = swarm.id;
            choice.swarm = Some(swarm.clone());
        }
    } else if let Some(ticket) = tickets.first() {
        choice.name.clone_from(&ticket.name);
        choice.id = ticket.swarm;
    } else {
        // Only the node at an address can say what its swarm is. The connection tries the likeliest login there.
        let all = named.map_or_else(|| known.swarms.iter().collect(), |text| known.called(text));
        let is_running_there = |swarm: &&Swarm| is_there(swarm) && !swarm.nodes.is_empty();
        let by_id = all.first().copied().filter(|swarm| named.is_some_and(|text| swarm.name != text));
        if let Some(swarm) = by_id.or(all.iter().copied().find(is_running_there)) {
            choice.name.clone_from(&swarm.name);
            choice.id = by_id.and_then(|swarm| swarm.id);
        }
        let with_login = all.iter().filter(|swarm| swarm.login.is_some());
        let likeliest = with_login.max_by_key(|swarm| (is_there(swarm), known.is_last_login(swarm)));
        // A node of that swarm on this machine gives more rights.
        let is_needed = |swarm: &&&Swarm| choice.secret.is_none() && swarm.nodes.is_empty();
        choice.login = likeliest.filter(is_needed).and_then(|swarm| swarm.login.clone());
    }
    Ok(choice)
}

fn contradiction(one: &str, other: &str) -> Failure {
    let message = format!(
        "no request was sent: --swarm, --server or their variables name two swarms, `{one}` and `{other}`. Leave \
         one out."
    );
    Failure::new(Code::Usage, message)
}

impl Known {
    /// The swarm that this name or id means, or that no name means. `None`: there is no such swarm here.
    pub(crate) fn meant(
        &self,
        named: Option<&str>,
        secret: Option<&Secret>,
    ) -> Result<Option<&Swarm>, Failure> {
        let mut candidates = self.candidates(named);
        if secret.is_some() && candidates.iter().any(|swarm| swarm.has_secret(secret)) {
            candidates.retain(|swarm| swarm.has_secret(secret));
        }
        let first = candidates.first().copied();
        // The swarm that is meant may be the one whose login or service can't be read.
        let is_sure =
            first.is_some_and(|it| !it.nodes.is_empty() && (named.is_some() || it.name == DEFAULT_SWARM));
        if let Some(damage) = self.damage.clone().filter(|_| !is_sure) {
            return Err(damage);
        }
        // If all have one name and are out of reach, the command fails alike with each.
        let is_down = |it: &&Swarm| {
            it.nodes.is_empty() && it.login.is_none() && Some(&it.name) == first.map(|it| &it.name)
        };
        if candidates.len() < 2 || candidates.iter().all(is_down) {
            Ok(first)
        } else {
            Err(self.ambiguity(&candidates))
        }
    }

    /// The swarms that a command may mean by this name or id, or by none.
    fn candidates(&self, named: Option<&str>) -> Vec<&Swarm> {
        let name = named.or(self.saved.as_ref().map(|saved| saved.name.as_str()));
        let mut fitting = name.map_or_else(|| self.swarms.iter().collect(), |text| self.called(text));
        fitting.retain(|it| named.is_some() || !it.needs_name() || self.current() == Some(*it));
        if let Some(current) = self.current().filter(|current| fitting.contains(current)) {
            let is_rival =
                |it: &&Swarm| it.name == named.unwrap_or(DEFAULT_SWARM) && it.has_member() && *it != current;
            return [current]
                .into_iter()
                .chain(self.swarms.iter().filter(is_rival).filter(|it| !self.is_chosen_over(it)))
                .collect();
        }
        let tiers: [&dyn Fn(&Swarm) -> bool; 4] = [
            &|it| it.has_member() || (name.is_some() && self.is_established(it)),
            &|it| !it.nodes.is_empty(),
            &|it| self.is_established(it) || (name.is_some() && it.login.is_some()),
            &|it| it.service.is_some() || name.is_some(),
        ];
        let mut tiers =
            tiers.iter().map(|is_in| fitting.iter().copied().filter(|it| is_in(it)).collect::<Vec<_>>());
        tiers.find(|swarms| !swarms.is_empty()).unwrap_or_default()
    }

    /// The failure of a command that may mean any of these swarms.
    fn ambiguity(&self, swarms: &[&Swarm]) -> Failure {
        let line = |swarm: &&Swarm| {
            let current = if self.current() == Some(*swarm) { "is the current swarm, and " } else { "" };
            let state = match (swarm.nodes.is_empty(), &swarm.login) {
                (false, _) => "runs here",
                (true, Some(_)) => "has a login",
                (true, None) => "doesn't run here",
            };
            format!("  --swarm {}: {} {current}{state}", quoted(&self.option_for(swarm)), swarm.described())
        };
        let message = format!(
            "no request was sent: this command may mean several swarms. Name one with --swarm, or with the variable \
             ROUNDTABLE_SWARM:\n{}\nTo choose one for all commands, run `roundtable login --use SWARM`. For a test, use \
             `roundtable sandbox`.",
            first_few(swarms.iter().map(line)).join("\n")
        );
        let runs = swarms.iter().any(|swarm| !swarm.nodes.is_empty());
        Failure::new(if runs { Code::Usage } else { Code::Unreachable }, message)
    }

    fn is_last_login(&self, swarm: &Swarm) -> bool {
        swarm.login.is_some() && swarm.login == self.last_login
    }
}
