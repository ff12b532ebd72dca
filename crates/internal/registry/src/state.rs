//! The state that the records describe, and queries on it.

mod replay;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use foldhash::HashMap;
use serde_json::Value;

use crate::content::{Content, LATEST, Reference};
use crate::name::{self, DEFAULT_CONTEXT, GLOBAL_SCOPE, Place};
use crate::record::{Key, Members, Setting};

pub(crate) const READ_WRITE: &str = "READWRITE";
pub(crate) const READ_ONLY: &str = "READONLY";
/// Like [`READ_ONLY`], but it also applies to the subjects that have a mode of their own.
pub(crate) const READ_ONLY_OVERRIDE: &str = "READONLY_OVERRIDE";
pub(crate) const IMPORT: &str = "IMPORT";
/// The member of a configuration that has the compatibility level.
pub(crate) const LEVEL: &str = "compatibilityLevel";

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) contexts: BTreeMap<Arc<str>, Context>,
    /// The members of each scope's configuration and mode, indexed by [`Setting`].
    settings: [HashMap<String, Members>; 2],
    /// The versions that refer to a version directly.
    referrers: HashMap<Place, BTreeSet<Place>>,
    /// The spellings whose last record has a value. A key is absent if it only ever had Confluent's spelling.
    pub(crate) spellings: HashMap<Key, BTreeSet<Vec<u8>>>,
    /// The keys whose records would describe another state after compaction. The next batch repairs them.
    pub(crate) unsettled: BTreeSet<Key>,
    /// The versions that have only skipped records. Their numbers are not given out.
    pub(crate) skipped: BTreeMap<Place, Vec<Rival>>,
    /// What changed since the caller last emptied this.
    pub(crate) changes: Vec<Change>,
    /// The serial number of the last record.
    serial: u64,
    warnings: u32,
}

/// A skipped record that gives a known ID to a second schema.
#[derive(Debug)]
pub(crate) struct Rival {
    pub(crate) id: i32,
    pub(crate) serial: u64,
}

#[derive(Debug)]
pub(crate) enum Change {
    Added(Arc<str>, i32, Arc<Content>),
    /// With the entry's serial number.
    Removed(Arc<str>, i32, Arc<Content>, u64),
    /// A version appeared or disappeared while another one referred to it, or to the latest version of its subject.
    ReferenceTarget,
}

#[derive(Debug, Default)]
pub(crate) struct Context {
    pub(crate) name: Arc<str>,
    /// By qualified name. Each has at least one version.
    pub(crate) subjects: BTreeMap<Arc<str>, BTreeMap<i32, Version>>,
    pub(crate) ids: HashMap<i32, Entry>,
    /// The highest ID in any record, even a deleted or skipped one.
    pub(crate) highest_id: i32,
    /// The ID in the last mark.
    pub(crate) marked_id: i32,
    /// Whether it has a CONTEXT record.
    pub(crate) is_declared: bool,
}

/// An ID that at least one version uses.
#[derive(Debug)]
pub(crate) struct Entry {
    /// The serial number of the record that created it.
    pub(crate) serial: u64,
    /// That of the last record which created it, or which replaced or removed one of its records.
    pub(crate) moved_at: u64,
    pub(crate) content: Arc<Content>,
    pub(crate) uses: BTreeSet<Place>,
}

#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) id: i32,
    pub(crate) timestamp_ms: i64,
    deleted: Option<Deleted>,
    /// The members of its record that this registry does not know.
    pub(crate) unknown: Option<Box<Members>>,
}

/// The record that soft-deleted a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deleted {
    InOwnRecord,
    WithSubject,
}

/// A schema with its ID.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub(crate) context: &'a Context,
    pub(crate) id: i32,
    pub(crate) entry: &'a Entry,
}

/// A version with its schema.
#[derive(Clone, Copy)]
pub(crate) struct Found<'a> {
    pub(crate) subject: &'a Arc<str>,
    pub(crate) number: i32,
    pub(crate) version: &'a Version,
    pub(crate) stored: Stored<'a>,
}

impl<'a> Found<'a> {
    pub(crate) fn is_live(&self) -> bool {
        self.version.deleted.is_none()
    }

    pub(crate) fn content(&self) -> &'a Content {
        &self.stored.entry.content
    }

    pub(crate) fn place(&self) -> Place {
        Place { subject: self.subject.clone(), version: self.number }
    }
}

impl Context {
    pub(crate) fn stored(&self, id: i32) -> Option<Stored<'_>> {
        Some(Stored { context: self, id, entry: self.ids.get(&id)? })
    }

    fn found<'a>(&'a self, subject: &'a Arc<str>, number: i32, version: &'a Version) -> Option<Found<'a>> {
        Some(Found { subject, number, version, stored: self.stored(version.id)? })
    }
}

impl State {
    pub(crate) fn stored(&self, context: &str, id: i32) -> Option<Stored<'_>> {
        self.contexts.get(context)?.stored(id)
    }

    /// The versions of a subject in ascending order, including the soft-deleted ones.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = Found<'a>> + use<'a> {
        let context = self.contexts.get(name::context_of(subject));
        let found = context.and_then(|context| Some((context, context.subjects.get_key_value(subject)?)));
        found.into_iter().flat_map(|(context, (subject, versions))| {
            versions.iter().filter_map(move |(number, version)| context.found(subject, *number, version))
        })
    }

    pub(crate) fn latest(&self, subject: &str) -> Option<Found<'_>> {
        self.versions(subject).rfind(Found::is_live)
    }

    pub(crate) fn version(&self, subject: &str, number: i32) -> Option<Found<'_>> {
        let context = self.contexts.get(name::context_of(subject))?;
        let (subject, versions) = context.subjects.get_key_value(subject)?;
        context.found(subject, number, versions.get(&number)?)
    }

    pub(crate) fn at(&self, place: &Place) -> Option<Found<'_>> {
        self.version(&place.subject, place.version)
    }

    /// The version that a reference of a schema in `context` means now.
    pub(crate) fn target(&self, reference: &Reference, context: &str) -> Place {
        let place = reference.target(context);
        match place.version {
            LATEST => self.latest_or_deleted(&place.subject).map_or(place, |found| found.place()),
            _ => place,
        }
    }

    /// The latest version that is not deleted, or else the last one.
    pub(crate) fn latest_or_deleted(&self, subject: &str) -> Option<Found<'_>> {
        self.latest(subject).or_else(|| self.versions(subject).next_back())
    }

    /// The names that a subject of the default context has in the other contexts, in their order.
    pub(crate) fn namesakes<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a str> {
        let is_bare = !subject.is_empty() && name::context_of(subject) == DEFAULT_CONTEXT;
        let others =
            self.contexts.values().take_while(move |_| is_bare).filter(|it| *it.name != *DEFAULT_CONTEXT);
        others.filter_map(|it| Some(&**it.subjects.get_key_value(&*name::qualify(&it.name, subject))?.0))
    }

    /// Whether a context other than the default one has a subject.
    pub(crate) fn has_other_contexts(&self) -> bool {
        self.contexts.values().any(|it| *it.name != *DEFAULT_CONTEXT && !it.subjects.is_empty())
    }

    /// The scopes that have a configuration or mode of their own.
    pub(crate) fn scopes(&self, setting: Setting) -> impl Iterator<Item = &str> {
        self.settings[setting as usize].keys().map(String::as_str)
    }

    /// The qualified names of the subjects in a scope.
    pub(crate) fn subjects_in<'a>(&'a self, scope: &'a str) -> Vec<&'a str> {
        if name::subject_of(scope).is_some() {
            return vec![scope];
        }
        let contexts = self.contexts.values();
        let contexts = contexts.filter(|it| scope == GLOBAL_SCOPE || *it.name == *name::context_of(scope));
        contexts.flat_map(|context| context.subjects.keys().map(|subject| &**subject)).collect()
    }

    pub(crate) fn referrers<'a>(&'a self, place: &Place) -> impl Iterator<Item = &'a Place> + use<'a> {
        self.referrers.get(place).into_iter().flatten()
    }

    /// The configuration or mode of exactly this scope.
    pub(crate) fn setting(&self, setting: Setting, scope: &str) -> Option<&Members> {
        self.settings[setting as usize].get(scope)
    }

    /// The configurations or modes that apply to a scope, starting with its own.
    pub(crate) fn inherited<'a>(
        &'a self,
        setting: Setting,
        scope: &str,
    ) -> impl DoubleEndedIterator<Item = &'a Members> + use<'a> {
        let context = name::qualify(name::context_of(scope), "");
        [scope, &context, GLOBAL_SCOPE].map(|scope| self.setting(setting, scope)).into_iter().flatten()
    }

    /// The member of the configuration that applies to a scope.
    pub(crate) fn config(&self, scope: &str, member: &str) -> Option<&Value> {
        self.inherited(Setting::Config, scope).find_map(|members| members.get(member))
    }

    /// The mode that applies to a scope. It can be one that only another registry knows.
    pub(crate) fn mode(&self, scope: &str) -> &str {
        let modes =
            || self.inherited(Setting::Mode, scope).filter_map(|members| members.get("mode")?.as_str());
        modes().find(|mode| *mode == READ_ONLY_OVERRIDE).or_else(|| modes().next()).unwrap_or(READ_WRITE)
    }

    /// The qualified name that a subject is an alias of. An alias of an alias is not followed.
    pub(crate) fn alias(&self, subject: &str) -> Option<String> {
        let alias = self.setting(Setting::Config, name::subject_of(subject)?)?.get("alias")?.as_str()?;
        (!alias.is_empty()).then(|| name::qualify(name::context_of(subject), alias).into_owned())
    }
}
