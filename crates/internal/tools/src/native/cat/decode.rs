//! `ottla consume --decode`: converts keys and values to JSON with the schemas of the registry.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use ottla_admin::registry::{Framed, Part, RegistryClient, RegistryError, SchemaId};
use ottla_cli::stdio::without_controls;
use ottla_client::{ConsumerRecord, Fetched};
use ottla_records::Record;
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
    schemas: HashMap<SchemaId, Cached>,
    cached_bytes: usize,
    /// The IDs of the topic's key subject, and the time at which they were fetched.
    key_ids: Option<(Instant, Vec<SchemaId>)>,
    /// The parts of a record that must name a schema, and the time at which that was found.
    required: Option<(Instant, Vec<Part>)>,
    failures: u64,
}

struct Cached {
    schema: Result<Schema, String>,
    /// Whether the topic's keys are known to use it.
    is_for_keys: bool,
}

/// The JSON of a record's key and value, where they have a schema.
#[derive(Default)]
pub(super) struct Decoded {
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
}

fn bytes<'a>(record: &Record<'a>, part: Part) -> Option<&'a [u8]> {
    if part == Part::Key { record.key } else { record.value }
}

fn framed<'a>(record: &Record<'a>, part: Part) -> Option<Framed<'a>> {
    Framed::find(part, bytes(record, part)?, record.headers.iter().map(|header| (header.key, header.value)))
}

impl Decoder {
    pub(super) fn new(client: RegistryClient, topic: &str) -> Decoder {
        let topic = topic.to_owned();
        Decoder {
            client,
            topic,
            schemas: HashMap::new(),
            cached_bytes: 0,
            key_ids: None,
            required: None,
            failures: 0,
        }
    }

    /// Fetches the schemas that these records need. It fails if the registry cannot tell whether they exist.
    pub(super) async fn prepare(&mut self, fetched: &mut Fetched) -> Result<(), String> {
        if self.cached_bytes > MAX_CACHED_BYTES {
            (self.schemas, self.cached_bytes) = (HashMap::new(), 0);
        }
        let (mut named, mut has_plain) = (Vec::new(), false);
        let listed = fetched.for_each(|record| {
            for part in [Part::Key, Part::Value] {
                match framed(&record.record, part) {
                    Some(it) => named.push((it.id, part, it.may_be_long)),
                    None => has_plain |= bytes(&record.record, part).is_some(),
                }
            }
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
        for (id, part, may_be_long) in named {
            if may_be_long && !self.is_in_key_subject(id).await? {
                continue;
            }
            if !self.schemas.contains_key(&id) && self.cached_bytes <= 2 * MAX_CACHED_BYTES {
                let schema =
                    self.load(id).await.map_err(|error| format!("failed to fetch schema {id}: {error}"))?;
                self.schemas.insert(id, Cached { schema, is_for_keys: false });
            }
            self.schemas.entry(id).and_modify(|cached| cached.is_for_keys |= part == Part::Key);
        }
        Ok(())
    }

    async fn has_subject(&self, part: Part) -> Result<bool, RegistryError> {
        match self.client.versions(&part.subject(&self.topic), false).await {
            Err(RegistryError::Failed(403, _)) => Ok(false),
            versions => Ok(!versions?.is_empty()),
        }
    }

    async fn is_in_key_subject(&mut self, id: SchemaId) -> Result<bool, RegistryError> {
        if self.key_ids.as_ref().is_none_or(|(fetched, _)| fetched.elapsed() > SUBJECTS_LIFETIME) {
            let ids = self.client.ids_of(&Part::Key.subject(&self.topic)).await?;
            self.key_ids =
                Some((Instant::now(), ids.into_iter().map(|(id, _)| SchemaId::Number(id)).collect()));
        }
        Ok(self.key_ids.as_ref().is_some_and(|(_, ids)| ids.contains(&id)))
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
            let Some(framed) = framed(&record.record, part) else {
                let is_required = self.required.as_ref().is_some_and(|(_, parts)| parts.contains(&part));
                if is_required && bytes(&record.record, part).is_some() {
                    self.report(record, format_args!("the {part}: it names no schema"));
                }
                return None;
            };
            let cached = self.schemas.get(&framed.id);
            let json = match cached.map(|cached| &cached.schema) {
                Some(Ok(schema)) => framed.decode(schema).map_err(|why| why.to_string()),
                Some(Err(why)) => Err(why.clone()),
                None => Err("the records of one fetch name too many schemas".to_owned()),
            };
            if framed.may_be_long {
                return json.ok().filter(|_| cached.is_some_and(|cached| cached.is_for_keys));
            }
            if let Err(why) = &json {
                self.report(
                    record,
                    format_args!("the {part} with schema {}: {}", framed.id, without_controls(why)),
                );
            }
            json.ok()
        });
        let [key, value] = [key, value].map(|json| json.as_deref().map(escape_controls));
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
