//! Finds, registers and caches the schemas of one client.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_admin::acl::Operation;
use ottla_admin::registry::{
    Decoders, NamedSchemas, Part, RegistryError, SchemaId, SchemaSource, Version, subject_path,
};
use ottla_client::Cluster;
use ottla_schemas::{Format, Schema};
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use tokio::time::Instant;

use crate::error::{BAD_REQUEST, DENIED, Error, INVALID_SCHEMA, NO_REGISTRY, Result, SCHEMA_REJECTED};
use crate::host::Registry;

/// The cache is emptied after this time, so that it follows deletions and changed permissions.
const CACHE_LIFETIME: Duration = Duration::from_secs(10);
/// It is also emptied when its texts exceed this size.
const MAX_CACHE_BYTES: usize = 4 << 20;

/// How a request names the schema of a key or value.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Choice {
    /// An ID, which must be one of the subject's. Any other could make the topic unreadable for its consumers.
    Id { id: i32, subject: Option<String> },
    /// A version of a subject, by default the latest.
    Version { subject: String, version: Option<i32> },
    /// A text, which is registered if the subject does not have it.
    Text { subject: String, format: Format, text: String },
}

/// A compiled schema.
#[derive(Debug)]
pub(crate) struct Codec {
    pub(crate) id: i32,
    pub(crate) version: Option<(String, i32)>,
    pub(crate) schema: Arc<Schema>,
    /// The reason why records must not be produced with it.
    obstacle: Option<String>,
}

impl Codec {
    /// Converts JSON to a key or value in Confluent's wire format.
    pub(crate) fn encode(&self, json: &str) -> Result<Bytes> {
        if let Some(why) = &self.obstacle {
            return Err(Error::new(
                SCHEMA_REJECTED,
                format!("cannot produce with schema {}: {why}", self.id),
            ));
        }
        match self.schema.encode(json) {
            Ok(payload) => Ok(ottla_schemas::frame(self.id, &payload).into()),
            Err(why) => {
                Err(Error::new(BAD_REQUEST, format!("the data does not match schema {}: {why}", self.id)))
            }
        }
    }
}

struct Cache {
    codecs: HashMap<Choice, Arc<Codec>>,
    bytes: usize,
    created: Instant,
}

impl Cache {
    fn new() -> Cache {
        Cache { codecs: HashMap::new(), bytes: 0, created: Instant::now() }
    }
}

pub(crate) struct Schemas {
    registry: Option<Result<Registry, RegistryError>>,
    cache: Mutex<Cache>,
}

impl From<RegistryError> for Error {
    fn from(error: RegistryError) -> Error {
        match error {
            RegistryError::Unavailable(_) | RegistryError::Failed(500.., _) => Error::unavailable(error),
            RegistryError::Denied(_) | RegistryError::Failed(403, _) => Error::new(DENIED, error),
            RegistryError::Failed(422, _) => Error::new(INVALID_SCHEMA, error),
            _ => Error::new(SCHEMA_REJECTED, error),
        }
    }
}

impl Schemas {
    pub(crate) fn new(registry: Option<Result<Registry, RegistryError>>) -> Schemas {
        Schemas { registry, cache: Mutex::new(Cache::new()) }
    }

    pub(crate) fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    fn registry(&self) -> Result<&Registry> {
        const MISSING: &str = "this broker has no schema registry: set ottla.schema.registry.listener for the built-in one, or ottla.ops.schema.registry.url for another";
        let registry = self.registry.as_ref().ok_or_else(|| Error::new(NO_REGISTRY, MISSING))?;
        Ok(registry.as_ref().map_err(Clone::clone)?)
    }

    /// Returns the schema for records that are produced to `topic`.
    pub(crate) async fn codec(&self, cluster: &Cluster, topic: &str, choice: Choice) -> Result<Arc<Codec>> {
        if let Some(codec) = self.cached(&choice) {
            return Ok(codec);
        }
        if let Choice::Text { subject, .. } = &choice
            && self.registry()?.is_shared
        {
            check_may_register(cluster, topic, subject).await?;
        }
        Box::pin(self.load(choice)).await
    }

    fn cached(&self, choice: &Choice) -> Option<Arc<Codec>> {
        let mut cache = self.cache.lock();
        if cache.created.elapsed() > CACHE_LIFETIME || cache.bytes > MAX_CACHE_BYTES {
            *cache = Cache::new();
        }
        cache.codecs.get(choice).cloned()
    }

    async fn load(&self, choice: Choice) -> Result<Arc<Codec>> {
        let client = &self.registry()?.client;
        let of_subject =
            |subject: &String, it: Version| (it.id, Some((subject.clone(), it.version)), it.source);
        let (id, version, source) = match &choice {
            Choice::Id { id, subject } => {
                let source = client.schema(SchemaId::Number(*id)).await?;
                match subject {
                    Some(subject) => {
                        (*id, Some((subject.clone(), self.version_of(*id, subject).await?)), source)
                    }
                    None => (*id, None, source),
                }
            }
            Choice::Version { subject, version } => {
                of_subject(subject, client.version(subject, *version).await?)
            }
            Choice::Text { subject, format, text } => {
                of_subject(subject, self.register(subject, *format, text).await?)
            }
        };
        let subject = version.as_ref().map(|(subject, _)| subject.as_str());
        let (imports, bytes) = client.imports(&source, subject).await?;
        let obstacle = source.write_obstacle();
        let parsed =
            tokio::task::spawn_blocking(move || Schema::parse(source.format, &source.schema, &imports));
        let schema = parsed.await.map_err(Error::unavailable)?;
        let schema =
            schema.map_err(|why| Error::new(INVALID_SCHEMA, format!("schema {id} is invalid: {why}")))?;
        let codec = Arc::new(Codec { id, version, schema: Arc::new(schema), obstacle });
        let mut cache = self.cache.lock();
        cache.bytes += bytes + if let Choice::Text { text, .. } = &choice { text.len() } else { 0 };
        cache.codecs.insert(choice, codec.clone());
        Ok(codec)
    }

    async fn version_of(&self, id: i32, subject: &str) -> Result<i32> {
        #[derive(serde::Deserialize)]
        struct Use {
            subject: String,
            version: i32,
        }
        let uses: Vec<Use> = self.registry()?.client.get(&format!("/schemas/ids/{id}/versions")).await?;
        let version = uses.iter().find(|it| it.subject == subject).map(|it| it.version);
        version.ok_or_else(|| {
            Error::new(
                SCHEMA_REJECTED,
                format!("schema {id} is not a version of subject {subject}; register it there first"),
            )
        })
    }

    /// Looks the schema up first, which needs no write and also works in a read-only registry.
    async fn register(&self, subject: &str, format: Format, text: &str) -> Result<Version> {
        let client = &self.registry()?.client;
        let path = subject_path("subjects", subject)?;
        let body = serde_json::to_string(&SchemaSource::new(format, text.to_owned(), Vec::new())).ok();
        match client.send("POST", &path, body.clone()).await {
            Err(error) if error.is_not_found() => {}
            found => return Ok(found?),
        }
        client.send::<IgnoredAny>("POST", &format!("{path}/versions"), body.clone()).await?;
        Ok(client.send("POST", &path, body).await?)
    }

    /// Loads the schemas that a topic's records name. One that does not exist fails only its own records.
    ///
    /// # Errors
    /// The registry is unavailable.
    pub(crate) async fn decoders(&self, topic: &str, named: NamedSchemas) -> Result<Decoders> {
        fn own_failure<T>(result: Result<T>) -> Result<Result<T, String>> {
            match result {
                Err(error) if error.status() >= 500 => Err(error),
                result => Ok(result.map_err(|error| error.message)),
            }
        }
        if named.is_empty() {
            return Ok(Decoders::default());
        }
        let client = &self.registry()?.client;
        let mut subjects = HashMap::new();
        for part in [Part::Key, Part::Value] {
            if named.needs_subject(part) {
                let subject = part.subject(topic);
                let ids = client.ids_of(&subject).await.map(Arc::new);
                subjects.insert(subject, own_failure(ids.map_err(Error::from))?);
            }
        }
        let decoders = named.resolve(topic, &subjects);
        let mut schemas = Vec::new();
        for &id in &decoders.ids {
            let choice = Choice::Id { id, subject: None };
            let codec = match self.cached(&choice) {
                Some(codec) => Ok(codec),
                None => self.load(choice).await,
            };
            schemas.push((id, own_failure(codec.map(|codec| codec.schema.clone()))?));
        }
        Ok(decoders.with(schemas))
    }
}

/// An external registry sees only the node's credentials, so a caller may register only the subjects of a topic that it may write.
async fn check_may_register(cluster: &Cluster, topic: &str, subject: &str) -> Result<()> {
    let may_write = crate::admin::is_allowed(cluster, Operation::Write, vec![topic.to_owned()]).await?;
    if may_write && [Part::Key, Part::Value].iter().any(|part| part.subject(topic) == subject) {
        return Ok(());
    }
    let why = format!(
        "with an external schema registry, a request can register only {topic}-key and {topic}-value, and needs Write on the topic; register the schema there, and send its ID"
    );
    Err(Error::new(DENIED, why))
}
