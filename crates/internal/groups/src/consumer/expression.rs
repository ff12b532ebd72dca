//! Regex subscriptions, which a background task matches against all topic names.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use ottla_base::sort::StableSort;
use ottla_pattern::Re2Pattern;
use ottla_protocol::error_code::ErrorCode;

use super::change::Resolved;
use crate::modern::{RequestError, reject};
use crate::settings::CoordinatorMetadataImage;

/// A predicate for the topics that a client is authorized to describe.
type MaySee = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that a client is authorized to describe. The default is all topics.
#[derive(Clone, Default)]
pub struct VisibleTopics(Option<Arc<MaySee>>, Option<Arc<dyn Any + Send + Sync>>);

impl VisibleTopics {
    /// Allows only the topics for which `may_see` returns true.
    pub fn only(may_see: impl Fn(&str) -> bool + Send + Sync + 'static) -> VisibleTopics {
        VisibleTopics(Some(Arc::new(may_see)), None)
    }

    /// Attaches a value for the host that runs the [`Resolve`] task, such as an authorizer that it must query first.
    #[must_use]
    pub fn with_attachment(self, value: impl Any + Send + Sync) -> VisibleTopics {
        VisibleTopics(self.0, Some(Arc::new(value)))
    }

    /// Returns the attached value, if it has this type.
    pub fn attachment<T: Any>(&self) -> Option<&T> {
        self.1.as_deref()?.downcast_ref()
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

/// Validates a regular expression.
pub(super) fn check_expression(expression: &str) -> Result<(), RequestError> {
    match Re2Pattern::for_topics(expression) {
        Ok(_) => Ok(()),
        Err(error) => reject(
            ErrorCode::InvalidRegularExpression,
            format!("SubscribedTopicRegex `{expression}` is not a valid regular expression: {error}."),
        ),
    }
}

/// A task that matches a group's regular expressions against the topic names.
#[derive(Debug, Clone)]
pub struct Resolve {
    /// The group.
    pub group: Arc<str>,
    /// The expressions.
    pub expressions: Vec<String>,
    /// The metadata image that supplies the topic names.
    pub image: Arc<dyn CoordinatorMetadataImage>,
    /// The topics visible to the member whose heartbeat triggered the task. The result applies to the whole
    /// group.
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
    /// Matches the expressions. The time is linear in the length of the names and expressions, for any input.
    pub fn run(&self, wall_ms: i64) -> Vec<(String, Resolved)> {
        let names = self.image.topic_names();
        let resolve = |expression: &String| {
            // An expression written by another release may fail to compile; it then matches nothing.
            let regex = Re2Pattern::for_topics(expression).ok();
            let is_meant =
                |name: &&Arc<str>| regex.as_ref().is_some_and(|regex| regex.matches(name) == Ok(true));
            let found = names.iter().filter(is_meant).filter(|name| self.visible.has(name));
            let mut topics: Vec<String> = found.map(|name| name.to_string()).collect();
            topics.stable_sort();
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
