//! Regular expressions that members subscribe to: matched against the names of all topics, where nobody waits for it.

use std::fmt;
use std::sync::Arc;

use ottla_pattern::Re2Pattern;
use ottla_protocol::error_code::ErrorCode;

use super::change::Resolved;
use crate::modern::{Refused, refuse};
use crate::settings::CoordinatorMetadataImage;

/// Whether a client may know of a topic.
type MaySee = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that a client may know of.
#[derive(Clone, Default)]
pub struct VisibleTopics(Option<Arc<MaySee>>);

impl VisibleTopics {
    /// Those for which `may_see` is true.
    pub fn only(may_see: impl Fn(&str) -> bool + Send + Sync + 'static) -> VisibleTopics {
        VisibleTopics(Some(Arc::new(may_see)))
    }

    fn has(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|may_see| may_see(topic))
    }
}

impl fmt::Debug for VisibleTopics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "SomeTopics" } else { "AllTopics" })
    }
}

impl PartialEq for VisibleTopics {
    fn eq(&self, other: &VisibleTopics) -> bool {
        match (&self.0, &other.0) {
            (None, None) => true,
            (Some(one), Some(another)) => Arc::ptr_eq(one, another),
            _ => false,
        }
    }
}

/// Whether an expression can be understood.
pub(super) fn check_expression(expression: &str) -> Result<(), Refused> {
    match Re2Pattern::for_topics(expression) {
        Ok(_) => Ok(()),
        Err(error) => refuse(
            ErrorCode::InvalidRegularExpression,
            format!("SubscribedTopicRegex `{expression}` is not a valid regular expression: {error}."),
        ),
    }
}

/// Regular expressions of a group that are to be matched against the names of topics.
#[derive(Debug, Clone)]
pub struct Resolve {
    /// The group.
    pub group: Arc<str>,
    /// The expressions.
    pub expressions: Vec<String>,
    /// Where the names are from.
    pub image: Arc<dyn CoordinatorMetadataImage>,
    /// What the member may see whose heartbeat asked for it; the whole group reads by that.
    pub visible: VisibleTopics,
}

impl PartialEq for Resolve {
    fn eq(&self, other: &Resolve) -> bool {
        self.group == other.group
            && self.expressions == other.expressions
            && Arc::ptr_eq(&self.image, &other.image)
            && self.visible == other.visible
    }
}

impl Resolve {
    /// Matches them: linear in the names and in the length of the expressions, whatever these are.
    pub fn run(&self, wall_ms: i64) -> Vec<(String, Resolved)> {
        let names = self.image.topic_names();
        let resolve = |expression: &String| {
            // What came from the log of another release may not be understood: it stands for nothing.
            let regex = Re2Pattern::for_topics(expression).ok();
            let is_meant =
                |name: &&Arc<str>| regex.as_ref().is_some_and(|regex| regex.matches(name) == Ok(true));
            let found = names.iter().filter(is_meant).filter(|name| self.visible.has(name));
            let mut topics: Vec<String> = found.map(|name| name.to_string()).collect();
            topics.sort();
            let resolved = Resolved { topics, version: self.image.version(), timestamp: wall_ms };
            (expression.clone(), resolved)
        };
        self.expressions.iter().map(resolve).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_have_the_syntax_of_re2_and_a_size_limit() {
        for valid in [r"orders[\w-.]+", r"\Qa.b\E\pL{1,200}", "a{,2}"] {
            assert!(check_expression(valid).is_ok(), "{valid}");
        }
        for wrong in ["(", "a)|(b", "(?!a).*", "((a{1000}){1000}){1000}"] {
            assert_eq!(check_expression(wrong).unwrap_err().error, ErrorCode::InvalidRegularExpression);
        }
    }
}
