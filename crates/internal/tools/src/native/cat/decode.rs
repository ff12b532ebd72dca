//! `ottla consume --decode`: converts keys and values to JSON with the schemas of the registry.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_admin::registry::{
    Decoders, Framed, Loaded, NamedSchemas, Part, RegistryClient, RegistryError, SchemaId, SubjectIds,
};
use ottla_cli::stdio::without_controls;
use ottla_client::{ConsumerRecord, Fetched};
use ottla_schemas::Schema;

use crate::json_output::escape_controls;

/// The cache is emptied when its schemas' texts exceed this size. Each entry also counts for [`ENTRY_BYTES`].
const MAX_CACHED_BYTES: usize = 16 << 20;
const ENTRY_BYTES: usize = 4 << 10;
/// How long the versions of the topic's subjects are trusted.
const SUBJECTS_LIFETIME: Duration = Duration::from_secs(10);
/// The number of undecodable keys and values that are reported one by one.
const MAX_REPORTS: u64 = 5;

pub(super) struct Decoder {
    client: RegistryClient,
    topic: String,
    schemas: HashMap<SchemaId, Loaded<Schema>>,
    /// The schemas of the current fetch.
    decoders: Decoders,
    cached_bytes: usize,
    /// The IDs of the topic's key subject, and the time at which they were fetched.
    key_ids: Option<(Instant, Arc<SubjectIds>)>,
    /// The parts of a record that must name a schema, and the time at which that was found.
    required: Option<(Instant, Vec<Part>)>,
    failures: u64,
}

/// The JSON of a record's key and value, where they have a schema.
#[derive(Default)]
pub(super) struct Decoded {
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
}

/// Returns whether a key or value has bytes that name no schema.
fn is_plain(record: &ottla_records::Record<'_>, part: Part) -> bool {
    part.of(record).is_some() && Framed::of(record, part).is_none()
}

impl Decoder {
    pub(super) fn new(client: RegistryClient, topic: &str) -> Decoder {
        let topic = topic.to_owned();
        Decoder {
            client,
            topic,
            schemas: HashMap::new(),
            decoders: Decoders::default(),
            cached_bytes: 0,
            key_ids: None,
            required: None,
            failures: 0,
        }
    }

    /// Fetches the schemas that these records need. It fails if the registry cannot tell whether they exist.
    pub(super) async fn prepare(&mut self, fetched: &mut Fetched) -> Result<(), String> {
        if self.cached_bytes > MAX_CACHED_BYTES {
            self.schemas.clear();
            self.decoders = Decoders::default();
            self.cached_bytes = 0;
        }
        let (mut named, mut has_plain) = (NamedSchemas::default(), false);
        let listed = fetched.for_each(|ConsumerRecord { record, .. }| {
            named.add(record);
            has_plain = has_plain || [Part::Key, Part::Value].into_iter().any(|part| is_plain(record, part));
            Ok::<(), ()>(())
        });
        _ = listed.map_err(|error| error.to_string())?;
        if has_plain && self.required.as_ref().is_none_or(|(found, _)| found.elapsed() > SUBJECTS_LIFETIME) {
            // Plain keys are usual beside encoded values. Plain values are expected only if just the keys have a subject.
            let required = match self.has_subject(Part::Key).await? {
                false => vec![Part::Value],
                true if self.has_subject(Part::Value).await? => vec![Part::Key, Part::Value],
                true => vec![Part::Key],
            };
            self.required = Some((Instant::now(), required));
        }
        let guids = named.take_guids();
        let mut subjects = HashMap::new();
        if named.needs_subject(Part::Key) {
            subjects.insert(Part::Key.subject(&self.topic), Ok(self.key_ids().await?));
        }
        let mut decoders = named.resolve(&self.topic, &subjects);
        decoders.key_ids.append(&mut self.decoders.key_ids);
        for id in guids.chain(decoders.ids.iter().copied().map(SchemaId::Number)) {
            if !self.schemas.contains_key(&id) && self.cached_bytes <= 2 * MAX_CACHED_BYTES {
                let schema =
                    self.load(id).await.map_err(|error| format!("failed to fetch schema {id}: {error}"))?;
                self.schemas.insert(id, schema.map(Arc::new));
            }
        }
        self.decoders = decoders
            .with(self.schemas.clone())
            .or_failing("the records of one fetch name too many schemas".to_owned());
        Ok(())
    }

    async fn key_ids(&mut self) -> Result<Arc<SubjectIds>, RegistryError> {
        if let Some((_, ids)) =
            self.key_ids.as_ref().filter(|(fetched, _)| fetched.elapsed() <= SUBJECTS_LIFETIME)
        {
            return Ok(ids.clone());
        }
        let ids = Arc::new(self.client.ids_of(&Part::Key.subject(&self.topic)).await?);
        self.key_ids = Some((Instant::now(), ids.clone()));
        Ok(ids)
    }

    async fn has_subject(&self, part: Part) -> Result<bool, RegistryError> {
        match self.client.versions(&part.subject(&self.topic), false).await {
            Err(RegistryError::Failed(403, _)) => Ok(false),
            versions => Ok(!versions?.is_empty()),
        }
    }

    /// The inner error is a fault of this one schema.
    async fn load(&mut self, id: SchemaId) -> Result<Result<Schema, String>, RegistryError> {
        self.cached_bytes += ENTRY_BYTES;
        let source = match self.client.schema(id).await {
            Err(RegistryError::Failed(403 | 404, why)) => return Ok(Err(why)),
            other => other?,
        };
        let (imports, bytes) = match self.client.imports(&source, None).await {
            Err(RegistryError::InvalidReferences(why)) => return Ok(Err(why)),
            other => other?,
        };
        self.cached_bytes += bytes;
        Ok(Schema::parse(source.format, &source.schema, &imports).map_err(|why| why.to_string()))
    }

    /// Decodes a record after [`Decoder::prepare`], and reports what cannot be decoded.
    pub(super) fn decode(&mut self, record: &ConsumerRecord<'_>) -> Decoded {
        let [key, value] = [Part::Key, Part::Value].map(|part| {
            let is_required = self.required.as_ref().is_some_and(|(_, parts)| parts.contains(&part));
            match self.decoders.decode(&record.record, part) {
                Some(Ok(decoded)) => return Some(escape_controls(&decoded.json)),
                Some(Err(it)) => self.report(
                    record,
                    format_args!("the {part} with schema {}: {}", it.id, without_controls(&it.why)),
                ),
                None if is_required && is_plain(&record.record, part) => {
                    self.report(record, format_args!("the {part}: it names no schema"))
                }
                None => {}
            }
            None
        });
        Decoded { key, value }
    }

    fn report(&mut self, record: &ConsumerRecord<'_>, what: std::fmt::Arguments<'_>) {
        self.failures += 1;
        if self.failures <= MAX_REPORTS {
            eprintln!(
                "{}-{} at offset {}: cannot decode {what}",
                record.topic, record.partition, record.record.offset
            );
        }
    }

    /// Fails if any key or value could not be decoded.
    pub(super) fn finish(self) -> Result<(), String> {
        match self.failures {
            0 => Ok(()),
            count => {
                Err(format!("failed to decode {count} of the keys and values; they were printed as they are"))
            }
        }
    }
}
