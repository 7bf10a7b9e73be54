//! The datasets that `sort` and `job run` need only while they run.
//!
//! Their owner removes them when it ends. In case it is killed, it also holds the lock that is named as their folder, and
//! the leader of a name's partition removes a dataset whose lock stays free. No backup has them.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

use super::datasets_led_by;
use crate::handle::{Client, Error};
use roundtable_core::id::{DatasetId, NodeId};

/// Ends the name of a folder whose owner holds its lock. Clients up to version 0.1.4 hold none.
const LEASED: &str = "-leased";
/// Time before each attempt to take the lock. Most commands end sooner, and never need it.
const CLAIM_PAUSE: Duration = Duration::from_secs(10);
/// Time between two looks of a member at the locks.
const LOOK_INTERVAL: Duration = Duration::from_secs(240);
/// A dataset goes when so many looks in a row find no owner. So its owner may be paused or cut off for 8 minutes.
const LOOKS: u32 = 3;

/// The names of a command's temporary datasets.
#[derive(Debug)]
pub struct Temporary {
    /// The name of the dataset with the command's input.
    pub input: Vec<u8>,
    /// The name of the dataset with its output.
    pub output: Vec<u8>,
    folder: String,
}

impl Temporary {
    /// The command is `sort` or `run`, and the id is random.
    pub(crate) fn new(command: &str, id: u64) -> Self {
        let folder = format!(".{command}/{id:016x}{LEASED}");
        let [input, output] = ["input", "output"].map(|name| format!("{folder}/{name}").into_bytes());
        debug_assert_eq!(folder_of(&input), Some(&*folder));
        Self { input, output, folder }
    }

    /// Gives `work` new names, and removes their datasets afterwards. The command is `sort` or `run`.
    pub async fn during<T>(client: &Client, command: &str, work: impl AsyncFnOnce(&Self) -> T) -> T {
        let names = Self::new(command, rand::random());
        names.own_during(client, Box::pin(work(&names))).await
    }

    /// Owns the datasets until `work` is done, and then removes them.
    pub(crate) async fn own_during<T>(&self, client: &Client, work: impl Future<Output = T>) -> T {
        let done = tokio::select! {
            biased;
            done = work => done,
            never = claim(client, &self.folder) => match never {},
        };
        self.remove(client).await;
        done
    }

    /// The datasets may not exist. The members remove what cannot be removed now.
    pub(crate) async fn remove(&self, client: &Client) {
        let [input, output] = [&self.input, &self.output].map(|name| client.dataset(name.clone()));
        drop(tokio::join!(input.remove(), output.remove()));
    }
}

async fn claim(client: &Client, folder: &str) -> Infallible {
    loop {
        sleep(CLAIM_PAUSE).await;
        if let Ok(guard) = client.lock(folder).note("temporary datasets").acquire().await {
            guard.lost().await;
        }
    }
}

/// Whether a dataset is needed only while a command runs, so that no verdict counts its blocks.
pub fn is_temporary(name: &[u8], id: DatasetId) -> bool {
    id.is_scratch() || folder_of(name).is_some()
}

/// The folder of a temporary dataset. `None`: the dataset is a user's.
pub(crate) fn folder_of(name: &[u8]) -> Option<&str> {
    let (folder, "input" | "output") = str::from_utf8(name).ok()?.rsplit_once('/')? else { return None };
    let (".sort" | ".run", id) = folder.strip_suffix(LEASED).unwrap_or(folder).split_once('/')? else {
        return None;
    };
    (id.len() == 16 && id.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(folder)
}

/// Removes the temporary datasets without an owner, in the partitions that this member leads.
pub async fn remove_abandoned(client: &Client, me: NodeId) -> Infallible {
    let mut looks = BTreeMap::new();
    loop {
        sleep(LOOK_INTERVAL).await;
        let before = std::mem::take(&mut looks);
        // During an outage, no owner can hold its lock, so the count starts again.
        for name in unowned(client, me).await.unwrap_or_default() {
            let count = before.get(&name).unwrap_or(&0) + 1;
            if count < LOOKS || client.dataset(name.clone()).remove().await.is_err() {
                looks.insert(name, count);
            }
        }
    }
}

async fn unowned(client: &Client, me: NodeId) -> Result<Vec<Vec<u8>>, Error> {
    let mut names = Vec::new();
    for (name, _) in datasets_led_by(client, me, b".").await? {
        if let Some(folder) = folder_of(&name).filter(|folder| folder.ends_with(LEASED))
            && client.lock_state(folder).await?.is_none()
        {
            names.push(name);
        }
    }
    Ok(names)
}
