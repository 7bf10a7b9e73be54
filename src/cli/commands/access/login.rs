//! `login`: remembers swarms elsewhere, lists all known swarms, and switches between them. Tickets stay in files that
//! only the user can read.

use clap::Args;
use serde_json::json;

use crate::commands::{Command, access};
use crate::connect::Target;
use crate::connect::cause::fix_for;
use crate::connect::choice::Source;
use crate::connect::code::{has_code, mistyped, redeemed};
use crate::connect::current::Arrival;
use crate::connect::known::{Known, Swarm, marked_id};
use crate::connect::logins::{Logins, id, with_members};
use crate::connect::search::Guest;
use crate::local::{inherited, state};
use crate::options::given::given;
use crate::os;
use crate::output::advice::{followed_by, quoted};
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, Table, note};
use roundtable_client::report::view::plain_address;
use roundtable_client::{Connection, StartError};
use roundtable_core::access::{MAX_NOTE_BYTES, Rights};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_net::{Ticket, canonical};

/// Log in to a remote swarm, or list and switch swarms
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable login 4-violin-harbor   with a code from `roundtable invite`
  roundtable login @swarm.ticket     with a ticket
  roundtable login                   list this machine's swarms
  roundtable login --use staging     make one of them the current one

Commands use the current swarm, which has a * in the list, unless --swarm or --server names another one. A new login \
becomes the current swarm. If the current swarm has a service, a running node or data on this machine, `login` fails \
unless you give --switch or --save-only. If the \
inviting machine is in another network, use the long form that `invite` shows: 4-violin-harbor@192.168.1.7:7400.")]
pub(crate) struct Login {
    /// A code, or a ticket in a file (@FILE) or on standard input (-)
    code: Option<Hidden<String>>,
    /// Switch all commands of this account to the new login, even if the current swarm has a node here
    #[arg(long, requires = "code")]
    switch: bool,
    /// Only save the login, for commands that name its swarm with --swarm
    #[arg(long, requires = "code", conflicts_with = "switch")]
    save_only: bool,
    /// Make a swarm the current one, by its name or the beginning of its id
    #[arg(long = "use", value_name = "SWARM", conflicts_with_all = ["code", "forget"])]
    choose: Option<String>,
    /// Forget this login; by default the current one
    #[arg(long, value_name = "SWARM", conflicts_with = "code")]
    #[expect(clippy::option_option, reason = "that is how clap takes an optional value")]
    forget: Option<Option<String>>,
}

impl Command for Login {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        match (self.code, self.choose, self.forget) {
            (Some(code), ..) => {
                let is_decided = self.switch || self.save_only;
                let check = |swarm| if is_decided { Ok(()) } else { check_switch(swarm, target) };
                let ticket = log_in(code, target, check).await?;
                let text = if self.save_only {
                    save(&ticket, target)?
                } else {
                    remember(&ticket, self.switch, target)?
                };
                Ok(output.answer(
                    || format!("logged in: {text}"),
                    || EventJson::LoggedIn { name: &ticket.name, swarm: id(&ticket) }.json(),
                )?)
            }
            (_, Some(text), _) => switch(&text, target, output),
            (.., Some(text)) => forget(text.as_deref(), target, output),
            _ => {
                note_variables(target);
                list(&target.known(), output)
            }
        }
    }
}

fn logins() -> Result<Logins, Failure> {
    let homeless = || Failure::other(format!("not saved: {}. Set one of them.", os::words::NO_HOME));
    state::directory().map(Logins::sound).ok_or_else(homeless)
}

fn not_saved(error: impl std::fmt::Display) -> Failure {
    Failure::other(format!("not saved: {}: {error}", state::directory().unwrap_or_default().display()))
}

/// Fails if a login to this swarm would leave commands with the current one. A script that has inherited its swarm switches
/// alone, without the account.
fn check_switch(swarm: Option<SwarmId>, target: &Target) -> Result<(), Failure> {
    let known = target.known();
    let stays = |current: &&Swarm| !current.is_vacant() && (swarm.is_none() || current.id != swarm);
    let Some(current) = known.current().filter(stays).filter(|_| !target.has_parent(&known)) else {
        return Ok(());
    };
    let message = format!(
        "not logged in: the current swarm {} has a node, a service or data on this account, so other scripts may rely on \
         it. Repeat the command with --switch to move all commands of this account to the new login, or with \
         --save-only to use the login only with --swarm.{}",
        current.described(),
        if swarm.is_none() { " The code is still good." } else { "" }
    );
    Err(Failure::new(Code::Usage, message))
}

/// Lets the next commands use a swarm, which `save` makes the current one. Changes nothing if variables would lead them to
/// another swarm.
fn switch_to(
    swarm: &Swarm,
    target: &Target,
    save: impl FnOnce(&Known) -> std::io::Result<()>,
) -> Result<String, Failure> {
    if let Some(other) = target.overriding(swarm) {
        let message = format!(
            "not switched: ROUNDTABLE_SWARM or ROUNDTABLE_SERVER leads commands to the swarm `{other}`. Unset both, and \
             run {}.",
            target.known().how_to_use(swarm)
        );
        return Err(Failure::new(Code::Usage, message));
    }
    if let Some(login) = &swarm.login {
        logins()?.make_current(login).map_err(not_saved)?;
    }
    save(&target.known())
        .and_then(|()| inherited::note_own_login(&swarm.name, swarm.id))
        .map_err(not_saved)?;
    Ok(format!("commands use the swarm {} from now on", swarm.described()))
}

/// The entry of a login that has just been saved.
fn entry_of(ticket: &Ticket, known: &Known) -> Result<Swarm, Failure> {
    ticket.swarm.and_then(|id| known.with_id(id)).cloned().ok_or_else(|| not_saved("the login is gone"))
}

/// Saves a login without switching to it. Returns what to tell the user.
fn save(ticket: &Ticket, target: &Target) -> Result<String, Failure> {
    logins()?.set_aside(ticket).map_err(not_saved)?;
    let known = target.known();
    let ours = entry_of(ticket, &known)?;
    Ok(format!(
        "commands with --swarm {} use the swarm {}",
        quoted(&known.option_for(&ours)),
        ours.described()
    ))
}

/// Saves a login, and switches to it. `is_chosen`: as with `login --use`. Returns what to tell the user.
fn remember(ticket: &Ticket, is_chosen: bool, target: &Target) -> Result<String, Failure> {
    target.known().pin();
    // The code is used up, so the login stays even if the switch fails.
    logins()?.set_aside(ticket).map_err(not_saved)?;
    let ours = &entry_of(ticket, &target.known())?;
    switch_to(ours, target, |known| {
        let ours = ticket.swarm.and_then(|id| known.with_id(id)).unwrap_or(ours);
        if is_chosen { known.choose(ours) } else { known.arrive(ours, Arrival::Request).map(drop) }
    })
}

fn switch(text: &str, target: &Target, output: Output) -> Result<(), Failure> {
    let unknown =
        || format!("no swarm here has the name or id `{text}`. `roundtable login` lists the known swarms.");
    let swarm = named(target.known().swarms, text, unknown)?;
    let text = switch_to(&swarm, target, |known| known.choose(&swarm))?;
    let id = swarm.id.map_or_default(|id| id.to_string());
    Ok(output.answer(|| text, || EventJson::LoggedIn { name: &swarm.name, swarm: id }.json())?)
}

fn forget(text: Option<&str>, target: &Target, output: Output) -> Result<(), Failure> {
    let before = target.known();
    let with_login = before.swarms.iter().filter(|swarm| swarm.login.is_some()).cloned().collect();
    let no_login = |text: &str| match named(before.swarms.clone(), text, String::new) {
        Ok(swarm) => format!(
            "the swarm {} has no login to forget. This machine knows it from a node or a service.",
            swarm.described()
        ),
        Err(_) => format!(
            "no login has the name or id `{text}`. `roundtable login` marks logins in the column HERE."
        ),
    };
    let swarm = text.map(|text| named(with_login, text, || no_login(text))).transpose()?;
    let login = swarm.as_ref().or(before.current()).and_then(|swarm| swarm.login.as_ref());
    logins()?.forget(login).map_err(not_saved)?;
    if let Some(swarm) = swarm.as_ref().or(before.current()) {
        target.known().give_up(&swarm.name, swarm.id);
    }
    let now = target.known().current().map(|swarm| format!("; commands use the swarm {}", swarm.described()));
    Ok(output.answer(|| format!("logged out{}", now.unwrap_or_default()), || EventJson::LoggedOut.json())?)
}

/// The one swarm that has this name, or whose id begins with `text`. `if_none` explains that there is no such swarm.
fn named(mut swarms: Vec<Swarm>, text: &str, if_none: impl FnOnce() -> String) -> Result<Swarm, Failure> {
    let is_name = swarms.iter().any(|swarm| swarm.name == text);
    let digits = marked_id(text).unwrap_or(text);
    let has_id =
        |swarm: &Swarm| !text.is_empty() && swarm.id.is_some_and(|id| id.to_string().starts_with(digits));
    swarms.retain(|swarm| if is_name { swarm.name == text } else { has_id(swarm) });
    if !swarms.iter().all(Swarm::is_gone) {
        swarms.retain(|swarm| !swarm.is_gone());
    }
    let why = match &swarms[..] {
        [one] => return Ok(one.clone()),
        [] => if_none(),
        several => {
            let all: Vec<String> = several.iter().map(Swarm::described).collect();
            format!("`{text}` matches several swarms. Give the id of one: {}", all.join(", "))
        }
    };
    Err(Failure::new(Code::Usage, format!("nothing was changed: {why}")))
}

fn note_variables(target: &Target) {
    if [target.sources.swarm, target.sources.server].contains(&Source::Variable) {
        note(
            "ROUNDTABLE_SWARM or ROUNDTABLE_SERVER is set, and overrides the current swarm. Unset it to use the \
             current swarm.",
        );
    }
}

fn list(known: &Known, output: Output) -> Result<(), Failure> {
    if let Some(damage) = &known.damage {
        return Err(damage.clone());
    }
    let mut table = Table::new(&["", "SWARM", "ID", "ADDRESS", "HERE"]);
    let mut listed = Vec::new();
    let current = known.current().or_else(|| known.meant(None, None).ok().flatten());
    for swarm in &known.swarms {
        let name = &swarm.name;
        let id = swarm.id.map(|id| id.to_string());
        let of_node = swarm.nodes.first().map(|node| &node.addresses);
        let addresses =
            swarm.login.as_ref().map(|login| &login.addresses).or(of_node).cloned().unwrap_or_default();
        let is_current = current == Some(swarm);
        let ways = [
            (!swarm.nodes.is_empty(), "running"),
            (swarm.nodes.is_empty() && (swarm.login.is_none() || !swarm.directories.is_empty()), "stopped"),
            (swarm.service.is_some(), "service"),
            (swarm.login.is_some(), "login"),
        ];
        let here: Vec<&str> = ways.into_iter().filter_map(|(is_so, word)| is_so.then_some(word)).collect();
        table.row([
            if is_current { "*" } else { "" }.to_owned(),
            name.clone(),
            id.clone().unwrap_or("-".to_owned()),
            addresses.first().map_or("-".to_owned(), |address| plain_address(address)),
            here.join(","),
        ]);
        listed.push(
            json!({"name": name, "swarm": id, "addresses": addresses, "current": is_current, "here": here}),
        );
    }
    if listed.is_empty() && !output.json() {
        note(
            "this machine knows no swarm. Give a ticket, or the code that `roundtable invite` shows on a machine \
             of the swarm.",
        );
        return Ok(());
    }
    Ok(output.answer(|| table.render(output), || json!(listed))?)
}

/// Exchanges a code or a ticket for the ticket of a login. `check` may refuse the swarm. It gets `None` before a code is
/// used up, because a code doesn't say what its swarm is.
async fn log_in(
    code: Hidden<String>,
    target: &Target,
    check: impl Fn(Option<SwarmId>) -> Result<(), Failure>,
) -> Result<Ticket, Failure> {
    let mut typed = vec![code];
    typed.extend(target.server.iter().cloned());
    let typed = given(&typed)?;
    if has_code(&typed) {
        check(None)?;
    }
    let found = redeemed(typed, Guest::Login).await?;
    let ticket = found.iter().find(|Hidden(text)| Ticket::looks_like(text));
    let Some(Hidden(ticket)) = ticket else {
        let other = || Failure::new(Code::Usage, "give the code that `roundtable invite` shows, or a ticket");
        return Err(mistyped(&found).unwrap_or_else(other));
    };
    let mut ticket: Ticket = ticket.parse().map_err(StartError::from)?;
    // The user's own way to the swarm may be the only one.
    let typed = found.iter().filter_map(|Hidden(text)| canonical(text).ok());
    let typed: Vec<String> = typed.filter(|address| !ticket.addresses.contains(address)).collect();
    ticket.addresses.splice(..0, typed);
    let builder = Connection::builder().join([ticket.to_string()]).timeout(target.timeout);
    let mut cause = None;
    let connection = builder.connect_noting(&mut cause).await.map_err(|error| {
        let failure = Failure::from(error);
        match &cause {
            Some(cause) => Failure::new(failure.code, followed_by(&failure.message, fix_for(Some(cause)))),
            None => failure,
        }
    })?;
    let client = connection.client().with_deadline(target.timeout);
    let view = client.view().await?;
    check(Some(view.swarm))?;
    if ticket.rights == Rights::Member && ticket.secret.is_some() {
        // A ticket of its own outlasts a new secret, and can be revoked alone.
        let own = client.issue_ticket(Rights::Admin, login_note()).await.map_err(access::failure)?.ticket;
        ticket.secret = own.secret;
        ticket.rights = own.rights;
    }
    Ok(with_members(Ticket { swarm: Some(view.swarm), ..ticket }, &view))
}

/// Who logs in, for `ticket --list`.
fn login_note() -> String {
    let user = std::env::var(os::USER_VARIABLE).map(|user| format!(" of {user}"));
    let host = os::host_name().map(|host| format!(" on {host}"));
    let mut note = format!("login{}{}", user.unwrap_or_default(), host.unwrap_or_default());
    while note.len() > MAX_NOTE_BYTES {
        note.pop();
    }
    note
}
