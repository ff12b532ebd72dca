//! The first step of a failback: stops the old source's producers, and waits until their transactions have ended.
//!
//! Later phases acknowledge a marker without writing it, so a transaction that was still open could commit without its records.

use std::time::Duration;

use ottla_client::{Cluster, Isolation, TopicPartition};
use ottla_import::{ImportState, PartitionId, Phase, TopicChange};
use tokio::time::{Instant, sleep};

use super::plan::{Topics, inspect};
use super::{POLL_INTERVAL, Progress, logs};
use crate::import::Destination;
use crate::{Error, Result};

/// Freezes the topics that have not reached a later phase, and updates their states in `topics`.
pub(super) async fn run(
    cluster: &Cluster,
    topics: &mut Topics,
    owner: &str,
    limit: Duration,
    progress: Progress<'_>,
) -> Result<()> {
    let (destination, mut frozen) = (Destination::connect(cluster).await?, topics.clone());
    frozen.retain(|_, topic| topic.state.as_ref().is_none_or(|state| state.phase == Phase::Frozen));
    if frozen.is_empty() {
        return Ok(());
    }
    for (name, topic) in &mut frozen {
        if topic.state.is_none() {
            topic.state = Some(ImportState::new(Phase::Frozen, owner, topic.id));
            destination.change_topic(name, &TopicChange::new(topic.id, None, topic.state.clone())).await?;
        }
    }
    // A leader does not report the phase, but one that has a later leader epoch has also seen the freeze.
    let before = inspect(&destination, &frozen, owner).await?;
    for (name, topic) in &frozen {
        let mut change = TopicChange::new(topic.id, topic.state.clone(), topic.state.clone());
        change.epoch_step = 1;
        destination.change_topic(name, &change).await?;
    }
    let until = Instant::now() + limit;
    let mut open = loop {
        let reports = inspect(&destination, &frozen, owner).await?;
        match before
            .iter()
            .find(|(id, old)| reports.get(*id).is_none_or(|new| new.leader_epoch <= old.leader_epoch))
        {
            None => break reports,
            Some((id, _)) if Instant::now() > until => {
                return Err(Error::failed(format!("the leader of {id} has not made it read-only")));
            }
            Some(_) => sleep(POLL_INTERVAL).await,
        }
    };
    let (at, mut is_reported) = (|id: &PartitionId| TopicPartition::new(id.topic.clone(), id.index), false);
    loop {
        let partitions: Vec<TopicPartition> = open.keys().map(at).collect();
        let stable =
            logs::retried(|| logs::ends(cluster, partitions.clone(), Isolation::ReadCommitted)).await?;
        open.retain(|id, report| stable.get(&at(id)).is_none_or(|stable| *stable < report.end_offset));
        let Some(id) = open.keys().next() else { break };
        let why = format!("{id} has an open transaction, or records that are not replicated");
        if Instant::now() > until {
            return Err(Error::failed(format!(
                "{why}\n    next: wait for the transaction's timeout, or end it with kafka-transactions forceTerminateTransaction"
            )));
        } else if !std::mem::replace(&mut is_reported, true) {
            progress(&format!("waiting: {why}"));
        }
        sleep(POLL_INTERVAL).await;
    }
    topics.extend(frozen);
    Ok(())
}
