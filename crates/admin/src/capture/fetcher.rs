//! Fetches the partitions of one [`Lane`] with long polls, on a connection of its own.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_client::{ClusterError, TaskSet};
use ottla_import::PartitionId;
use ottla_import::importer::Failure;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::wire::Records;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::readings::{self, EARLIEST, LATEST};
use super::session::{SESSIONLESS, Session};
use super::shared::Shared;
use super::state::{FetchInfo, Lane, NextStep, State, Wanted};
use crate::links::{Attempt, Link, error_code, failure, rejected};

/// These versions validate a position by `last_fetched_epoch` (KIP-595).
const VERSIONS: RangeInclusive<i16> = 12..=17;
const TIMEOUT: Duration = Duration::from_secs(15);
/// The wait of a long poll, and of one that partitions may be waiting for.
const LONG_WAIT_MS: i32 = 500;
const SHORT_WAIT_MS: i32 = 25;
/// The least time between requests for the coordinators' topics after a small response. It only delays points.
const COORDINATORS_INTERVAL: Duration = Duration::from_millis(20);
/// How often idle partitions are recorded as current.
const CONFIRM_EVERY: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_millis(100);

/// Runs a fetcher for each lane that has partitions.
pub(super) async fn run_all(shared: Arc<Shared>, interval: Duration) {
    let mut fetchers = TaskSet::default();
    loop {
        tokio::select! {
            lane = shared.take(|state| state.new_lanes.pop()) => fetchers.spawn(run(shared.clone(), lane, interval)),
            Some(ended) = fetchers.join_next() => {
                if let Err(Ok(panic)) = ended.map_err(|error| error.try_into_panic()) {
                    std::panic::resume_unwind(panic);
                }
            }
        }
    }
}

struct Fetcher {
    lane: Lane,
    /// The least time between requests after a small response.
    interval: Duration,
    session: Session,
    /// The partitions that have failed, and when they are fetched again.
    paused: BTreeMap<PartitionId, Instant>,
    confirmed_at: Instant,
}

async fn run(shared: Arc<Shared>, lane: Lane, interval: Duration) {
    let interval = if lane.is_coordinators { COORDINATORS_INTERVAL } else { interval };
    let mut fetcher = Fetcher {
        lane,
        interval,
        session: Session::default(),
        paused: BTreeMap::new(),
        confirmed_at: Instant::now(),
    };
    let mut link: Option<Link> = None;
    loop {
        if !lane.is_coordinators {
            wait_for_turn(&shared).await;
        }
        let (request, node) = shared
            .take(|state| {
                let node = state.nodes.iter().find(|node| node.id == lane.broker).cloned();
                Some((fetcher.next_request(state), node))
            })
            .await;
        let Some(request) = request else {
            let Some(until) = fetcher.paused.values().min() else { return };
            _ = timeout_at(*until, shared.until(|state| state.has_changes(lane))).await;
            continue;
        };
        let result = match node {
            Some(node) => {
                let link = link.get_or_insert_with(|| Link::new(&shared.cluster, node.clone()));
                link.set_node(&node);
                fetcher.fetch(&shared, link, &request).await
            }
            None => Err(failure(ClusterError::UnknownNode(lane.broker))),
        };
        if let Err(failure) = result {
            fetcher.session.reset();
            shared.update(|state| {
                state.fail_broker(lane.broker, &failure);
                state.request_refresh();
            });
            sleep(if matches!(failure, Failure::Fatal(_)) { RETRY * 10 } else { RETRY }).await;
        }
    }
}

/// Waits until the queue has room, and the throttle allows a fetch.
async fn wait_for_turn(shared: &Shared) {
    while let Some(until) =
        shared.take(|state| state.events.has_room().then(|| state.throttled_until())).await
    {
        _ = timeout_at(until, shared.until(|state| state.throttled_until() < Some(until))).await;
    }
}

impl Fetcher {
    /// Returns `None` if there is nothing to fetch now. If no partition is paused either, the lane is closed.
    fn next_request(&mut self, state: &mut State) -> Option<FetchRequest> {
        let (mut changed, now) = (state.take_changes(self.lane), Instant::now());
        changed.extend(self.paused.iter().filter(|(_, until)| **until <= now).map(|(id, _)| id.clone()));
        for id in changed {
            self.paused.remove(&id);
            self.session.set(&id, state.wanted(self.lane, &id));
        }
        if self.session.partitions().is_empty() {
            self.session.reset();
            if self.paused.is_empty() {
                state.close_lane(self.lane);
            }
            return None;
        }
        let is_short = self.session.has_additions() || !self.paused.is_empty() || state.is_unsettled();
        let request = self.session.request(now);
        Some(FetchRequest {
            max_wait_ms: if is_short || request.session_epoch == SESSIONLESS {
                SHORT_WAIT_MS
            } else {
                LONG_WAIT_MS
            },
            min_bytes: 1,
            max_bytes: state.max_bytes(self.lane),
            ..request
        })
    }

    async fn fetch(&mut self, shared: &Shared, link: &mut Link, request: &FetchRequest) -> Attempt<()> {
        link.connection().await?;
        let (sent_at, sent_ms) = (Instant::now(), now_ms());
        let response = link.call(VERSIONS, request, TIMEOUT).await?;
        link.throttle(response.throttle_time_ms);
        match error_code(response.error_code) {
            ErrorCode::None => self.session.advance(response.session_id),
            ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
                if request.session_epoch > 0 =>
            {
                self.session.reset();
                return Ok(());
            }
            code => {
                return Err(rejected(
                    format!("fetch from broker {}", link.id()),
                    code,
                    None,
                    "READ on the topics",
                ));
            }
        }
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes = partitions.filter_map(|it| it.records.as_ref()).map(Records::len).sum();
        // A throttled response omits partitions that have new records.
        let is_complete = response.throttle_time_ms == 0 && request.session_epoch != SESSIONLESS;
        let has_space = bytes < (request.max_bytes as usize / 2).min(256 << 10);
        let info = FetchInfo { sent_ms, bytes, has_space };
        let out_of_range = shared.update(|state| self.apply(state, &response, info, is_complete));
        drop(response);
        if !out_of_range.is_empty() {
            self.locate(shared, link, &out_of_range).await?;
        }
        // A timer rounds up to the next millisecond, even if its time has passed.
        if has_space && sent_at.elapsed() < self.interval {
            sleep_until(sent_at + self.interval).await;
        }
        Ok(())
    }

    /// Applies a response, and returns the partitions whose offset is out of range.
    fn apply(
        &mut self,
        state: &mut State,
        response: &FetchResponse,
        info: FetchInfo,
        is_complete: bool,
    ) -> Vec<(PartitionId, Wanted)> {
        let (mut out_of_range, mut is_shared) = (Vec::new(), false);
        for topic in &response.responses {
            let Some(name) = self.session.name(topic) else { continue };
            for data in &topic.partitions {
                let id = PartitionId::new(name.clone(), data.partition_index);
                let sent = self.session.partitions().get(&id).copied();
                let Some(sent) = sent.filter(|sent| state.wanted(self.lane, &id) == Some(*sent)) else {
                    continue;
                };
                match state.handle_fetched(&id, data, info, &mut is_shared) {
                    NextStep::Locate => out_of_range.push((id.clone(), sent)),
                    next => self.follow(state, &id, next),
                }
                if data.high_watermark > sent.position.offset {
                    self.session.activate(&id, Instant::now());
                }
                if data.records.as_ref().is_some_and(|records| !records.is_empty()) {
                    self.session.served(id);
                }
            }
        }
        if is_shared {
            state.events.charge(info.bytes);
        }
        if !self.lane.is_coordinators {
            state.count_bytes(info.bytes);
            if is_complete && self.confirmed_at.elapsed() >= CONFIRM_EVERY {
                self.confirmed_at = Instant::now();
                state.confirm_current(self.session.partitions(), info.sent_ms);
            }
        }
        state.queue_points();
        out_of_range
    }

    fn follow(&mut self, state: &State, id: &PartitionId, next: NextStep) {
        if let NextStep::Pause(time) = next {
            self.paused.insert(id.clone(), Instant::now() + time);
            self.session.set(id, None);
        } else {
            self.session.set(id, state.wanted(self.lane, id));
        }
    }

    async fn locate(
        &mut self,
        shared: &Shared,
        link: &mut Link,
        partitions: &[(PartitionId, Wanted)],
    ) -> Attempt<()> {
        let queries = |timestamp| {
            partitions.iter().map(|(id, it)| (id, it.leader_epoch, timestamp)).collect::<Vec<_>>()
        };
        let starts = readings::list_offsets(link, &queries(EARLIEST)).await?;
        let ends = readings::list_offsets(link, &queries(LATEST)).await?;
        shared.update(|state| {
            for (((id, sent), start), end) in partitions.iter().zip(starts).zip(ends) {
                if state.wanted(self.lane, id) == Some(*sent) {
                    let next = match start {
                        Ok(start) => state.handle_range(id, start, end),
                        Err(failure) => state.pause(id, &failure),
                    };
                    self.follow(state, id, next);
                }
            }
        });
        Ok(())
    }
}
