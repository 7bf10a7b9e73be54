//! Retries a read-modify-write until no other client changes its keys in between.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::RngExt as _;

use super::TransactionError;
use crate::client::Client;
use crate::client::call::{Action, Call};
use crate::future::{ALL_AT_ONCE, boxed, join_all};
use crate::state_machine::Watch;
use crate::sync::lock;
use crate::time::Timestamp;

/// First pause before a change of several keys is tried again, and of one that failed in its turn; doubles up to
/// [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(2);
/// Longest pause before another try.
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// No attempt begins with less time than this: it would end as unknown.
const MIN_LEFT: Duration = Duration::from_millis(10);
/// A change of several keys takes turns after this many attempts: turns at different keys hold each other up, and most
/// changes succeed soon without.
const PATIENCE: u32 = 8;
/// Keys at which one change takes turns. One that is about more may have to try again more often.
pub(crate) const MAX_TURNS: usize = 32;
/// Turns at several keys serve for further attempts for this long: half of the longest turn.
const FRESH: Duration = Duration::from_millis(500);
/// Time to tell others that it is their turn.
const END_TIMEOUT: Duration = Duration::from_millis(500);
/// Number of marks in [`Contended`].
const MARKS: usize = 256;
/// How long a client remembers that it met others at a key.
const MARKED: Duration = Duration::from_millis(500);

/// The keys at which changes of one key have lately met others: there, a client asks for a turn before its first attempt, which would fail.
/// Keys share marks, which costs them a request.
pub(in crate::client) struct Contended([AtomicU64; MARKS]);

impl Default for Contended {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl Contended {
    fn mark(&self, key: &[u8]) -> &AtomicU64 {
        &self.0[crc32c::crc32c(key) as usize % MARKS]
    }
}

impl Client {
    /// Whether this client has lately met others at a key.
    pub(crate) fn is_contended(&self, key: &[u8]) -> bool {
        let mark = self.shared.contended.mark(key).load(Ordering::Relaxed);
        mark != 0 && self.now().as_micros() < mark
    }

    pub(crate) fn note_contended(&self, key: &[u8]) {
        self.shared.contended.mark(key).store((self.now() + MARKED).as_micros(), Ordering::Relaxed);
    }
}

/// The attempts at one change, until the client's deadline. Clients that conflict at a key take turns there, so that all of them
/// succeed, wherever they are. Dropping it lets others have their turn.
pub(crate) struct Retry {
    client: Client,
    until: Timestamp,
    attempts: u32,
    pause: Duration,
    /// The keys at which this change has a turn, in order.
    keys: BTreeSet<Vec<u8>>,
    /// When the first of these turns was granted.
    since: Timestamp,
}

impl Retry {
    pub(crate) fn new(client: &Client) -> Self {
        let client = client.with(|options| options.turn = draw(client));
        Self {
            until: client.now() + client.deadline(),
            client,
            since: Timestamp::ZERO,
            attempts: 0,
            pause: MIN_PAUSE,
            keys: BTreeSet::new(),
        }
    }

    /// The client for the next attempt.
    pub(crate) fn client(&self) -> Client {
        // Its first turns may have run out while it waited for the last. Their next holders now wait for it, so it must
        // not give way to them.
        let turn = if self.keys.len() > 1 { 0 } else { self.client.options.turn };
        let mut client = self.client.until(self.until);
        client.options.turn = turn;
        client
    }

    /// Waits before the first attempt if others are changing the same key.
    ///
    /// # Errors
    /// As [`Retry::wait`].
    pub(crate) async fn begin(&mut self, key: &[u8]) -> Result<(), TransactionError> {
        if self.client.is_contended(key) {
            Box::pin(self.take_turns(BTreeSet::from([key.to_vec()]))).await?;
        }
        Ok(())
    }

    /// Takes turns from the next wait on, also at several keys.
    pub(crate) fn insist(&mut self) {
        self.attempts = self.attempts.max(PATIENCE);
    }

    /// Waits before the next attempt, because this one met others at some of these keys.
    ///
    /// # Errors
    /// At the deadline: [`TransactionError::Contended`], or why the keys' leaders could not be asked.
    pub(crate) async fn wait<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> Result<(), TransactionError> {
        let keys: BTreeSet<_> = keys.into_iter().map(<[u8]>::to_vec).collect();
        self.attempts += 1;
        // Back off unless a turn will help. Despite a turn, a plain write or an open transaction can interfere.
        if keys.len() > 1 || !self.keys.is_empty() {
            self.rest().await;
        }
        let has_turns =
            self.client.now().since(self.since) < FRESH && keys.iter().take(MAX_TURNS).eq(&self.keys);
        if keys.len() > 1 && (self.attempts < PATIENCE || has_turns) {
            return if self.left() >= MIN_LEFT { Ok(()) } else { Err(TransactionError::Contended) };
        }
        if let [key] = keys.iter().collect::<Vec<_>>()[..] {
            self.client.note_contended(key);
        }
        Box::pin(self.take_turns(keys)).await
    }

    async fn take_turns(&mut self, keys: BTreeSet<Vec<u8>>) -> Result<(), TransactionError> {
        let wanted: BTreeSet<_> = keys.into_iter().take(MAX_TURNS).collect();
        // All ask in the same order, and never for an earlier key than one that they hold: so none wait in a circle.
        if self.keys != wanted || wanted.len() > 1 {
            self.end();
            self.client.options.turn = draw(&self.client);
            self.keys.clone_from(&wanted);
        }
        for (number, key) in wanted.iter().enumerate() {
            self.ask(key).await?;
            if number == 0 {
                self.since = self.client.now();
            }
        }
        Ok(())
    }

    async fn ask(&self, key: &[u8]) -> Result<(), TransactionError> {
        let turn = Watch::Turn { key: key.to_vec(), turn: self.client.options.turn, is_over: false };
        let client = self.client();
        let result = tokio::time::timeout(self.left(), Call::new(&client, Action::Wait(turn)).run()).await;
        match result {
            // While time is left, try again even if no turn was granted: the attempt may succeed without one.
            _ if self.left() >= MIN_LEFT => Ok(()),
            Ok(Err(error)) => Err(error.into()),
            Ok(Ok(_)) | Err(_) => Err(TransactionError::Contended),
        }
    }

    fn left(&self) -> Duration {
        self.until.since(self.client.now())
    }

    async fn rest(&mut self) {
        let share = lock(&self.client.shared.router.rng).random_range(0.2..1.0);
        tokio::time::sleep(self.pause.mul_f64(share).min(self.left())).await;
        self.pause = (self.pause * 2).min(MAX_PAUSE);
    }

    /// Ends this client's turns, in the background.
    fn end(&mut self) {
        let keys = std::mem::take(&mut self.keys);
        if keys.is_empty() {
            return;
        }
        let client = self.client.with_deadline(END_TIMEOUT);
        let calls = async move {
            let calls = keys.into_iter().map(|key| {
                let turn = Watch::Turn { key, turn: client.options.turn, is_over: true };
                let mut call = Call::new(&client, Action::Wait(turn));
                async move { call.run().await }
            });
            join_all(ALL_AT_ONCE, calls).await;
        };
        // Without a runtime, the turns end by themselves.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            drop(runtime.spawn(boxed(calls)));
        }
    }
}

impl Drop for Retry {
    fn drop(&mut self) {
        self.end();
    }
}

/// Draws a new id for [`Watch::Turn`].
fn draw(client: &Client) -> u32 {
    lock(&client.shared.router.rng).random_range(1..=u32::MAX)
}
