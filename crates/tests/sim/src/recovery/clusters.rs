//! The requests of a failback to two simulated clusters. Each lets time pass in the old source, where faults go on.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use ottla_import::command::{Report, Request};
use ottla_import::importer::Action;
use ottla_import::mirror::failback::{Cleanup, Clusters, OffsetQuery, Side, Tail};
use ottla_import::mirror::{Group, Offsets, Refusal, Reports, Topics};
use ottla_import::{PartitionId, TopicChange};
use ottla_log::Log;
use ottla_records::{BatchIter, Entry};
use ottla_replica::Replica;
use uuid::Uuid;

use super::brokers::NodeHost;
use super::importers::Message;
use super::plan::Fault;
use super::released::read_all;
use super::source::TABLE;
use super::{RECOVERY_MS, WALL_MS, World};

/// The error of a run that was killed. The next one continues it.
pub const KILLED: &str = "the command was killed";

type Result<T> = std::result::Result<T, Refusal>;

/// The two clusters, and what a failback keeps outside their logs.
pub struct Pair<'a> {
    pub old: &'a mut World,
    pub primary: &'a mut World,
    /// The old source's groups.
    pub groups: Vec<Group>,
    /// The offsets that wait for their topics to be copied again.
    pub saved_offsets: BTreeMap<(String, PartitionId), i64>,
    /// The base offsets of the saved batches.
    pub saved: BTreeSet<(PartitionId, i64)>,
}

impl Pair<'_> {
    fn world(&mut self, side: Side) -> &mut World {
        match side {
            Side::Old => self.old,
            Side::Primary => self.primary,
        }
    }

    /// Lets a request or its response travel. The command may be killed meanwhile.
    fn travel(&mut self) -> Result<()> {
        let delay = self.old.random.between(0, 6);
        self.old.run_until(self.old.now + delay);
        if self.old.happens(Fault::KillCopier, 6) { Err(Refusal(KILLED.to_owned())) } else { Ok(()) }
    }

    /// Repeats a request until a replica responds: the one on `node`, or else the leader that some broker knows.
    fn call<T>(
        &mut self,
        (side, node): (Side, Option<usize>),
        id: &PartitionId,
        act: impl Fn(&mut Replica, &NodeHost<'_>) -> Option<T>,
    ) -> Result<T> {
        let deadline = self.old.now.max(self.old.faults_until.1) + RECOVERY_MS;
        loop {
            let world = self.world(side);
            let image = world.nodes[world.random.index(world.nodes.len())].image();
            let leader = image.and_then(|image| image.partition(&id.topic, id.index)).map(|it| it.leader);
            let node = node.or(leader.and_then(|leader| usize::try_from(leader - 1).ok()));
            let response = node.and_then(|node| world.with(node, id, |it, host| act(&mut it.replica, host)));
            if let Some(response) = response.flatten() {
                return Ok(response);
            }
            assert!(self.old.now < deadline, "invariant 10 broken: {id} does not respond to the failback");
            self.travel()?;
        }
    }

    /// Reads a log whose leader has caught up, as Fetch and ListOffsets do.
    fn read<T>(&mut self, side: Side, id: &PartitionId, read: impl Fn(&Log) -> T) -> Result<T> {
        self.call((side, None), id, |replica, _| {
            replica.check_leader(-1).ok()?;
            replica.log().filter(|log| log.high_watermark() >= log.log_end()).map(&read)
        })
    }

    fn set_offset(&mut self, group: &str, id: &PartitionId, offset: i64) {
        let group = self.groups.iter_mut().find(|it| it.id == group).expect("SIM: the group exists");
        group.offsets.insert(id.clone(), offset);
    }
}

impl Clusters for Pair<'_> {
    type Error = Refusal;

    fn now_ms(&self) -> i64 {
        self.old.now
    }

    fn wall_ms(&self) -> i64 {
        WALL_MS + self.old.now
    }

    async fn pause(&mut self) {
        self.old.run_until(self.old.now + 20);
    }

    fn report(&mut self, step: &str) {
        self.old.trace.note(self.old.now, format_args!("failback: {step}"));
    }

    fn report_rest(&mut self, _: &str, _: i64) {}

    async fn topics(&mut self, side: Side) -> Result<Topics> {
        self.travel()?;
        Ok(self.world(side).controller.topics())
    }

    async fn cleanups(&mut self, _: Side, names: Vec<String>) -> Result<BTreeMap<String, Cleanup>> {
        let cleanup = |name: String| {
            let policy = if name == TABLE { "compact" } else { "delete" };
            let values = [policy, "-1", "86400000"];
            let get = |key: &str| Some(values[Cleanup::KEYS.iter().position(|it| *it == key)?]);
            (name, Cleanup::parse(&get).expect("SIM: the settings are valid"))
        };
        Ok(names.into_iter().map(cleanup).collect())
    }

    async fn change_topic(&mut self, name: &str, change: &TopicChange) -> Result<()> {
        self.travel()?;
        self.report(&format!("{name} {change}"));
        self.old.controller.change(name, change).map_err(|why| Refusal(why.to_string()))?;
        self.travel()
    }

    async fn delete_topic(&mut self, topic_id: Uuid) -> Result<()> {
        self.travel()?;
        self.old.controller.delete(topic_id);
        let topics = self.old.controller.topics();
        self.groups
            .iter_mut()
            .for_each(|group| group.offsets.retain(|id, _| topics.contains_key(&*id.topic)));
        self.travel()
    }

    async fn ask_leaders(&mut self, side: Side, requests: Vec<(PartitionId, Request)>) -> Result<Reports> {
        let mut reports = Reports::new();
        for (id, request) in requests {
            // An attempt that has timed out arrives late, at any broker.
            if side == Side::Old && self.old.happens(Fault::Delay, 100) {
                let node = self.old.random.index(self.old.nodes.len());
                self.old
                    .transmit(|| Message::Request(0, node, Action::AskLeader(id.clone(), request.clone())));
            }
            let report = self.call((side, None), &id, |replica, host| replica.import(&request, host).ok())?;
            self.report(&format!("{side:?} {id} {:?}: {report}", request.command));
            reports.insert(id, report);
        }
        self.travel().map(|()| reports)
    }

    async fn ask_replicas(
        &mut self,
        requests: Vec<(PartitionId, Request)>,
    ) -> Result<BTreeMap<PartitionId, Vec<Report>>> {
        let mut reports: BTreeMap<PartitionId, Vec<Report>> = BTreeMap::new();
        for (id, request) in requests {
            for node in 0..self.old.nodes.len() {
                let report = self.call((Side::Old, Some(node)), &id, |replica, host| {
                    replica.import(&request, host).ok()
                })?;
                self.report(&format!("broker {} {id} {:?}: {report}", node + 1, request.command));
                reports.entry(id.clone()).or_default().push(report);
            }
        }
        self.travel().map(|()| reports)
    }

    async fn list_offsets(
        &mut self,
        side: Side,
        queries: Vec<(PartitionId, OffsetQuery)>,
    ) -> Result<Offsets> {
        let mut offsets = Offsets::new();
        for (id, query) in queries {
            let offset = self.read(side, &id, |log| match query {
                OffsetQuery::Start => log.log_start(),
                OffsetQuery::Stable => log.last_stable_offset(),
                OffsetQuery::Since(_) => panic!("SIM: no record expires"),
            })?;
            offsets.insert(id, offset);
        }
        Ok(offsets)
    }

    async fn epoch_ends(
        &mut self,
        side: Side,
        epochs: &BTreeMap<PartitionId, i32>,
    ) -> Result<BTreeMap<PartitionId, (i32, i64)>> {
        let mut ends = BTreeMap::new();
        for (id, epoch) in epochs {
            let end = self.call((side, None), id, |replica, _| replica.epoch_end(*epoch, -1).ok())?;
            ends.extend((end.0 >= 0 && end.1 >= 0).then(|| (id.clone(), end)));
        }
        Ok(ends)
    }

    async fn aborted_across(&mut self, id: &PartitionId, _: Uuid, offset: i64) -> Result<BTreeMap<i64, i64>> {
        let aborted = self.read(Side::Primary, id, |log| log.aborted_transactions(offset, log.log_end()))?;
        let across =
            aborted.expect("SIM: the log can be read").into_iter().filter(|it| it.first_offset < offset);
        Ok(across.map(|it| (it.producer_id, it.first_offset)).collect())
    }

    async fn fetch_uploaded(&mut self, id: &PartitionId, _: Uuid, offset: i64) -> Result<(Bytes, i64)> {
        let bytes = self.read(Side::Old, id, read_all)?;
        let batch = BatchIter::new(&bytes).flatten().find(|batch| batch.next_offset() > offset);
        let batch = batch.expect("SIM: the offset is below the end");
        Ok((Bytes::copy_from_slice(batch.bytes()), batch.next_offset()))
    }

    async fn has_only_markers(&mut self, id: &PartitionId, _: Uuid, offsets: Range<i64>) -> bool {
        let Ok(bytes) = self.read(Side::Old, id, read_all) else { return false };
        BatchIter::new(&bytes)
            .flatten()
            .all(|batch| batch.is_control() || !offsets.contains(&batch.last_offset()))
    }

    async fn groups(&mut self) -> Result<Vec<Group>> {
        self.travel().map(|()| self.groups.clone())
    }

    async fn commit(&mut self, groups: &[Group]) -> Result<()> {
        for group in groups {
            group.offsets.iter().for_each(|(id, offset)| self.set_offset(&group.id, id, *offset));
            self.travel()?;
        }
        Ok(())
    }

    async fn save(&mut self, id: &PartitionId, _: Uuid, tail: &Tail) -> Result<Vec<PathBuf>> {
        let bytes = self.read(Side::Old, id, read_all)?;
        let offsets = tail.aborted_from.unwrap_or(tail.from)..tail.to;
        for batch in BatchIter::new(&bytes).flatten() {
            let entry = Entry::parse(batch.bytes()).expect("SIM: the batch is valid");
            if batch.next_offset() > offsets.start && batch.base_offset < offsets.end && tail.has(&entry) {
                self.saved.insert((id.clone(), batch.base_offset));
            }
        }
        self.travel().map(|()| Vec::new())
    }

    async fn hold_mirror(&mut self, _: bool) -> Result<()> {
        self.travel()
    }

    async fn record_deletions(&mut self, names: Vec<&str>, groups: &[Group]) -> Result<()> {
        for group in groups {
            let offsets = group.offsets.iter().filter(|(id, _)| names.contains(&&*id.topic));
            self.saved_offsets.extend(offsets.map(|(id, offset)| ((group.id.clone(), id.clone()), *offset)));
        }
        self.travel()
    }

    async fn start_mirror(&mut self) -> Result<()> {
        self.travel()?;
        for ((group, id), offset) in std::mem::take(&mut self.saved_offsets) {
            self.set_offset(&group, &id, offset);
        }
        Ok(())
    }
}
