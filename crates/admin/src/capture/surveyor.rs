//! Reads the end offsets from which points are found.
//!
//! A survey is a series of ListOffsets requests for all partitions. Their order is what makes a point consistent; it is described at
//! [`Coordinators`](ottla_import::tracker::Coordinators).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_base::random::Random;
use ottla_client::Isolation::{ReadCommitted, ReadUncommitted};
use ottla_import::GroupOffsets;
use ottla_import::importer::Failure;
use ottla_import::tracker::{Ends, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::groups;
use super::readings::{EARLIEST, LATEST, Step, SurveyError};
use super::shared::Shared;
use super::shares::Shares;
use super::state::Plan;
use crate::links::Brokers;

/// The delay after a survey without a point. Each survey narrows the bounds for the next, and the jitter keeps them from
/// meeting a producer in the same phase every time.
const MIN_RETRY_MS: u64 = 20;
const JITTER_MS: i64 = 80;
const RETRY_PER_PARTITION: Duration = Duration::from_micros(50);

type Attempt<T> = Result<T, SurveyError>;

struct Surveyor {
    shared: Arc<Shared>,
    shares: Shares,
    brokers: Brokers,
    /// The groups that had offsets in the last survey with hidden coordinators.
    groups: Vec<String>,
    has_warned: bool,
    /// The topic whose records a point must not lag behind.
    schemas_topic: Option<String>,
}

pub(super) async fn run(
    shared: Arc<Shared>,
    shares: Shares,
    interval: Duration,
    schemas_topic: Option<String>,
) {
    let brokers = Brokers::new(&shared.cluster);
    let mut surveyor = Surveyor {
        shared: shared.clone(),
        shares,
        brokers,
        groups: Vec::new(),
        has_warned: false,
        schemas_topic,
    };
    let mut random = Random::new(Uuid::new_v4().as_u128() as u64);
    loop {
        let (plan, nodes) = shared.take(|state| Some((state.plan()?, state.nodes.clone()))).await;
        surveyor.brokers.set_nodes(&nodes);
        let began = Instant::now();
        let mut retry = Duration::from_millis(MIN_RETRY_MS + random.below(JITTER_MS) as u64)
            + RETRY_PER_PARTITION * plan.partitions.len() as u32;
        // A survey need not wait for a stalled broker once its partitions have new leaders.
        let result = tokio::select! {
            result = surveyor.survey(&plan) => result,
            () = shared.until(|state| !state.is_valid(&plan)) => Ok(()),
        };
        if let Err(error) = result {
            if error.needs_operator() {
                retry = Duration::from_secs(1);
            }
            shared.update(|state| {
                match &error {
                    SurveyError::Topics(all) => {
                        all.iter().for_each(|(name, why)| state.fail_topic(name, why))
                    }
                    SurveyError::Broker(broker, failure) => state.fail_broker(*broker, failure),
                    SurveyError::Source(failure) => state.fail(failure),
                }
                state.request_refresh();
            });
        } else {
            let left = interval.saturating_sub(began.elapsed());
            if timeout(left, shared.until(|state| state.has_failed(&plan))).await.is_err() {
                continue;
            }
        }
        sleep(retry).await;
    }
}

impl Surveyor {
    async fn survey(&mut self, plan: &Plan) -> Attempt<()> {
        let mut ends = vec![Ends::default(); plan.partitions.len()];
        let shares = self.shares.latest().await;
        let groups = match plan.hidden {
            None => self.read_logs(plan, &mut ends).await.map(|()| None)?,
            Some(_) => Some(self.read_hidden(plan, &mut ends).await?),
        };
        let time_ms = now_ms();
        self.check_schemas(plan, &ends).await?;
        let lacks_offsets = plan.partitions.iter().all(|it| *it.id.topic != *OFFSETS_TOPIC);
        if plan.hidden.is_none() && lacks_offsets && groups::exist(&mut self.brokers).await? {
            self.shared.update(|state| state.update_hiding(|hiding| hiding.has_groups = true));
        }
        let refresh = self.shared.update(|state| state.request_refresh());
        self.shared.until(|state| state.refreshes_done >= refresh).await;
        self.shares.note_survey(time_ms, shares);
        let is_valid = self.shared.update(|state| {
            state.add_survey(plan, &ends, groups, time_ms);
            state.is_valid(plan)
        });
        if let Some(why) = plan.hidden.as_ref().filter(|_| is_valid && !self.has_warned) {
            self.has_warned = true;
            tracing::warn!("{}", super::without_coordinators(why));
        }
        Ok(())
    }

    /// Brokers respond at different times, so the ends may have a record, but not the schema that was registered just before it.
    async fn check_schemas(&mut self, plan: &Plan, ends: &[Ends]) -> Attempt<()> {
        let Some(topic) = &self.schemas_topic else { return Ok(()) };
        let step = Step::new(&plan.partitions, ReadCommitted, |it| (it == topic).then_some(LATEST))?;
        let responses = step.send(&mut self.brokers).await?;
        let mut has_grown = false;
        step.read(&mut self.brokers, &responses, &mut |index, offset| {
            has_grown |= offset > ends[index].first
        })?;
        if has_grown {
            return Err(Failure::Retriable(format!("waiting for a pause in the writes to {topic}")).into());
        }
        Ok(())
    }

    async fn read_logs(&mut self, plan: &Plan, ends: &mut [Ends]) -> Attempt<()> {
        let before = Step::new(&plan.partitions, ReadUncommitted, |topic| match topic {
            TRANSACTIONS_TOPIC => None,
            OFFSETS_TOPIC => Some(LATEST),
            _ => Some(EARLIEST),
        })?;
        let states =
            Step::new(&plan.partitions, ReadUncommitted, |it| (it == TRANSACTIONS_TOPIC).then_some(LATEST))?;
        let others =
            Step::new(&plan.partitions, ReadUncommitted, |it| (it != TRANSACTIONS_TOPIC).then_some(LATEST))?;
        let brokers = &mut self.brokers;
        let responses = before.send(brokers).await?;
        before.read(brokers, &responses, &mut |index, offset| ends[index].before = offset)?;
        let first = [states.send(brokers).await?, others.send(brokers).await?];
        // Without transactions, no cut moves beyond the first reading.
        let second = match states.is_empty() {
            true => None,
            false => Some([states.send(brokers).await?, others.send(brokers).await?]),
        };
        for (at, step) in [&states, &others].into_iter().enumerate() {
            step.read(brokers, &first[at], &mut |index, offset| {
                (ends[index].first, ends[index].second) = (offset, offset);
            })?;
            if let Some(second) = &second {
                step.read(brokers, &second[at], &mut |index, offset| ends[index].second = offset)?;
            }
        }
        Ok(())
    }

    async fn read_hidden(&mut self, plan: &Plan, ends: &mut [Ends]) -> Attempt<GroupOffsets> {
        let before = Step::new(&plan.partitions, ReadUncommitted, |_| Some(EARLIEST))?;
        let first = Step::new(&plan.partitions, ReadCommitted, |_| Some(LATEST))?;
        let second = Step::new(&plan.partitions, ReadUncommitted, |_| Some(LATEST))?;
        let mut topics = BTreeSet::new();
        topics.extend(plan.partitions.iter().map(|it| &*it.id.topic));
        let brokers = &mut self.brokers;
        let (starts, stable) = (before.send(brokers).await?, first.send(brokers).await?);
        let groups::Found { offsets: groups, denied } = groups::offsets(brokers, &topics).await?;
        let high_watermarks = second.send(brokers).await?;
        self.shared.update(|state| state.denied_groups = denied);
        before.read(brokers, &starts, &mut |index, offset| ends[index].before = offset)?;
        first.read(brokers, &stable, &mut |index, offset| ends[index].first = offset)?;
        second.read(brokers, &high_watermarks, &mut |index, offset| ends[index].second = offset)?;
        // No broker may list a group that is moving to another coordinator.
        let known = std::mem::replace(&mut self.groups, groups.keys().cloned().collect());
        match known.iter().find(|group| !groups.contains_key(*group)) {
            Some(group) => {
                Err(Failure::Retriable(format!("confirming that group {group} was deleted")).into())
            }
            None => Ok(groups),
        }
    }
}
