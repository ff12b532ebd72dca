//! The routes that list subjects and fetch schemas.

use std::ops::Bound;

use serde_json::json;
use uuid::Uuid;

use super::{Call, Outcome};
use crate::authorizer::Operation;
use crate::name::{self, ANY_CONTEXT, DEFAULT_CONTEXT, Place};
use crate::request::{IdPart, VersionPart};
use crate::response::{Response, code, write_json};
use crate::state::{Context, Found, Stored};

/// The size of a list of schemas. Many versions can share one large text.
const MAX_LIST_BYTES: usize = 128 << 20;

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
        Response::json(&self.page(self.readable_subjects().filter(is_listed)))
    }

    pub(super) fn schemas(&self) -> Outcome {
        let rule_type = &self.query.rule_type;
        let versions = self.readable_subjects().flat_map(|subject| {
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
            write_json(&mut body, &self.stored_version_view(found));
        }
        body.push(b']');
        Ok(Response::ok(body))
    }

    pub(super) fn by_id(&self, id: i32, part: IdPart) -> Outcome {
        let alias = self.state.alias(&self.query.subject);
        let stored = self.state.stored(name::context_of(alias.as_deref().unwrap_or(&self.query.subject)), id);
        let stored = stored.filter(|stored| self.may_read_id(*stored)).ok_or_else(|| self.no_schema(&id))?;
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

    pub(super) fn ids_by_guid(&self, guid: Uuid) -> Outcome {
        let ids = self.readable_by_guid(guid)?.into_iter();
        Ok(Response::json(&self.page(ids.map(|it| json!({ "context": &*it.context.name, "id": it.id })))))
    }

    pub(super) fn versions(&self, subject: &str) -> Outcome {
        self.find_version(subject, None, self.query.deleted || self.query.deleted_only)?;
        let versions = self.state.versions(subject).filter(|found| self.is_listed(found.is_live()));
        Ok(Response::json(&self.page(versions.map(|found| found.number))))
    }

    pub(super) fn version(&self, subject: &str, number: Option<i32>, part: VersionPart) -> Outcome {
        let subject = self.enter(Operation::Read, subject).or_else(|denied| {
            let is_reference = part != VersionPart::ReferencedBy
                && number.is_some_and(|number| self.may_read_as_reference(&Place::new(subject, number)));
            if is_reference { Ok(subject.into()) } else { Err(denied) }
        })?;
        let found = self.find_version(&subject, number, self.query.deleted)?;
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
        if query.keys.len() != query.values.len() {
            return Err(Response::error(code::BAD_REQUEST, "Every parameter key needs a parameter value."));
        }
        self.find_version(subject, None, query.deleted)?;
        let has_all = |found: &Found<'_>| {
            let mut wanted = query.keys.iter().zip(&query.values);
            wanted.all(|(key, value)| found.content().annotations.property(key) == Some(value))
        };
        let found = self.state.versions(subject).filter(|it| query.deleted || it.is_live()).rfind(has_all);
        Ok(self.version_view(found.ok_or_else(Response::schema_not_found)?)?.response())
    }

    fn is_listed(&self, is_live: bool) -> bool {
        if is_live { !self.query.deleted_only } else { self.query.deleted || self.query.deleted_only }
    }

    /// The subjects with the query's prefix, ordered by context and name.
    fn readable_subjects(&self) -> impl Iterator<Item = &'a str> {
        let prefix = self.query.subject_prefix.as_deref().unwrap_or(ANY_CONTEXT);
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
        found.retain(|stored| self.may_read_id(*stored));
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
