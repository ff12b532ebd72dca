//! Checks a schema against the earlier versions of its subject.

use ottla_schemas::{CompareBudget, CompareOptions, Compatibility, Schema};
use serde_json::Value;

use super::matching::Candidate;
use super::{Call, Outcome};
use crate::annotations::Annotations;
use crate::request::SchemaBody;
use crate::response::{Response, code};
use crate::state::{Found, LEVEL};

/// The size of all pairs of schemas that one request compares. A pair counts as at least [`MIN_PAIR_BYTES`].
const MAX_COMPARED_BYTES: usize = 64 << 20;
const MIN_PAIR_BYTES: usize = 16 << 10;
/// How many reasons a response lists.
const MAX_MESSAGES: usize = 20;

impl<'a> Call<'a> {
    pub(super) fn check(&self, subject: &str, body: &SchemaBody) -> Outcome {
        self.verdict(subject, body, None)
    }

    pub(super) fn check_version(&self, subject: &str, number: Option<i32>, body: &SchemaBody) -> Outcome {
        let found = match number {
            Some(number) => {
                let found = self.state.version(subject, number).filter(Found::is_live);
                Some(found.ok_or_else(|| Response::version_not_found(number))?)
            }
            None => self.state.latest(subject),
        };
        self.verdict(subject, body, found)
    }

    pub(super) fn require_compatible(
        &self,
        candidate: &Candidate<'_>,
        annotations: &Annotations,
    ) -> Result<(), Response> {
        let reasons = self.incompatibilities(candidate, annotations, None)?;
        if reasons.is_empty() {
            return Ok(());
        }
        let message = format!(
            "Schema being registered is incompatible with an earlier schema for subject \"{}\" at the level {}, \
             details: [{}]",
            candidate.subject,
            self.level(candidate.subject),
            reasons.join(" | ")
        );
        Err(Response::error(code::INCOMPATIBLE, &message))
    }

    pub(super) fn level(&self, scope: &str) -> Compatibility {
        self.state
            .config(scope, LEVEL)
            .and_then(|level| level.as_str()?.parse().ok())
            .unwrap_or(self.registry.default_level)
    }

    fn verdict(&self, subject: &str, body: &SchemaBody, only: Option<Found<'a>>) -> Outcome {
        match self.reasons(subject, body, only) {
            Ok(reasons) => Ok(Response::verdict(&reasons, self.query.verbose)),
            Err(error) if self.query.verbose => Err(error.into_verdict()),
            Err(error) => Err(error),
        }
    }

    fn reasons(
        &self,
        subject: &str,
        body: &SchemaBody,
        only: Option<Found<'a>>,
    ) -> Result<Vec<String>, Response> {
        let candidate = self.candidate(subject, body)?;
        let annotations = self.completed(&candidate)?;
        if let Err(invalid) = self.check_new(&candidate) {
            self.registered(&candidate, &annotations, body)?.ok_or(invalid)?;
        }
        self.incompatibilities(&candidate, &annotations, only)
    }

    /// With `validateFields`, returns the names that the metadata reserves and the schema uses, or that it no longer reserves.
    fn misused_reserved_names(
        &self,
        candidate: &Candidate<'_>,
        schema: &Schema,
        annotations: &Annotations,
    ) -> Vec<String> {
        if self.state.config(candidate.subject, "validateFields").is_none_or(|it| *it != true) {
            return Vec::new();
        }
        let reserved = annotations.reserved_names();
        let latest = self.state.latest(candidate.subject);
        let earlier = latest.map(|it| it.content().annotations.reserved_names()).unwrap_or_default();
        let dropped = earlier.difference(&reserved).map(|name| {
            format!("RESERVED_FIELD_REMOVED: the latest version reserves the name {name}; add it to confluent:reserved")
        });
        let fields = schema.top_level_fields();
        let used = fields.iter().filter(|name| reserved.contains(name.as_str())).map(|name| {
            format!("FIELD_CONFLICTS_WITH_RESERVED_FIELD: confluent:reserved has the name {name}; rename the field")
        });
        dropped.chain(used).take(MAX_MESSAGES).collect()
    }

    /// Returns why a schema is incompatible with the latest version that it is incompatible with.
    fn incompatibilities(
        &self,
        candidate: &Candidate<'_>,
        annotations: &Annotations,
        only: Option<Found<'a>>,
    ) -> Result<Vec<String>, Response> {
        let subject = candidate.subject;
        let (new, new_bytes) = &self.printed(candidate)?.parsed;
        let misused = self.misused_reserved_names(candidate, new, annotations);
        if !misused.is_empty() {
            return Ok(misused);
        }
        let level = self.level(subject);
        let count = match level {
            Compatibility::None => 0,
            level if level.is_transitive() => usize::MAX,
            _ => 1,
        };
        let mut options = CompareOptions::default();
        options.is_lenient =
            self.state.config(subject, "compatibilityPolicy").is_some_and(|it| *it == "LENIENT");
        // Only versions with the same value of this property are compared.
        let group = self.state.config(subject, "compatibilityGroup").and_then(Value::as_str);
        let counts = |old: &Found<'_>| {
            old.is_live()
                && only.is_none_or(|only| only.number == old.number)
                && group
                    .is_none_or(|name| old.content().annotations.property(name) == annotations.property(name))
        };
        let (mut bytes, mut budget) = (0, CompareBudget::default());
        for old in self.state.versions(subject).rev().filter(counts).take(count) {
            let number = old.number;
            let (old, old_bytes) = match self.derived.parsed(self.state, old.stored) {
                Ok(parsed) => parsed,
                Err(why) => {
                    let remedy = "delete that version, or register with the level NONE";
                    return Ok(vec![format!("version {number} cannot be parsed: {why}; {remedy}")]);
                }
            };
            let too_costly = |why: &dyn std::fmt::Display| {
                let remedy = "Delete old versions, or use a level that compares less.";
                Response::error(
                    code::TOO_LARGE,
                    &format!("The schema cannot be compared with version {number}: {why}. {remedy}"),
                )
            };
            bytes += (new_bytes + old_bytes).max(MIN_PAIR_BYTES);
            if bytes > MAX_COMPARED_BYTES {
                return Err(too_costly(&"the check exceeds its limit on work"));
            }
            let found =
                level.check_within(new, &old, options, &mut budget).map_err(|why| too_costly(&why))?;
            if !found.is_empty() {
                return Ok(found
                    .iter()
                    .take(MAX_MESSAGES)
                    .map(|it| format!("{it} (version {number})"))
                    .collect());
            }
        }
        Ok(Vec::new())
    }
}
