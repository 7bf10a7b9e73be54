//! Follows a watch through outages, for `watch`, `members --watch` and the chat.
//!
//! **Rule.** An outage never ends a watch. Only a void secret does: every address that the process knows has rejected the
//! secret, for a whole `--timeout`. That doesn't count while the swarm's node on this machine is stopped and still has its
//! data, because another process may only have taken its port.

use std::time::Duration;

use futures::FutureExt as _;

use super::known::Swarm;
use super::{Client, Session, Target};
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use roundtable_client::client::{Error, KeyChange, Watcher};
use roundtable_client::net::Net;
use roundtable_client::report::units;
use roundtable_client::{MemberEvent, MemberEvents};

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
    OtherSwarm,
}

/// A watch with its loop for outages.
pub(crate) struct Follower<W> {
    watch: W,
    at_outage: AtOutage,
    told: Told,
    net: Net,
    client: Client,
    target: Target,
}

impl<W: Watching> Follower<W> {
    pub(crate) fn new(watch: W, at_outage: AtOutage, session: &Session) -> Self {
        let Session { client, connection, target } = session;
        let (net, client, target) = (connection.net().clone(), client.clone(), target.clone());
        Self { watch, at_outage, told: Told::Answers, net, client, target }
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
        if self.net.rejected_for() >= self.client.deadline() && !self.is_stopped_here() {
            return Err(void_secret(self.client.deadline()));
        }
        let state = if error == Error::OtherSwarm { Told::OtherSwarm } else { Told::Outage };
        if state > self.told {
            self.tell(state, &format!("{error}: reconnecting"));
        }
        Ok(())
    }

    /// Whether this machine has data of the watch's swarm, and no node of it runs here.
    fn is_stopped_here(&self) -> bool {
        let Some(Ok(view)) = self.client.known_view().now_or_never() else { return false };
        let is_ours = |swarm: &&Swarm| swarm.id.is_some_and(|id| id.depth_in(view.swarm).is_some());
        self.target
            .known()
            .swarms
            .iter()
            .filter(is_ours)
            .any(|it| it.nodes.is_empty() && !it.directories.is_empty())
    }

    fn tell(&mut self, state: Told, text: &str) {
        self.told = state;
        if self.at_outage == AtOutage::WaitAndTell {
            note(&format!("roundtable: {text}"));
        }
    }
}

fn void_secret(timeout: Duration) -> Failure {
    let message = format!(
        "for {}, every node that this watch knows has rejected its secret. The swarm has a new secret, or another swarm \
         runs there. Start this command again; if it uses a ticket or a login, get a new one first.",
        units::duration(timeout)
    );
    Failure::new(Code::Unreachable, message)
}
