//! Appends to the chain of manifests. Each is written only if it does not exist, so one process wins each number.

use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_base::clock::now_ms;
use ottla_remote_storage::{Lock, Objects};
use serde::de::IgnoredAny;
use tokio::time::sleep;
use uuid::Uuid;

use super::RunOptions;
use super::monitor::Monitor;
use super::recorder::Update;
use crate::backup::any_object;
use crate::error::if_found;
use crate::format::data::Pack;
use crate::format::frame::{Codec, digest};
use crate::format::manifest::{DataRef, Descriptor, Entry, Manifest, Receipt};
use crate::format::names::{DESCRIPTOR, DataId, Name, Origin};
use crate::format::state::{Changes, State};
use crate::task::Task;
use crate::walk::Entries;
use crate::{Backup, Error, ErrorKind, Result};

const RETRY_DELAY: Duration = Duration::from_secs(1);
const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The number of manifests after which the oldest object is looked up again.
const DESCRIPTOR_CHECKS: u64 = 4;
const EMPTIED: &str = "the backup cannot be restored, because the store was emptied or unmounted, or a lifecycle rule deletes \
                       its objects; repair that, or use another URL";

pub(crate) struct Writer {
    /// Its `end` is the number of the next manifest.
    pub backup: Backup,
    pub state: State,
    /// The origin of this process's data objects.
    pub origin: Origin,
    previous: Option<String>,
    /// The entries since the last checkpoint.
    period: Vec<Entry>,
    id: String,
    /// The lock of a folder, and this machine's name.
    lock: Option<(File, String)>,
    lease: Duration,
    /// When the last successful write of a manifest began, by both clocks: the monotonic one stops during a suspension.
    renewed: Option<(Instant, i64)>,
    monitor: Arc<Monitor>,
}

/// Repeats a request for as long as the store is down.
async fn persist<T, F: Future<Output = Result<T>>>(monitor: &Monitor, request: impl Fn() -> F) -> Result<T> {
    loop {
        match request().await {
            Err(error) if error.kind() == ErrorKind::Outage => monitor.store_failed(&error),
            result => return result,
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Encodes and writes a data object.
pub(crate) async fn upload(
    backup: Backup,
    monitor: Arc<Monitor>,
    id: DataId,
    pack: Pack,
    compress: bool,
) -> Result<DataRef> {
    let codec = backup.codec.clone();
    let (data, bytes) = Task::blocking(move || pack.encode(&codec, id, compress)).await?;
    let put = || async {
        match backup.objects.put_if_absent(&data.name(), bytes.clone()).await.map_err(Error::from) {
            // An attempt that timed out may have written it, and the credentials may not be allowed to overwrite.
            Err(error) if error.kind() == ErrorKind::Refused => match backup.get(&data.name()).await {
                Ok(stored) if stored == bytes => Ok(()),
                _ => Err(error),
            },
            result => result,
        }
    };
    persist(&monitor, put).await.map(|()| data)
}

fn is_taken(objects: &Objects) -> Error {
    let location = objects.location();
    Error::refused(format_args!(
        "another process is writing the backup in {location}; stop it, or use another URL"
    ))
}

async fn open_or_create(objects: &Objects, cluster_id: &str, options: &RunOptions) -> Result<Backup> {
    let location = objects.location();
    let exists = async || if_found(objects.get_small(DESCRIPTOR, 1).await.map_err(Error::from));
    if exists().await?.is_none() {
        match any_object(objects, "").await? {
            // Another process has just created the backup, or its descriptor is lost.
            Some(name) if Name::parse(&name).is_some() => {}
            Some(name) => {
                return Err(Error::refused(format_args!(
                    "{location} has objects that are not a backup's, such as {name}; use an empty prefix or folder"
                )));
            }
            None => {
                let mut descriptor = Descriptor {
                    id: Uuid::new_v4().simple().to_string(),
                    cluster_id: cluster_id.to_owned(),
                    checkpoint_interval: options.checkpoint_interval,
                    key_check: None,
                };
                descriptor.key_check = options.key.as_ref().map(|key| descriptor.check(key));
                objects.put_if_absent(DESCRIPTOR, Codec::default().encode(DESCRIPTOR, &descriptor)?).await?;
            }
        }
    }
    let mut backup = Backup::open(objects, options.key.clone()).await?;
    if backup.cluster_id() != cluster_id {
        return Err(Error::refused(format_args!(
            "{location} has the backup of cluster {}, and this is cluster {cluster_id}; use another URL",
            backup.cluster_id()
        )));
    }
    backup.allow_unconditional_writes(options.allow_unconditional_writes);
    backup.check_conditional_writes().await?;
    Ok(backup)
}

impl Writer {
    /// Opens or creates the backup, and writes this process's first manifest. Fails if another process is writing it.
    pub(crate) async fn open(
        objects: &Objects,
        cluster_id: &str,
        options: &RunOptions,
        monitor: Arc<Monitor>,
    ) -> Result<Writer> {
        let lock = match objects.lock().await? {
            Lock::Held(file) => {
                Some((file, rustix::system::uname().nodename().to_string_lossy().into_owned()))
            }
            Lock::Busy => return Err(is_taken(objects)),
            _ => None,
        };
        let backup = open_or_create(objects, cluster_id, options).await?;
        let mut writer = Writer {
            origin: Origin::Run(backup.end),
            backup,
            state: State::default(),
            previous: None,
            period: Vec::new(),
            id: Uuid::new_v4().simple().to_string(),
            lock,
            lease: options.lease,
            renewed: None,
            monitor,
        };
        writer
            .resume()
            .await
            .map_err(|error| error.if_damage("run ottla backup verify, or use another URL"))?;
        writer.commit(Update::default(), false).await?;
        Ok(writer)
    }

    async fn resume(&mut self) -> Result<()> {
        let (start, end) = (Instant::now(), self.backup.end);
        let Some(head) = end.checked_sub(1) else { return Ok(()) };
        let (manifest, hash) = self.backup.read::<Manifest<IgnoredAny>>(Name::Manifest(head)).await?;
        self.load(head).await?;
        let is_dead = self.lock.as_ref().is_some_and(|(_, host)| manifest.lock_host.as_ref() == Some(host));
        if !manifest.is_last && !is_dead {
            let seconds = self.lease.as_secs();
            self.monitor.log(&format!(
                "another process is running or was killed; waiting up to {seconds} s for its lease"
            ));
            while start.elapsed() < self.lease {
                sleep(WATCH_INTERVAL).await;
                if self.backup.newest_manifest().await? > Some(head) {
                    return Err(is_taken(&self.backup.objects));
                }
            }
        }
        if if_found(self.backup.get(&Name::Receipt(head).text()).await)?.is_none() {
            self.write_receipt(head, hash.clone()).await?;
        }
        self.previous = Some(hash);
        Ok(())
    }

    /// Reads the state and the entries since the last checkpoint, again if a prune deletes their manifests meanwhile.
    async fn load(&mut self, head: u64) -> Result<()> {
        loop {
            let backup = &self.backup;
            let read = async {
                let first = head - head % backup.descriptor.checkpoint_interval + 1;
                let (mut entries, mut period) = (Entries::new(backup, first..head + 1), Vec::new());
                while let Some(entry) = entries.next().await? {
                    period.push(entry);
                }
                Ok::<_, Error>((backup.state_before(head + 1).await?, period))
            };
            match read.await {
                Err(error) if error.is_damage() && backup.was_pruned().await? => {
                    self.backup = backup.reopen().await?;
                    if self.backup.end != head + 1 {
                        return Err(is_taken(&self.backup.objects));
                    }
                }
                result => {
                    (self.state, self.period) = result?;
                    return Ok(());
                }
            }
        }
    }

    /// Writes the next manifest. After an error, the writer must not be used again.
    pub(crate) async fn commit(&mut self, update: Update, is_last: bool) -> Result<()> {
        let number = self.backup.end;
        if number.is_multiple_of(DESCRIPTOR_CHECKS) || is_last {
            let found = persist(&self.monitor, || self.backup.get(DESCRIPTOR)).await;
            found.map_err(|error| error.if_damage(EMPTIED))?;
        }
        let mut counters = self.state.counters;
        counters.next_copy = counters.next_copy.max(update.next_copy);
        counters.gaps += update.gaps.len() as u64;
        counters.last_data = update.data.last().map(|data| data.id).or(counters.last_data);
        let point = update.point.and_then(|point| point.since(&self.state.point));
        let point_ms = point.as_ref().map(|point| point.head.time_ms);
        let batch_bytes = update.data.iter().map(|data| u64::from(data.batch_bytes)).sum();
        let entry = Entry { number, point_ms, data: update.data, gaps: update.gaps };
        let changes = Changes { counters, tails: update.tails.into_iter().collect(), point };
        self.period.push(entry.clone());
        let (entries, changes) = if self.backup.is_checkpoint(number) {
            self.state.apply(changes);
            (std::mem::take(&mut self.period), self.state.snapshot())
        } else {
            self.state.apply(changes.clone());
            (vec![entry], changes)
        };
        let (previous, writer) = (self.previous.take(), self.id.clone());
        let lock_host = self.lock.as_ref().map(|(_, host)| host.clone());
        let manifest = Manifest { previous, writer, lock_host, is_last, entries, changes };
        let bytes = self.backup.encode(Name::Manifest(number), manifest).await?;

        let began = (Instant::now(), now_ms());
        persist(&self.monitor, || self.write_manifest(number, &bytes)).await?;
        let hash = digest(&bytes);
        self.write_receipt(number, hash.clone()).await?;
        (self.backup.end, self.previous, self.renewed) = (number + 1, Some(hash), Some(began));
        self.monitor.stored(&self.state, batch_bytes);
        Ok(())
    }

    async fn write_manifest(&self, number: u64, bytes: &Bytes) -> Result<()> {
        let has_lease = self.renewed.is_some_and(|(at, at_ms)| {
            at.elapsed() < self.lease && now_ms() - at_ms < self.lease.as_millis() as i64
        });
        // A successor may have written this number, and a prune may have deleted it since.
        let is_guarded = has_lease && !self.backup.allows_unconditional_writes;
        let newest = if is_guarded { None } else { self.backup.newest_manifest().await? };
        let is_ours = match newest {
            Some(newest) if newest > number => false,
            Some(newest)
                if newest == number && self.backup.get(&Name::Manifest(number).text()).await? != *bytes =>
            {
                false
            }
            _ => self.backup.put_first(Name::Manifest(number), bytes).await?,
        };
        if is_ours { Ok(()) } else { Err(is_taken(&self.backup.objects)) }
    }

    /// A successor may write it too.
    async fn write_receipt(&self, number: u64, manifest_hash: String) -> Result<()> {
        let name = Name::Receipt(number).text();
        let bytes = self.backup.codec.encode(&name, &Receipt { manifest_hash })?;
        let put = || async {
            match self.backup.objects.put_if_absent(&name, bytes.clone()).await.map_err(Error::from) {
                Err(error) if error.kind() == ErrorKind::Refused && self.backup.get(&name).await.is_ok() => {
                    Ok(())
                }
                result => result,
            }
        };
        persist(&self.monitor, put).await
    }
}
