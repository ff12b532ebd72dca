//! Compares the files' schemas with a registry. New versions are checked here, because they may import or follow one that is not
//! registered yet.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::registry::{Reference, RegistryClient, RegistryError, SchemaSource, subject_path};
use ottla_schemas::{CompareOptions, Compatibility, Import, MAX_REFERENCES, Schema};
use serde::de::IgnoredAny;

use super::desired::{Desired, Errors, Subject};
use super::plan::{Action, Step};

/// The registry as it will be after the steps so far.
struct Planned<'a> {
    registry: &'a RegistryClient,
    added: BTreeMap<(String, i32), SchemaSource>,
}

pub(super) async fn steps(
    registry: &RegistryClient,
    desired: &Desired,
    errors: &mut Errors,
) -> Result<Vec<Step>, String> {
    let (mut planned, mut steps) = (Planned { registry, added: BTreeMap::new() }, Vec::new());
    for name in import_order(desired) {
        let subject = &desired.subjects[name];
        match planned.steps(name, subject, errors).await {
            Ok(own) => steps.extend(own),
            Err(RegistryError::Unavailable(why)) => return Err(why),
            Err(why) => errors.add(&subject.place, format_args!("subject {name}: {why}")),
        }
    }
    if !desired.owned.subjects.is_empty() {
        let all: BTreeSet<String> = registry.get("/subjects").await?;
        let is_extra = |name: &String| {
            desired.owned.subjects.cover(name) && !desired.subjects.contains_key(name) && !is_of_streams(name)
        };
        steps.extend(
            all.into_iter()
                .filter(is_extra)
                .map(|name| Step::new(Action::DeleteSubject(name.clone()), format!("subject {name}"), None)),
        );
    }
    Ok(steps)
}

/// Returns whether Kafka Streams registers the subject for one of its own topics.
pub(super) fn is_of_streams(subject: &str) -> bool {
    subject
        .rsplit_once('-')
        .is_some_and(|(topic, _)| topic.ends_with("-changelog") || topic.ends_with("-repartition"))
}

/// Returns the subjects, each after those that it imports.
fn import_order(desired: &Desired) -> Vec<&String> {
    let (mut order, mut seen) = (Vec::new(), BTreeSet::new());
    let mut stack: Vec<_> = desired.subjects.keys().rev().map(|name| (name, false)).collect();
    while let Some((name, is_ready)) = stack.pop() {
        if is_ready {
            order.push(name);
        } else if let Some(subject) = desired.subjects.get(name).filter(|_| seen.insert(name)) {
            stack.push((name, true));
            stack.extend(
                subject
                    .versions
                    .iter()
                    .flat_map(|(source, _)| &source.references)
                    .map(|it| (&it.subject, false)),
            );
        }
    }
    order
}

impl Planned<'_> {
    async fn steps(
        &mut self,
        name: &str,
        subject: &Subject,
        errors: &mut Errors,
    ) -> Result<Vec<Step>, RegistryError> {
        let (mut steps, live) = (Vec::new(), self.registry.versions(name, false).await?);
        if let Some(level) = subject.compatibility {
            let old = self.registry.config(name).await?.level.unwrap_or_default();
            if old != level.to_string() {
                let text = format!("subject {name} compatibility: {old} -> {level}");
                steps.push(Step::new(
                    Action::SetCompatibility(name.to_owned(), level),
                    text,
                    Some(&subject.place),
                ));
            }
        }
        for (source, place) in &subject.versions {
            let source = self.with_numbered_references(source).await?;
            if !live.is_empty() && self.is_registered(name, &source).await? {
                continue;
            }
            if let Err(why) = self.check(name, subject, &source, &live).await {
                errors.add(place, format_args!("subject {name}: {why}"));
            }
            // A deleted version keeps its number.
            let last = self.last_added(name).or(self.registry.versions(name, true).await?.pop());
            let number = last.unwrap_or(0).saturating_add(1);
            self.added.insert((name.to_owned(), number), source.clone());
            steps.push(Step::adding(
                Action::Register(name.to_owned(), source),
                format!("subject {name} version {number}"),
                place,
            ));
        }
        Ok(steps)
    }

    fn added_to(&self, subject: &str) -> impl DoubleEndedIterator<Item = i32> {
        self.added
            .range((subject.to_owned(), 0)..=(subject.to_owned(), i32::MAX))
            .map(|((_, number), _)| *number)
    }

    fn last_added(&self, subject: &str) -> Option<i32> {
        self.added_to(subject).next_back()
    }

    async fn with_numbered_references(&self, source: &SchemaSource) -> Result<SchemaSource, RegistryError> {
        let mut source = source.clone();
        for Reference { subject, version, .. } in source.references.iter_mut().filter(|it| it.version < 1) {
            let last = self.last_added(subject).or(self.registry.versions(subject, false).await?.pop());
            *version = last.ok_or_else(|| {
                RegistryError::InvalidReferences(format!("it imports {subject}, which has no versions"))
            })?;
        }
        Ok(source)
    }

    async fn is_registered(&self, subject: &str, source: &SchemaSource) -> Result<bool, RegistryError> {
        let body = serde_json::json!(source).to_string();
        match self.registry.send::<IgnoredAny>("POST", &subject_path("subjects", subject)?, Some(body)).await
        {
            Ok(_) => Ok(true),
            // The check of the new version names what is invalid.
            Err(RegistryError::Failed(404 | 422, _)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn source(&self, subject: &str, version: i32) -> Result<SchemaSource, String> {
        match self.added.get(&(subject.to_owned(), version)) {
            Some(source) => Ok(source.clone()),
            None => Ok(self
                .registry
                .stored_version(subject, version)
                .await
                .map_err(|why| format!("{subject}:{version}: {why}"))?
                .source),
        }
    }

    async fn parse(&self, source: &SchemaSource) -> Result<Schema, String> {
        let (mut imports, mut seen) = (Vec::new(), BTreeSet::new());
        // Depth first, so that each import comes after its own.
        let mut stack: Vec<_> = source.references.iter().rev().map(|it| (it.clone(), None)).collect();
        while let Some((reference, text)) = stack.pop().filter(|_| seen.len() <= MAX_REFERENCES) {
            if let Some(text) = text {
                imports.push(Import::new(reference.name, text));
            } else if seen.insert(reference.name.clone()) {
                let imported = self.source(&reference.subject, reference.version).await?;
                stack.push((reference, Some(imported.schema)));
                stack.extend(imported.references.into_iter().rev().map(|it| (it, None)));
            }
        }
        Schema::parse(source.format, &source.schema, &imports)
            .map_err(|why| format!("the {} schema is invalid: {why}", source.format))
    }

    /// Checks a new version as the registry will.
    async fn check(
        &self,
        name: &str,
        subject: &Subject,
        source: &SchemaSource,
        live: &[i32],
    ) -> Result<(), String> {
        let new = self.parse(source).await?;
        new.check_new().map_err(|why| format!("the schema is invalid: {why}"))?;
        let earlier: Vec<i32> = live.iter().copied().chain(self.added_to(name)).collect();
        if earlier.is_empty() {
            return Ok(());
        }
        let (config, mut options) = (self.registry.config(name).await?, CompareOptions::default());
        options.is_lenient = config.policy.is_some_and(|policy| policy.eq_ignore_ascii_case("LENIENT"));
        let level: Compatibility =
            subject.compatibility.or(config.level.and_then(|level| level.parse().ok())).unwrap_or_default();
        for version in earlier.into_iter().rev().take(if level.is_transitive() { usize::MAX } else { 1 }) {
            let old = self.parse(&self.source(name, version).await?).await?;
            if let Some(it) = level.check(&new, &old, options).map_err(|why| why.to_string())?.first() {
                return Err(format!(
                    "it is not compatible with version {version} ({level}): {}: {}; {}",
                    it.path, it.problem, it.remedy
                ));
            }
        }
        Ok(())
    }
}
