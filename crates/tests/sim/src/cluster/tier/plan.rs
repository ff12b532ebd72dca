//! The parameters of a run with tiered storage.

use std::sync::Arc;

use ottla_config::TopicConfig;

use crate::cluster::partition::topic_config;
use crate::cluster::plan::{FaultKind, Plan};
use crate::random::Random;

/// The settings of the tiered topic. A limit of -1 means none.
#[derive(Debug, Clone, Copy)]
pub struct TierPlan {
    pub retention_ms: i64,
    pub retention_bytes: i64,
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// `follower.fetch.last.tiered.offset.enable`
    pub fetch_last_tiered_offset: bool,
    /// How often a leader gets a transactional batch or a marker, per thousand ticks.
    pub transaction_rate: u64,
}

impl Plan {
    /// Makes the producers' topic tiered, with small segments and more leader changes.
    pub(in crate::cluster) fn add_tiering(&mut self, random: &mut Random) {
        use FaultKind::*;
        self.partitions = 1 + i32::from(random.chance(250));
        self.write_ms = random.between(60, 250) * self.producers as i64;
        self.segment_bytes = [1_200, 2_500, 5_000][random.index(3)];
        self.unclean = random.chance(350);
        self.fault_phase_ms += 6_000;
        self.gap_ms = random.between(200, 1_200);
        let remote = [StoreOutage, StoreDelay, StoreErrors, MetadataLag, MetadataErrors];
        for fault in remote.into_iter().chain([LowDisk, Kill, Isolate, Prefer, ClockJump]) {
            if random.chance(500) && !self.faults.contains(&fault) {
                self.faults.push(fault);
            }
        }
        self.faults.extend(random.chance(250).then_some(DeleteRecords));
        self.faults.extend(random.clone().fork().chance(300).then_some(StaleUploader));
        let mut losses = random.clone().fork().fork();
        let loses_replicas = self.unclean && self.elr && !self.combined;
        for fault in [LostEpochs, LostReplicas, LostMetadata, UnknownTopic, FullStore] {
            self.faults
                .extend((losses.chance(250) && (fault != LostReplicas || loses_replicas)).then_some(fault));
        }
        let segment = i64::from(self.segment_bytes);
        let (retention_ms, retention_bytes) =
            [(-1, -1), (-1, -1), (-1, -1), (6_000, -1), (-1, 8 * segment), (9_000, 12 * segment)]
                [random.index(6)];
        let (local_retention_ms, local_retention_bytes) =
            [(-1, 0), (-1, segment), (-1, 4 * segment), (300, -1), (2_000, -1)][random.index(5)];
        self.tier = Some(TierPlan {
            retention_ms,
            retention_bytes,
            local_retention_ms,
            local_retention_bytes,
            fetch_last_tiered_offset: random.chance(500),
            transaction_rate: [0, 150, 400][random.index(3)],
        });
    }

    /// Returns the configuration of the tiered topic, if there is one.
    pub(in crate::cluster) fn tiered_config(&self) -> Option<Arc<TopicConfig>> {
        let tier = self.tier?;
        Some(Arc::new(TopicConfig {
            remote_storage: true,
            retention_ms: tier.retention_ms,
            retention_bytes: tier.retention_bytes,
            local_retention_ms: tier.local_retention_ms,
            local_retention_bytes: tier.local_retention_bytes,
            file_delete_delay_ms: 500,
            ..(*topic_config(self, false)).clone()
        }))
    }
}
