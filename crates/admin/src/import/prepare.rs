//! Creates the topics of an import, or brings existing ones up to their plans.
//!
//! Brokers lag behind the controller, and responses get lost. So each round describes the topics, takes the next step for each,
//! and a topic is ready only once a broker shows its partitions and the controller has confirmed its ID and state.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::Cluster;
use ottla_import::importer::Failure;
use ottla_import::{ImportState, Phase, STATE_KEY, TopicChange};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::changes::{self, Alteration, TIMEOUT, fitting, rejection};
use super::plan::is_local;
use super::{DestinationTopic, RETRY_DELAY, RETRY_FOR, TopicPlan, describe};
use crate::links::{Attempt, Brokers, error_code};

const BROKER_TIMEOUT_MS: i32 = 10_000;
/// The delay before the second round. It doubles up to [`RETRY_DELAY`].
const FIRST_DELAY: Duration = Duration::from_millis(5);

/// The ID and state of each topic, or why it is not ready.
type Results = BTreeMap<String, Attempt<(Uuid, ImportState)>>;

struct Preparation<'a> {
    brokers: Brokers,
    owner: &'a str,
    plans: &'a BTreeMap<String, TopicPlan>,
    /// A topic is pending while it has a retriable failure.
    results: Results,
    /// The last time at which a topic was created or became ready.
    progress_at: Instant,
}

fn waiting(name: &str) -> Failure {
    Failure::Retriable(format!("the destination's brokers do not show topic {name} with its partitions yet"))
}

pub(super) async fn prepare(cluster: &Cluster, owner: &str, plans: &BTreeMap<String, TopicPlan>) -> Results {
    let (brokers, mut results) = (Brokers::new(cluster), Results::new());
    results.extend(plans.keys().map(|name| (name.clone(), Err(waiting(name)))));
    let mut it = Preparation { brokers, owner, plans, results, progress_at: Instant::now() };
    let mut delay = FIRST_DELAY;
    while !it.pending().is_empty() {
        if let Err(failure) = it.round().await {
            for name in it.pending() {
                it.fail(name, failure.clone());
            }
        }
        if it.pending().is_empty() || it.progress_at.elapsed() >= RETRY_FOR {
            break;
        }
        sleep(delay).await;
        delay = RETRY_DELAY.min(delay * 2);
    }
    it.results
}

/// Returns the changes that give the topic the plan's settings.
fn differences(topic: &DestinationTopic, plan: &TopicPlan) -> Vec<(String, Option<String>)> {
    let set = plan.configs.iter().filter(|(key, value)| topic.configs.get(*key) != Some(value));
    let removed = topic.configs.keys().filter(|key| !plan.configs.contains_key(*key));
    let all = set
        .map(|(key, value)| (key.clone(), Some(value.clone())))
        .chain(removed.map(|key| (key.clone(), None)));
    let mut all: Vec<_> = all.filter(|(key, _)| !is_local(key)).collect();
    // The controller lets only a request that repeats the state change a copy's policy.
    if all.iter().any(|(key, _)| key == "cleanup.policy") {
        all.push((STATE_KEY.to_owned(), topic.state.as_ref().map(ToString::to_string)));
    }
    all
}

impl<'a> Preparation<'a> {
    fn pending(&self) -> Vec<&'a str> {
        let is_pending = |name: &&str| matches!(self.results.get(*name), Some(Err(Failure::Retriable(_))));
        self.plans.keys().map(String::as_str).filter(is_pending).collect()
    }

    fn fail(&mut self, name: &str, failure: Failure) {
        if let Some(result) = self.results.get_mut(name) {
            *result = Err(failure);
        }
    }

    fn state(&self, name: &str) -> ImportState {
        ImportState::new(Phase::Copying, self.owner, self.plans[name].source_topic_id)
    }

    async fn round(&mut self) -> Attempt<()> {
        let pending = self.pending();
        let mut described = describe::some(&mut self.brokers, Some(pending.clone())).await?;
        let (mut absent, mut existing) = (Vec::new(), Vec::new());
        for name in pending {
            match described.remove(name) {
                None => absent.push(name),
                Some(Ok(topic)) => existing.push((name, topic)),
                Some(Err(failure)) => self.fail(name, failure),
            }
        }
        let mut rest = &absent[..];
        while !rest.is_empty() {
            let records = rest
                .iter()
                .map(|name| &self.plans[*name])
                .map(|it| 2 + it.configs.len() + it.partitions.max(0) as usize);
            let names;
            (names, rest) = rest.split_at(fitting(records));
            self.create(names).await?;
        }
        for topics in existing.chunks(changes::MAX_RECORDS / 50) {
            let own = self.confirm(topics).await?;
            self.update(&own).await?;
        }
        Ok(())
    }

    async fn create(&mut self, names: &[&str]) -> Attempt<()> {
        let topic = |name: &&str| {
            let plan = &self.plans[*name];
            let configs = plan
                .configs
                .iter()
                .filter(|(key, _)| !is_local(key))
                .map(|(key, value)| (key.clone(), value.clone()));
            let configs = configs.chain([(STATE_KEY.to_owned(), self.state(name).to_string())]);
            CreatableTopic {
                name: (*name).to_owned(),
                num_partitions: plan.partitions,
                replication_factor: plan.replication_factor,
                configs: configs
                    .map(|(name, value)| CreatableTopicConfig { name, value: Some(value) })
                    .collect(),
                ..Default::default()
            }
        };
        let topics = names.iter().map(topic).collect();
        let request = CreateTopicsRequest { topics, timeout_ms: BROKER_TIMEOUT_MS, validate_only: false };
        let link = self.brokers.preferred()?;
        let response = link.call(7..=7, &request, TIMEOUT).await?;
        link.throttle(response.throttle_time_ms);
        for it in response.topics {
            let (action, acl) =
                (format!("create topic {}", it.name), "CREATE on the topic and ALTER on the cluster");
            let failure = match error_code(it.error_code) {
                ErrorCode::None => {
                    self.progress_at = Instant::now();
                    waiting(&it.name)
                }
                ErrorCode::TopicAlreadyExists => waiting(&it.name),
                code @ ErrorCode::InvalidReplicationFactor => {
                    Failure::Fatal(rejection(action, code, it.error_message.as_deref(), acl).to_string())
                }
                code => rejection(action, code, it.error_message.as_deref(), acl),
            };
            self.fail(&it.name, failure);
        }
        Ok(())
    }

    /// Returns the topics that belong to this import. A change from that state to itself lets the controller compare.
    async fn confirm<'t>(
        &mut self,
        topics: &'t [(&'a str, DestinationTopic)],
    ) -> Attempt<Vec<&'t (&'a str, DestinationTopic)>> {
        let change = |(name, topic): &(&str, DestinationTopic)| {
            let state = Some(self.state(name));
            changes::alteration(name, &TopicChange::new(topic.id, state.clone(), state))
        };
        let request: Vec<Alteration> = topics.iter().map(change).collect();
        let mut own = Vec::new();
        for (entry, (code, message)) in topics.iter().zip(changes::alter(&mut self.brokers, &request).await?)
        {
            let (name, topic) = entry;
            let is_shown_as_own = topic.state == Some(self.state(name));
            match code {
                ErrorCode::None if is_shown_as_own => own.push(entry),
                // The broker lags.
                ErrorCode::None | ErrorCode::UnknownTopicOrPartition => self.fail(name, waiting(name)),
                ErrorCode::InvalidUpdateVersion if is_shown_as_own => self.fail(name, waiting(name)),
                ErrorCode::InvalidUpdateVersion => {
                    self.fail(name, Failure::Fatal(self.conflict(name, topic)))
                }
                code => changes::result(name, code, message.as_deref())
                    .unwrap_or_else(|failure| self.fail(name, failure)),
            }
        }
        Ok(own)
    }

    fn conflict(&self, name: &str, topic: &DestinationTopic) -> String {
        match &topic.state {
            None => {
                format!("topic {name} exists at the destination; delete it, or leave it out of the import")
            }
            Some(state) if state.owner != self.owner => {
                format!(
                    "topic {name} is being imported by {}; finish that import, or delete the topic",
                    state.owner
                )
            }
            Some(state) if state.source_topic_id != self.plans[name].source_topic_id => {
                format!(
                    "topic {name} is a copy of another topic with that name; delete it to copy the new one"
                )
            }
            Some(state) => {
                format!("topic {name} is in the import phase {}, and takes no more batches", state.phase)
            }
        }
    }

    /// Sets the topics' settings, and adds their missing partitions. Those that have all of them are ready.
    async fn update(&mut self, topics: &[&(&'a str, DestinationTopic)]) -> Attempt<()> {
        let (mut altered, mut grown, mut results) = (Vec::new(), Vec::new(), Results::new());
        for (name, topic) in topics.iter().copied() {
            let (plan, count) = (&self.plans[*name], topic.partitions);
            let result = if count > plan.partitions {
                let why = format!(
                    "topic {name} has {count} partitions instead of {}; delete it to copy it again",
                    plan.partitions
                );
                Err(Failure::Fatal(why))
            } else if count < plan.partitions {
                grown.push(CreatePartitionsTopic {
                    name: (*name).to_owned(),
                    count: plan.partitions,
                    assignments: None,
                });
                Err(waiting(name))
            } else {
                altered.push(((*name).to_owned(), differences(topic, plan)));
                Ok((topic.id, self.state(name)))
            };
            results.insert((*name).to_owned(), result);
        }
        altered.retain(|(_, differences)| !differences.is_empty());
        if !altered.is_empty() {
            for ((name, _), (code, message)) in
                altered.iter().zip(changes::alter(&mut self.brokers, &altered).await?)
            {
                if code != ErrorCode::None {
                    let action = format!("change the settings of topic {name}");
                    let failure = rejection(action, code, message.as_deref(), "ALTER_CONFIGS on the topic");
                    results.insert(name.clone(), Err(failure));
                }
            }
        }
        if results.values().any(Result::is_ok) {
            self.progress_at = Instant::now();
        }
        self.results.extend(results);
        while !grown.is_empty() {
            let count = fitting(grown.iter().map(|topic| topic.count as usize));
            self.grow(grown.drain(..count).collect()).await?;
        }
        Ok(())
    }

    async fn grow(&mut self, topics: Vec<CreatePartitionsTopic>) -> Attempt<()> {
        let request = CreatePartitionsRequest { topics, timeout_ms: BROKER_TIMEOUT_MS, validate_only: false };
        let link = self.brokers.preferred()?;
        let response = link.call(3..=3, &request, TIMEOUT).await?;
        link.throttle(response.throttle_time_ms);
        for it in response.results.into_iter().filter(|it| it.error_code != 0) {
            let (action, code) = (format!("add partitions to topic {}", it.name), error_code(it.error_code));
            let failure = rejection(action, code, it.error_message.as_deref(), "ALTER on the topic");
            // The topic may have the partitions already.
            let is_unclear = code == ErrorCode::InvalidPartitions;
            self.fail(&it.name, if is_unclear { Failure::Retriable(failure.to_string()) } else { failure });
        }
        Ok(())
    }
}
