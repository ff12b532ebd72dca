//! The metadata thread: turns committed records into published images and writes KRaft snapshots.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam_channel::Receiver;
use ottla_controller::{MetadataLoader, QuorumEvent, WriteError, snapshot_id, write_snapshot};
use ottla_metadata::{Delta, Image};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_quorum::{BeginSnapshotError, Handle};
use ottla_raft::SnapshotId;
use parking_lot::{Condvar, Mutex};
use tracing::{error, info};

use super::channel::Channel;
use super::{ControllerHost, ControllerMetrics, assignments};
use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;

/// The offset of the last published image, which threads can block on.
#[derive(Debug, Clone)]
pub(super) struct PublishedOffset(Arc<(Mutex<i64>, Condvar)>);

impl Default for PublishedOffset {
    fn default() -> PublishedOffset {
        PublishedOffset(Arc::new((Mutex::new(-1), Condvar::new())))
    }
}

impl PublishedOffset {
    fn set(&self, offset: i64) {
        *self.0.0.lock() = offset;
        self.0.1.notify_all();
    }

    /// Blocks until the image reaches `offset`. Returns false on timeout.
    pub(super) fn wait(&self, offset: i64, timeout: Duration) -> bool {
        let mut shown = self.0.0.lock();
        let until = Instant::now() + timeout;
        while *shown < offset {
            if self.0.1.wait_until(&mut shown, until).timed_out() {
                return *shown >= offset;
            }
        }
        true
    }
}

impl ControllerHost {
    /// Whether `image` completes the initial load: it has everything that was committed when this node first took part in the
    /// quorum. An earlier image may lack ACLs.
    pub(crate) fn is_initial_load_complete(&self, image: &Image) -> bool {
        let status = self.quorum.status();
        let led_epoch = (status.role == "Leader").then_some(status.epoch);
        is_complete(image, led_epoch, self.peers.first_high_watermark())
    }
}

/// A leader's image is complete once it has a record of the leader's own epoch. A follower compares with the
/// leader's high watermark, because its own is capped at its log end.
fn is_complete(image: &Image, led_epoch: Option<i32>, leaders_high_watermark: Option<i64>) -> bool {
    led_epoch.is_some_and(|epoch| image.provenance.epoch >= epoch)
        || leaders_high_watermark.is_some_and(|end| image.provenance.offset + 1 >= end)
}

/// The state of the metadata thread.
pub(super) struct ImagePublisher {
    replicas: Arc<ReplicaManager>,
    quorum: Handle,
    channel: Channel,
    loader: MetadataLoader,
    /// The origin of the loader's clock.
    clock: Instant,
    shown: PublishedOffset,
    metrics: Arc<ControllerMetrics>,
    /// The current or last snapshot writer thread.
    snapshot: Option<JoinHandle<()>>,
}

impl ImagePublisher {
    /// Creates the publisher. `loader`'s clock starts now.
    pub(super) fn new(
        replicas: Arc<ReplicaManager>,
        quorum: Handle,
        channel: Channel,
        loader: MetadataLoader,
        shown: PublishedOffset,
        metrics: Arc<ControllerMetrics>,
    ) -> ImagePublisher {
        ImagePublisher {
            replicas,
            quorum,
            channel,
            loader,
            clock: Instant::now(),
            shown,
            metrics,
            snapshot: None,
        }
    }

    /// Passes each metadata delta to `publish` until the quorum stops. Events that are queued together are
    /// applied together, which at startup is the whole log.
    pub(super) fn run(mut self, inbox: &Receiver<QuorumEvent>, publish: &dyn Fn(Delta)) {
        while let Ok(first) = inbox.recv() {
            self.take(&first, publish);
            drop(first);
            while let Ok(next) = inbox.try_recv() {
                self.take(&next, publish);
            }
            let deltas = self.loader.publish();
            self.publish(deltas, publish);
            if let Some(why) = self.loader.snapshot_due(self.now_ms()) {
                self.snapshot(&why);
            }
        }
        // The snapshot writer must not outlive the node.
        if let Some(snapshot) = self.snapshot.take() {
            let _ = snapshot.join();
        }
    }

    fn now_ms(&self) -> i64 {
        self.clock.elapsed().as_millis() as i64
    }

    fn take(&mut self, event: &QuorumEvent, publish: &dyn Fn(Delta)) {
        if let QuorumEvent::Committed(batch) = event
            && self.replicas.static_config().roles.broker
        {
            self.replicas.brokers().deletions.read(batch.last_offset, &batch.records);
        }
        // A delta omits a topic that was created in it too, as at startup.
        if let (QuorumEvent::Committed(batch), Some(tier)) = (event, self.replicas.brokers().tier()) {
            for record in &batch.records {
                if let MetadataRecord::RemoveTopicRecord(removed) = record {
                    tier.topic_deleted(removed.topic_id);
                }
            }
        }
        match self.loader.handle(event, self.now_ms()) {
            Ok(deltas) => self.publish(deltas, publish),
            Err(error) => {
                self.metrics.metadata_errors.add(1);
                self.replicas.fail(&error.to_string());
            }
        }
    }

    fn publish(&self, deltas: Vec<Delta>, publish: &dyn Fn(Delta)) {
        for delta in deltas {
            let offset = delta.after().provenance.offset;
            self.apply(delta, publish);
            self.shown.set(offset);
        }
    }

    fn apply(&self, delta: Delta, publish: &dyn Fn(Delta)) {
        let replicas = &self.replicas;
        if replicas.dirs().len() + replicas.failed_dirs().len() < 2 {
            // With one log directory, the controller already knows where the replicas are.
            return publish(delta);
        }
        let local = delta.local_changes(replicas.node_id());
        let image = delta.after().clone();
        publish(delta);
        let touched = local.leaders.iter().chain(&local.followers).map(|local| (local.topic_id, local.index));
        if let Some(request) = assignments::missing(replicas, &image, touched) {
            assignments::send_in_background(&self.channel, request);
        }
    }

    /// Writes a snapshot on a separate thread, so that it does not delay metadata changes.
    fn snapshot(&mut self, why: &str) {
        let image = self.loader.image().clone();
        let Some(id) = snapshot_id(&image) else { return };
        if self.snapshot.as_ref().is_some_and(|last| !last.is_finished()) {
            return;
        }
        info!(
            "[SnapshotGenerator] creating new KRaft snapshot file {} because {why}",
            ottla_quorum::snapshots::file_name(id)
        );
        self.loader.snapshot_begun(self.now_ms());
        let (quorum, metrics) = (self.quorum.clone(), self.metrics.clone());
        let started = std::thread::Builder::new().name("snapshot".into()).spawn(move || {
            if let Err(error) = write(&quorum, id, &image) {
                metrics.metadata_errors.add(1);
                error!(
                    "[SnapshotGenerator] failed to write snapshot {}: {error}",
                    ottla_quorum::snapshots::file_name(id)
                );
            }
        });
        match started {
            Ok(thread) => self.snapshot = Some(thread),
            Err(error) => error!("[SnapshotGenerator] failed to start the snapshot thread: {error}"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum SnapshotFailure {
    #[error(transparent)]
    Begin(#[from] BeginSnapshotError),
    #[error(transparent)]
    Write(#[from] WriteError),
}

fn write(quorum: &Handle, id: SnapshotId, image: &Image) -> Result<(), SnapshotFailure> {
    let mut writer = match quorum.begin_snapshot(id, image.provenance.timestamp_ms, wall_ms()) {
        Ok(writer) => writer,
        // Nothing has been committed since the last one.
        Err(BeginSnapshotError::Exists(_)) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    write_snapshot(image, &mut writer)?;
    let size = quorum.finish_snapshot(writer).map_err(WriteError::from)?;
    info!(
        "[SnapshotGenerator] snapshot {} is complete: {size} bytes",
        ottla_quorum::snapshots::file_name(id)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_for_an_offset_ends_when_it_is_shown_or_the_time_is_over() {
        let shown = PublishedOffset::default();
        assert!(!shown.wait(0, Duration::from_millis(5)));
        let other = shown.clone();
        let waiter = std::thread::spawn(move || other.wait(7, Duration::from_secs(60)));
        shown.set(6);
        shown.set(8);
        assert!(waiter.join().unwrap());
        assert!(shown.wait(8, Duration::ZERO));
    }

    #[test]
    fn the_initial_load_is_complete_when_the_image_has_caught_up_with_the_leader() {
        let mut image = Image::default();
        (image.provenance.offset, image.provenance.epoch) = (9, 3);
        assert!(!is_complete(&image, None, None), "a local snapshot may be out of date");
        assert!(!is_complete(&image, None, Some(11)) && is_complete(&image, None, Some(10)));
        assert!(!is_complete(&image, Some(4), None) && is_complete(&image, Some(3), None));
    }
}
