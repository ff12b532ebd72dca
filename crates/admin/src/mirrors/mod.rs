//! Mirrors: copies of another cluster's topics that this cluster's brokers keep current.
//!
//! A mirror is a topic of the destination. Its settings say what the operator wants, and the broker that leads it runs the
//! [`agent`], which alone appends to it. The operations here change the settings and read the records.

pub mod agent;
mod definition;
mod failback;
mod failover;
mod groups;
pub(crate) mod logs;
mod plan;
mod promote;
mod records;
mod review;
mod saved_offsets;
mod source_config;
mod tail;

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_client::{Properties, TaskSet, TopicPartition};
use ottla_config::topic::mirror as keys;
use ottla_import::mirror::{copies, releasable};
use ottla_protocol::ErrorCode;
use ottla_status::recovery::MirrorStatus;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub use definition::{Definition, Selection};
pub use failback::Failback;
pub use ottla_import::mirror::failback::{FailbackPlan, FailbackTopic, Tail};
pub use ottla_import::mirror::records::ReleaseOptions;
pub use ottla_import::mirror::release::ReleasedTopic;
pub use plan::FailoverPlan;
pub use promote::{Fence, Promotion};
pub use source_config::{ALLOWED_LOCATIONS, shown_setting};

use crate::capture::TopicFilter;
use crate::error::{check, only};
use crate::import::Destination;
use crate::progress::Countdown;
use crate::{Admin, ConfigChange, ConfigResourceType, Error, NewTopic, Result};
use definition::{Target, owner, topic_name};
use logs::Log;
use records::{State, Status};

/// How long a description waits for one mirror's records.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(4);
/// An agent that has recorded nothing for this long is not running.
const SILENCE_MS: i64 = 30_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The size of the largest compressed point, and of a segment.
const MAX_RECORD_BYTES: usize = 16 << 20;

/// Gets a sentence for each step of a long operation.
pub type Progress<'a> = &'a mut (dyn FnMut(&str) + Send);

/// A mirror to create.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct NewMirror {
    /// The source's bootstrap servers.
    pub source: String,
    /// The client properties for the source. A broker opens only the files and URLs that [`ALLOWED_LOCATIONS`] lists.
    pub properties: Properties,
    /// The source's cluster ID. Without it, the mirror keeps to the first cluster that it reaches.
    pub source_cluster_id: Option<String>,
    /// The topics to copy, as for [`TopicFilter::new`].
    pub topics: Option<String>,
    /// The topics to leave out.
    pub exclude: Option<String>,
    /// The limit in bytes per second.
    pub throttle: Option<u64>,
    /// Whether to copy no ACLs and no SCRAM users, so that the destination's own decide who may read the copies.
    pub no_acls: bool,
}

/// An existing mirror.
struct Mirror {
    definition: Definition,
    log: Log,
}

impl Mirror {
    async fn status(&self) -> Result<Status> {
        Ok(self.log.status().await?.0)
    }

    /// Returns the target of a mirror that has not been asked to release its topics.
    async fn unreleased_target(&self) -> Result<Target> {
        let (status, target, name) = (self.status().await?, self.definition.target()?, &self.definition.name);
        if status.state == State::Stopped {
            return Err(Error::failed(format!(
                "the mirror {name} has stopped, and its topics are ordinary ones"
            )));
        } else if status.release_offset.is_some() || status.open_request(target.release.as_ref()).is_some() {
            return Err(Error::failed(format!(
                "the mirror {name} is releasing its topics\n    next: ottla mirror failover {name} --yes waits for that"
            )));
        }
        Ok(Target { release: None, ..target.clone() })
    }

    /// Reads the status until `done` returns a value. After `limit`, fails with the mirror's problem.
    async fn wait<T>(
        &self,
        limit: Duration,
        what: &str,
        mut done: impl FnMut(&Status) -> Result<Option<T>>,
    ) -> Result<T> {
        let (until, mut why) = (Instant::now() + limit, "its records cannot be read".to_owned());
        while let Ok(status) = timeout_at(until, self.status()).await {
            match status {
                Ok(status) => match done(&status)? {
                    Some(value) => return Ok(value),
                    None => {
                        let problem = self.describe(&status).problem.map(|why| format!(": {why}"));
                        why = format!("it is {}{}", status.state.name(), problem.unwrap_or_default());
                    }
                },
                Err(error) if error.is(ErrorCode::TopicAuthorizationFailed) => return Err(error),
                Err(error) => why = error.to_string(),
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(Error::failed(format!(
            "the mirror {} has not {what} within {} s; {why}",
            self.definition.name,
            limit.as_secs()
        )))
    }

    /// Waits for a point that has everything that the source had committed before this call.
    async fn wait_for_point(&self, limit: Duration, progress: Progress<'_>) -> Result<Status> {
        // A point's time is the end of its survey, so only the second new point is known to have begun later.
        let (began_ms, mut seen) = (now_ms(), BTreeSet::new());
        let mut countdown = Countdown::default();
        self.wait(limit, "recorded a new point", |status| {
            let lag = status.topics.values().filter_map(|topic| topic.lag).fold(0, i64::saturating_add);
            if let Some(time_left) = countdown.observe("lag", lag.unsigned_abs(), Instant::now().into_std())
                && !time_left.is_empty()
                && lag > 0
            {
                progress(&format!("waiting for the mirror to catch up: {lag} offsets to go{time_left}"));
            }
            if status.state == State::Stopped {
                return Err(Error::failed(format!("the mirror {} has stopped", self.definition.name)));
            } else if seen.is_empty() || status.point_ms > Some(began_ms) {
                seen.insert(status.point_ms);
            }
            Ok((seen.len() > 2).then(|| status.clone()))
        })
        .await
    }

    fn describe(&self, status: &Status) -> MirrorStatus {
        let mut shown = records::describe(status, &self.definition);
        if status.state != State::Stopped && now_ms() - status.reported_ms > SILENCE_MS {
            shown.problem = Some(format!(
                "the leader of {} has not recorded a status lately; its log has the cause. If the cluster has ACLs, {}",
                self.log.at,
                agent::BROKER_ACLS
            ));
        }
        shown
    }
}

impl Admin {
    /// Describes the cluster's mirrors. An Apache Kafka cluster has none.
    ///
    /// A mirror whose records cannot be read has the state `unknown`, and the cause as its problem.
    pub async fn describe_mirrors(&self) -> Result<Vec<MirrorStatus>> {
        self.describe_mirrors_within(DESCRIBE_TIMEOUT).await
    }

    /// `limit` is the time for each mirror's records.
    pub(crate) async fn describe_mirrors_within(&self, limit: Duration) -> Result<Vec<MirrorStatus>> {
        let mut calls = TaskSet::default();
        for topic in self.cluster.metadata(None).await?.topics {
            let Some(name) = topic.name.as_deref().and_then(|name| name.strip_prefix(keys::TOPIC_PREFIX))
            else {
                continue;
            };
            let (admin, name) = (self.clone(), name.to_owned());
            calls.spawn(async move {
                let why = match timeout(limit, admin.describe_mirror(&name)).await {
                    Ok(Ok(status)) => return status,
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => format!("{} has no leader that responds", topic_name(&name)),
                };
                let mut status = MirrorStatus::default();
                (status.name, status.state, status.problem) = (name, "unknown".to_owned(), Some(why));
                status
            });
        }
        let mut mirrors = calls.join_all().await;
        mirrors.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(mirrors)
    }

    /// Describes one mirror.
    pub async fn describe_mirror(&self, name: &str) -> Result<MirrorStatus> {
        let mirror = self.mirror(name).await?;
        Ok(mirror.describe(&mirror.status().await?))
    }

    /// Waits for a point that has everything that the source had committed before this call, and describes the mirror.
    /// It reports the lag while it waits.
    pub async fn wait_for_mirror_point(
        &self,
        name: &str,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<MirrorStatus> {
        let mirror = self.mirror(name).await?;
        Ok(mirror.describe(&mirror.wait_for_point(limit, progress).await?))
    }

    /// Returns the patterns of the topics that the mirror copies.
    pub async fn mirror_selection(&self, name: &str) -> Result<Selection> {
        let Definition { topics, exclude, .. } = self.mirror(name).await?.definition;
        Ok(Selection::new(topics, exclude))
    }

    /// Replaces those patterns, and returns the topics that they no longer select. Their copies are kept, and stay read-only.
    pub async fn set_mirror_selection(&self, name: &str, selection: &Selection) -> Result<Vec<String>> {
        let Selection { topics, exclude } = selection.clone();
        let filter = TopicFilter::new(topics.as_deref(), exclude.as_deref())?;
        let mirror = self.mirror(name).await?;
        let target = mirror.unreleased_target().await?;
        let changes =
            vec![(keys::TOPICS, topics), (keys::EXCLUDE, exclude), (keys::TARGET, Some(target.text()))];
        self.alter_mirror(name, changes).await?;
        let copies = mirror.status().await?.topics.into_iter().filter(|(_, topic)| topic.id.is_some());
        Ok(copies.map(|(name, _)| name).filter(|name| !filter.matches(name)).collect())
    }

    /// Creates a mirror, and returns the read-only topics of an earlier one of that name, which it continues.
    pub async fn create_mirror(&self, name: &str, mirror: &NewMirror) -> Result<Vec<String>> {
        let copies = copies(Destination::connect(&self.cluster).await?.topics().await?, &owner(name));
        self.create_mirror_topic(name, mirror, None, false).await?;
        Ok(copies.into_keys().collect())
    }

    async fn create_mirror_topic(
        &self,
        name: &str,
        mirror: &NewMirror,
        current_at_ms: Option<i64>,
        validate_only: bool,
    ) -> Result<()> {
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if !(1..=200).contains(&name.len()) || !name.bytes().all(is_legal) {
            return Err(Error::failed(
                "a mirror's name has 1 to 200 ASCII letters, digits, '.', '_' and '-'".to_owned(),
            ));
        } else if mirror.source_cluster_id == Some(self.cluster.cluster_id()) {
            return Err(Error::failed(format!(
                "{} is the destination itself, or has its cluster ID\n    next: give another cluster as the source",
                mirror.source
            )));
        }
        TopicFilter::new(mirror.topics.as_deref(), mirror.exclude.as_deref())?;
        // A broker that is down for a moment must not lower the replication factor for ever.
        let replicas = self.cluster.describe_listed(false).await?.brokers.len().clamp(1, 3);
        // A failback resumes its mirror once the tails are removed.
        let (source_cluster, paused) = (mirror.source_cluster_id.clone(), current_at_ms.is_some());
        let target =
            Target { paused, source_cluster, current_at_ms, no_acls: mirror.no_acls, ..Target::default() };
        let text = |value: &dyn ToString| Some(value.to_string());
        let configs = [
            ("cleanup.policy", text(&"compact")),
            ("compression.type", text(&"producer")),
            // A release must survive a power loss, as the changes of the topics' states do.
            ("flush.messages", text(&1)),
            ("max.message.bytes", text(&MAX_RECORD_BYTES)),
            ("min.compaction.lag.ms", text(&0)),
            // A failover must be possible with one broker down.
            ("min.insync.replicas", text(&(replicas - 1).max(1))),
            ("segment.bytes", text(&MAX_RECORD_BYTES)),
            ("segment.ms", text(&600_000)),
            ("unclean.leader.election.enable", text(&false)),
            (keys::SOURCE, text(&mirror.source)),
            (keys::SOURCE_CONFIG, source_config::encode(&mirror.properties)?),
            (keys::TOPICS, mirror.topics.clone()),
            (keys::EXCLUDE, mirror.exclude.clone()),
            (keys::THROTTLE, mirror.throttle.map(|rate| rate.to_string())),
            (keys::TARGET, Some(target.text())),
        ];
        let configs = configs.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect();
        let topic = NewTopic::new(&topic_name(name), Some(1), Some(replicas as i16)).configs(configs);
        match only(self.create_topics(vec![topic], validate_only).await?)?.1 {
            Err(error) if error.is(ErrorCode::TopicAlreadyExists) => Err(Error::rejected(
                ErrorCode::TopicAlreadyExists,
                Some(format!("the mirror {name} exists already\n    next: ottla mirror status {name}")),
            )),
            result => result.map(drop),
        }
    }

    /// Stops the copying. A failover stays possible.
    pub async fn pause_mirror(&self, name: &str, limit: Duration) -> Result<()> {
        let mirror = self.mirror(name).await?;
        self.set_target(name, &Target { paused: true, ..mirror.unreleased_target().await? }).await?;
        mirror.wait(limit, "paused", |status| Ok((status.state == State::Paused).then_some(()))).await
    }

    /// Continues the copying, if it was paused. A `throttle` of 0 removes the limit, and `properties` replace the source's.
    pub async fn resume_mirror(
        &self,
        name: &str,
        throttle: Option<u64>,
        properties: Option<&Properties>,
    ) -> Result<()> {
        let target = Target { paused: false, ..self.mirror(name).await?.unreleased_target().await? };
        let mut changes = vec![(keys::TARGET, Some(target.text()))];
        changes.extend(throttle.map(|rate| (keys::THROTTLE, (rate > 0).then(|| rate.to_string()))));
        changes.extend(
            properties.map(source_config::encode).transpose()?.map(|text| (keys::SOURCE_CONFIG, text)),
        );
        self.alter_mirror(name, changes).await
    }

    /// Deletes a mirror, or with `validate_only` checks that it can be. Returns the topics that stay read-only until a new
    /// mirror of the same name releases them.
    pub async fn delete_mirror(&self, name: &str, validate_only: bool) -> Result<Vec<String>> {
        let mirror = self.mirror(name).await?;
        let copies = releasable(Destination::connect(&self.cluster).await?.topics().await?, &owner(name));
        // Without read-only topics, nothing depends on the records, so they need not be readable.
        if !copies.is_empty() {
            match mirror.status().await {
                Ok(status) if status.state == State::Stopped => {}
                Err(_) if mirror.definition.target().is_ok_and(|target| target.release.is_none()) => {}
                _ => drop(mirror.unreleased_target().await?),
            }
        }
        if !validate_only {
            self.delete_topic_by_id(mirror.log.topic_id).await?;
        }
        Ok(copies.into_keys().collect())
    }

    async fn mirror(&self, name: &str) -> Result<Mirror> {
        self.find_mirror(name).await?.ok_or_else(|| {
            Error::failed(format!(
                "the cluster has no mirror {name}\n    next: run ottla mirror list against the destination"
            ))
        })
    }

    async fn find_mirror(&self, name: &str) -> Result<Option<Mirror>> {
        let topic = topic_name(name);
        let found = only(self.cluster.metadata(Some(&[&topic])).await?.topics)?;
        match check(found.error_code, None) {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
            result => result?,
        }
        let configs = self.describe_configs(ConfigResourceType::Topic, &topic, None).await?;
        let definition =
            Definition::read(name, &|key| configs.iter().find(|it| it.name == key)?.value.clone());
        let log = Log {
            cluster: self.cluster.clone(),
            at: TopicPartition::new(topic, 0),
            topic_id: found.topic_id,
        };
        Ok(Some(Mirror { definition, log }))
    }

    async fn set_target(&self, name: &str, target: &Target) -> Result<()> {
        self.alter_mirror(name, vec![(keys::TARGET, Some(target.text()))]).await
    }

    async fn remove_source_config(&self, name: &str) -> Result<()> {
        self.alter_mirror(name, vec![(keys::SOURCE_CONFIG, None)]).await
    }

    async fn alter_mirror(&self, name: &str, changes: Vec<(&str, Option<String>)>) -> Result<()> {
        self.alter_configs(
            vec![ConfigChange::new(ConfigResourceType::Topic, &topic_name(name), changes)],
            false,
        )
        .await
    }
}
