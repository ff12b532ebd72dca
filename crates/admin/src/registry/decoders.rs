//! Collects the schemas that a set of records names, and decodes the records once those are loaded. No I/O: each
//! caller has its own cache, and its own rules for an outage of the registry.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use ottla_records::Record;
use ottla_schemas::{Format, Schema};

use super::{Framed, Part, SchemaId};

/// A compiled schema or other value, or the message that explains why there is none.
pub type Loaded<T> = Result<Arc<T>, String>;

/// The ID and GUID of each version of a subject.
pub type SubjectIds = Vec<(i32, Option<SchemaId>)>;

/// The number of IDs of each kind that one Fetch may request. Binary data can look like many schema IDs.
const MAX_IDS: usize = 1_024;

/// The schemas that the keys and values of a set of records name.
#[derive(Debug, Default)]
pub struct NamedSchemas {
    ids: BTreeSet<(Part, i32)>,
    /// The IDs in keys of eight bytes, which may be numbers.
    doubtful: BTreeSet<i32>,
    guids: BTreeSet<(Part, SchemaId)>,
}

/// The schemas of a set of records. The default decodes nothing.
#[derive(Debug, Default)]
pub struct Decoders {
    schemas: Option<HashMap<SchemaId, Loaded<Schema>>>,
    /// The IDs to load.
    pub ids: BTreeSet<i32>,
    /// The IDs that the topic's keys are known to use.
    pub key_ids: BTreeSet<i32>,
    guids: HashMap<(Part, SchemaId), Result<i32, String>>,
    /// The reason why no schema can be loaded.
    failure: Option<String>,
    is_standard: bool,
}

/// A decoded key or value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Decoded {
    /// Compact JSON. Its integers are exact, and may exceed 2^53.
    pub json: String,
    /// The schema.
    pub id: SchemaId,
    /// Its language.
    pub format: Format,
}

/// Why a key or value that names a schema cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undecoded {
    /// The schema.
    pub id: SchemaId,
    /// Its language, if the schema was loaded.
    pub format: Option<Format>,
    /// The cause.
    pub why: String,
}

impl fmt::Display for Undecoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.format {
            Some(format) => write!(f, "cannot decode with {format} schema {}: {}", self.id, self.why),
            None => f.write_str(&self.why),
        }
    }
}

impl NamedSchemas {
    /// Adds the schemas of a record's key and value.
    pub fn add(&mut self, record: &Record<'_>) {
        fn insert<T: Ord>(set: &mut BTreeSet<T>, item: T) {
            if set.len() < MAX_IDS {
                set.insert(item);
            }
        }
        for part in [Part::Key, Part::Value] {
            match Framed::of(record, part).map(|framed| (framed.id, framed.may_be_long)) {
                Some((SchemaId::Number(id), true)) => insert(&mut self.doubtful, id),
                Some((SchemaId::Number(id), false)) => insert(&mut self.ids, (part, id)),
                Some((guid, _)) => insert(&mut self.guids, (part, guid)),
                None => {}
            }
        }
    }

    /// Removes the GUIDs, for a caller that loads them directly instead of through the topic's subjects.
    pub fn take_guids(&mut self) -> impl Iterator<Item = SchemaId> + use<> {
        std::mem::take(&mut self.guids).into_iter().map(|(_, guid)| guid)
    }

    /// Returns whether no record has named a schema.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty() && self.doubtful.is_empty() && self.guids.is_empty()
    }

    /// Whether [`NamedSchemas::resolve`] needs the versions of the topic's subject for this part.
    pub fn needs_subject(&self, part: Part) -> bool {
        (part == Part::Key && !self.doubtful.is_empty()) || self.guids.iter().any(|(named, _)| *named == part)
    }

    /// Decides which IDs to load.
    pub fn resolve(self, topic: &str, subjects: &HashMap<String, Loaded<SubjectIds>>) -> Decoders {
        let mut decoders = Decoders::default();
        for (part, id) in self.ids {
            decoders.ids.insert(id);
            decoders.key_ids.extend((part == Part::Key).then_some(id));
        }
        if let Some(Ok(versions)) = subjects.get(&Part::Key.subject(topic)) {
            for (id, _) in versions.iter().filter(|(id, _)| self.doubtful.contains(id)) {
                decoders.ids.insert(*id);
                decoders.key_ids.insert(*id);
            }
        }
        for (part, guid) in self.guids {
            let subject = part.subject(topic);
            let Some(versions) = subjects.get(&subject) else { continue };
            let id = versions.clone().and_then(|versions| {
                let found = versions.iter().find(|(_, known)| *known == Some(guid));
                found
                    .map(|(id, _)| *id)
                    .ok_or_else(|| format!("no recent version of subject {subject} has the GUID {guid}"))
            });
            decoders.ids.extend(id.as_ref().ok());
            decoders.guids.insert((part, guid), id);
        }
        decoders
    }
}

impl Decoders {
    /// Makes a record whose schema was not added fail to decode with this reason.
    #[must_use]
    pub fn or_failing(self, why: String) -> Decoders {
        Decoders { failure: Some(why), schemas: Some(self.schemas.unwrap_or_default()), ..self }
    }

    /// Makes it decode with [`Schema::decode_standard`].
    #[must_use]
    pub fn in_standard_json(self) -> Decoders {
        Decoders { is_standard: true, ..self }
    }

    /// Adds the loaded schemas, and the reasons why others are missing.
    pub fn with(self, schemas: impl IntoIterator<Item = (impl Into<SchemaId>, Loaded<Schema>)>) -> Decoders {
        Decoders {
            schemas: Some(schemas.into_iter().map(|(id, schema)| (id.into(), schema)).collect()),
            ..self
        }
    }

    /// Decodes a key or value. Returns `None` if it names no schema or there is no registry. This is
    /// CPU work on up to 4 MiB, so a server calls it on a worker thread.
    pub fn decode(&self, record: &Record<'_>, part: Part) -> Option<Result<Decoded, Undecoded>> {
        let (schemas, framed) = (self.schemas.as_ref()?, Framed::of(record, part)?);
        let missing = || {
            let pending =
                || format!("schema {} has not been loaded from the registry yet; try again", framed.id);
            self.failure.clone().unwrap_or_else(pending)
        };
        let decode = || {
            let unloaded = |why| Undecoded { id: framed.id, format: None, why };
            let id = match self.guids.get(&(part, framed.id)) {
                Some(resolved) => SchemaId::Number(resolved.clone().map_err(unloaded)?),
                None => framed.id,
            };
            let schema = schemas.get(&id).cloned().unwrap_or_else(|| Err(missing())).map_err(unloaded)?;
            let decode = if self.is_standard { Schema::decode_standard } else { Schema::decode };
            match decode(&schema, &framed.payload(&schema)) {
                Ok(json) => Ok(Decoded { json, id, format: schema.format() }),
                Err(why) => Err(Undecoded { id, format: Some(schema.format()), why: why.to_string() }),
            }
        };
        match framed.id {
            SchemaId::Number(id) if framed.may_be_long => {
                self.key_ids.contains(&id).then(decode).filter(Result::is_ok)
            }
            _ => Some(decode()),
        }
    }
}
