//! Compares the files with the cluster, and lists the steps between them. No I/O.

use std::collections::BTreeSet;
use std::fmt::Display;

use ottla_admin::access::Acl;
use ottla_admin::registry::SchemaSource;
use ottla_admin::scram::Hash;
use ottla_admin::{NewTopic, acl};
use ottla_config::keys::topic_key;
use ottla_config::value::Value;
use ottla_schemas::Compatibility;
use uuid::Uuid;

use super::desired::{self, Desired, Errors, Place, QuotaEntity, is_within, owner_of, password_variable};
use super::observe::{self, Observed, RETENTION_KEYS, is_transient};

pub(super) enum Action {
    /// With the number of its partitions, as far as that is known.
    CreateTopic(String, NewTopic, usize),
    AddPartitions(String, i32),
    SetReplicas(String, usize),
    SetConfig(String, String, Option<String>),
    DeleteTopic(String, Uuid),
    SetUser(String, Hash, String),
    DeleteUser(String, Hash),
    AddAcl(Acl),
    DeleteAcl(Acl),
    SetQuota(QuotaEntity, String, Option<f64>),
    SetCompatibility(String, Compatibility),
    Register(String, SchemaSource),
    DeleteSubject(String),
}

/// An option without which a step is not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Permission {
    Prune,
    Lower,
}

pub(super) struct Step {
    pub(super) action: Action,
    pub(super) text: String,
    /// `None` for something that no file lists.
    pub(super) place: Option<Place>,
    is_new: bool,
    is_lowering: bool,
}

impl Step {
    pub(super) fn new(action: Action, text: String, place: Option<&Place>) -> Step {
        Step { action, text, place: place.cloned(), is_new: false, is_lowering: false }
    }

    pub(super) fn adding(action: Action, text: String, place: &Place) -> Step {
        Step { is_new: true, ..Step::new(action, text, Some(place)) }
    }

    pub(super) fn needs(&self, permission: Permission) -> bool {
        match permission {
            Permission::Lower => self.is_lowering,
            Permission::Prune => matches!(
                self.action,
                Action::DeleteTopic(..)
                    | Action::DeleteUser(..)
                    | Action::DeleteAcl(_)
                    | Action::DeleteSubject(_)
                    | Action::SetConfig(.., None)
                    | Action::SetQuota(.., None)
            ),
        }
    }

    pub(super) fn verb(&self) -> &'static str {
        match self.sign() {
            '+' => "create",
            '-' => "delete",
            _ => "update",
        }
    }

    pub(super) fn sign(&self) -> char {
        match (self.needs(Permission::Prune), self.is_new) {
            (true, _) => '-',
            (false, true) => '+',
            (false, false) => '~',
        }
    }

    pub(super) fn failure(&self, why: &dyn Display) -> String {
        let place = self.place.as_ref().map(|place| format!("{place}: ")).unwrap_or_default();
        format!("{place}cannot {} {}: {why}", self.verb(), self.text)
    }
}

/// Returns the steps for everything but schemas.
pub(super) fn steps(desired: &Desired, observed: &Observed, errors: &mut Errors) -> Vec<Step> {
    let mut steps = Vec::new();
    for (name, topic) in &desired.topics {
        check_configs(topic, errors);
        match observed.topics.get(name) {
            None => steps.push(create_topic(name, topic)),
            Some(current) => {
                steps.extend(resize_topic(name, topic, current, observed, errors));
                steps.extend(configure_topic(name, topic, current));
            }
        }
    }
    let is_extra =
        |name: &String| !desired.topics.contains_key(name) && !desired.owned.excluded.contains(name);
    for (name, topic) in observed.topics.iter().filter(|(name, _)| is_extra(name)) {
        steps.push(Step::new(
            Action::DeleteTopic(name.clone(), topic.metadata.topic_id),
            format!("topic {name}"),
            None,
        ));
    }
    steps.extend(users(desired, observed, errors));
    steps.extend(acls(desired, observed, errors));
    steps.extend(quotas(desired, observed));
    steps
}

/// Finds the line of an invalid value. A key that is unknown here may be a newer broker's, so the cluster decides on it.
fn check_configs(topic: &desired::Topic, errors: &mut Errors) {
    for (key, (value, place)) in &topic.configs {
        match topic_key(key) {
            _ if is_transient(key) => errors
                .add(place, format_args!("{key} is set by tools while they work, and cannot be in a file")),
            Some(known) if known.parse(value).is_err() => {
                errors.add(place, format_args!("{key} must be {}, not '{value}'", known.allowed()))
            }
            _ => {}
        }
    }
}

fn create_topic(name: &str, topic: &desired::Topic) -> Step {
    let configs: Vec<_> =
        topic.configs.iter().map(|(key, (value, _))| (key.clone(), value.clone())).collect();
    let sizes =
        [("partitions", topic.partitions), ("replicationFactor", topic.replication_factor.map(i32::from))];
    let sizes = sizes.into_iter().filter_map(|(key, count)| Some(format!(" {key}={}", count?)));
    let details: String = sizes.chain(configs.iter().map(|(key, value)| format!(" {key}={value}"))).collect();
    let new = NewTopic::new(name, topic.partitions, topic.replication_factor).configs(configs);
    // The default number of partitions is rarely higher.
    let action =
        Action::CreateTopic(name.to_owned(), new, topic.partitions.map_or(50, |count| count as usize));
    Step::adding(action, format!("topic {name}{details}"), &topic.place)
}

fn resize_topic(
    name: &str,
    topic: &desired::Topic,
    current: &observe::Topic,
    observed: &Observed,
    errors: &mut Errors,
) -> Vec<Step> {
    let (mut steps, place, partitions) = (Vec::new(), &topic.place, current.metadata.partitions.len());
    match topic.partitions {
        Some(count) if (count as usize) < partitions => {
            errors.add(
                place,
                format_args!("the topic {name} has {partitions} partitions, and Kafka cannot remove any"),
            );
        }
        Some(count) if count as usize > partitions => {
            let text = format!("topic {name} partitions: {partitions} -> {count}");
            steps.push(Step::new(Action::AddPartitions(name.to_owned(), count), text, Some(place)));
        }
        _ => {}
    }
    let Some(wanted) = topic.replication_factor.map(|count| count as usize) else { return steps };
    if let Some(factor) = observed.replication_factors(name, current).filter(|factor| *factor != wanted).max()
    {
        if wanted > observed.brokers.len() {
            errors.add(
                place,
                format_args!(
                    "{wanted} replicas of {name} need as many brokers, but {} are running",
                    observed.brokers.len()
                ),
            );
        }
        let text = format!("topic {name} replicationFactor: {factor} -> {wanted}");
        steps.push(Step {
            is_lowering: wanted < factor,
            ..Step::new(Action::SetReplicas(name.to_owned(), wanted), text, Some(place))
        });
    }
    steps
}

fn configure_topic(name: &str, topic: &desired::Topic, current: &observe::Topic) -> Vec<Step> {
    let mut steps = Vec::new();
    for key in topic.configs.keys().chain(current.configs.keys()).collect::<BTreeSet<_>>() {
        let (old, new, default) =
            (current.configs.get(key), topic.configs.get(key), current.defaults.get(key));
        let text = match (old, new) {
            (Some(old), Some((new, _)))
                if old == new || parsed(key, old).is_some_and(|old| Some(old) == parsed(key, new)) =>
            {
                continue;
            }
            (Some(old), None) => format!("topic {name} {key}={old}"),
            (old, Some((new, _))) => {
                let old = old.cloned().or(default.map(|value| format!("{value} (default)")));
                format!("topic {name} {key}: {} -> {new}", old.as_deref().unwrap_or("default"))
            }
            (None, None) => continue,
        };
        let (value, place) = (new.map(|(value, _)| value), new.map_or(&topic.place, |(_, place)| place));
        let step =
            Step::new(Action::SetConfig(name.to_owned(), key.clone(), value.cloned()), text, Some(place));
        steps.push(Step { is_lowering: lowers(key, old.or(default), value.or(default)), ..step });
    }
    steps
}

/// Returns a value in a form that does not depend on its spelling.
fn parsed(key: &str, text: &str) -> Option<Value> {
    let mut value = topic_key(key)?.parse(text).ok()?;
    if let Value::List(entries) = &mut value {
        entries.sort_unstable();
    }
    Some(value)
}

/// Returns whether a change can delete records that are kept now. An unknown value can.
fn lowers(key: &str, old: Option<&String>, new: Option<&String>) -> bool {
    match [old, new].map(|text| parsed(key, text?)) {
        _ if !RETENTION_KEYS.contains(&key) => false,
        // A negative retention is unlimited.
        [Some(Value::Integer(old)), Some(Value::Integer(new))] => new >= 0 && (old < 0 || new < old),
        [Some(Value::List(old)), Some(Value::List(new))] => new.iter().any(|policy| !old.contains(policy)),
        _ if key == "remote.storage.enable" => old.is_some_and(|it| it.eq_ignore_ascii_case("true")),
        _ => true,
    }
}

fn users(desired: &Desired, observed: &Observed, errors: &mut Errors) -> Vec<Step> {
    let mut steps = Vec::new();
    for (name, user) in &desired.users {
        let existing = observed.users.get(name).map_or(&[][..], Vec::as_slice);
        // Every credential follows the password. One that is left out would keep the old one valid.
        let is_wanted = |hash: &Hash| {
            existing.contains(hash)
                || user.mechanisms.contains(hash)
                || *hash == Hash::Sha512 && existing.is_empty() && user.mechanisms.is_empty()
        };
        for hash in [Hash::Sha512, Hash::Sha256].into_iter().filter(is_wanted) {
            let (exists, text) = (existing.contains(&hash), format!("user {name} {}", hash.mechanism()));
            let action = |password: &String| Action::SetUser(name.clone(), hash, password.clone());
            match &user.password {
                Some(password) if !exists => steps.push(Step::adding(action(password), text, &user.place)),
                Some(password) if !observed.same_passwords.contains(&(name.clone(), hash.code())) => {
                    steps.push(Step::new(action(password), text + " password", Some(&user.place)));
                }
                None if !exists => errors.add(
                    &user.place,
                    format_args!(
                        "the new {text} needs a password; set the environment variable {}",
                        password_variable(name)
                    ),
                ),
                _ => {}
            }
        }
    }
    // Deleting the own user would lock its owner out.
    let is_extra = |name: &String| {
        desired.owned.users.cover(name)
            && !desired.users.contains_key(name)
            && !desired.owned.excluded.contains(name)
            && observed.own_user.as_ref() != Some(name)
    };
    for (name, hashes) in observed.users.iter().filter(|(name, _)| is_extra(name)) {
        let step = |hash: &Hash| {
            Step::new(
                Action::DeleteUser(name.clone(), *hash),
                format!("user {name} {}", hash.mechanism()),
                None,
            )
        };
        steps.extend(hashes.iter().map(step));
    }
    steps
}

fn acl_text(it: &Acl) -> String {
    let (resource, entry) = it.binding();
    let lower = |name: &str| name.to_lowercase().replace('_', " ");
    let prefix = if resource.pattern == acl::Pattern::Prefixed { " prefix" } else { "" };
    let host = if entry.host == "*" { String::new() } else { format!(" from {}", entry.host) };
    let (permission, kind) = (lower(entry.permission.name()), lower(resource.resource.name()));
    format!(
        "ACL {permission} {} {} on {kind}{prefix} {}{host}",
        entry.principal,
        entry.operation.pascal(),
        resource.name
    )
}

fn acls(desired: &Desired, observed: &Observed, errors: &mut Errors) -> Vec<Step> {
    let Some(current) = &observed.acls else {
        let why = "the cluster has no authorizer, so it takes no ACLs; set authorizer.class.name, or use ottla dev --secure";
        desired.acls.values().next().inspect(|place| errors.add(place, why));
        return Vec::new();
    };
    let is_owned = |acl: &Acl| {
        let limit = desired.owned.principals.get(&acl.principal);
        desired.owned.acls.cover(owner_of(acl))
            || limit.is_some_and(|prefix| is_within(prefix.as_deref(), owner_of(acl)))
    };
    let missing = desired.acls.iter().filter(|(acl, _)| !current.contains(acl));
    let is_excluded = |acl: &Acl| {
        acl.principal.strip_prefix("User:").is_some_and(|user| desired.owned.excluded.contains(user))
    };
    let extra =
        current.iter().filter(|acl| is_owned(acl) && !desired.acls.contains_key(acl) && !is_excluded(acl));
    let added = missing.map(|(acl, place)| Step::adding(Action::AddAcl(acl.clone()), acl_text(acl), place));
    added.chain(extra.map(|acl| Step::new(Action::DeleteAcl(acl.clone()), acl_text(acl), None))).collect()
}

fn quotas(desired: &Desired, observed: &Observed) -> Vec<Step> {
    let mut steps = Vec::new();
    for (entity, quota) in &desired.quotas {
        for (key, new) in &quota.values {
            let action = Action::SetQuota(entity.clone(), key.clone(), Some(*new));
            match observed.quotas.get(entity).and_then(|values| values.get(key)) {
                None => {
                    steps.push(Step::adding(action, format!("quota of {entity} {key}={new}"), &quota.place))
                }
                Some(old) if old != new => steps.push(Step::new(
                    action,
                    format!("quota of {entity} {key}: {old} -> {new}"),
                    Some(&quota.place),
                )),
                Some(_) => {}
            }
        }
    }
    for (entity, values) in &observed.quotas {
        let listed = desired.quotas.get(entity);
        // A KafkaUser has all the quotas of its user.
        let is_of_object = matches!(&entity.0, [Some(user), None, None]
            if desired.owned.principals.get(&format!("User:{user}")).is_some_and(|it| is_within(it.as_deref(), user)));
        let is_owned = (is_of_object || desired.owned.quotas.cover(entity.owner()))
            && !desired.owned.excluded.contains(entity.owner());
        let is_extra = |key: &String| listed.map_or(is_owned, |it| !it.values.contains_key(key));
        for (key, old) in values.iter().filter(|(key, _)| is_extra(key)) {
            let action = Action::SetQuota(entity.clone(), key.clone(), None);
            steps.push(Step::new(
                action,
                format!("quota of {entity} {key}={old}"),
                listed.map(|it| &it.place),
            ));
        }
    }
    steps
}
