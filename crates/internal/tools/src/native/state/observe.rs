//! Reads the part of a cluster that files describe or an export covers.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;

use ottla_admin::access::Acl;
use ottla_admin::scram::Hash;
use ottla_admin::{Admin, ConfigEntry, Reassignments, schemas};
use ottla_client::Cluster;
use ottla_config::describe::Source;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use super::Target;
use super::desired::{Desired, QuotaEntity};
use crate::native::base_properties;

/// The number of topics in one request.
pub(super) const CHUNK: usize = 1_000;

#[derive(Default)]
pub(super) struct Topic {
    pub(super) metadata: MetadataResponseTopic,
    /// Its own settings, without those that tools set for a while.
    pub(super) configs: BTreeMap<String, String>,
    /// The cluster's values of the settings that decide which records are kept, for this topic.
    pub(super) defaults: BTreeMap<String, String>,
}

#[derive(Default)]
pub(super) struct Observed {
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) brokers: Vec<i32>,
    pub(super) reassignments: Reassignments,
    pub(super) users: BTreeMap<String, Vec<Hash>>,
    /// The users and mechanisms whose password is the given one, or cannot be compared with it.
    pub(super) same_passwords: BTreeSet<(String, i8)>,
    /// The user who runs the command.
    pub(super) own_user: Option<String>,
    /// `None` without an authorizer.
    pub(super) acls: Option<BTreeSet<Acl>>,
    pub(super) quotas: BTreeMap<QuotaEntity, BTreeMap<String, f64>>,
    pub(super) notes: Vec<String>,
}

/// The settings whose change can delete records.
pub(super) const RETENTION_KEYS: [&str; 6] = [
    "min.compaction.lag.ms",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "cleanup.policy",
    "remote.storage.enable",
];

/// Returns whether a reassignment, a restore or a broker sets this key, and removes it again.
pub(super) fn is_transient(key: &str) -> bool {
    key.ends_with(".replication.throttled.replicas")
        || ["ottla.import", "ottla.mirror.", "ottla.deleted.", "ottla.schema.registry."]
            .iter()
            .any(|start| key.starts_with(start))
}

fn denied(what: &str, permission: &str) -> impl Fn(ottla_admin::Error) -> String {
    move |error| match error.code().is_some_and(|code| code.name().ends_with("AUTHORIZATION_FAILED")) {
        true => format!("failed to read the {what}, which needs {permission}"),
        false => format!("failed to read the {what}: {error}"),
    }
}

pub(super) async fn observe(target: &Target, desired: &Desired) -> Result<Observed, String> {
    let (cluster, owned, mut observed) = (&target.cluster, &desired.owned, Observed::default());
    if !desired.topics.is_empty() || !owned.topics.is_empty() {
        observed
            .read_topics(cluster, |name| desired.topics.contains_key(name), |name| owned.topics.cover(name))
            .await?;
    }
    if !desired.users.is_empty() || !owned.users.is_empty() {
        observed.read_users(cluster).await?;
        observed.compare_passwords(target, desired).await;
    }
    if !desired.acls.is_empty() || !owned.acls.is_empty() || !owned.principals.is_empty() {
        observed.read_acls(cluster).await?;
    }
    if !desired.quotas.is_empty() || !owned.quotas.is_empty() || !owned.principals.is_empty() {
        observed.read_quotas(cluster).await?;
    }
    Ok(observed)
}

/// Returns whether a broker or a framework creates this topic, and needs it.
fn belongs_to_a_program(topic: &MetadataResponseTopic, name: &str) -> bool {
    topic.is_internal
        || name.starts_with('_')
        || name.ends_with("-changelog")
        || name.ends_with("-repartition")
}

impl Observed {
    /// Reads the topics that are named, and those that are covered unless they belong to a program.
    pub(super) async fn read_topics(
        &mut self,
        cluster: &Cluster,
        is_named: impl Fn(&str) -> bool,
        is_covered: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let metadata =
            cluster.metadata(None).await.map_err(|error| format!("failed to read the topics: {error}"))?;
        self.brokers = metadata.brokers.iter().map(|broker| broker.node_id).collect();
        for metadata in metadata.topics {
            let name = metadata.name.clone().unwrap_or_default();
            if is_named(&name) || is_covered(&name) && !belongs_to_a_program(&metadata, &name) {
                self.topics.insert(name, Topic { metadata, ..Topic::default() });
            }
        }
        if self.topics.keys().any(|name| !is_named(name))
            && let Some(name) = schemas::configured_topic(cluster).await.filter(|name| !is_named(name))
        {
            self.topics.remove(&name);
        }
        let (admin, names) = (Admin::new(cluster), self.topics.keys().cloned().collect::<Vec<_>>());
        self.read_configs(&admin, &names, None).await?;
        // Only the synonyms show what applies once a topic's own value is removed.
        let has_own =
            |name: &&String| RETENTION_KEYS.iter().any(|key| self.topics[*name].configs.contains_key(*key));
        let names: Vec<String> =
            names.iter().filter(|name| is_named(name)).filter(has_own).cloned().collect();
        self.read_configs(&admin.clone().include_synonyms(true), &names, Some(&RETENTION_KEYS)).await?;
        // A principal that may not list them sees the replicas of both ends of a move, and may not change them either.
        self.reassignments = match cluster
            .describe(false, true)
            .await
            .is_ok_and(|it| it.cluster_authorized_operations & 1 << 8 != 0)
        {
            true => admin
                .list_reassignments(None)
                .await
                .map_err(denied("reassignments", "Describe on the cluster"))?,
            false => Reassignments::new(),
        };
        Ok(())
    }

    async fn read_configs(
        &mut self,
        admin: &Admin,
        names: &[String],
        keys: Option<&[&str]>,
    ) -> Result<(), String> {
        for names in names.chunks(CHUNK) {
            for (name, entries) in admin.describe_topic_configs(names.to_vec(), keys).await? {
                let entries = entries
                    .map_err(denied(&format!("settings of the topic {name}"), "DescribeConfigs on it"))?;
                if let Some(topic) = self.topics.get_mut(&name) {
                    entries.into_iter().for_each(|entry| topic.add(entry));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn read_users(&mut self, cluster: &Cluster) -> Result<(), String> {
        let failed = denied("users", "Describe on the cluster");
        for (name, credentials) in Admin::new(cluster).describe_scram_users(&[]).await.map_err(&failed)? {
            self.users.insert(
                name,
                credentials.map_err(&failed)?.iter().filter_map(|it| Hash::of_code(it.mechanism)).collect(),
            );
        }
        self.own_user =
            cluster.properties().security().ok().and_then(|security| security.user().map(str::to_owned));
        Ok(())
    }

    pub(super) async fn read_acls(&mut self, cluster: &Cluster) -> Result<(), String> {
        self.acls =
            Admin::new(cluster).all_acls().await.map_err(denied("ACLs", "Describe on the cluster"))?;
        Ok(())
    }

    pub(super) async fn read_quotas(&mut self, cluster: &Cluster) -> Result<(), String> {
        let quotas = Admin::new(cluster).describe_client_quotas(Vec::new(), &[]).await;
        let quotas = quotas.map_err(denied("quotas", "DescribeConfigs on the cluster"))?;
        self.quotas = quotas
            .into_iter()
            .map(|it| (QuotaEntity::of(&it.entity), it.values.into_iter().collect()))
            .collect();
        Ok(())
    }

    /// Compares with the stored keys, which only Ottla reveals, or else by authenticating as the user.
    async fn compare_passwords(&mut self, target: &Target, desired: &Desired) {
        let given = desired
            .users
            .iter()
            .filter_map(|(name, user)| Some((name, user.password.as_ref()?, self.users.get(name)?)));
        let given: Vec<_> = given
            .flat_map(|(name, password, hashes)| hashes.iter().map(move |hash| (name, password, *hash)))
            .collect();
        if given.is_empty() {
            return;
        }
        let stored = Admin::new(&target.cluster).export_scram_users().await.unwrap_or_default();
        let stored: BTreeMap<_, _> = stored.iter().map(|it| ((&it.name, it.mechanism), it)).collect();
        for (name, password, hash) in given {
            let is_same = match stored.get(&(name, hash.code())) {
                Some(known) => NonZeroU32::new(known.iterations.cast_unsigned()).map(|iterations| {
                    hash.keys(&hash.salted_password(password, &known.salt, iterations)).stored
                        == known.stored_key
                }),
                None => can_authenticate(&target.bootstrap, hash, name, password).await,
            };
            if is_same.is_none() {
                self.notes.push(format!("the {} password of {name} cannot be compared here, and is kept; --reset-passwords sets it", hash.mechanism()));
            }
            if is_same != Some(false) {
                self.same_passwords.insert((name.clone(), hash.code()));
            }
        }
    }
}

/// Returns `None` if the listener does not have the mechanism.
async fn can_authenticate(bootstrap: &str, hash: Hash, user: &str, password: &str) -> Option<bool> {
    let properties = base_properties();
    properties.get("security.protocol").filter(|protocol| protocol.to_uppercase().starts_with("SASL"))?;
    match Cluster::connect(bootstrap, &properties.with_login(hash.mechanism(), user, password)).await {
        Ok(cluster) => {
            cluster.close();
            Some(true)
        }
        Err(error) => {
            let mut reasons = error.attempts().iter().filter_map(|(_, why)| why.authentication_error());
            reasons.any(|why| why.contains("invalid credentials")).then_some(false)
        }
    }
}

impl Topic {
    fn add(&mut self, entry: ConfigEntry) {
        let (key, Some(value)) = (entry.name, entry.value) else { return };
        let is_own = entry.config_source == Source::Topic.wire();
        if RETENTION_KEYS.contains(&&*key) {
            let inherited = entry.synonyms.into_iter().find(|it| it.source != Source::Topic.wire());
            let inherited = inherited.and_then(|it| {
                let unit_ms = [(".hours", 3_600_000), (".minutes", 60_000)]
                    .into_iter()
                    .find(|(end, _)| it.name.ends_with(end));
                unit_ms.map_or(it.value.clone(), |(_, ms)| {
                    Some(it.value?.parse::<i64>().ok()?.saturating_mul(ms).max(-1).to_string())
                })
            });
            self.defaults.extend(
                if is_own { inherited } else { Some(value.clone()) }.map(|value| (key.clone(), value)),
            );
        }
        if is_own && !is_transient(&key) {
            self.configs.insert(key, value);
        }
    }
}

impl Observed {
    /// Returns the number of replicas that each partition has once its reassignment has ended.
    pub(super) fn replication_factors<'a>(
        &'a self,
        name: &'a str,
        topic: &'a Topic,
    ) -> impl Iterator<Item = usize> + 'a {
        topic.metadata.partitions.iter().map(move |partition| {
            let at = (!self.reassignments.is_empty())
                .then(|| ottla_client::TopicPartition::new(name, partition.partition_index));
            let moving = at.and_then(|at| self.reassignments.get(&at));
            moving.map_or(partition.replica_nodes.len(), |it| {
                it.replicas.len().saturating_sub(it.removing_replicas.len())
            })
        })
    }
}
