//! Other swarms of the same name on the network, with another secret or none.
//!
//! A new node draws a new secret, so it can't join them by itself. The user decides whether it creates another swarm
//! beside them. If two are created at the same time, each node learns of the other one when it is refused there.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _};
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use super::events::EventPrinter;
use crate::connect::code::redeemed;
use crate::output::event::EventJson;
use crate::output::exit::{Code as Exit, Failure};
use crate::output::render::{Output, note};
use roundtable_client::invite::{Code, SwarmNearby, look_for, swarm_at};
use roundtable_core::future::spawn_blocking;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_node::NodeEvent;

/// How long to look. Most machines answer within 0.1 s, but some sleep between two packets of a wireless network.
const WINDOW: Duration = Duration::from_millis(1500);
/// A node that has just started may not be in a swarm yet. It is asked again after this time.
const CREATION: Duration = Duration::from_secs(3);
/// What the user types to create another swarm.
const CREATE: &str = "new";
/// The most swarms to tell the user of, and the most nodes to ask at the same time.
const MAX_SWARMS: usize = 64;

/// An event about a node that refused this one, and the swarm of that node if it has the same name.
type Refusal = (NodeEvent, Option<SwarmNearby>);

/// What the user knows of other swarms.
#[derive(Default)]
pub(crate) struct OtherSwarms {
    told: BTreeSet<SwarmId>,
    asked: FuturesUnordered<BoxFuture<'static, Refusal>>,
}

impl OtherSwarms {
    /// Looks for a swarm of this name. If there is one, says how to join it, and asks at a terminal. Returns the ticket
    /// with which the node is to join, or `None` if it is to create a swarm.
    pub(crate) async fn choose(
        &mut self,
        name: &str,
        output: Output,
    ) -> Result<Option<Hidden<String>>, Failure> {
        note(&format!("looking for a swarm `{name}` on this network ({:.1} s)", WINDOW.as_secs_f64()));
        let found = look_for(name, WINDOW).await.unwrap_or_else(|error| {
            roundtable_core::log::warn!(%error, "cannot look for other nodes on the network");
            None
        });
        let Some(found) = found else { return Ok(None) };
        let asks = output.terminal && !output.json() && io::stdin().is_terminal();
        self.tell(
            name,
            &found,
            if asks { "" } else { " This node creates another swarm beside it." },
            output,
        )?;
        if !asks {
            return Ok(None);
        }
        loop {
            match answer(&typed().await?) {
                Answer::Create => return Ok(None),
                Answer::Join(code) => match redeemed(vec![code]).await {
                    Ok(found) => return Ok(found.into_iter().next()),
                    Err(failure) => note(&failure.message),
                },
                Answer::Unclear => {}
                Answer::Nothing => return Err(Failure::new(Exit::Interrupted, "not started")),
            }
        }
    }

    /// Asks a node that refused this one whether its swarm has the same name; [`OtherSwarms::next`] has the answer.
    /// `false`: the event is about something else.
    pub(crate) fn ask(&mut self, name: &str, event: &NodeEvent) -> bool {
        let NodeEvent::Refused { address, .. } = event else { return false };
        // The address of an incoming connection has no port that could be dialled.
        if !address.contains("/tcp/") || self.asked.len() >= MAX_SWARMS {
            return false;
        }
        let (name, address, event) = (name.to_owned(), address.clone(), event.clone());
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
            Some(found) => self.tell(&printer.swarm, &found, "", output),
            None => printer.print(&event, output),
        }
    }

    fn tell(&mut self, name: &str, found: &SwarmNearby, more: &str, output: Output) -> io::Result<()> {
        let SwarmNearby { swarm, host } = found;
        if self.told.len() >= MAX_SWARMS {
            self.told.pop_first();
        }
        self.told.insert(*swarm);
        output.answer(
            || {
                format!(
                    "a swarm `{name}` ({swarm}) runs on {host} with another secret or none. To join it, run \
                     `roundtable invite` there and `roundtable up --join CODE` here.{more}"
                )
            },
            || EventJson::Nearby { name, swarm: swarm.to_string(), host }.json(),
        )
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Create,
    Join(Hidden<String>),
    Unclear,
    /// The user has closed the terminal's input.
    Nothing,
}

fn answer(line: &str) -> Answer {
    match line.trim() {
        _ if line.is_empty() => Answer::Nothing,
        CREATE => Answer::Create,
        code if Code::looks_like(code) => Answer::Join(Hidden(code.to_owned())),
        _ => Answer::Unclear,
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
    write!(stdout, "type the code from there to join, or `{CREATE}` to create another swarm beside it: ")?;
    stdout.flush()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_answer_creates_a_second_swarm() {
        assert_eq!(answer("new\n"), Answer::Create);
        assert_eq!(answer(" 4-violin-harbor\n"), Answer::Join(Hidden("4-violin-harbor".to_owned())));
        for line in ["\n", "y\n", "192.168.1.7\n"] {
            assert_eq!(answer(line), Answer::Unclear, "{line}");
        }
        assert_eq!(answer(""), Answer::Nothing);
    }
}
