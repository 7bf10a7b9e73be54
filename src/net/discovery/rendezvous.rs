//! Lets the processes of one user on one machine find each other without any network, through files in a *runtime
//! directory*.
//!
//! Each node keeps a file in that directory, its *registration*, with its swarm's name, its addresses and the secret.
//! Only the user can access the directory and the file. A reader can tell the file of a live node from what a crash
//! left behind, and removes the latter. A node writes its file again if somebody has removed it. The module `os` knows
//! where the directory is, and how to tell a live file.
//!
//! **Of the nodes on one machine, at most one creates a swarm.** A node may do so only if no other node on the machine
//! is in the swarm or is creating it. It decides and registers that under a lock, which is held for a moment. So the
//! number of nodes and the speed of the machine don't matter. If the node exits before it has created the swarm,
//! another one may.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::SecretSource;
use crate::os::{LiveFile, RuntimeDirs, check_private, is_device};
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::os::PATIENCE;
use roundtable_core::private;
use roundtable_core::sandbox::Sandbox;

/// Time between attempts to take a lock that another process holds.
const LOCK_POLL: Duration = Duration::from_millis(20);
/// The most bytes that are read of a file.
const MAX_FILE_BYTES: u64 = 64 * 1024;
/// The most nodes of one swarm on one machine that a caller gets.
const MAX_REGISTRATIONS: usize = 256;
/// The most nodes of all swarms together that a caller gets.
const MAX_OF_ALL_SWARMS: usize = 4096;

/// The nodes of a swarm that this user runs on this machine, except [transient](Registration::is_transient) ones.
pub fn running_here(directory: Option<&Path>, swarm: &str) -> Vec<NodeId> {
    let nodes = registered(directory, swarm).into_iter().filter(|node| !node.is_transient);
    nodes.filter_map(|registration| registration.node.parse().ok()).collect()
}

/// The swarms of this name in which this user has any member on this machine.
pub fn swarms_here(directory: Option<&Path>, swarm: &str) -> Vec<SwarmId> {
    registered(directory, swarm).iter().filter_map(Registration::member_of).collect()
}

/// The registrations of a swarm's nodes. There are none if the runtime directory can't be opened.
fn registered(directory: Option<&Path>, swarm: &str) -> Vec<Registration> {
    Rendezvous::open(directory.map(Path::to_owned)).map_or_default(|it| it.nodes(swarm))
}

/// Chooses the nodes that a command connects to, among those with its swarm's name. If they are in several swarms, it
/// takes the swarm that a node was told to join, or else the one that has a node that is not transient.
///
/// # Errors
/// If there is not exactly one such swarm. The error has one node of each swarm.
pub fn meant(nodes: &[Registration]) -> Result<Vec<Registration>, Vec<Registration>> {
    // A node that only has an address to join may never find a swarm there.
    let counts = |node: &&Registration| node.is_member() || (node.is_invited && node.secret.is_some());
    let mut swarms: Vec<&Registration> = Vec::new();
    for node in nodes.iter().filter(|node| node.is_member()).chain(nodes.iter().filter(counts)) {
        if !swarms.iter().any(|known| known.may_be_with(node)) {
            swarms.push(node);
        }
    }
    let is_invited = |one: &&Registration| {
        nodes.iter().filter(counts).any(|node| node.is_invited && one.may_be_with(node))
    };
    let invited: Vec<_> = swarms.iter().copied().filter(is_invited).collect();
    let is_lasting =
        |one: &&Registration| nodes.iter().any(|node| !node.is_transient && one.may_be_with(node));
    let lasting: Vec<_> = swarms.iter().copied().filter(is_lasting).collect();
    match (&swarms[..], &invited[..], &lasting[..]) {
        ([], ..) => Ok(nodes.to_vec()),
        ([one], ..) | (_, [one], _) | (_, [], [one]) => {
            Ok(nodes.iter().filter(|node| one.may_be_with(node)).cloned().collect())
        }
        _ => Err(swarms.into_iter().cloned().collect()),
    }
}

/// A handle to the runtime directory, in which the nodes of one user on one machine register, so that other processes
/// can find them.
#[derive(Debug, Clone)]
pub struct Rendezvous {
    dirs: RuntimeDirs,
}

/// What a node writes to the runtime directory, so that other processes of the same user can find it and connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Registration {
    /// Name of the swarm.
    pub swarm: String,
    /// The node's id.
    pub node: String,
    /// The multiaddresses that the node listens on.
    pub addresses: Vec<String>,
    /// The swarm's secret as text. `None`: the swarm is open, and has no secret.
    pub secret: Option<Hidden<String>>,
    /// Whether the swarm's secret was generated rather than given by the user. This node has either generated the
    /// secret since its last start, or copied it from a node on this machine that generated it.
    #[serde(default)]
    pub is_secret_made_up: bool,
    /// How far the node has got in finding or creating its swarm.
    #[serde(default)]
    pub stage: RegisteredStage,
    /// Whether the user has explicitly told the node which swarm to join, at this start or an earlier one.
    #[serde(default)]
    pub is_invited: bool,
    /// Whether the node has the weight 0, or is an application's node in memory. `roundtable up` ignores these
    /// transient nodes when it chooses a swarm to join.
    #[serde(default)]
    pub is_transient: bool,
    /// Whether the node keeps its data in a directory. Nodes up to version 0.1.9 don't write this field.
    #[serde(default)]
    pub has_data_on_disk: bool,
    /// The ports at which the node serves Redis and HTTP clients.
    #[serde(default)]
    pub client_ports: Vec<u16>,
    /// The multiaddresses that the user gave to the node and at which the node has reached a member, each with that
    /// member's id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reached: BTreeMap<String, String>,
}

/// How far a node has got in finding or creating its swarm.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegisteredStage {
    /// The node is looking for an existing swarm with its name, and will not create one.
    Looking,
    /// The node will create the swarm, unless it finds one on another machine.
    Creating,
    /// The node is a member of the swarm with this id.
    Member(SwarmId),
    /// The node runs Roundtable's preview release (version 6 of the wire protocol), which doesn't record whether it has
    /// found a swarm. It may be in one, so no other node on this machine creates a second swarm.
    #[default]
    Protocol6,
}

impl RegisteredStage {
    /// The sort key of a stage: members come first, then a node that creates the swarm.
    fn order(self) -> u8 {
        match self {
            Self::Member(_) => 0,
            Self::Creating | Self::Protocol6 => 1,
            Self::Looking => 2,
        }
    }
}

impl Registration {
    /// Whether the node has joined or created its swarm.
    pub fn is_member(&self) -> bool {
        matches!(self.stage, RegisteredStage::Member(_))
    }

    /// The swarm that the node is a member of, if any.
    pub fn member_of(&self) -> Option<SwarmId> {
        if let RegisteredStage::Member(swarm) = self.stage { Some(swarm) } else { None }
    }

    /// Whether the node is a member of a swarm with data on disk. The swarm's id tells only where its first node kept
    /// the data, so the node's own directory counts too.
    fn is_of_swarm_on_disk(&self) -> bool {
        self.member_of().is_some_and(|swarm| self.has_data_on_disk || !swarm.seems_in_memory())
    }

    /// Whether `other` is another node with the same swarm name and secret.
    pub fn is_beside(&self, other: &Self) -> bool {
        self.node != other.node && self.swarm == other.swarm && self.is_of(other.secret().as_ref())
    }

    /// Whether both nodes are in the same swarm, or may come to be.
    fn may_be_with(&self, other: &Self) -> bool {
        self.is_of(other.secret().as_ref())
            && (self.stage == other.stage || !self.is_member() || !other.is_member())
    }

    /// The secret of the node's swarm. `None`: the swarm is open.
    pub fn secret(&self) -> Option<Secret> {
        self.secret.as_ref()?.0.parse().ok()
    }

    /// Whether the node has this secret, or an earlier or later one of the same swarm.
    pub fn is_of(&self, secret: Option<&Secret>) -> bool {
        self.secret().as_ref().map(Secret::common_half) == secret.map(Secret::common_half)
    }
}

/// Looks up a swarm's current secret in the registrations of its nodes on this machine, so that a client keeps working
/// after the secret is rotated.
#[derive(Debug)]
pub struct LocalSecret {
    /// The directory in which this user's nodes on this machine each keep a file with their swarm's name, their
    /// addresses and the secret.
    pub rendezvous: Rendezvous,
    /// The name of the swarm.
    pub swarm: String,
    /// The secret with which the client first connected to its swarm, before any rotation. It identifies that swarm's
    /// nodes among the nodes on this machine.
    pub first: Secret,
}

impl SecretSource for LocalSecret {
    fn secret_for(&self, node: NodeId) -> Option<Secret> {
        let nodes = self.rendezvous.nodes(&self.swarm);
        let node = node.to_string();
        let ours = nodes.iter().filter(|other| other.is_of(Some(&self.first)));
        ours.min_by_key(|other| other.node != node)?.secret()
    }
}

/// The node whose secret a new node takes, of the `others` on this machine. A node that still looks for the swarm at an
/// address and has no secret is skipped: it doesn't know whether that swarm has one.
pub fn secret_giver(others: &[Registration]) -> Option<&Registration> {
    others.iter().find(|node| node.secret.is_some() || node.stage != RegisteredStage::Looking)
}

/// The member whose secret a waiting node takes in place of its own: the first of a swarm on disk. A swarm in memory is
/// skipped: it may belong to a test, and its data is lost when it ends. `None`: there is none, or its swarm is open.
pub fn later_secret_giver<'a>(us: &Registration, others: &'a [Registration]) -> Option<&'a Registration> {
    later_members(us, others)
        .find(|member| member.is_of_swarm_on_disk())
        .filter(|giver| giver.secret().is_some())
}

/// The swarms in memory whose secret a waiting node doesn't take.
pub fn passed_over(us: &Registration, others: &[Registration]) -> BTreeSet<SwarmId> {
    let is_passed = |member: &&Registration| member.secret().is_some() && !member.is_of_swarm_on_disk();
    later_members(us, others).filter(is_passed).filter_map(Registration::member_of).collect()
}

/// The members that a waiting node considers: none if a swarm with its own secret exists or is being created.
fn later_members<'a>(
    us: &Registration,
    others: &'a [Registration],
) -> impl Iterator<Item = &'a Registration> + use<'a> {
    let is_in_use = others.iter().any(|other| other.is_beside(us) && other.stage != RegisteredStage::Looking);
    others.iter().filter(move |other| !is_in_use && other.is_member())
}

/// Two swarms with the same name that can't connect, because one of them has generated its own secret. Each has a
/// member on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SameNameSwarms<'a> {
    /// Of two swarms with the same name that can't connect, the one that has generated its own secret: its id, and the
    /// registration file of one of its members.
    pub made_up: (SwarmId, &'a Registration),
    /// The id of the second of two swarms with the same name that can't connect, and the registration file of one of
    /// its members. The first swarm is one that has generated its own secret.
    pub other: (SwarmId, &'a Registration),
}

/// Finds the pairs of swarms that can't connect because one has generated its own secret, among the nodes of one swarm
/// name. Two swarms whose secrets were both given are meant to be separate, and are no pair.
pub fn namesakes(nodes: &[Registration]) -> Vec<SameNameSwarms<'_>> {
    let mut swarms: BTreeMap<SwarmId, &Registration> = BTreeMap::new();
    for node in nodes {
        if let RegisteredStage::Member(swarm) = node.stage {
            let shown = swarms.entry(swarm).or_insert(node);
            if node.is_secret_made_up {
                *shown = node;
            }
        }
    }
    let mut swarms: Vec<_> = swarms.into_iter().collect();
    swarms.sort_by_key(|(_, node)| !node.is_secret_made_up);
    let mut pairs = Vec::new();
    for (at, &made_up) in swarms.iter().enumerate().filter(|(_, (_, node))| node.is_secret_made_up) {
        let others = swarms[at + 1..].iter().filter(|(_, other)| !other.is_beside(made_up.1));
        pairs.extend(others.map(|&other| SameNameSwarms { made_up, other }));
    }
    pairs
}

/// Whether a node may create a swarm while these other nodes run on its machine.
pub fn may_create(others: &[Registration]) -> bool {
    others.iter().all(|other| other.stage == RegisteredStage::Looking)
}

/// A guard for this node's file in the runtime directory. Dropping the guard removes the file.
#[derive(Debug)]
pub struct Registered {
    directory: Rendezvous,
    registration: Registration,
    file: LiveFile,
}

impl Registered {
    /// What the node has registered.
    pub fn registration(&self) -> &Registration {
        &self.registration
    }

    /// Changes the registration, and writes it if it has changed or somebody has removed the file.
    ///
    /// # Errors
    /// If the file cannot be written. Then the previous registration remains.
    pub fn update(&mut self, change: impl FnOnce(&mut Registration)) -> io::Result<()> {
        let mut registration = self.registration.clone();
        change(&mut registration);
        if registration == self.registration && self.file.is_in_place() {
            return Ok(());
        }
        let file = self.directory.write(&registration)?;
        if file.path != self.file.path {
            self.file.remove();
        }
        self.file = file;
        self.registration = registration;
        Ok(())
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.file.remove();
    }
}

/// A file lock that the processes of this user take on a swarm's name or on a node's id. Dropping this value releases
/// the lock.
#[derive(Debug)]
pub struct RuntimeLock {
    _files: Vec<File>,
}

impl Rendezvous {
    /// Opens the given directory, or the user's own: `$XDG_RUNTIME_DIR/roundtable`, else one in the directory for
    /// temporary files; on Windows, one below `%LOCALAPPDATA%`. A [`Sandbox`] has its own. Creates it if it is
    /// missing.
    ///
    /// # Errors
    /// If it cannot be created, belongs to another user or is open to others, or if the sandbox has ended.
    pub fn open(mut directory: Option<PathBuf>) -> io::Result<Self> {
        if let Some(sandbox) = Sandbox::current().filter(|_| directory.is_none()) {
            sandbox.check()?;
            directory = Some(sandbox.runtime_directory());
        }
        let rendezvous =
            Self { dirs: directory.map_or_else(RuntimeDirs::of_this_process, RuntimeDirs::only) };
        rendezvous.directory()?;
        Ok(rendezvous)
    }

    /// The directory in which a node registers now. That can change: a login session's directory is deleted when its
    /// user logs out.
    fn directory(&self) -> io::Result<&Path> {
        let mut first_error = None;
        for directory in &self.dirs.own {
            match make_private_directory(directory) {
                Ok(()) => return Ok(directory),
                Err(error) => drop(first_error.get_or_insert(error)),
            }
        }
        Err(first_error.unwrap_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the user has no profile")))
    }

    /// Waits, at most `timeout`, until no other process has the lock of this swarm; `None`: it timed out. A node
    /// holds that lock while it decides whether to create the swarm.
    ///
    /// # Errors
    /// If the lock file can't be opened or locked.
    pub async fn lock(&self, swarm: &str, timeout: Duration) -> io::Result<Option<RuntimeLock>> {
        self.lock_file(&format!("{}.creating", file_name(swarm)), timeout).await
    }

    /// Takes the lock that a node holds from its start until it has registered. `None`: another process holds it.
    ///
    /// # Errors
    /// If the lock file can't be opened or locked.
    pub async fn lock_start(&self, node: NodeId) -> io::Result<Option<RuntimeLock>> {
        self.lock_file(&format!("{node}.starting"), Duration::ZERO).await
    }

    async fn lock_file(&self, name: &str, timeout: Duration) -> io::Result<Option<RuntimeLock>> {
        // The lock is taken in all directories: a login session and cron register in different ones, and share only the
        // last.
        let first = self.directory()?;
        let later =
            self.dirs.own.iter().filter(|other| *other != first && make_private_directory(other).is_ok());
        let open = |directory: &Path| {
            let path = directory.join(name);
            PATIENCE
                .brief()
                .retry(&path, || private::file().read(true).create(true).truncate(false).open(&path))
        };
        let files = std::iter::once(first).chain(later.map(PathBuf::as_path)).map(open);
        let files: Vec<File> = files.collect::<io::Result<_>>()?;
        let waiting = async {
            for file in &files {
                while let Err(error) = file.try_lock() {
                    match error {
                        TryLockError::WouldBlock => tokio::time::sleep(LOCK_POLL).await,
                        TryLockError::Error(error) => return Err(error),
                    }
                }
            }
            Ok(())
        };
        match tokio::time::timeout(timeout, waiting).await {
            Ok(locked) => locked.map(|()| Some(RuntimeLock { _files: files })),
            Err(_) => Ok(None),
        }
    }

    /// The live nodes of a swarm on this machine; members first, then a node that creates the swarm. Among members,
    /// those that were told to join come first and transient ones last, so that a new node takes the right secret.
    pub fn nodes(&self, swarm: &str) -> Vec<Registration> {
        self.live(|registration| registration.swarm == swarm, MAX_REGISTRATIONS)
    }

    /// The live nodes of all swarms, in the order of [`nodes`](Self::nodes).
    pub fn all_nodes(&self) -> Vec<Registration> {
        self.live(|_| true, MAX_OF_ALL_SWARMS)
    }

    /// Whether a live process has registered this node.
    pub fn is_registered(&self, node: NodeId) -> bool {
        let node = node.to_string();
        !self.live(|registration| registration.node == node, 1).is_empty()
    }

    /// The directory, if the user has chosen one that keeps its nodes apart from all others.
    pub fn apart(&self) -> Option<&Path> {
        self.dirs.own.first().filter(|_| self.dirs.others.is_empty()).map(PathBuf::as_path)
    }

    /// At most `most` of the live nodes that are wanted, in the order of [`nodes`](Self::nodes).
    fn live(&self, is_wanted: impl Fn(&Registration) -> bool, most: usize) -> Vec<Registration> {
        // Another user may have made a directory at one of these paths.
        let directories = self.dirs.all().filter(|directory| check_private(directory).is_ok());
        let mut nodes: Vec<Registration> = directories
            .filter_map(|directory| fs::read_dir(directory).ok())
            .flatten()
            .filter_map(Result::ok)
            .map(|file| file.path())
            .filter(|path| is_registration(path))
            .filter_map(|path| serde_json::from_slice(&LiveFile::read(&path, MAX_FILE_BYTES)?).ok())
            .filter(is_wanted)
            .collect();
        // Two paths may lead to one directory.
        let mut seen = BTreeSet::new();
        nodes.retain(|node| seen.insert((node.node.clone(), node.addresses.clone())));
        nodes.sort_by_key(|node| (node.stage.order(), !node.is_invited, node.is_transient));
        nodes.truncate(most);
        nodes
    }

    /// Registers a node for this user's other processes, until the returned value is dropped.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn register(&self, registration: Registration) -> io::Result<Registered> {
        let file = self.write(&registration)?;
        Ok(Registered { directory: self.clone(), registration, file })
    }

    /// Writes the file of a registration; readers see the old one or the new one.
    fn write(&self, registration: &Registration) -> io::Result<LiveFile> {
        let path = self.directory()?.join(format!("{}.node", file_name(&registration.node)));
        LiveFile::write(path, &serde_json::to_vec(registration).map_err(io::Error::other)?)
    }
}

/// Whether a node has written this file. A directory that the user has chosen may have other files, which a reader must
/// not take for what a crash left behind. A crash may have emptied the file, so the id in its name is enough.
fn is_registration(path: &Path) -> bool {
    let has_registration = |file: File| {
        serde_json::from_reader::<_, Registration>(io::BufReader::new(file.take(MAX_FILE_BYTES))).is_ok()
    };
    let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".node"));
    name.is_some_and(|name| {
        name.parse::<NodeId>().is_ok() || (path.is_file() && File::open(path).is_ok_and(has_registration))
    })
}

/// Turns a name into a file name without characters that are special to the file system.
fn file_name(name: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    if name.bytes().all(plain) && !name.is_empty() && name.len() <= 64 && !is_device(name) {
        name.to_owned()
    } else {
        format!("x{}", bs58::encode(name).into_string())
    }
}

fn make_private_directory(directory: &Path) -> io::Result<()> {
    private::make_directory(directory)?;
    check_private(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registration(swarm: &str, node: &str) -> Registration {
        let (swarm, node, stage) = (swarm.to_owned(), node.to_owned(), RegisteredStage::Looking);
        Registration {
            swarm,
            node,
            addresses: vec![],
            secret: None,
            is_secret_made_up: false,
            stage,
            is_invited: false,
            is_transient: false,
            has_data_on_disk: false,
            client_ports: Vec::new(),
            reached: BTreeMap::new(),
        }
    }

    fn rendezvous() -> (tempfile::TempDir, Rendezvous) {
        let directory = tempfile::tempdir().unwrap();
        let rendezvous = Rendezvous::open(Some(directory.path().join("run"))).unwrap();
        (directory, rendezvous)
    }

    /// A node at this stage, whose secret is of this byte, or which has none.
    fn with_secret(node: &str, stage: RegisteredStage, secret: Option<u8>) -> Registration {
        let secret = secret.map(|byte| Hidden(Secret::from_bytes([byte; 32]).to_text()));
        Registration { secret, stage, ..registration("default", node) }
    }

    #[test]
    fn a_waiting_node_takes_only_the_secret_of_a_member_and_only_while_its_own_is_unused() {
        use RegisteredStage::{Creating, Looking, Member};
        let us = with_secret("us", Looking, Some(1));
        let (old, new) = (Member(SwarmId(7)), Member(SwarmId(8)));
        for (others, takes) in [
            (&[(old, Some(2))][..], true),
            (&[(old, Some(2)), (Looking, Some(1))], true),
            (&[], false),
            (&[(Looking, Some(2))], false),
            (&[(Creating, Some(2))], false),
            (&[(old, None)], false),
            (&[(old, Some(1))], false),
            (&[(old, Some(2)), (new, Some(1))], false),
            (&[(old, Some(2)), (Creating, Some(1))], false),
        ] {
            let nodes: Vec<_> =
                others.iter().map(|(stage, secret)| with_secret("other", *stage, *secret)).collect();
            assert_eq!(later_secret_giver(&us, &nodes).is_some(), takes, "{others:?}");
        }
    }

    #[test]
    fn a_waiting_node_passes_over_a_swarm_in_memory_also_beside_one_on_disk() {
        let us = with_secret("us", RegisteredStage::Looking, Some(1));
        let in_memory = SwarmId::in_memory(7);
        let test = with_secret("test", RegisteredStage::Member(in_memory), Some(2));
        let durable = with_secret("durable", RegisteredStage::Member(SwarmId(8)), Some(3));
        let nodes = [test, durable];
        assert_eq!(later_secret_giver(&us, &nodes[..1]), None);
        assert_eq!(later_secret_giver(&us, &nodes), Some(&nodes[1]));
        assert_eq!(passed_over(&us, &nodes), BTreeSet::from([in_memory]));
        let joined = [Registration { has_data_on_disk: true, ..nodes[0].clone() }];
        assert_eq!(later_secret_giver(&us, &joined), Some(&joined[0]));
        let own = with_secret("own", RegisteredStage::Member(in_memory), Some(1));
        assert_eq!(passed_over(&us, &[own]), BTreeSet::new());
    }

    #[test]
    fn two_swarms_are_namesakes_only_if_one_has_made_up_its_secret() {
        let member = |node, swarm, secret, is_secret_made_up| Registration {
            is_secret_made_up,
            ..with_secret(node, RegisteredStage::Member(SwarmId(swarm)), secret)
        };
        let found = |nodes: &[Registration]| -> Vec<_> {
            namesakes(nodes).iter().map(|pair| [pair.made_up.0.0, pair.other.0.0]).collect()
        };
        let (old, new) = (member("a", 1, Some(1), false), member("b", 2, Some(2), true));
        assert_eq!(found(&[old.clone(), member("c", 2, Some(2), false), new.clone()]), [[2, 1]]);
        assert_eq!(found(&[member("a", 1, None, false), new.clone()]), [[2, 1]]);
        assert_eq!(found(&[member("a", 1, Some(1), true), new.clone()]), [[1, 2]]);
        let waits = Registration { stage: RegisteredStage::Looking, ..new.clone() };
        for other in [member("b", 2, Some(2), false), member("b", 2, Some(1), true), waits] {
            assert!(found(&[old.clone(), other]).is_empty());
        }
        let released = r#"{"swarm":"default","node":"a","addresses":[],"secret":null}"#;
        assert!(!serde_json::from_str::<Registration>(released).unwrap().is_secret_made_up);
    }

    #[test]
    fn a_node_is_found_as_long_as_it_lives() {
        let (_directory, rendezvous) = rendezvous();
        let wanted = registration("a swarm/with a name", "n1");
        let registered = rendezvous.register(wanted.clone()).unwrap();
        let _other = rendezvous.register(registration("other", "n2")).unwrap();
        assert_eq!(rendezvous.nodes(&wanted.swarm), vec![wanted.clone()]);
        drop(registered);
        assert!(rendezvous.nodes(&wanted.swarm).is_empty());
    }

    #[test]
    fn of_two_swarms_a_command_means_the_one_that_was_joined() {
        let member = |node, swarm| Registration {
            stage: RegisteredStage::Member(SwarmId(swarm)),
            secret: Some(Hidden(Secret::random().to_text())),
            ..registration("default", node)
        };
        let (own, other) = (member("n1", 1), member("n2", 2));
        let joined = Registration { is_invited: true, ..other.clone() };
        let joining = Registration { stage: RegisteredStage::Looking, ..joined.clone() };
        let lost = Registration { secret: None, ..joining.clone() };
        let apart = Registration { secret: own.secret.clone(), ..other.clone() };
        for (second, expected) in [(&joined, &joined), (&joining, &joining), (&lost, &own)] {
            assert_eq!(meant(&[own.clone(), second.clone()]), Ok(vec![expected.clone()]));
        }
        for both in [[own.clone(), other], [own, apart]] {
            assert_eq!(meant(&both), Err(both.to_vec()));
        }
    }

    #[test]
    fn the_registration_of_a_crashed_node_is_removed() {
        let (_directory, rendezvous) = rendezvous();
        let path = rendezvous.dirs.own[0].join("crashed.node");
        fs::write(&path, serde_json::to_vec(&registration("default", "crashed")).unwrap()).unwrap();
        assert!(rendezvous.nodes("default").is_empty());
        assert!(!path.exists());
    }

    #[test]
    fn only_one_node_may_create_a_swarm_and_none_beside_a_member() {
        let (_directory, rendezvous) = rendezvous();
        let mut first = rendezvous.register(registration("default", "n1")).unwrap();
        let others = || rendezvous.nodes("default");
        assert!(may_create(&others()));
        first.update(|first| first.stage = RegisteredStage::Creating).unwrap();
        assert!(!may_create(&others()));
        first.update(|first| first.stage = RegisteredStage::Member(SwarmId(7))).unwrap();
        assert!(!may_create(&others()));
        // It has left or crashed.
        drop(first);
        assert!(may_create(&others()));
    }

    #[test]
    fn a_reader_finds_a_node_while_it_changes_its_registration() {
        let (_directory, rendezvous) = rendezvous();
        let mut registered = rendezvous.register(registration("default", "n1")).unwrap();
        let path = registered.file.path.clone();
        std::thread::scope(|threads| {
            let changing = threads.spawn(|| {
                for port in 0..50 {
                    registered.update(|node| node.client_ports = vec![port]).unwrap();
                }
            });
            while !changing.is_finished() {
                assert!(LiveFile::read(&path, MAX_FILE_BYTES).is_some());
            }
        });
        assert_eq!(rendezvous.nodes("default"), [registered.registration().clone()]);
    }

    #[test]
    fn neither_an_ended_nor_a_crashed_node_leaves_a_file() {
        let (_directory, rendezvous) = rendezvous();
        let files = || fs::read_dir(&rendezvous.dirs.own[0]).unwrap().count();
        drop(rendezvous.register(registration("default", "ended")).unwrap());
        assert_eq!(files(), 0);
        drop(rendezvous.write(&registration("default", "crashed")).unwrap());
        assert_eq!((files(), rendezvous.nodes("default"), files()), (1, Vec::new(), 0));
    }

    #[tokio::test]
    async fn a_swarm_may_have_the_name_of_a_device() {
        let (_directory, rendezvous) = rendezvous();
        for name in ["nul", "Con", "com1"] {
            let _held = rendezvous.lock(name, Duration::ZERO).await.unwrap().unwrap();
            assert!(rendezvous.lock(name, Duration::ZERO).await.unwrap().is_none());
        }
        assert_eq!(fs::read_dir(&rendezvous.dirs.own[0]).unwrap().count(), 3);
    }

    #[test]
    fn a_removed_registration_is_written_again() {
        let (_directory, rendezvous) = rendezvous();
        let mut registered = rendezvous.register(registration("default", "n1")).unwrap();
        let ours = [registered.registration().clone()];
        fs::remove_file(&registered.file.path).unwrap();
        registered.update(|_| {}).unwrap();
        assert_eq!(rendezvous.nodes("default"), ours);
        // Windows doesn't let the directory of a live node be removed.
        #[cfg(unix)]
        {
            fs::remove_dir_all(&rendezvous.dirs.own[0]).unwrap();
            registered.update(|_| {}).unwrap();
            assert_eq!(rendezvous.nodes("default"), ours);
        }
    }

    #[test]
    fn members_are_found_among_any_number_of_nodes() {
        let (_directory, rendezvous) = rendezvous();
        let mut nodes: Vec<_> = (0..MAX_REGISTRATIONS + 50)
            .map(|node| rendezvous.register(registration("default", &format!("n{node}"))).unwrap())
            .collect();
        for (node, stage) in [(7, RegisteredStage::Creating), (300, RegisteredStage::Member(SwarmId(7)))] {
            nodes[node].update(|node| node.stage = stage).unwrap();
        }
        let found = rendezvous.nodes("default");
        assert_eq!(found.len(), MAX_REGISTRATIONS);
        assert_eq!([&*found[0].node, &*found[1].node], ["n300", "n7"]);
    }

    #[tokio::test]
    async fn one_process_at_a_time_decides_whether_to_create_a_swarm() {
        let (_directory, rendezvous) = rendezvous();
        let wait = Duration::from_millis(50);
        let first = rendezvous.lock("default", wait).await.unwrap();
        assert!(first.is_some());
        assert!(rendezvous.lock("default", wait).await.unwrap().is_none());
        assert!(rendezvous.lock("other", wait).await.unwrap().is_some());
        drop(first);
        assert!(rendezvous.lock("default", wait).await.unwrap().is_some());
    }

    // Windows has no modes.
    #[cfg(unix)]
    #[test]
    fn a_directory_open_to_others_is_refused() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let open = directory.path().join("open");
        fs::create_dir(&open).unwrap();
        fs::set_permissions(&open, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(Rendezvous::open(Some(open)).unwrap_err().kind(), io::ErrorKind::PermissionDenied);
    }

    #[test]
    fn no_swarm_is_created_beside_a_node_of_protocol_6() {
        let file = r#"{"swarm":"default","node":"a","addresses":["/ip4/127.0.0.1/tcp/7400"],"secret":null}"#;
        let old = [serde_json::from_str::<Registration>(file).unwrap()];
        assert_eq!(old[0].stage, RegisteredStage::Protocol6);
        assert!(!may_create(&old));
        assert_eq!(meant(&old).unwrap(), old);
    }

    // Windows has one runtime directory for a user, which stays after a logout.
    #[cfg(unix)]
    #[tokio::test]
    async fn a_session_and_cron_meet_also_after_the_user_has_logged_out() {
        let root = tempfile::tempdir().unwrap();
        let [run, tmp] = ["run", "tmp"].map(|name| root.path().join(name).join("roundtable"));
        let session =
            Rendezvous { dirs: RuntimeDirs { own: vec![run.clone(), tmp.clone()], others: vec![] } };
        let cron = Rendezvous { dirs: RuntimeDirs { own: vec![tmp], others: vec![run] } };
        let mut first = session.register(registration("default", "n1")).unwrap();
        let _second = cron.register(registration("default", "n2")).unwrap();
        let found = || [&session, &cron].map(|reader| reader.nodes("default").len());
        assert_eq!(found(), [2, 2]);
        let _held = cron.lock("default", Duration::ZERO).await.unwrap().unwrap();
        assert!(session.lock("default", Duration::ZERO).await.unwrap().is_none());

        // Not even root can make a directory below a file.
        fs::remove_dir_all(root.path().join("run")).unwrap();
        fs::write(root.path().join("run"), "").unwrap();
        first.update(|_| {}).unwrap();
        assert_eq!(found(), [2, 2]);
    }
}
