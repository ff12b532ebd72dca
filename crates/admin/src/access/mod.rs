//! What a backup or a mirror carries besides records and offsets: ACLs, SCRAM users and group settings.

mod acls;

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::describe::Source;
use ottla_protocol::messages::MetadataRequest;
use ottla_status::report::Report;
pub use ottla_status::scram::ScramUser;

use crate::links::by_name;
use crate::scram::Credential;
use crate::{Admin, ConfigChange, ConfigResourceType, Error, ErrorCode, Result, all_ok};
pub use acls::{Acl, Originals, TopicAcls, wanted_acls};

const ENTRIES_PER_REQUEST: usize = 1_000;

/// The settings that groups have of their own, by group and key.
pub type GroupSettings = BTreeMap<String, BTreeMap<String, String>>;

impl Admin {
    /// Returns all ACLs, or `None` if the cluster has no authorizer.
    pub async fn all_acls(&self) -> Result<Option<BTreeSet<Acl>>> {
        let resources = match self.describe_acls(None).await {
            Err(error) if error.is(ErrorCode::SecurityDisabled) => return Ok(None),
            result => result?,
        };
        let mut acls = BTreeSet::new();
        for (resource, entries) in resources {
            acls.extend(entries.into_iter().map(|entry| Acl::new(&resource, entry)));
        }
        Ok(Some(acls))
    }

    /// Creates ACLs, the denials first.
    pub async fn add_acls(&self, acls: &BTreeSet<Acl>) -> Result<()> {
        let (denials, others): (Vec<&Acl>, Vec<&Acl>) = acls.iter().partition(|acl| acl.is_denial());
        for acls in [denials, others].concat().chunks(ENTRIES_PER_REQUEST) {
            self.create_acls(acls.iter().map(|acl| acl.binding()).collect())
                .await?
                .into_iter()
                .collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Deletes ACLs, the denials last.
    pub async fn remove_acls(&self, acls: &BTreeSet<Acl>) -> Result<()> {
        let (denials, others): (Vec<&Acl>, Vec<&Acl>) = acls.iter().partition(|acl| acl.is_denial());
        for acls in [others, denials].concat().chunks(ENTRIES_PER_REQUEST) {
            let filters =
                acls.iter().map(|acl| acl.binding()).map(|(resource, entry)| (resource, Some(entry)));
            self.delete_acls(filters.collect()).await?.into_iter().collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Returns all SCRAM credentials, sorted. Only Ottla reveals them, to a principal with ALTER and DESCRIBE_CONFIGS on the cluster.
    pub async fn export_scram_users(&self) -> Result<Vec<ScramUser>> {
        const KEY: &str = <Option<Vec<ScramUser>>>::KEY;
        let brokers = self.cluster.describe_listed(false).await?.brokers;
        let broker =
            brokers.first().ok_or_else(|| Error::transient("the cluster has no broker".to_owned()))?;
        let entries = self
            .describe_configs(ConfigResourceType::Broker, &broker.broker_id.to_string(), Some(&[KEY]))
            .await?;
        let json: String = entries.into_iter().filter_map(|entry| entry.value).collect();
        match serde_json::from_str::<Option<Vec<ScramUser>>>(&json) {
            Ok(Some(mut users)) => {
                users.sort_unstable();
                Ok(users)
            }
            Ok(None) => {
                Err(Error::failed("SCRAM credentials need ALTER on the cluster, and a login".to_owned()))
            }
            Err(_) => Err(Error::failed("only Ottla after 0.3.0 copies SCRAM credentials".to_owned())),
        }
    }

    /// Sets exported credentials, in a cluster that can [export](Admin::export_scram_users) its own.
    pub async fn import_scram_users(&self, users: &[ScramUser]) -> Result<()> {
        // A request may name a user only once.
        for mechanism in users.iter().map(|user| user.mechanism).collect::<BTreeSet<_>>() {
            let credentials =
                users.iter().filter(|user| user.mechanism == mechanism).map(|user| Credential {
                    name: user.name.clone(),
                    mechanism,
                    iterations: user.iterations,
                    salt: user.salt.clone().into(),
                    salted_password: user.encode_keys().into(),
                });
            for credentials in credentials.collect::<Vec<_>>().chunks(ENTRIES_PER_REQUEST) {
                self.alter_scram_credentials(credentials.to_vec(), Vec::new()).await?;
            }
        }
        Ok(())
    }

    /// Returns the groups' own settings. A cluster before Apache Kafka 4.1 cannot list them, and counts as having none.
    pub async fn group_settings(&self) -> Result<GroupSettings> {
        let groups = match self.list_config_resources(ConfigResourceType::Group).await {
            Err(error) if error.is(ErrorCode::UnsupportedVersion) => Vec::new(),
            groups => groups?,
        };
        let mut settings = GroupSettings::new();
        for groups in groups.chunks(ENTRIES_PER_REQUEST) {
            for (group, entries) in
                all_ok(self.describe_each(None, ConfigResourceType::Group, groups.to_vec(), None).await?)?
            {
                let own = entries.into_iter().filter(|entry| entry.config_source == Source::Group.wire());
                settings.insert(group, own.filter_map(|entry| Some((entry.name, entry.value?))).collect());
            }
        }
        settings.retain(|_, own| !own.is_empty());
        Ok(settings)
    }

    /// Changes the groups' own settings from `old` to `new`.
    pub async fn change_group_settings(&self, old: &GroupSettings, new: &GroupSettings) -> Result<()> {
        let none = BTreeMap::new();
        for group in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [old, new].map(|settings| settings.get(group).unwrap_or(&none));
            if old != new {
                let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
                let values = keys.into_iter().map(|key| (key, new.get(key).cloned()));
                self.alter_configs(vec![ConfigChange::new(ConfigResourceType::Group, group, values)], false)
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns those of `names` that the principal may not describe, and so cannot tell from topics that do not exist.
    pub async fn denied_topics(&self, names: &BTreeSet<String>) -> Result<BTreeSet<String>> {
        if names.is_empty() {
            return Ok(BTreeSet::new());
        }
        let topics = by_name(names.iter().map(String::as_str));
        let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
        let topics = self.cluster.any(&request).await?.topics.into_iter();
        let denied = topics.filter(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
        Ok(denied.filter_map(|it| it.name).collect())
    }

    /// Returns the topics that the principal may not describe, as far as the brokers' log directories reveal them. That needs
    /// DESCRIBE on the cluster; a broker that refuses or does not respond adds none.
    pub async fn hidden_topics(&self) -> Result<BTreeSet<String>> {
        let (metadata, mut names) = (self.cluster.metadata(None).await?, BTreeSet::new());
        let mut calls = ottla_client::TaskSet::default();
        for broker in &metadata.brokers {
            let (cluster, id) = (self.cluster.clone(), broker.node_id);
            calls.spawn(async move {
                tokio::time::timeout(LOG_DIRS_TIMEOUT, cluster.log_dirs(id, None, false)).await
            });
        }
        for response in calls.join_all().await.into_iter().flatten().flatten() {
            names.extend(response.results.into_iter().flat_map(|dir| dir.topics).map(|topic| topic.name));
        }
        for name in metadata.topics.iter().filter_map(|topic| topic.name.as_ref()) {
            names.remove(name);
        }
        self.denied_topics(&names).await
    }
}

const LOG_DIRS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);
