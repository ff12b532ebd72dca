//! Collects the schemas that a set of records names, and decodes the records once those are loaded. No I/O.

use std::collections::{BTreeSet, HashMap};

use ottla_admin::registry::{Framed, Part, SchemaId};
use ottla_records::Record;
use ottla_schemas::Schema;

use super::cache::Loaded;
use super::{SchemaFormat, SubjectIds};

/// The number of IDs of each kind that one Fetch may request. Binary data can look like many schema IDs.
const MAX_IDS: usize = 1_024;

/// The schemas that the keys and values of a set of records name.
#[derive(Default)]
pub(crate) struct NamedSchemas {
    ids: BTreeSet<(Part, i32)>,
    /// The IDs in keys of eight bytes, which may be numbers.
    doubtful: BTreeSet<i32>,
    guids: BTreeSet<(Part, SchemaId)>,
}

/// The schemas of a set of records. The default decodes nothing.
#[derive(Default)]
pub(crate) struct Decoders {
    schemas: Option<HashMap<i32, Loaded<Schema>>>,
    /// The IDs to load.
    pub(crate) ids: BTreeSet<i32>,
    /// The IDs that the topic's keys are known to use.
    key_ids: BTreeSet<i32>,
    guids: HashMap<(Part, SchemaId), Result<i32, String>>,
    /// The reason why no schema can be loaded.
    failure: Option<String>,
}

/// A decoded key or value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Decoded {
    /// Compact JSON. Its integers are exact, and may exceed 2^53.
    pub(crate) json: String,
    pub(crate) id: i32,
    pub(crate) format: SchemaFormat,
}

fn framed<'a>(record: &Record<'a>, part: Part) -> Option<Framed<'a>> {
    let bytes = if part == Part::Key { record.key } else { record.value };
    Framed::find(part, bytes?, record.headers.iter().map(|header| (header.key, header.value)))
}

impl NamedSchemas {
    pub(crate) fn add(&mut self, record: &Record<'_>) {
        fn insert<T: Ord>(set: &mut BTreeSet<T>, item: T) {
            if set.len() < MAX_IDS {
                set.insert(item);
            }
        }
        for part in [Part::Key, Part::Value] {
            match framed(record, part).map(|framed| (framed.id, framed.may_be_long)) {
                Some((SchemaId::Number(id), true)) => insert(&mut self.doubtful, id),
                Some((SchemaId::Number(id), false)) => insert(&mut self.ids, (part, id)),
                Some((guid, _)) => insert(&mut self.guids, (part, guid)),
                None => {}
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ids.is_empty() && self.doubtful.is_empty() && self.guids.is_empty()
    }

    /// Whether [`NamedSchemas::resolve`] needs the versions of the topic's subject for this part.
    pub(super) fn needs_subject(&self, part: Part) -> bool {
        (part == Part::Key && !self.doubtful.is_empty()) || self.guids.iter().any(|(named, _)| *named == part)
    }

    /// Decides which IDs to load.
    pub(super) fn resolve(self, topic: &str, subjects: &HashMap<String, Loaded<SubjectIds>>) -> Decoders {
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
    /// Makes every record that names a schema fail to decode with this reason.
    pub(crate) fn failing(why: String) -> Decoders {
        Decoders { failure: Some(why), ..Decoders::default().with(HashMap::new()) }
    }

    /// Adds the loaded schemas, and the reasons why others are missing.
    pub(crate) fn with(self, schemas: HashMap<i32, Loaded<Schema>>) -> Decoders {
        Decoders { schemas: Some(schemas), ..self }
    }

    /// Decodes a key or value. Returns `None` if it names no schema or there is no registry. This is
    /// CPU work on up to 4 MiB, so call it off the port's thread.
    pub(crate) fn decode(&self, record: &Record<'_>, part: Part) -> Option<Result<Decoded, String>> {
        let (schemas, framed) = (self.schemas.as_ref()?, framed(record, part)?);
        let missing = || {
            let pending =
                || format!("schema {} has not been loaded from the registry yet; try again", framed.id);
            self.failure.clone().unwrap_or_else(pending)
        };
        let decode = || {
            let id = match framed.id {
                SchemaId::Number(id) => id,
                guid => self.guids.get(&(part, guid)).ok_or_else(missing)?.clone()?,
            };
            let schema = schemas.get(&id).ok_or_else(missing)?.clone()?;
            match framed.decode(&schema) {
                Ok(json) => Ok(Decoded { json, id, format: schema.format().into() }),
                Err(why) => Err(format!("cannot decode with {} schema {id}: {why}", schema.format())),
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
