//! The journal of unfinished uploads, one file each. After a crash it lists the objects to clean up.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine};
use hashlink::LruCache;
use ottla_base::sort::StableSort;
use ottla_base::uuid_text;
use ottla_tiering::{MetadataRecord, RemoteSegment};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::store::client::blocking;
use crate::store::folder::{Modes, if_exists, is_staging, remove_durably, staging, write_durably};
use crate::{Error, ErrorKind};

/// The folder may be a log directory, so files with other names are never touched.
const FILE_PREFIX: &str = "ottla-tier-upload-";
const MAX_UNWRITTEN: usize = 4096;

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Entry {
    /// The segment's metadata record, in base64.
    segment: String,
    pub stem: String,
    pub multipart_id: Option<String>,
    /// Whether no version of the entry can be on the disk.
    #[serde(skip)]
    never_written: bool,
}

impl Entry {
    fn segment(&self) -> Option<RemoteSegment> {
        match MetadataRecord::decode(&BASE64_STANDARD.decode(&self.segment).ok()?) {
            Ok(MetadataRecord::Segment(segment)) => Some(segment),
            _ => None,
        }
    }
}

pub(crate) struct Journal {
    runtime: Handle,
    /// The blocking task holds the lock, so the write of a dropped future cannot overtake a later removal.
    state: Arc<Mutex<State>>,
}

struct State {
    dir: PathBuf,
    /// Entries whose latest version could not be written.
    unwritten: LruCache<Uuid, Entry>,
}

impl State {
    fn path(&self, id: Uuid) -> PathBuf {
        self.dir.join(format!("{FILE_PREFIX}{}", uuid_text::encode(&id)))
    }
}

impl Journal {
    pub(super) fn new(dir: PathBuf, runtime: Handle) -> Journal {
        Journal {
            runtime,
            state: Arc::new(Mutex::new(State { dir, unwritten: LruCache::new(MAX_UNWRITTEN) })),
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let mut state = self.state.clone().lock_owned().await;
        blocking(&self.runtime, move || {
            work(&mut state).map_err(|error| {
                Error::new(
                    ErrorKind::Local,
                    format!("failed to access the upload journal in {}: {error}", state.dir.display()),
                )
            })
        })
        .await
    }

    pub(super) async fn record(
        &self,
        segment: &RemoteSegment,
        stem: &str,
        multipart_id: Option<&str>,
    ) -> Result<(), Error> {
        let (id, record) = (segment.id, MetadataRecord::Segment(segment.clone()).encode());
        let mut entry = Entry {
            never_written: false,
            segment: BASE64_STANDARD.encode(record),
            stem: stem.into(),
            multipart_id: multipart_id.map(Into::into),
        };
        self.run(move |state| {
            let (path, json) = (state.path(id), serde_json::to_vec(&entry)?);
// A log directory that has disappeared must not be recreated.
match fs::metadata(&state.dir).and_then(|_| write_durably(&path, &json, Modes::UMASK)) {
Ok(()) => state.unwritten.remove(&id),
// Uploads are what frees a full disk, and one failed disk must not stop those of the others.
Err(error) => {
tracing::warn!("failed to write {}: {error}; uploading anyway, so a crash may leave orphaned objects", path.display());
let is_first = entry.multipart_id.is_none();
let absent_before = state.unwritten.peek(&id).map_or(is_first, |earlier| earlier.never_written);
entry.never_written = absent_before && !path.exists();
state.unwritten.insert(id, entry)
}
};
Ok(())
        })
        .await
    }

    pub(super) async fn get(&self, id: Uuid) -> Result<Option<Entry>, Error> {
        self.run(move |state| match state.unwritten.peek(&id) {
            Some(entry) => Ok(Some(entry.clone())),
            None => Ok(or_warn(read(&state.path(id)), &state.dir)),
        })
        .await
    }

    pub(crate) async fn remove(&self, id: Uuid) -> Result<(), Error> {
        self.run(move |state| {
            let path = state.path(id);
            // A staging file is never read, and the next listing removes it.
            let _ = fs::remove_file(staging(&path));
            // An entry that reappears after a crash would mark a finished segment for deletion.
            if !state.unwritten.peek(&id).is_some_and(|entry| entry.never_written) {
                fs::metadata(&state.dir)?;
                remove_durably(&path)?;
            }
            state.unwritten.remove(&id);
            Ok(())
        })
        .await
    }

    pub(crate) async fn segments(&self) -> Result<Vec<RemoteSegment>, Error> {
        self.run(|state| {
            let mut segments: Vec<_> =
                state.unwritten.iter().filter_map(|(_, entry)| entry.segment()).collect();
            or_warn(list(&state.dir, &mut segments), &state.dir);
            segments.stable_sort_by_key(|segment| segment.id);
            segments.dedup_by_key(|segment| segment.id);
            Ok(segments)
        })
        .await
    }
}

/// An unreadable journal must not stop deletions. Its entries are found when the disk is back.
fn or_warn<T: Default>(result: io::Result<T>, dir: &Path) -> T {
    result.unwrap_or_else(|error| {
        tracing::warn!(
            "failed to read the upload journal in {}: {error}; continuing without it",
            dir.display()
        );
        T::default()
    })
}

fn list(dir: &Path, segments: &mut Vec<RemoteSegment>) -> io::Result<()> {
    for file in if_exists(fs::read_dir(dir))?.into_iter().flatten() {
        let path = file?.path();
        if is_entry(&path) && path.is_file() {
            segments.extend(read(&path)?.and_then(|entry| entry.segment()));
        } else if is_staging(&path) && is_entry(&path.with_extension("")) {
            remove_durably(&path)?;
        }
    }
    Ok(())
}

fn is_entry(path: &Path) -> bool {
    let id = path.file_name().and_then(|name| name.to_str()?.strip_prefix(FILE_PREFIX));
    id.is_some_and(|id| uuid_text::decode(id).is_ok())
}

/// Reads an entry. A corrupt one is renamed, so that it does not block the clean-up of the others.
fn read(path: &Path) -> io::Result<Option<Entry>> {
    let Some(bytes) = if_exists(fs::read(path))? else { return Ok(None) };
    let entry = serde_json::from_slice::<Entry>(&bytes).ok().filter(|entry| entry.segment().is_some());
    if entry.is_none() {
        tracing::warn!(
            "ignoring the corrupt journal entry {}; run `ottla tier verify` to find orphaned objects",
            path.display()
        );
        fs::rename(path, path.with_extension("corrupt"))?;
    }
    Ok(entry)
}
