//! Allocates producer ids (Kafka's `RPCProducerIdManager`).
//!
//! The controller grants ids in blocks. The first block is fetched at startup and each further one before the current
//! one runs out, so producers still get ids during a controller outage.

use std::ops::Range;
use std::time::Duration;

use ottla_base::import::{ImportState, Phase, STATE_KEY};
use ottla_metadata::Delta;
use ottla_metadata::image::config::{ConfigResource, TOPIC};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AllocateProducerIdsRequest;
use parking_lot::Mutex;
use tracing::{info, warn};

use crate::controller::ControllerHost;

/// The number of remaining ids at which the next block is prefetched: a tenth of a block, as in Kafka.
const LOW: i64 = 100;
/// The timeout of AllocateProducerIds.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// This broker's pool of unused producer ids.
#[derive(Debug, Default)]
pub(crate) struct ProducerIdManager {
    blocks: Mutex<Blocks>,
    refill: tokio::sync::Mutex<()>,
}

/// The block in use, and the one after it.
#[derive(Debug, Default)]
struct Blocks {
    left: Range<i64>,
    next: Range<i64>,
    /// A block that begins below this may overlap the ids of imported batches.
    floor: i64,
}

impl ProducerIdManager {
    /// Discards the blocks from before the end of an import, including one in flight. The controller has moved past the
    /// imported producer ids, so later blocks do not overlap them.
    pub(crate) fn apply(&self, delta: &Delta) {
        let has_ended = |resource: &ConfigResource| {
            let [old, new] = [delta.before(), delta.after()].map(|it| it.configs.get(resource, STATE_KEY));
            let is_ready = |text: &str| text.parse::<ImportState>().is_ok_and(|it| it.phase == Phase::Ready);
            resource.kind == TOPIC && old != new && new.is_none_or(is_ready)
        };
        if delta.changes().configs.iter().any(has_ended) {
            let (floor, blocks) = (delta.after().next_producer_id.0, &mut *self.blocks.lock());
            blocks.floor = floor;
            for block in [&mut blocks.left, &mut blocks.next].into_iter().filter(|block| block.start < floor)
            {
                *block = 0..0;
            }
        }
    }

    /// Takes an id from the cached blocks, if any is left.
    pub(crate) fn take_cached(&self) -> Option<i64> {
        let mut blocks = self.blocks.lock();
        if blocks.left.is_empty() {
            blocks.left = std::mem::take(&mut blocks.next);
        }
        blocks.left.next()
    }

    /// Returns an unused id, requesting a new block if necessary.
    ///
    /// # Errors
    /// As [`ProducerIdManager::next`].
    pub(crate) async fn give(&self, controller: &ControllerHost) -> Result<i64, ErrorCode> {
        match self.take_cached() {
            Some(id) => Ok(id),
            None => self.next(controller).await,
        }
    }

    /// Returns whether the next block should be prefetched.
    pub(crate) fn runs_low(&self) -> bool {
        let blocks = self.blocks.lock();
        blocks.next.is_empty() && blocks.left.end - blocks.left.start <= LOW
    }

    fn fill(&self, block: Range<i64>) {
        let mut blocks = self.blocks.lock();
        match blocks.left.is_empty() {
            _ if block.start < blocks.floor => {}
            true => blocks.left = block,
            false => blocks.next = block,
        }
    }

    /// Prefetches a block if the ids are running low. A failure is only logged; the next producer triggers a
    /// retry.
    pub(crate) async fn prepare(&self, controller: &ControllerHost) {
        // A request is already in flight.
        let Ok(_turn) = self.refill.try_lock() else { return };
        if self.runs_low()
            && let Ok(block) = allocate(controller).await
        {
            self.fill(block);
        }
    }

    /// Waits for any request in flight, then returns an id from the cached blocks or from a new one.
    ///
    /// # Errors
    /// The retriable `COORDINATOR_LOAD_IN_PROGRESS` if the controller grants no block.
    pub(crate) async fn next(&self, controller: &ControllerHost) -> Result<i64, ErrorCode> {
        // Only one caller requests a block.
        let _turn = self.refill.lock().await;
        if let Some(id) = self.take_cached() {
            return Ok(id);
        }
        self.fill(allocate(controller).await?);
        self.take_cached().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}

#[cfg(feature = "tiered-storage")]
impl ControllerHost {
    /// Waits for a metadata image with every change that was committed before this call. Returns `None` without a controller.
    ///
    /// Only a write proves that, since a deposed controller still answers reads. Allocating producer ids is the one write
    /// that changes nothing else, and Apache Kafka's controllers accept it too.
    pub(crate) async fn current_image(&self) -> Option<std::sync::Arc<ottla_metadata::Image>> {
        let block = allocate(self).await.ok()?;
        let mut changes = self.replicas.image_changes();
        changes.wait_for(|_| self.replicas.image().next_producer_id.0 >= block.end).await.ok()?;
        Some(self.replicas.image())
    }
}

async fn allocate(controller: &ControllerHost) -> Result<Range<i64>, ErrorCode> {
    let (broker_id, broker_epoch) = (controller.broker_id(), controller.broker_epoch());
    let request = AllocateProducerIdsRequest { broker_id, broker_epoch };
    match controller.send_to_controller(request, BLOCK_TIMEOUT).await {
        Ok(response) if response.error_code == 0 => {
            let first = response.producer_id_start;
            let block = first..first + i64::from(response.producer_id_len);
            info!(
                "[ProducerIdManager id={broker_id}] new block of producer ids: {first} to {}",
                block.end - 1
            );
            Ok(block)
        }
        Ok(response) => {
            let error = ErrorCode::from_i16(response.error_code).map_or("an unknown error", ErrorCode::name);
            warn!("AllocateProducerIds failed: {error}");
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
        Err(error) => {
            warn!("AllocateProducerIds failed: {error}");
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::metadata_records::{ConfigRecord, ProducerIdsRecord};

    use super::*;

    #[test]
    fn blocks_from_before_the_end_of_an_import_are_discarded() {
        let (ids, mut image) = (ProducerIdManager::default(), ottla_metadata::Image::default());
        let mut enter = |phase: Option<Phase>, next_producer_id| {
            let value = phase.map(|it| ImportState::new(it, "m", uuid::Uuid::from_u128(9)).to_string());
            let (resource_name, name) = ("t".to_owned(), STATE_KEY.to_owned());
            let mut delta = Delta::new(image.clone());
            delta.replay(&ConfigRecord { resource_type: TOPIC, resource_name, name, value }.into()).unwrap();
            delta.replay(&ProducerIdsRecord { next_producer_id, ..Default::default() }.into()).unwrap();
            ids.apply(&delta);
            image = delta.after().clone();
        };
        ids.fill(0..1000);
        ids.fill(1000..2000);
        enter(Some(Phase::Releasing), 3000);
        assert_eq!(ids.take_cached(), Some(0));
        enter(Some(Phase::Ready), 9000);
        ids.fill(2000..3000);
        assert_eq!(ids.take_cached(), None, "the block in flight is discarded too");
        ids.fill(9000..10_000);
        assert_eq!(ids.take_cached(), Some(9000));
        enter(None, 10_000);
        assert_eq!(ids.take_cached(), None);
    }

    #[test]
    fn a_block_is_handed_out_once() {
        let ids = ProducerIdManager::default();
        assert_eq!(ids.take_cached(), None);
        ids.fill(1000..1003);
        ids.fill(5000..5001);
        let got = [(); 5].map(|()| ids.take_cached());
        assert_eq!(got, [Some(1000), Some(1001), Some(1002), Some(5000), None]);
    }

    #[test]
    fn next_block_is_prefetched_before_ids_run_out() {
        let ids = ProducerIdManager::default();
        assert!(ids.runs_low(), "the first block is prefetched");
        ids.fill(0..LOW + 2);
        assert!(ids.take_cached().is_some() && !ids.runs_low());
        assert!(ids.take_cached().is_some() && ids.runs_low());
        ids.fill(7000..8000);
        assert!(!ids.runs_low(), "it is there already");
    }
}
