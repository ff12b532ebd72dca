//! Turns a mirror's old source into a mirror of the cluster that has taken over, and copies only the difference.
//!
//! A failback is a sequence of steps, so it is written as `async` functions, from which the compiler makes the state machine. It
//! needs no runtime, and reaches the outside only through [`Clusters`]. Its progress is the import states of the old source's
//! topics, so it continues when it is run again after any step. `docs/formats/mirror.md` lists the steps.

mod clusters;
mod freeze;
mod gaps;
mod plan;
mod recopy;

use std::collections::BTreeMap;

use ottla_base::{mutant, uuid_text};
use uuid::Uuid;

use super::records::Release;
use super::{Refusal, Reports, Topics, to_each};
use crate::command::{Command, Report, Request, Verdict};
use crate::{ImportState, PartitionId, Phase, TopicChange};
pub use clusters::{Clusters, OffsetQuery, Side};
pub use plan::{FailbackPlan, FailbackTopic, Tail};
pub use recopy::Cleanup;

/// How long a step waits for the replicas.
const STEP_TIMEOUT_MS: i64 = 60_000;

/// One run of a failback. Call [`Failback::check`], [`Failback::freeze`] and [`Failback::hand_over`] in this order.
// Exhaustive: only `ottla-admin` and the simulator use this hidden module.
pub struct Failback {
    /// The owner in the import states of the mirror's topics.
    pub owner: String,
    /// The new primary's address, for messages.
    pub primary_address: String,
    /// Its topics when the run began.
    pub primary_topics: Topics,
    /// Its record of the failover or promotion.
    pub release: Release,
    pub schemas_topic: String,
    /// Whether the mirror's patterns select a name.
    pub is_selected: Box<dyn Fn(&str) -> bool + Send + Sync>,
}

/// Fails if the cluster that has taken over has handed the topics on.
pub fn check_primary(release: &Release, address: &str, topics: &Topics) -> Result<(), Refusal> {
    release.superseded(topics).map_or(Ok(()), |why| {
        Err(Refusal(format!(
            "{address} is no longer the primary: its {why}\n    next: give the cluster that has taken over last as --source"
        )))
    })
}

fn check_groups(plan: &FailbackPlan) -> Result<(), Refusal> {
    if plan.active_groups.is_empty() {
        return Ok(());
    }
    Err(Refusal(format!(
        "these groups need other offsets, and still have members at the old source: {}\n    next: stop their \
         consumers, wait for their sessions to expire, and run the command again",
        plan.active_groups.join(", ")
    )))
}

impl Failback {
    /// Returns the old source's topics that have not been cut yet, and the reason for each one that is left alone.
    fn divide(&self, mut old: Topics) -> (Topics, BTreeMap<String, String>) {
        let mut uncut = Topics::new();
        let mut notes = BTreeMap::new();
        for (name, cut) in &self.release.at.point.topics {
            let released_id = self.release.at.copies.get(name);
            let primary =
                self.primary_topics.get(name).filter(|it| released_id == Some(&uuid_text::encode(&it.id)));
            let note = match (old.remove(name), primary) {
                (None, _) => "does not exist here, and is copied from the start".to_owned(),
                (Some(_), None) => "was deleted at the new primary, and is left alone".to_owned(),
                (Some(topic), Some(primary)) => match &topic.state {
                    Some(state) if *state == ImportState::new(Phase::Copying, &self.owner, primary.id) => {
                        continue;
                    }
                    _ if uuid_text::encode(&topic.id) != cut.id => {
                        "is not the topic that was mirrored, and is left alone".to_owned()
                    }
                    Some(state) if state.owner != self.owner || state.phase > Phase::Truncating => {
                        format!("is {} for {}, and is left alone", state.phase, state.owner)
                    }
                    _ => {
                        uncut.insert(name.clone(), topic);
                        continue;
                    }
                },
            };
            notes.insert(name.clone(), note);
        }
        for (name, _) in old.into_iter().filter(|(name, it)| it.state.is_none() && (self.is_selected)(name)) {
            let note = "was not released by the mirror, so its records are only here; it is left alone";
            notes.insert(name, note.to_owned());
        }
        (uncut, notes)
    }

    /// Returns the import state that the reverse mirror's topic has in this phase.
    fn state(&self, name: &str, phase: Phase) -> Option<ImportState> {
        Some(ImportState::new(phase, &self.owner, self.primary_topics[name].id))
    }

    /// Fails if the failback would be refused after the freeze. It changes nothing.
    pub async fn check<C: Clusters>(&self, clusters: &mut C) -> Result<(), C::Error> {
        Ok(check_groups(&self.compare(clusters, false).await?)?)
    }

    /// Saves and removes the tails of the frozen `topics`, and returns what it has done once the reverse mirror runs.
    pub async fn hand_over<C: Clusters>(
        &self,
        clusters: &mut C,
        topics: &Topics,
    ) -> Result<FailbackPlan, C::Error> {
        // The mirror comes first, because only its failover makes the topics writable without the primary.
        clusters.hold_mirror(!topics.is_empty()).await?;
        self.stop_markers(clusters, topics).await?;
        let mut plan = self.plan(clusters).await?;
        check_groups(&plan)?;
        self.save(clusters, &mut plan, topics).await?;
        // Saving may have taken long, and nothing is removed unless the primary still has the topics.
        self.confirm_primary(&clusters.topics(Side::Primary).await?, topics)?;
        self.remove_tails(clusters, &plan, topics).await?;
        clusters.start_mirror().await?;
        Ok(plan)
    }

    /// Moves the topics to the phase `Truncating`, and waits until their logs no longer change.
    async fn stop_markers<C: Clusters>(&self, clusters: &mut C, topics: &Topics) -> Result<(), C::Error> {
        for (name, topic) in topics {
            let change = TopicChange::new(topic.id, topic.state.clone(), self.state(name, Phase::Truncating));
            clusters.change_topic(name, &change).await?;
        }
        // Only a leader that rejects producers accepts this command, which removes nothing.
        let probe = to_each(topics, &self.owner, &Command::Truncate { end_offset: i64::MAX - 1 });
        let is_still = |it: &Report| it.verdict != Verdict::WrongState && it.high_watermark >= it.end_offset;
        self.settle(clusters, probe, "become read-only", is_still).await
    }

    async fn save<C: Clusters>(
        &self,
        clusters: &mut C,
        plan: &mut FailbackPlan,
        topics: &Topics,
    ) -> Result<(), C::Error> {
        for topic in &plan.topics {
            let Some(local) = topics.get(&topic.name) else { continue };
            for tail in topic.heads.iter().chain(&topic.tails) {
                let id = PartitionId::new(topic.name.as_str(), tail.partition);
                plan.saved.extend(clusters.save(&id, local.id, tail).await?);
            }
        }
        if !plan.saved.is_empty() {
            clusters.report(&format!("saved the records in {} files", plan.saved.len()));
        }
        Ok(())
    }

    fn confirm_primary(&self, current: &Topics, topics: &Topics) -> Result<(), Refusal> {
        check_primary(&self.release, &self.primary_address, current)?;
        let is_gone =
            |name: &&String| current.get(*name).is_none_or(|it| it.id != self.primary_topics[*name].id);
        let deleted = topics.keys().find(is_gone);
        deleted.map_or(Ok(()), |name| Err(Refusal(format!("{name} was deleted at {}", self.primary_address))))
    }

    /// Truncates or deletes each topic, and hands it to the reverse mirror.
    async fn remove_tails<C: Clusters>(
        &self,
        clusters: &mut C,
        plan: &FailbackPlan,
        topics: &Topics,
    ) -> Result<(), C::Error> {
        let planned: Vec<&FailbackTopic> =
            plan.topics.iter().filter(|it| topics.contains_key(&it.name)).collect();
        let mut truncations = Vec::new();
        let mut recopied = Vec::new();
        for FailbackTopic { name, is_copied_again, .. } in &planned {
            if *is_copied_again {
                recopied.push(name.as_str());
                continue;
            }
            for index in 0..topics[name].partitions {
                let id = PartitionId::new(name.as_str(), index);
                let changed = || Refusal(format!("{name} has changed during the failback"));
                let end_offset = *plan.cuts.get(&id).ok_or_else(changed)?;
                truncations
                    .push((id, Request::new(topics[name].id, &self.owner, Command::Truncate { end_offset })));
            }
        }
        if !recopied.is_empty() {
            clusters.record_deletions(recopied, &plan.lowered).await?;
        }
        // The offsets go first: after a failover in between, a group beyond a log's end would skip new records.
        clusters.commit(&plan.lowered).await?;
        let is_done = |it: &Report| it.verdict == Verdict::Done || mutant::is("failback-awaits-no-replica");
        self.settle(clusters, truncations, "removed its tail on every replica", is_done).await?;
        for FailbackTopic { name, is_copied_again, .. } in planned {
            // Before a deletion, the controller confirms that no failover has released the topic meanwhile.
            let next = if *is_copied_again { Phase::Truncating } else { Phase::Copying };
            let change = TopicChange::new(
                topics[name].id,
                self.state(name, Phase::Truncating),
                self.state(name, next),
            );
            clusters.change_topic(name, &change).await?;
            if *is_copied_again {
                clusters.delete_topic(topics[name].id).await?;
            }
        }
        Ok(())
    }

    /// Repeats each request until its report is as wanted.
    async fn settle<C: Clusters>(
        &self,
        clusters: &mut C,
        mut requests: Vec<(PartitionId, Request)>,
        what: &str,
        is_done: fn(&Report) -> bool,
    ) -> Result<(), C::Error> {
        let mut until_ms = clusters.now_ms() + STEP_TIMEOUT_MS;
        let mut raised = BTreeMap::new();
        loop {
            let reports = clusters.ask_leaders(Side::Old, requests.clone()).await?;
            requests.retain(|(id, _)| !reports.get(id).is_some_and(is_done));
            let Some((id, _)) = requests.first() else { return Ok(()) };
            let is_final =
                |it: &Report| it.verdict == Verdict::Unreachable && it.high_watermark >= it.end_offset;
            if clusters.now_ms() > until_ms || reports.get(id).is_some_and(is_final) {
                let why = format!(
                    "{id} has not {what}\n    next: start all of its replicas, and run the command again"
                );
                return Err(Refusal(why).into());
            }
            // This time grows with the number of topics, and is not spent waiting for the replicas.
            let began_ms = clusters.now_ms();
            for (name, change) in self.epoch_changes(&requests, &reports, &mut raised) {
                clusters.change_topic(name, &change).await?;
            }
            until_ms += clusters.now_ms() - began_ms;
            clusters.pause().await;
        }
    }

    /// Gives a new leader epoch to each partition whose truncation needs one in order to settle. `raised` has the epochs
    /// of earlier calls, which a leader may not know yet.
    fn epoch_changes<'a>(
        &self,
        requests: &'a [(PartitionId, Request)],
        reports: &Reports,
        raised: &mut BTreeMap<PartitionId, i32>,
    ) -> Vec<(&'a str, TopicChange)> {
        let mut wanted: BTreeMap<(&str, Uuid), Vec<(i32, i32)>> = BTreeMap::new();
        for (id, request) in requests {
            if let Some(report) = reports.get(id).filter(|it| it.verdict == Verdict::NeedsEpoch) {
                let epoch = report.leader_epoch.saturating_add(1);
                if raised.insert(id.clone(), epoch) != Some(epoch) {
                    wanted.entry((&id.topic, request.topic_id)).or_default().push((id.index, epoch));
                }
            }
        }
        let mut changes = Vec::new();
        for ((name, id), epochs) in wanted {
            let state = self.state(name, Phase::Truncating);
            for epochs in epochs.chunks(TopicChange::MAX_EPOCHS) {
                let mut change = TopicChange::new(id, state.clone(), state.clone());
                change.min_epochs = epochs.to_vec();
                changes.push((name, change));
            }
        }
        changes
    }
}
