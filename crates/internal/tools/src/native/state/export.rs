//! `ottla export`: writes a cluster's state in the format that `ottla apply` reads.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use clap::Parser;
use ottla_admin::Admin;
use ottla_admin::access::Acl;
use ottla_admin::acl::{Operation, Pattern, Permission, Resource};
use ottla_admin::registry::{RegistryClient, SubjectConfig, subject_path};
use ottla_client::Cluster;
use serde_json::{Map, Value, json};

use super::desired::{EVERYTHING, QUOTA_KEYS, is_within, owner_of};
use super::observe::Observed;
use super::schemas::is_of_streams;
use crate::native::schema::RegistryOption;
use crate::native::{block_on, end, join};

/// Write a cluster's topics, users, ACLs, quotas and schemas as YAML for ottla apply. It has no passwords, and no internal topics.
#[derive(Debug, Parser)]
#[command(
    after_help = "Examples:\n  ottla export > cluster.yaml\n  ottla export --prefix shop. --only topics,schemas > shop.yaml"
)]
pub(in crate::native) struct Arguments {
    /// Only what belongs to this prefix: the names that start with it, and the ACLs on them.
    #[arg(long, default_value = EVERYTHING, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    prefix: String,
    /// Only these sections.
    #[arg(long, value_delimiter = ',', value_enum)]
    only: Vec<Section>,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092")]
    bootstrap: String,
    #[command(flatten)]
    registry: RegistryOption,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Section {
    Topics,
    Users,
    Acls,
    Quotas,
    Schemas,
}

pub(in crate::native) fn export(arguments: Arguments) -> ExitCode {
    block_on(async { end(run(&arguments).await.map_err(|why| format!("{why}\nnothing was exported"))) })
}

async fn run(arguments: &Arguments) -> Result<ExitCode, String> {
    let (cluster, mut observed) = (join(&arguments.bootstrap).await?, Observed::default());
    let has = |section| arguments.only.is_empty() || arguments.only.contains(&section);
    let covers = |name: &str| is_within(Some(&arguments.prefix), name);
    let or_omit =
        |why: String| format!("{why}\n    next: get that permission, or name other sections with --only");
    // A prefix lets --prune delete whatever the file does not list.
    let mut file = json!({"prefix": arguments.prefix});
    if !sees_all(&cluster, &arguments.prefix).await? {
        eprintln!(
            "note: this user may not see every topic, so the file has no prefix, and manages only what it lists"
        );
        file = json!({});
    }
    if has(Section::Topics) {
        observed.read_topics(&cluster, |_| false, covers).await?;
        file["topics"] = topics(&observed);
    }
    if has(Section::Users) {
        observed.read_users(&cluster).await.map_err(or_omit)?;
        let users = observed.users.iter().filter(|(name, _)| covers(name));
        let names = |hashes: &Vec<ottla_admin::scram::Hash>| {
            hashes.iter().map(|it| it.mechanism()).collect::<BTreeSet<_>>()
        };
        file["users"] =
            users.map(|(name, hashes)| json!({"name": name, "mechanisms": names(hashes)})).collect();
    }
    if has(Section::Acls) {
        observed.read_acls(&cluster).await.map_err(or_omit)?;
        observed
            .acls
            .as_ref()
            .inspect(|all| file["acls"] = acls(all.iter().filter(|acl| covers(owner_of(acl)))));
    }
    if has(Section::Quotas) {
        observed.read_quotas(&cluster).await.map_err(or_omit)?;
        file["quotas"] = quotas(&observed, covers);
    }
    if has(Section::Schemas) {
        match arguments.registry.connect_to_own(&cluster, &arguments.bootstrap).await? {
            Some(registry) => file["schemas"] = schemas(&registry, covers).await?,
            None if arguments.only.is_empty() => eprintln!(
                "note: no broker serves a schema registry; name one with --registry to export schemas"
            ),
            None => {
                return Err(
                    "no broker serves a schema registry\n    next: name one with --registry".to_owned()
                );
            }
        }
    }
    print!("{}", serde_saphyr::to_string(&file).map_err(|error| format!("failed to write YAML: {error}"))?);
    Ok(ExitCode::SUCCESS)
}

/// Returns whether no topic of the prefix is hidden. Only Describe on the cluster shows that; without it, a user is taken to know
/// a prefix of their own.
async fn sees_all(cluster: &Cluster, prefix: &str) -> Result<bool, String> {
    let described = cluster.describe(false, true).await.map_err(|error| error.to_string())?;
    if described.cluster_authorized_operations.max(0) & 1 << Operation::Describe.code() == 0 {
        return Ok(prefix != EVERYTHING);
    }
    let hidden = Admin::new(cluster).hidden_topics().await?;
    Ok(hidden.iter().all(|name| name.starts_with('_') || !is_within(Some(prefix), name)))
}

/// Removes the members that are null or empty, which stand for their defaults.
fn without_empty(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| !value.is_null() && *value != json!({}) && *value != json!([]));
    }
    object
}

fn topics(observed: &Observed) -> Value {
    let all = observed.topics.iter().map(|(name, topic)| {
        let factors: BTreeSet<usize> = observed.replication_factors(name, topic).collect();
        let value = |text: &String| {
            text.parse::<i64>()
                .ok()
                .filter(|it| it.to_string() == *text)
                .map_or_else(|| json!(text), Value::from)
        };
        without_empty(json!({
            "name": name,
            "partitions": topic.metadata.partitions.len(),
            // A file cannot give the partitions of one topic different factors.
            "replicationFactor": factors.first().filter(|_| factors.len() == 1),
            "config": topic.configs.iter().map(|(key, text)| (key, value(text))).collect::<Value>(),
        }))
    });
    all.collect()
}

fn acls<'a>(all: impl Iterator<Item = &'a Acl>) -> Value {
    let mut rules = BTreeMap::<_, Vec<String>>::new();
    for (resource, entry) in all.map(Acl::binding) {
        rules
            .entry((entry.principal, resource, entry.permission, entry.host))
            .or_default()
            .push(entry.operation.pascal());
    }
    let rules = rules.into_iter().map(|((principal, resource, permission, host), operations)| {
        let who = principal.strip_prefix("User:").map_or(("principal", &*principal), |name| ("user", name));
        let (kind, name) = match resource.resource {
            Resource::Cluster => ("cluster", json!(true)),
            Resource::Group => ("group", json!(resource.name)),
            Resource::TransactionalId => ("transactionalId", json!(resource.name)),
            Resource::DelegationToken => ("delegationToken", json!(resource.name)),
            Resource::User => ("tokenOwner", json!(resource.name)),
            _ => ("topic", json!(resource.name)),
        };
        without_empty(json!({
            who.0: who.1,
            kind: name,
            "pattern": (resource.pattern == Pattern::Prefixed).then_some("prefixed"),
            "operations": operations,
            "host": (host != "*").then_some(host),
            "permission": (permission == Permission::Deny).then_some("deny"),
        }))
    });
    rules.collect()
}

fn quotas(observed: &Observed, covers: impl Fn(&str) -> bool) -> Value {
    let all = observed.quotas.iter().filter(|(entity, _)| covers(entity.owner())).map(|(entity, values)| {
        let mut quota: Map<String, Value> = ["user", "clientId", "ip"]
            .into_iter()
            .zip(&entity.0)
            .map(|(key, name)| (key.into(), json!(name)))
            .collect();
        let number = |value: f64| {
            if value.fract() == 0.0 && value.abs() < 1e15 { json!(value as i64) } else { json!(value) }
        };
        quota.extend(
            QUOTA_KEYS
                .iter()
                .filter_map(|(name, key)| Some(((*name).to_owned(), number(*values.get(*key)?)))),
        );
        without_empty(quota.into())
    });
    all.collect()
}

async fn schemas(registry: &RegistryClient, covers: impl Fn(&str) -> bool) -> Result<Value, String> {
    let mut subjects = Vec::new();
    for name in registry
        .get::<BTreeSet<String>>("/subjects")
        .await?
        .into_iter()
        .filter(|name| covers(name) && !is_of_streams(name))
    {
        let mut versions = Vec::new();
        for number in registry.versions(&name, false).await? {
            let source = registry.stored_version(&name, number).await?.source;
            if !source.rule_set.is_null() {
                eprintln!("note: the rules of {name}:{number} are not exported");
            }
            let format = json!(source.format).as_str().map(str::to_lowercase);
            versions.push(without_empty(
                json!({"type": format, "schema": source.schema, "references": source.references}),
            ));
        }
        let own = registry.find::<SubjectConfig>(&subject_path("config", &name)?).await?;
        subjects.push(without_empty(
            json!({"subject": name, "compatibility": own.and_then(|it| it.level), "versions": versions}),
        ));
    }
    Ok(subjects.into())
}
