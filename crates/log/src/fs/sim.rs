//! An in-memory file system that simulates power loss and disk failures.
//!
//! Every mutating call is counted. [`SimDisk::fail_at`] makes a given call fail, or cuts the power during it.
//! [`SimDisk::power_on`] then uses a seed to pick one of the outcomes that POSIX allows: each file keeps a
//! prefix of its unsynced writes, the last one possibly torn, and each directory keeps a prefix of its
//! unsynced entry changes. The same seed and calls give the same result.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_base::random::Random;
use parking_lot::Mutex;

use super::{DirEntry, Disk, DiskFile, LockError, LockGuard, OpenMode, Stat};

/// A fault to inject with [`SimDisk::fail_at`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The call fails with this error and changes nothing.
    Error(io::ErrorKind),
    /// The call fails with this error after partly taking effect: a write stores its first half.
    HalfDone(io::ErrorKind),
    /// The power fails during the call, which may or may not have an effect. Every later call fails.
    PowerCut,
}

/// An in-memory [`Disk`] with deterministic fault injection, for tests. Clones share the same files.
///
/// To simulate a crash, call [`SimDisk::power_off`] or inject [`Fault::PowerCut`], drop everything that uses
/// the disk, and call [`SimDisk::power_on`]. Paths must be absolute.
#[derive(Debug, Clone)]
pub struct SimDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    /// Directories by path; the root is always there.
    dirs: BTreeMap<PathBuf, Dir>,
    files: BTreeMap<u64, Node>,
    next_inode: u64,
    calls: u64,
    syncs: u64,
    faults: BTreeMap<u64, Fault>,
    power: bool,
    /// The number of restarts. Handles from an earlier boot are invalid.
    boot: u64,
    locks: BTreeSet<PathBuf>,
    now_ms: i64,
    /// The disk's capacity in bytes, if limited.
    size: Option<u64>,
}

/// The target of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    File(u64),
    Dir,
}

#[derive(Debug, Default, Clone)]
struct Dir {
    now: BTreeMap<OsString, Target>,
    durable: BTreeMap<OsString, Target>,
    /// Name changes since the last sync, in order; a rename within the directory is one change.
    unsynced: Vec<Vec<(OsString, Option<Target>)>>,
}

#[derive(Debug, Default, Clone)]
struct Node {
    now: Vec<u8>,
    synced: Synced,
    unsynced: Vec<Change>,
    modified_ms: i64,
}

/// A file's content at its last sync.
#[derive(Debug, Clone)]
enum Synced {
    /// A prefix of this length of the current content: the file has only grown since.
    Front(usize),
    Other(Vec<u8>),
}

impl Default for Synced {
    fn default() -> Synced {
        Synced::Front(0)
    }
}

impl Dir {
    /// Takes time proportional to the number of changes, not of entries.
    fn sync(&mut self) {
        for (name, target) in self.unsynced.drain(..).flatten() {
            set_name(&mut self.durable, &name, target);
        }
    }
}

impl Node {
    fn sync(&mut self) {
        self.unsynced.clear();
        self.synced = Synced::Front(self.now.len());
    }

    fn durable(&self) -> &[u8] {
        match &self.synced {
            Synced::Front(len) => &self.now[..*len],
            Synced::Other(bytes) => bytes,
        }
    }

    fn change(&mut self, change: Change) {
        let from = match &change {
            Change::Write { position, .. } => *position,
            Change::Truncate { len } => *len,
        };
        if let Synced::Front(len) = self.synced
            && from < len
        {
            self.synced = Synced::Other(self.now[..len].to_vec());
        }
        change.apply(&mut self.now);
        self.unsynced.push(change);
    }
}

#[derive(Debug, Clone)]
enum Change {
    Write { position: usize, bytes: Vec<u8> },
    Truncate { len: usize },
}

impl Change {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Change::Write { position, bytes } => {
                if to.len() < *position {
                    to.resize(*position, 0);
                }
                let (over, behind) = bytes.split_at(bytes.len().min(to.len() - position));
                to[*position..*position + over.len()].copy_from_slice(over);
                to.extend_from_slice(behind);
            }
            Change::Truncate { len } => to.resize(*len, 0),
        }
    }
}

#[derive(Debug)]
struct SimFile {
    state: Arc<Mutex<State>>,
    inode: u64,
    boot: u64,
}

impl Default for SimDisk {
    fn default() -> SimDisk {
        SimDisk::new()
    }
}

impl SimDisk {
    /// An empty file system with one directory, `/`.
    pub fn new() -> SimDisk {
        let state = State {
            dirs: BTreeMap::from([(PathBuf::from("/"), Dir::default())]),
            files: BTreeMap::new(),
            next_inode: 1,
            calls: 0,
            syncs: 0,
            faults: BTreeMap::new(),
            power: true,
            boot: 0,
            locks: BTreeSet::new(),
            now_ms: 0,
            size: None,
        };
        SimDisk { state: Arc::new(Mutex::new(state)) }
    }

    /// Returns the number of mutating calls so far: opens that create or truncate, writes, truncations,
    /// syncs, renames and removals.
    pub fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// Injects `fault` into the mutating call with this zero-based number.
    pub fn fail_at(&self, call: u64, fault: Fault) {
        self.state.lock().faults.insert(call, fault);
    }

    /// Cancels the injected faults that have not fired yet.
    pub fn clear_faults(&self) {
        self.state.lock().faults.clear();
    }

    /// Sets the modification time for later writes.
    pub fn set_time(&self, now_ms: i64) {
        self.state.lock().now_ms = now_ms;
    }

    /// Limits the disk to its current usage plus this many bytes. `None` removes the limit.
    pub fn set_free_space(&self, free_bytes: Option<u64>) {
        let mut state = self.state.lock();
        state.size = free_bytes.map(|free_bytes| state.used() + free_bytes);
    }

    /// Cuts the power now: every call fails until [`SimDisk::power_on`].
    pub fn power_off(&self) {
        self.state.lock().power = false;
    }

    /// Returns the number of syncs so far, of files, directories or the whole file system. Use it to model a
    /// slow disk.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Calls the closure with the bytes of a file that are certain to survive a power loss. Returns `None` if
    /// the file's entry, or that of a parent directory, is not durable.
    pub fn durable<T>(&self, path: &Path, inspect: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let state = self.state.lock();
        if !state.is_durable(path.parent()?) {
            return None;
        }
        match state.durable_target(path)? {
            Target::File(inode) => Some(inspect(state.files.get(&inode)?.durable())),
            Target::Dir => None,
        }
    }

    /// Calls the closure with each entry of `dir` and its durable bytes. The bytes are `None` for
    /// directories, and where [`SimDisk::durable`] returns `None`.
    pub fn durable_files(&self, dir: &Path, mut inspect: impl FnMut(&OsStr, Option<&[u8]>)) {
        let state = self.state.lock();
        let Some(names) = state.dirs.get(dir) else { return };
        let is_kept = state.is_durable(dir);
        for name in names.now.keys() {
            let bytes = match names.durable.get(name) {
                Some(Target::File(inode)) if is_kept => state.files.get(inode).map(Node::durable),
                _ => None,
            };
            inspect(name, bytes);
        }
    }

    /// Whether the power is on.
    pub fn is_on(&self) -> bool {
        self.state.lock().power
    }

    /// Restarts the disk after a power loss. `seed` decides which unsynced changes survive. Open files and
    /// locks become invalid, and pending faults are cancelled.
    pub fn power_on(&self, seed: u64) {
        let mut state = self.state.lock();
        let mut random = Random::new(seed);
        let State { dirs, files, .. } = &mut *state;
        for node in files.values_mut() {
            let keep = random.index(node.unsynced.len() + 1);
            let mut bytes = node.durable().to_vec();
            for change in &node.unsynced[..keep] {
                change.apply(&mut bytes);
            }
            if let Some(Change::Write { position, bytes: torn }) = node.unsynced.get(keep)
                && random.one_in(2)
            {
                let part = torn[..random.index(torn.len() + 1)].to_vec();
                Change::Write { position: *position, bytes: part }.apply(&mut bytes);
            }
            *node = Node { now: bytes, synced: Synced::default(), unsynced: Vec::new(), ..*node };
            node.sync();
        }
        for dir in dirs.values_mut() {
            let keep = random.index(dir.unsynced.len() + 1);
            let mut names = std::mem::take(&mut dir.durable);
            for (name, target) in dir.unsynced[..keep].iter().flatten() {
                set_name(&mut names, name, *target);
            }
            *dir = Dir { now: names.clone(), durable: names, unsynced: Vec::new() };
        }
        // Drop unreachable directories and their contents.
        let mut reached = BTreeSet::from([PathBuf::from("/")]);
        let mut open = vec![PathBuf::from("/")];
        while let Some(path) = open.pop() {
            let names: Vec<_> = dirs.get(&path).into_iter().flat_map(|dir| dir.now.iter()).collect();
            for (name, target) in names {
                if *target == Target::Dir {
                    let child = path.join(name);
                    reached.insert(child.clone());
                    open.push(child);
                }
            }
        }
        for path in &reached {
            dirs.entry(path.clone()).or_default();
        }
        dirs.retain(|path, _| reached.contains(path));
        state.power = true;
        state.boot += 1;
        state.locks.clear();
        state.faults.clear();
    }
}

fn set_name(names: &mut BTreeMap<OsString, Target>, name: &OsString, target: Option<Target>) {
    match target {
        Some(target) => names.insert(name.clone(), target),
        None => names.remove(name),
    };
}

fn split(path: &Path) -> io::Result<(PathBuf, OsString)> {
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => Ok((parent.to_owned(), name.to_owned())),
        _ => Err(io::ErrorKind::InvalidInput.into()),
    }
}

fn no_power() -> io::Error {
    io::Error::other("the power is off")
}

impl State {
    fn check_power(&self, boot: u64) -> io::Result<()> {
        if self.power && self.boot == boot { Ok(()) } else { Err(no_power()) }
    }

    /// Counts a mutating call. `Ok(Some(..))` is a fault that fires after the call has partly taken effect.
    fn count(&mut self) -> io::Result<Option<Fault>> {
        if !self.power {
            return Err(no_power());
        }
        let call = self.calls;
        self.calls += 1;
        match self.faults.remove(&call) {
            Some(Fault::Error(kind)) => Err(kind.into()),
            other => Ok(other),
        }
    }

    /// Completes a call, firing its fault if there is one.
    fn finish(&mut self, fault: Option<Fault>) -> io::Result<()> {
        match fault {
            None => Ok(()),
            Some(Fault::Error(kind) | Fault::HalfDone(kind)) => Err(kind.into()),
            Some(Fault::PowerCut) => {
                self.power = false;
                Err(no_power())
            }
        }
    }

    /// Returns the total size of all linked files.
    fn used(&self) -> u64 {
        // Renamed directories are kept under their former names, too.
        let named = self.dirs.iter().filter(|(path, _)| self.target(path) == Some(Target::Dir));
        let targets = named.flat_map(|(_, dir)| dir.now.values());
        let bytes = targets.map(|target| match target {
            Target::File(inode) => self.files[inode].now.len() as u64,
            Target::Dir => 0,
        });
        bytes.sum()
    }

    /// Returns the largest size this file can grow to.
    fn max_len(&self, inode: u64) -> usize {
        let Some(size) = self.size else { return usize::MAX };
        let len = self.files.get(&inode).map_or(0, |node| node.now.len());
        len + usize::try_from(size.saturating_sub(self.used())).unwrap_or(usize::MAX)
    }

    fn durable_target(&self, path: &Path) -> Option<Target> {
        self.dirs.get(path.parent()?)?.durable.get(path.file_name()?).copied()
    }

    /// Whether a directory and its ancestors would survive a power loss.
    fn is_durable(&self, dir: &Path) -> bool {
        let is_named = |dir: &Path| dir == Path::new("/") || self.durable_target(dir) == Some(Target::Dir);
        dir.ancestors().all(is_named)
    }

    fn dir(&mut self, path: &Path) -> io::Result<&mut Dir> {
        self.dirs.get_mut(path).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Fails unless there is a directory at `path` now. `dirs` also has the old paths of renamed ones.
    fn check_dir(&self, path: &Path) -> io::Result<()> {
        if self.target(path) == Some(Target::Dir) { Ok(()) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    fn target(&self, path: &Path) -> Option<Target> {
        if path == Path::new("/") {
            return Some(Target::Dir);
        }
        let dir = self.dirs.get(path.parent()?)?;
        dir.now.get(path.file_name()?).copied()
    }

    fn change_names(&mut self, dir: &Path, changes: Vec<(OsString, Option<Target>)>) -> io::Result<()> {
        let dir = self.dir(dir)?;
        for (name, target) in &changes {
            set_name(&mut dir.now, name, *target);
        }
        dir.unsynced.push(changes);
        Ok(())
    }

    fn change_file(&mut self, inode: u64, change: Change) -> io::Result<()> {
        let now_ms = self.now_ms;
        let node = self.files.get_mut(&inode).ok_or(io::ErrorKind::NotFound)?;
        node.change(change);
        node.modified_ms = now_ms;
        Ok(())
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        let boot = state.boot;
        state.check_power(boot)?;
        if path == Path::new("/") && mode == OpenMode::Read {
            return Ok(Arc::new(SimFile { state: self.state.clone(), inode: 0, boot }));
        }
        let (parent, name) = split(path)?;
        state.check_dir(&parent)?;
        let inode = match state.target(path) {
            // Inode 0 belongs to no file, so reads fail.
            Some(Target::Dir) if mode == OpenMode::Read => 0,
            Some(Target::Dir) => return Err(io::ErrorKind::IsADirectory.into()),
            Some(Target::File(inode)) => {
                if mode == OpenMode::Replace {
                    let fault = state.count()?;
                    state.change_file(inode, Change::Truncate { len: 0 })?;
                    state.finish(fault)?;
                }
                inode
            }
            None if matches!(mode, OpenMode::Read | OpenMode::Write) => {
                return Err(io::ErrorKind::NotFound.into());
            }
            None => {
                let fault = state.count()?;
                let inode = state.next_inode;
                state.next_inode += 1;
                let modified_ms = state.now_ms;
                state.files.insert(inode, Node { modified_ms, ..Node::default() });
                state.change_names(&parent, vec![(name, Some(Target::File(inode)))])?;
                state.finish(fault)?;
                inode
            }
        };
        Ok(Arc::new(SimFile { state: self.state.clone(), inode, boot }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.state.lock();
        let boot = state.boot;
        state.check_power(boot)?;
        let names = state.dir(dir)?.now.iter();
        Ok(names
            .map(|(name, target)| DirEntry { name: name.clone(), is_dir: *target == Target::Dir })
            .collect())
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        let state = self.state.lock();
        state.check_power(state.boot)?;
        Ok(state.target(path).map(|target| match target {
            Target::Dir => Stat { len: 0, modified_ms: 0, is_dir: true },
            Target::File(inode) => {
                let node = &state.files[&inode];
                Stat { len: node.now.len() as u64, modified_ms: node.modified_ms, is_dir: false }
            }
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(state.boot)?;
        let target = state.target(from).ok_or(io::ErrorKind::NotFound)?;
        let ((from_dir, from_name), (to_dir, to_name)) = (split(from)?, split(to)?);
        state.dir(&to_dir)?;
        let fault = state.count()?;
        if from_dir == to_dir {
            state.change_names(&from_dir, vec![(from_name, None), (to_name, Some(target))])?;
        } else {
            state.change_names(&to_dir, vec![(to_name, Some(target))])?;
            state.change_names(&from_dir, vec![(from_name, None)])?;
        }
        if target == Target::Dir {
            let moved: Vec<_> = state.dirs.keys().filter(|path| path.starts_with(from)).cloned().collect();
            for path in moved {
                let dir = state.dirs.remove(&path).expect("LOG-SIM-1: the path was just listed");
                let rest = path.strip_prefix(from).expect("LOG-SIM-2: filtered by this prefix");
                let new = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };
                // Keep a copy at the old path, because a power loss may undo the rename.
                state.dirs.insert(path, dir.clone());
                state.dirs.insert(new, dir);
            }
        }
        state.finish(fault)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(state.boot)?;
        let target = state.target(path).ok_or(io::ErrorKind::NotFound)?;
        if target == Target::Dir && state.dir(path).is_ok_and(|dir| !dir.now.is_empty()) {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let (dir, name) = split(path)?;
        let fault = state.count()?;
        state.change_names(&dir, vec![(name, None)])?;
        state.finish(fault)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(state.boot)?;
        if state.target(path).is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let (dir, name) = split(path)?;
        state.dir(&dir)?;
        let fault = state.count()?;
        state.change_names(&dir, vec![(name, Some(Target::Dir))])?;
        state.dirs.insert(path.to_owned(), Dir::default());
        state.finish(fault)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(state.boot)?;
        state.check_dir(dir)?;
        let fault = state.count()?;
        state.syncs += 1;
        if fault.is_none() {
            state.dir(dir)?.sync();
        }
        state.finish(fault)
    }

    fn sync_all(&self, _dir: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        let fault = state.count()?;
        state.syncs += 1;
        if fault.is_none() {
            state.files.values_mut().for_each(Node::sync);
            state.dirs.values_mut().for_each(Dir::sync);
        }
        state.finish(fault)
    }

    fn lock(&self, path: &Path) -> Result<LockGuard, LockError> {
        self.open(path, OpenMode::Create).map_err(LockError::Io)?;
        let mut state = self.state.lock();
        if !state.locks.insert(path.to_owned()) {
            return Err(LockError::Held { pid: None });
        }
        let (shared, path, boot) = (self.state.clone(), path.to_owned(), state.boot);
        Ok(Box::new(SimLock { state: shared, path, boot }))
    }
}

struct SimLock {
    state: Arc<Mutex<State>>,
    path: PathBuf,
    boot: u64,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        if state.boot == self.boot {
            state.locks.remove(&self.path);
        }
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let state = self.state.lock();
        state.check_power(self.boot)?;
        let Some(node) = state.files.get(&self.inode) else {
            return Err(io::ErrorKind::IsADirectory.into());
        };
        let bytes = &node.now;
        let start = (position as usize).min(bytes.len());
        let read = buf.len().min(bytes.len() - start);
        buf[..read].copy_from_slice(&bytes[start..start + read]);
        Ok(read)
    }

    fn write_at(&self, bufs: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(self.boot)?;
        let fault = state.count()?;
        let mut bytes = bufs.iter().map(|buf| &**buf).collect::<Vec<_>>().concat();
        if matches!(fault, Some(Fault::HalfDone(_))) {
            bytes.truncate(bytes.len() / 2);
        }
        // On a full disk, write as much as fits.
        let fits = state.max_len(self.inode).saturating_sub(position as usize);
        let is_full = fits < bytes.len();
        bytes.truncate(fits);
        state.change_file(self.inode, Change::Write { position: position as usize, bytes })?;
        if is_full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.finish(fault)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if self.state.lock().max_len(self.inode) < usize::try_from(len).unwrap_or(usize::MAX) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.truncate(len)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(self.boot)?;
        let fault = state.count()?;
        state.change_file(self.inode, Change::Truncate { len: len as usize })?;
        state.finish(fault)
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.check_power(self.boot)?;
        let fault = state.count()?;
        state.syncs += 1;
        if fault.is_none() {
            let node = state.files.get_mut(&self.inode).ok_or(io::ErrorKind::NotFound)?;
            node.sync();
        }
        state.finish(fault)
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.state.lock();
        state.check_power(self.boot)?;
        Ok(state.files.get(&self.inode).map_or(0, |node| node.now.len()) as u64)
    }

    fn as_std(&self) -> Option<&std::fs::File> {
        None
    }
}
