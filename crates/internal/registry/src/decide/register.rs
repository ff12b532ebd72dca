//! Registers a schema, or imports one with its ID.

use std::borrow::Cow;

use super::matching::{Candidate, Likeness};
use super::view::View;
use super::{Call, Outcome, barred};
use crate::annotations::Annotations;
use crate::authorizer::Operation;
use crate::batch::Batch;
use crate::content::{Content, Reference};
use crate::name::{self, Place};
use crate::request::{SchemaBody, TextForm};
use crate::response::{Response, code};
use crate::state::{Found, IMPORT, READ_WRITE, Stored};

impl<'a> Call<'a> {
    pub(super) fn register(&self, subject: &str, body: &SchemaBody, batch: &mut Batch<'a>) -> Outcome {
        if self.state.versions(subject).next().is_none() {
            name::check_subject(subject)?;
        }
        let candidate = self.candidate(subject, body)?;
        let mode = self.state.mode(subject);
        if let Some(id) = body.id.filter(|_| mode == IMPORT) {
            return self.import(&candidate, id, body.version, batch);
        }
        // Producers register their schema whenever they start, so a known one succeeds in every mode.
        let mut annotations = self.completed(&candidate)?;
        let next = self.next_version(subject);
        let mut found = self.registered(&candidate, &annotations, body)?;
        // A number in the metadata that is neither the schema's nor the next one is corrected, so a repetition has it too.
        if found.is_none() && annotations.version().is_some_and(|asked| next != Ok(asked)) {
            annotations.set_version(0);
            found = self.registered(&candidate, &annotations, body)?;
        }
        if let Some(found) = found {
            return self.registration(&candidate, found.number, found.stored.id, found.content());
        }
        if mode != READ_WRITE {
            return Err(barred(subject, mode));
        }
        if body.id.is_some() {
            return Err(not_permitted(&format!(
                "Subject {subject} is not in import mode. Leave out the id, or set the mode IMPORT."
            )));
        }
        let place = Place::new(subject, next?);
        if let Some(asked) = body.version.filter(|asked| *asked != place.version) {
            let why = format!("it asks for version {asked}, but the next version is {}", place.version);
            return Err(Response::invalid_schema(why));
        }
        match body.version.is_some() || body.must_be_latest {
            true => annotations.record_version(place.version),
            false => annotations.set_version(place.version),
        }
        if body.propagates_tags {
            self.require_no_inline_tags(subject)?;
        }
        self.require_references(&candidate)?;
        self.check_new(&candidate)?;
        self.require_compatible(&candidate, &annotations)?;

        let new;
        let (id, content) = match self.find_in_context(&candidate, &annotations)? {
            Some(stored) => (stored.id, &*stored.entry.content),
            None => {
                new = self.new_content(&candidate, annotations)?.marked_complete(!body.is_without_text());
                (self.next_id(candidate.context())?, &new)
            }
        };
        batch.add_version(&place, id, content);
        for old in self.state.versions(subject).filter(|old| old.stored.id == id && !old.is_live()) {
            if self.state.referrers(&old.place()).next().is_none() {
                batch.retire_version(old);
            }
        }
        self.registration(&candidate, place.version, id, content)
    }

    /// Returns the live version that a registration repeats.
    pub(super) fn registered(
        &self,
        candidate: &Candidate<'_>,
        completed: &Annotations,
        body: &SchemaBody,
    ) -> Result<Option<Found<'a>>, Response> {
        let least = if candidate.normalize { Likeness::Normalized } else { Likeness::Inlined };
        let latest = self.state.latest(candidate.subject).map(|found| found.number);
        let means_latest = body.must_be_latest || body.is_empty();
        let counts = |found: &Found<'_>| {
            found.is_live()
                && (!means_latest || Some(found.number) == latest)
                && body.id.is_none_or(|id| id == found.stored.id)
                && body.version.is_none_or(|version| version == found.number)
        };
        let given = &candidate.given.annotations;
        if given != completed
            && !self.adds_annotations(candidate.subject)
            && let Some(found) = self.find_in_subject(candidate, given, least, &counts)?
        {
            return Ok(Some(found));
        }
        self.find_in_subject(candidate, completed, least, &counts)
    }

    /// Tags can select the fields that clients encrypt, so a request to copy them must not be ignored.
    fn require_no_inline_tags(&self, subject: &str) -> Result<(), Response> {
        let has_tags =
            |text: &str| text.contains("confluent:tags") || (text.contains("_meta") && text.contains("tags"));
        match self.state.latest(subject).is_some_and(|latest| has_tags(&latest.content().text)) {
            true => Err(Response::invalid_schema(
                "propagateSchemaTags is not supported; copy the latest version's tags into the text, and leave it out",
            )),
            false => Ok(()),
        }
    }

    /// Applies the rules that stored schemas need not follow.
    pub(super) fn check_new(&self, candidate: &Candidate<'_>) -> Result<(), Response> {
        let (schema, _) = &self.printed(candidate)?.parsed;
        let validates =
            self.state.config(candidate.subject, "validateNewSchemas").is_none_or(|it| *it != false);
        for reference @ Reference { name, subject, version } in &candidate.given.references {
            let problem = match self.state.at(&reference.target(candidate.context())) {
                None => "does not exist",
                Some(found) if validates && !found.is_live() => "is deleted",
                Some(_) => continue,
            };
            let why = format!(
                "its reference {name} needs version {version} of the subject '{subject}', which {problem}"
            );
            return Err(Response::invalid_schema(why));
        }
        if validates { schema.check_new().map_err(Response::invalid_schema) } else { Ok(()) }
    }

    fn import(
        &self,
        candidate: &Candidate<'_>,
        id: i32,
        version: Option<i32>,
        batch: &mut Batch<'a>,
    ) -> Outcome {
        self.require(Operation::AlterConfig, None)?;
        self.require_references(candidate)?;
        let subject = candidate.subject;
        let new;
        let content = match self.state.stored(candidate.context(), id) {
            Some(stored) if self.is_imported(candidate, stored)? => &*stored.entry.content,
            Some(_) => {
                return Err(not_permitted(&format!(
                    "Overwrite new schema with id {id} is not permitted: the ID belongs to another schema. Import into \
                     another context."
                )));
            }
            None => {
                new = self.new_content(candidate, candidate.given.annotations.clone())?;
                &new
            }
        };
        let known = || {
            self.state.versions(subject).rfind(|it| it.is_live() && it.stored.id == id).map(|it| it.number)
        };
        let place =
            Place::new(subject, version.or_else(known).map_or_else(|| self.next_version(subject), Ok)?);
        match self.state.at(&place) {
            Some(found) if found.stored.id == id && found.is_live() => {}
            Some(found) if found.stored.id == id => batch.set_deleted(found, false),
            None if !self.state.skipped.contains_key(&place) => batch.add_version(&place, id, content),
            _ => {
                return Err(not_permitted(&format!(
                    "Version {} of subject {subject} has another schema. Delete it permanently first.",
                    place.version
                )));
            }
        }
        self.registration(candidate, place.version, id, content)
    }

    fn is_imported(&self, candidate: &Candidate<'_>, stored: Stored<'_>) -> Result<bool, Response> {
        Ok(candidate.given.annotations == stored.entry.content.annotations
            && self.likeness(candidate, stored)?.is_some_and(|likeness| likeness != Likeness::Inlined))
    }

    /// A new reference lets the readers of the subject read its target, and keeps the target from being deleted.
    fn require_references(&self, candidate: &Candidate<'_>) -> Result<(), Response> {
        let mut references = candidate.given.references.iter();
        references
            .try_for_each(|it| self.require(Operation::Read, Some(&it.target(candidate.context()).subject)))
    }

    fn new_content(&self, candidate: &Candidate<'_>, annotations: Annotations) -> Result<Content, Response> {
        let (given, printed) = (&candidate.given, self.printed(candidate)?);
        // The printed text can be longer than the one that was sent, and it must stay within the parser's limit.
        if printed.parsed.1 - given.text.len() + printed.text.len() > ottla_schemas::MAX_SCHEMA_BYTES {
            let limit = ottla_schemas::MAX_SCHEMA_BYTES >> 20;
            let message = format!("With its references, the printed schema is larger than {limit} MiB.");
            return Err(Response::error(code::TOO_LARGE, &message));
        }
        Ok(Content::new(
            &given.schema_type,
            printed.text.as_str().into(),
            given.references.clone(),
            annotations,
        ))
    }

    fn next_version(&self, subject: &str) -> Result<i32, Response> {
        let last = self.state.versions(subject).next_back().map_or(0, |found| found.number);
        let skipped =
            self.state.skipped.range(Place::range(subject)).next_back().map_or(0, |(it, _)| it.version);
        let next = last.max(skipped).max(0).checked_add(1);
        next.ok_or_else(|| {
            not_permitted(&format!("Subject {subject} has no version numbers left. Use another subject."))
        })
    }

    fn next_id(&self, context: &str) -> Result<i32, Response> {
        let next = self.state.contexts.get(context).map_or(0, |it| it.highest_id).checked_add(1);
        next.ok_or_else(|| {
            not_permitted(&format!(
                "The context '{context}' has no IDs left. Use another context, or import the schema with an unused ID."
            ))
        })
    }

    fn registration(&self, candidate: &Candidate<'_>, version: i32, id: i32, content: &Content) -> Outcome {
        let mut view = View::of(content);
        (view.version, view.id) = (Some(version), Some(id));
        let schema = || self.printed(candidate).map(|printed| &printed.parsed.0);
        let converted = match self.query.form {
            Some(TextForm::Resolved) => schema()?.resolved(),
            Some(TextForm::Serialized) => schema()?.serialized(),
            // Confluent's Python client caches this text for the ID, and can read only descriptors.
            None if candidate.given.is_descriptor() => Some(candidate.given.text.to_string()),
            None => None,
        };
        view.schema = converted.map_or(view.schema, Cow::Owned);
        Ok(view.response())
    }
}

fn not_permitted(message: &str) -> Response {
    Response::error(code::NOT_PERMITTED, message)
}
