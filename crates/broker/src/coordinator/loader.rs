//! Loads a coordinator shard from its partition when this node becomes leader (Kafka's
//! `CoordinatorLoaderImpl`).
//!
//! The log is read to its end. Records above the high watermark will be committed under this leader, and the
//! shard starts
//! serving once they are.

use std::sync::Arc;

use ottla_coordinator::CoordinatorShard;
use ottla_records::Decompressor;
use tracing::{error, info, warn};

use super::CoordinatorRuntime;
use super::context::CoordinatorContext;
use super::partition_writer::CoordinatorLog;
use super::runtime::Loading;

/// The read size during loading.
const LOAD_BYTES: usize = if cfg!(test) { 500 } else { 4 * 1024 * 1024 };

impl<S: CoordinatorShard> CoordinatorRuntime<S> {
    /// Replays a partition's log into its shard. Blocks. Stops early if this node resigns meanwhile.
    pub(crate) fn load(&self, loading: &Loading<S>) {
        let Loading { index, partition, context } = loading;
        let started = std::time::Instant::now();
        let mut offset = 0;
        match replay(context, &**partition, &mut offset) {
            Ok(records) => {
                let now = self.clock.now();
                let mut inner = context.inner.lock();
                if inner.resigned {
                    return;
                }
                inner.driver.loaded();
                context.process_effects(&mut inner, now);
                let holds = inner.driver.shard().summary();
                let (deadline, keyless) = (inner.driver.next_deadline(), inner.driver.keyless_records());
                drop(inner);
                if keyless > 0 {
                    warn!("[{}] skipped {keyless} records without a key in {}-{index}", S::NAME, S::TOPIC);
                }
                if records > 0 {
                    info!(
                        "[{}] finished loading of metadata from {}-{index} in {} ms: {records} records, {holds}",
                        S::NAME,
                        S::TOPIC,
                        started.elapsed().as_millis()
                    );
                }
                self.schedule(deadline);
            }
            // Expected: removing a partition also closes its log.
            Err(_) if context.inner.lock().resigned => {}
            Err(error) => {
                error!(
                    "[{}] cannot load {}-{index}: {error}; it is unavailable until its log is repaired, or until the next leader election",
                    S::NAME,
                    S::TOPIC
                );
                let mut shards = self.shards.write();
                if shards.get(index).is_some_and(|now| Arc::ptr_eq(now, context)) {
                    shards.remove(index);
                }
                drop(shards);
                context.unload(self.clock.now());
                partition.suspect(offset);
            }
        }
    }
}

/// Returns the number of records. `offset` is kept at the last read.
fn replay<S: CoordinatorShard>(
    context: &CoordinatorContext<S>,
    partition: &dyn CoordinatorLog,
    offset: &mut i64,
) -> Result<usize, String> {
    let mut decompressor = Decompressor::new();
    let (start, end) = partition.range()?;
    *offset = start;
    let mut records = 0;
    while *offset < end {
        let bytes = partition.read(*offset, LOAD_BYTES)?;
        // A compacted log that was truncated after an unclean election can end in a gap.
        if bytes.is_empty() {
            break;
        }
        let mut inner = context.inner.lock();
        if inner.resigned {
            return Ok(records);
        }
        let read = inner.driver.read(&mut decompressor, &bytes, *offset);
        let (count, next) = read.map_err(|error| error.to_string())?;
        records += count;
        *offset = next;
    }
    Ok(records)
}
