//! A leader's uploads and remote deletions, and the clean-up of interrupted uploads. Any event can occur between two
//! requests.

use ottla_log::{ExportedSegment, Slice};
use ottla_tiering::{RemoteSegment, SegmentTask, Step, TopicIdPartition};
use uuid::Uuid;

use super::remote::{IN_FLIGHT_MS, Object, Response, Write};
use crate::cluster::rpc::Key;
use crate::cluster::world::{TOPIC, World};

/// The most deletions between two uploads.
const DELETIONS_PER_TURN: usize = 4;
/// The longest pause of an idle or failing task.
const PAUSE_MS: i64 = 300;
const OBJECTS_PER_SEGMENT: usize = 3;

/// The task of a partition's leader. It alternates between deletions and one upload.
#[derive(Default)]
pub struct LeaderTask {
    running: Option<Running>,
    /// The deletions that are left in this turn, or `None` before a turn.
    deletions: Option<std::vec::IntoIter<RemoteSegment>>,
    paused_until: i64,
}

/// A journal entry that has outlived its upload. It is cleaned up at once, and again when no request can be in flight.
pub struct Leftover {
    running: Option<Running>,
    due: i64,
    is_last_round: bool,
}

/// A [`SegmentTask`] and the progress of its current step.
pub struct Running {
    task: SegmentTask,
    /// An upload's files and leader epoch.
    source: Option<(ExportedSegment, i32)>,
    objects_sent: usize,
    response: Option<Response>,
    /// The offset up to which the metadata topic must be read.
    read_to: Option<i64>,
}

impl Running {
    pub(super) fn new(task: SegmentTask, source: Option<(ExportedSegment, i32)>) -> Running {
        Running { task, source, objects_sent: 0, response: None, read_to: None }
    }

    /// Reads the next object from the segment's files, which may have been truncated since the upload began.
    fn next_object(&mut self) -> Result<Object, ottla_log::Error> {
        let (files, _) = self.source.as_ref().expect("SIM: an upload has its files");
        self.objects_sent += 1;
        Ok(match self.objects_sent {
            1 => Object::Log(files.log.to_vec()?.into()),
            2 => Object::Indexes(
                files.prefix.clone(),
                files.transaction_index.as_ref().map_or(Ok(Vec::new()), Slice::to_vec)?,
            ),
            _ => Object::Manifest,
        })
    }
}

impl World {
    /// Returns the epoch in which a node leads a partition.
    pub(super) fn led_epoch(&self, node: usize, key: Key) -> Option<i32> {
        let replica = &self.replica_on(node, key)?.replica;
        replica.leader().map(|_| replica.leader_epoch())
    }

    pub(super) fn run_leader_tasks(&mut self, node: usize) {
        let mut leaders = std::mem::take(&mut self.nodes[node].tier.manager.leaders);
        for (key, leader) in &mut leaders {
            if leader.paused_until > self.now {
                continue;
            }
            if leader.running.is_none() {
                leader.running = self.next_task(node, *key, leader);
            }
            let ended = leader.running.as_mut().map_or(Some(false), |running| self.run_task(node, running));
            leader.running.take_if(|_| ended.is_some());
            if ended == Some(false) {
                leader.paused_until = self.now + self.random.between(0, PAUSE_MS);
            }
        }
        self.nodes[node].tier.manager.leaders = leaders;
        let mut without_topic = std::mem::take(&mut self.nodes[node].tier.manager.without_topic);
        without_topic.retain_mut(|running| self.run_task(node, running).is_none());
        self.nodes[node].tier.manager.without_topic = without_topic;
    }

    fn next_task(&mut self, node: usize, key: Key, leader: &mut LeaderTask) -> Option<Running> {
        let deletions = leader.deletions.take();
        let (epoch, remote) = (self.led_epoch(node, key)?, self.nodes[node].tier.remote_log(key)?);
        let mut deletions = deletions.or_else(|| {
            let (expired, start, wall_ms) = self.with(node, key, |partition, host| {
                let expired = partition.replica.expire_remote(&remote, DELETIONS_PER_TURN, host);
                (expired, partition.log().log_start(), host.wall_ms)
            })?;
            self.rules.remote_retention(key, epoch, start, &expired, wall_ms, &self.plan);
            Some(expired.into_iter())
        })?;
        if let Some(segment) = deletions.next().filter(|_| self.remote.access().allows_deletions()) {
            leader.deletions = Some(deletions);
            return Some(Running::new(SegmentTask::delete(segment), None));
        }
        self.remote.access().allows_uploads().then_some(())?;
        let (name, id) =
            (TopicIdPartition::new(TOPIC, key.0, key.1), Uuid::from_u64_pair(self.random.bits(), 1));
        let (segment, files) = self.on_disk(node, key, |partition, host| {
            partition.replica.next_upload(&name, id, &remote, host)
        })??;
        self.rules.tier[&key].check_upload(self.replica_on(node, key)?, &segment);
        Some(Running::new(SegmentTask::upload(segment), Some((files, epoch))))
    }

    pub(super) fn sweep_journal(&mut self, node: usize) {
        let tier = &self.nodes[node].tier;
        let is_uploading = |id| {
            let mut running = tier.manager.leaders.values().filter_map(|leader| leader.running.as_ref());
            running.any(|it| it.source.is_some() && it.task.segment().id == id)
        };
        let ended: Vec<RemoteSegment> =
            tier.journal.values().filter(|it| !is_uploading(it.id)).cloned().collect();
        for segment in ended {
            let id = segment.id;
            let known = self.nodes[node].tier.manager.leftovers.remove(&id);
            let mut leftover =
                known.unwrap_or(Leftover { running: None, due: self.now, is_last_round: false });
            if leftover.due <= self.now {
                let mut running = leftover
                    .running
                    .take()
                    .unwrap_or_else(|| Running::new(SegmentTask::clean_up(segment), None));
                match self.run_task(node, &mut running) {
                    None => leftover.running = Some(running),
                    Some(false) => leftover.due = self.now + PAUSE_MS,
                    Some(true) if leftover.is_last_round => {
                        self.nodes[node].tier.journal.remove(&id);
                        continue;
                    }
                    Some(true) => (leftover.due, leftover.is_last_round) = (self.now + IN_FLIGHT_MS, true),
                }
            }
            self.nodes[node].tier.manager.leftovers.insert(id, leftover);
        }
    }

    /// Runs some steps. Returns whether the task has succeeded, or `None` if it has not ended.
    fn run_task(&mut self, node: usize, running: &mut Running) -> Option<bool> {
        let (host, partition) = (&self.nodes[node], &running.task.segment().partition);
        host.process.as_ref().filter(|_| host.has_power())?;
        let (id, wall_ms, key) =
            (host.id(), host.time(self.now).wall, (partition.topic_id, partition.partition));
        let is_leader =
            running.source.as_ref().is_some_and(|(_, epoch)| self.led_epoch(node, key) == Some(*epoch));
        while self.random.chance(900) {
            let Some(step) = running.task.step(id, wall_ms) else { return Some(true) };
            // The broker notices a lost leadership only periodically.
            if step == Step::Upload && !is_leader && self.random.chance(50) {
                return Some(false);
            }
            let response = running.response.unwrap_or_else(|| self.send_step(node, running, &step));
            running.response = Some(response);
            if response.at > self.now {
                return None;
            }
            let uses_topic = matches!(step, Step::Publish(_) | Step::CatchUp);
            // A late duplicate of a segment's first record would bring it back after its deletion.
            let is_first = matches!(step, Step::Publish(ottla_tiering::MetadataRecord::Segment(_)));
            let is_retried = !response.is_ok && uses_topic && !is_first && self.random.chance(700);
            if !response.is_ok && !is_retried {
                return Some(false);
            }
            if is_retried || (step == Step::Upload && running.objects_sent < OBJECTS_PER_SEGMENT) {
                running.response = None;
                continue;
            }
            if uses_topic {
                let end = *running.read_to.get_or_insert(self.remote.topic.len() as i64);
                self.read_remote_metadata(node);
                if self.nodes[node].tier.manager.cache.position(0) < end {
                    return None;
                }
            }
            running.task.advance(&*self.nodes[node].tier.remote_log(key)?, is_leader);
            (running.response, running.read_to) = (None, None);
        }
        None
    }

    fn send_step(&mut self, node: usize, running: &mut Running, step: &Step) -> Response {
        let tier = &mut self.nodes[node].tier;
        let (id, store, topic) = (running.task.segment().id, tier.store, tier.topic);
        let response = match step {
            Step::Publish(record) => self.request_remote(topic, Some(Write::Publish(record.encode()))),
            Step::CatchUp => self.request_remote(topic, None),
            Step::DeleteObjects => self.request_remote(store, Some(Write::Delete(id))),
            Step::Upload => {
                tier.journal.insert(id, running.task.segment().clone());
                match running.next_object() {
                    Ok(object) => self.request_remote(store, Some(Write::Put(id, object))),
                    Err(_) => Response { at: self.now, is_ok: false },
                }
            }
            Step::ForgetUpload => {
                tier.journal.remove(&id);
                Response { at: self.now, is_ok: true }
            }
        };
        let segment = running.task.segment();
        let action: &dyn std::fmt::Debug = match step {
            Step::Publish(ottla_tiering::MetadataRecord::Update(update)) => &update.state,
            Step::Publish(_) => &segment.state,
            step => step,
        };
        self.note(format_args!(
            "{} tier: {action:?} {segment} {:?}: {response:?}",
            node + 1,
            segment.leader_epochs
        ));
        response
    }
}
