//! Decodes and encodes records with the schemas of a registry that has Confluent's API.
//!
//! A framed key or value is a zero byte, a big-endian 32-bit schema ID, and the payload. Schemas and records
//! are untrusted: `limits` lists the bounds on the stack, memory and time that one of them can use.

mod avro;
mod cache;
mod client;
mod codec;
mod json;
mod limits;
mod protobuf;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use hyper::StatusCode;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

use crate::api::ApiError;
use crate::observed::ConsoleSettings;
use cache::{Cache, Loaded};
pub(crate) use client::{RegistryClient, RegistryError, SchemaReference, SchemaSource, subject_path};
pub(crate) use codec::SchemaFormat;
use codec::{Codec, Import};
use limits::{MAX_REFERENCES, MAX_SCHEMA_BYTES};

/// The maximum number of schemas that one call of [`Registry::decoders`] fetches.
const MAX_LOADS_PER_CALL: usize = 64;
/// The maximum number of schemas that are fetched concurrently.
const MAX_CONCURRENT_LOADS: usize = 8;
/// How long [`Registry::decoders`] waits. Slower loads continue, and a later call finds them in the cache.
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// The deadline for loading one schema with its references.
const LOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// Short, because a schema can be registered under another subject at any time.
const SUBJECTS_LIFETIME: Duration = Duration::from_secs(10);

/// The node's schema registry, if one is configured. It does nothing until it is used.
#[derive(Clone)]
pub(crate) struct Registry(Arc<Inner>);

struct Inner {
    url: Option<String>,
    user_info: Option<String>,
    client: OnceLock<Result<Arc<RegistryClient>, String>>,
    cache: Mutex<Cache>,
    subjects: Mutex<Cache<Vec<String>>>,
    loads: Semaphore,
    /// One schema is compiled, or one record encoded, at a time. This bounds their memory and threads.
    worker: Arc<Semaphore>,
}

/// The schemas of a set of records.
#[derive(Clone, Default)]
pub(crate) struct Decoders {
    /// `None` if no registry is configured.
    schemas: Option<Arc<HashMap<i32, Loaded>>>,
}

/// A decoded key or value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decoded {
    /// Compact JSON. Its integers are exact, and may exceed 2^53.
    pub(crate) json: String,
    pub(crate) id: i32,
    pub(crate) format: SchemaFormat,
}

/// Returns the schema ID of a framed key or value. IDs start at 1, so a small big-endian long is not framed.
pub(crate) fn schema_id(bytes: &[u8]) -> Option<i32> {
    let [0, id @ ..] = *bytes.first_chunk::<5>()? else { return None };
    Some(i32::from_be_bytes(id)).filter(|id| *id > 0)
}

impl Decoders {
    /// Makes the records of these schemas fail to decode, each with its reason.
    pub(crate) fn withholding(mut self, reasons: impl IntoIterator<Item = (i32, String)>) -> Decoders {
        if let Some(schemas) = &mut self.schemas {
            Arc::make_mut(schemas).extend(reasons.into_iter().map(|(id, why)| (id, Err(why))));
        }
        self
    }

    /// Decodes a key or value. Returns `None` if it is not framed or no registry is configured. This is
    /// CPU work on up to 4 MiB, so call it off the port's thread.
    pub(crate) fn decode(&self, bytes: &[u8]) -> Option<Result<Decoded, String>> {
        let (schemas, id) = (self.schemas.as_ref()?, schema_id(bytes)?);
        Some(match schemas.get(&id) {
            None => Err(format!("schema {id} has not been loaded from the registry yet; try again")),
            Some(Err(why)) => Err(why.clone()),
            Some(Ok(codec)) => match codec.decode(&bytes[5..]) {
                Ok(json) => Ok(Decoded { json, id, format: codec.format() }),
                Err(why) => Err(format!("cannot decode with {} schema {id}: {why}", codec.format())),
            },
        })
    }
}

impl Registry {
    pub(crate) fn new(settings: &ConsoleSettings) -> Registry {
        let set = |value: &Option<String>| value.clone().filter(|value| !value.trim().is_empty());
        Registry(Arc::new(Inner {
            url: set(&settings.schema_registry_url),
            user_info: set(&settings.schema_registry_user_info),
            client: OnceLock::new(),
            cache: Mutex::default(),
            subjects: Mutex::new(Cache::new(SUBJECTS_LIFETIME)),
            loads: Semaphore::new(MAX_CONCURRENT_LOADS),
            worker: Arc::new(Semaphore::new(1)),
        }))
    }

    pub(crate) fn is_configured(&self) -> bool {
        self.0.url.is_some()
    }

    /// Returns the HTTP client, which is created on first use.
    pub(crate) fn client(&self) -> Result<Arc<RegistryClient>, RegistryError> {
        let url = self.0.url.as_deref().ok_or(RegistryError::NotConfigured)?;
        let create = || RegistryClient::new(url, self.0.user_info.as_deref()).map(Arc::new);
        self.0.client.get_or_init(create).clone().map_err(RegistryError::Unavailable)
    }

    /// Returns the decoders for these schema IDs, from the cache where possible. A failure is reported when a
    /// record with that ID is decoded. The caller checks that the user may see the schemas.
    pub(crate) async fn decoders(&self, ids: impl IntoIterator<Item = i32>) -> Decoders {
        if !self.is_configured() {
            return Decoders::default();
        }
        let schemas = gather(&self.0.cache, ids.into_iter().collect(), |id| self.clone().load(id)).await;
        Decoders { schemas: Some(Arc::new(schemas)) }
    }

    /// Returns the subjects under which each schema is registered. IDs that did not load in time are omitted.
    pub(crate) async fn subjects(&self, ids: BTreeSet<i32>) -> HashMap<i32, Loaded<Vec<String>>> {
        gather(&self.0.subjects, ids, |id| self.clone().load_subjects(id)).await
    }

    /// Encodes JSON with a version of a subject (by default the latest), and frames it. The caller checks that
    /// the user may see the subject.
    pub(crate) async fn encode(
        &self,
        subject: &str,
        version: Option<i32>,
        json: &str,
    ) -> Result<Vec<u8>, ApiError> {
        let found = self.client()?.version(subject, version).await?;
        let name = format!("version {} of subject {subject}", found.version);
        let invalid = |why: String| ApiError::new(StatusCode::BAD_REQUEST, why);
        let compiled = self.compile(found.source).await?;
        let (codec, _) = compiled.map_err(|why| invalid(format!("{name} cannot be used: {why}")))?;
        let json = json.to_owned();
        let payload = self.on_worker(move || codec.encode(&json)).await;
        let payload = payload.map_err(|why| invalid(format!("the JSON does not match {name}: {why}")))?;
        Ok([&[0][..], &found.id.to_be_bytes(), &payload].concat())
    }

    /// Returns the reason why the console cannot use a schema, if there is one.
    pub(crate) async fn problem(&self, source: SchemaSource) -> Result<Option<String>, RegistryError> {
        Ok(self.compile(source).await?.err())
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        lock(&self.0.cache)
    }

    async fn load_subjects(self, id: i32) -> Loaded<Vec<String>> {
        let (_permit, cache) = (self.0.loads.acquire().await, &self.0.subjects);
        let cached = lock(cache).get(id, Instant::now());
        if let Some(loaded) = cached {
            return loaded;
        }
        let fetch = async { self.client()?.subjects_of(id).await };
        let loaded = match fetch.await {
            Ok(subjects) => Ok(Arc::new(subjects)),
            Err(RegistryError::Unavailable(why)) => return lock(cache).set_down(id, why, Instant::now()),
            Err(error) => Err(format!("failed to fetch the subjects of schema {id}: {error}")),
        };
        let bytes =
            loaded.iter().flat_map(|all| all.iter()).map(|name| size_of::<String>() + name.len()).sum();
        lock(cache).insert(id, loaded.clone(), bytes, Instant::now());
        loaded
    }

    async fn load(self, id: i32) -> Loaded {
        let _permit = self.0.loads.acquire().await;
        // Another load may have fetched the schema, or found the registry down, while this one waited.
        let cached = self.cache().get(id, Instant::now());
        if let Some(loaded) = cached {
            return loaded;
        }
        let fetch = async { self.compile(self.client()?.schema(id).await?).await };
        let (loaded, bytes) = match fetch.await {
            Ok(Ok((codec, bytes))) => (Ok(Arc::new(codec)), bytes),
            Ok(Err(why)) => (Err(format!("schema {id} cannot be used: {why}")), 0),
            Err(RegistryError::Unavailable(why)) => return self.cache().set_down(id, why, Instant::now()),
            Err(error) if error.is_not_found() => {
                (Err(format!("the schema registry has no schema with ID {id}")), 0)
            }
            Err(error) => (Err(format!("failed to fetch schema {id}: {error}")), 0),
        };
        self.cache().insert(id, loaded.clone(), bytes, Instant::now());
        loaded
    }

    /// Fetches a schema's references and compiles it. The inner result has the codec and the size of its
    /// sources, or the fault in the schema.
    async fn compile(&self, root: SchemaSource) -> Result<Result<(Codec, usize), String>, RegistryError> {
        let client = self.client()?;
        let mut bytes = root.schema.len();
        let mut names = HashSet::new();
        let mut imports = Vec::new();
        // Depth first, so that each import comes after its own. A name is followed once, which ends cycles.
        let mut stack = Vec::new();
        let mut pending = root.references.into_iter();
        while bytes <= MAX_SCHEMA_BYTES {
            let Some(reference) = pending.next() else {
                let Some((import, rest)) = stack.pop() else { break };
                imports.push(import);
                pending = rest;
                continue;
            };
            let SchemaReference { name, subject, version } = reference;
            if !names.insert(name.clone()) {
                continue;
            }
            if names.len() > MAX_REFERENCES {
                return Ok(Err(format!("it has more than {MAX_REFERENCES} references")));
            }
            let source = match client.version(&subject, Some(version).filter(|version| *version > 0)).await {
                Ok(found) => found.source,
                Err(error @ RegistryError::Unavailable(_)) => return Err(error),
                Err(error) => {
                    let why = format!("failed to fetch its reference {subject}, version {version}: {error}");
                    return Ok(Err(limits::shortened(why)));
                }
            };
            bytes += name.len() + source.schema.len();
            let rest = std::mem::replace(&mut pending, source.references.into_iter());
            stack.push((Import { name, text: source.schema }, rest));
        }
        if bytes > MAX_SCHEMA_BYTES {
            return Ok(Err(format!("with its references, it is larger than {} KiB", MAX_SCHEMA_BYTES >> 10)));
        }
        let (format, text) = (root.format, root.schema);
        let codec = self.on_worker(move || Codec::compile(format, &text, &imports)).await;
        Ok(codec.map(|codec| (codec, bytes)))
    }

    /// Runs CPU work off the port's thread.
    async fn on_worker<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let permit = self.0.worker.clone().acquire_owned().await;
        let task = spawn_blocking(move || {
            let _permit = permit;
            work()
        });
        task.await.map_err(|error| error.to_string())?
    }
}

fn lock<T>(cache: &Mutex<Cache<T>>) -> MutexGuard<'_, Cache<T>> {
    cache.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the cached values of these IDs, and those that `load` provides in time.
async fn gather<T, F>(
    cache: &Mutex<Cache<T>>,
    ids: BTreeSet<i32>,
    load: impl Fn(i32) -> F,
) -> HashMap<i32, Loaded<T>>
where
    T: Send + Sync + 'static,
    F: Future<Output = Loaded<T>> + Send + 'static,
{
    let (mut found, mut loads) = (HashMap::new(), Vec::new());
    for id in ids {
        let cached = lock(cache).get(id, Instant::now());
        match cached {
            Some(loaded) => drop(found.insert(id, loaded)),
            None if loads.len() < MAX_LOADS_PER_CALL => {
                loads.push((id, tokio::spawn(timeout(LOAD_TIMEOUT, load(id)))))
            }
            None => {}
        }
    }
    let deadline = Instant::now() + WAIT_TIMEOUT;
    for (id, load) in loads {
        if let Ok(Ok(Ok(loaded))) = timeout_at(deadline, load).await {
            found.insert(id, loaded);
        }
    }
    found
}
