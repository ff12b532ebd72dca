//! The Fetch path of a partition: reading records and tracking follower progress (Kafka's
//! `Partition.fetchRecords`).

use ottla_base::mutant;
use ottla_log::{ReadUpTo, Slice};
use ottla_protocol::ErrorCode;
use ottla_replication::follower::Fetch;
use ottla_replication::leader::FetchRejection;
use ottla_replication::{BrokerId, Ends, EpochEnd, compare_ends};
use tracing::{debug, error};

use crate::role::Role;
use crate::{Host, Replica, TierHold};

/// The result of a fetch from one partition (Kafka's `LogReadInfo`).
#[derive(Debug)]
pub struct FetchRead {
    /// The high watermark.
    pub high_watermark: i64,
    /// The last stable offset: all transactions below it are committed or aborted.
    pub last_stable_offset: i64,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The records, if there are any for this reader. They may still have to be [verified](Slice::verify).
    pub slice: Option<Slice>,
    /// Producer id and first offset of the aborted transactions in the slice.
    pub aborted: Vec<(i64, i64)>,
    /// The diverging epoch, if the reader's log has diverged from this one.
    pub diverging: Option<EpochEnd>,
    /// Whether the fetching follower has not been sent this high watermark yet.
    pub owes_watermark: bool,
    /// Whether records are available at the fetch offset.
    pub behind: bool,
    /// Whether the fetching follower is outside the ISR, so that any of its fetches may expand the ISR.
    pub joining: bool,
    /// Whether the slice comes from a segment other than the active one. A read never crosses a segment
    /// boundary, so waiting for more bytes would not help.
    pub is_cut_short: bool,
    /// Whether the topic is compacted, so that a reader expects gaps.
    pub is_compacted: bool,
}

impl FetchRead {
    /// Adds the result of a local read.
    #[inline]
    pub(crate) fn fill(&mut self, fetched: ottla_log::Fetched, is_rolled: bool) {
        // A partial batch is useless. An empty response makes the consumer fetch again.
        if !fetched.first_incomplete {
            self.aborted = fetched.aborted.iter().map(|a| (a.producer_id, a.first_offset)).collect();
            self.is_cut_short = !fetched.slice.is_empty() && is_rolled;
            self.slice = Some(fetched.slice);
        }
    }
}

/// The failure of a read from the log.
#[derive(Debug)]
pub enum ReadError {
    /// The error for the response.
    Failed(ErrorCode),
    /// The disk [declined to wait](ottla_log::Error::would_block), with this error.
    WouldBlock(std::io::Error),
}

impl ReadError {
    /// Converts an error of the log, and passes it to `report` unless the disk only declined to wait.
    pub fn of_log(error: ottla_log::Error, report: impl FnOnce(&ottla_log::Error)) -> ReadError {
        let would_block = error.would_block();
        match error {
            ottla_log::Error::Io { source, .. } if would_block => ReadError::WouldBlock(source),
            error => {
                report(&error);
                ReadError::Failed(ErrorCode::KafkaStorageError)
            }
        }
    }

    pub(crate) fn code(self) -> ErrorCode {
        match self {
            ReadError::Failed(code) => code,
            ReadError::WouldBlock(_) => ErrorCode::KafkaStorageError,
        }
    }
}

impl From<ErrorCode> for ReadError {
    #[inline]
    fn from(code: ErrorCode) -> ReadError {
        ReadError::Failed(code)
    }
}

/// The sender of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// A consumer, which reads only committed records.
    Client {
        /// Whether its isolation level is `read_committed`.
        committed: bool,
        /// Whether it supports preferred read replicas, and so may fetch from followers (KIP-392).
        from_followers: bool,
    },
    /// A follower, which reads up to the log end offset.
    Replica {
        /// Its broker id.
        id: BrokerId,
        /// Its broker epoch.
        broker_epoch: i64,
        /// Whether to update the follower's state from the fetch offset. Set only on the first read of a
        /// request.
        counts: bool,
    },
}

impl Replica {
    /// Reads up to `max_bytes` at the fetch offset. With `at_least_one`, the first batch is returned even if
    /// it is larger. A client passes -1 for an unknown leader epoch. At a [remote](Replica::is_remote) offset it gets no
    /// records, and a follower gets OFFSET_MOVED_TO_TIERED_STORAGE.
    ///
    /// # Errors
    /// As in Kafka: the errors of [`Replica::check_leader`], OFFSET_OUT_OF_RANGE, or KAFKA_STORAGE_ERROR.
    pub fn fetch(
        &mut self,
        fetch: &Fetch,
        max_bytes: usize,
        at_least_one: bool,
        reader: Reader,
        host: &impl Host,
    ) -> Result<FetchRead, ErrorCode> {
        self.try_fetch(fetch, max_bytes, at_least_one, reader, host).map_err(ReadError::code)
    }

    /// Like [`Replica::fetch`], for a disk that may decline to wait.
    pub fn try_fetch(
        &mut self,
        fetch: &Fetch,
        max_bytes: usize,
        at_least_one: bool,
        reader: Reader,
        host: &impl Host,
    ) -> Result<FetchRead, ReadError> {
        match self.check_leader(fetch.leader_epoch) {
            Err(ErrorCode::NotLeaderOrFollower)
                if matches!(reader, Reader::Client { from_followers: true, .. })
                    && matches!(self.role, Role::Follows(_))
                    && !self.is_damaged() => {}
            led => led?,
        }
        let Some(log) = &self.log else { return Err(ErrorCode::UnknownTopicOrPartition.into()) };
        if self.tier_hold() != TierHold::None && matches!(reader, Reader::Replica { .. }) {
            return Err(ErrorCode::NotLeaderOrFollower.into());
        }
        let (start, end) = (log.log_start(), log.log_end());
        let end_of_epoch = |epoch| match log.end_of_epoch(epoch)? {
            // The reader has diverged, at an offset that this log cannot tell.
            (epoch, end)
                if end < fetch.offset && log.lacks_remote_epochs() && log.epoch_at(end - 1).is_none() =>
            {
                Some((epoch, start))
            }
            found => Some(found),
        };
        let ends = match self.copied_tail.divergence(fetch, reader) {
            Some(at) => Ends::Diverging(at),
            None => compare_ends(fetch.offset, fetch.last_epoch, start, end, end_of_epoch),
        };
        let diverging = match ends {
            Ends::OutOfRange => return Err(ErrorCode::OffsetOutOfRange.into()),
            Ends::Diverging(at) => Some(at),
            Ends::Match => None,
        };
        let is_remote = diverging.is_none() && log.is_remote(fetch.offset);
        if is_remote && matches!(reader, Reader::Replica { .. }) {
            return Err(ErrorCode::OffsetMovedToTieredStorage.into());
        }
        let (mut owes_watermark, mut joining) = (false, false);
        if let Reader::Replica { id, broker_epoch, counts } = reader
            && diverging.is_none()
        {
            (owes_watermark, joining) =
                self.update_follower_state(fetch, (id, broker_epoch), counts, host)?;
        }
        let Some(log) = &self.log else { return Err(ErrorCode::UnknownTopicOrPartition.into()) };
        let mut read = FetchRead {
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            log_start_offset: log.log_start(),
            slice: None,
            aborted: Vec::new(),
            diverging,
            owes_watermark,
            behind: false,
            joining,
            is_cut_short: false,
            is_compacted: log.config().compact,
        };
        let (up_to, until) = match reader {
            Reader::Replica { .. } => (end, ReadUpTo::LogEnd),
            Reader::Client { .. } if mutant::is("uncommitted-shown") => (end, ReadUpTo::LogEnd),
            Reader::Client { committed: true, .. } => (read.last_stable_offset, ReadUpTo::LastStableOffset),
            Reader::Client { committed: false, .. } => (read.high_watermark, ReadUpTo::HighWatermark),
        };
        // After a power loss, a follower's high watermark may cover records that it had already truncated.
        read.behind = fetch.offset < up_to && (log.is_confirmed() || is_remote);
        let is_throttled = joining && !host.may_send();
        if diverging.is_some()
            || is_remote
            || !read.behind
            || is_throttled
            || (max_bytes == 0 && !at_least_one)
        {
            return Ok(read);
        }
        let fetched = log.begin_read(fetch.offset, max_bytes, at_least_one, until).map_err(|error| {
            ReadError::of_log(error, |error| match log.is_damaged() {
                // The repair has reported the damage, and the reader retries until it ends.
                true => debug!("failed to read from partition {self:?}: {error}"),
                false => error!("failed to read from partition {self:?}: {error}"),
            })
        })?;
        read.fill(fetched, fetch.offset < log.active_base());
        Ok(read)
    }

    /// Records the fetch offset as the follower's log end offset. Returns whether the follower has not been
    /// sent the high watermark yet, and whether it is outside the ISR.
    fn update_follower_state(
        &mut self,
        fetch: &Fetch,
        (id, broker_epoch): (BrokerId, i64),
        counts: bool,
        host: &impl Host,
    ) -> Result<(bool, bool), ErrorCode> {
        let Role::Leads(leader) = &mut self.role else { return Err(ErrorCode::NotLeaderOrFollower) };
        if fetch.is_comparison() && fetch.offset >= leader.log_end() {
            // A fetch session would omit the empty result.
            return Err(ErrorCode::OffsetOutOfRange);
        } else if !counts || fetch.is_comparison() {
            return Ok((leader.owes_watermark(id), !leader.isr().contains(&id)));
        }
        let (offset, start) = (fetch.offset, fetch.log_start);
        let progress = leader.follower_fetched(id, broker_epoch, offset, start, host, host.now_ms());
        let (owes, joining) = (leader.owes_watermark(id), !leader.isr().contains(&id));
        let progress = progress.map_err(|rejection| {
            debug!("rejected a follower fetch for partition {self:?}: {rejection}");
            match rejection {
                // The follower has newer metadata than this broker and should retry.
                FetchRejection::NotAReplica(_) if fetch.leader_epoch >= 0 => ErrorCode::UnknownLeaderEpoch,
                FetchRejection::NotAReplica(_) | FetchRejection::StaleBrokerEpoch { .. } => {
                    ErrorCode::NotLeaderOrFollower
                }
                FetchRejection::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            }
        })?;
        self.advance(progress);
        Ok((owes, joining))
    }

    /// Records that a fetch response carried `high_watermark` to follower `replica`.
    pub fn watermark_sent(&mut self, replica: BrokerId, high_watermark: i64) {
        if let Role::Leads(leader) = &mut self.role {
            leader.watermark_sent(replica, high_watermark);
        }
    }

    /// Returns the preferred read replica for a consumer in `rack` (KIP-392).
    #[must_use]
    pub fn preferred_read_replica(&self, offset: i64, rack: &str, host: &impl Host) -> Option<BrokerId> {
        let leader = self.leader().filter(|leader| !leader.remotes().is_empty())?;
        let racks: Vec<_> = leader.replicas().iter().map(|id| (*id, host.rack(*id))).collect();
        let rack_of = |id| racks.iter().find(|(known, _)| *known == id).and_then(|(_, rack)| rack.as_deref());
        leader.preferred_read_replica(offset, rack, rack_of, host)
    }
}
