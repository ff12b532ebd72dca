//! Checks the destination once clients can write to it (invariants 78 and 79).

use bytes::Bytes;
use ottla_import::{PartitionId, PartitionPoint, Point};
use ottla_log::{Log, ReadUpTo};
use ottla_records::{Batch, BatchBuilder, BatchIter, NewRecord};
use ottla_replica::{CompressionBuffers, Host};

use super::points::table;
use super::source::{Kind, Log as SourceLog, Pair, committed};
use super::{RECOVERY_MS, WALL_MS, World};

/// Returns all batches of a log from its start on.
pub(super) fn read_all(log: &Log) -> Vec<u8> {
    let (mut bytes, mut offset) = (Vec::new(), log.log_start());
    loop {
        let read = log.read(offset, 1 << 30, true, ReadUpTo::LogEnd).expect("SIM: the log can be read");
        let read = read.slice.to_vec().expect("SIM: the log can be read");
        let Some(last) = BatchIter::new(&read).flatten().last() else { return bytes };
        offset = last.next_offset();
        bytes.extend(read);
    }
}

/// Checks that a copy with a gap has decided each transaction as the source has (invariant 28).
pub(super) fn check_decisions(log: &Log, source: &SourceLog) {
    let bytes = read_all(log);
    let batches: Vec<Batch<'_>> = BatchIter::new(&bytes).flatten().collect();
    for (at, batch) in batches.iter().enumerate().filter(|(_, it)| it.is_transactional() && !it.is_control())
    {
        let marker = batches[at..].iter().find(|it| it.is_control() && it.producer_id == batch.producer_id);
        let mut truth = source.truth_from(batch.base_offset).iter();
        let own = truth.find(|it| matches!(it.kind, Kind::Marker(_)) && it.producer.0 == batch.producer_id);
        let (found, own) = (marker.map(|it| it.base_offset), own.map(|it| it.base));
        assert!(
            found.is_none() || found == own,
            "invariant 28 broken: the copy of {} ends the transaction of offset {} at {found:?}, and the source at {own:?}",
            source.id,
            batch.base_offset
        );
    }
}

/// Compares a replica's log with the source's at the point. Returns the first difference.
fn compare(log: &Log, source: &SourceLog, cut: &PartitionPoint) -> Result<(), String> {
    // A gap after the point removes the point's records, which the source has deleted too, if a transaction was open.
    let is_overtaken = source.start > cut.end_offset && log.log_start() == cut.end_offset;
    let range = if is_overtaken { cut.end_offset } else { cut.log_start }..cut.end_offset;
    if log.log_start() != range.start || log.log_end() < range.end {
        return Err(format!("its log has the offsets {} to {}", log.log_start(), log.log_end()));
    } else if let Some(offset) = log.first_undecided_offset() {
        return Err(format!("a transaction is open since offset {offset}"));
    }
    let bytes = read_all(log);
    let batches: Vec<Batch<'_>> =
        BatchIter::verified(&bytes).map(|it| it.expect("SIM: it is valid")).collect();
    let (copied, own) = batches.split_at(batches.partition_point(|batch| batch.base_offset < range.end));
    let truth = source.truth_from(range.start).iter().take_while(|batch| batch.end <= range.end);
    if !source.is_compacted() && !copied.iter().map(Batch::bytes).eq(truth.map(|batch| &batch.bytes[..])) {
        let offsets: Vec<i64> = copied.iter().map(|batch| batch.base_offset).collect();
        return Err(format!("its batches are not the source's: they begin at {offsets:?}"));
    }
    let copied_epoch = copied.last().map_or(-1, |batch| batch.partition_leader_epoch);
    let is_foreign = |batch: &&Batch<'_>| {
        // The batch that closes a gap before the point has the timestamp of the newest copied record.
        let closes_gap = batch.count == 0 && !batch.has_producer_id() && batch.next_offset() == range.end + 1;
        batch.partition_leader_epoch <= copied_epoch
            || (batch.max_timestamp == WALL_MS && !batch.is_control() && !closes_gap)
    };
    if let Some(batch) = own.iter().find(is_foreign) {
        return Err(format!("it has this batch after the point: {:?}", batch.header()));
    }
    let aborted = log.aborted_transactions(range.start, log.log_end()).expect("SIM: the log can be read");
    let is_aborted = |batch: &Batch<'_>| {
        let mut own = aborted.iter().filter(|it| it.producer_id == batch.producer_id);
        batch.is_transactional()
            && own.any(|it| (it.first_offset..it.last_offset).contains(&batch.base_offset))
    };
    let mut visible: Vec<(i64, Pair)> = Vec::new();
    for batch in copied.iter().filter(|batch| !batch.is_control() && !is_aborted(batch)) {
        for record in batch.plain_records().expect("SIM: nothing is compressed").flatten() {
            let key = Bytes::copy_from_slice(record.key.unwrap_or_default());
            visible.push((record.offset, (key, record.value.map(Bytes::copy_from_slice))));
        }
    }
    let wanted = committed(&source.truth, range.end, &cut.commits);
    let wanted = wanted.iter().filter(|batch| batch.end > range.start).flat_map(|batch| &batch.records);
    let is_same = if source.is_compacted() {
        table(visible.iter()) == table(wanted)
    } else {
        visible.iter().eq(wanted)
    };
    let offsets = || visible.iter().map(|(offset, _)| *offset).collect::<Vec<_>>();
    if is_same {
        Ok(())
    } else {
        Err(format!("read_committed returns other records: {:?}, with {aborted:?}", offsets()))
    }
}

impl World {
    fn released_point(&self) -> Point {
        self.release_point().expect("invariant 78 broken: a topic is writable before the release")
    }

    /// Checks everything that must be complete before the first topic is writable.
    pub(super) fn check_opening(&self) {
        let point = self.released_point();
        let offsets = self.importers.offsets.as_ref();
        assert!(
            offsets == Some(&point.groups),
            "invariant 78 broken: the groups have the offsets {offsets:?}"
        );
        let next = self.controller.image().next_producer_id.0;
        for (log, copy) in self.source.logs.iter().zip(&self.copy) {
            let Some(cut) = point.partition(&log.id.topic, log.id.index) else { continue };
            for batch in
                copy.values().filter(|batch| cut.log_start < batch.end && batch.end <= cut.end_offset)
            {
                let (id, used) = (&log.id, batch.producer.0);
                assert!(
                    used < next,
                    "invariant 79 broken: {id} has producer {used}, but the allocator is at {next}"
                );
            }
        }
        self.check_replicas();
    }

    /// Checks every running replica that can be elected.
    pub(super) fn check_replicas(&self) {
        let point = self.released_point();
        for (topic, index, known) in self.controller.image().partitions() {
            let id = PartitionId::new(topic.name.clone(), index);
            let cut = point.partition(&id.topic, index).expect("SIM: the point has every partition");
            for broker in known.isr.iter().chain(known.elr()) {
                let process = self.nodes[*broker as usize - 1].process.as_ref();
                let Some(log) = process.and_then(|it| it.partitions.get(&id)?.replica.log()) else {
                    continue;
                };
                if let Err(why) = compare(log, &self.source.logs[self.source.position(&id)], cut) {
                    panic!(
                        "invariant 78 broken: broker {broker} can be elected for {id} at {cut:?}, but {why}"
                    );
                }
            }
        }
    }

    /// Returns a reason why the destination is not at rest.
    fn unrest(&self) -> Option<String> {
        let image = self.controller.image();
        if !self.nodes.iter().all(|node| node.image().is_some_and(|it| it.provenance == image.provenance)) {
            return Some("a broker is down, or has old metadata".to_owned());
        } else if self.nodes.iter().any(|node| node.is_doomed) {
            return Some("a broker is about to lose power".to_owned());
        }
        image.partitions().find_map(|(topic, index, known)| {
            let id = PartitionId::new(topic.name.clone(), index);
            let process = self.nodes[known.leader.max(1) as usize - 1].process.as_ref();
            let log = process.and_then(|it| it.partitions.get(&id)?.replica.log());
            let ends = log.map(|log| [log.last_stable_offset(), log.high_watermark(), log.log_end()]);
            let is_stable = known.isr.len() == self.nodes.len() && ends.is_some_and(|it| it[0] == it[2]);
            (!is_stable).then(|| format!("{id} has the ISR {:?} and the LSO, HW and LEO {ends:?}", known.isr))
        })
    }

    pub(super) fn settle(&mut self) {
        let deadline = self.now + RECOVERY_MS;
        while let Some(why) = self.unrest() {
            assert!(self.now < deadline, "invariant 10 broken: after the release, {why}");
            self.run_until(self.now + 30);
        }
    }

    /// Lets new producers write, before and after the loss of a broker.
    pub(super) fn use_released_topics(&mut self) {
        let mut used = Vec::new();
        for round in 0..3 {
            if round == 1 {
                let node = self.random.index(self.nodes.len());
                self.cut_power(node);
            } else if round == 2 {
                self.controller.elect_preferred_leaders();
            }
            self.settle();
            self.write_with_copied_ids(&mut used);
        }
        self.settle();
        self.check_replicas();
    }

    /// The destination may have allocated a copied producer's ID before the release. Its first batch must not be taken for a
    /// duplicate, or be fenced.
    fn write_with_copied_ids(&mut self, used: &mut Vec<(usize, i64)>) {
        let point = self.released_point();
        for at in 0..self.source.logs.len() {
            let (log, id) = (&self.source.logs[at], self.source.logs[at].id.clone());
            let Some(cut) = point.partition(&id.topic, id.index) else { continue };
            let mut producers =
                log.truth.iter().rev().filter(|it| it.end <= cut.end_offset).map(|it| it.producer.0);
            let unused = producers.find(|producer| !used.contains(&(at, *producer)));
            let producer = unused.unwrap_or(self.last_producer_id + 1 + used.len() as i64);
            used.push((at, producer));
            let mut batch = BatchBuilder::new(0).producer(producer, 0, 0);
            batch.append(&NewRecord::new(WALL_MS + self.now, Some(b"new"), Some(b"new")));
            let (batch, leader) =
                (batch.build(), self.controller.image().partition(&id.topic, id.index).map(|it| it.leader));
            let result = self.with(leader.unwrap_or(1) as usize - 1, &id, |partition, host| {
                let (replica, wall_ms) = (&mut partition.replica, host.wall_ms());
                let end = replica.log().map(Log::log_end);
                let rules = replica.admit(true).map_err(|code| format!("{code:?}"))?;
                let append = |accepted: ottla_records::validate::Accepted<'_>| {
                    replica.append(accepted, wall_ms, None, host)
                };
                let appended = rules.accept(&batch, wall_ms, &mut CompressionBuffers::default(), append);
                let appended = appended.map_err(|why| format!("{why:?}"))?;
                if Some(appended.base_offset) == end {
                    Ok(())
                } else {
                    Err("it is taken for a duplicate".to_owned())
                }
            });
            assert!(
                result == Some(Ok(())),
                "invariant 79 broken: the first batch of producer {producer} in {id}: {result:?}"
            );
        }
    }
}
