//! The system properties that a JVM would have in this environment: `-Dname=value` in `KAFKA_OPTS` and similar variables.
//!
//! Deployments of Apache Kafka name their JAAS file, trust store and HTTP proxy this way.

mod options;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

pub use options::JvmOptions;

/// The variables that hold JVM options, in the order in which a JVM started by Kafka's scripts applies them.
const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The properties set with `-D`. Values may be passwords, so `Debug` shows only the names.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SystemProperties(BTreeMap<String, String>);

impl fmt::Debug for SystemProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl SystemProperties {
    /// Reads the properties from the environment variables that `variable` returns, and from the files of options that
    /// they name. The last definition of a name wins.
    #[must_use]
    pub fn read(variable: &dyn Fn(&str) -> Option<String>) -> SystemProperties {
        JvmOptions::of_scripts(variable, Path::new("")).properties()
    }

    /// The value of a property; empty for `-Dname` without a value.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The names of all properties.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns whether a listener on `0.0.0.0` also accepts IPv6, which `java.net.preferIPv4Stack` turns off.
    #[must_use]
    pub fn is_dual_stack(&self) -> bool {
        !self.get("java.net.preferIPv4Stack").is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

fn words(options: &str, has_quotes: bool) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for c in options.chars() {
        match quote {
            Some(open) if c == open => quote = None,
            None if has_quotes && matches!(c, '"' | '\'') => quote = Some(c),
            None if c.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    words.push(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_definition_wins() {
        let properties = SystemProperties::read(&|name| match name {
            "JAVA_TOOL_OPTIONS" => Some("-Da=tool -Db=\"two words\" '-Dc=x y'".to_owned()),
            "KAFKA_OPTS" => Some("-Xmx1g -Da=first\n-Da==secret -Dflag -Dd=it's".to_owned()),
            _ => None,
        });
        let values = ["a", "b", "c", "d", "flag", "other"].map(|name| properties.get(name));
        assert_eq!(values, [Some("=secret"), Some("two words"), Some("x y"), Some("it's"), Some(""), None]);
        assert!(!format!("{properties:?}").contains("secret"));
    }
}
