//! Follows a watch through outages, for `watch`, `members --watch` and the chat.
//!
//! **Rule.** An outage never ends a watch, and neither does a stranger at its node's address. A void secret does: see
//! `void_secret`. So does the ticket of another swarm in the file behind `--server @FILE`, which an outage rereads.
//!
//! A swarm in memory comes back with a new secret, and so does the swarm of this machine after its data was deleted. So a
//! watch of either also ends when every address that it knows has rejected the secret for a whole `--timeout`. That doesn't
//! count while the swarm's node on this machine is stopped and still has its data: another process may only have its port.

use std::time::Duration;

use futures::FutureExt as _;

use super::known::Swarm;
use super::ticket_files::TicketFiles;
use super::void_secret::{self, START_AGAIN};
use super::{Client, Session, Target};
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use roundtable_client::internal::{Map, Watcher};
use roundtable_client::report::units;
use roundtable_client::{Error, KeyChange, MemberEvent, MemberEvents};
use roundtable_net::Net;

/// What a watch says when it reaches only nodes that refuse it.
const STRANGER: &str = "a node that doesn't accept this watch's secret answers in place of its swarm: reconnecting. If \
    the swarm was created again, start the watch again with a new ticket or login.";

/// A watch that can go on after an outage.
pub(crate) trait Watching: Send {
    type News;

    /// Waits for an answer of the swarm, which may have no news.
    fn step(&mut self) -> impl Future<Output = Result<Option<Self::News>, Error>> + Send;

    /// Whether it has caught up, after a step that has succeeded.
    fn is_current(&self) -> bool;
}

impl Watching for Watcher {
    type News = Vec<KeyChange>;

    async fn step(&mut self) -> Result<Option<Self::News>, Error> {
        Ok(Some(Watcher::step(self).await?).filter(|changes| !changes.is_empty()))
    }

    fn is_current(&self) -> bool {
        Watcher::is_current(self)
    }
}

impl Watching for MemberEvents {
    type News = MemberEvent;

    async fn step(&mut self) -> Result<Option<Self::News>, Error> {
        self.next().await.unwrap_or(Err(Error::Closed)).map(Some)
    }

    fn is_current(&self) -> bool {
        true
    }
}

/// What a watch does at an outage that lasts longer than `--timeout`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtOutage {
    End,
    /// Says when it begins and ends, on standard error.
    WaitAndTell,
    WaitSilently,
}

/// The state of the swarm, as the user was last told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Told {
    Answers,
    Outage,
    Stranger,
    OtherSwarm,
}

/// A watch with its loop for outages.
pub(crate) struct Follower<W> {
    watch: W,
    at_outage: AtOutage,
    told: Told,
    net: Net,
    /// Whether it has found its node on this machine, without an address, a ticket or a login.
    is_local: bool,
    client: Client,
    target: Target,
    ticket_files: TicketFiles,
}

impl<W: Watching> Follower<W> {
    pub(crate) fn new(watch: W, at_outage: AtOutage, session: &Session) -> Self {
        let Session { client, connection, target, ticket_files, .. } = session;
        let net = connection.net().clone();
        let client = client.clone();
        let target = target.clone();
        let ticket_files = ticket_files.clone();
        let is_local = connection.is_local();
        Self { watch, at_outage, told: Told::Answers, net, is_local, client, target, ticket_files }
    }

    /// Waits for news.
    pub(crate) async fn next(&mut self) -> Result<W::News, Failure> {
        loop {
            let news = match self.watch.step().await {
                Ok(news) => news,
                Err(error) => {
                    self.outlast(error)?;
                    continue;
                }
            };
            if self.told != Told::Answers && self.watch.is_current() {
                self.tell(Told::Answers, "reconnected, and up to date");
            }
            if let Some(news) = news {
                return Ok(news);
            }
        }
    }

    /// Fails unless the watch goes on after this error.
    fn outlast(&mut self, error: Error) -> Result<(), Failure> {
        if self.at_outage == AtOutage::End || !Watcher::survives(&error) {
            return Err(error.into());
        }
        let view = self.client.internal().known_view().now_or_never().and_then(Result::ok);
        if let Some(file) = self.ticket_files.replaced(view.as_ref().map(|view| view.swarm)) {
            let message = format!(
                "this watch can't reach its swarm, and {file} now has the ticket of another swarm. Start this command again \
                 to watch that swarm."
            );
            return Err(Failure::new(Code::Unreachable, message));
        }
        if let Some(failure) = self.void_secret(view.as_deref()) {
            return Err(failure);
        }
        let rejections = self.net.rejections(Duration::ZERO);
        let (state, text) = if error == Error::OtherSwarm {
            (Told::OtherSwarm, format!("{error}: reconnecting"))
        } else if rejections.is_refused && rejections.outdated == 0 {
            (Told::Stranger, STRANGER.to_owned())
        } else {
            (Told::Outage, format!("{error}: reconnecting"))
        };
        if state > self.told {
            self.tell(state, &text);
        }
        Ok(())
    }

    /// Why no wait can help, if that is so. `view` is the watch's last one.
    fn void_secret(&self, view: Option<&Map>) -> Option<Failure> {
        let timeout = self.client.internal().deadline();
        // Without a view, it has never had a swarm to wait for.
        let has_no_lasting_swarm = view.is_none_or(|view| view.swarm.seems_in_memory());
        if (self.is_local || has_no_lasting_swarm)
            && self.net.rejected_for() >= timeout
            && !view.is_some_and(|view| self.waits_for_node_here(view))
        {
            return Some(rejected_by_all(timeout));
        }
        // Its node brings the new secret, but only some time after it has started.
        let gets_new_secret = self.is_local || self.net.has_secret_source();
        void_secret::of_watch(self.net.rejections(timeout), view.map(|view| &**view))
            .filter(|_| !gets_new_secret)
    }

    /// Whether the swarm has a node on this machine that may yet let the watch in: a stopped one with its data, or a
    /// running one from which the watch takes its secret.
    fn waits_for_node_here(&self, view: &Map) -> bool {
        let is_ours = |swarm: &&Swarm| swarm.id.is_some_and(|id| id.depth_in(view.swarm).is_some());
        let secret = self.net.secret().filter(|_| self.net.has_secret_source());
        self.target.known().swarms.iter().filter(is_ours).any(|swarm| {
            (swarm.nodes.is_empty() && !swarm.directories.is_empty())
                || (secret.is_some() && swarm.nodes.iter().any(|node| node.is_of(secret.as_ref())))
        })
    }

    fn tell(&mut self, state: Told, text: &str) {
        self.told = state;
        if self.at_outage == AtOutage::WaitAndTell {
            note(&format!("roundtable: {text}"));
        }
    }
}

fn rejected_by_all(timeout: Duration) -> Failure {
    let message = format!(
        "for {}, every node that this watch knows has rejected its secret. The swarm has a new secret, or another swarm \
         runs there. {START_AGAIN}",
        units::duration(timeout)
    );
    Failure::new(Code::Unreachable, message)
}
