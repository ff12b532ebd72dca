//! Handles records of the metadata topic that are gone before this broker has read them.
//!
//! After a [compaction](super::compaction), the known segments that the topic no longer mentions were deleted. In every other
//! case the topic has lost them, and this broker writes them again.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_base::sort::StableSort;
use ottla_remote_storage::ErrorKind;
use ottla_tiering::{METADATA_TOPIC, MetadataRecord, RemoteSegment, SegmentState};
use tokio::time::sleep;
use tracing::{debug, info};
use uuid::Uuid;

use super::State;
use super::reader::Decoded;
use crate::tier::alarms::Subject;
use crate::tier::manager::RemoteLogManager;

pub(super) struct Gap {
    /// The offset after the gap, or `None` if the partition has restarted or lost its end.
    end: Option<i64>,
    /// The known segments that have not been mentioned since.
    unmentioned: HashMap<Uuid, Arc<RemoteSegment>>,
}

impl State {
    /// Continues reading a partition at `start`, although the position is elsewhere.
    pub(super) fn jump(&mut self, index: i32, start: i64) {
        let own = self.cache.logs().filter(|log| {
            log.segments().next().is_some_and(|segment| self.index_of(&segment.partition) == Some(index))
        });
        let unmentioned = own.flat_map(|log| log.segments()).map(|it| (it.id, it.clone())).collect();
        let end = Some(start).filter(|start| self.cache.position(index) < *start);
        self.gaps.insert(index, Gap { end, unmentioned });
        self.cache.set_position(index, start);
        self.targets[index as usize] = None;
    }

    /// Applies the next records of a partition.
    pub(super) fn apply(&mut self, index: i32, decoded: Decoded) {
        for record in decoded.records {
            let (partition, state) = match &record {
                MetadataRecord::Segment(segment) => {
                    self.gaps.get_mut(&index).map(|gap| gap.unmentioned.remove(&segment.id));
                    (&segment.partition, Some(segment.state))
                }
                MetadataRecord::Update(update) => (&update.partition, Some(update.state)),
                other => (other.partition(), None),
            };
            if state == Some(SegmentState::CopyFinished) {
                self.uploads.insert((partition.topic_id, partition.partition));
            }
            if let Err(why) = self.cache.apply(record) {
                debug!("ignored a record of {METADATA_TOPIC}-{index}: {why}");
            }
        }
        if self
            .gaps
            .get(&index)
            .and_then(|gap| gap.end)
            .is_some_and(|end| decoded.complete_from.contains(&end))
        {
            let deleted = self.gaps.remove(&index).into_iter().flat_map(|gap| gap.unmentioned.into_values());
            deleted.for_each(|segment| self.cache.forget(&segment));
        }
        self.cache.set_position(index, decoded.next);
    }

    /// Returns a partition that has been read to its end without a compaction that explains its gap.
    fn lossy_partition(&self) -> Option<i32> {
        self.gaps.keys().copied().find(|index| self.is_loaded(*index))
    }
}

impl RemoteLogManager {
    pub(in crate::tier) async fn restore_lost_records(self: Arc<Self>) {
        let state = &self.metadata.state;
        loop {
            let _ = self
                .metadata
                .changes
                .subscribe()
                .wait_for(|()| state.read().lossy_partition().is_some())
                .await;
            let Some(index) = state.read().lossy_partition() else { continue };
            let message = format!(
                "{METADATA_TOPIC}-{index} has lost records; no object is deleted for that, and this broker writes the segments \
                 that it knows again; if partitions then report gaps, run `ottla tier recover`"
            );
            self.set_alarm(Subject::Metadata, None, Some(message));
            match self.restore(index).await {
                Ok(()) => self.set_alarm(Subject::Metadata, None, None),
                Err(why) => {
                    debug!("failed to restore records of {METADATA_TOPIC}-{index}: {why}");
                    sleep(self.backoff(2)).await;
                }
            }
        }
    }

    async fn restore(&self, index: i32) -> Result<(), String> {
        let state = &self.metadata.state;
        let mut lost: Vec<_> =
            state.read().gaps.get(&index).iter().flat_map(|gap| gap.unmentioned.values()).cloned().collect();
        lost.stable_sort_by_key(|segment| segment.end_offset);
        let mut restored = 0;
        lost.retain(|it| self.replicas.image().topics.by_id(it.partition.topic_id).is_some());
        for segment in &lost {
            // The gap may have held its deletion.
            match self.storage.check_segment(segment).await {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) if error.kind() != ErrorKind::Corrupt => return Err(error.to_string()),
                _ => {}
            }
            let is_lost =
                state.read().gaps.get(&index).is_some_and(|gap| gap.unmentioned.contains_key(&segment.id));
            let log = self.metadata.remote_log(&segment.partition).ok_or("the topic is loading")?;
            let records =
                log.segment(segment.id).filter(|_| is_lost).map_or(Vec::new(), |current| current.records());
            restored += usize::from(!records.is_empty());
            drop(log);
            self.metadata.publish(&records).await?;
        }
        if restored > 0 {
            info!("wrote the records of {restored} remote segments to {METADATA_TOPIC}-{index} again");
        }
        self.metadata.update(|state| state.is_loaded(index).then(|| state.gaps.remove(&index)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_tiering::TopicIdPartition;

    use super::*;

    /// Returns the ids that are known, and the lossy partition, after a jump from offset 10 to `start`.
    fn after_jump(start: i64, complete_from: Vec<i64>) -> (Vec<u128>, Option<i32>) {
        let partition = TopicIdPartition::new("orders", Uuid::max(), 0);
        let segment = |id| {
            RemoteSegment::new(partition.clone(), Uuid::from_u128(id), id as i64, id as i64, 1).records()
        };
        let mut state = State { targets: vec![None], ..State::default() };
        state
            .apply(0, Decoded { records: [segment(1), segment(2)].concat(), next: 10, ..Decoded::default() });
        state.jump(0, start);
        state.apply(0, Decoded { records: segment(2), next: start + 2, complete_from, ..Decoded::default() });
        state.targets[0] = Some(start + 2);
        let known = state.remote_log(&partition).unwrap().segments().map(|it| it.id.as_u128()).collect();
        (known, state.lossy_partition())
    }

    #[test]
    fn a_segment_is_forgotten_only_if_a_compaction_explains_the_whole_gap() {
        assert_eq!(after_jump(50, vec![50]), (vec![2], None));
        assert_eq!(after_jump(50, vec![]), (vec![1, 2], Some(0)));
        assert_eq!(
            after_jump(50, vec![40]),
            (vec![1, 2], Some(0)),
            "records after the compaction are gone too"
        );
        assert_eq!(after_jump(5, vec![5]), (vec![1, 2], Some(0)), "the topic has lost its end");
    }
}
