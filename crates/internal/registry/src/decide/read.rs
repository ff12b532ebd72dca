//! The routes that list subjects and fetch schemas.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde_json::json;
use uuid::Uuid;

use super::{Call, Outcome};
use crate::authorizer::Operation;
use crate::content::LATEST;
use crate::name::{self, ANY_CONTEXT, DEFAULT_CONTEXT, Place};
use crate::record::Setting;
use crate::request::{IdPart, VersionPart};
use crate::response::{Response, code, write_json};
use crate::state::{Context, Found, Stored};

/// The size of a list of schemas. Many versions can share one large text.
const MAX_LIST_BYTES: usize = 128 << 20;
/// How many versions of a schema are tried for one that its response may name.
const MAX_SHOWN_USES: usize = 16;

impl<'a> Call<'a> {
    pub(super) fn contexts(&self) -> Response {
        let may_read_all = self.may_read_all_ids();
        let is_listed = |context: &&Context| match may_read_all {
            true => context.is_declared || !context.subjects.is_empty(),
            false => context.subjects.keys().any(|subject| self.may_read(subject)),
        };
        let others = self.state.contexts.values().filter(|it| *it.name != *DEFAULT_CONTEXT).filter(is_listed);
        let names = [DEFAULT_CONTEXT].into_iter().chain(others.map(|context| &*context.name));
        Response::json(&self.page(names.filter(|name| name.starts_with(&self.query.context_prefix))))
    }

    pub(super) fn subjects(&self) -> Response {
        let is_listed = |subject: &&str| self.is_listed(self.state.latest(subject).is_some());
        Response::json(&self.page(self.readable_subjects(ANY_CONTEXT).filter(is_listed)))
    }

    pub(super) fn schemas(&self) -> Outcome {
        let rule_type = &self.query.rule_type;
        // The IDs of different contexts would collide.
        let mut subjects: Vec<&str> =
            self.readable_subjects("").filter(|_| !self.query.needs_association).collect();
        let aliases = self.aliases();
        if !aliases.is_empty() {
            subjects.extend(aliases.keys().map(String::as_str).filter(|target| self.may_read(target)));
            subjects.sort_unstable_by_key(|subject| name::split(subject));
            subjects.dedup();
        }
        let versions = subjects.into_iter().flat_map(|subject| {
            let mut versions = self.state.versions(subject).filter(|found| self.is_listed(found.is_live()));
            match self.query.latest_only {
                true => versions.next_back().into_iter().collect(),
                false => versions.collect::<Vec<_>>(),
            }
        });
        let versions = versions
            .filter(|it| rule_type.is_empty() || it.content().annotations.has_rule_of_type(rule_type));
        let mut body = vec![b'['];
        for found in self.page(versions) {
            if body.len() > MAX_LIST_BYTES {
                let message =
                    format!("The list is larger than {} MiB. Use offset and limit.", MAX_LIST_BYTES >> 20);
                return Err(Response::error(code::TOO_LARGE, &message));
            }
            if body.len() > 1 {
                body.push(b',');
            }
            // `format` does not apply here, so that one request cannot parse every schema.
            let mut view = self.stored_version_view(found);
            view.aliases = aliases.get(&**found.subject).cloned();
            write_json(&mut body, &view);
        }
        body.push(b']');
        Ok(Response::ok(body))
    }

    /// Returns the aliases with the query's prefix, by their targets, if the query asks for them.
    fn aliases(&self) -> BTreeMap<String, BTreeSet<&'a str>> {
        let prefix = self.query.subject_prefix.as_deref().unwrap_or_default();
        let has_prefix = |subject: &str| match prefix.strip_prefix(ANY_CONTEXT) {
            Some(rest) => name::split(subject).1.starts_with(rest),
            None => name::context_of(subject) == name::context_of(prefix) && subject.starts_with(prefix),
        };
        let mut aliases: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for scope in self.state.scopes(Setting::Config).take_while(|_| self.query.aliases) {
            if let Some(target) =
                self.state.alias(scope).filter(|_| has_prefix(scope) && self.may_read(scope))
            {
                aliases.entry(target).or_default().insert(scope);
            }
        }
        aliases
    }

    /// Returns the schema of an ID, and the subject that has selected it. A subject without a context selects the first context
    /// in which it has that ID, and otherwise the default one.
    pub(super) fn find_by_id<'s>(&self, id: i32, subject: &'s str) -> Option<(Stored<'a>, &'s str)>
    where
        'a: 's,
    {
        let in_context_of =
            |subject: &'s str| Some((self.state.stored(name::context_of(subject), id)?, subject));
        let has_id = |(stored, subject): &(Stored<'_>, &str)| {
            stored.entry.uses.range(Place::range(subject)).next().is_some()
        };
        let own = in_context_of(subject);
        if own.as_ref().is_some_and(has_id)
            || subject.is_empty()
            || name::context_of(subject) != DEFAULT_CONTEXT
        {
            return own;
        }
        self.needs_barrier.set(self.state.has_other_contexts());
        self.state.namesakes(subject).filter_map(in_context_of).find(has_id).or(own)
    }

    /// Returns the last version of the subject that has this schema, or else one of another subject that the principal may read.
    fn shown_use(&self, stored: Stored<'a>, subject: &str) -> Option<&'a Place> {
        let uses = &stored.entry.uses;
        let named = uses.range(Place::range(subject)).next_back();
        named.into_iter().chain(uses.iter().take(MAX_SHOWN_USES)).find(|place| self.may_read(&place.subject))
    }

    pub(super) fn by_id(&self, id: i32, part: IdPart) -> Outcome {
        let alias = self.state.alias(&self.query.subject);
        let found = self.find_by_id(id, alias.as_deref().unwrap_or(&self.query.subject));
        // A denied schema never falls back to another one with the same ID.
        let (stored, subject) = found
            .filter(|(stored, subject)| self.may_read_id(*stored, subject))
            .ok_or_else(|| self.no_schema(&id))?;
        let uses = || {
            let uses = stored.entry.uses.iter().filter_map(|place| self.state.at(place));
            uses.filter(|found| self.is_listed(found.is_live()) && self.may_read(found.subject))
        };
        let subjects = || {
            let mut subjects: Vec<&str> = uses().map(|found| &**found.subject).collect();
            subjects.dedup();
            subjects
        };
        Ok(match part {
            IdPart::Object => {
                let mut view = self.schema_view(stored)?;
                // Java clients resolve references in the context of this subject.
                match self.shown_use(stored, subject) {
                    Some(place) => {
                        (view.subject, view.version) = (Some(&*place.subject), Some(place.version))
                    }
                    None => view.qualify_references(&stored.context.name),
                }
                view.max_id = self.query.fetch_max_id.then_some(stored.context.highest_id);
                view.subjects = self.query.include_subjects.then(subjects);
                view.response()
            }
            IdPart::Text => Response::ok(self.text(stored)?.into_owned()),
            IdPart::Subjects => Response::json(&self.page(subjects().into_iter())),
            IdPart::Versions => Response::json(
                &self.page(uses().map(|it| json!({ "subject": &**it.subject, "version": it.number }))),
            ),
        })
    }

    pub(super) fn by_guid(&self, guid: Uuid) -> Outcome {
        Ok(self.schema_view(self.readable_by_guid(guid)?[0])?.response())
    }

    pub(super) fn ids_by_guid(&self, guid: Option<Uuid>) -> Outcome {
        let ids = guid.into_iter().flat_map(|guid| self.readable_by_guid(guid).unwrap_or_default());
        Ok(Response::json(&self.page(ids.map(|it| json!({ "context": &*it.context.name, "id": it.id })))))
    }

    pub(super) fn versions(&self, subject: &str) -> Outcome {
        self.find_version(subject, None, self.query.deleted || self.query.deleted_only)?;
        let number = |found: Found<'_>| match self.query.deleted_as_negative {
            true if found.is_live() => Some(found.number),
            true => Some(found.number.saturating_neg()),
            false => self.is_listed(found.is_live()).then_some(found.number),
        };
        Ok(Response::json(&self.page(self.state.versions(subject).filter_map(number))))
    }

    pub(super) fn version(&self, subject: &str, number: Option<i32>, part: VersionPart) -> Outcome {
        let subject = self.enter(Operation::Read, subject).or_else(|denied| {
            let place = Place::new(subject, number.unwrap_or(LATEST));
            let is_reference = part != VersionPart::ReferencedBy && self.may_read_as_reference(&place);
            if is_reference { Ok(subject.into()) } else { Err(denied) }
        })?;
        let found = self.find_or_search(&subject, |subject| {
            // Clients resolve references with `deleted=true`, and the latest version is not one that was withdrawn.
            let number = number.or_else(|| self.state.latest(subject).map(|found| found.number));
            self.find_version(subject, number, self.query.deleted || part == VersionPart::ReferencedBy)
        })?;
        Ok(match part {
            VersionPart::Object => self.version_view(found)?.response(),
            VersionPart::Text => Response::ok(self.text(found.stored)?.into_owned()),
            VersionPart::ReferencedBy => {
                let referrers = self.state.referrers(&found.place()).filter_map(|place| self.state.at(place));
                let referrers =
                    referrers.filter(|it| self.is_listed(it.is_live()) && self.may_read(it.subject));
                let mut ids: Vec<i32> = referrers.map(|found| found.stored.id).collect();
                ids.sort_unstable();
                ids.dedup();
                Response::json(&self.page(ids.into_iter()))
            }
        })
    }

    /// Returns the latest version that has all properties of the query.
    pub(super) fn by_metadata(&self, subject: &str) -> Outcome {
        let query = self.query;
        self.find_version(subject, None, query.deleted)?;
        let wanted: BTreeMap<&String, &String> = query.keys.iter().zip(&query.values).collect();
        let has_all = |found: &Found<'_>| {
            let annotations = &found.content().annotations;
            annotations.metadata.is_some()
                && wanted.iter().all(|(key, value)| annotations.property(key) == Some(value))
        };
        let found = self.state.versions(subject).filter(|it| query.deleted || it.is_live()).rfind(has_all);
        Ok(self.version_view(found.ok_or_else(Response::schema_not_found)?)?.response())
    }

    fn is_listed(&self, is_live: bool) -> bool {
        if is_live { !self.query.deleted_only } else { self.query.deleted || self.query.deleted_only }
    }

    /// The subjects with the query's prefix, ordered by context and name.
    fn readable_subjects(&self, default_prefix: &'a str) -> impl Iterator<Item = &'a str> {
        let prefix = self.query.subject_prefix.as_deref().unwrap_or(default_prefix);
        let (only, rest) = match prefix.strip_prefix(ANY_CONTEXT) {
            Some(rest) => (None, rest),
            None => (Some(name::context_of(prefix)), name::split(prefix).1),
        };
        let contexts =
            self.state.contexts.values().filter(move |it| only.is_none_or(|name| *it.name == *name));
        let subjects = contexts.flat_map(move |context| {
            let prefix = name::qualify(&context.name, "").into_owned() + rest;
            let from = context.subjects.range::<str, _>((Bound::Included(&*prefix), Bound::Unbounded));
            from.map(|(subject, _)| &**subject).take_while(move |subject| subject.starts_with(&prefix))
        });
        subjects.filter(|subject| self.may_read(subject))
    }

    /// Returns at least one schema.
    fn readable_by_guid(&self, guid: Uuid) -> Result<Vec<Stored<'a>>, Response> {
        let mut found = self.derived.by_guid(self.state, guid);
        found.retain(|stored| self.may_read_id(*stored, &self.query.subject));
        // Equal schemas of two contexts can differ in what their references mean.
        let named = found.iter().position(|it| *it.context.name == *name::context_of(&self.query.subject));
        if found.is_empty() {
            return Err(self.no_schema(&guid));
        }
        found.swap(0, named.unwrap_or(0));
        Ok(found)
    }

    /// Only a principal that may read every ID learns that one does not exist.
    fn no_schema(&self, id: &dyn std::fmt::Display) -> Response {
        if self.may_read_all_ids() {
            return Response::error(code::SCHEMA_NOT_FOUND, &format!("Schema {id} not found"));
        }
        let message = format!(
            "Not authorized: this request needs Read on a subject that has the schema {id}, if there is one, or on \
             the registry."
        );
        Response::error(code::DENIED, &message)
    }
}
