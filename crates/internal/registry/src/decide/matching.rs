//! Finds the stored schema that the schema of a request means.

use std::cell::OnceCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use ottla_schemas::Format;
use serde::Deserialize;

use super::{Call, denied};
use crate::annotations::Annotations;
use crate::authorizer::Operation;
use crate::content::{Content, LATEST, Reference};
use crate::derived::{self, Digest, Parsed, digest};
use crate::name::{self, Place};
use crate::record::Setting;
use crate::request::{Route, SchemaBody};
use crate::response::{Response, code};
use crate::state::{Found, Stored};

/// The schema of a request.
pub(super) struct Candidate<'s> {
    pub(super) subject: &'s str,
    /// As it was sent, but with the numbers of its references.
    pub(super) given: Content,
    pub(super) normalize: bool,
    printed: OnceCell<Result<Printed, Response>>,
}

pub(super) struct Printed {
    pub(super) parsed: Parsed,
    /// The text to store.
    pub(super) text: String,
    digest: Digest,
    identity: Digest,
}

/// How similar two schemas are, the most similar first. In every case, they read and write the same data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Likeness {
    /// They are printed alike.
    Same,
    /// They have the same identity, and the order or spelling of one of them is not the client's own.
    Reordered,
    /// They are Avro schemas with the same identity. Their members may be in another order.
    Equal,
    /// The request has the stored Avro schema with its references inlined.
    Inlined,
    /// They have the same identity.
    Normalized,
}

impl Candidate<'_> {
    pub(super) fn context(&self) -> &str {
        name::context_of(self.subject)
    }
}

impl<'a> Call<'a> {
    pub(super) fn lookup(&self, subject: &str, body: &SchemaBody) -> Result<Found<'a>, Response> {
        self.find_version(subject, None, self.query.deleted)?;
        if body.is_empty() {
            return Err(Response::schema_not_found());
        }
        let candidate = self.candidate(subject, body)?;
        let counts = |found: &Found<'_>| self.query.deleted || found.is_live();
        for annotations in [&candidate.given.annotations, &self.completed(&candidate)?] {
            if let Some(found) =
                self.find_in_subject(&candidate, annotations, Likeness::Normalized, &counts)?
            {
                return Ok(found);
            }
        }
        self.printed(&candidate)?;
        Err(Response::schema_not_found())
    }

    /// Authorizes the references of a request's schema, and fixes those to the latest version.
    pub(super) fn candidate<'s>(
        &self,
        subject: &'s str,
        body: &SchemaBody,
    ) -> Result<Candidate<'s>, Response> {
        let mut sent = &*body.content;
        let annotations = sent.annotations.clone();
        if body.is_without_text() {
            // A request can give the latest schema new metadata or rules, or a new version.
            let may_be_empty = !annotations.is_absent() || matches!(self.route, Route::Register(..));
            let latest = self.state.latest(subject).filter(|_| may_be_empty);
            sent = latest.ok_or_else(|| Response::error(code::INVALID_SCHEMA, "Empty schema"))?.content();
            self.require(Operation::Read, Some(subject))?;
        }
        let mut references = sent.references.clone();
        for reference in &mut references {
            let target = reference.target(name::context_of(subject));
            if !self.may_read(&target.subject) && !self.may_read_as_reference(&target) {
                return Err(denied(Operation::Read, Some(&target.subject)));
            }
            if reference.version == LATEST {
                let why = || {
                    format!(
                        "its reference {} needs the subject '{}', which does not exist",
                        reference.name, target.subject
                    )
                };
                reference.version =
                    self.state.latest(&target.subject).ok_or_else(|| Response::invalid_schema(why()))?.number;
            }
        }
        Ok(Candidate {
            subject,
            given: Content::new(&sent.schema_type, sent.text.clone(), references, annotations),
            normalize: self.query.normalize
                || self.state.config(subject, "normalize").is_some_and(|it| *it == true),
            printed: OnceCell::new(),
        })
    }

    /// Parses and prints the schema on the first call.
    pub(super) fn printed<'c>(&self, candidate: &'c Candidate<'_>) -> Result<&'c Printed, Response> {
        let printed = candidate.printed.get_or_init(|| {
            let parsed = derived::parse(self.state, candidate.context(), &candidate.given);
            let parsed = parsed.map_err(Response::invalid_schema)?;
            let text = if candidate.normalize { parsed.0.normalized() } else { parsed.0.canonical() };
            Ok(Printed { identity: digest(&parsed.0.identity()), parsed, digest: digest(&text), text })
        });
        printed.as_ref().map_err(Response::clone)
    }

    /// The annotations that a new version would get: the configured defaults, then its own or else the latest
    /// version's, then the configured overrides.
    pub(super) fn completed(&self, candidate: &Candidate<'_>) -> Result<Annotations, Response> {
        let mut own = candidate.given.annotations.clone();
        if let Some(latest) = self.state.latest(candidate.subject) {
            let mut inherited = latest.content().annotations.clone();
            inherited.set_version(0);
            own.metadata = own.metadata.or(inherited.metadata);
            own.rule_set = own.rule_set.or(inherited.rule_set);
        }
        let mut annotations = self.configured(candidate.subject, "defaultMetadata", "defaultRuleSet")?;
        annotations.merge(own);
        annotations.merge(self.configured(candidate.subject, "overrideMetadata", "overrideRuleSet")?);
        Ok(annotations)
    }

    /// Whether a known schema gets a new version if it lacks the configured annotations. Confluent's registry takes them only from
    /// the nearest configuration, so its versions may lack those of the others.
    pub(super) fn adds_annotations(&self, subject: &str) -> bool {
        let members = ["defaultMetadata", "defaultRuleSet", "overrideMetadata", "overrideRuleSet"];
        let nearest = self.state.inherited(Setting::Config, subject).next();
        nearest.is_some_and(|config| members.iter().any(|member| config.contains_key(*member)))
    }

    fn configured(&self, subject: &str, metadata: &str, rule_set: &str) -> Result<Annotations, Response> {
        let invalid = |why| {
            Response::invalid_schema(format!("the configured {metadata} or {rule_set} is invalid: {why}"))
        };
        Ok(Annotations {
            metadata: self
                .state
                .config(subject, metadata)
                .map(Box::deserialize)
                .transpose()
                .map_err(invalid)?,
            rule_set: self
                .state
                .config(subject, rule_set)
                .map(Box::deserialize)
                .transpose()
                .map_err(invalid)?,
        })
    }

    /// Returns the most similar version that `counts`, preferring a live one, one with exactly these annotations, and a late one.
    pub(super) fn find_in_subject(
        &self,
        candidate: &Candidate<'_>,
        annotations: &Annotations,
        least: Likeness,
        counts: &dyn Fn(&Found<'_>) -> bool,
    ) -> Result<Option<Found<'a>>, Response> {
        let versions = self.state.versions(candidate.subject).rev().filter(counts);
        let mut versions: Vec<Found<'a>> = versions
            .filter(|found| annotations.selects(&found.content().annotations, found.number))
            .collect();
        versions.sort_unstable_by_key(|it| {
            (!it.is_live(), *annotations != it.content().annotations, Reverse(it.number))
        });
        // This needs no parser, so it also finds a schema that only another registry accepts.
        if let Some(found) =
            versions.iter().find(|it| it.is_live() && self.is_verbatim(candidate, it.content()))
        {
            return Ok(Some(*found));
        }
        let mut alike = Vec::new();
        for found in &versions {
            alike.extend(
                self.likeness(candidate, found.stored)?.filter(|it| *it <= least).map(|it| (it, *found)),
            );
        }
        let best = alike.into_iter().min_by_key(|(likeness, _)| *likeness).map(|(_, found)| found);
        Ok(best.or_else(|| {
            versions
                .into_iter()
                .find(|found| self.is_rewritten(candidate, found.stored, least == Likeness::Normalized))
        }))
    }

    /// Whether another registry may have stored the request's schema like this, with some of its parts dropped or changed.
    fn is_rewritten(&self, candidate: &Candidate<'_>, stored: Stored<'_>, normalizes: bool) -> bool {
        let (given, content) = (&candidate.given, &*stored.entry.content);
        if content.is_complete {
            return false;
        }
        let may_be_inlined = given.references.is_empty() && given.format() == Some(Format::Avro);
        if given.schema_type != content.schema_type
            || !(may_be_inlined || self.has_same_targets(candidate, content))
        {
            return false;
        }
        match (self.printed(candidate), self.derived.parsed(self.state, stored)) {
            (Ok(printed), Ok((schema, _))) => printed.parsed.0.may_be_stored_as(&schema, normalizes),
            _ => false,
        }
    }

    /// Returns the schema of the context that has the same content, preferring one that the subject had.
    pub(super) fn find_in_context(
        &self,
        candidate: &Candidate<'_>,
        annotations: &Annotations,
    ) -> Result<Option<Stored<'a>>, Response> {
        let Some(context) = self.state.contexts.get(candidate.context()) else { return Ok(None) };
        let printed = self.printed(candidate)?;
        let format = printed.parsed.0.format();
        let mut alike = Vec::new();
        for id in self.derived.ids_by_text(self.state, context, format, printed.identity) {
            if let Some(stored) = context.stored(id).filter(|it| it.entry.content.annotations == *annotations)
                && let Some(likeness) =
                    self.likeness(candidate, stored)?.filter(|it| *it <= Likeness::Reordered)
            {
                let is_foreign = stored.entry.uses.range(Place::range(candidate.subject)).next().is_none();
                alike.push(((is_foreign, likeness), stored));
            }
        }
        Ok(alike.into_iter().min_by_key(|(rank, _)| *rank).map(|(_, stored)| stored))
    }

    /// Compares the text and the references with those of a schema in the same context.
    pub(super) fn likeness(
        &self,
        candidate: &Candidate<'_>,
        stored: Stored<'_>,
    ) -> Result<Option<Likeness>, Response> {
        let (given, content) = (&candidate.given, &*stored.entry.content);
        if self.is_verbatim(candidate, content) && !candidate.normalize {
            return Ok(Some(Likeness::Same));
        }
        if given.schema_type != content.schema_type {
            return Ok(None);
        }
        let printed = self.printed(candidate)?;
        let Some(prints) = self.derived.prints(self.state, stored) else { return Ok(None) };
        if prints.identity != printed.identity {
            return Ok(None);
        }
        let schema = &printed.parsed.0;
        let (is_avro, is_printed_alike) =
            (schema.format() == Format::Avro, prints.canonical == printed.digest);
        Ok(if !self.has_same_targets(candidate, content) {
            (is_avro && given.references.is_empty()).then_some(Likeness::Inlined)
        } else if is_printed_alike
            && self.targets(candidate, &given.references) == self.targets(candidate, &content.references)
        {
            Some(Likeness::Same)
        } else if prints.may_be_reordered
            || (schema.is_descriptor() && !content.is_complete)
            || (candidate.normalize && is_printed_alike)
        {
            // With `normalize`, the order of the references does not count.
            Some(Likeness::Reordered)
        } else if is_avro {
            Some(Likeness::Equal)
        } else {
            Some(Likeness::Normalized)
        })
    }

    fn targets<'r>(&self, candidate: &Candidate<'_>, references: &'r [Reference]) -> Vec<(&'r str, Place)> {
        references.iter().map(|it| (&*it.name, self.state.target(it, candidate.context()))).collect()
    }

    /// Whether the references have the same names and targets, in any order.
    fn has_same_targets(&self, candidate: &Candidate<'_>, stored: &Content) -> bool {
        let set = |references| self.targets(candidate, references).into_iter().collect::<BTreeSet<_>>();
        set(&candidate.given.references) == set(&stored.references)
    }

    fn is_verbatim(&self, candidate: &Candidate<'_>, stored: &Content) -> bool {
        let given = &candidate.given;
        given.text == stored.text
            && given.schema_type == stored.schema_type
            && self.targets(candidate, &given.references) == self.targets(candidate, &stored.references)
    }
}
