//! Follows the source's brokers, topics, leaders and topic settings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::describe::Source;
use ottla_config::keys::topic_key;
use ottla_import::STATE_KEY;
use ottla_import::importer::Failure;
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use tokio::time::{Instant, sleep, timeout};

use super::shared::Shared;
use super::state::{Layout, Leader, State, is_coordinators, patience};
use super::{SourceTopic, TopicFilter};
use crate::links::{self, Attempt, Brokers, TIMEOUT, by_name, error_code, rejected};
use crate::{ConfigEntry, ConfigResourceType};

/// The longest time between refreshes, and that during an election.
const IDLE: Duration = Duration::from_secs(2);
const ELECTION: Duration = Duration::from_millis(100);
/// The shortest time between refreshes, for each partition.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(20);
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The age at which a topic's settings are read again: at least the former, and the latter for each topic.
const SETTINGS_AGE: Duration = Duration::from_secs(3);
const SETTINGS_AGE_PER_TOPIC: Duration = Duration::from_millis(10);
/// The topics of one DescribeConfigs request. Only new topics need more than one request in a refresh.
const TOPICS_PER_REQUEST: usize = 500;
/// How often an absent topic of the coordinators is looked up by name. A denial is logged by the source.
const ACCESS_AGE: Duration = Duration::from_secs(30);
/// When and how often a missing point is logged.
const OVERDUE: Duration = Duration::from_secs(15);
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The settings that decide which records are kept. A copy needs them even if they are broker defaults.
pub(crate) const RETENTION_KEYS: [&str; 6] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

type Configs = BTreeMap<String, String>;

struct Watcher {
    shared: Arc<Shared>,
    filter: TopicFilter,
    brokers: Brokers,
    cluster_id: Option<String>,
    /// The selected topics and those of the coordinators, as of the last complete refresh.
    layouts: BTreeMap<String, Layout>,
    /// The selected topics, each with the time at which its settings were read. `None` before the first refresh.
    topics: Option<BTreeMap<String, (SourceTopic, Instant)>>,
    access_checked_at: Option<Instant>,
    /// The topics that this refresh cannot describe. A known one keeps its last layout and settings.
    failures: BTreeMap<String, Failure>,
    /// The time of the first of each such topic's failures.
    failing_since: BTreeMap<String, Instant>,
}

pub(super) async fn run(shared: Arc<Shared>, filter: TopicFilter) {
    let mut watcher = Watcher {
        shared: shared.clone(),
        filter,
        brokers: Brokers::new(&shared.cluster),
        cluster_id: None,
        layouts: BTreeMap::new(),
        topics: None,
        access_checked_at: None,
        failures: BTreeMap::new(),
        failing_since: BTreeMap::new(),
    };
    let (mut failures, mut warned_at) = (0, None::<Instant>);
    loop {
        let requested = shared.read(|state| state.refreshes_requested);
        match watcher.refresh().await {
            Ok(()) => {
                failures = 0;
                shared.update(|state| state.refreshes_done = requested);
            }
            Err(failure) => {
                failures = (failures + 1).min(7);
                shared.update(|state| state.fail(&failure));
            }
        }
        let (overdue, partitions, lacks_leader) =
            shared.read(|state| (state.overdue(), state.partition_count(), state.lacks_leader()));
        if overdue >= OVERDUE
            && warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY)
            && let Some(obstacle) = shared.read(State::obstacle)
        {
            warned_at = Some(Instant::now());
            tracing::warn!("the next consistent point is {} s late: {obstacle}", overdue.as_secs());
        }
        sleep(MIN_PAUSE * (1 << failures) + PAUSE_PER_PARTITION * partitions).await;
        if failures == 0 {
            let wait = if lacks_leader { ELECTION } else { IDLE };
            _ = timeout(wait, shared.until(|state| state.refreshes_requested > requested)).await;
        }
    }
}

fn layout(name: &str, topic: &mut MetadataResponseTopic) -> Attempt<Layout> {
    if topic.error_code != 0 {
        let code = error_code(topic.error_code);
        return Err(rejected(format!("describe topic {name}"), code, None, "DESCRIBE on the topic"));
    } else if topic.topic_id.is_nil() {
        let why =
            format!("topic {name} has no ID: the source needs inter.broker.protocol.version 2.8 or later");
        return Err(Failure::Fatal(why));
    }
    topic.partitions.sort_unstable_by_key(|partition| partition.partition_index);
    let is_complete = (0..).zip(&topic.partitions).all(|(index, it)| it.partition_index == index);
    let Some(first) = topic.partitions.first().filter(|_| is_complete) else {
        return Err(Failure::Retriable(format!("the metadata of topic {name} is incomplete")));
    };
    Ok(Layout {
        id: topic.topic_id,
        replication_factor: first.replica_nodes.len().try_into().unwrap_or(i16::MAX),
        leaders: topic
            .partitions
            .iter()
            .map(|it| Leader { id: it.leader_id, epoch: it.leader_epoch })
            .collect(),
    })
}

/// Returns the settings that a copy of the topic needs.
pub(crate) fn copied_settings(entries: Vec<ConfigEntry>) -> Configs {
    let mut configs = Configs::new();
    // A table belongs to the warehouse of its own cluster.
    let is_local = |name: &str| name == STATE_KEY || name.starts_with(ottla_config::topic::table::KEY_PREFIX);
    for entry in entries.into_iter().filter(|entry| !entry.is_sensitive && !is_local(&entry.name)) {
        let Some(value) = entry.value else { continue };
        // The reported source is no guide: Apache Kafka shows a `retention.ms` from `log.retention.hours` as the default.
        let is_changed_default = RETENTION_KEYS.contains(&entry.name.as_str())
            && topic_key(&entry.name).and_then(|key| key.default_text()) != Some(&value);
        if is_changed_default || entry.config_source == Source::Topic.wire() {
            configs.insert(entry.name, value);
        }
    }
    configs
}

impl Watcher {
    async fn refresh(&mut self) -> Attempt<()> {
        self.failures.clear();
        let read = self.read_layouts().await;
        let mut layouts = read.inspect_err(|_| self.shared.update(State::forgive_topics))?;
        self.confirm_deletions(&layouts).await?;
        let is_denied = self.check_access(&layouts).await?;
        let settings = self.read_settings(&layouts).await?;
        self.outlast_failures(&mut layouts)?;
        let selected = self.merge(&layouts, settings);
        self.shared.update(|state| {
            state.set_topics(&layouts, selected);
            self.failures.iter().for_each(|(name, failure)| state.leave_out(name, failure));
            state.review_topics();
            state.update_hiding(|hiding| {
                hiding.is_denied = is_denied.unwrap_or(hiding.is_denied);
                hiding.unreadable.take_if(|(until, _)| *until <= Instant::now());
            });
        });
        if is_denied.is_some() {
            self.access_checked_at = Some(Instant::now());
        }
        self.layouts = layouts;
        Ok(())
    }

    /// Fails while a topic's failure may be a passing one, because no point must lack a topic for such a reason.
    fn outlast_failures(&mut self, layouts: &mut BTreeMap<String, Layout>) -> Attempt<()> {
        self.failing_since.retain(|name, _| self.failures.contains_key(name));
        let mut result = Ok(());
        for (name, failure) in &self.failures {
            let since = self.failing_since.entry(name.clone()).or_insert_with(Instant::now);
            if since.elapsed() < patience(failure) {
                result = Err(Failure::Retriable(failure.to_string()));
            }
            match self.layouts.get(name) {
                Some(known) => layouts.insert(name.clone(), known.clone()),
                None => layouts.remove(name),
            };
        }
        result
    }

    /// Reads the metadata. The new leaders are applied even if something else fails.
    async fn read_layouts(&mut self) -> Attempt<BTreeMap<String, Layout>> {
        let metadata = self.brokers.metadata().await?;
        let (nodes, found) = (links::nodes(&metadata), metadata.cluster_id.unwrap_or_default());
        let expected = self.cluster_id.get_or_insert_with(|| found.clone());
        if *expected != found {
            return Err(Failure::Fatal(format!(
                "the source's address now leads to cluster {found} instead of {expected}; check the address, and start again"
            )));
        }
        let (mut layouts, mut result) = (BTreeMap::new(), Ok(()));
        for mut topic in metadata.topics {
            let Some(name) = topic.name.take() else { continue };
            if self.layouts.contains_key(&name) || is_coordinators(&name) || self.filter.matches(&name) {
                match layout(&name, &mut topic) {
                    Ok(layout) => _ = layouts.insert(name, layout),
                    Err(failure) if is_coordinators(&name) => result = Err(failure),
                    Err(failure) => _ = self.failures.insert(name, failure),
                }
            }
        }
        self.shared.update(|state| {
            state.nodes = nodes;
            state.set_leaders(&layouts);
        });
        result.map(|()| layouts)
    }

    /// Fails if a topic or partition is missing only from this response.
    async fn confirm_deletions(&mut self, layouts: &BTreeMap<String, Layout>) -> Attempt<()> {
        let lags =
            |name: &str| Failure::Retriable(format!("the source's brokers disagree about topic {name}"));
        let mut missing = BTreeMap::new();
        for (name, known) in &self.layouts {
            match layouts.get(name).filter(|layout| layout.id == known.id) {
                Some(layout) if layout.leaders.len() < known.leaders.len() => return Err(lags(name)),
                Some(_) => {}
                None if is_coordinators(name) => {
                    self.access_checked_at = None;
                    // Surveys can do without it, so a denial is no error.
                    match self.brokers.deleted(&BTreeMap::from([(known.id, name.clone())])).await {
                        Ok(deleted) if deleted.is_empty() => return Err(lags(name)),
                        Ok(_) | Err(Failure::Fatal(_)) => {}
                        Err(failure) => return Err(failure),
                    }
                }
                None if self.failures.contains_key(name) => {}
                None => _ = missing.insert(known.id, name.clone()),
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let (deleted, failures) = self.brokers.look_up(&missing).await?;
        missing.retain(|id, name| !deleted.contains(id) && !failures.contains_key(name));
        self.failures.extend(failures);
        missing.values().next().map_or(Ok(()), |name| Err(lags(name)))
    }

    /// Returns whether the principal may not describe an absent topic of the coordinators, if it is time to look.
    async fn check_access(&mut self, layouts: &BTreeMap<String, Layout>) -> Attempt<Option<bool>> {
        let mut absent = vec![OFFSETS_TOPIC, TRANSACTIONS_TOPIC];
        absent.retain(|name| !layouts.contains_key(*name));
        if absent.is_empty() || self.access_checked_at.is_some_and(|at| at.elapsed() < ACCESS_AGE) {
            return Ok(None);
        }
        let metadata = self.brokers.preferred()?.metadata(by_name(absent)).await?;
        let is_denied =
            metadata.topics.iter().any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
        if metadata.topics.iter().any(|topic| topic.error_code == 0) {
            return Err(Failure::Retriable(
                "the source's brokers disagree about the coordinators' topics".to_owned(),
            ));
        }
        Ok(Some(is_denied))
    }

    /// Reads the settings of the new topics, and of some whose settings are old.
    async fn read_settings(
        &mut self,
        layouts: &BTreeMap<String, Layout>,
    ) -> Attempt<BTreeMap<String, Configs>> {
        let max_age = SETTINGS_AGE.max(SETTINGS_AGE_PER_TOPIC * layouts.len() as u32);
        let known = |name: &str| self.topics.as_ref()?.get(name).filter(|(it, _)| it.id == layouts[name].id);
        let (mut names, mut old) = (Vec::new(), Vec::new());
        for name in layouts.keys().filter(|name| !is_coordinators(name)) {
            match known(name) {
                None => names.push(name.as_str()),
                Some((_, read_at)) if read_at.elapsed() >= max_age => old.push((*read_at, name.as_str())),
                Some(_) => {}
            }
        }
        old.sort_unstable();
        names.extend(old.into_iter().take(TOPICS_PER_REQUEST).map(|(_, name)| name));
        let mut settings = BTreeMap::new();
        let mut failures = BTreeMap::new();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            // Always the same broker, because the brokers' defaults may differ.
            let link = self.brokers.preferred()?;
            let resources = names.iter().map(|name| DescribeConfigsResource {
                resource_type: ConfigResourceType::Topic.wire(),
                resource_name: (*name).to_owned(),
                configuration_keys: None,
            });
            let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
            let response = link.call(1..=4, &request, TIMEOUT).await?;
            link.throttle(response.throttle_time_ms);
            for it in response.results {
                if it.error_code != 0 {
                    let action = format!("describe the settings of topic {}", it.resource_name);
                    let (code, message) = (error_code(it.error_code), it.error_message.as_deref());
                    failures.insert(
                        it.resource_name,
                        rejected(action, code, message, "DESCRIBE_CONFIGS on the topic"),
                    );
                    continue;
                }
                settings.insert(it.resource_name, copied_settings(it.configs));
            }
            // The settings must not be those of another topic with the same name.
            let mut changed = names.to_vec();
            changed.retain(|name| !failures.contains_key(*name));
            changed.retain(|name| known(name).is_none_or(|(it, _)| Some(&it.configs) != settings.get(*name)));
            if changed.is_empty() {
                continue;
            }
            let metadata = link.metadata(by_name(changed.clone())).await?;
            let mut ids = BTreeMap::new();
            ids.extend(metadata.topics.iter().map(|topic| (topic.name.as_deref(), topic.topic_id)));
            for name in changed {
                if !settings.contains_key(name) || ids.get(&Some(name)) != Some(&layouts[name].id) {
                    return Err(Failure::Retriable(format!(
                        "topic {name} changed while its settings were read"
                    )));
                }
            }
        }
        self.failures.extend(failures);
        Ok(settings)
    }

    /// Updates the selected topics, and returns them if they have changed.
    fn merge(
        &mut self,
        layouts: &BTreeMap<String, Layout>,
        mut settings: BTreeMap<String, Configs>,
    ) -> Option<BTreeMap<String, SourceTopic>> {
        let (mut has_changed, now) = (self.topics.is_none(), Instant::now());
        let topics = self.topics.get_or_insert_default();
        let count = topics.len();
        topics.retain(|name, _| layouts.contains_key(name));
        has_changed |= topics.len() != count;
        for (name, layout) in layouts.iter().filter(|(name, _)| !is_coordinators(name)) {
            let (topic, read_at) =
                topics.entry(name.clone()).or_insert_with(|| (SourceTopic::default(), now));
            let shape = (layout.id, layout.leaders.len() as i32, layout.replication_factor);
            has_changed |= (topic.id, topic.partitions, topic.replication_factor) != shape;
            (topic.id, topic.partitions, topic.replication_factor) = shape;
            if let Some(configs) = settings.remove(name) {
                has_changed |= topic.configs != configs;
                (topic.configs, *read_at) = (configs, now);
            }
        }
        has_changed.then(|| topics.iter().map(|(name, (topic, _))| (name.clone(), topic.clone())).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_settings_and_changed_retention_defaults_are_copied() {
        let entry = |name: &str, value: &str, source: Source, is_sensitive| ConfigEntry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            config_source: source.wire(),
            is_sensitive,
            ..Default::default()
        };
        let copied = copied_settings(vec![
            entry("retention.ms", "5", Source::Default, false),
            entry("retention.bytes", "-1", Source::File, false),
            entry("segment.ms", "5", Source::File, false),
            entry("flush.ms", "5", Source::Topic, false),
            entry("secret", "5", Source::Topic, true),
            entry(STATE_KEY, "5", Source::Topic, false),
        ]);
        assert_eq!(copied.keys().collect::<Vec<_>>(), ["flush.ms", "retention.ms"]);
    }
}
