//! The locks that the user of a chat holds or waits for.

use std::time::Duration;

use tokio::task::{AbortHandle, JoinSet};

use super::screen::Screen;
use crate::connect::Client;
use crate::output::exit::Failure;
use roundtable_client::{LockError, LockGuard};
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::boxed;

/// Locks by name. Dropping it gives all of them up.
pub(super) struct Held {
    screen: Screen,
    /// Each with the task that reports its loss.
    guards: VecMap<String, (LockGuard, AbortHandle)>,
    /// Each with its task in `waits`.
    wanted: VecMap<String, AbortHandle>,
    waits: JoinSet<(String, Result<LockGuard, LockError>)>,
    reports: JoinSet<()>,
}

impl Held {
    pub(super) fn new(screen: Screen) -> Self {
        let guards = VecMap::new();
        let wanted = VecMap::new();
        Self { screen, guards, wanted, waits: JoinSet::new(), reports: JoinSet::new() }
    }

    /// Takes a lock. A person goes on chatting while it is taken. A script waits, at most for `limit`: its next lines
    /// rely on the lock.
    pub(super) async fn lock(
        &mut self,
        client: &Client,
        name: String,
        nick: &str,
        limit: Duration,
    ) -> Result<String, Failure> {
        if let Some((guard, _)) = self.guards.get(&name).filter(|(guard, _)| guard.is_held()) {
            return Ok(format!("you hold `{name}` already (token {})", guard.token()));
        }
        if self.wanted.contains_key(&name) {
            return Ok(format!("you wait for `{name}` already"));
        }
        let lock = || client.lock(name.as_str()).note(nick);
        let is_person = self.screen.is_typed_at();
        match if is_person { lock().try_acquire().await } else { lock().wait(limit).acquire().await } {
            Ok(guard) => {
                let answer = holding(&name, &guard);
                self.keep(name, guard, None);
                Ok(answer)
            }
            Err(LockError::NotAcquired { .. }) if is_person => {
                let lock = lock();
                let wanted = name.clone();
                let wait = self.waits.spawn(async move { (wanted, lock.acquire().await) });
                let answer = format!(
                    "`{name}` is taken: you are waiting for it, and can keep chatting; /unlock gives up"
                );
                self.wanted.insert(name, wait);
                Ok(answer)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Releases a lock, or gives up waiting for it.
    pub(super) async fn unlock(&mut self, name: &str) -> Result<String, Failure> {
        if let Some(wait) = self.wanted.remove(name) {
            wait.abort();
            return Ok(format!("you no longer wait for `{name}`"));
        }
        let Some((guard, report)) = self.guards.remove(name) else {
            return Err(Failure::other(format!("you do not hold `{name}`")));
        };
        report.abort();
        guard.release().await?;
        Ok(format!("`{name}` is free"))
    }

    /// Gives up all locks; returns their names.
    pub(super) async fn unlock_all(&mut self) -> Vec<String> {
        let names: Vec<String> = self.wanted.keys().chain(self.guards.keys()).cloned().collect();
        for name in &names {
            // If no node answers, the lease ends by itself.
            drop(self.unlock(name).await);
        }
        self.waits.shutdown().await;
        names
    }

    /// Takes over each lock that the user has waited for. Never returns; cancelling it loses nothing.
    pub(super) async fn receive(&mut self) -> std::convert::Infallible {
        while let Some(ended) = self.waits.join_next_with_id().await {
            let Ok((task, (name, result))) = ended else { continue };
            // The user gave up just as it was granted: dropping the guard releases it.
            if self.wanted.get(&name).map(AbortHandle::id) != Some(task) {
                continue;
            }
            self.wanted.remove(&name);
            match result {
                Ok(guard) => {
                    let news = holding(&name, &guard);
                    self.keep(name, guard, Some(news));
                }
                Err(error) => {
                    let news = format!("you no longer wait for `{name}`: {}", Failure::from(error).message);
                    let screen = self.screen.clone();
                    self.reports.spawn(boxed(async move { drop(screen.show(&news).await) }));
                }
            }
        }
        std::future::pending().await
    }

    /// Keeps a guard, shows `news` of it, and later reports its loss.
    fn keep(&mut self, name: String, guard: LockGuard, news: Option<String>) {
        while self.reports.try_join_next().is_some() {}
        let lost = guard.lost();
        let screen = self.screen.clone();
        let loss = format!("you have lost the lock `{name}`");
        // A closed screen ends the chat elsewhere.
        let report = self.reports.spawn(boxed(async move {
            if let Some(news) = news {
                drop(screen.show(&news).await);
            }
            lost.await;
            drop(screen.show(&loss).await);
        }));
        self.guards.insert(name, (guard, report));
    }
}

fn holding(name: &str, guard: &LockGuard) -> String {
    format!("you hold `{name}` (token {})", guard.token())
}
