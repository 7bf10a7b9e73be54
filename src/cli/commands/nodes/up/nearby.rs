//! Other swarms of the same name on the network, with another secret or none.
//!
//! A new node draws a new secret, so it can't join them by itself. The user decides whether it creates another swarm
//! beside them. If two are created at the same time, each node learns of the other one when it is refused there. A node
//! that accepts no connection may have such a swarm, so the user learns of it too.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use super::events::EventPrinter;
use crate::connect::cause::how_to_join;
use crate::connect::code::{has_code, redeemed};
use crate::connect::search::Guest;
use crate::output::event::EventJson;
use crate::output::exit::{Code as Exit, Failure};
use crate::output::render::{Output, note};
use roundtable_client::invite::sightings::Unreached;
use roundtable_client::invite::{Code, LOOK_WINDOW, Neighbours, SwarmNearby, look_around, swarm_at};
use roundtable_client::report::unreached::{self, open_port};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_net::future::spawn_blocking;
use roundtable_node::NodeEvent;

/// A node that has just started may not be in a swarm yet. It is asked again after this time.
const CREATION: Duration = Duration::from_secs(3);
/// What the user types to create another swarm.
const CREATE: &str = "new";
/// The most swarms to tell the user of, and the most nodes to ask at the same time.
const MAX_SWARMS: usize = 64;
/// The most unreached nodes to tell the user of before the start.
const MAX_UNREACHED: usize = 3;

/// An event about a node that refused this one, and the swarm of that node if it has the same name.
type Refusal = (NodeEvent, Option<SwarmNearby>);

/// What a new node does if a swarm of its name is nearby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfNearby {
    /// The user has already decided on a separate swarm.
    Create,
    /// It asks at a terminal, and otherwise creates a separate swarm.
    AskOrCreate,
    /// It asks at a terminal, and otherwise fails: two machines with one start line would both grant each lock.
    AskOrFail,
}

/// What the user knows of other swarms.
#[derive(Default)]
pub(crate) struct OtherSwarms {
    /// The node is that of a service, or will be.
    is_service: bool,
    told: BTreeSet<SwarmId>,
    /// The addresses that were named as unreached.
    unreached: Vec<String>,
    asked: FuturesUnordered<BoxFuture<'static, Refusal>>,
}

impl OtherSwarms {
    pub(crate) fn new(is_service: bool) -> Self {
        Self { is_service, ..Self::default() }
    }

    /// If a swarm of this name is nearby, says how to join it, and asks at a terminal. Returns the ticket and the
    /// addresses with which the node is to join, or nothing if it is to create a swarm.
    pub(crate) async fn choose(
        &mut self,
        name: &str,
        Neighbours { mut swarms, unreached }: Neighbours,
        if_nearby: IfNearby,
        output: Output,
    ) -> Result<Vec<Hidden<String>>, Failure> {
        let Some(found) = swarms.pop() else {
            for node in unreached.into_iter().take(MAX_UNREACHED) {
                self.tell_of_unreached(node, output)?;
            }
            return Ok(Vec::new());
        };
        let can_ask = output.terminal && !output.json() && io::stdin().is_terminal();
        if if_nearby == IfNearby::Create || (if_nearby == IfNearby::AskOrCreate && !can_ask) {
            let advice = format!("{}. This node creates a separate swarm.", how_to_join(self.is_service));
            self.tell(name, &found, &advice, output)?;
            return Ok(Vec::new());
        }
        self.tell(name, &found, "run `roundtable invite` there.", output)?;
        if !can_ask {
            let message = format!(
                "not started: this node would create a second swarm `{name}`, with its own keys and locks. To join the \
                 one on {}, give --join with its code or ticket. For a separate swarm, give --swarm with another \
                 name, or --expect 1 to keep this name.",
                found.host
            );
            return Err(Failure::new(Exit::Usage, message));
        }
        loop {
            match answer(&typed().await?) {
                Answer::Create => return Ok(Vec::new()),
                Answer::Join(given) => match redeemed(given, Guest::Node).await {
                    Ok(found) => return Ok(found),
                    Err(failure) => note(&failure.message),
                },
                Answer::Unclear => {}
                Answer::Nothing => return Err(Failure::new(Exit::Interrupted, "not started")),
            }
        }
    }

    fn tell_of_unreached(
        &mut self,
        Unreached { address, fault, .. }: Unreached,
        output: Output,
    ) -> io::Result<()> {
        let reason = &fault.to_string();
        let text = format!(
            "{}. This node creates a swarm of its own. To join the swarm there instead, {}. Then {}.",
            unreached::text(&address, reason),
            open_port(&address),
            how_to_join(self.is_service)
        );
        let json = EventJson::Unreached { address: &address, reason }.json();
        self.unreached.push(address);
        output.answer(|| text, || json)
    }

    /// Whether the user has learned before the start what this event says.
    pub(crate) fn has_told(&self, event: &NodeEvent) -> bool {
        matches!(event, NodeEvent::Unreached { address, .. } if self.unreached.contains(address))
    }

    /// Asks a node that refused this one whether its swarm has the same name; [`OtherSwarms::next`] has the answer.
    /// `false`: the event is about something else.
    pub(crate) fn ask(&mut self, name: &str, event: &NodeEvent) -> bool {
        let NodeEvent::Refused { address, .. } = event else { return false };
        // The address of an incoming connection has no port that could be dialled.
        if !address.contains("/tcp/") || self.asked.len() >= MAX_SWARMS {
            return false;
        }
        let name = name.to_owned();
        let address = address.clone();
        let event = event.clone();
        let asked = async move {
            let mut found = swarm_at(&address, &name).await;
            if found.is_none() {
                sleep(CREATION).await;
                found = swarm_at(&address, &name).await;
            }
            (event, found)
        };
        self.asked.push(asked.boxed());
        true
    }

    /// Waits for the answer of a node that refused this one. Nothing is lost if this is dropped.
    pub(crate) async fn next(&mut self) -> Refusal {
        match self.asked.next().await {
            Some(answer) => answer,
            None => std::future::pending().await,
        }
    }

    /// Tells the user of such a node, once for each swarm.
    pub(crate) fn print(
        &mut self,
        (event, found): Refusal,
        printer: &EventPrinter,
        output: Output,
    ) -> io::Result<()> {
        match found {
            Some(found) if self.told.contains(&found.swarm) => Ok(()),
            Some(found) => {
                self.tell(&printer.swarm, &found, &format!("{}.", how_to_join(self.is_service)), output)
            }
            None => printer.print(&event, output),
        }
    }

    fn tell(&mut self, name: &str, found: &SwarmNearby, advice: &str, output: Output) -> io::Result<()> {
        let SwarmNearby { swarm, host } = found;
        if self.told.len() >= MAX_SWARMS {
            self.told.pop_first();
        }
        self.told.insert(*swarm);
        output.answer(
            || {
                format!(
                    "a swarm `{name}` ({swarm}) runs on {host} with another secret or none. To join it, {advice}"
                )
            },
            || EventJson::Nearby { name, swarm: swarm.to_string(), host }.json(),
        )
    }
}

/// Looks for a swarm of this name on the network.
pub(super) async fn look_for(name: &str) -> Neighbours {
    note(&format!("looking for a swarm `{name}` on this network ({:.1} s)", LOOK_WINDOW.as_secs_f64()));
    look_around(name, LOOK_WINDOW, 1).await.unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot look for other nodes on the network");
        Neighbours::default()
    })
}

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Create,
    /// A code, and perhaps addresses.
    Join(Vec<Hidden<String>>),
    Unclear,
    /// The user has closed the terminal's input.
    Nothing,
}

fn answer(line: &str) -> Answer {
    match line.trim() {
        _ if line.is_empty() => Answer::Nothing,
        CREATE => Answer::Create,
        code if Code::looks_like(code) => Answer::Join(vec![Hidden(code.to_owned())]),
        line => {
            // A command as `invite` shows it, perhaps with an address and the words that explain it.
            let words: Vec<&str> = line.split_whitespace().map(|word| word.trim_matches('`')).collect();
            let values = words.windows(2).filter(|pair| ["--join", "--server", "login"].contains(&pair[0]));
            let given: Vec<_> = values.map(|pair| Hidden(pair[1].to_owned())).collect();
            if has_code(&given) { Answer::Join(given) } else { Answer::Unclear }
        }
    }
}

/// Asks, and waits for a line.
async fn typed() -> io::Result<String> {
    let ask = || {
        print_question()?;
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        Ok(line)
    };
    spawn_blocking(ask).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

fn print_question() -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    write!(stdout, "type the code from there to join, or `{CREATE}` to create a separate swarm: ")?;
    stdout.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_answer_creates_a_second_swarm() {
        assert_eq!(answer("new\n"), Answer::Create);
        assert_eq!(answer(" 4-violin-harbor\n"), Answer::Join(vec![Hidden("4-violin-harbor".to_owned())]));
        for line in
            ["\n", "y\n", "192.168.1.7\n", "roundtable up --join CODE\n", "roundtable up --lan --new\n"]
        {
            assert_eq!(answer(line), Answer::Unclear, "{line}");
        }
        assert_eq!(answer(""), Answer::Nothing);
    }

    #[test]
    fn the_whole_line_of_invite_is_an_answer() {
        for (line, given) in [
            ("  roundtable up --join 4-violin-harbor   adds a node\n", &["4-violin-harbor"][..]),
            ("  roundtable login 4-violin-harbor       uses the swarm without one\n", &["4-violin-harbor"]),
            ("roundtable up --join 4-violin-harbor --join db:7400\n", &["4-violin-harbor", "db:7400"]),
        ] {
            assert_eq!(answer(line), Answer::Join(given.iter().map(|it| Hidden((*it).to_owned())).collect()));
        }
    }
}
