//! Decodes and encodes records with the schemas of a registry: the one that the configuration names, or else the node's own.
//!
//! A configured registry sees only the node's credentials, so all users share its cached schemas, and the callers of this
//! module check access. The node's own registry also authorizes each request itself, so each user has their own entries.

mod cache;
#[cfg(test)]
pub(crate) mod tests;
mod types;

use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use hyper::StatusCode;
use ottla_admin::registry::{
    Credentials, Loaded, Part, RegistryClient, RegistryError, SchemaId, SchemaSource, SettingNames,
    SubjectIds, Transport,
};
use ottla_schemas::Schema;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

use crate::api::ApiError;
use crate::observed::{ConsoleSettings, LocalNode, SchemaRegistryRequest};
use cache::Cache;
pub(crate) use ottla_admin::registry::{Decoders, NamedSchemas};
pub(crate) use types::{SchemaFormat, SchemaReference};

const NAMES: SettingNames =
    SettingNames::new("ottla.ops.schema.registry.url", "ottla.ops.schema.registry.user.info");
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of schemas that one call of [`UserRegistry::schemas`] fetches.
const MAX_LOADS_PER_CALL: usize = 64;
/// The maximum number of schemas that are fetched concurrently.
const MAX_CONCURRENT_LOADS: usize = 8;
/// How long [`UserRegistry::schemas`] waits. Slower loads continue, and a later call finds them in the cache.
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// The deadline for loading one schema with its references.
const LOAD_TIMEOUT: Duration = Duration::from_secs(20);
/// An ID never changes its schema, except when a registry is replaced by an empty one, as in development.
const SCHEMA_LIFETIME: Duration = Duration::from_secs(300);
/// Short, because a schema can be registered under another subject at any time.
const SUBJECTS_LIFETIME: Duration = Duration::from_secs(10);

/// The schema registry, if there is one. It does nothing until it is used.
pub(crate) struct Registry(Arc<Inner>);

struct Inner {
    node: Arc<dyn LocalNode>,
    url: Option<String>,
    user_info: Option<String>,
    client: OnceLock<Result<Arc<RegistryClient>, RegistryError>>,
    schemas: Store<i32, Schema>,
    subjects: Store<i32, Vec<String>>,
    ids: Store<String, SubjectIds>,
    loads: Semaphore,
    /// One schema is compiled, or one record encoded, at a time. This bounds their memory and threads.
    worker: Arc<Semaphore>,
}

/// A cache whose entries belong to one caller, or to all.
type Store<K, T> = Mutex<Cache<(Option<Arc<Caller>>, K), T>>;

/// The user for whom the node's own registry authorizes a request.
#[derive(PartialEq, Eq, Hash)]
struct Caller {
    user: Option<String>,
    address: IpAddr,
}

struct InProcess(Arc<dyn LocalNode>, Arc<Caller>);

impl Transport for InProcess {
    fn call(
        &self,
        method: &str,
        target: &str,
        body: Option<String>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>> {
        let InProcess(node, caller) = self;
        let (user, address) = (caller.user.as_deref(), caller.address);
        node.call_schema_registry(SchemaRegistryRequest { user, address, method, target, body })
    }
}

/// The registry as one user reaches it.
#[derive(Clone)]
pub(crate) struct UserRegistry {
    shared: Arc<Inner>,
    /// `None` for a configured registry.
    caller: Option<Arc<Caller>>,
    pub(crate) client: Arc<RegistryClient>,
}

impl Registry {
    pub(crate) fn new(settings: &ConsoleSettings, node: Arc<dyn LocalNode>) -> Registry {
        let set = |value: &Option<String>| value.clone().filter(|value| !value.trim().is_empty());
        Registry(Arc::new(Inner {
            node,
            url: set(&settings.schema_registry_url),
            user_info: set(&settings.schema_registry_user_info),
            client: OnceLock::new(),
            schemas: Mutex::new(Cache::new(SCHEMA_LIFETIME)),
            subjects: Mutex::new(Cache::new(SUBJECTS_LIFETIME)),
            ids: Mutex::new(Cache::new(SUBJECTS_LIFETIME)),
            loads: Semaphore::new(MAX_CONCURRENT_LOADS),
            worker: Arc::new(Semaphore::new(1)),
        }))
    }

    pub(crate) fn exists(&self) -> bool {
        self.0.url.is_some() || self.0.node.schema_registry_url().is_some()
    }

    /// Returns the registry for a request of `user` (`None`: the anonymous one) from `address`.
    pub(crate) fn for_user(&self, user: Option<&str>, address: IpAddr) -> Result<UserRegistry, ApiError> {
        let shared = self.0.clone();
        if let Some(url) = &shared.url {
            let create = || {
                let client = RegistryClient::new(
                    url,
                    &|_| None,
                    shared.user_info.clone().map(Credentials::Basic),
                    NAMES,
                )?;
                Ok(Arc::new(client.read_timeout(READ_TIMEOUT)))
            };
            let client = shared.client.get_or_init(create).clone()?;
            return Ok(UserRegistry { shared, caller: None, client });
        }
        let Some(url) = shared.node.schema_registry_url() else {
            let why = "no schema registry is configured: set ottla.schema.registry.listener for the built-in one, or ottla.ops.schema.registry.url for another, and restart this node";
            return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, why));
        };
        let caller = Arc::new(Caller { user: user.map(str::to_owned), address });
        let transport = Box::new(InProcess(shared.node.clone(), caller.clone()));
        let client = Arc::new(RegistryClient::in_process(url, transport, NAMES).read_timeout(READ_TIMEOUT));
        Ok(UserRegistry { shared, caller: Some(caller), client })
    }
}

impl UserRegistry {
    /// Whether another program needs a user name and password to make the same requests.
    pub(crate) fn needs_credentials(&self) -> bool {
        self.caller.as_ref().map_or(self.shared.user_info.is_some(), |caller| caller.user.is_some())
    }

    /// Returns these schemas, from the cache where possible. IDs that did not load in time are omitted. The caller checks
    /// that the user may see the schemas.
    pub(crate) async fn schemas(&self, ids: BTreeSet<i32>) -> HashMap<i32, Loaded<Schema>> {
        let fetch = |this: UserRegistry, id: i32| async move {
            let compiled =
                async { this.compile(this.client.schema(SchemaId::Number(id)).await?, None).await };
            match compiled.await {
                Ok(compiled) => Ok(compiled.map_err(|why| format!("schema {id} cannot be used: {why}"))),
                Err(error) if error.is_not_found() => {
                    Ok(Err(format!("the schema registry has no schema with ID {id}")))
                }
                Err(error) => failure(&format!("schema {id}"), error),
            }
        };
        self.gather(|shared| &shared.schemas, ids, fetch).await
    }

    /// Returns the subjects under which each schema is registered. IDs that did not load in time are omitted.
    pub(crate) async fn subjects(&self, ids: BTreeSet<i32>) -> HashMap<i32, Loaded<Vec<String>>> {
        let fetch = |this: UserRegistry, id: i32| async move {
            match this.client.subjects_of(id).await {
                Ok(subjects) => {
                    let bytes = subjects.iter().map(|name| size_of::<String>() + name.len()).sum();
                    Ok(Ok((subjects, bytes)))
                }
                Err(error) => failure(&format!("the subjects of schema {id}"), error),
            }
        };
        self.gather(|shared| &shared.subjects, ids, fetch).await
    }

    /// Resolves the GUIDs, and the keys that may be numbers, through the topic's own subjects. That takes the same few
    /// requests however many different numbers the keys hold. The result has no schemas yet.
    pub(crate) async fn resolve(&self, topic: &str, named: NamedSchemas) -> Decoders {
        let fetch = |this: UserRegistry, subject: String| async move {
            match this.client.ids_of(&subject).await {
                Ok(ids) => {
                    let bytes = size_of_val(ids.as_slice());
                    Ok(Ok((ids, bytes)))
                }
                Err(error) => failure(&format!("the versions of subject {subject}"), error),
            }
        };
        let subjects: Vec<String> = [Part::Key, Part::Value]
            .into_iter()
            .filter(|part| named.needs_subject(*part))
            .map(|part| part.subject(topic))
            .collect();
        named.resolve(topic, &self.gather(|shared| &shared.ids, subjects, fetch).await)
    }

    /// Encodes JSON with a version of a subject (by default the latest), and frames it. `message` selects one of a
    /// Protobuf schema. The caller checks that the user may see the subject.
    pub(crate) async fn encode(
        &self,
        subject: &str,
        version: Option<i32>,
        message: Option<String>,
        json: &str,
    ) -> Result<Vec<u8>, ApiError> {
        let found = self.client.version(subject, version).await?;
        let name = format!("version {} of subject {subject}", found.version);
        let unusable = |why: String| ApiError::bad_request(format!("{name} cannot be used: {why}"));
        if let Some(why) = found.source.write_obstacle() {
            return Err(unusable(why));
        }
        let (schema, _) = self.compile(found.source, Some(subject)).await?.map_err(unusable)?;
        let json = json.to_owned();
        let payload = self.on_worker(move || match message {
            Some(message) => schema.encode_message(&message, &json),
            None => schema.encode(&json),
        });
        let payload = payload.await;
        let payload =
            payload.map_err(|why| ApiError::bad_request(format!("the JSON does not match {name}: {why}")))?;
        Ok(ottla_schemas::frame(found.id, &payload))
    }

    /// Compiles a schema of this subject. The inner error is the reason why the console cannot use it.
    pub(crate) async fn compiled(
        &self,
        source: SchemaSource,
        subject: &str,
    ) -> Result<Result<Schema, String>, RegistryError> {
        Ok(self.compile(source, Some(subject)).await?.map(|(schema, _)| schema))
    }

    /// Fetches a schema's references and compiles it. The inner result has the schema and the size of its
    /// sources, or the fault in the schema.
    async fn compile(&self, root: SchemaSource, subject: Option<&str>) -> Fetched<Schema> {
        let (imports, bytes) = match self.client.imports(&root, subject).await {
            Err(RegistryError::InvalidReferences(why)) => return Ok(Err(why)),
            other => other?,
        };
        let schema = self.on_worker(move || Schema::parse(root.format, &root.schema, &imports)).await;
        Ok(schema.map(|schema| (schema, bytes)))
    }

    /// Runs CPU work off the port's thread.
    async fn on_worker<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, ottla_schemas::Error> + Send + 'static,
    ) -> Result<T, String> {
        let permit = self.shared.worker.clone().acquire_owned().await;
        let task = spawn_blocking(move || {
            let _permit = permit;
            work().map_err(|error| error.to_string())
        });
        task.await.map_err(|error| error.to_string())?
    }

    /// Returns the cached values of these keys, and those that `fetch` provides in time.
    async fn gather<K, T, F>(
        &self,
        store: fn(&Inner) -> &Store<K, T>,
        keys: impl IntoIterator<Item = K>,
        fetch: impl Fn(UserRegistry, K) -> F,
    ) -> HashMap<K, Loaded<T>>
    where
        K: Clone + Eq + Hash + Send + Sync + 'static,
        T: Send + Sync + 'static,
        F: Future<Output = Fetched<T>> + Send + 'static,
    {
        let (mut found, mut loads) = (HashMap::new(), Vec::new());
        for key in keys {
            let entry = (self.caller.clone(), key.clone());
            if let Some(loaded) = lock(store(&self.shared)).get(&entry, Instant::now()) {
                found.insert(key, loaded);
            } else if loads.len() < MAX_LOADS_PER_CALL {
                let (shared, fetched) = (self.shared.clone(), fetch(self.clone(), key.clone()));
                let load = async move {
                    let (_permit, cache) = (shared.loads.acquire().await, store(&shared));
                    // Another load may have fetched the value, or found the registry down, while this one waited.
                    if let Some(loaded) = lock(cache).get(&entry, Instant::now()) {
                        return loaded;
                    }
                    let (loaded, bytes) = match fetched.await {
                        Ok(Ok((value, bytes))) => (Ok(Arc::new(value)), bytes),
                        Ok(Err(why)) => (Err(why), 0),
                        Err(error) => return lock(cache).set_down(&entry, error.to_string(), Instant::now()),
                    };
                    lock(cache).insert(entry, loaded.clone(), bytes, Instant::now());
                    loaded
                };
                loads.push((key, tokio::spawn(timeout(LOAD_TIMEOUT, load))));
            }
        }
        let deadline = Instant::now() + WAIT_TIMEOUT;
        for (key, load) in loads {
            if let Ok(Ok(Ok(loaded))) = timeout_at(deadline, load).await {
                found.insert(key, loaded);
            }
        }
        found
    }
}

/// A value with its size, or the reason why there is none. The outer error is an outage of the registry.
type Fetched<T> = Result<Result<(T, usize), String>, RegistryError>;

fn failure<T>(what: &str, error: RegistryError) -> Fetched<T> {
    match error {
        RegistryError::Unavailable(_) => Err(error),
        _ => Ok(Err(format!("failed to fetch {what}: {error}"))),
    }
}

fn lock<T>(cache: &Mutex<T>) -> MutexGuard<'_, T> {
    cache.lock().unwrap_or_else(PoisonError::into_inner)
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> ApiError {
        let status = match error {
            RegistryError::InvalidSubject | RegistryError::Failed(400 | 422, _) => StatusCode::BAD_REQUEST,
            RegistryError::Denied(_) => StatusCode::FORBIDDEN,
            RegistryError::Failed(404, _) => StatusCode::NOT_FOUND,
            RegistryError::Failed(409, _) => StatusCode::CONFLICT,
            _ => StatusCode::BAD_GATEWAY,
        };
        ApiError::new(status, error.to_string())
    }
}
