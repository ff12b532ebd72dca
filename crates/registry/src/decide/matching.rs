//! Finds the stored schema that the schema of a request means.

use std::cell::OnceCell;
use std::cmp::Reverse;

use serde::Deserialize;

use super::{Call, Outcome, denied};
use crate::annotations::Annotations;
use crate::authorizer::Operation;
use crate::content::{Content, Reference};
use crate::derived::{self, Digest, Parsed, digest};
use crate::name::{self, Place};
use crate::request::SchemaBody;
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
    normalized: Digest,
}

/// How similar two schemas are, the most similar first. In every case, they read and write the same data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Likeness {
    /// They are printed alike.
    Same,
    /// They are normalized alike, and the registry that stored the schema may have changed its order.
    Reordered,
    /// The request has the stored Avro schema with its references inlined.
    Inlined,
    /// They are normalized alike.
    Normalized,
}

impl Candidate<'_> {
    pub(super) fn context(&self) -> &str {
        name::context_of(self.subject)
    }

    fn targets<'r>(&self, references: &'r [Reference]) -> Vec<(&'r str, Place)> {
        references.iter().map(|it| (&*it.name, it.target(self.context()))).collect()
    }
}

impl<'a> Call<'a> {
    pub(super) fn lookup(&self, subject: &str, body: &SchemaBody) -> Outcome {
        self.find_version(subject, None, self.query.deleted)?;
        let candidate = self.candidate(subject, body)?;
        let counts = |found: &Found<'_>| self.query.deleted || found.is_live();
        for annotations in [&candidate.given.annotations, &self.completed(&candidate)?] {
            if let Some(found) =
                self.find_in_subject(&candidate, annotations, Likeness::Normalized, &counts)?
            {
                return Ok(self.version_view(found)?.response());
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
        if sent.text.trim().is_empty() {
            // A request can give the latest schema new metadata or rules.
            let latest = self.state.latest(subject).filter(|_| !annotations.is_absent());
            sent = latest.ok_or_else(|| Response::error(code::INVALID_SCHEMA, "Empty schema"))?.content();
            self.require(Operation::Read, Some(subject))?;
        }
        let mut references = sent.references.clone();
        for reference in &mut references {
            let target = reference.target(name::context_of(subject));
            if !self.may_read(&target.subject) && !self.may_read_as_reference(&target) {
                return Err(denied(Operation::Read, Some(&target.subject)));
            }
            if reference.version == -1 {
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
            let normalized = parsed.0.normalized();
            let normalized_digest = digest(&normalized);
            let text = if candidate.normalize { normalized } else { parsed.0.canonical() };
            Ok(Printed { parsed, digest: digest(&text), text, normalized: normalized_digest })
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

    /// Whether the configuration adds annotations to every schema of a subject.
    pub(super) fn adds_annotations(&self, subject: &str) -> bool {
        let members = ["defaultMetadata", "defaultRuleSet", "overrideMetadata", "overrideRuleSet"];
        members.iter().any(|member| self.state.config(subject, member).is_some())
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

    /// Returns the most similar version that `counts`, preferring a live and then a late one.
    pub(super) fn find_in_subject(
        &self,
        candidate: &Candidate<'_>,
        annotations: &Annotations,
        least: Likeness,
        counts: &dyn Fn(&Found<'_>) -> bool,
    ) -> Result<Option<Found<'a>>, Response> {
        let versions = || {
            let versions = self.state.versions(candidate.subject).filter(counts);
            versions.filter(|found| annotations.selects(&found.content().annotations))
        };
        // This needs no parser, so it also finds a schema that only another registry accepts.
        if let Some(found) =
            versions().rfind(|it| it.is_live() && is_verbatim(&candidate.given, it.content()))
        {
            return Ok(Some(found));
        }
        let mut alike = Vec::new();
        for found in versions() {
            alike.extend(
                self.likeness(candidate, found.stored)?.filter(|it| *it <= least).map(|it| (it, found)),
            );
        }
        let best =
            alike.into_iter().min_by_key(|(likeness, it)| (*likeness, !it.is_live(), Reverse(it.number)));
        Ok(best.map(|(_, found)| found))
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
        for id in self.derived.ids_by_text(self.state, context, format, printed.normalized) {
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
        if is_verbatim(given, content) && !candidate.normalize {
            return Ok(Some(Likeness::Same));
        }
        if given.schema_type != content.schema_type {
            return Ok(None);
        }
        let printed = self.printed(candidate)?;
        let Some(prints) = self.derived.prints(self.state, stored) else { return Ok(None) };
        if given.references.is_empty() && prints.resolved == Some(printed.digest) {
            return Ok(Some(Likeness::Inlined));
        }
        if prints.normalized != printed.normalized {
            return Ok(None);
        }
        let (mut ours, mut theirs) =
            (candidate.targets(&given.references), candidate.targets(&content.references));
        if prints.canonical == printed.digest && ours == theirs {
            return Ok(Some(Likeness::Same));
        }
        for targets in [&mut ours, &mut theirs] {
            targets.sort_unstable();
            targets.dedup();
        }
        // With `normalize`, the order of the references does not count.
        let is_reordered =
            prints.may_be_reordered || (candidate.normalize && prints.canonical == printed.digest);
        Ok((ours == theirs).then_some(if is_reordered { Likeness::Reordered } else { Likeness::Normalized }))
    }
}

fn is_verbatim(given: &Content, stored: &Content) -> bool {
    given.text == stored.text
        && given.schema_type == stored.schema_type
        && given.references == stored.references
}
