//! Calls to the store, with timeouts, retries, counters, and errors that name the object.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::cloud::CloudStore;
use super::folder::FolderStore;
use crate::config::backend::Backend;
use crate::error::if_found;
use crate::{Error, ErrorKind, StorageConfig, Store};

/// The timeout of a request is this plus the time that its bytes take at [`MIN_BYTES_PER_SECOND`].
const BASE_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_BYTES_PER_SECOND: usize = 128 << 10;
/// Retries are few and quick, because the broker retries too.
const BACKOFFS: [Duration; 2] = [Duration::from_millis(25), Duration::from_millis(200)];
const MAX_CONCURRENT_GETS: usize = 128;

pub(crate) struct Client {
    pub config: StorageConfig,
    pub cluster_id: String,
    pub runtime: Handle,
    pub get_requests: AtomicU64,
    pub get_bytes: AtomicU64,
    pub get_errors: AtomicU64,
    pub has_seen_marker: AtomicBool,
    store: Arc<dyn Store>,
    gets: Semaphore,
}

impl Client {
    pub(crate) fn new(config: StorageConfig, cluster_id: &str, runtime: Handle) -> Client {
        let store: Arc<dyn Store> = match config.backend.clone() {
            Backend::Cloud(cloud) => Arc::new(CloudStore::new(cloud, runtime.clone())),
            Backend::Folder { root, create } => Arc::new(FolderStore::new(root, create, runtime.clone())),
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
            store,
            gets: Semaphore::new(MAX_CONCURRENT_GETS),
        }
    }

    /// Adds the failed action and the object's URL to an error.
    pub(crate) fn failed(&self, action: &str, key: &str, error: Error) -> Error {
        let (bucket, key) = (&self.config.bucket_url, self.config.masked(key));
        Error::new(error.kind(), format_args!("failed to {action} {bucket}{key}: {error}")).with_key(&key)
    }

    /// Sends a request that transfers about `bytes` bytes.
    pub(crate) async fn call<'a, T>(
        &'a self,
        action: &str,
        key: &str,
        bytes: usize,
        request: impl Fn(&'a dyn Store) -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let default = BASE_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
        let StorageConfig { call_timeout, attempt_timeout, .. } = self.config;
        let total = call_timeout.or(attempt_timeout.map(|one| one.saturating_mul(3))).unwrap_or(default);
        let attempts = async {
            let mut backoffs = BACKOFFS.into_iter();
            loop {
                match (within(attempt_timeout.unwrap_or(total), request(&*self.store)).await, backoffs.next())
                {
                    (Err(error), Some(backoff)) if error.kind() == ErrorKind::Unavailable => {
                        sleep(backoff).await
                    }
                    (result, _) => return result,
                }
            }
        };
        within(total, attempts).await.map_err(|error| self.failed(action, key, error))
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
        let result = self.call("read", key, expected, |store| {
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

async fn within<T>(limit: Duration, future: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    timeout(limit, future).await.unwrap_or_else(|_| {
        Err(Error::new(
            ErrorKind::Unavailable,
            format_args!("the request timed out after {} ms", limit.as_millis()),
        ))
    })
}

/// Runs file I/O or a long computation on the blocking pool. It continues if the future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    runtime.spawn_blocking(work).await.unwrap_or_else(|error| Err(Error::new(ErrorKind::Unavailable, error)))
}
