//! Sends commands that do not come from an importer, and waits for all of their reports.

use std::collections::{BTreeMap, VecDeque};

use ottla_client::Cluster;
use ottla_import::PartitionId;
use ottla_import::command::Report;
use ottla_import::importer::Failure;

use super::produce::{self, Item};
use super::routes::Routes;
use super::{RETRY_FOR, Retries};
use crate::Result;
use crate::links::{Attempt, Brokers, Link, join_all};

#[derive(Debug, Clone, Copy)]
pub(super) enum Target {
    Leader,
    Replicas,
}

type Reports = BTreeMap<PartitionId, Vec<Report>>;

pub(super) async fn ask(cluster: &Cluster, mut items: Vec<Item>, target: Target) -> Result<Reports> {
    let (mut brokers, mut reports, retries) =
        (Brokers::new(cluster), Reports::new(), Retries::new(RETRY_FOR));
    while !items.is_empty() {
        if let Err(failure) = attempt(&mut brokers, &items, target, &mut reports).await {
            retries.after(failure).await?;
        }
        items.retain(|(id, _)| !reports.contains_key(id));
    }
    Ok(reports)
}

/// Adds the partitions whose targets have all responded to `reports`.
async fn attempt(
    brokers: &mut Brokers,
    items: &[Item],
    target: Target,
    reports: &mut Reports,
) -> Attempt<()> {
    let mut expected = BTreeMap::new();
    expected.extend(items.iter().map(|(id, request)| (request.topic_id, id.topic.to_string())));
    let routes = Routes::read(brokers, expected).await?;
    let (mut queues, mut failures) = (BTreeMap::<i32, VecDeque<Item>>::new(), Vec::new());
    for (id, request) in items {
        let targets = match target {
            Target::Leader => routes.leader(id, request.topic_id).map(|node| vec![node.id]),
            Target::Replicas => routes.replicas(id, request.topic_id).and_then(|replicas| {
                let down = |broker| {
                    Failure::Retriable(format!("broker {broker} has a replica of {id}, and is down"))
                };
                replicas
                    .iter()
                    .map(|it| routes.node(*it).map(|node| node.id).map_err(|_| down(*it)))
                    .collect()
            }),
        };
        match targets {
            Ok(targets) => {
                reports.entry(id.clone()).or_default();
                for broker in targets {
                    queues.entry(broker).or_default().push_back((id.clone(), request.clone()));
                }
            }
            Err(failure) => failures.push(failure),
        }
    }
    let mut calls = Vec::new();
    for link in brokers.links() {
        calls.extend(queues.remove(&link.id()).map(|queue| send_all(link, queue)));
    }
    // The brokers and the routes are from the same response.
    debug_assert!(queues.is_empty());
    for (id, result) in join_all(calls).await.into_iter().flatten() {
        match result {
            Ok(report) => reports.get_mut(&id).into_iter().for_each(|reports| reports.push(report)),
            Err(failure) => {
                reports.remove(&id);
                failures.push(failure);
            }
        }
    }
    failures.into_iter().max_by_key(|it| matches!(it, Failure::Fatal(_))).map_or(Ok(()), Err)
}

async fn send_all(link: &mut Link, mut queue: VecDeque<Item>) -> Vec<(PartitionId, Attempt<Report>)> {
    let mut results = Vec::new();
    while !queue.is_empty() {
        let batch = produce::take_batch(&mut queue);
        let reports = produce::send(link, &batch).await;
        results.extend(batch.into_iter().map(|(id, _)| id).zip(reports));
    }
    results
}
