//! What the files of one run describe, whatever their format. No I/O.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::rc::Rc;

use ottla_admin::access::Acl;
use ottla_admin::acl::{self, Operation, Pattern, Permission, Resource, ResourcePattern};
use ottla_admin::quota::{Entity, EntityType};
use ottla_admin::registry::SchemaSource;
use ottla_admin::scram::Hash;
use ottla_schemas::Compatibility;

/// The prefix that covers every name.
pub(super) const EVERYTHING: &str = "*";
/// The name of the quota that applies to all who have none of their own.
pub(super) const DEFAULT: &str = "<default>";
const MAX_SHOWN_ERRORS: usize = 30;

/// A line of a file.
#[derive(Debug, Clone)]
pub(super) struct Place(pub(super) Rc<str>, pub(super) u64);

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.0, self.1)
    }
}

/// All that is wrong, so that one run shows it.
#[derive(Debug, Default)]
pub(super) struct Errors(pub(super) Vec<String>);

impl Errors {
    pub(super) fn add(&mut self, place: &Place, why: impl fmt::Display) {
        self.0.push(format!("{place}: {why}"));
    }

    pub(super) fn into_result(self) -> Result<(), Errors> {
        if self.0.is_empty() { Ok(()) } else { Err(self) }
    }
}

impl<T: Into<String>> From<T> for Errors {
    fn from(error: T) -> Errors {
        Errors(vec![error.into()])
    }
}

impl fmt::Display for Errors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.0.len().min(MAX_SHOWN_ERRORS);
        f.write_str(&self.0[..shown].join("\n"))?;
        if self.0.len() > shown { write!(f, "\nand {} more", self.0.len() - shown) } else { Ok(()) }
    }
}

pub(super) struct Topic {
    pub(super) place: Place,
    /// `None` is the cluster's default for a new topic, and leaves an existing one as it is.
    pub(super) partitions: Option<i32>,
    pub(super) replication_factor: Option<i16>,
    pub(super) configs: BTreeMap<String, (String, Place)>,
}

pub(super) struct User {
    pub(super) place: Place,
    pub(super) mechanisms: Vec<Hash>,
    /// `None` keeps the password of an existing user.
    pub(super) password: Option<String>,
}

/// Whom a quota applies to: a user, a client ID and an IP address, each of which may be [`DEFAULT`].
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QuotaEntity(pub(super) [Option<String>; 3]);

impl QuotaEntity {
    const TYPES: [EntityType; 3] = [EntityType::User, EntityType::ClientId, EntityType::Ip];

    pub(super) fn of(entity: &Entity) -> QuotaEntity {
        let name = |kind| {
            Some(entity.iter().find(|(it, _)| *it == kind)?.1.clone().unwrap_or_else(|| DEFAULT.to_owned()))
        };
        QuotaEntity(QuotaEntity::TYPES.map(name))
    }

    pub(super) fn parts(&self) -> Entity {
        let parts = QuotaEntity::TYPES.into_iter().zip(&self.0);
        parts
            .filter_map(|(kind, name)| {
                name.as_ref().map(|name| (kind, (name != DEFAULT).then(|| name.clone())))
            })
            .collect()
    }

    /// Returns the name that decides which prefix it belongs to.
    pub(super) fn owner(&self) -> &str {
        self.0[0].as_deref().or(self.0[1].as_deref()).unwrap_or_default()
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = QuotaEntity::TYPES
            .iter()
            .zip(&self.0)
            .filter_map(|(kind, name)| Some(format!("{} {}", kind.name(), name.as_ref()?)));
        f.write_str(&parts.collect::<Vec<_>>().join(", "))
    }
}

/// The names of quotas in the files and in Kafka.
pub(super) const QUOTA_KEYS: [(&str, &str); 5] = [
    ("producerByteRate", "producer_byte_rate"),
    ("consumerByteRate", "consumer_byte_rate"),
    ("requestPercentage", "request_percentage"),
    ("controllerMutationRate", "controller_mutation_rate"),
    ("connectionCreationRate", "connection_creation_rate"),
];

pub(super) struct Quota {
    pub(super) place: Place,
    pub(super) values: BTreeMap<String, f64>,
}

pub(super) struct Subject {
    pub(super) place: Place,
    pub(super) compatibility: Option<Compatibility>,
    /// The oldest first.
    pub(super) versions: Vec<(SchemaSource, Place)>,
}

/// The prefixes within which the files list everything of one kind.
#[derive(Debug, Default)]
pub(super) struct Prefixes(pub(super) BTreeSet<String>);

impl Prefixes {
    pub(super) fn cover(&self, name: &str) -> bool {
        self.0.iter().any(|prefix| is_within(Some(prefix), name))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

pub(super) fn is_within(prefix: Option<&str>, name: &str) -> bool {
    prefix.is_none_or(|prefix| prefix == EVERYTHING || name.starts_with(prefix))
}

/// Returns the name that decides which prefix an ACL belongs to. Only [`EVERYTHING`] covers the cluster.
pub(super) fn owner_of(acl: &Acl) -> &str {
    let is_named = matches!(acl.resource(), Resource::Topic | Resource::Group | Resource::TransactionalId);
    if is_named { &acl.resource_name } else { "" }
}

/// What the files manage besides what they name. A file without a prefix, or without a section, adds nothing.
#[derive(Debug, Default)]
pub(super) struct Owned {
    pub(super) topics: Prefixes,
    pub(super) users: Prefixes,
    pub(super) acls: Prefixes,
    pub(super) quotas: Prefixes,
    pub(super) subjects: Prefixes,
    /// The principals whose ACLs are all listed, as in a KafkaUser, each with the prefix to which that is limited.
    pub(super) principals: BTreeMap<String, Option<String>>,
    /// The topics and users that a file lists as managed by something else.
    pub(super) excluded: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Desired {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) users: BTreeMap<String, User>,
    pub(super) acls: BTreeMap<Acl, Place>,
    pub(super) quotas: BTreeMap<QuotaEntity, Quota>,
    pub(super) subjects: BTreeMap<String, Subject>,
    pub(super) owned: Owned,
    pub(super) notes: Vec<String>,
}

/// The ACLs of one principal on one resource.
pub(super) struct Rule<'a> {
    pub(super) principal: String,
    pub(super) resource: ResourcePattern,
    pub(super) operations: &'a [String],
    pub(super) host: Option<&'a str>,
    pub(super) permission: Permission,
}

/// Checks the entries of files, and collects them.
#[derive(Default)]
pub(super) struct Builder {
    pub(super) desired: Desired,
    pub(super) errors: Errors,
    /// The prefix of the document that is being read.
    pub(super) prefix: Option<String>,
    /// The cluster that the Strimzi objects so far are labelled with.
    pub(super) strimzi_cluster: Option<String>,
}

fn insert<K: Ord, V>(
    all: &mut BTreeMap<K, V>,
    key: K,
    value: V,
    place_of: fn(&V) -> &Place,
    errors: &mut Errors,
) {
    match all.entry(key) {
        Entry::Vacant(entry) => _ = entry.insert(value),
        Entry::Occupied(entry) => {
            errors.add(place_of(&value), format_args!("this is already defined at {}", place_of(entry.get())))
        }
    }
}

impl Builder {
    fn check_name(&mut self, place: &Place, kind: &str, name: &str) {
        if name.is_empty() || name.trim() != name {
            self.errors.add(
                place,
                format_args!("the name of the {kind} '{name}' is empty, or has a space at one end"),
            );
        }
        self.check_prefix(place, format_args!("the {kind} {name}"), name);
    }

    fn check_prefix(&mut self, place: &Place, what: fmt::Arguments<'_>, owner: &str) {
        if let Some(prefix) = self.prefix.as_deref().filter(|prefix| !is_within(Some(prefix), owner)) {
            self.errors.add(place, format_args!("{what} is outside the prefix {prefix}"));
        }
    }

    pub(super) fn add_topic(&mut self, name: String, topic: Topic) {
        self.check_name(&topic.place, "topic", &name);
        if topic.partitions.is_some_and(|count| count < 1)
            || topic.replication_factor.is_some_and(|count| count < 1)
        {
            self.errors.add(
                &topic.place,
                "the partitions and the replication factor must be at least 1; omit them for the defaults",
            );
        }
        insert(&mut self.desired.topics, name, topic, |it| &it.place, &mut self.errors);
    }

    pub(super) fn add_user(&mut self, name: String, user: User) {
        self.check_name(&user.place, "user", &name);
        if name.starts_with("User:") {
            self.errors.add(&user.place, "write the user's name without User:");
        }
        if user.password.as_deref() == Some("") {
            self.errors.add(&user.place, format_args!("the password of {name} is empty"));
        }
        insert(&mut self.desired.users, name, user, |it| &it.place, &mut self.errors);
    }

    pub(super) fn add_acls(&mut self, place: &Place, rule: Rule<'_>) {
        let Rule { principal, resource, operations, host, permission } = rule;
        let (valid, host) = (Operation::of_resource(resource.resource), host.unwrap_or("*"));
        let why = match () {
            () if operations.is_empty() => Some("the ACL has no operations"),
            () if resource.name.is_empty() => Some("the ACL's resource has no name"),
            () if principal.split_once(':').is_none_or(|(kind, name)| {
                kind.is_empty() || name.is_empty() || name.starts_with("User:")
            }) =>
            {
                Some("write user: NAME, or principal: User:NAME")
            }
            () if host != "*"
                && host.split('/').next().is_some_and(|ip| ip.parse::<std::net::IpAddr>().is_err()) =>
            {
                Some("the host of an ACL is an IP address, or *")
            }
            () if resource.name.ends_with('*')
                && (resource.name != "*" || resource.pattern == Pattern::Prefixed) =>
            {
                Some(
                    "Kafka has no wildcards in names: write the prefix without *, and add pattern: prefixed. Only a literal \"*\" means all",
                )
            }
            () => None,
        };
        why.inspect(|why| self.errors.add(place, why));
        for (at, name) in operations.iter().enumerate() {
            let operation = Operation::named(&name.replace('_', ""));
            if !valid.contains(&operation) {
                let names: Vec<String> = valid.iter().map(|it| it.pascal()).collect();
                self.errors.add(
                    place,
                    format_args!("{name} is no operation on this resource; use {}", names.join(", ")),
                );
            }
            let acl = Acl::new(
                &resource,
                acl::Entry { principal: principal.clone(), host: host.to_owned(), operation, permission },
            );
            if at == 0 {
                self.check_prefix(place, format_args!("the ACL on {}", resource.name), owner_of(&acl));
            }
            self.desired.acls.entry(acl).or_insert_with(|| place.clone());
        }
    }

    pub(super) fn add_quota(&mut self, entity: QuotaEntity, quota: Quota) {
        if entity == QuotaEntity::default() {
            return self.errors.add(&quota.place, "a quota needs a user, a clientId or an ip");
        }
        self.check_prefix(&quota.place, format_args!("the quota of {entity}"), entity.owner());
        insert(&mut self.desired.quotas, entity, quota, |it| &it.place, &mut self.errors);
    }

    pub(super) fn add_subject(&mut self, name: String, subject: Subject) {
        self.check_name(&subject.place, "subject", &name);
        insert(&mut self.desired.subjects, name, subject, |it| &it.place, &mut self.errors);
    }
}

/// Returns the environment variable that has a user's password if the file names no source.
pub(super) fn password_variable(user: &str) -> String {
    format!("OTTLA_PASSWORD_{}", user.replace(|c: char| !c.is_ascii_alphanumeric(), "_").to_uppercase())
}
