//! Reads Ottla's own format, which `ottla export` writes.

use std::path::PathBuf;

use clap::ValueEnum as _;
use ottla_admin::acl::{Pattern, Permission, Resource, ResourcePattern};
use ottla_admin::registry::{Reference, SchemaSource};
use ottla_admin::scram::Hash;
use ottla_schemas::Format;
use serde::Deserialize;
use serde_saphyr::Spanned;

use super::desired::{
    self, Builder, EVERYTHING, Place, QUOTA_KEYS, QuotaEntity, Rule, is_within, password_variable,
};
use super::input::{Configs, Source};
use crate::native::read_text;
use crate::native::schema::{FileOptions, SchemaType};

type Section<T> = Option<Vec<Spanned<T>>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    prefix: Option<Spanned<String>>,
    topics: Section<Topic>,
    users: Section<User>,
    acls: Section<Acl>,
    quotas: Section<Quota>,
    schemas: Section<Subject>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Topic {
    name: String,
    partitions: Option<i32>,
    #[serde(alias = "replicas")]
    replication_factor: Option<i16>,
    config: Option<Configs>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct User {
    name: String,
    password: Option<Password>,
    mechanisms: Option<Vec<Mechanism>>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "a password is not written in the file: use {env: VARIABLE} or {file: PATH}"
)]
enum Password {
    Env { env: String },
    File { file: PathBuf },
}

#[derive(Deserialize)]
enum Mechanism {
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256,
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Acl {
    user: Option<String>,
    principal: Option<String>,
    topic: Option<String>,
    group: Option<String>,
    transactional_id: Option<String>,
    delegation_token: Option<String>,
    /// The user for whom tokens may be created or described.
    token_owner: Option<String>,
    #[serde(default)]
    cluster: bool,
    pattern: Option<AclPattern>,
    operations: Vec<String>,
    host: Option<String>,
    permission: Option<AclPermission>,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "lowercase")]
pub(super) enum AclPattern {
    Literal,
    #[serde(alias = "prefix")]
    Prefixed,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "lowercase")]
pub(super) enum AclPermission {
    Allow,
    Deny,
}

pub(super) const CLUSTER_NAME: &str = "kafka-cluster";

pub(super) fn pattern(pattern: Option<AclPattern>, resource: Resource) -> Pattern {
    if matches!(pattern, Some(AclPattern::Prefixed)) && resource != Resource::Cluster {
        Pattern::Prefixed
    } else {
        Pattern::Literal
    }
}

pub(super) fn permission(permission: Option<AclPermission>) -> Permission {
    if matches!(permission, Some(AclPermission::Deny)) { Permission::Deny } else { Permission::Allow }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Quota {
    user: Option<String>,
    client_id: Option<String>,
    ip: Option<String>,
    #[serde(alias = "producer_byte_rate")]
    producer_byte_rate: Option<f64>,
    #[serde(alias = "consumer_byte_rate")]
    consumer_byte_rate: Option<f64>,
    #[serde(alias = "request_percentage")]
    request_percentage: Option<f64>,
    #[serde(alias = "controller_mutation_rate")]
    controller_mutation_rate: Option<f64>,
    #[serde(alias = "connection_creation_rate")]
    connection_creation_rate: Option<f64>,
}

impl Quota {
    pub(super) fn at(&self, place: Place) -> desired::Quota {
        let values = [
            self.producer_byte_rate,
            self.consumer_byte_rate,
            self.request_percentage,
            self.controller_mutation_rate,
            self.connection_creation_rate,
        ];
        let values =
            QUOTA_KEYS.iter().zip(values).filter_map(|((_, key), value)| Some(((*key).to_owned(), value?)));
        desired::Quota { place, values: values.collect() }
    }
}

/// A subject, with either one version or a list of them.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Subject {
    subject: String,
    compatibility: Option<String>,
    versions: Section<Version>,
    file: Option<PathBuf>,
    schema: Option<String>,
    r#type: Option<String>,
    references: Option<Vec<Import>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Version {
    file: Option<PathBuf>,
    schema: Option<String>,
    r#type: Option<String>,
    references: Option<Vec<Import>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Import {
    name: String,
    subject: String,
    version: Option<i32>,
}

pub(super) fn read(source: &Source<'_>, builder: &mut Builder) -> Result<(), String> {
    for Document { prefix, topics, users, acls, quotas, schemas } in source.parse()? {
        if let Some(prefix) = &prefix {
            let (place, prefix) = (source.place(prefix), &*prefix.value);
            if prefix.is_empty() || prefix.contains('*') && prefix != EVERYTHING {
                return Err(format!(
                    "{place}: a prefix is the start of names, without wildcards, or \"*\" for all names"
                ));
            } else if !is_within(source.limit, prefix) {
                return Err(format!("{place}: the prefix {prefix} is outside that of --prefix"));
            }
        }
        let own = prefix.map(|it| it.value);
        builder.prefix = own.clone().or(source.limit.map(str::to_owned));
        let owned = &mut builder.desired.owned;
        for (is_listed, prefixes) in [
            (topics.is_some(), &mut owned.topics),
            (users.is_some(), &mut owned.users),
            (acls.is_some(), &mut owned.acls),
            (quotas.is_some(), &mut owned.quotas),
            (schemas.is_some(), &mut owned.subjects),
        ] {
            prefixes.0.extend(own.clone().filter(|_| is_listed));
        }
        each(source, builder, topics, add_topic);
        each(source, builder, users, add_user);
        each(source, builder, acls, add_acls);
        each(source, builder, quotas, |_, builder, place, it| {
            builder
                .add_quota(QuotaEntity([it.user.clone(), it.client_id.clone(), it.ip.clone()]), it.at(place));
            Ok(())
        });
        each(source, builder, schemas, add_subject);
    }
    Ok(())
}

type Add<T> = fn(&Source<'_>, &mut Builder, Place, T) -> Result<(), String>;

fn each<T>(source: &Source<'_>, builder: &mut Builder, section: Section<T>, add: Add<T>) {
    for entry in section.into_iter().flatten() {
        let place = source.place(&entry);
        if let Err(why) = add(source, builder, place.clone(), entry.value) {
            builder.errors.add(&place, why);
        }
    }
}

fn add_topic(source: &Source<'_>, builder: &mut Builder, place: Place, topic: Topic) -> Result<(), String> {
    let Topic { name, partitions, replication_factor, config } = topic;
    builder.add_topic(
        name,
        desired::Topic { place, partitions, replication_factor, configs: source.configs(config) },
    );
    Ok(())
}

fn add_user(source: &Source<'_>, builder: &mut Builder, place: Place, user: User) -> Result<(), String> {
    let password = match user.password {
        None => (source.environment)(&password_variable(&user.name)),
        Some(Password::Env { env }) => Some(
            (source.environment)(&env).ok_or_else(|| format!("the environment variable {env} is not set"))?,
        ),
        Some(Password::File { file }) => {
            Some(read_text(&source.dir.join(file))?.trim_end_matches(['\r', '\n']).to_owned())
        }
    };
    let hash = |mechanism| if matches!(mechanism, Mechanism::Sha256) { Hash::Sha256 } else { Hash::Sha512 };
    let mechanisms = user.mechanisms.into_iter().flatten().map(hash).collect();
    builder.add_user(user.name, desired::User { place, mechanisms, password });
    Ok(())
}

fn add_acls(_: &Source<'_>, builder: &mut Builder, place: Place, acl: Acl) -> Result<(), String> {
    let principal = match (acl.user, acl.principal) {
        (Some(user), None) => format!("User:{user}"),
        (None, Some(principal)) => principal,
        _ => return Err("an ACL needs either a user or a principal".to_owned()),
    };
    let resources = [
        (Resource::Topic, acl.topic),
        (Resource::Group, acl.group),
        (Resource::TransactionalId, acl.transactional_id),
        (Resource::DelegationToken, acl.delegation_token),
        (Resource::User, acl.token_owner),
        (Resource::Cluster, acl.cluster.then(|| CLUSTER_NAME.to_owned())),
    ];
    if resources.iter().all(|(_, name)| name.is_none()) {
        return Err("an ACL needs a topic, a group, a transactionalId or cluster: true".to_owned());
    }
    for (resource, name) in resources.into_iter().filter_map(|(resource, name)| Some((resource, name?))) {
        let rule = Rule {
            principal: principal.clone(),
            resource: ResourcePattern { resource, name, pattern: pattern(acl.pattern, resource) },
            operations: &acl.operations,
            host: acl.host.as_deref(),
            permission: permission(acl.permission),
        };
        builder.add_acls(&place, rule);
    }
    Ok(())
}

fn add_subject(
    source: &Source<'_>,
    builder: &mut Builder,
    place: Place,
    subject: Subject,
) -> Result<(), String> {
    let Subject { subject: name, compatibility, versions, file, schema, r#type, references } = subject;
    let is_single = file.is_some() || schema.is_some() || r#type.is_some() || references.is_some();
    let versions = match versions {
        Some(versions) if !is_single && !versions.is_empty() => {
            versions.into_iter().map(|it| (source.place(&it), it.value)).collect()
        }
        Some(_) => {
            return Err("a subject has either one schema, or a list of versions that is not empty".to_owned());
        }
        None => vec![(place.clone(), Version { file, schema, r#type, references })],
    };
    let compatibility =
        compatibility.map(|level| level.parse()).transpose().map_err(|why| format!("{why}"))?;
    let mut subject = desired::Subject { place, compatibility, versions: Vec::new() };
    for (place, version) in versions {
        match schema_of(source, version) {
            Ok(schema) => subject.versions.push((schema, place)),
            Err(why) => builder.errors.add(&place, why),
        }
    }
    builder.add_subject(name, subject);
    Ok(())
}

fn schema_of(source: &Source<'_>, version: Version) -> Result<SchemaSource, String> {
    let format = version.r#type.map(|name| SchemaType::from_str(&name, true)).transpose();
    let format = format.map_err(|_| "the type of a schema is avro, protobuf or json")?;
    let references = version
        .references
        .into_iter()
        .flatten()
        .map(|it| Reference::new(it.name, it.subject, it.version.unwrap_or(-1)))
        .collect();
    match (version.file, version.schema) {
        (Some(file), None) => FileOptions { format, references }
            .read(&source.dir.join(file))
            .map_err(|why| why.replace("add --type", "add type:")),
        (None, Some(text)) => {
            let format = match format {
                None | Some(SchemaType::Avro) => Format::Avro,
                Some(SchemaType::Protobuf) => Format::Protobuf,
                Some(SchemaType::Json) => Format::Json,
            };
            Ok(SchemaSource::new(format, text, references))
        }
        _ => Err("a schema needs either a file, or its text in schema".to_owned()),
    }
}
