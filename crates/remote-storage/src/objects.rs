//! Plain objects below a URL, for a format other than that of segments.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, TryLockError};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tokio::runtime::Handle;

use crate::config::URL_KEY;
use crate::config::backend::Backend;
use crate::store::client::{Client, Use, blocking};
use crate::store::folder::{Modes, convert, create_dirs};
use crate::store::retry::Retries;
use crate::{ConfigError, Error, ListPage, StorageConfig};

/// The objects below the prefix of a [`StorageConfig`], with its credentials, timeouts and retries. Names are relative to the
/// prefix. The storage class applies to the names that end with `.log`. Once the store has responded, every request outlasts an
/// outage of a minute. Other users of the machine cannot read a folder's objects.
#[derive(Clone)]
pub struct Objects(Arc<Client>);

/// The result of [`Objects::lock`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Lock {
    /// No other process on this machine gets the lock until the file is closed.
    Held(File),
    /// Another process has the lock.
    Busy,
    /// The store has no locks.
    Unsupported,
}

impl StorageConfig {
    /// Locates a store by its URL, in which `azure://` means `az://`. `properties` has the keys `storage.*` of tiered storage,
    /// with or without the prefix `rsm.config.`.
    pub fn from_url(url: &str, properties: &BTreeMap<String, String>) -> Result<StorageConfig, ConfigError> {
        let url = url.strip_prefix("azure://").map_or(url.to_owned(), |rest| format!("az://{rest}"));
        let mut all = BTreeMap::from([(URL_KEY.to_owned(), url)]);
        for (key, value) in properties {
            let name = key.strip_prefix("rsm.config.").unwrap_or(key);
            if !name.starts_with("storage.") {
                return Err(ConfigError::new(key, "is not one of the keys storage.*; remove it"));
            }
            all.insert(format!("rsm.config.{name}"), value.clone());
        }
        StorageConfig::from_properties(&all).map_err(|error| error.renamed(URL_KEY, "the URL"))
    }
}

impl Objects {
    /// Creates the handle without any I/O. Blocking work runs on `runtime`.
    pub fn new(config: StorageConfig, runtime: Handle) -> Objects {
        Objects(Arc::new(Client::with_use(config, "", runtime, Use::Backup)))
    }

    /// Returns the URL of the prefix, with a trailing slash. It contains no secret.
    pub fn location(&self) -> String {
        self.0.config.location()
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.0.config.prefix)
    }

    /// Reads a range, or the part of it that exists.
    pub async fn get(&self, name: &str, range: Range<usize>) -> Result<Bytes, Error> {
        self.0.get(&self.key(name), range).await
    }

    /// Reads an object that is expected to be small, up to `limit` bytes.
    pub async fn get_small(&self, name: &str, limit: usize) -> Result<Bytes, Error> {
        self.0.get_small(&self.key(name), limit).await
    }

    /// Writes an object with one request, unless it exists. Read it back to learn whose bytes it has.
    pub async fn put_if_absent(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let key = &self.key(name);
        self.0.call("write", key, bytes.len(), |store| store.put_if_absent(key, bytes.clone())).await
    }

    /// Returns whether the store has rejected the condition of a [`put_if_absent`](Self::put_if_absent), which then reads before
    /// it writes. Other stores ignore the condition.
    pub fn rejects_conditions(&self) -> bool {
        self.0.cloud.as_ref().is_some_and(|cloud| cloud.rejects_conditions.load(Relaxed))
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        self.0.delete(&self.key(name)).await
    }

    /// Lists the objects whose names start with `prefix`. `token` comes from the previous page.
    pub async fn list(&self, prefix: &str, token: Option<&str>) -> Result<ListPage, Error> {
        let key = &self.key(prefix);
        let mut page = self.0.call_with(Retries::Few, "list", key, 0, |store| store.list(key, token)).await?;
        let relative =
            |(key, size): (String, u64)| Some((key.strip_prefix(&self.0.config.prefix)?.to_owned(), size));
        page.objects = page.objects.into_iter().filter_map(relative).collect();
        Ok(page)
    }

    /// Creates the folder of a `file://` store, and tries to lock it.
    pub async fn lock(&self) -> Result<Lock, Error> {
        let Backend::Folder { root, .. } = self.0.config.backend.clone() else {
            return Ok(Lock::Unsupported);
        };
        let locked = blocking(&self.0.runtime, move || {
            let folder =
                create_dirs(&root, Modes::PRIVATE.root).and_then(|()| File::open(&root)).map_err(convert)?;
            Ok(match folder.try_lock() {
                Ok(()) => Lock::Held(folder),
                Err(TryLockError::WouldBlock) => Lock::Busy,
                Err(TryLockError::Error(_)) => Lock::Unsupported,
            })
        });
        locked.await.map_err(|error| self.0.failed("open", "", error))
    }
}

impl fmt::Debug for Objects {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Objects").field(&self.location()).finish()
    }
}
