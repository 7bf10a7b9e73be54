//! The options that name a swarm, and how the choice that follows from them passes on: to advice, and to the commands
//! that this process starts.

use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches as _};
use serde::{Deserialize, Serialize};

use super::choice::{Asked, Choice, Source, choose};
use super::code::has_code;
use super::known::{Known, Swarm};
use super::{SECRET_VARIABLE, secret};
use crate::local::inherited;
use crate::options::given::given;
use crate::options::variables::bare;
use crate::output::advice::SwarmOptions;
use crate::output::exit::{Code, Failure};
use crate::systemd::Record;
use roundtable_client::connection::{DEFAULT_SWARM, addresses_in, split};
use roundtable_client::report::units::parse_positive_duration;
use roundtable_core::access::Rights;
use roundtable_core::hidden::Hidden;
use roundtable_net::{Ticket, canonical};

/// The swarm of the command that started this one, as a [`Parent`]. `ROUNDTABLE_SERVER` could not tell it from a swarm that
/// a script names.
pub(crate) const PARENT_VARIABLE: &str = "ROUNDTABLE_PARENT_SWARM";

// Which swarm to use, and how to reach it. No doc comment: clap would show it as the program's description.
#[derive(Debug, Clone, Args)]
pub(crate) struct Target {
    /// Connect to a remote node by its address (192.168.1.7:7400) or ticket (rt1...); repeatable. @FILE reads the
    /// ticket from a file, and - from standard input
    #[arg(
        long,
        global = true,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_SERVER",
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub(crate) server: Vec<Hidden<String>>,

    /// The swarm's name, or the beginning of its id; by default the current one, which `roundtable login` shows
    #[arg(
        long,
        global = true,
        value_name = "SWARM",
        env = "ROUNDTABLE_SWARM",
        hide_env_values = true,
        default_value = "default",
        hide_default_value = true
    )]
    pub(crate) swarm: String,

    /// File with the swarm's secret; alternatively, put the secret itself in `ROUNDTABLE_SECRET`
    #[arg(long, global = true, value_name = "FILE", env = "ROUNDTABLE_SECRET_FILE", hide_env_values = true)]
    pub(crate) secret_file: Option<PathBuf>,

    /// Time limit of an operation, for example 500ms or 5s
    #[arg(long, global = true, value_name = "TIME", env = "ROUNDTABLE_TIMEOUT", hide_env_values = true, value_parser = parse_positive_duration, default_value = "5s")]
    pub(crate) timeout: Duration,

    /// Directory where the nodes of this machine write their addresses; by default the user's runtime directory
    #[arg(long, global = true, value_name = "DIR", env = "ROUNDTABLE_RUNTIME_DIR", hide_env_values = true)]
    pub(crate) runtime_dir: Option<PathBuf>,

    #[arg(skip)]
    pub(crate) sources: Sources,
}

/// Where these options come from.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sources {
    pub(crate) server: Source,
    pub(crate) swarm: Source,
    secret_file: Source,
    runtime_dir: Source,
}

impl Target {
    pub(crate) fn of(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let [server, swarm, secret_file, runtime_dir] = ["server", "swarm", "secret_file", "runtime_dir"]
            .map(|option| match matches.value_source(option) {
                Some(ValueSource::CommandLine) => Source::Option,
                Some(ValueSource::EnvVariable) => Source::Variable,
                _ => Source::Unset,
            });
        Ok(Self {
            sources: Sources { server, swarm, secret_file, runtime_dir },
            ..Self::from_arg_matches(matches)?
        })
    }

    /// Fails if one of these options is on the command line of `who`, which has a swarm of its own.
    pub(crate) fn refuse_options(matches: &ArgMatches, options: &[&str], who: &str) -> Result<(), String> {
        let given = options.iter().find(|it| matches.value_source(it) == Some(ValueSource::CommandLine));
        given.map_or(Ok(()), |it| {
            Err(format!("{who} has a swarm of its own: leave --{} out", it.replace('_', "-")))
        })
    }

    /// The same options for the swarm at this address or of this ticket.
    pub(crate) fn at(&self, server: String) -> Self {
        let swarm = self.sources.swarm.min(Source::Variable);
        let sources = Sources { server: Source::Option, swarm, ..self.sources };
        Self { server: vec![server.into()], sources, ..self.clone() }
    }

    /// The same options for the swarm of this name or id on this machine.
    pub(crate) fn here(&self, swarm: &str) -> Self {
        let sources = Sources { server: Source::Option, swarm: Source::Option, ..self.sources };
        Self { server: Vec::new(), swarm: swarm.to_owned(), sources, ..self.clone() }
    }

    /// The name of the swarm to which variables would lead the user's next command, even if `current` were the current one.
    pub(crate) fn overriding(&self, current: &Swarm) -> Option<String> {
        let mut known = self.known();
        known.assume(known.to_save(current, None));
        known.last_login = current.login.clone().or(known.last_login);
        // A script's own login beats the swarm of its parent.
        let asked = Asked { parent: None, ..self.without_options().asked(&known).ok()? };
        // Without any choice, the next command fails, which is safe.
        let choice = choose(&mut known, asked).ok()?;
        let is_other = match (choice.reached(), current.id) {
            (Some(reached), Some(id)) => reached != id,
            _ => choice.name != current.name,
        };
        is_other.then_some(choice.name)
    }

    /// The same variables without the options `--swarm` and `--server`.
    fn without_options(&self) -> Self {
        let mut next = self.clone();
        if self.sources.swarm == Source::Option {
            next.sources.swarm = Source::Unset;
        }
        if self.sources.server == Source::Option {
            next.sources.server = Source::Unset;
            next.server.clear();
        }
        next
    }

    /// Whether this process is part of a script that has inherited its swarm.
    pub(crate) fn has_parent(&self, known: &Known) -> bool {
        self.parent(known).0.is_some()
    }

    /// The name or id behind `--swarm` or its variable.
    pub(crate) fn given_swarm(&self) -> Option<&str> {
        (self.sources.swarm > Source::Unset).then_some(&self.swarm)
    }

    pub(crate) fn known(&self) -> Known {
        Known::read(self.runtime_dir.as_deref(), None)
    }

    /// The swarm that these options mean, and the list that it was chosen from.
    pub(crate) fn choose(&self) -> Result<(Choice, Known), Failure> {
        let mut known = self.known();
        let asked = self.asked(&known)?;
        Ok((choose(&mut known, asked)?, known))
    }

    fn asked(&self, known: &Known) -> Result<Asked, Failure> {
        let servers = given(&self.server)?;
        if has_code(&servers) {
            let message = "a code is good for one use. `roundtable login CODE` remembers the swarm.";
            return Err(Failure::new(Code::Usage, message));
        }
        let (parent, source) = self.parent(known);
        let swarm = (source > Source::Unset).then(|| (self.swarm.clone(), source));
        Ok(Asked { swarm, servers: (servers, self.sources.server), secret: secret(self)?, parent })
    }

    /// The record of this machine's service for the swarm, if it has one.
    pub(crate) fn service(&self) -> Option<Record> {
        self.choose().ok()?.0.swarm?.service
    }

    /// Aims advice by the options alone, until a swarm is chosen.
    pub(crate) fn aim(&self) {
        self.aim_at(self.given_swarm().map(str::to_owned), &self.swarm, Source::Unset);
    }

    /// Lets advice mean the chosen swarm, for a command that connects by itself.
    pub(crate) fn adopt_choice(&self) -> Result<(), Failure> {
        self.choose().map(|(choice, known)| self.adopt(&choice, &known))
    }

    /// Lets advice and the commands that this process starts mean the swarm of a node here.
    pub(crate) fn adopt_swarm(&self, swarm: &Swarm, known: &Known) {
        let name = swarm.name.clone();
        let id = swarm.id;
        let source = self.sources.swarm;
        self.adopt(&Choice { name, id, swarm: Some(swarm.clone()), source, ..Choice::default() }, known);
    }

    /// Lets advice and the commands that this process starts mean a choice.
    pub(super) fn adopt(&self, choice: &Choice, known: &Known) {
        let (tickets, addresses) = split(&choice.servers.0).unwrap_or_default();
        let is_only = known.swarms.iter().all(|it| it.name == choice.name && it.id == choice.id);
        // Beside other swarms, advice names this one: the user may switch before pasting it.
        let is_alone = choice.source == Source::Unset && is_only;
        let is_plain = choice.name == DEFAULT_SWARM && (!choice.servers.0.is_empty() || is_alone);
        let word = choice.swarm.as_ref().map_or_else(|| choice.name.clone(), |swarm| known.option_for(swarm));
        self.aim_at((!is_plain).then_some(word), &choice.name, choice.servers.1);

        let has_own_secret = self.sources.secret_file == Source::Option;
        // The command gets the variables with a secret anyway.
        let secret = choice.secret.clone().filter(|_| has_own_secret || matches!(secret(self), Ok(None)));
        let addresses = addresses.iter().filter_map(|address| canonical(address).ok());
        let ticket = Ticket {
            name: choice.name.clone(),
            swarm: choice.id,
            secret: secret.or_else(|| tickets.first()?.secret.clone()),
            addresses: addresses.chain(addresses_in(&tickets)).collect(),
            rights: tickets.first().map_or(Rights::Member, |ticket| ticket.rights.clone()),
        };
        // Addresses that stay in their variable need the name beside them.
        let is_users_name = (self.parent(known).1 == Source::Variable && self.swarm == choice.name)
            || (choice.servers.1 == Source::Variable && tickets.is_empty());
        let parent = Parent {
            ticket: Hidden(ticket.to_string()),
            apart: known.apart.clone(),
            has_set_name: !is_users_name,
        };
        let mut variables = vec![(PARENT_VARIABLE, serde_json::to_string(&parent).ok().map(Into::into))];
        // `up` and older versions read the name.
        if choice.name != DEFAULT_SWARM || std::env::var_os("ROUNDTABLE_SWARM").is_some() {
            variables.push(("ROUNDTABLE_SWARM", Some(choice.name.clone().into())));
        }
        if choice.servers.1 != Source::Variable {
            variables.push(("ROUNDTABLE_SERVER", None));
        }
        if has_own_secret {
            variables.extend([(SECRET_VARIABLE, None), ("ROUNDTABLE_SECRET_FILE", None)]);
        }
        if self.runtime_dir.is_some() {
            variables.push(("ROUNDTABLE_RUNTIME_DIR", known.apart.clone().map(PathBuf::into_os_string)));
        }
        inherited::set(variables);
    }

    /// `servers`: where the addresses and tickets that count come from.
    fn aim_at(&self, swarm: Option<String>, name: &str, servers: Source) {
        const TICKET: &str = "TICKET";
        let typed = |path: &Option<PathBuf>, source| {
            path.as_ref().filter(|_| source == Source::Option).map(|path| path.display().to_string())
        };
        let shown = self.server.iter().map(|Hidden(text)| bare(text)).map(|text| {
            let is_public = text.starts_with('@') || (text != "-" && !Ticket::looks_like(text));
            if is_public { text } else { TICKET }.to_owned()
        });
        let servers = match servers {
            Source::Unset => Vec::new(),
            Source::Parent => vec![TICKET.to_owned()],
            _ => shown.collect(),
        };
        let runtime_dir = typed(&self.runtime_dir, self.sources.runtime_dir);
        let name = (name != DEFAULT_SWARM).then(|| name.to_owned());
        SwarmOptions {
            runtime_dir,
            swarm,
            name,
            secret_file: typed(&self.secret_file, self.sources.secret_file),
            servers,
        }
        .take();
    }
}

/// What a command passes on of its swarm.
#[derive(Serialize, Deserialize)]
struct Parent {
    /// It has addresses and a secret only if the command was given some.
    ticket: Hidden<String>,
    /// The runtime directory, if that keeps its nodes apart.
    apart: Option<PathBuf>,
    /// Whether `ROUNDTABLE_SWARM` only repeats the ticket's name, and is no setting of the user.
    has_set_name: bool,
}

impl Target {
    /// The parent's swarm, unless the script has a runtime directory or a login of its own, and where this command's `swarm` comes from.
    fn parent(&self, known: &Known) -> (Option<Ticket>, Source) {
        let parent =
            std::env::var(PARENT_VARIABLE).ok().and_then(|json| serde_json::from_str::<Parent>(&json).ok());
        let Some((Ok(ticket), parent)) = parent.map(|it| (it.ticket.0.parse::<Ticket>(), it)) else {
            return (None, self.sources.swarm);
        };
        let is_repeated =
            self.sources.swarm == Source::Variable && parent.has_set_name && ticket.name == self.swarm;
        let is_apart = parent.apart != known.apart;
        // The script's own node has inherited that name too.
        let names_own_node = is_apart && known.called(&self.swarm).iter().any(|it| !it.nodes.is_empty());
        let is_usable = |login: &Ticket| {
            let swarm = login.swarm.and_then(|id| known.with_id(id));
            swarm.is_some_and(|it| !it.is_gone()) && !is_apart
        };
        if let Some(login) = inherited::own_login().filter(is_usable) {
            return (Some(login), if is_repeated { Source::Unset } else { self.sources.swarm });
        }
        let ticket = (!is_apart).then_some(ticket);
        (ticket, if is_repeated && !names_own_node { Source::Parent } else { self.sources.swarm })
    }
}
