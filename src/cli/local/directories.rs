//! Where a node keeps its data by default: in its own directory below the user's state directory.
//!
//! [`DirectoryRequest::fits`] decides which of the existing directories the node may continue with, and
//! [`Candidates::next`] orders them. Both are pure. The lock of a directory decides which node gets it, so nodes that
//! start at the same time take different ones.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::fs::{self, File, TryLockError};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use super::state;
use crate::os;
use crate::output::advice::quoted;
use crate::output::exit::Failure;
use roundtable_client::StartError;
use roundtable_client::report::units::first_few;
use roundtable_core::data_dir::{DataError, OpenError};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::private;
use roundtable_node::internal::DataDirInfo;
pub(crate) use roundtable_node::internal::account::data_directories as all;
use roundtable_node::internal::account::{LINKS, links};
use roundtable_node::{NodeBuilder, REPLICAS, Reach};
use roundtable_storage::DataDir;

/// Suffix of a directory that `up` no longer takes.
const SET_ASIDE: &str = ".kept";
/// The file in a data directory that its node locks.
pub(crate) const LOCK_FILE: &str = "lock";
/// New directories to try. Only a node that starts at the same time can take one first.
const MAX_TRIES: u32 = 1000;
/// What to do if the data can't be written.
const ELSEWHERE: &str = ". Give --data-dir to keep the data elsewhere, or --in-memory to keep nothing.";

/// The options of a node that decide which directory it may use.
#[derive(Debug, Clone, Default)]
pub(crate) struct DirectoryRequest {
    /// The name of the swarm.
    pub(crate) swarm: String,
    /// Its id, if several swarms here have that name.
    pub(crate) id: Option<SwarmId>,
    /// The addresses and tickets to join.
    pub(crate) join: Vec<Hidden<String>>,
    /// The swarms of these tickets.
    pub(crate) invited_to: Vec<SwarmId>,
    /// The nodes that run on this machine in a swarm of this name.
    pub(crate) running: Vec<NodeId>,
    /// The swarms of these, and of applications' nodes beside them. A directory doesn't remember members without data.
    pub(crate) running_in: Vec<SwarmId>,
    /// The node is to have no secret.
    pub(crate) open: bool,
    /// The node is to listen on the network.
    pub(crate) lan: bool,
    /// The node is to have the weight 0.
    pub(crate) is_weightless: bool,
    /// This machine, if it has an id.
    pub(crate) machine: Option<String>,
    /// The directories of this machine's services, which may be between two starts.
    pub(crate) reserved: Vec<PathBuf>,
    /// With `--new`: the name of the swarm that the node joins. It replaces all earlier nodes of that name.
    pub(crate) replaces: Option<String>,
}

/// A directory as it was found.
#[derive(Debug, Clone)]
struct Directory {
    path: PathBuf,
    last_used: SystemTime,
    /// `None`: this version cannot read it.
    node: Option<DataDirInfo>,
}

/// The directories that the node may use, best first.
#[derive(Debug)]
pub(crate) struct Candidates {
    path: PathBuf,
    fitting: VecDeque<Directory>,
    /// Numbers of new directories.
    new: Range<u32>,
    /// The node that uses the directory tried before, if it has data.
    beside: Option<DataDirInfo>,
    tried: Option<DataDirInfo>,
    /// The swarm of each fitting directory with data.
    swarms: Vec<SwarmId>,
    /// Directories that would fit, but are left to a node of the other kind: with the weight 0, or without.
    of_other_kind: Vec<Directory>,
    /// Directories that would fit, but are those of another machine.
    foreign: Vec<Directory>,
}

impl DirectoryRequest {
    /// The command that starts another node like this one.
    pub(crate) fn command(&self) -> String {
        let lan = match (self.lan, self.open) {
            (true, true) => " --lan --open",
            (true, false) => " --lan",
            (false, _) => "",
        };
        let weight = if self.is_weightless { " --weight 0" } else { "" };
        format!("roundtable up{lan}{weight}")
    }

    /// Whether the node may continue with this directory, or begin in it.
    fn fits(&self, directory: &Directory) -> bool {
        // An unreadable directory may have the data that the user expects: don't skip it silently.
        let Some(node) = &directory.node else { return self.join.is_empty() };
        let is_named = node.name == self.swarm || node.swarm_name == self.swarm;
        let Some(swarm) = node.swarm else {
            // The note of a leave leads back to that swarm. It is for a node of that name that has no other one to join.
            let is_alone = self.running.is_empty() && self.running_in.is_empty();
            return !node.has_left || !self.join.is_empty() || (is_named && is_alone);
        };
        // Data that needed a secret is not shown to everyone.
        if self.open && node.secret.is_some() {
            return false;
        }
        if !self.join.is_empty() {
            return self.replaces.as_ref() == Some(&node.swarm_name)
                || self.invited_to.contains(&swarm)
                || node.joined.iter().any(|to| self.join.contains(to));
        }
        if let Some(id) = self.id {
            return swarm == id;
        }
        let is_running = |node: &NodeId| self.running.contains(node);
        is_named
            && (self.running.is_empty()
                || self.running_in.contains(&swarm)
                || node.members.iter().any(is_running))
    }

    /// Several machines may share a home directory: each node stays on its own.
    fn is_foreign(&self, directory: &Directory) -> bool {
        let machine = directory.node.as_ref().and_then(|node| node.machine.as_ref());
        machine.zip(self.machine.as_ref()).is_some_and(|(theirs, ours)| theirs != ours)
    }
}

impl Directory {
    fn swarm(&self) -> Option<SwarmId> {
        self.node.as_ref()?.swarm
    }

    fn is_weightless(&self) -> Option<bool> {
        self.node.as_ref()?.is_weightless
    }

    fn has_left(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.has_left)
    }

    /// Whether it is a data directory without data.
    fn is_blank(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.swarm.is_none())
    }
}

impl Candidates {
    /// Reads the user's directories.
    pub(crate) fn open(request: &DirectoryRequest) -> Result<Self, Failure> {
        let path = state::directory()
            .ok_or_else(|| Failure::other(format!("not started: {}{ELSEWHERE}", os::words::NO_HOME)))?;
        Self::read(path.clone(), request).map_err(|error| {
            Failure::other(format!("not started: cannot read {}: {error}{ELSEWHERE}", path.display()))
        })
    }

    fn read(path: PathBuf, request: &DirectoryRequest) -> io::Result<Self> {
        let entries = match fs::read_dir(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self::new(path, 0, Vec::new(), request));
            }
            entries => entries?,
        };
        let mut last = 0;
        let mut directories = Vec::new();
        for entry in entries {
            let name = entry?.file_name();
            let Some((number, suffix)) = name.to_str().and_then(numbered) else { continue };
            last = last.max(number);
            if suffix.is_empty() {
                let path = path.join(name);
                let last_used = last_used(&path, 1).unwrap_or(UNIX_EPOCH);
                let node = DataDirInfo::read(&path).ok();
                directories.push(Directory { path, last_used, node });
            }
        }
        Ok(Self::new(path, last, directories, request))
    }

    /// `last` is the highest number in use.
    fn new(path: PathBuf, last: u32, mut directories: Vec<Directory>, request: &DirectoryRequest) -> Self {
        directories
            .retain(|directory| request.fits(directory) && !request.reserved.contains(&directory.path));
        // The nodes that stopped last have the newest data.
        let is_of_kind =
            |directory: &Directory| directory.is_weightless().unwrap_or(false) == request.is_weightless;
        directories.sort_by_key(|it| (it.is_blank(), !it.has_left(), !is_of_kind(it), Reverse(it.last_used)));
        let foreign = directories.extract_if(.., |directory| request.is_foreign(directory)).collect();
        // The only directory of a swarm leads back to it, so a node with data takes it even if it had the weight 0.
        let with_data = directories.iter().filter(|directory| directory.is_weightless() != Some(true));
        let with_data: Vec<SwarmId> = with_data.filter_map(Directory::swarm).collect();
        let of_other_kind = directories.extract_if(.., |directory| {
            directory.is_weightless() == Some(!request.is_weightless)
                && directory.swarm().is_some_and(|swarm| with_data.contains(&swarm))
        });
        let of_other_kind: Vec<Directory> = of_other_kind.collect();
        let beside = of_other_kind.first().and_then(|directory| directory.node.clone());
        let new = last.saturating_add(1)..last.saturating_add(MAX_TRIES);
        let swarms = directories.iter().filter_map(Directory::swarm).collect();
        Self { path, fitting: directories.into(), new, beside, tried: None, swarms, of_other_kind, foreign }
    }

    /// Names the directories of other machines, if the node begins with nothing beside them. After a new installation of
    /// the system, they are those of this machine.
    pub(crate) fn passed_over(&self) -> Option<String> {
        let lines = self.foreign.iter().filter_map(|directory| {
            let path = directory.path.display();
let node = directory.node.as_ref()?;
            let weight = if node.is_weightless == Some(true) { " --weight 0" } else { "" };
            Some(format!(
                "{path} has data of the swarm `{}` ({}) from a machine with another id. If that was this one, \
                 `roundtable up --data-dir {}{weight}` continues with it.",
                node.swarm_name, node.swarm?, quoted(&path.to_string())
            ))
        });
        let lines: Vec<String> = lines.collect();
        (self.is_new() && !lines.is_empty()).then(|| first_few(lines.into_iter()).join("\n"))
    }

    /// Whether the node will begin with nothing.
    pub(crate) fn is_new(&self) -> bool {
        self.fitting.front().is_none_or(Directory::is_blank) && self.of_other_kind.is_empty()
    }

    /// Whether the node of the best directory has left a swarm that goes on elsewhere.
    pub(crate) fn has_left(&self) -> bool {
        self.fitting.front().is_some_and(Directory::has_left)
    }

    /// The swarm of the best directory that no node uses, if its node held data.
    pub(crate) fn swarm_of_unused_data(&self) -> Option<SwarmId> {
        self.fitting
            .iter()
            .find(|it| !DataDir::is_locked(&it.path))
            .filter(|it| it.is_weightless() != Some(true))?
            .swarm()
    }

    /// The best directory. Call it again if another node uses that one.
    pub(crate) fn next(&mut self) -> Option<PathBuf> {
        self.beside = self.tried.take().or(self.beside.take());
        let Some(best) = self.fitting.pop_front() else {
            return self.new.next().map(|number| self.path.join(number.to_string()));
        };
        // If another node uses this directory, the next one must be of the same swarm.
        if let Some(swarm) = best.swarm() {
            self.fitting.retain(|other| other.swarm().is_none_or(|other| other == swarm));
            self.tried = best.node;
        }
        Some(best.path)
    }

    /// The swarm in the directory that was returned last.
    pub(crate) fn swarm_in_last(&self) -> Option<&str> {
        self.tried.as_ref().map(|node| node.swarm_name.as_str())
    }

    /// What to tell the user at once if the directory that was returned last belongs to a swarm whose nodes all ran on this
    /// machine, and too few of them run. For other swarms, only the running node finds out what is missing.
    pub(crate) fn missing_nodes(&self, request: &DirectoryRequest) -> Option<String> {
        let node = self.tried.as_ref()?;
        let all = node.members.len() + 1;
        let here = self.swarms.iter().filter(|it| Some(**it) == node.swarm);
        let running = node.members.iter().filter(|member| request.running.contains(member)).count() + 1;
        // Any one node of three or more may be missing. Of two, the one that stopped last may serve alone.
        let to_start = all - running;
        let up = request.command();
        (all >= REPLICAS && here.count() >= all && to_start > 1).then(|| {
            format!(
                "this swarm had {all} nodes on this machine, and can't serve with {running}. To continue with its \
                 data, start the other {to_start}, each with `{up}`.\nTo begin a new swarm instead, stop this \
                 node and run `{up} --new`."
            )
        })
    }

    /// Gives the node the secret of the node beside it in this swarm, which may still be starting and not be found yet.
    /// If both create a swarm, the swarms combine.
    pub(crate) fn share_secret(&self, node: NodeBuilder, swarm: &str) -> NodeBuilder {
        match &self.beside {
            Some(beside) if beside.swarm_name != swarm => node,
            Some(DataDirInfo { secret: Some(secret), .. }) => node.secret(secret.clone()),
            Some(_) => node.open(true),
            None => node,
        }
    }

    /// Renames all directories with data that the node would use, and returns their new paths.
    pub(crate) fn set_aside(&mut self) -> Result<Vec<PathBuf>, Failure> {
        let all = self.fitting.drain(..).chain(self.of_other_kind.drain(..));
        let (blank, old): (Vec<_>, Vec<_>) = all.partition(Directory::is_blank);
        self.fitting = blank.into();
        self.beside = None;
        let renamed = old.iter().filter_map(|directory| {
            let failure = |error| format!("not started: cannot rename {}: {error}", directory.path.display());
            set_aside(&directory.path).map_err(|error| Failure::other(failure(error))).transpose()
        });
        renamed.collect()
    }
}

/// Whether the node of a directory may have listened on the network.
pub(crate) fn is_on_network(directory: &Path) -> bool {
    DataDirInfo::last_reach(directory) != Some(Reach::ThisMachine)
}

/// Lets [`all`] find a `--data-dir`, and forgets those that are gone.
pub(crate) fn remember(directory: &Path) -> io::Result<()> {
    let Some(state) = state::directory() else { return Ok(()) };
    let directory = directory.canonicalize()?;
    if directory.parent() == state.canonicalize().ok().as_deref() {
        return Ok(());
    }
    links(&state)
        .filter(|link| os::linked(link).is_some_and(|it| !it.exists()))
        .try_for_each(fs::remove_file)?;
    private::make_directory(&state.join(LINKS))?;
    let name = format!("{:08x}", crc32c::crc32c(directory.as_os_str().as_encoded_bytes()));
    match os::link(&directory, &state.join(LINKS).join(name)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}

/// Why a node did not start in one of these directories, and what to do.
pub(crate) fn failure(error: StartError, request: &DirectoryRequest) -> Failure {
    let advice = match &error {
        StartError::Data(
            DataError::Full { .. } | DataError::Open(OpenError::Io { .. } | OpenError::NotADirectory { .. }),
        ) => ELSEWHERE.to_owned(),
        StartError::Data(_) => {
            format!(". `{} --new` sets the data aside and begins with nothing.", request.command())
        }
        _ => return error.into(),
    };
    Failure::other(format!("not started: {error}{advice}"))
}

/// Whether another node uses the directory.
pub(crate) fn is_in_use(error: &StartError) -> bool {
    matches!(error, StartError::Data(DataError::Open(OpenError::Locked { .. })))
}

/// Renames a directory; `None` if a node uses it.
fn set_aside(path: &Path) -> io::Result<Option<PathBuf>> {
    let lock = match File::options().write(true).open(path.join(LOCK_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        file => Some(file?),
    };
    match lock.as_ref().map(File::try_lock) {
        Some(Err(TryLockError::WouldBlock)) => return Ok(None),
        Some(Err(TryLockError::Error(error))) => return Err(error),
        Some(Ok(())) | None => {}
    }
    let mut name = path.as_os_str().to_owned();
    name.push(SET_ASIDE);
    os::rename_locked_dir(path, name.as_ref(), lock)?;
    Ok(Some(name.into()))
}

/// The number that a name begins with, and the rest.
fn numbered(name: &str) -> Option<(u32, &str)> {
    let end = name.find(|c: char| !c.is_ascii_digit()).unwrap_or(name.len());
    Some((name[..end].parse().ok()?, &name[end..]))
}

/// The time of the last write in a directory, down to this depth.
fn last_used(path: &Path, depth: u32) -> Option<SystemTime> {
    let entries = fs::read_dir(path).ok()?.filter_map(Result::ok);
    let times = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        let within = if depth > 0 && metadata.is_dir() { last_used(&entry.path(), depth - 1) } else { None };
        within.max(metadata.modified().ok())
    });
    times.max()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn node(number: u8) -> NodeId {
        NodeId::from_public_key([number; 32])
    }

    /// A directory that a plain `up` has used. Its number is also the time when the node stopped.
    fn directory(number: u64, swarm: u128) -> Directory {
        let node = DataDirInfo {
            swarm: Some(SwarmId(swarm)),
            name: "default".to_owned(),
            swarm_name: "default".to_owned(),
            members: vec![node(1)],
            ..DataDirInfo::default()
        };
        Directory {
            path: PathBuf::from(format!("/{number}")),
            last_used: UNIX_EPOCH + Duration::from_secs(number),
            node: Some(node),
        }
    }

    fn blank(number: u64) -> Directory {
        Directory { node: Some(DataDirInfo::default()), ..directory(number, 0) }
    }

    fn unreadable(number: u64) -> Directory {
        Directory { node: None, ..directory(number, 0) }
    }

    fn joined(number: u64, swarm: u128, to: &str) -> Directory {
        let mut directory = directory(number, swarm);
        directory.node.as_mut().expect("readable").joined = vec![to.to_owned().into()];
        directory
    }

    fn plain() -> DirectoryRequest {
        DirectoryRequest { swarm: "default".to_owned(), ..DirectoryRequest::default() }
    }

    /// The directories that are tried first, if other nodes use all but the last.
    fn tried(request: &DirectoryRequest, directories: &[Directory], count: usize) -> Vec<String> {
        let last = u32::try_from(directories.len()).expect("few");
        let mut candidates = Candidates::new(PathBuf::from("/"), last, directories.to_vec(), request);
        (0..count).map(|_| candidates.next().expect("one more").display().to_string()).collect()
    }

    #[test]
    fn the_directory_that_was_stopped_last_is_taken_first() {
        let found = [directory(2, 7), directory(3, 7), directory(1, 7)];
        assert_eq!(tried(&plain(), &found, 5), ["/3", "/2", "/1", "/4", "/5"]);
        assert_eq!(tried(&plain(), &[], 2), ["/1", "/2"]);
    }

    #[test]
    fn a_second_node_takes_one_of_the_same_swarm_or_a_new_one() {
        // Even if the first node is still starting, and not registered yet.
        let found = [directory(1, 7), directory(2, 8), directory(3, 7)];
        assert_eq!(tried(&plain(), &found, 3), ["/3", "/1", "/4"]);
        let beside = |running| DirectoryRequest { running: vec![node(running)], ..plain() };
        assert_eq!(tried(&beside(1), &found, 1), ["/3"]);
        assert_eq!(tried(&beside(9), &found, 1), ["/4"]);
    }

    #[test]
    fn one_of_three_nodes_of_this_machine_says_how_to_start_the_others() {
        let advice = |directories: u64, members: &[u8], request: &DirectoryRequest| {
            let mut found: Vec<_> = (1..=directories).map(|number| directory(number, 7)).collect();
            for directory in &mut found {
                directory.node.as_mut().expect("readable").members =
                    members.iter().copied().map(node).collect();
            }
            let mut candidates = Candidates::new(PathBuf::from("/"), 9, found, request);
            candidates.next();
            candidates.missing_nodes(request)
        };
        let text = advice(3, &[1, 2], &DirectoryRequest { lan: true, ..plain() }).expect("advice");
        assert!(text.contains("the other 2, each with `roundtable up --lan`"), "{text}");
        assert!(text.ends_with("`roundtable up --lan --new`."), "{text}");
        assert_eq!(
            advice(3, &[1, 2], &DirectoryRequest { running: vec![node(1)], ..plain() }),
            None,
            "a majority"
        );
        assert_eq!(advice(1, &[1, 2], &plain()), None, "the others may run elsewhere");
        assert_eq!(advice(2, &[1], &plain()), None);
    }

    #[test]
    fn a_swarm_of_another_name_is_left_alone() {
        let other = DirectoryRequest { swarm: "other".to_owned(), ..DirectoryRequest::default() };
        assert_eq!(tried(&other, &[directory(1, 7)], 1), ["/2"]);
    }

    #[test]
    fn a_swarm_entered_by_its_ticket_is_found_by_its_own_name_too() {
        let mut joined = directory(1, 7);
        joined.node.as_mut().expect("readable").swarm_name = "prod".to_owned();
        let prod = DirectoryRequest { swarm: "prod".to_owned(), ..DirectoryRequest::default() };
        assert_eq!(tried(&prod, &[joined.clone()], 1), ["/1"]);
        assert_eq!(tried(&plain(), &[joined], 1), ["/1"]);
    }

    #[test]
    fn data_with_a_secret_is_not_shown_to_everyone() {
        let mut private = directory(1, 7);
        private.node.as_mut().expect("readable").secret = Some(roundtable_core::access::Secret::random());
        assert_eq!(tried(&DirectoryRequest { open: true, ..plain() }, &[private.clone()], 1), ["/2"]);
        assert_eq!(tried(&plain(), &[private], 1), ["/1"]);
    }

    #[test]
    fn machines_that_share_a_home_directory_keep_their_own_nodes() {
        let mut theirs = directory(1, 7);
        theirs.node.as_mut().expect("readable").machine = Some("a".to_owned());
        let on = |machine: &str| DirectoryRequest { machine: Some(machine.to_owned()), ..plain() };
        assert_eq!(tried(&on("b"), &[theirs.clone()], 1), ["/2"]);
        assert_eq!(tried(&on("a"), &[theirs], 1), ["/1"]);
    }

    #[test]
    fn nodes_with_and_without_the_weight_0_keep_their_own_directories() {
        let marked = |number, is_weightless| {
            let mut directory = directory(number, 7);
            directory.node.as_mut().expect("readable").is_weightless = is_weightless;
            directory
        };
        let weightless = DirectoryRequest { is_weightless: true, ..plain() };
        for (data, none) in [(1, 2), (2, 1)] {
            let found = [marked(data, Some(false)), marked(none, Some(true))];
            assert_eq!(tried(&plain(), &found, 2), [format!("/{data}"), "/3".to_owned()]);
            assert_eq!(tried(&weightless, &found, 2), [format!("/{none}"), "/3".to_owned()]);
        }
        assert_eq!(tried(&plain(), &[marked(1, Some(true))], 1), ["/1"], "and creates no swarm beside it");
        assert_eq!(tried(&weightless, &[marked(1, Some(true)), marked(2, None)], 2), ["/1", "/2"]);
    }

    #[test]
    fn joining_takes_a_directory_of_that_swarm_or_a_new_one() {
        let found = [directory(1, 7), directory(2, 8), joined(3, 9, "db1:7400")];
        let join = |to: &str, swarm: &[u128]| DirectoryRequest {
            join: vec![to.to_owned().into()],
            invited_to: swarm.iter().copied().map(SwarmId).collect(),
            ..plain()
        };
        assert_eq!(tried(&join("rt1a", &[7]), &found, 2), ["/1", "/4"]);
        assert_eq!(tried(&join("rt1b", &[5]), &found, 1), ["/4"]);
        assert_eq!(tried(&join("db1:7400", &[]), &found, 1), ["/3"]);
        assert_eq!(tried(&join("db2:7400", &[]), &found, 1), ["/4"]);
        assert_eq!(tried(&join("rt1b", &[5]), &[unreadable(1)], 1), ["/2"]);
        let anew = |name: &str| DirectoryRequest { replaces: Some(name.to_owned()), ..join("rt1b", &[5]) };
        assert_eq!(tried(&anew("default"), &found, 1), ["/3"], "so --new sets it aside");
        assert_eq!(tried(&anew("staging"), &found, 1), ["/4"]);
    }

    #[test]
    fn an_unreadable_directory_is_not_skipped_and_an_empty_one_is_reused() {
        let found = [directory(1, 7), unreadable(2), blank(3)];
        assert_eq!(tried(&plain(), &found, 4), ["/2", "/1", "/3", "/4"]);
    }

    #[test]
    fn a_directory_that_has_left_a_swarm_is_kept_for_the_next_node_of_that_name() {
        let mut left = directory(1, 7);
        left.node = left.node.map(|node| DataDirInfo { swarm: None, has_left: true, ..node });
        assert_eq!(tried(&plain(), &[left.clone(), blank(2)], 1), ["/1"]);
        let other = DirectoryRequest { swarm: "other".to_owned(), ..plain() };
        let beside = DirectoryRequest { running: vec![node(9)], ..plain() };
        assert_eq!([other, beside].map(|it| tried(&it, std::slice::from_ref(&left), 1)), [["/2"], ["/2"]]);
    }

    #[test]
    fn a_directory_set_aside_keeps_its_number() {
        assert_eq!(numbered("12"), Some((12, "")));
        assert_eq!(numbered("12.kept"), Some((12, ".kept")));
        assert_eq!(numbered("notes"), None);
    }
}
