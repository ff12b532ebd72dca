//! Calls to the store, with timeouts, retries, counters, and errors that name the object.

use std::any::Any;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use super::cloud::CloudStore;
use super::folder::{FolderStore, Modes};
use super::retry::{Limits, Retries};
use crate::config::backend::Backend;
use crate::error::if_found;
use crate::{Error, ErrorKind, StorageConfig, Store};

/// After this many failures of one request, [`Client::persistent_failure`] is notified.
const PERSISTENT_FAILURES: u32 = 4;
/// The time of an upload request with at least this many bytes shows the speed of the link.
const MEASURED_BYTES: usize = 4 << 20;
const MAX_CONCURRENT_GETS: usize = 128;

type Request<'a, T> = dyn Fn(&'a dyn Store) -> BoxFuture<'a, Result<T, Error>> + Send + Sync + 'a;

pub(crate) struct Client {
    pub config: StorageConfig,
    pub cluster_id: String,
    pub runtime: Handle,
    pub get_requests: AtomicU64,
    pub get_bytes: AtomicU64,
    pub get_errors: AtomicU64,
    pub has_seen_marker: AtomicBool,
    /// The number of probes so far.
    pub probes: AtomicU64,
    pub persistent_failure: Notify,
    /// The store, if it is S3, GCS or Azure.
    pub cloud: Option<Arc<CloudStore>>,
    store: Arc<dyn Store>,
    last_upload_time: Mutex<Duration>,
    /// The size from which requests may need most of the configured timeout, and so cannot be attempted twice within it.
    slow_bytes: AtomicUsize,
    gets: Semaphore,
    usage: Use,
    has_responded: AtomicBool,
}

/// What the objects are for.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Use {
    /// Brokers share them, and a fetch that fails is repeated by its client.
    Tier,
    /// One user owns them, and a read that fails ends a long command.
    Backup,
}

impl Client {
    pub(crate) fn new(config: StorageConfig, cluster_id: &str, runtime: Handle) -> Client {
        Client::with_use(config, cluster_id, runtime, Use::Tier)
    }

    pub(crate) fn with_use(config: StorageConfig, cluster_id: &str, runtime: Handle, usage: Use) -> Client {
        let mut cloud = None;
        let store: Arc<dyn Store> = match config.backend.clone() {
            Backend::Cloud(config) => {
                cloud.insert(Arc::new(CloudStore::new(config, runtime.clone()))).clone()
            }
            Backend::Folder { root, create } => {
                let modes = if usage == Use::Backup { Modes::PRIVATE } else { Modes::UMASK };
                Arc::new(FolderStore::new(root, create, modes, runtime.clone()))
            }
            Backend::Custom(store) => store,
        };
        Client {
            config,
            cluster_id: cluster_id.to_owned(),
            runtime,
            get_requests: AtomicU64::new(0),
            get_bytes: AtomicU64::new(0),
            get_errors: AtomicU64::new(0),
            has_seen_marker: AtomicBool::new(false),
            probes: AtomicU64::new(0),
            persistent_failure: Notify::new(),
            cloud,
            store,
            last_upload_time: Mutex::default(),
            slow_bytes: AtomicUsize::new(usize::MAX),
            gets: Semaphore::new(MAX_CONCURRENT_GETS),
            usage,
            has_responded: AtomicBool::new(false),
        }
    }

    /// Adds the failed action and the object's URL to an error.
    pub(crate) fn failed(&self, action: &str, key: &str, error: Error) -> Error {
        let (bucket, key) = (&self.config.bucket_url, self.config.masked(key));
        error.with_message(format_args!("failed to {action} {bucket}{key}: {error}")).with_key(&key)
    }

    /// Sends a request that transfers about `bytes` bytes, and retries it until its timeout.
    pub(crate) fn call<'a, T>(
        &'a self,
        action: &str,
        key: &str,
        bytes: usize,
        request: impl Fn(&'a dyn Store) -> BoxFuture<'a, Result<T, Error>> + Send + Sync + 'a,
    ) -> impl Future<Output = Result<T, Error>> {
        self.call_with(Retries::UntilTimeout, action, key, bytes, request)
    }

    pub(crate) fn call_with<'a, T>(
        &'a self,
        retries: Retries,
        action: &str,
        key: &str,
        bytes: usize,
        request: impl Fn(&'a dyn Store) -> BoxFuture<'a, Result<T, Error>> + Send + Sync + 'a,
    ) -> impl Future<Output = Result<T, Error>> {
        // With a boxed request, the retry loop is compiled once for each result type, and not for each caller.
        self.send(retries, action, key, bytes, Box::new(request))
    }

    async fn send<'a, T>(
        &'a self,
        retries: Retries,
        action: &str,
        key: &str,
        bytes: usize,
        request: Box<Request<'a, T>>,
    ) -> Result<T, Error> {
        // File I/O goes on after a timeout, so a retry would race with it.
        let retries =
            if matches!(self.config.backend, Backend::Folder { .. }) { Retries::None } else { retries };
        let is_long = retries == Retries::UntilTimeout;
        let is_measured = is_long && bytes >= MEASURED_BYTES;
        let recent = if is_measured { *self.last_upload_time.lock() } else { Duration::ZERO };
        let mut limits =
            Limits::new(retries, bytes, recent, (self.config.call_timeout, self.config.attempt_timeout));
        if bytes >= self.slow_bytes.load(Relaxed) {
            limits.extend_first_attempt();
        }
        let on_retry = |failures| {
            if is_long && failures == PERSISTENT_FAILURES {
                self.persistent_failure.notify_one();
            }
        };
        let start = Instant::now();
        let attempt = || async {
            let result = request(&*self.store).await;
            if result.as_ref().err().is_none_or(Error::is_response) {
                self.has_responded.store(true, Relaxed);
            }
            result
        };
        let mut result = limits.run(attempt, on_retry).await;
        // A store that has never responded is more likely misconfigured than overloaded, so that is reported soon.
        if (self.usage, retries) == (Use::Backup, Retries::Few)
            && result.as_ref().is_err_and(Error::is_retryable)
            && self.has_responded.load(Relaxed)
            && self.config.call_timeout.is_none_or(|total| start.elapsed() < total)
        {
            let left = self.config.call_timeout.map(|total| total.saturating_sub(start.elapsed()));
            let limits =
                Limits::new(Retries::UntilTimeout, bytes, recent, (left, self.config.attempt_timeout));
            result = limits.run(attempt, on_retry).await;
        }
        if let Some(total) = self.config.call_timeout {
            if result.is_err() && start.elapsed() >= total {
                self.slow_bytes.fetch_min(bytes, Relaxed);
            } else if result.is_ok() && start.elapsed() < total / 3 {
                self.slow_bytes.fetch_max(bytes.saturating_add(1), Relaxed);
            }
        }
        let (value, time) = result.map_err(|error| self.failed(action, key, error))?;
        if is_measured {
            *self.last_upload_time.lock() = time;
        }
        Ok(value)
    }

    /// Reads a range, or the part of it that exists.
    pub(crate) async fn get(&self, key: &str, range: Range<usize>) -> Result<Bytes, Error> {
        self.counted_get(key, range.len(), range).await
    }

    /// Reads an object that is expected to be small, up to `limit` bytes.
    pub(crate) async fn get_small(&self, key: &str, limit: usize) -> Result<Bytes, Error> {
        self.counted_get(key, 0, 0..limit).await
    }

    pub(crate) async fn get_exact(&self, key: &str, range: Range<usize>) -> Result<Bytes, Error> {
        let bytes = self.get(key, range.clone()).await?;
        if bytes.len() < range.len() {
            return Err(self.failed(
                "read",
                key,
                Error::corrupt(format_args!("it ends before position {}", range.end)),
            ));
        }
        Ok(bytes)
    }

    async fn counted_get(&self, key: &str, expected: usize, range: Range<usize>) -> Result<Bytes, Error> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let _permit = self.gets.acquire().await;
        let result = self.call_with(Retries::Few, "read", key, expected, |store| {
            self.get_requests.fetch_add(1, Relaxed);
            store.get(key, range.start as u64..range.end as u64)
        });
        let mut bytes = result.await.inspect_err(|_| _ = self.get_errors.fetch_add(1, Relaxed))?;
        self.get_bytes.fetch_add(bytes.len() as u64, Relaxed);
        bytes.truncate(range.len());
        Ok(bytes)
    }

    pub(crate) async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        self.call("write", key, bytes.len(), |store| store.put(key, bytes.clone())).await
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<(), Error> {
        if_found(self.call("delete", key, 0, |store| store.delete(key)).await).map(drop)
    }
}

/// Runs file I/O or a long computation on the blocking pool. It continues if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    // Tokio's task is compiled once for each type of closure and of result.
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let result =
        runtime.spawn_blocking(work).await.map_err(|error| Error::new(ErrorKind::Unavailable, error))?;
    *result.downcast().expect("the result is that of `work`")
}
