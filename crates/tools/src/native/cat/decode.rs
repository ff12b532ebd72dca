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
/// How long the versions of the topic's key subject are trusted.
const KEY_IDS_LIFETIME: Duration = Duration::from_secs(10);
/// The number of undecodable keys and values that are reported one by one.
const MAX_REPORTS: u64 = 5;

pub(super) struct Decoder {
    client: RegistryClient,
    topic: String,
    schemas: HashMap<SchemaId, Cached>,
    cached_bytes: usize,
    /// The IDs of the topic's key subject, and the time at which they were fetched.
    key_ids: Option<(Instant, Vec<SchemaId>)>,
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

fn framed<'a>(record: &Record<'a>, part: Part) -> Option<Framed<'a>> {
    let bytes = if part == Part::Key { record.key } else { record.value };
    Framed::find(part, bytes?, record.headers.iter().map(|header| (header.key, header.value)))
}

impl Decoder {
    pub(super) fn new(client: RegistryClient, topic: &str) -> Decoder {
        let topic = topic.to_owned();
        Decoder { client, topic, schemas: HashMap::new(), cached_bytes: 0, key_ids: None, failures: 0 }
    }

    /// Fetches the schemas that these records need. It fails if the registry cannot tell whether they exist.
    pub(super) async fn prepare(&mut self, fetched: &mut Fetched) -> Result<(), String> {
        if self.cached_bytes > MAX_CACHED_BYTES {
            (self.schemas, self.cached_bytes) = (HashMap::new(), 0);
        }
        let mut named = Vec::new();
        let listed = fetched.for_each(|record| {
            for part in [Part::Key, Part::Value] {
                named.extend(framed(&record.record, part).map(|it| (it.id, part, it.may_be_long)));
            }
            Ok::<(), ()>(())
        });
        _ = listed.map_err(|error| error.to_string())?;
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

    async fn is_in_key_subject(&mut self, id: SchemaId) -> Result<bool, RegistryError> {
        if self.key_ids.as_ref().is_none_or(|(fetched, _)| fetched.elapsed() > KEY_IDS_LIFETIME) {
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
            let framed = framed(&record.record, part)?;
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
                self.failures += 1;
                if self.failures <= MAX_REPORTS {
                    let (at, why) = (record.record.offset, without_controls(why));
                    eprintln!(
                        "{}-{} at offset {at}: cannot decode the {part} with schema {}: {why}",
                        record.topic, record.partition, framed.id
                    );
                }
            }
            json.ok()
        });
        let [key, value] = [key, value].map(|json| json.as_deref().map(escape_controls));
        Decoded { key, value }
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
