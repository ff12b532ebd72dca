//! Reads Strimzi's custom resources KafkaTopic and KafkaUser, also as a list from `kubectl get -o yaml`.

use std::collections::BTreeMap;
use std::fmt;

use ottla_admin::acl::{Resource, ResourcePattern};
use ottla_admin::scram::Hash;
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use super::desired::{self, Builder, Place, QuotaEntity, Rule, password_variable};
use super::input::{Configs, Source};
use super::native::{self, AclPattern, AclPermission, CLUSTER_NAME, Quota};

#[derive(Default)]
struct Object {
    kind: String,
    metadata: Metadata,
    topic: Option<TopicSpec>,
    user: Option<UserSpec>,
    items: Vec<Spanned<Object>>,
}

#[derive(Deserialize, Default)]
struct Metadata {
    name: Option<String>,
    annotations: Option<BTreeMap<String, Option<String>>>,
    labels: Option<BTreeMap<String, Option<String>>>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct TopicSpec {
    topic_name: Option<String>,
    partitions: Option<i32>,
    replicas: Option<i16>,
    config: Option<Configs>,
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct UserSpec {
    authentication: Option<Authentication>,
    authorization: Option<Authorization>,
    quotas: Option<Spanned<Quota>>,
    #[serde(rename = "template")]
    _template: Option<IgnoredAny>,
}

/// Its other fields concern Kubernetes' secrets.
#[derive(Deserialize)]
struct Authentication {
    r#type: AuthenticationType,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
enum AuthenticationType {
    #[serde(rename = "scram-sha-512")]
    Scram,
    Tls,
    TlsExternal,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Authorization {
    #[serde(rename = "type")]
    _type: IgnoredAny,
    acls: Option<Vec<Spanned<AclRule>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AclRule {
    resource: AclResource,
    /// The form before Strimzi 0.32.
    operation: Option<String>,
    operations: Option<Vec<String>>,
    host: Option<String>,
    r#type: Option<AclPermission>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct AclResource {
    r#type: ResourceType,
    name: Option<String>,
    pattern_type: Option<AclPattern>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum ResourceType {
    Topic,
    Group,
    Cluster,
    TransactionalId,
}

/// The type of `spec` depends on `kind`. Serde's tagged enums would buffer the object, and lose its line numbers.
impl<'de> Deserialize<'de> for Object {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Object, D::Error> {
        deserializer.deserialize_map(Object::default())
    }
}

impl<'de> Visitor<'de> for Object {
    type Value = Object;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a Kubernetes object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Object, A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            match (&*key, &*self.kind) {
                ("kind", _) => self.kind = map.next_value()?,
                ("metadata", _) => self.metadata = map.next_value::<Option<_>>()?.unwrap_or_default(),
                ("items", _) => self.items = map.next_value::<Option<_>>()?.unwrap_or_default(),
                ("spec", "") => return Err(A::Error::custom("write kind before spec")),
                ("spec", "KafkaTopic") => self.topic = map.next_value()?,
                ("spec", "KafkaUser") => self.user = map.next_value()?,
                (key, "KafkaTopic" | "KafkaUser") if !matches!(key, "apiVersion" | "status") => {
                    return Err(A::Error::unknown_field(
                        key,
                        &["apiVersion", "kind", "metadata", "spec", "status"],
                    ));
                }
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(self)
    }
}

pub(super) fn read(source: &Source<'_>, builder: &mut Builder) -> Result<(), String> {
    builder.prefix = source.limit.map(str::to_owned);
    source.parse()?.into_iter().try_for_each(|object| add(source, builder, object))
}

fn add(source: &Source<'_>, builder: &mut Builder, object: Spanned<Object>) -> Result<(), String> {
    let (place, Object { kind, metadata, topic, user, items }) = (source.place(&object), object.value);
    let find = |all: &Option<BTreeMap<String, Option<String>>>, key: &str| all.as_ref()?.get(key)?.clone();
    if kind.is_empty() {
        return Err(format!(
            "{place}: this document has no kind; keep Kubernetes objects and Ottla's own format in separate files"
        ));
    } else if kind.ends_with("List") {
        return items.into_iter().try_for_each(|item| add(source, builder, item));
    } else if !matches!(&*kind, "KafkaTopic" | "KafkaUser") {
        if let Some(meant) = ["KafkaTopic", "KafkaUser"].into_iter().find(|meant| {
            kind.len().abs_diff(meant.len()) <= 1
                && ottla_config::nearest(&kind, [&*meant.to_lowercase()].into_iter()).is_some()
        }) {
            return Err(format!("{place}: unknown kind {kind}; did you mean {meant}?"));
        }
        builder.desired.notes.push(format!("{place}: ignoring a {kind}"));
        return Ok(());
    }
    let name = metadata.name.clone().ok_or_else(|| format!("{place}: metadata.name is missing"))?;
    if let Some(cluster) = find(&metadata.labels, "strimzi.io/cluster")
        && *builder.strimzi_cluster.get_or_insert_with(|| cluster.clone()) != cluster
    {
        return Err(format!(
            "{place}: this is for the cluster {cluster}, and an earlier object for another; apply each cluster's files separately"
        ));
    }
    let is_unmanaged = [("strimzi.io/managed", "false"), ("strimzi.io/pause-reconciliation", "true")]
        .iter()
        .any(|(key, value)| find(&metadata.annotations, key).as_deref() == Some(value));
    let topic_name = topic.as_ref().and_then(|spec| spec.topic_name.clone()).unwrap_or_else(|| name.clone());
    if is_unmanaged {
        builder.desired.owned.excluded.insert(topic_name);
        builder
            .desired
            .notes
            .push(format!("{place}: ignoring the {kind} {name}, which its annotations exclude"));
    } else if kind == "KafkaTopic" {
        let TopicSpec { partitions, replicas, config, .. } = topic.unwrap_or_default();
        builder.add_topic(
            topic_name,
            desired::Topic {
                place,
                partitions,
                replication_factor: replicas,
                configs: source.configs(config),
            },
        );
    } else {
        add_user(source, builder, (name, place), user.unwrap_or_default());
    }
    Ok(())
}

fn add_user(source: &Source<'_>, builder: &mut Builder, (name, place): (String, Place), spec: UserSpec) {
    let authentication = spec.authentication.map(|it| it.r#type);
    let user = match authentication {
        Some(AuthenticationType::Tls | AuthenticationType::TlsExternal) => format!("CN={name}"),
        _ => name.clone(),
    };
    if authentication == Some(AuthenticationType::Scram) {
        let password = (source.environment)(&password_variable(&name));
        builder
            .add_user(name, desired::User { place: place.clone(), mechanisms: vec![Hash::Sha512], password });
    } else if authentication == Some(AuthenticationType::Tls) {
        builder
            .desired
            .notes
            .push(format!("{place}: no certificate is issued for {user}; get one from your authority"));
    }
    if let Some(quota) = spec.quotas {
        builder
            .add_quota(QuotaEntity([Some(user.clone()), None, None]), quota.value.at(source.place(&quota)));
    }
    let Some(authorization) = spec.authorization else { return };
    let principal = format!("User:{user}");
    builder.desired.owned.principals.insert(principal.clone(), builder.prefix.clone());
    for rule in authorization.acls.into_iter().flatten() {
        let (place, AclRule { resource, operation, operations, host, r#type }) =
            (source.place(&rule), rule.value);
        let (kind, name) = match resource.r#type {
            ResourceType::Topic => (Resource::Topic, resource.name),
            ResourceType::Group => (Resource::Group, resource.name),
            ResourceType::TransactionalId => (Resource::TransactionalId, resource.name),
            ResourceType::Cluster => (Resource::Cluster, Some(CLUSTER_NAME.to_owned())),
        };
        let rule = Rule {
            principal: principal.clone(),
            resource: ResourcePattern {
                resource: kind,
                name: name.unwrap_or_default(),
                pattern: native::pattern(resource.pattern_type, kind),
            },
            operations: &operations.into_iter().flatten().chain(operation).collect::<Vec<_>>(),
            host: host.as_deref(),
            permission: native::permission(r#type),
        };
        builder.add_acls(&place, rule);
    }
}
