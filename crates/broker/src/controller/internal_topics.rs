//! Creates the repartition and changelog topics of Kafka Streams applications on behalf of their members.
//! Concurrent attempts are deduplicated, and failures back off.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_base::import::STATE_KEY;
use ottla_config::topic::mirror;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use parking_lot::Mutex;
use tracing::{info, warn};

use super::{Client, ControllerHost};
use crate::mirror::check_unreserved;

/// The state of an attempt to create a topic.
enum Attempt {
    Underway,
    /// The error, and the end of the backoff.
    Failed(String, Instant),
}

/// The topic creations that are in progress or recently failed.
#[derive(Default)]
pub(crate) struct InternalTopics(Mutex<HashMap<String, Attempt>>);

impl InternalTopics {
    /// Returns `name (error)` for each of these topics that recently failed.
    pub(crate) fn failures(&self, topics: &[CreatableTopic]) -> Vec<String> {
        let attempts = self.0.lock();
        let failed = topics.iter().filter_map(|topic| match attempts.get(&topic.name) {
            Some(Attempt::Failed(why, until)) if *until > Instant::now() => {
                Some(format!("{} ({why})", topic.name))
            }
            _ => None,
        });
        failed.collect()
    }

    /// Claims and returns the topics that are neither in progress nor backing off. The caller must create
    /// them.
    fn claim(&self, mut topics: Vec<CreatableTopic>) -> Vec<CreatableTopic> {
        let (mut attempts, now) = (self.0.lock(), Instant::now());
        attempts.retain(|_, attempt| !matches!(attempt, Attempt::Failed(_, until) if *until <= now));
        topics.retain(|topic| !attempts.contains_key(&topic.name));
        attempts.extend(topics.iter().map(|topic| (topic.name.clone(), Attempt::Underway)));
        topics
    }

    fn settle(&self, name: &str, outcome: Result<(), String>, pause: Duration) {
        let mut attempts = self.0.lock();
        match outcome {
            Ok(()) => drop(attempts.remove(name)),
            Err(why) => {
                attempts.insert(name.to_owned(), Attempt::Failed(why, Instant::now() + pause));
            }
        }
    }

    /// Fails the topics whose settings would start an import or a mirror. That needs ALTER on the cluster, and the client has
    /// been authorized only to create topics.
    fn without_imports(&self, mut topics: Vec<CreatableTopic>, pause: Duration) -> Vec<CreatableTopic> {
        topics.retain(|topic| {
            let mut keys = topic.configs.iter().map(|config| config.name.as_str());
            let reserved = keys.find(|key| *key == STATE_KEY || key.starts_with(mirror::KEY_PREFIX));
            reserved
                .inspect(|key| self.settle(&topic.name, Err(format!("a topology cannot set {key}")), pause))
                .is_none()
        });
        topics
    }

    /// Creates topics for an authorized client, and returns the new ones. A topic that fails is not retried for `pause`.
    pub(crate) async fn make(
        self: Arc<Self>,
        controller: Arc<ControllerHost>,
        client: Client,
        topics: Vec<CreatableTopic>,
        pause: Duration,
    ) -> Vec<String> {
        let (mut topics, image) =
            (self.without_imports(self.claim(topics), pause), controller.replicas.image());
        topics.retain(|topic| {
            check_unreserved(&image, &topic.name)
                .map_err(|why| self.settle(&topic.name, Err(why), pause))
                .is_ok()
        });
        if topics.is_empty() {
            return Vec::new();
        }
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        let mut failed: HashMap<String, String> = HashMap::new();
        let mut created = Vec::new();
        match controller.create_topics_for(&client, topics).await {
            Ok(response) => {
                created
                    .extend(response.topics.iter().filter(|it| it.error_code == 0).map(|it| it.name.clone()));
                // Another broker may have created it first.
                let is_there = |code| [0, ErrorCode::TopicAlreadyExists.code()].contains(&code);
                for topic in response.topics.into_iter().filter(|topic| !is_there(topic.error_code)) {
                    let name = ErrorCode::from_i16(topic.error_code).map_or("unknown error", ErrorCode::name);
                    failed.insert(topic.name, topic.error_message.unwrap_or_else(|| name.to_owned()));
                }
            }
            Err(error) => failed.extend(names.iter().map(|name| (name.clone(), error.to_string()))),
        }
        for name in names {
            let outcome = failed.remove(&name).map_or(Ok(()), Err);
            match &outcome {
                Ok(()) => info!("topic {name} was created for a Kafka Streams application"),
                Err(why) => {
                    warn!("failed to create internal topic {name} for a Kafka Streams application: {why}")
                }
            }
            self.settle(&name, outcome, pause);
        }
        created
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::create_topics_request::CreatableTopicConfig;

    use super::*;

    #[test]
    fn a_topology_cannot_start_an_import_or_a_mirror() {
        let topics = [("a", STATE_KEY), ("b", mirror::SOURCE), ("c", "retention.ms")].map(|(name, key)| {
            let configs = vec![CreatableTopicConfig { name: key.into(), value: Some("1".into()) }];
            CreatableTopic { name: name.into(), configs, ..Default::default() }
        });
        let known = InternalTopics::default();
        assert_eq!(known.without_imports(topics.to_vec(), Duration::from_secs(60)), topics[2..]);
        assert_eq!(known.failures(&topics).len(), 2);
    }

    #[test]
    fn topic_is_created_once_and_retried_only_after_a_backoff() {
        let (known, long) = (InternalTopics::default(), Duration::from_secs(60));
        let topics = |names: &[&str]| -> Vec<CreatableTopic> {
            names.iter().map(|name| CreatableTopic { name: (*name).into(), ..Default::default() }).collect()
        };
        assert_eq!(known.claim(topics(&["a", "b"])).len(), 2);
        assert_eq!(known.claim(topics(&["a", "c"])), topics(&["c"]));
        known.settle("a", Err("no".into()), long);
        known.settle("b", Ok(()), long);
        known.settle("c", Err("no".into()), Duration::ZERO);
        assert_eq!(known.failures(&topics(&["a", "b", "c"])), ["a (no)"]);
        assert_eq!(known.claim(topics(&["a", "b", "c"])), topics(&["b", "c"]));
    }
}
