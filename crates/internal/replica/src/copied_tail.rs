//! Keeps the replicas of a copy identical, although leader epochs cannot tell their uncommitted batches apart.
//!
//! Copied batches have the source's leader epochs, and the source deletes and compacts. So two leaders can copy different
//! batches for the same offsets and epoch. Three rules take the place of the divergence check:
//!
//! 1. A leader copies nothing until every in-sync follower has fetched from it. Of two replicas that can be elected, one thus
//!    has a prefix of the other's log, and neither has to truncate records that may be committed.
//! 2. A follower that had not fetched by then must truncate to where the leader began to copy.
//! 3. A follower that cannot be elected may have missed whole leader epochs, so it truncates to its high watermark. If that
//!    is at the start of the log, as after the loss of its checkpoint, it keeps the batches that are equal to the leader's.
//!
//! The rules do not cover an unclean election, after which replicas can differ below their high watermarks.

use ottla_import::{EPOCH_JUMP, Phase};
use ottla_log::{Error, Log, ReadUpTo};
use ottla_protocol::ErrorCode;
use ottla_records::Entry;
use ottla_replication::follower::Fetch;
use ottla_replication::leader::Remote;
use ottla_replication::{BrokerId, EpochEnd};
use tracing::error;

use crate::role::Role;
use crate::{Fetched, Host, Reader, Replica};

/// The progress of these rules in the current leader epoch.
#[derive(Debug)]
pub(crate) enum CopiedTail {
    /// A leader has copied nothing yet, or a follower has nothing to truncate.
    None,
    /// The leader began to copy at `offset`. The `unmatched` followers have not fetched at or before it.
    Appended { offset: i64, unmatched: Vec<BrokerId> },
    /// The follower has copied batches above its high watermark, and does not know yet whether it can be elected.
    Unverified,
    /// The follower compares its batches from `next` on with the leader's. It keeps those before `matched`.
    Comparing { next: i64, matched: i64 },
    /// The follower truncates to this offset.
    Discarding(i64),
}

/// What a follower does for rule 3 instead of a fetch.
pub(crate) enum TailStep {
    Continue,
    AwaitMetadata,
    Compare(Fetch),
    Truncate(i64),
}

impl Replica {
    /// Returns whether the batches above the high watermark, if there are any, may be copied ones.
    pub(crate) fn may_have_copied_tail(&self) -> bool {
        let Some(log) = &self.log else { return false };
        // A replica that was away during the release sees no import state.
        self.import_phase() == Some(Phase::Copying)
            || (self.leader_epoch >= EPOCH_JUMP && log.high_watermark() < log.copied_end(self.leader_epoch))
    }

    /// Returns whether a new follower has to apply rule 3.
    pub(crate) fn has_unverified_tail(&self) -> bool {
        let Some(log) = &self.log else { return false };
        // Only a log that matched its leader's gets batches after a release. Its high watermark may be lost, and proves nothing.
        let ends_with_copied =
            self.import_phase() == Some(Phase::Copying) || log.copied_end(self.leader_epoch) >= log.log_end();
        log.high_watermark() < log.log_end() && ends_with_copied && self.may_have_copied_tail()
    }

    /// Returns the next step of rule 3 for a follower that would otherwise send `fetch`.
    pub(crate) fn verify_copied_tail(&mut self, fetch: Fetch, host: &impl Host) -> TailStep {
        let (Some(log), Role::Follows(follower)) = (&self.log, &mut self.role) else {
            return TailStep::AwaitMetadata;
        };
        // Retention or a restart of the log may have raised it since an offset was chosen.
        let committed = fetch.high_watermark;
        self.copied_tail = match self.copied_tail {
            CopiedTail::Unverified => match host.is_electable(fetch.leader_epoch) {
                None => return TailStep::AwaitMetadata,
                Some(true) => CopiedTail::None,
                Some(false) => {
                    // The leader must respond first: if it is lost, an unclean election may need the batches. Unlike a fetch,
                    // this request does not count as progress.
                    follower.verify_start();
                    // Compacted batches were committed, and differ between any two replicas.
                    let matched = committed.max(log.first_dirty());
                    // Any other leader would count a comparison as progress, and add this replica to the ISR.
                    match committed <= log.local_log_start() && host.can_import(follower.leader()) {
                        true => CopiedTail::Comparing { next: matched, matched },
                        false => CopiedTail::Discarding(matched),
                    }
                }
            },
            CopiedTail::Comparing { next, .. } if next < committed => {
                CopiedTail::Comparing { next: committed, matched: committed }
            }
            CopiedTail::Comparing { next, .. } if next < fetch.offset => {
                return TailStep::Compare(fetch.comparison(next));
            }
            CopiedTail::Comparing { matched, .. } => CopiedTail::Discarding(matched),
            CopiedTail::Discarding(to) if to.max(committed) < fetch.offset => {
                return TailStep::Truncate(to.max(committed));
            }
            _ => CopiedTail::None,
        };
        TailStep::Continue
    }

    /// Handles the response to a [comparison](Fetch::comparison).
    pub(crate) fn compare_copied_tail(
        &mut self,
        request: &Fetch,
        response: Result<Fetched<'_>, ErrorCode>,
        host: &impl Host,
    ) {
        let (Some(log), Role::Follows(follower), &CopiedTail::Comparing { next, mut matched }) =
            (&self.log, &mut self.role, &self.copied_tail)
        else {
            return;
        };
        if (request.leader_epoch, request.offset) != (self.leader_epoch, next) {
            return;
        }
        let fetched = match response {
            Ok(fetched) => fetched,
            Err(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetMovedToTieredStorage) => {
                self.copied_tail = CopiedTail::Discarding(matched);
                return;
            }
            Err(_) => return follower.delay(host.now_ms()),
        };
        let own = match read(log, next, fetched.records.len()) {
            Ok(own) => own,
            Err(error) => {
                follower.delay(host.now_ms());
                return error!("failed to read {self:?} to compare it with its leader: {error}; retrying");
            }
        };
        let mut differs = entries(&own).next().is_none();
        for (own, leaders) in entries(&own).zip(entries(fetched.records)) {
            differs = own.bytes() != leaders.bytes();
            if differs {
                break;
            }
            matched = own.last_offset() + 1;
        }
        self.copied_tail = match differs {
            true => CopiedTail::Discarding(matched),
            false => CopiedTail::Comparing { next: next.max(matched), matched },
        };
    }

    /// Call this before the leader appends copied batches.
    pub(crate) fn begin_copying(&mut self) -> Result<(), ErrorCode> {
        let (CopiedTail::None, Some(leader)) = (&self.copied_tail, self.leader()) else { return Ok(()) };
        let unmatched: Vec<BrokerId> =
            leader.remotes().iter().filter(|it| it.log_end().is_none()).map(Remote::id).collect();
        if unmatched.iter().any(|id| leader.in_maximal_isr(*id)) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        self.copied_tail = CopiedTail::Appended { offset: leader.log_end(), unmatched };
        Ok(())
    }
}

/// Reads batches from `offset` on. Returns none if they are damaged, which is a difference from the leader's.
fn read(log: &Log, offset: i64, max_bytes: usize) -> Result<Vec<u8>, Error> {
    match log
        .begin_read(offset, max_bytes.max(1), true, ReadUpTo::LogEnd)
        .and_then(|read| read.slice.to_vec())
    {
        Err(Error::Corrupt { .. }) => Ok(Vec::new()),
        read => read,
    }
}

/// Returns the complete batches at the start of `bytes`.
fn entries(mut bytes: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        Entry::parse(bytes).ok().inspect(|entry| bytes = &bytes[entry.bytes().len()..])
    })
}

impl CopiedTail {
    /// Takes the leader's log start offset. The batches before it cannot be compared, and are about to be deleted.
    pub(crate) fn skip_to(&mut self, leader_start: i64) {
        if let CopiedTail::Comparing { next, .. } = self {
            *next = leader_start.max(*next);
        }
    }

    /// Returns the diverging epoch for a follower whose batches overlap those that this leader has copied.
    #[inline]
    pub(crate) fn divergence(&mut self, fetch: &Fetch, reader: Reader) -> Option<EpochEnd> {
        let (CopiedTail::Appended { offset, unmatched }, Reader::Replica { id, .. }) = (self, reader) else {
            return None;
        };
        let at = unmatched.iter().position(|it| *it == id)?;
        // A follower without leader epochs has truncated to its high watermark, or compares its batches.
        let epoch = fetch.last_epoch.filter(|_| fetch.offset > *offset);
        if epoch.is_none() {
            unmatched.swap_remove(at);
        }
        epoch.map(|epoch| EpochEnd { epoch, end_offset: *offset })
    }
}
