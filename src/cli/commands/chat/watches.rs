//! The prefixes that the user of a chat watches.

use tokio::task::JoinSet;

use super::room;
use super::screen::Screen;
use crate::connect::Session;
use crate::connect::outages::{AtOutage, Follower};
use crate::output::entry::readable;
use crate::output::exit::Failure;
use crate::output::render::visible;
use roundtable_client::internal::{AnyChange, Watcher};
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::boxed;

/// The most watches of one chat.
const MAX_WATCHES: usize = 16;
/// Characters of a value that are shown.
const MAX_SHOWN_CHARS: usize = 200;

/// The task of each watch, by its prefix. Dropping it ends all of them.
#[derive(Default)]
pub(super) struct Watches(VecMap<String, JoinSet<()>>);

impl Watches {
    /// Shows each change of the keys with this prefix from now on.
    pub(super) async fn begin(
        &mut self,
        session: &Session,
        prefix: String,
        screen: Screen,
    ) -> Result<String, Failure> {
        if self.0.len() >= MAX_WATCHES && !self.0.contains_key(&prefix) {
            return Err(Failure::other(format!(
                "not watched: a chat has at most {MAX_WATCHES} watches; /unwatch ends one"
            )));
        }
        let mut watcher =
            Watcher::new(session.client.internal().of_all_kinds(), prefix.clone().into_bytes(), false);
        // It lists the keys first.
        while !watcher.is_current() {
            watcher.step().await?;
        }
        let shows_chat = prefix.starts_with(room::PREFIX);
        // The chat reports outages by itself.
        let mut watch = Follower::new(watcher, AtOutage::WaitSilently, session);
        let mut task = JoinSet::new();
        task.spawn(boxed(async move {
            let ended = loop {
                match watch.next().await {
                    Ok(changes) => {
                        for line in changes.into_iter().filter_map(|change| line(change.into(), shows_chat)) {
                            drop(screen.show(&line).await);
                        }
                    }
                    Err(failure) => break failure.text(),
                }
            };
            // A closed screen ends the chat elsewhere.
            drop(screen.show(&format!("a watch has ended: {ended}")).await);
        }));
        let answer = format!(
            "you watch the keys that begin with `{}`; /unwatch ends that",
            visible(prefix.as_bytes())
        );
        self.0.insert(prefix, task);
        Ok(answer)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ends the watch of a prefix, or all.
    pub(super) fn end(&mut self, prefix: Option<&str>) -> Result<String, Failure> {
        match prefix {
            None => {
                self.0.clear();
                Ok("you watch no keys".to_owned())
            }
            Some(prefix) if self.0.remove(prefix).is_some() => {
                Ok(format!("you no longer watch `{}`", visible(prefix.as_bytes())))
            }
            Some(prefix) => Err(Failure::other(format!("you do not watch `{prefix}`"))),
        }
    }
}

fn line(change: AnyChange, shows_chat: bool) -> Option<String> {
    let (key, what) = match change {
        AnyChange::Put { key, entry } => {
            let value = visible(&readable(&entry));
            let shown: String = value.chars().take(MAX_SHOWN_CHARS).collect();
            let more = if shown.len() < value.len() { "..." } else { "" };
            (key, format!("= {shown}{more}   (version {})", entry.version))
        }
        AnyChange::Deleted { key, .. } => (key, "is deleted".to_owned()),
        AnyChange::Listed => return None,
    };
    (shows_chat || !key.starts_with(room::PREFIX.as_bytes())).then(|| format!("~ {} {what}", visible(&key)))
}
