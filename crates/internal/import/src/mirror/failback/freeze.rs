//! The first step of a failback: stops the old source's producers, and waits until their transactions have ended.
//!
//! Later phases acknowledge a marker without writing it, so a transaction that was still open could commit without its records.

use super::{Clusters, Failback, OffsetQuery, Side};
use crate::mirror::{Refusal, Reports, Topics, inspect_leaders};
use crate::{ImportState, Phase, TopicChange};

impl Failback {
    /// Freezes the old source's topics that have not reached a later phase. Returns all that are not cut yet, in their new
    /// states. It gives up after `limit_ms`.
    pub async fn freeze<C: Clusters>(&self, clusters: &mut C, limit_ms: i64) -> Result<Topics, C::Error> {
        let (mut topics, _) = self.divide(clusters.topics(Side::Old).await?);
        let mut frozen = topics.clone();
        frozen.retain(|_, topic| topic.state.as_ref().is_none_or(|state| state.phase == Phase::Frozen));
        if frozen.is_empty() {
            return Ok(topics);
        }
        for (name, topic) in frozen.iter_mut().filter(|(_, topic)| topic.state.is_none()) {
            topic.state = Some(ImportState::new(Phase::Frozen, &self.owner, topic.id));
            clusters.change_topic(name, &TopicChange::new(topic.id, None, topic.state.clone())).await?;
        }
        let until_ms = clusters.now_ms() + limit_ms;
        let logs = self.await_leaders(clusters, &frozen, limit_ms).await?;
        await_transactions(clusters, logs, until_ms).await?;
        topics.extend(frozen);
        Ok(topics)
    }

    /// Returns the logs once their leaders reject producers. A leader does not report the phase, but one that has a later
    /// leader epoch has also seen the freeze.
    async fn await_leaders<C: Clusters>(
        &self,
        clusters: &mut C,
        frozen: &Topics,
        limit_ms: i64,
    ) -> Result<Reports, C::Error> {
        let inspections = inspect_leaders(frozen);
        let before = clusters.ask_leaders(Side::Old, inspections.clone()).await?;
        for (name, topic) in frozen {
            let mut change = TopicChange::new(topic.id, topic.state.clone(), topic.state.clone());
            change.epoch_step = 1;
            clusters.change_topic(name, &change).await?;
        }
        let until_ms = clusters.now_ms() + limit_ms;
        loop {
            let logs = clusters.ask_leaders(Side::Old, inspections.clone()).await?;
            let mut old = before.iter();
            match old.find(|(id, old)| logs.get(*id).is_none_or(|new| new.leader_epoch <= old.leader_epoch)) {
                None => return Ok(logs),
                Some((id, _)) if clusters.now_ms() > until_ms => {
                    return Err(Refusal(format!("the leader of {id} has not made it read-only")).into());
                }
                Some(_) => clusters.pause().await,
            }
        }
    }
}

/// Waits until the last stable offsets have reached the ends of the logs.
async fn await_transactions<C: Clusters>(
    clusters: &mut C,
    mut open: Reports,
    until_ms: i64,
) -> Result<(), C::Error> {
    let mut is_reported = false;
    loop {
        let queries = open.keys().map(|id| (id.clone(), OffsetQuery::Stable)).collect();
        let stable = clusters.list_offsets(Side::Old, queries).await?;
        open.retain(|id, report| stable.get(id).is_none_or(|stable| *stable < report.end_offset));
        let Some(id) = open.keys().next() else { return Ok(()) };
        let why = format!("{id} has an open transaction, or records that are not replicated");
        if clusters.now_ms() > until_ms {
            let next = "wait for the transaction's timeout, or end it with kafka-transactions forceTerminateTransaction";
            return Err(Refusal(format!("{why}\n    next: {next}")).into());
        } else if !std::mem::replace(&mut is_reported, true) {
            clusters.report(&format!("waiting: {why}"));
        }
        clusters.pause().await;
    }
}
