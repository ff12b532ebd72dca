//! A store in memory that records its calls and injects faults.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_remote_storage::{Error, ErrorKind, ListPage, Part, Store, async_trait};
use parking_lot::Mutex;
use tokio::sync::watch;

#[derive(Default)]
pub(crate) struct MemoryStore {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
    pub uploads: Mutex<BTreeMap<String, BTreeMap<String, Bytes>>>,
    /// Each as `#NUMBER OPERATION KEY`.
    pub calls: Mutex<Vec<String>>,
    /// The number of next calls that fail.
    pub failures: Mutex<usize>,
    held: watch::Sender<Option<String>>,
}

impl MemoryStore {
    /// Makes the calls that contain `pattern` hang until `release`.
    pub(crate) fn hold(&self, pattern: &str) {
        self.held.send_replace(Some(pattern.into()));
    }

    pub(crate) fn release(&self) {
        self.held.send_replace(None);
    }

    pub(crate) fn count(&self, pattern: &str) -> usize {
        self.calls.lock().iter().filter(|call| call.contains(pattern)).count()
    }

    /// Returns the first object with this suffix.
    pub(crate) fn find(&self, suffix: &str) -> (String, Bytes) {
        self.objects.lock().clone().into_iter().find(|(key, _)| key.ends_with(suffix)).unwrap()
    }

    pub(crate) fn edit(&self, suffix: &str, change: impl FnOnce(&mut Vec<u8>)) -> String {
        let (key, bytes) = self.find(suffix);
        let mut bytes = bytes.to_vec();
        change(&mut bytes);
        self.objects.lock().insert(key.clone(), bytes.into());
        key
    }

    async fn enter(&self, operation: &str, key: &str) -> Result<(), Error> {
        let call = format!("#{} {operation} {key}", self.calls.lock().len());
        self.calls.lock().push(call.clone());
        tokio::task::yield_now().await;
        self.held
            .subscribe()
            .wait_for(|held| held.as_ref().is_none_or(|held| !call.contains(held)))
            .await
            .unwrap();
        let mut failures = self.failures.lock();
        if *failures == 0 {
            return Ok(());
        }
        *failures -= 1;
        Err(Error::new(ErrorKind::Unavailable, "injected failure"))
    }
}

fn missing() -> Error {
    Error::new(ErrorKind::NotFound, "missing")
}

#[async_trait]
impl Store for MemoryStore {
    async fn get(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        self.enter("get", key).await?;
        let bytes = self.objects.lock().get(key).cloned().ok_or_else(missing)?;
        Ok(bytes.slice(bytes.len().min(range.start as usize)..bytes.len().min(range.end as usize)))
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), Error> {
        self.enter("put", key).await?;
        self.objects.lock().insert(key.into(), bytes);
        Ok(())
    }

    async fn delete(&self, key: &str) -> Result<(), Error> {
        self.enter("delete", key).await?;
        self.objects.lock().remove(key).map(drop).ok_or_else(missing)
    }

    async fn list(&self, prefix: &str, token: Option<&str>) -> Result<ListPage, Error> {
        self.enter("list", prefix).await?;
        let (objects, mut page) = (self.objects.lock(), ListPage::default());
        let wanted = objects.iter().filter(|(key, _)| key.starts_with(prefix) && Some(key.as_str()) > token);
        page.objects.extend(wanted.take(2).map(|(key, bytes)| (key.clone(), bytes.len() as u64)));
        page.next_token = page.objects.get(1).map(|(key, _)| key.clone());
        Ok(page)
    }

    async fn create_multipart(&self, key: &str) -> Result<String, Error> {
        self.enter("create", key).await?;
        let id = uuid::Uuid::new_v4().to_string();
        self.uploads.lock().insert(id.clone(), BTreeMap::new());
        Ok(id)
    }

    async fn put_part(&self, key: &str, id: &str, part: Part) -> Result<String, Error> {
        self.enter("part", key).await?;
        self.uploads
            .lock()
            .get_mut(id)
            .ok_or_else(missing)?
            .insert(part.index.to_string(), part.bytes.to_vec().into());
        Ok(part.index.to_string())
    }

    async fn complete_multipart(&self, key: &str, id: &str, tags: &[String]) -> Result<(), Error> {
        self.enter("complete", key).await?;
        let parts = self.uploads.lock().remove(id).ok_or_else(missing)?;
        let parts: Vec<_> = tags.iter().map(|tag| &parts[tag][..]).collect();
        assert!(parts.iter().rev().skip(1).all(|part| part.len() == parts[0].len()));
        self.objects.lock().insert(key.into(), parts.concat().into());
        Ok(())
    }

    async fn abort_multipart(&self, key: &str, id: &str) -> Result<(), Error> {
        self.enter("abort", key).await?;
        self.uploads.lock().remove(id).map(drop).ok_or_else(missing)
    }
}
