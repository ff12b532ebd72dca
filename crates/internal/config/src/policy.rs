//! Topic policies (`ottla.policy.*`): rules for the names, partitions, replication factors and settings of topics. They
//! take the place of Kafka's `CreateTopicPolicy` and `AlterConfigPolicy`.

use std::cmp::Ordering;

use ottla_pattern::Re2Pattern;

use crate::key::{Key, Kind};
use crate::keys::{node_key, suggest_node_key, suggest_topic_key, topic_key};
use crate::node::NodeConfig;
use crate::problem::Problem;
use crate::settings::Settings;
use crate::suggest::edits;
use crate::topic::{Overrides, default_value};
use crate::value::{Value, java_trim, split_list};

const NAME: &str = "ottla.policy.name.pattern";
const FORBIDDEN_NAME: &str = "ottla.policy.name.forbidden.pattern";
const EXEMPT: &str = "ottla.policy.exempt.pattern";
const PARTITIONS: [&str; 2] = ["ottla.policy.partitions.min", "ottla.policy.partitions.max"];
const REPLICAS: [&str; 2] = ["ottla.policy.replication.factor.min", "ottla.policy.replication.factor.max"];
/// Followed by the name of a topic setting and `.min`, `.max` or `.allowed`.
const CONFIG: &str = "ottla.policy.config.";

/// The topics that brokers need, and create with settings of their own.
const INTERNAL: [&str; 7] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__remote_log_metadata",
    ottla_base::AUDIT_TOPIC,
    ottla_base::HTTP_TOPIC,
    ottla_base::TABLES_TOPIC,
];

/// A change that breaks a rule. The message names the rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Topic '{topic}' violates the policy {rule}: {fact}.")]
pub struct Violation {
    topic: String,
    rule: String,
    fact: String,
}

/// The rules of a node's `ottla.policy.*` keys.
#[derive(Debug, Clone, Default)]
pub struct TopicPolicy {
    exempt: Option<Re2Pattern>,
    /// The schema registry's topic, which is exempt too.
    schemas_topic: Option<String>,
    rules: Vec<Rule>,
}

#[derive(Debug, Clone)]
struct Rule {
    key: String,
    /// The rule as `key=value`.
    text: String,
    subject: Subject,
    test: Test,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Subject {
    Name,
    Partitions,
    ReplicationFactor,
    Setting(&'static str),
}

#[derive(Debug, Clone)]
enum Test {
    Matches(Re2Pattern),
    DoesNotMatch(Re2Pattern),
    AtLeast(Value),
    AtMost(Value),
    /// For a list, every entry must be one of these.
    OneOf(Vec<Value>),
}

impl Test {
    fn passes(&self, value: &Value) -> bool {
        match (self, value) {
            (Test::Matches(pattern), Value::Text(name)) => pattern.matches(name) == Ok(true),
            (Test::DoesNotMatch(pattern), Value::Text(name)) => pattern.matches(name) == Ok(false),
            (Test::AtLeast(least), _) => compare(value, least).is_some_and(Ordering::is_ge),
            (Test::AtMost(most), _) => compare(value, most).is_some_and(Ordering::is_le),
            // An empty cleanup.policy would keep records forever.
            (Test::OneOf(allowed), Value::List(entries)) => {
                !entries.is_empty()
                    && entries.iter().all(|entry| allowed.contains(&Value::Text(entry.clone())))
            }
            (Test::OneOf(allowed), _) => allowed.contains(value),
            _ => false,
        }
    }
}

fn compare(a: &Value, b: &Value) -> Option<Ordering> {
    match (a, b) {
        (Value::Integer(a), Value::Integer(b)) => Some(a.cmp(b)),
        (Value::Double(a), Value::Double(b)) => a.partial_cmp(b),
        _ => None,
    }
}

/// Returns whether `name` is a policy key, or was meant to be one.
pub(crate) fn is_key(name: &str) -> bool {
    const START: &str = "ottla.policy";
    if node_key(name).is_some() {
        return name.starts_with(START);
    }
    let start = name.match_indices('.').nth(1).map_or(name, |(at, _)| &name[..at]).to_lowercase();
    start.starts_with("ottla.polic") || (start.len().abs_diff(START.len()) <= 2 && edits(&start, START) <= 2)
}

/// Returns whether a negative value of this setting means that there is no limit.
fn can_be_unlimited(setting: &str) -> bool {
    setting.contains("retention.") && setting != "delete.retention.ms"
        || setting.starts_with("remote.copy.lag.")
}

/// The settings of one topic.
#[derive(Clone, Copy)]
struct TopicSettings<'a> {
    defaults: &'a Settings,
    own: &'a Overrides,
}

impl TopicSettings<'_> {
    /// Returns the topic's own value, or else the default. An invalid value is returned as text, which passes no test.
    fn value(self, name: &str) -> Option<Value> {
        let Some(text) = self.own.get(name) else { return default_value(self.defaults, name) };
        Some(Value::parse(name, topic_key(name)?.kind, text).unwrap_or_else(|_| Value::Text(text.clone())))
    }

    /// Returns the value that is in effect, and the setting that supplies it. Some values stand for another setting.
    fn resolved(self, name: &'static str) -> Option<(&'static str, Value)> {
        let value = self.value(name)?;
        match (name, &value) {
            ("local.retention.ms", Value::Integer(-2)) => self.resolved("retention.ms"),
            ("local.retention.bytes", Value::Integer(-2)) => self.resolved("retention.bytes"),
            ("remote.copy.lag.ms", Value::Integer(-1)) => self.resolved("local.retention.ms"),
            ("remote.copy.lag.bytes", Value::Integer(-1)) => self.resolved("local.retention.bytes"),
            ("segment.bytes", _) if self.own.contains_key("internal.segment.bytes") => {
                self.resolved("internal.segment.bytes")
            }
            _ => Some((name, value)),
        }
    }

    /// Returns why a setting fails a test, if it does.
    fn failure(self, name: &'static str, test: &Test) -> Option<String> {
        let written = self.value(name);
        let (source, value) = self.resolved(name)?;
        let is_unlimited = can_be_unlimited(source) && matches!(value, Value::Integer(..0));
        let passes = match test {
            Test::OneOf(_) => {
                test.passes(&value) || (name != "segment.bytes" && written.is_some_and(|it| test.passes(&it)))
            }
            Test::AtLeast(_) if is_unlimited => true,
            Test::AtMost(_) if is_unlimited => false,
            // zlib's default level.
            _ if name == "compression.gzip.level" && value == Value::Integer(-1) => {
                test.passes(&Value::Integer(6))
            }
            _ => test.passes(&value),
        };
        let shown = value.to_java();
        (!passes).then(|| {
            format!(
                "{name} would be {}{}{}{}",
                if shown.is_empty() { "empty" } else { &shown },
                if is_unlimited { " (unlimited)" } else { "" },
                if source == name { String::new() } else { format!(", from {source}") },
                if self.own.contains_key(source) { "" } else { ", which is the default" },
            )
        })
    }
}

impl TopicPolicy {
    /// Returns the policy of a node. It is empty if no key is set.
    #[must_use]
    pub fn of(config: &NodeConfig) -> TopicPolicy {
        // A configuration with an invalid rule does not load.
        TopicPolicy::read(config.settings(), &mut Vec::new())
    }

    /// Reads the rules from validated settings, and adds the invalid ones to `errors`.
    pub(crate) fn read(settings: &Settings, errors: &mut Vec<Problem>) -> TopicPolicy {
        let schemas_topic = settings.text("ottla.schema.registry.topic");
        let mut policy = TopicPolicy { schemas_topic, ..TopicPolicy::default() };
        for (key, setting) in settings.iter().filter(|(key, _)| is_key(key)) {
            let value = java_trim(&setting.value);
            let text = format!("{key}={}", if settings.is_provided(key) { "[hidden]" } else { value });
            match parse(key, value) {
                Ok((_, Test::Matches(pattern))) if key == EXEMPT => policy.exempt = Some(pattern),
                Ok((subject, test)) => policy.rules.push(Rule { key: key.to_owned(), text, subject, test }),
                // The value of an unknown key may be a secret.
                Err(why) => {
                    errors.push(settings.problem(key, format!("{key} is not a valid topic policy: {why}")))
                }
            }
        }
        for (rule, other) in
            policy.rules.iter().flat_map(|rule| policy.rules.iter().map(move |it| (rule, it)))
        {
            if let (Test::AtLeast(least), Test::AtMost(most)) = (&rule.test, &other.test)
                && rule.subject == other.subject
                && compare(least, most) == Some(Ordering::Greater)
            {
                errors.push(
                    settings.problem(&rule.key, format!("{} is greater than {}", rule.text, other.text)),
                );
            }
        }
        policy
    }

    /// Returns the first rule that `failure` finds a fault with.
    fn check(&self, topic: &str, failure: impl Fn(&Rule) -> Option<String>) -> Result<(), Violation> {
        if INTERNAL.contains(&topic)
            || topic.starts_with(crate::topic::mirror::TOPIC_PREFIX)
            || self.schemas_topic.as_deref() == Some(topic)
            || self.exempt.as_ref().is_some_and(|it| it.matches(topic) == Ok(true))
        {
            return Ok(());
        }
        match self.rules.iter().find_map(|rule| Some((rule, failure(rule)?))) {
            Some((rule, fact)) => Err(Violation { topic: topic.to_owned(), rule: rule.text.clone(), fact }),
            None => Ok(()),
        }
    }

    /// Checks a new topic with the overrides `own`. Its other settings have the defaults of `node`, and are checked too.
    ///
    /// # Errors
    /// The first rule that the topic breaks.
    pub fn check_new_topic(
        &self,
        node: &NodeConfig,
        topic: &str,
        partitions: usize,
        replication_factor: usize,
        own: &Overrides,
    ) -> Result<(), Violation> {
        self.check(topic, |rule| {
            let is_wrong = rule.subject == Subject::Name && !rule.test.passes(&Value::Text(topic.to_owned()));
            let verb = if rule.key == NAME { "does not match" } else { "matches" };
            is_wrong.then(|| format!("its name {verb} the pattern"))
        })?;
        self.check_partitions(topic, partitions)?;
        self.check_replication_factor(topic, replication_factor)?;
        let settings = TopicSettings { defaults: node.settings(), own };
        self.check(topic, |rule| match rule.subject {
            Subject::Setting(name) => settings.failure(name, &rule.test),
            _ => None,
        })
    }

    /// Checks the new number of a topic's partitions.
    ///
    /// # Errors
    /// The rule that the number breaks.
    pub fn check_partitions(&self, topic: &str, count: usize) -> Result<(), Violation> {
        self.check_count(topic, Subject::Partitions, "the number of partitions", count)
    }

    /// Checks the new replication factor of a partition.
    ///
    /// # Errors
    /// The rule that the factor breaks.
    pub fn check_replication_factor(&self, topic: &str, count: usize) -> Result<(), Violation> {
        self.check_count(topic, Subject::ReplicationFactor, "the replication factor", count)
    }

    fn check_count(&self, topic: &str, subject: Subject, what: &str, count: usize) -> Result<(), Violation> {
        let value = Value::Integer(i64::try_from(count).unwrap_or(i64::MAX));
        self.check(topic, |rule| {
            (rule.subject == subject && !rule.test.passes(&value)).then(|| format!("{what} would be {count}"))
        })
    }

    /// Checks the change of a topic's overrides from `old` to `new`. A deleted override is checked with the default of
    /// `node`. Settings whose values stay the same are not checked, so a topic that is older than a rule can still be changed.
    ///
    /// # Errors
    /// The first rule that the change breaks.
    pub fn check_settings(
        &self,
        node: &NodeConfig,
        topic: &str,
        old: &Overrides,
        new: &Overrides,
    ) -> Result<(), Violation> {
        let [old, new] = [old, new].map(|own| TopicSettings { defaults: node.settings(), own });
        self.check(topic, |rule| match rule.subject {
            Subject::Setting(name) if old.resolved(name) != new.resolved(name) => {
                new.failure(name, &rule.test)
            }
            _ => None,
        })
    }
}

/// Parses one rule. The error does not quote the value.
fn parse(key: &str, value: &str) -> Result<(Subject, Test), String> {
    let pattern =
        || Re2Pattern::for_topics(value).map_err(|error| format!("invalid regular expression: {error}"));
    let count = |subject, [least, _]: [&str; 2]| -> Result<(Subject, Test), String> {
        let count = Value::parse(key, Kind::Int, value).map_err(|_| "it must be an integer")?;
        Ok((subject, if key == least { Test::AtLeast(count) } else { Test::AtMost(count) }))
    };
    match key {
        NAME | EXEMPT => return Ok((Subject::Name, Test::Matches(pattern()?))),
        FORBIDDEN_NAME => return Ok((Subject::Name, Test::DoesNotMatch(pattern()?))),
        _ if PARTITIONS.contains(&key) => return count(Subject::Partitions, PARTITIONS),
        _ if REPLICAS.contains(&key) => return count(Subject::ReplicationFactor, REPLICAS),
        _ => {}
    }
    let parts = key.strip_prefix(CONFIG).and_then(|rest| rest.rsplit_once('.'));
    let Some((name, kind @ ("min" | "max" | "allowed"))) = parts else {
        return Err(match suggest_node_key(key) {
            Some(meant) => format!("unknown key; did you mean {meant}?"),
            None => format!(
                "unknown key; the keys are {NAME}, {FORBIDDEN_NAME}, {EXEMPT}, {}, {}, and {CONFIG}SETTING with .min, .max or .allowed",
                PARTITIONS.join(", "),
                REPLICAS.join(", ")
            ),
        });
    };
    let Some(setting) = topic_key(name) else {
        let meant = suggest_topic_key(name).map(|meant| format!("; did you mean {meant}?"));
        return Err(format!("{name} is not a topic setting{}", meant.unwrap_or_default()));
    };
    if setting.is_sensitive() {
        return Err(format!("{name} is a secret, which a violation of the rule would reveal"));
    }
    let test = match kind {
        "allowed" => Test::OneOf(allowed_values(setting, value)?),
        "min" => Test::AtLeast(bound(setting, value)?),
        _ => Test::AtMost(bound(setting, value)?),
    };
    Ok((Subject::Setting(setting.name), test))
}

fn allowed_values(setting: &Key, list: &str) -> Result<Vec<Value>, String> {
    let one = |text: &String| match setting.parse(text) {
        _ if text.is_empty() => None,
        Ok(Value::List(_)) => Some(Value::Text(text.clone())),
        parsed => parsed.ok(),
    };
    let values: Option<Vec<Value>> = split_list(list).iter().map(one).collect();
    values
        .filter(|values| !values.is_empty())
        .ok_or_else(|| format!("it must list values of {}, which is {}", setting.name, setting.allowed()))
}

fn bound(setting: &Key, text: &str) -> Result<Value, String> {
    let name = setting.name;
    if !matches!(setting.kind, Kind::Int | Kind::Short | Kind::Long | Kind::Double) {
        return Err(format!("{name} is not a number; use {CONFIG}{name}.allowed"));
    }
    match setting.parse(text) {
        Ok(Value::Integer(..0)) if can_be_unlimited(name) => Err(format!(
            "a bound cannot be negative; remove the key for no bound, or require no limit with {CONFIG}{name}.allowed=-1"
        )),
        Ok(value) if compare(&value, &value).is_some() => Ok(value),
        _ => Err(format!("it must be {}", setting.allowed())),
    }
}

/// Warns about a policy that this node does not enforce, and about defaults that break it.
pub(crate) fn warnings(config: &NodeConfig) -> Vec<Problem> {
    let (policy, settings) = (TopicPolicy::of(config), config.settings());
    if !config.roles.controller {
        let message = "the ottla.policy.* keys have no effect on a broker: set them on every controller";
        return policy.rules.first().map(|rule| settings.problem(&rule.key, message)).into_iter().collect();
    }
    let own = Overrides::new();
    let defaults = TopicSettings { defaults: settings, own: &own };
    let warning = |rule: &Rule| {
        let count = |key: &str| {
            let count = settings.long(key);
            (!rule.test.passes(&Value::Integer(count))).then(|| format!("{key} is {count}"))
        };
        let fact = match rule.subject {
            Subject::Name => None,
            Subject::Partitions => count("num.partitions"),
            Subject::ReplicationFactor => count("default.replication.factor"),
            Subject::Setting(name) => defaults.failure(name, &rule.test),
        }?;
        let message = format!(
            "{} rejects every topic that is created with the defaults, also automatically: {fact}",
            rule.text
        );
        Some(settings.problem(&rule.key, message))
    };
    policy.rules.iter().filter_map(warning).collect()
}
