//! The follower side of a partition: builds requests for the replica fetcher and applies the leader's
//! responses.

use std::sync::Arc;

use ottla_log::disk_space::Level;
use ottla_protocol::ErrorCode;
use ottla_records::gaps::Jump;
use ottla_replica::Fetched;
use ottla_replication::follower::{Fetch, OffsetQuery};

use super::{FollowerRequest, Partition, State};
use crate::alarms::Alarm;
use crate::metadata::topic_names;

/// The fetch backoff while the follower replication quota is exceeded.
const THROTTLE_BACKOFF_MS: i64 = 100;
/// The fetch backoff while the disk is full.
const DISK_FULL_BACKOFF_MS: i64 = 1_000;

impl Partition {
    /// Returns the next request for the leader. Truncates the local log first if necessary.
    pub(crate) fn next_fetcher_request(self: &Arc<Self>) -> FollowerRequest {
        let mut state = self.state.lock();
        // An offline replica must not fetch: it would join the ISR, and the leader would wait for it.
        if !state.dir.is_online() {
            return FollowerRequest::Nothing;
        }
        let request = self.call(&mut state, |replica, host| replica.next_request(host));
        let backoff_ms = match request {
            FollowerRequest::Fetch(fetch) => self.backoff_ms(&mut state, fetch.leader_epoch),
            _ => None,
        };
        self.dispatch_effects(state);
        backoff_ms.map_or(request, |backoff_ms| FollowerRequest::Wait {
            until_ms: self.brokers.now_ms() + backoff_ms,
        })
    }

    /// Returns how long to pause fetching because of a full disk or the replication quota.
    fn backoff_ms(&self, state: &mut State, leader_epoch: i32) -> Option<i64> {
        // On a full disk, keep fetching until the leader returns records. A caught-up follower must report
        // its offset, or the high watermark could not cover the records that all replicas already have.
        match self.is_disk_full(state) {
            true if state.disk_full_epoch == Some(leader_epoch) => return Some(DISK_FULL_BACKOFF_MS),
            true => {}
            false => state.disk_full_epoch = None,
        }
        // A caught-up replica is in the ISR, or soon will be, so it is not throttled.
        let is_behind =
            || state.replica.follower().is_some_and(|follower| follower.lag().is_none_or(|lag| lag > 0));
        let is_throttled = self.is_follower_throttled(state)
            && is_behind()
            && self.brokers.follower_quota.is_exceeded(self.brokers.now_ms());
        is_throttled.then_some(THROTTLE_BACKOFF_MS)
    }

    /// Returns whether the disk is too full for replication. Internal topics are exempt: they are small, and
    /// the coordinators depend on them.
    fn is_disk_full(&self, state: &State) -> bool {
        state.dir.log().level() == Level::Hold
            && !topic_names::is_of_coordinator(&self.topic)
            && !topic_names::is_needed_to_free_space(&self.topic)
    }

    /// Applies the leader's Fetch response: an error, a diverging epoch or records.
    pub(crate) fn fetched(self: &Arc<Self>, request: &Fetch, response: Result<Fetched<'_>, ErrorCode>) {
        let mut state = self.state.lock();
        if self.is_follower_throttled(&state) {
            let bytes = response.map_or(0, |fetched| fetched.records.len());
            self.brokers.follower_quota.record(bytes, self.brokers.now_ms());
        }
        let mut response = response;
        if let Ok(fetched) = &mut response
            && !fetched.records.is_empty()
            && self.is_disk_full(&state)
        {
            state.disk_full_epoch = Some(request.leader_epoch);
            fetched.records = &[];
        }
        let bytes = self.call(&mut state, |replica, host| replica.fetched(request, response, host));
        if response.is_ok_and(|fetched| fetched.diverging.is_some()) {
            // A follower's truncation wakes nobody, but it may have lost acknowledged records.
            self.update_summary(&state);
        }
        self.dispatch_effects(state);
        if let Ok(fetched) = response {
            self.summary.lock().leader_high_watermark = fetched.high_watermark;
        }
        self.traffic.replication_bytes_in.add(bytes as u64);
        if matches!(response, Err(ErrorCode::OffsetMovedToTieredStorage)) {
            match self.brokers.tier() {
                Some(tier) => tier.start_follower(self, *request),
                None => tracing::error!(
                    "cannot replicate {self:?}: its records are in tiered storage, which this broker lacks; configure it as on the other brokers"
                ),
            }
        }
    }

    /// Raises the alarm for a leader whose offsets jump, or clears it.
    #[cold]
    pub(super) fn report_jump(&self, state: &mut State) {
        state.has_jump_alarm = state.replica.refused_jump().is_some();
        let (alarms, subject) = (&self.brokers.alarms, format!("{self:?}"));
        let Some((jump, follower)) = state.replica.refused_jump().zip(state.replica.follower()) else {
            return alarms.clear(Alarm::DamagedLeader, subject);
        };
        let message =
            format!("cannot replicate {self:?} from broker {}: {jump}; {}", follower.leader(), Jump::REMEDY);
        alarms.raise(Alarm::DamagedLeader, subject, message);
    }

    /// Applies the leader's ListOffsets response.
    pub(crate) fn on_list_offsets_response(
        self: &Arc<Self>,
        request: &OffsetQuery,
        response: Result<i64, ErrorCode>,
    ) {
        self.with_replica(|replica, host| replica.handle_list_offsets_response(request, response, host));
    }
}
