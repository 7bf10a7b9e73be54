//! A node's data directory: its identity, its swarm and the members it knows there, and the store of its replicas.
//!
//! The identity is created with the directory and belongs to it: a node that has left its swarm and starts again is a
//! new node. The swarm file names the node's current swarm among those with data here. It is written once the log of
//! that swarm exists, and removed before the data is. So if the identity, the swarm file or the log is missing, it
//! was lost, and with it votes and acknowledged writes: the node must not continue.
//!
//! **A removed node** gets a new identity at its first start without a replica. It keeps the swarm file, so it finds
//! the members and never creates another swarm.
//!
//! **Old data.** A node whose swarm has dissolved keeps the data until it enters another swarm, and returns to the
//! old one if it restarts before that. What may be a last copy is never deleted: it is renamed, and a warning says
//! so.

pub(crate) mod account;
mod closing;
mod former;
mod info;
mod labels;
mod older;
pub(crate) mod restoring;
mod superseded;

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub(super) use former::FormerSwarm;
pub use info::DataDirInfo;
pub(super) use info::LastStart;
pub(super) use labels::SavedLabels;

use closing::CLOSE_TIMEOUT;
use roundtable_client::backup::Header;
use roundtable_core::access::{AccessList, Secret};
use roundtable_core::codec::{DecodeError, decode, encode};
use roundtable_core::data_dir::{DataError, FileError, IDENTITY_FILE, Progress, SWARM_FILE, StoreError};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::os;
use roundtable_core::sync::lock;
use roundtable_net::Identity;
use roundtable_protocol::{HeldData, MemberNotes, RememberedMember, Resume};
use roundtable_replication::{LargeSnapshot, Write};
use roundtable_ring::{Growth, Hosts, PartitionCount, PlacementPolicy};
use roundtable_state_machine::LocalCopy;
use roundtable_storage::{BLOCKS_DIRECTORY, DataDir, Event, Finding, Store, StoreConfig, SubmitError};
use roundtable_wire::StorageStatus;
use superseded::SupersededCopies;

/// The hosts of the members, with their swarm. A node also works without this file.
const HOSTS_FILE: &str = "hosts";
/// The [`MemberNotes`], with their swarm. A node also works without this file.
const NOTES_FILE: &str = "notes";
/// The past members, with their swarm. A node also works without this file.
const PAST_FILE: &str = "past";
/// How far the swarm has grown, with its id; none if it hasn't. A node also works without this file.
const GROWTH_FILE: &str = "growth";
/// The placement policy, with its swarm; none while it is blank. Without this file, a node learns it from the others.
const POLICY_FILE: &str = "policy";
/// Incarnations reserved for each start of a node: those of one start are above all of the previous start.
const INCARNATIONS_PER_START: u64 = 1 << 32;
/// Starts are counted no further; that would take a restart every second for 68 years.
const MAX_STARTS: u64 = (1 << 31) - 1;
/// How soon to retry writing a small file after the disk was full.
const SAVE_RETRY: Duration = Duration::from_millis(500);
/// Free disk space that a node needs to enter a swarm, in bytes: the start of its log, its reserve, and some to
/// continue with.
const MIN_FREE_BYTES: u64 = 16 * 1024 * 1024;

/// A data directory, with the store of the node's swarm.
#[derive(Debug)]
pub(super) struct NodeDirectory {
    dir: DataDir,
    /// As the directory has it.
    level: Level,
    config: StoreConfig,
    swarm: Option<SwarmFile>,
    /// The node's previous swarm, until it enters another one.
    previous: Option<LeftSwarm>,
    /// This node, if its leave is noted as a [`FormerSwarm`].
    noted_node: Option<NodeId>,
    store: Option<Store>,
    /// Batches that did not fit into the store's queue.
    backlog: VecDeque<(u64, Vec<Write>)>,
    /// No batch is written until these are saved.
    superseded: SupersededCopies,
    /// Partitions of which the store needs a snapshot.
    wanted: BTreeSet<PartitionId>,
    /// Whether the disk was last reported as full.
    full: bool,
    /// Whether the store reports a full disk.
    store_full: bool,
    /// Writes the swarm file when members change; one write at a time.
    saving: JoinSet<Result<(), FileError>>,
    /// The swarm that the file belongs to. Locked while the file is written, moved or removed.
    owner: Owner,
    unsaved: bool,
    /// Written with the swarm file.
    hosts: Hosts,
    notes: MemberNotes,
    growth: Growth,
    policy: PlacementPolicy,
    /// While the access list is not on the disk: cancelled when it is.
    access_saved: Option<CancellationToken>,
    /// When to retry writing the swarm file after the disk was full.
    save_at: Option<Instant>,
    /// The tasks that keep the directory locked. A write of the swarm file may outlive this.
    holding: TaskTracker,
}

type Owner = Arc<Mutex<Option<SwarmId>>>;

/// A swarm that the node is no longer in, but whose file and data still exist.
#[derive(Debug, Clone, Copy)]
struct LeftSwarm {
    swarm: SwarmId,
    holds: HeldData,
}

/// What is stored about the swarm beside its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct SwarmFile {
    name: String,
    swarm: SwarmId,
    partitions: u32,
    secret: Option<Hidden<[u8; 32]>>,
    /// How often this node has started in the swarm.
    starts: u64,
    members: Vec<RememberedMember>,
    /// Stored after the other fields of the file; left out if the list is blank.
    #[serde(skip)]
    access: Option<AccessList>,
}

impl SwarmFile {
    fn set_access(&mut self, list: &AccessList) {
        self.secret = Some(Hidden(*list.secret().as_bytes()));
        self.access = (!list.is_blank()).then(|| list.clone());
    }

    fn encode(&self) -> Vec<u8> {
        match &self.access {
            Some(list) => encode(&(Some(self), list)),
            None => encode(&Some(self)),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Option<Self>, DecodeError> {
        decode(bytes).or_else(|_| {
            let (file, list): (Option<Self>, AccessList) = decode(bytes)?;
            Ok(file.map(|file| Self { access: Some(list), ..file }))
        })
    }
}

/// The contents of an opened directory.
#[derive(Debug)]
pub(super) struct OpenedData {
    pub(super) data: NodeDirectory,
    pub(super) identity: Identity,
    /// The swarm that the node is in.
    pub(super) swarm: Option<PreviousSwarm>,
}

/// The swarm that a node was in before it restarted.
#[derive(Debug)]
pub(super) struct PreviousSwarm {
    pub(super) name: String,
    pub(super) secret: Option<Secret>,
    pub(super) access: Option<AccessList>,
    pub(super) resume: Resume,
}

impl NodeDirectory {
    /// Opens a directory and reads everything in it. Blocks. A full disk does not keep a node from returning to its
    /// swarm.
    pub(super) fn open(
        path: &Path,
        config: StoreConfig,
        progress: impl FnMut(Progress),
    ) -> Result<OpenedData, DataError> {
        Self::read(path, config, progress).map_err(|error| or_full(error, path))
    }

    fn read(
        path: &Path,
        config: StoreConfig,
        mut progress: impl FnMut(Progress),
    ) -> Result<OpenedData, DataError> {
        let dir = DataDir::open(path)?;
        let mut data = Self {
            level: dir.level()?,
            dir,
            config: config.for_disk_of(path),
            swarm: None,
            previous: None,
            noted_node: None,
            store: None,
            backlog: VecDeque::new(),
            wanted: BTreeSet::new(),
            full: false,
            store_full: false,
            saving: JoinSet::new(),
            owner: Owner::default(),
            unsaved: false,
            hosts: Hosts::new(),
            notes: MemberNotes::default(),
            superseded: SupersededCopies::default(),
            growth: Growth::default(),
            policy: PlacementPolicy::default(),
            access_saved: None,
            save_at: None,
            holding: TaskTracker::new(),
        };
        let file = data.load_swarm()?;
        data.check_parts(file.as_ref().map(|file| file.swarm))?;
        let mut identity = data.identity()?;
        let Some(mut file) = file else {
            return Ok(OpenedData { data, identity, swarm: None });
        };
        file.starts = (file.starts + 1).min(MAX_STARTS);
        match data.save(&file) {
            // The next start may get the same number: other members then take a moment longer to tell the two apart.
            Err(error) if error.is_full() => data.save_later(),
            result => result?,
        }
        let mut open = || Store::open(&data.dir, file.swarm, data.config.clone(), &mut progress);
        let (mut store, mut recovered) = open()?;
        if data.is_of_protocol_6(file.swarm) && data.translate(&store, &recovered.stored)? {
            drop((store, recovered));
            (store, recovered) = open()?;
        }
        if recovered.stored.replicas.is_empty() && file.members.is_empty() && recovered.findings.is_empty() {
            drop(store);
            data.remove(file.swarm)?;
            data.save_at = None;
            data.unsaved = false;
            return Ok(OpenedData { data, identity, swarm: None });
        }
        let partitions = PartitionCount::new(file.partitions).map_err(|_| data.odd(SWARM_FILE))?;
        data.hosts = data.load_of(file.swarm, HOSTS_FILE).unwrap_or_default();
        data.notes = data.load_of(file.swarm, NOTES_FILE).unwrap_or_default();
        data.notes.past = data.load_of(file.swarm, PAST_FILE).unwrap_or_default();
        data.growth = data.load_of(file.swarm, GROWTH_FILE).unwrap_or_default();
        data.policy = data.load_of(file.swarm, POLICY_FILE).unwrap_or_default();
        if data.policy.has_removed(identity.node_id()) && recovered.stored.replicas.is_empty() {
            identity = data.new_identity()?;
            data.notes.is_joining = true;
        }
        let swarm = PreviousSwarm {
            name: file.name.clone(),
            secret: file.secret.map(|Hidden(secret)| Secret::from_bytes(secret)),
            access: file.access.clone(),
            resume: Resume {
                swarm: file.swarm,
                partitions,
                growth: data.growth,
                policy: data.policy.clone(),
                lineage: data.lineage_of(file.swarm),
                level: data.level,
                incarnation: file.starts * INCARNATIONS_PER_START,
                members: file.members.clone(),
                hosts: data.hosts.clone(),
                notes: data.notes.clone(),
                stored: recovered.stored,
                findings: recovered.findings.iter().map(Finding::to_string).collect(),
            },
        };
        data.store = Some(store);
        *lock(&data.owner) = Some(file.swarm);
        data.swarm = Some(file);
        Ok(OpenedData { data, identity, swarm: Some(swarm) })
    }

    pub(super) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Tracks the tasks that keep the directory locked.
    pub(super) fn holding(&self) -> TaskTracker {
        self.holding.clone()
    }

    /// Checks that all parts of the current swarm exist. What a crash left of other swarms is removed or set aside.
    fn check_parts(&self, current: Option<SwarmId>) -> Result<(), DataError> {
        let missing = |path| Err(DataError::Missing { path });
        if let Some(swarm) = current {
            if !self.dir.has_log(swarm)? {
                return missing(self.dir.path().join(swarm.to_string()));
            }
            if self.dir.load(IDENTITY_FILE)?.is_none_or(|identity| identity.is_empty()) {
                return missing(self.dir.path().join(IDENTITY_FILE));
            }
        }
        for swarm in self.dir.swarms()?.into_iter().filter(|swarm| Some(*swarm) != current) {
            if self.is_blank(swarm)? {
                // The node stopped when it had only just entered this swarm.
                self.dir.remove_swarm(swarm)?;
            } else if current.is_none() && !self.dir.has_put_away(SWARM_FILE, swarm)? {
                return missing(self.dir.path().join(SWARM_FILE));
            } else {
                self.set_aside(swarm, current.is_none())?;
            }
        }
        Ok(())
    }

    fn is_blank(&self, swarm: SwarmId) -> Result<bool, DataError> {
        match Store::open(&self.dir, swarm, self.config.clone(), |_| {}) {
            Ok((_, recovered)) => {
                Ok(recovered.stored.replicas.is_empty()
                    && recovered.findings.iter().all(Finding::is_harmless))
            }
            Err(StoreError::Forgotten { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes the swarm that the node is in. If the node stops halfway, it is in no swarm.
    fn remove(&self, swarm: SwarmId) -> Result<(), FileError> {
        self.dir.put_away(SWARM_FILE, swarm)?;
        self.dir.remove_swarm(swarm)
    }

    /// Keeps the data of a swarm under another name, with the node's identity there if it `left`.
    fn set_aside(&self, swarm: SwarmId, left: bool) -> Result<(), FileError> {
        if left {
            self.dir.put_away(IDENTITY_FILE, swarm)?;
        }
        let root = self.dir.path();
        let name = swarm.to_string();
        // Blocks on another disk stay there. No node deletes them, since none has given their swarm up.
        if !root.join(BLOCKS_DIRECTORY).is_symlink()
            && let Err(source) =
                os::rename(&root.join(BLOCKS_DIRECTORY).join(&name), &root.join(&name).join(BLOCKS_DIRECTORY))
            && !matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::CrossesDevices)
        {
            return Err(FileError::Io { path: root.join(BLOCKS_DIRECTORY), source });
        }
        let path = self.dir.set_aside(swarm)?;
        tracing::warn!(
            "this node is no longer in the swarm {swarm}, but may have the last copy of its data, which is kept \
             in {}. Delete it if you don't need it. To continue with it, see `operations`.",
            path.display()
        );
        Ok(())
    }

    fn identity(&self) -> Result<Identity, DataError> {
        match self.dir.load(IDENTITY_FILE)? {
            Some(bytes) if !bytes.is_empty() => {
                let bytes = <[u8; 32]>::try_from(&bytes[..]).map_err(|_| self.odd(IDENTITY_FILE))?;
                Ok(Identity::from_bytes(bytes))
            }
            _ => self.new_identity(),
        }
    }

    fn new_identity(&self) -> Result<Identity, DataError> {
        let identity = Identity::generate();
        self.dir.save(IDENTITY_FILE, &identity.to_bytes())?;
        Ok(identity)
    }

    fn load_swarm(&self) -> Result<Option<SwarmFile>, DataError> {
        match self.dir.load(SWARM_FILE)? {
            Some(bytes) => SwarmFile::decode(&bytes).map_err(|_| self.odd(SWARM_FILE)),
            None => Ok(None),
        }
    }

    /// The contents of a file that names its swarm.
    fn load_of<T: DeserializeOwned>(&self, swarm: SwarmId, name: &str) -> Option<T> {
        let (of, contents): (SwarmId, T) = decode(&self.dir.load(name).ok()??).ok()?;
        (of == swarm).then_some(contents)
    }

    fn save(&self, file: &SwarmFile) -> Result<(), FileError> {
        self.dir.save(SWARM_FILE, &file.encode())
    }

    fn odd(&self, name: &str) -> DataError {
        DataError::Contents { path: self.dir.path().join(name).display().to_string() }
    }

    /// Enters a swarm, whose data is kept from now on. Blocks for some milliseconds.
    pub(super) fn begin(
        &mut self,
        name: &str,
        access: Option<&AccessList>,
        swarm: SwarmId,
        partitions: PartitionCount,
        level: Level,
    ) -> Result<(), DataError> {
        let mut file = SwarmFile {
            name: name.to_owned(),
            swarm,
            partitions: partitions.get(),
            secret: None,
            starts: 1,
            members: Vec::new(),
            access: None,
        };
        if let Some(list) = access {
            file.set_access(list);
        }
        let owner = Arc::clone(&self.owner);
        let mut owner = lock(&owner);
        *owner = Some(swarm);
        // A restart must not find the previous swarm with the level of this one.
        if level != self.level
            || self
                .previous
                .is_some_and(|previous| previous.swarm == swarm || previous.holds == HeldData::Data)
        {
            self.retire_previous()?;
        }
        self.set_level(level).map_err(|error| or_full(error.into(), self.dir.path()))?;
        let store = match self.enter(&file) {
            Err(DataError::Full { .. }) if self.previous.is_some() => {
                self.retire_previous()?;
                self.enter(&file)
            }
            entered => entered,
        }?;
        if let Some(previous) = self.previous.take() {
            self.dir.remove_swarm(previous.swarm)?;
        }
        self.swarm = Some(file);
        self.growth = Growth::default();
        self.policy = PlacementPolicy::default();
        self.store = Some(store);
        Ok(())
    }

    /// Saves the level of the swarm. Blocks for some milliseconds.
    pub(super) fn set_level(&mut self, level: Level) -> Result<(), FileError> {
        if level != self.level {
            self.dir.set_level(level)?;
            self.level = level;
        }
        Ok(())
    }

    fn enter(&self, file: &SwarmFile) -> Result<Store, DataError> {
        let full = |error: DataError| or_full(error, self.dir.path());
        let (store, _) = Store::open(&self.dir, file.swarm, self.config.clone(), |_| {})
            .map_err(|error| full(error.into()))?;
        self.save(file).map_err(|error| full(error.into()))?;
        Ok(store)
    }

    /// Removes the previous swarm, or sets it aside, before the node enters another one.
    fn retire_previous(&mut self) -> Result<(), FileError> {
        match self.previous.take() {
            Some(LeftSwarm { swarm, holds: HeldData::Data }) => {
                self.dir.put_away(SWARM_FILE, swarm)?;
                self.set_aside(swarm, false)
            }
            Some(LeftSwarm { swarm, .. }) => self.remove(swarm),
            None => Ok(()),
        }
    }

    /// The swarm has dissolved, or the node has left it. If it `left`, its identity is deleted as well.
    pub(super) fn abandon(&mut self, left: bool, holds: HeldData) -> Result<(), DataError> {
        self.store = None;
        self.backlog.clear();
        self.wanted.clear();
        self.unsaved = false;
        self.save_at = None;
        self.store_full = false;
        self.access_saved = None;
        let owner = Arc::clone(&self.owner);
        let mut owner = lock(&owner);
        *owner = None;
        // Ignore how a pending save ends: one that found the disk full would be retried.
        self.saving = JoinSet::new();
        let mut unnoted = None;
        if let Some(file) = self.swarm.take() {
            self.previous = Some(LeftSwarm { swarm: file.swarm, holds });
            // First, so that a crash leaves the swarm in one of the two files.
            if left && self.note_leave(&file, holds).is_err() {
                unnoted = Some(file);
            }
        }
        match self.previous {
            Some(LeftSwarm { swarm, holds: HeldData::Data }) if left => {
                self.previous = None;
                self.dir.put_away(SWARM_FILE, swarm)?;
                self.set_aside(swarm, true)?;
            }
            Some(LeftSwarm { holds, .. }) if left || holds == HeldData::Nothing => self.retire_previous()?,
            _ => {}
        }
        if left {
            self.dir.forget(IDENTITY_FILE)?;
            self.dir.forget(HOSTS_FILE)?;
            self.dir.forget(NOTES_FILE)?;
            self.dir.forget(PAST_FILE)?;
            self.dir.forget(GROWTH_FILE)?;
            self.dir.forget(POLICY_FILE)?;
        }
        // A full disk may have room now.
        if let Some(Err(error)) = unnoted.map(|file| self.note_leave(&file, holds)) {
            tracing::warn!(%error, "the leave is not noted, so the next start may create a second swarm. Give it a ticket to join.");
        }
        Ok(())
    }

    /// Persists the members to look for after a restart, in the background.
    pub(super) fn remember(&mut self, members: Vec<RememberedMember>, hosts: Hosts, notes: MemberNotes) {
        if let Some(file) = &mut self.swarm
            && (file.members != members || self.hosts != hosts || self.notes != notes)
        {
            file.members = members;
            self.hosts = hosts;
            self.notes = notes;
            self.unsaved = true;
            self.save_soon();
        }
    }

    /// Persists how far the swarm has grown, in the background.
    pub(super) fn keep_growth(&mut self, growth: Growth) {
        if std::mem::replace(&mut self.growth, growth) != growth {
            self.unsaved = true;
            self.save_soon();
        }
    }

    /// Persists the placement policy, in the background.
    pub(super) fn keep_policy(&mut self, policy: PlacementPolicy) {
        if self.policy != policy {
            self.policy = policy;
            self.unsaved = true;
            self.save_soon();
        }
    }

    /// Persists the access list in the background. The token is cancelled when that is done; `None`: there is nothing to
    /// wait for.
    pub(super) fn keep_access(&mut self, list: &AccessList) -> Option<CancellationToken> {
        let file = self.swarm.as_mut()?;
        if file.access.as_ref() != Some(list) {
            file.set_access(list);
            self.unsaved = true;
            self.access_saved.get_or_insert_default();
            self.save_soon();
        }
        self.access_saved.clone()
    }

    fn save_soon(&mut self) {
        let is_time = self.save_at.is_none_or(|at| Instant::now() >= at);
        if self.unsaved
            && is_time
            && self.saving.is_empty()
            && let Some(file) = &self.swarm
        {
            self.unsaved = false;
            let owner = Arc::clone(&self.owner);
            let id = file.swarm;
            let hosts = encode(&(file.swarm, &self.hosts));
            let file = file.encode();
            let notes = encode(&(id, &self.notes));
            let past = encode(&(id, &self.notes.past));
            // A tuple drops in order: the lock ends before the token does.
            let held = (self.dir.clone(), self.holding.token());
            let growth = (self.growth > Growth::default()).then(|| encode(&(id, self.growth)));
            let policy = (!self.policy.is_blank()).then(|| encode(&(id, &self.policy)));
            self.saving.spawn_blocking(move || {
                let (dir, _token) = &held;
                let owner = lock(&owner);
                // The node may have entered another swarm meanwhile.
                if *owner != Some(id) {
                    return Ok(());
                }
                // First, so that a crash leaves a replaced member in one of the two files.
                dir.save(PAST_FILE, &past)?;
                dir.save(SWARM_FILE, &file)?;
                policy.map_or(Ok(()), |policy| dir.save(POLICY_FILE, &policy))?;
                dir.save(HOSTS_FILE, &hosts)?;
                dir.save(NOTES_FILE, &notes)?;
                growth.map_or(Ok(()), |growth| dir.save(GROWTH_FILE, &growth))
            });
        }
    }

    /// The disk is too full for the swarm file. The old file is as good as after a crash.
    fn save_later(&mut self) {
        self.unsaved = true;
        self.save_at = Some(Instant::now() + SAVE_RETRY);
    }

    /// Handles the result of writing the swarm file.
    fn saved(&mut self, result: Result<Result<(), FileError>, JoinError>) -> Result<(), FileError> {
        match result {
            // A deleted directory counts as a full disk: the node may have the last copy of its keys in memory.
            Ok(Err(error)) if error.is_full() || !self.path().join(SWARM_FILE).exists() => self.save_later(),
            Ok(Err(error)) => return Err(error),
            Ok(Ok(())) => {
                self.save_at = None;
                if let Some(saved) = self.access_saved.take_if(|_| !self.unsaved) {
                    saved.cancel();
                }
            }
            // The save was cancelled.
            Err(_) => {}
        }
        self.save_soon();
        Ok(())
    }

    /// Persists a batch.
    pub(super) fn persist(&mut self, batch: u64, writes: Vec<Write>) {
        self.backlog.push_back((batch, writes));
        self.submit();
    }

    /// Writes a large snapshot beside the batches.
    pub(super) fn save_snapshot(&self, snapshot: LargeSnapshot) {
        if let Some(store) = &self.store {
            store.save(snapshot);
        }
    }

    /// A large snapshot is not needed.
    pub(super) fn discard_snapshot(&self, id: u64) {
        if let Some(store) = &self.store {
            store.discard(id);
        }
    }

    /// Saves a replica that a recovery has replaced, ahead of the next batch.
    pub(super) fn keep_superseded(&mut self, copy: LocalCopy) {
        self.superseded.add(copy);
    }

    fn submit(&mut self) {
        if let Some(file) = &self.swarm {
            let partitions = file.partitions << self.growth.depth();
            self.superseded.start(self.dir.path(), || Header::new(file.swarm, &file.name, partitions));
        }
        let Some(store) = self.store.as_ref().filter(|_| self.superseded.are_saved()) else { return };
        while let Some((batch, writes)) = self.backlog.pop_front() {
            match store.submit(batch, writes) {
                Ok(()) => {}
                Err(SubmitError::Busy(writes)) => return self.backlog.push_front((batch, writes)),
                // The store reports this itself, as an event.
                Err(_) => return,
            }
        }
    }

    /// Whether the store has capacity for what the node's next steps may persist. While it has none, the node takes
    /// no inputs.
    pub(super) fn can_accept(&self) -> bool {
        self.backlog.is_empty() && self.store.as_ref().is_none_or(Store::can_accept)
    }

    /// The next event of the disk.
    pub(super) async fn next_event(&mut self) -> Event {
        loop {
            let full = self.store_full || self.save_at.is_some();
            if std::mem::replace(&mut self.full, full) != full {
                return if full { Event::Full } else { Event::NotFull };
            }
            let store = self.store.as_ref();
            let save_at = self.save_at.filter(|_| self.saving.is_empty());
            let event = async {
                match store {
                    Some(store) => store.next_event().await,
                    None => std::future::pending().await,
                }
            };
            let save_again = async {
                match save_at {
                    Some(at) => sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                event = event => match event {
                    Event::Full => self.store_full = true,
                    Event::NotFull => self.store_full = false,
                    event => return event,
                },
                Some(saved) = self.saving.join_next() => {
                    if let Err(error) = self.saved(saved) {
                        return Event::Failed(Arc::new(io::Error::other(error)));
                    }
                }
                Some(saved) = self.superseded.next_saved() => match saved {
                    Ok(()) => self.submit(),
                    Err(error) => return Event::Failed(Arc::new(error)),
                },
                () = save_again => self.save_soon(),
            }
        }
    }

    /// Handles an event before `Protocol` does.
    pub(super) fn note(&mut self, event: &Event) {
        match event {
            Event::Persisted(_) => self.submit(),
            Event::SnapshotNeeded(partitions) => self.wanted.extend(partitions),
            Event::Saved(_) | Event::Full | Event::NotFull | Event::Failed(_) => {}
        }
    }

    /// See [`Store::take_longest_sync`].
    pub(super) fn take_longest_sync(&self) -> Option<Duration> {
        self.store.as_ref()?.take_longest_sync()
    }

    /// See [`StoreStats::log_growth_bytes`](roundtable_storage::StoreStats::log_growth_bytes).
    pub(super) fn log_growth_bytes(&self) -> u64 {
        self.store.as_ref().map_or(0, |store| store.stats().log_growth_bytes)
    }

    /// What is left of the log's reserve, if the disk is full. Otherwise 0.
    pub(super) fn reserve_bytes(&self) -> u64 {
        self.store.as_ref().filter(|_| self.full).map_or(0, |store| store.stats().reserve_bytes)
    }

    /// See [`Store::is_short_of_space`].
    pub(super) fn is_short_of_space(&self) -> bool {
        self.store.as_ref().is_some_and(Store::is_short_of_space)
    }

    /// A partition of which the store needs a snapshot; one at a time, since each takes time.
    pub(super) fn wanted(&mut self) -> Option<PartitionId> {
        if self.can_accept() { self.wanted.pop_first() } else { None }
    }

    /// Whether [`wanted`](Self::wanted) has more.
    pub(super) fn wants(&self) -> bool {
        !self.wanted.is_empty() && self.can_accept()
    }

    /// The status of the disk.
    pub(super) fn status(&self) -> StorageStatus {
        let stats = self.store.as_ref().map_or_default(Store::stats);
        // Clients have other working directories.
        let path = std::path::absolute(self.dir.path()).unwrap_or_else(|_| self.dir.path().to_owned());
        let mut status = StorageStatus {
            path: path.display().to_string(),
            full: self.full,
            fsyncs: stats.fsyncs,
            bytes_written: stats.bytes_written,
            log_bytes: stats.log_bytes,
            snapshot_bytes: stats.snapshot_bytes,
        };
        if stats.is_displaced {
            status.set_displaced();
        }
        status
    }

    /// Waits until everything is on the disk, unless that hangs.
    pub(super) async fn close(mut self) {
        if let Some(store) = self.store.take() {
            let holding = self.holding.token();
            if !self.holding.spawn_blocking(|| closing::close(store, holding)).await.unwrap_or(false) {
                return;
            }
        }
        self.save_at = None;
        self.save_soon();
        loop {
            match timeout(CLOSE_TIMEOUT, self.saving.join_next()).await {
                Ok(None) => return,
                Ok(Some(Ok(Err(error)))) => {
                    tracing::warn!(%error, "the latest list of members is not saved");
                }
                Ok(Some(_)) => {}
                Err(_) => {
                    return tracing::warn!("the disk hangs: the latest list of members is not saved");
                }
            }
            self.save_soon();
        }
    }
}

/// If the disk is full: an error that says so, and how much space is needed.
fn or_full(error: DataError, path: &Path) -> DataError {
    let is_full = match &error {
        DataError::Open(error) => error.is_full(),
        DataError::File(error) => error.is_full(),
        DataError::Store(error) => error.is_full(),
        _ => false,
    };
    if is_full { DataError::Full { path: path.to_owned(), bytes: MIN_FREE_BYTES } } else { error }
}

#[cfg(test)]
mod tests;
