//! A store in a local or shared folder. An object is written to a staging file, synced and renamed.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use ottla_base::sort::StableSort;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore};

use super::client::blocking;
use crate::format::keys::is_valid_key;
use crate::{Error, ErrorKind, ListPage, Part, Store};

const STAGING: &str = "partial";
/// Limits the threads that a hanging mount can block.
const MAX_THREADS: usize = 16;
const PAGE_SIZE: usize = 1000;

/// The permissions of new folders and files, before the umask.
#[derive(Clone, Copy)]
pub(crate) struct Modes {
    pub root: u32,
    folder: u32,
    file: u32,
}

impl Modes {
    pub(crate) const UMASK: Modes = Modes { root: 0o777, folder: 0o777, file: 0o666 };
    /// The group gets access only if the user has created or opened the root for it.
    pub(crate) const PRIVATE: Modes = Modes { root: 0o700, folder: 0o770, file: 0o660 };
}

pub(super) struct FolderStore {
    root: PathBuf,
    modes: Modes,
    /// Cleared once the root has been seen. If it disappears later, it was unmounted and must not be recreated.
    may_create_root: AtomicBool,
    runtime: Handle,
    threads: Arc<Semaphore>,
    /// A lock for each key that is being changed, so that a deletion waits for the write of a dropped future.
    locks: parking_lot::Mutex<Vec<(String, Weak<Mutex<()>>)>>,
}

impl FolderStore {
    pub(super) fn new(root: PathBuf, create: bool, modes: Modes, runtime: Handle) -> FolderStore {
        let threads = Arc::new(Semaphore::new(MAX_THREADS));
        FolderStore {
            root,
            modes,
            may_create_root: create.into(),
            runtime,
            threads,
            locks: Default::default(),
        }
    }

    /// Calls `work` with the root on the blocking pool.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let (root, permit) = (self.root.clone(), self.threads.clone().acquire_owned().await);
        let result = blocking(&self.runtime, move || {
            let _permit = permit;
            if fs::metadata(&root).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                let message = format!("the folder {} does not exist; create or mount it", root.display());
                return Err(Error::new(ErrorKind::NoBucket, message));
            }
            work(&root).map_err(convert)
        });
        result.await.inspect(|_| self.may_create_root.store(false, Ordering::Relaxed))
    }

    /// Calls `work` with the root and the object's path, after earlier changes to the object have ended.
    async fn change(
        &self,
        key: &str,
        work: impl FnOnce(&Path, &Path) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Error> {
        let path = self.path(key)?;
        if self.may_create_root.load(Ordering::Relaxed) {
            let (root, mode) = (self.root.clone(), self.modes.root);
            blocking(&self.runtime, move || create_dirs(&root, mode).map_err(convert)).await?;
        }
        let guard = self.lock_of(key).lock_owned().await;
        self.run(move |root| {
            let _guard = guard;
            work(root, &path)
        })
        .await
    }

    fn lock_of(&self, key: &str) -> Arc<Mutex<()>> {
        let mut locks = self.locks.lock();
        locks.retain(|(_, lock)| lock.strong_count() > 0);
        locks.iter().find(|(other, _)| other == key).and_then(|(_, lock)| lock.upgrade()).unwrap_or_else(
            || {
                let lock = Arc::default();
                locks.push((key.to_owned(), Arc::downgrade(&lock)));
                lock
            },
        )
    }

    fn path(&self, key: &str) -> Result<PathBuf, Error> {
        is_valid_key(key)
            .then(|| self.root.join(key))
            .ok_or_else(|| Error::new(ErrorKind::Local, "invalid key"))
    }
}

#[async_trait]
impl Store for FolderStore {
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let path = self.path(key)?;
        self.run(move |_| {
            let mut file = File::open(path)?;
            let length = range.end.min(file.metadata()?.len()).saturating_sub(range.start);
            let mut bytes = Vec::with_capacity(length as usize);
            file.seek(SeekFrom::Start(range.start))?;
            file.take(length).read_to_end(&mut bytes)?;
            Ok(bytes.into())
        })
        .await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let modes = self.modes;
        self.change(key, move |_, path| write_durably(path, &bytes, modes)).await
    }

    async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        let modes = self.modes;
        self.change(key, move |_, path| {
            // Several nodes do this concurrently, so each needs its own staging file.
            let own = path.with_added_extension(uuid::Uuid::new_v4().to_string());
            let result = create(&own, modes).and_then(|mut file| {
                file.write_all(&bytes)?;
                file.sync_all()?;
                match fs::hard_link(&own, path) {
                    Err(_) if !path.exists() => fs::rename(&own, path), // The file system has no links.
                    _ => Ok(()),
                }
            });
            remove_durably(&own).and(result)?;
            sync_parent(path)
        })
        .await
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        self.change(key, |root, path| {
            remove_durably(&staging(path))?;
            remove_durably(path)?;
            let mut folders = path.ancestors().skip(1).take_while(|folder| *folder != root);
            // This stops at the first folder that is not empty.
            let _ = folders.try_for_each(|folder| if_exists(fs::remove_dir(folder)).map(drop));
            Ok(())
        })
        .await
    }

    async fn list(&self, prefix: &str, token: Option<&str>) -> Result<ListPage, Error> {
        let (prefix, after) = (prefix.to_owned(), token.unwrap_or_default().to_owned());
        self.run(move |root| {
            let mut objects = Vec::new();
            list_folder(root, "", &prefix, &after, &mut objects)?;
            Ok(ListPage { next_token: objects.get(PAGE_SIZE - 1).map(|(key, _)| key.clone()), objects })
        })
        .await
    }

    async fn create_multipart(&self, key: &str) -> Result<String, Error> {
        let modes = self.modes;
        self.change(key, move |_, path| create(&staging(path), modes).map(drop)).await?;
        Ok(String::new())
    }

    async fn put_part(&self, key: &str, _: &str, part: Part) -> Result<String, Error> {
        self.change(key, move |_, path| {
            let mut file = File::options().write(true).open(staging(path))?;
            file.seek(SeekFrom::Start(part.position))?;
            file.write_all(&part.bytes)?;
            // A failed sync is reported only once, so it must fail the call whose retry writes the bytes again.
            file.sync_data()
        })
        .await?;
        Ok(String::new())
    }

    async fn complete_multipart(&self, key: &str, _: &str, _: &[String]) -> Result<(), Error> {
        self.change(key, |_, path| publish(path)).await
    }

    async fn abort_multipart(&self, key: &str, _: &str) -> Result<(), Error> {
        self.change(key, |_, path| remove_durably(&staging(path))).await
    }
}

/// Appends the keys after `after` in ascending order, until the page is full.
fn list_folder(
    root: &Path,
    folder: &str,
    prefix: &str,
    after: &str,
    page: &mut Vec<(String, u64)>,
) -> io::Result<()> {
    let mut keys = Vec::new();
    for entry in if_exists(fs::read_dir(root.join(folder)))?.into_iter().flatten() {
        let entry = entry?;
        let slash = if entry.file_type()?.is_dir() { "/" } else { "" };
        keys.push(format!("{folder}{}{slash}", entry.file_name().display()));
    }
    keys.stable_sort();
    for key in keys {
        let contains = |other: &str| key.ends_with('/') && other.starts_with(&key);
        let wanted = (key.starts_with(prefix) || contains(prefix)) && (*key > *after || contains(after));
        if !wanted || page.len() == PAGE_SIZE || key == "lost+found/" {
            continue;
        }
        if key.ends_with('/') {
            list_folder(root, &key, prefix, after, page)?;
        } else if let Some(metadata) = if_exists(fs::metadata(root.join(&key)))? {
            page.push((key, metadata.len()));
        }
    }
    Ok(())
}

pub(crate) fn convert(error: io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::NotFound => Error::new(ErrorKind::NotFound, "the object does not exist"),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
            Error::new(ErrorKind::Denied, error)
        }
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Error::full(error),
        _ => Error::new(ErrorKind::Unavailable, error),
    }
}

pub(crate) fn staging(path: &Path) -> PathBuf {
    path.with_added_extension(STAGING)
}

pub(crate) fn is_staging(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == STAGING)
}

pub(crate) fn write_durably(path: &Path, bytes: &[u8], modes: Modes) -> io::Result<()> {
    let mut file = create(&staging(path), modes)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    publish(path)
}

pub(crate) fn remove_durably(path: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(path).and_then(|()| sync_parent(path))).map(drop)
}

pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

fn publish(path: &Path) -> io::Result<()> {
    fs::rename(staging(path), path)?;
    sync_parent(path)
}

fn create(path: &Path, modes: Modes) -> io::Result<File> {
    let open = |()| File::options().write(true).create(true).truncate(true).mode(modes.file).open(path);
    let file = if_exists(create_dirs(parent(path), modes.folder).and_then(open))?;
    // The caller retries this kind of error.
    file.ok_or_else(|| io::Error::other("its folder was removed concurrently"))
}

/// Durably creates a folder and its ancestors. Each gets an entry only after its own name is synced, so an empty one is synced
/// again: its creator may have been killed, or may still be running.
pub(crate) fn create_dirs(folder: &Path, mode: u32) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    if folder.as_os_str().is_empty() || fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some())
    {
        return Ok(());
    }
    if !folder.is_dir() {
        folder
            .parent()
            .filter(|parent| !parent.is_file())
            .map_or(Ok(()), |parent| create_dirs(parent, mode))?;
        return fs::DirBuilder::new()
            .recursive(true)
            .mode(mode)
            .create(folder)
            .and_then(|()| sync_parent(folder));
    }
    match sync_parent(folder) {
        // The parent of a mount point may be unreadable or read-only.
        Err(error)
            if matches!(error.kind(), InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported) =>
        {
            Ok(())
        }
        synced => synced,
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(parent(path))?.sync_all()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
