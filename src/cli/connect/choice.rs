//! Which swarm a command means. Pure.
//!
//! 1. An option beats a variable, and that beats the swarm of the command that started this one.
//! 2. A name and a ticket of equal strength must agree.
//! 3. Without any of these, the saved choice counts, else the swarm `default`, else the only one.
//! 4. While a plain node runs, it stands in for a login that the user has not chosen with `login --use`. In the Unix
//!    session that has started it, it also stands in for such a service, unless that is called `default`.
//!
//! A swarm whose node is down stays the choice: the command uses a login to the same swarm, or fails.

use super::known::{Known, Swarm, is_id};
use super::saved::Saved;
use crate::output::exit::{Code, Failure};
use roundtable_client::connection::{DEFAULT_SWARM, split};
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
    /// What to tell a user who may have meant another swarm.
    pub(crate) note: Option<String>,
}

/// Why a swarm is meant, weakest first. This version saves a choice as soon as it meets two swarms, so the claims that
/// depend on running nodes decide only among the nodes of older versions and of Rust applications.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// It has another name, and only nodes without data.
    None,
    /// It has another name, or only a login that is not the last one.
    Known,
    Stopped,
    /// A node runs that has no data, or no swarm yet.
    Transient,
    LastLogin,
    /// No node runs, but one has its data here. That of a quick start gives way to the nodes of applications.
    Data,
    ChosenLogin,
    Runs,
    RunsJoined,
    Service,
    Saved,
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
            known.assume(Saved { name: parent.name.clone(), swarm: parent.swarm, is_fixed: true });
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
    let source = named.as_ref().map(|(_, source)| *source).unwrap_or_default().max(servers.1);
    let source = if parent.is_some() { source.max(Source::Parent) } else { source };
    let named = named.as_ref().map(|(text, _)| text.as_str());
    let or_default = named.unwrap_or(DEFAULT_SWARM).to_owned();
    let mut choice = Choice { name: or_default, servers, secret, source, ..Choice::default() };

    if choice.servers.0.is_empty() {
        if let Some(mut swarm) = known.meant(named, choice.secret.as_ref())? {
            if named.is_none_or(|name| name == DEFAULT_SWARM) {
                (swarm, choice.note) = known.beside_plain_node(swarm);
            }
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
    /// The swarm of commands that name none.
    pub(crate) fn current(&self) -> Option<&Swarm> {
        self.meant(None, None).ok().flatten()
    }

    /// The current swarm, or that of a plain node which stands in for it.
    pub(crate) fn in_use(&self) -> Option<&Swarm> {
        self.current().map(|current| self.beside_plain_node(current).0)
    }

    /// The swarm that a command for the `current` one uses, and what to say of that. A command beside a plain `up` may well
    /// be meant for that node, so it never goes to a login or a service without a word.
    fn beside_plain_node<'a>(&'a self, current: &'a Swarm) -> (&'a Swarm, Option<String>) {
        let is_plain = |it: &&Swarm| it.name == DEFAULT_SWARM && it.has_lasting_node() && *it != current;
        let plain = self.swarms.iter().filter(is_plain).min_by_key(|it| !it.is_of_this_session);
        let Some(plain) = plain else { return (current, None) };
        let (used, other, whose) = match (current.is_reached_by_login(), self.is_fixed()) {
            // The crash of a node here must not send its commands to another swarm.
            (true, false) if current.is_elsewhere() => {
                (plain, current, "your node on this machine, not your login to")
            }
            _ if plain.live_service().is_some() => return (current, None),
            (true, _) => (current, plain, "your login, not your node in"),
            (false, false) if current.is_named_service() && plain.is_of_this_session => {
                (plain, current, "the node that this session has started, not your service in")
            }
            (false, false) if current.live_service().is_some() => {
                (current, plain, "your service, not your node in")
            }
            (false, _) => return (current, None),
        };
        let name = other.described();
        let switch = self.how_to_use(other);
        (
            used,
            Some(format!(
                "commands use the swarm {} of {whose} {name}. To switch, run {switch}.",
                used.described()
            )),
        )
    }

    /// The swarm that this name or id means, or that no name means. `None`: there is no such swarm here.
    pub(crate) fn meant(
        &self,
        named: Option<&str>,
        secret: Option<&Secret>,
    ) -> Result<Option<&Swarm>, Failure> {
        let named = named.or(self.saved.as_ref().map(|saved| saved.name.as_str()));
        let mut fitting = named.map_or_else(|| self.swarms.iter().collect(), |text| self.called(text));
        let claim = |swarm: &Swarm| self.claim(swarm, named.is_some());
        fitting.sort_by_key(|swarm| std::cmp::Reverse(claim(swarm)));
        // A secret tells swarms of one name apart.
        let name = fitting.first().map(|swarm| swarm.name.clone());
        let has_secret = |swarm: &&Swarm| {
            Some(&swarm.name) == name.as_ref() && swarm.nodes.iter().any(|it| it.is_of(secret))
        };
        if secret.is_some() && fitting.iter().any(has_secret) {
            fitting.retain(has_secret);
        }
        let best = fitting.first().copied();
        let is_sure =
            best.is_some_and(|it| !it.nodes.is_empty() && (named.is_some() || it.name == DEFAULT_SWARM));
        if let Some(damage) = self.damage.clone().filter(|_| !is_sure) {
            return Err(damage);
        }
        fitting.retain(|swarm| Some(claim(swarm)) == best.map(claim));
        // If all have one name and are out of reach, the command fails alike with each.
        let is_down =
            |it: &&Swarm| it.nodes.is_empty() && it.login.is_none() && Some(&it.name) == name.as_ref();
        if fitting.len() < 2 || fitting.iter().all(is_down) {
            return Ok(best);
        }
        let runs = best.map(claim) >= Some(Claim::Transient) && fitting.iter().all(|it| !it.nodes.is_empty());
        let all: Vec<String> = fitting.iter().map(|swarm| swarm.described()).collect();
        let message = format!(
            "no request was sent: this machine knows several swarms, {}. Give --swarm with the name or id of one, \
             or choose one with `roundtable login --use SWARM`.",
            all.join(" and ")
        );
        Err(Failure::new(if runs { Code::Usage } else { Code::Unreachable }, message))
    }

    fn is_last_login(&self, swarm: &Swarm) -> bool {
        self.last_login.as_ref().is_some_and(|(login, _)| swarm.login.as_ref() == Some(login))
    }

    fn claim(&self, swarm: &Swarm, is_named: bool) -> Claim {
        let is_saved = swarm.id.is_some() && self.saved.as_ref().is_some_and(|it| it.swarm == swarm.id);
        let has_chosen_login = self.saved.is_none() && matches!(self.last_login, Some((_, true)));
        let runs = !swarm.nodes.is_empty();
        let lasts = swarm.has_lasting_node();
        let has_name = is_named || swarm.name == DEFAULT_SWARM;
        let claims = [
            (Claim::Saved, is_saved),
            (Claim::Service, has_name && swarm.live_service().is_some()),
            (Claim::RunsJoined, has_name && runs && swarm.is_joined && (lasts || !has_chosen_login)),
            (Claim::Runs, has_name && lasts),
            (Claim::ChosenLogin, has_chosen_login && self.is_last_login(swarm)),
            (Claim::Data, has_name && swarm.has_data && (swarm.is_joined || self.last_login.is_some())),
            (Claim::LastLogin, self.is_last_login(swarm)),
            (Claim::Transient, has_name && runs),
            (Claim::Stopped, has_name && (swarm.login.is_none() || !swarm.directories.is_empty())),
            (
                Claim::Known,
                lasts || !runs || swarm.has_data || swarm.service.is_some() || swarm.login.is_some(),
            ),
        ];
        claims.into_iter().find(|(_, holds)| *holds).map_or(Claim::None, |(claim, _)| claim)
    }
}
