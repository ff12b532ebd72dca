//! Sets Kafka's replication throttles for the duration of a rebalance, and restores the earlier ones.
//!
//! Each topic and broker shows what a run has changed in it, so a later run can undo an interrupted one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, TopicPartition};
use ottla_metadata::balance::throttled_replicas::{KEYS, Owner};

use super::configs::{self, Values};
use super::{Changes, Observer, describe, layout, rates};
use crate::{Admin, Assignment, ConfigChange, ConfigResourceType, Reassignments, Throttles};

/// How long, and how often, to check whether a broker has applied a change of its rates.
const APPLY_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Throttles the ongoing moves and those in `changes`.
pub(super) async fn set(
    cluster: &Cluster,
    ongoing: &Reassignments,
    changes: Option<&Changes>,
    rate: i64,
) -> Result<(), String> {
    let (mut now, mut then) = (Assignment::new(), Assignment::new());
    for (changes, at) in changes.into_iter().flat_map(|c| c.partitions().into_iter().map(move |at| (c, at))) {
        let placed = &changes.now[at];
        let name = TopicPartition::new(placed.topic.as_str(), placed.partition);
        now.insert(name.clone(), placed.replicas.clone());
        then.insert(name, changes.then[at].replicas.clone());
    }
    let lists = Throttles::of(ongoing, &then, &now).replicas;
    let brokers = readable_rates(cluster).await?;
    if let Some(id) = alive(cluster).into_iter().find(|id| !brokers.contains_key(id)) {
        return Err(format!(
            "failed to throttle broker {id}: its current rates cannot be read, so they could not be restored\n    next: allow \
             DescribeConfigs and AlterConfigs on the cluster"
        ));
    }
    change_rates(cluster, brokers, |values| rates::replaced(values, rate)).await?;
    let topics = configs::of_topics(cluster, lists.keys().cloned(), &KEYS).await?;
    if let Some(topic) = lists.keys().find(|topic| !topics.contains_key(*topic)) {
        return Err(format!(
            "failed to throttle topic {topic}: it was deleted, or no ACL allows AlterConfigs on it\n    next: check the ACLs, and run the command again"
        ));
    }
    change_lists(cluster, topics, &lists).await
}

fn alive(cluster: &Cluster) -> BTreeSet<i32> {
    cluster.nodes().into_iter().filter(|node| !node.fenced).map(|node| node.id).collect_btree()
}

/// Returns the dynamic configuration of each live broker that the user may describe.
async fn readable_rates(cluster: &Cluster) -> Result<BTreeMap<i32, Values>, String> {
    let mut brokers = BTreeMap::new();
    for id in alive(cluster) {
        brokers.extend(configs::of_broker(cluster, id).await?.map(|values| (id, values)));
    }
    Ok(brokers)
}

/// Changes the rates of `brokers`, and returns whether any differed.
async fn change_rates(
    cluster: &Cluster,
    brokers: BTreeMap<i32, Values>,
    change: impl Fn(&Values) -> Values,
) -> Result<bool, String> {
    let (mut resources, mut targets) = (Vec::new(), Vec::new());
    for (id, now) in brokers {
        let then = change(&now);
        if now != then {
            resources.push(ConfigChange::new(
                ConfigResourceType::Broker,
                &id.to_string(),
                rates::changes(&now, &then),
            ));
            targets.push((id, then));
        }
    }
    Admin::new(cluster).alter_configs(resources, false).await.map_err(describe)?;
    // The next change starts from what the brokers report.
    let start = Instant::now();
    for (id, then) in &targets {
        while configs::of_broker(cluster, *id).await?.is_some_and(|now| !now.keys().eq(then.keys()))
            && start.elapsed() < APPLY_TIMEOUT
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(!targets.is_empty())
}

/// Replaces the entries that a run has added to the lists of `topics` with those in `own`.
async fn change_lists(
    cluster: &Cluster,
    topics: BTreeMap<String, Values>,
    own: &BTreeMap<String, (String, String)>,
) -> Result<(), String> {
    let resources = topics.iter().map(|(topic, values)| {
        let own = own.get(topic).map_or(["", ""], |(leaders, followers)| [leaders, followers]);
        let lists = KEYS.into_iter().zip(own).filter_map(|(key, own)| {
            let list = values.get(key).and_then(Option::as_deref).unwrap_or_default();
            let edit = Owner::Command.edit(list, own.split(','))?;
            Some((key.to_owned(), edit.operation, edit.value))
        });
        ConfigChange::of_operations(ConfigResourceType::Topic, topic, lists)
    });
    Admin::new(cluster).alter_configs(resources.collect(), false).await.map_err(describe)
}

/// Returns the lists of the topics that a run has throttled.
async fn throttled_topics(cluster: &Cluster) -> Result<BTreeMap<String, Values>, String> {
    let metadata = cluster.metadata(None).await.map_err(|error| error.to_string())?;
    let mut topics =
        configs::of_topics(cluster, metadata.topics.into_iter().filter_map(|topic| topic.name), &KEYS)
            .await?;
    topics.retain(|_, lists| lists.values().flatten().any(|list| Owner::Command.has_entries(list)));
    Ok(topics)
}

/// Returns the lowest rate among the running brokers.
pub(super) async fn lowest_rate(cluster: &Cluster) -> Result<Option<i64>, String> {
    Ok(readable_rates(cluster).await?.values().filter_map(rates::current).min())
}

/// Returns whether a run's throttles are in place.
pub(super) async fn is_set(cluster: &Cluster) -> Result<bool, String> {
    Ok(readable_rates(cluster).await?.values().any(rates::are_replaced)
        || !throttled_topics(cluster).await?.is_empty())
}

/// Restores the throttles that were set before a run.
pub(super) async fn clear(cluster: &Cluster, observer: &mut dyn Observer) -> Result<(), String> {
    let topics = throttled_topics(cluster).await?;
    let had_lists = !topics.is_empty();
    change_lists(cluster, topics, &BTreeMap::new()).await?;
    let registered = layout::registered_brokers(cluster).await?;
    let brokers = readable_rates(cluster).await?;
    let skipped: Vec<i32> =
        registered.iter().map(|it| it.id).filter(|id| !brokers.contains_key(id)).collect();
    if change_rates(cluster, brokers, rates::restored).await? || had_lists {
        observer.info("removed the replication throttle");
        for id in skipped {
            observer.warning(&format!(
                "broker {id} is down or cannot be described, so it may still have the throttle of this run\n    next: when it \
                 is back, restore its own rates with ottla node undrain {id}"
            ));
        }
    }
    Ok(())
}
