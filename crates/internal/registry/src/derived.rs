//! What is computed from the stored schemas on first use: parsed schemas, and indexes by text and by GUID.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use foldhash::{HashMap, HashSet};
use hashlink::LinkedHashMap;
use ottla_schemas::{Error, Format, Import, MAX_REFERENCES, MAX_SCHEMA_BYTES, Schema};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use crate::content::{Content, Reference};
use crate::state::{Change, Context, State, Stored};

/// The length of a chain of references.
const MAX_REFERENCE_DEPTH: usize = 100;
/// The size of the texts whose parsed schemas are cached. Each counts as at least [`MIN_CACHED_BYTES`].
const MAX_CACHED_BYTES: usize = 16 << 20;
const MIN_CACHED_BYTES: usize = 8 << 10;

/// A parsed schema, and the size of its text with those of its references.
pub(crate) type Parsed = (Arc<Schema>, usize);
pub(crate) type Digest = [u8; 32];

pub(crate) fn digest(text: &str) -> Digest {
    Sha256::digest(text.as_bytes()).into()
}

/// The digests of a stored schema's texts, as this registry prints them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Prints {
    pub(crate) canonical: Digest,
    pub(crate) identity: Digest,
    /// Whether the registry that stored the text may have reordered it, so that its clients send another order.
    pub(crate) may_be_reordered: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Derived {
    parsed: Mutex<Cache>,
    /// By serial number. `None` if the schema cannot be parsed.
    prints: Mutex<HashMap<u64, Option<Prints>>>,
    by_text: Mutex<HashMap<(Arc<str>, Format), TextIndex>>,
    by_guid: OnceLock<BTreeSet<(Uuid, Arc<str>, i32)>>,
}

/// Parsed schemas by serial number, the least recently used first.
#[derive(Debug, Default)]
struct Cache {
    entries: LinkedHashMap<u64, Result<Parsed, Error>>,
    bytes: usize,
}

/// The IDs of one context and format.
#[derive(Debug, Default)]
struct TextIndex {
    /// With the digest of the identity.
    printed: BTreeSet<(Digest, i32)>,
    pending: BTreeSet<i32>,
}

impl Cache {
    fn weight(parsed: &Result<Parsed, Error>) -> usize {
        parsed.as_ref().map_or(0, |(_, bytes)| *bytes).max(MIN_CACHED_BYTES)
    }

    fn insert(&mut self, serial: u64, parsed: Result<Parsed, Error>) {
        self.remove(serial);
        self.bytes += Cache::weight(&parsed);
        self.entries.insert(serial, parsed);
        while self.bytes > MAX_CACHED_BYTES
            && let Some((_, oldest)) = self.entries.pop_front()
        {
            self.bytes -= Cache::weight(&oldest);
        }
    }

    fn remove(&mut self, serial: u64) {
        self.bytes -= self.entries.remove(&serial).as_ref().map_or(0, Cache::weight);
    }
}

impl Derived {
    pub(crate) fn update(&mut self, change: Change) {
        let by_text = self.by_text.get_mut();
        match change {
            Change::Added(context, id, content) => {
                if let Some(index) = content.format().and_then(|it| by_text.get_mut(&(context.clone(), it))) {
                    index.pending.insert(id);
                }
                if let Some(index) = self.by_guid.get_mut() {
                    index.insert((content.guid(), context, id));
                }
            }
            Change::Removed(context, id, content, serial) => {
                self.parsed.get_mut().remove(serial);
                let prints = self.prints.get_mut().remove(&serial).flatten();
                if let Some(index) = content.format().and_then(|it| by_text.get_mut(&(context.clone(), it))) {
                    index.pending.remove(&id);
                    if let Some(prints) = prints {
                        index.printed.remove(&(prints.identity, id));
                    }
                }
                if let Some(index) = self.by_guid.get_mut() {
                    index.remove(&(content.guid(), context, id));
                }
            }
            // Only compaction, an import or another registry leaves a reference without its target, or one to the latest version.
            Change::ReferenceTarget => {
                by_text.clear();
                self.prints.get_mut().clear();
                *self.parsed.get_mut() = Cache::default();
            }
        }
    }

    pub(crate) fn parsed(&self, state: &State, stored: Stored<'_>) -> Result<Parsed, Error> {
        if let Some(parsed) = self.parsed.lock().entries.to_back(&stored.entry.serial) {
            return parsed.clone();
        }
        let parsed = parse(state, &stored.context.name, &stored.entry.content);
        self.parsed.lock().insert(stored.entry.serial, parsed.clone());
        parsed
    }

    /// Returns `None` if the schema cannot be parsed.
    pub(crate) fn prints(&self, state: &State, stored: Stored<'_>) -> Option<Prints> {
        if let Some(prints) = self.prints.lock().get(&stored.entry.serial) {
            return *prints;
        }
        let content = &stored.entry.content;
        let prints = parse(state, &stored.context.name, content).ok().map(|(schema, _)| {
            let canonical = schema.canonical();
            Prints {
                canonical: digest(&canonical),
                identity: digest(&schema.identity()),
                // Karapace sorts the members of JSON. For JSON Schema, the result is also a canonical text.
                may_be_reordered: *content.text != *canonical
                    || (schema.format() == Format::Json && canonical == schema.normalized()),
            }
        });
        self.prints.lock().insert(stored.entry.serial, prints);
        prints
    }

    /// Returns the IDs whose identity has this digest, in ascending order. The first call for a context and
    /// format parses all their schemas.
    pub(crate) fn ids_by_text(
        &self,
        state: &State,
        context: &Context,
        format: Format,
        text: Digest,
    ) -> Vec<i32> {
        let mut indexes = self.by_text.lock();
        let index = indexes.entry((context.name.clone(), format)).or_insert_with(|| {
            let mut index = TextIndex::default();
            let entries = context.ids.iter().filter(|(_, entry)| entry.content.format() == Some(format));
            index.pending.extend(entries.map(|(id, _)| *id));
            index
        });
        while let Some(id) = index.pending.pop_first() {
            let prints = context.stored(id).and_then(|stored| self.prints(state, stored));
            index.printed.extend(prints.map(|prints| (prints.identity, id)));
        }
        index.printed.range((text, i32::MIN)..=(text, i32::MAX)).map(|(_, id)| *id).collect()
    }

    /// Returns the schemas with a GUID, ordered by context and ID. The first call computes all GUIDs.
    pub(crate) fn by_guid<'a>(&self, state: &'a State, guid: Uuid) -> Vec<Stored<'a>> {
        let index = self.by_guid.get_or_init(|| {
            let mut index = BTreeSet::new();
            for (name, context) in &state.contexts {
                index.extend(context.ids.iter().map(|(id, entry)| (entry.content.guid(), name.clone(), *id)));
            }
            index
        });
        let found = index.range((guid, Arc::from(""), i32::MIN)..).take_while(|(other, ..)| *other == guid);
        found.filter_map(|(_, context, id)| state.stored(context, *id)).collect()
    }
}

/// Parses a schema of `context` with its direct and indirect references, which may be soft-deleted.
pub(crate) fn parse(state: &State, context: &str, content: &Content) -> Result<Parsed, Error> {
    let format =
        content.format().ok_or_else(|| format!("its type {} is not supported", content.schema_type))?;
    let mut bytes = content.text.len();
    let mut imports = Vec::new();
    // The first reference with a name counts, which also ends cycles.
    let mut names = HashSet::default();
    // For each schema on the path: its name, its context, itself, and how many of its references are done.
    let mut path = vec![("", context, content, 0)];
    while let Some((name, context, current, done)) = path.pop() {
        let Some(reference) = current.references.get(done) else {
            if !path.is_empty() {
                imports.push(Import::new(name, &*current.text));
            }
            continue;
        };
        path.push((name, context, current, done + 1));
        let Reference { name, subject, version } = reference;
        if !names.insert(name) {
            continue;
        }
        let found = state.at(&state.target(reference, context)).ok_or_else(|| {
            format!("its reference {name} needs version {version} of the subject '{subject}', which does not exist")
        })?;
        bytes += name.len() + found.content().text.len();
        let why = if found.content().schema_type != content.schema_type {
            format!("its reference {name} has the type {}", found.content().schema_type)
        } else if names.len() > MAX_REFERENCES {
            format!("it has more than {MAX_REFERENCES} direct and indirect references")
        } else if path.len() > MAX_REFERENCE_DEPTH {
            format!("its references are nested more than {MAX_REFERENCE_DEPTH} levels deep")
        } else if bytes > MAX_SCHEMA_BYTES {
            format!("with its references, it is larger than {} MiB", MAX_SCHEMA_BYTES >> 20)
        } else {
            path.push((name, &found.stored.context.name, found.content(), 0));
            continue;
        };
        return Err(why.into());
    }
    Ok((Arc::new(Schema::parse(format, &content.text, &imports)?), bytes))
}
