//! The selection of topics by name.

use std::collections::BTreeSet;

use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_pattern::JavaPattern;

use crate::{Error, Result};

/// Topics whose records have a meaning only in their own cluster.
const NEVER: [&str; 8] = [
    ottla_base::TABLES_TOPIC,
    ottla_base::AUDIT_TOPIC,
    ottla_base::HTTP_TOPIC,
    OFFSETS_TOPIC,
    TRANSACTIONS_TOPIC,
    "__share_group_state",
    "__remote_log_metadata",
    "__cluster_metadata",
];
/// The prefixes of the topics that other brokers and their operators keep for themselves. Only a pattern selects them.
const INTERNAL_PREFIXES: [&str; 8] = [
    "__amazon_msk",
    "__auto_balancer",
    "__automq",
    "__confluent",
    "__CruiseControl",
    "__KafkaCruiseControl",
    "__redpanda",
    "__strimzi",
];
const MIRROR_PREFIX: &str = "__ottla_mirror.";

/// A regular expression, with its text.
type Pattern = (String, JavaPattern);

/// Selects topics by name. The coordinators' topics and those of tiered storage and mirrors are never selected.
#[derive(Debug, Clone, Default)]
pub struct TopicFilter {
    include: Option<Vec<Pattern>>,
    exclude: Vec<Pattern>,
    always: BTreeSet<String>,
    never: BTreeSet<String>,
}

impl TopicFilter {
    /// Selects the names that match one of the comma-separated Java regular expressions of `include` as a whole, and none of
    /// `exclude`. Without `include`, it selects all but the internal topics of other products.
    pub fn new(include: Option<&str>, exclude: Option<&str>) -> Result<TopicFilter> {
        let include = include.map(compile).transpose()?;
        if include.as_ref().is_some_and(Vec::is_empty) {
            return Err(Error::failed("the topic pattern is empty: omit it to select all topics".to_owned()));
        }
        Ok(TopicFilter { include, exclude: compile(exclude.unwrap_or_default())?, ..TopicFilter::default() })
    }

    /// Selects this topic too, whatever the patterns say.
    #[must_use]
    pub fn with_topic(mut self, name: &str) -> TopicFilter {
        self.always.insert(name.to_owned());
        self
    }

    /// Selects exactly these topics.
    pub fn only(names: BTreeSet<String>) -> TopicFilter {
        TopicFilter { include: Some(Vec::new()), always: names, ..TopicFilter::default() }
    }

    /// Leaves out these topics, whatever the patterns say.
    pub(crate) fn without(self, never: BTreeSet<String>) -> TopicFilter {
        TopicFilter { never, ..self }
    }

    /// Returns whether the topic is selected. A pattern that exceeds its cost limit for the name does not leave it out.
    pub fn matches(&self, name: &str) -> bool {
        let any = |patterns: &[Pattern], if_costly| {
            patterns.iter().any(|(_, it)| it.matches(name).unwrap_or(if_costly))
        };
        !NEVER.contains(&name)
            && !name.starts_with(MIRROR_PREFIX)
            && !self.never.contains(name)
            && (self.always.contains(name)
                || self
                    .include
                    .as_deref()
                    .map_or(!INTERNAL_PREFIXES.iter().any(|it| name.starts_with(it)), |it| any(it, true))
                    && !any(&self.exclude, false))
    }

    /// Returns the patterns of `include` that match none of the names, as a mistyped one does.
    pub fn unmatched<'a>(&self, names: impl Iterator<Item = &'a String> + Clone) -> Vec<&str> {
        let is_used = |pattern: &JavaPattern| names.clone().any(|name| pattern.matches(name).unwrap_or(true));
        self.include.iter().flatten().filter(|(_, it)| !is_used(it)).map(|(text, _)| text.as_str()).collect()
    }
}

/// A comma inside brackets, as in `a{1,3}`, belongs to its pattern.
fn compile(list: &str) -> Result<Vec<Pattern>> {
    let (mut depth, mut is_escaped) = (0_usize, false);
    let patterns = list.split(|letter| {
        if std::mem::take(&mut is_escaped) {
            return false;
        }
        match letter {
            '\\' => is_escaped = true,
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        letter == ',' && depth == 0
    });
    let compile = |pattern: &str| {
        JavaPattern::new(pattern)
            .map(|compiled| (pattern.to_owned(), compiled))
            .map_err(|why| Error::failed(format!("invalid topic pattern {pattern}: {why}")))
    };
    patterns.map(str::trim).filter(|pattern| !pattern.is_empty()).map(compile).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(include: Option<&str>, exclude: Option<&str>) -> Vec<&'static str> {
        let filter = TopicFilter::new(include, exclude).unwrap();
        let names = [
            "a",
            "aa",
            "aaa",
            "b",
            "_schemas",
            "__own",
            "__strimzi_canary",
            OFFSETS_TOPIC,
            "__ottla_mirror.dr",
        ];
        names.into_iter().filter(|name| filter.matches(name)).collect()
    }

    #[test]
    fn patterns_match_whole_names() {
        assert_eq!(selected(None, None), ["a", "aa", "aaa", "b", "_schemas", "__own"]);
        assert_eq!(selected(Some("a{1,2}, b"), None), ["a", "aa", "b"]);
        assert_eq!(selected(Some(".*"), Some("a+,b")), ["_schemas", "__own", "__strimzi_canary"]);
        assert!(TopicFilter::new(Some("a"), Some("_.*")).unwrap().with_topic("_schemas").matches("_schemas"));
    }

    #[test]
    fn a_pattern_that_is_too_costly_leaves_no_topic_out() {
        let costly = Some(r"(a|aa)+\1(?=b)c?");
        assert!(TopicFilter::new(costly, costly).unwrap().matches(&"a".repeat(30_000)));
    }

    #[test]
    fn an_empty_or_malformed_pattern_is_rejected() {
        assert!(TopicFilter::new(Some(" ,"), None).is_err());
        assert!(TopicFilter::new(None, Some("a,(b")).is_err());
    }
}
