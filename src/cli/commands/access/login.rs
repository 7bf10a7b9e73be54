//! `login`: remembers swarms elsewhere, so that commands need no flag. Their tickets stay in files that only the user
//! can read.

use std::io;

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::commands::access;
use crate::connect::Target;
use crate::connect::code::{mistyped, redeemed};
use crate::connect::logins::{Choice, Logins, described, id, with_members};
use crate::machine::state;
use crate::options::given::given;
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, Table, note};
use roundtable_client::connection::rendezvous::{running_here, swarms_here};
use roundtable_client::net::{Ticket, canonical};
use roundtable_client::report::view::plain_address;
use roundtable_core::access::{MAX_NOTE_BYTES, Rights};
use roundtable_core::hidden::Hidden;
use roundtable_node::{Connection, DEFAULT_SWARM, StartError};

/// Use a swarm elsewhere from now on, without --server
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable login 4-violin-harbor   a code from `roundtable invite` there
  roundtable login @swarm.ticket     a ticket
  roundtable login                   list the logins
  roundtable login --use a2354365    choose one

Commands then use that swarm, unless a node runs on this machine or --server names another one. If you log in while \
your node runs in a different swarm, commands stay with that node. While it is stopped, they fail rather than change \
swarms, until you choose the login with --use. If the inviting machine is in another network, give its address with \
the code: --server 192.168.1.7:7400.")]
pub(crate) struct Login {
    /// A code, or a ticket in a file (@FILE) or on standard input (-)
    code: Option<Hidden<String>>,
    /// Choose a login, by the name of its swarm or the beginning of its id
    #[arg(long = "use", value_name = "SWARM", conflicts_with_all = ["code", "forget"])]
    choose: Option<String>,
    /// Forget this login; by default the current one
    #[arg(long, value_name = "SWARM", conflicts_with = "code")]
    #[expect(clippy::option_option, reason = "that is how clap takes an optional value")]
    forget: Option<Option<String>>,
}

impl Command for Login {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let homeless = || Failure::other("not saved: XDG_STATE_HOME and HOME are not set");
        let directory = state::directory().ok_or_else(homeless)?;
        let failure =
            |error: io::Error| Failure::other(format!("not saved: {}: {error}", directory.display()));
        let logins = || Logins::sound(directory.clone());
        let ticket = match (self.code, &self.choose, self.forget) {
            (Some(code), ..) => log_in(code, target).await?,
            (_, Some(swarm), _) => logins().named(swarm)?,
            (.., Some(swarm)) => {
                let ticket = swarm.map(|swarm| logins().named(&swarm)).transpose()?;
                logins().forget(ticket.as_ref()).map_err(failure)?;
                let stay = if logins().all().next().is_some() {
                    "; `roundtable login` lists your other logins"
                } else {
                    ""
                };
                return Ok(output.answer(|| format!("logged out{stay}"), || EventJson::LoggedOut.json())?);
            }
            _ => return list(&Logins::read()?, output),
        };

        let (here, names) = (target.runtime_dir.as_deref(), [DEFAULT_SWARM, &ticket.name]);
        let running: Vec<&str> =
            names.into_iter().filter(|name| !running_here(here, name).is_empty()).collect();
        let swarm_of = |name: &&str| Some(((*name).to_owned(), swarms_here(here, name).first()?.to_string()));
        let is_chosen = self.choose.is_some() || running.is_empty();
        let choice =
            Choice { login: id(&ticket), is_chosen, beside: running.iter().filter_map(swarm_of).collect() };
        logins().make_current(&ticket, &choice).map_err(failure)?;
        let swarm = described(&ticket);
        let text = match choice.beside.values().find(|beside| **beside != choice.login) {
            Some(node) if !is_chosen => format!(
                "logged in to the swarm {swarm}, but commands stay with the swarm {node} of this machine's node\n\
                 after `roundtable login --use {}`, they use the login whenever no node runs here",
                choice.login
            ),
            _ if running.is_empty() => format!("logged in: commands use the swarm {swarm} from now on"),
            _ => format!(
                "logged in: commands use the swarm {swarm} from now on when no node runs on this machine"
            ),
        };
        Ok(output
            .answer(|| text, || EventJson::LoggedIn { name: &ticket.name, swarm: id(&ticket) }.json())?)
    }
}

fn list(logins: &Logins, output: Output) -> Result<(), Failure> {
    let is_current = |login: &Ticket| logins.current.as_ref() == Some(login);
    let mut table = Table::new(&["", "SWARM", "ID", "ADDRESS"]);
    let mut listed = Vec::new();
    for login in logins.all() {
        let (name, addresses) = (&login.name, &login.addresses);
        let address = addresses.first().map(|address| plain_address(address)).unwrap_or_default();
        table.row([if is_current(login) { "*" } else { "" }.to_owned(), name.clone(), id(login), address]);
        listed.push(
            json!({"name": name, "swarm": id(login), "addresses": addresses, "current": is_current(login)}),
        );
    }
    if listed.is_empty() && !output.json() {
        note("no login: give the code that `roundtable invite` shows on a machine of the swarm, or a ticket");
        return Ok(());
    }
    Ok(output.answer(|| table.render(output), || json!(listed))?)
}

/// Exchanges a code or a ticket for the ticket of a login.
async fn log_in(code: Hidden<String>, target: &Target) -> Result<Ticket, Failure> {
    let mut typed = vec![code];
    typed.extend(target.server.iter().cloned());
    let found = redeemed(given(&typed)?).await?;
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
    let connection =
        Connection::builder().join([ticket.to_string()]).timeout(target.timeout).connect().await?;
    let client = connection.client().erased().with_deadline(target.timeout);
    let view = client.view().await?;
    if ticket.rights == Rights::Member && ticket.secret.is_some() {
        // A ticket of its own outlasts a new secret, and can be revoked alone.
        let own = client.issue_ticket(Rights::Admin, login_note()).await.map_err(access::failure)?.ticket;
        (ticket.secret, ticket.rights) = (own.secret, own.rights);
    }
    Ok(with_members(Ticket { swarm: Some(view.swarm), ..ticket }, &view))
}

/// Who logs in, for `ticket --list`.
fn login_note() -> String {
    let user = std::env::var("USER").map(|user| format!(" of {user}"));
    let host = std::fs::read_to_string("/etc/hostname").map(|host| format!(" on {}", host.trim()));
    let mut note = format!("login{}{}", user.unwrap_or_default(), host.unwrap_or_default());
    while note.len() > MAX_NOTE_BYTES {
        note.pop();
    }
    note
}
