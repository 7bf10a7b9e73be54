//! Scripts in the swarm: a client that sent a text to one member can name it by its hash at every other one.
//!
//! Each script is a dataset, named by its hash: so it is there after a restart, moves with the members, and is no key that
//! `SCAN` or `FLUSHALL` would find. A client must expect that a script is forgotten, and then sends it again. So what cannot be
//! stored is no error: this server remembers it for a while.

use std::collections::HashSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::TryStreamExt as _;
use tokio::time::{sleep, timeout};

use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::RedisTransaction;
use crate::redis::reply::Reply;
use crate::redis::scripts::{MAX_SCRIPT_BYTES, Script, ScriptCommand, ScriptHash};
use roundtable_client::{Client, DatasetError, Error};
use roundtable_core::dataset::{Format, SCRIPT_PREFIX};
use roundtable_core::time::Timestamp;
use roundtable_net::future::try_join_all;

/// Bytes per record of such a dataset.
const RECORD_BYTES: usize = 64 * 1024;
/// A server adds no more scripts when the swarm has this many. Only an application that writes a new text for each call
/// reaches it.
const MAX_STORED: usize = 1000;
/// Time between two counts of the scripts in the swarm. Until the next one, a server counts only what it adds itself.
const COUNT_PAUSE: Duration = Duration::from_secs(600);
/// A server waits for a script that the swarm has for this part of a command's time, before it stores it again.
const READ_SHARE: u32 = 8;
/// A client waits for this part of a command's time until its script is stored.
const ADD_SHARE: u32 = 3;
/// Pause after a script could not be stored.
const ADD_PAUSE: Duration = Duration::from_secs(10);
/// Scripts that are looked for or removed at the same time.
const PARALLEL: usize = 16;

fn name(hash: ScriptHash) -> String {
    format!("{SCRIPT_PREFIX}{hash}")
}

impl PipelineStore<'_> {
    /// Scripts belong to the server, whatever the rights of the client that runs them.
    fn keeper(&self) -> Result<Client, Error> {
        Ok(self.client()?.internal().on_behalf_of(None))
    }

    /// Finds the texts of scripts that a client named by their hashes.
    pub(super) async fn find_scripts(&self, transaction: &RedisTransaction) -> Result<(), Error> {
        let mut unknown = HashSet::new();
        for invocation in transaction.scripts().collect::<Vec<_>>() {
            if invocation.script.get().is_some() || unknown.contains(&invocation.hash) {
                continue;
            }
            if let Some(script) = self.find_script(invocation.hash).await? {
                invocation.script.get_or_init(|| script);
            } else {
                unknown.insert(invocation.hash);
            }
        }
        Ok(())
    }

    async fn find_script(&self, hash: ScriptHash) -> Result<Option<Arc<Script>>, Error> {
        if let Some(script) = self.shared.scripts.known(hash) {
            return Ok(Some(script));
        }
        let text = match self.read_script(hash).await {
            Ok(text) => text,
            Err(DatasetError::Store(error)) => return Err(error),
            // The script or its blocks are gone: the client sends it again.
            Err(_) => return Ok(None),
        };
        let script = self.shared.scripts.remember(text).ok().filter(|script| script.hash == hash);
        Ok(script.inspect(|script| script.is_kept.store(true, Ordering::Relaxed)))
    }

    async fn read_script(&self, hash: ScriptHash) -> Result<Vec<u8>, DatasetError> {
        let reader = self.keeper()?.dataset(name(hash)).read().await?;
        let mut text = Vec::new();
        let mut blocks = pin!(reader.blocks());
        while text.len() <= MAX_SCRIPT_BYTES
            && let Some(block) = blocks.try_next().await?
        {
            Format::Records.records(&block).for_each(|record| text.extend_from_slice(record));
        }
        Ok(text)
    }

    /// Adds a script to the swarm, unless it is there.
    pub(super) async fn keep_script(&self, script: &Script) {
        let now = self.client.internal().now();
        let is_valid = || self.shared.scripts.known(script.hash).is_some();
        let is_paused = now.as_micros() < self.shared.scripts.add_after.load(Ordering::Relaxed);
        if script.is_kept.load(Ordering::Relaxed)
            || is_paused
            || self.client.internal().only_reads()
            || !is_valid()
        {
            return;
        }
        self.count_scripts(now).await;
        if self.shared.scripts.stored.load(Ordering::Relaxed) >= MAX_STORED {
            return;
        }
        match timeout(self.client.internal().deadline() / ADD_SHARE, self.add_script(script)).await {
            Ok(Ok(())) => script.is_kept.store(true, Ordering::Relaxed),
            failed => {
                self.shared.scripts.add_after.store((now + ADD_PAUSE).as_micros(), Ordering::Relaxed);
                tracing::debug!(script = %script.hash, ?failed, "a script is known to this node only");
            }
        }
    }

    /// Counts the scripts in the swarm from time to time: other servers add some, too, and remove them.
    async fn count_scripts(&self, now: Timestamp) {
        if now.as_micros() < self.shared.scripts.count_after.load(Ordering::Relaxed) {
            return;
        }
        self.shared.scripts.count_after.store((now + COUNT_PAUSE).as_micros(), Ordering::Relaxed);
        match timeout(self.client.internal().deadline() / ADD_SHARE, self.script_names()).await {
            Ok(Ok(names)) => self.shared.scripts.stored.store(names.len(), Ordering::Relaxed),
            failed => tracing::debug!(?failed, "cannot count the scripts of the swarm"),
        }
    }

    /// Stores a script, unless the swarm has it and can read it.
    async fn add_script(&self, script: &Script) -> Result<(), DatasetError> {
        let dataset = self.keeper()?.dataset(name(script.hash));
        if dataset.info().await?.is_some() {
            match timeout(self.client.internal().deadline() / READ_SHARE, self.read_script(script.hash)).await
            {
                Ok(Ok(text)) if text == script.text => return Ok(()),
                Ok(Err(DatasetError::Store(error))) => return Err(error.into()),
                // Its blocks are lost.
                _ => dataset.remove().await?,
            };
        }
        let mut writer = match dataset.create(Format::Records).await {
            Err(DatasetError::Exists) => return Ok(()),
            writer => writer?,
        };
        self.shared.scripts.stored.fetch_add(1, Ordering::Relaxed);
        for record in script.text.chunks(RECORD_BYTES) {
            writer.write_record(record).await?;
        }
        match writer.finish().await {
            // Another client was faster.
            Err(DatasetError::Exists) | Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// The answer to `SCRIPT`.
    pub(super) async fn script_command(&self, command: &ScriptCommand) -> Result<Reply, ExecFailure> {
        let scripts = &self.shared.scripts;
        match command {
            ScriptCommand::Load(script) => {
                let checked = Arc::clone(script);
                let expired = sleep(self.client()?.internal().deadline());
                let check = scripts.threads.run(expired, move |interpreter, _| interpreter.check(&checked));
                if let Err(refusal) = check.await.map_err(ExecFailure::Interrupted)? {
                    scripts.forget(script.hash);
                    return Ok(refusal);
                }
                // Another server may have removed it.
                script.is_kept.store(false, Ordering::Relaxed);
                self.keep_script(script).await;
                Ok(Reply::bulk(script.hash.to_string()))
            }
            ScriptCommand::Exist(hashes) => {
                let look = |hash: Option<ScriptHash>| async move {
                    let Some(hash) = hash else { return Ok(Reply::Integer(0)) };
                    let exists = scripts.known(hash).is_some()
                        || self.keeper()?.dataset(name(hash)).info().await?.is_some();
                    Ok::<_, Error>(Reply::count(exists))
                };
                Ok(Reply::Array(try_join_all(PARALLEL, hashes.clone().into_iter().map(look)).await?))
            }
            ScriptCommand::Flush => {
                scripts.forget_all();
                let remove = |name| async { self.keeper()?.dataset(name).remove().await };
                try_join_all(PARALLEL, self.script_names().await?.into_iter().map(remove)).await?;
                scripts.stored.store(0, Ordering::Relaxed);
                Ok(Reply::OK)
            }
        }
    }

    /// The names of all datasets that are scripts.
    async fn script_names(&self) -> Result<Vec<Vec<u8>>, Error> {
        let names = self.keeper()?.datasets().map_ok(|(name, _)| name);
        names
            .try_filter(|name| std::future::ready(name.starts_with(SCRIPT_PREFIX.as_bytes())))
            .try_collect()
            .await
    }
}
