//! Small histories, each with the one point that is right. The simulator's scenario `recovery` has the random ones.

use ottla_protocol::coordinator_records::offset_commit_key::OffsetCommitKey;
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use ottla_protocol::coordinator_records::transaction_log_value::{PartitionsSchema, TransactionLogValue};
use ottla_records::control::end_transaction_batch;
use ottla_records::{BatchBuilder, NewRecord};

use super::*;
use crate::GroupOffset;

/// The two partitions of the topic `t`, and one of each coordinator.
pub(super) const A: usize = 0;
pub(super) const B: usize = 1;
pub(super) const OFFSETS: usize = 2;
pub(super) const TRANSACTIONS: usize = 3;

pub(super) struct Source {
    pub(super) tracker: Tracker,
    pub(super) log_ends: [Offset; 4],
    readings: [Ends; 4],
}

pub(super) fn id(log: usize) -> PartitionId {
    PartitionId::new(["t", "t", OFFSETS_TOPIC, TRANSACTIONS_TOPIC][log], i32::from(log == B))
}

fn versioned(version: i16, message: &impl Message) -> Vec<u8> {
    let mut bytes = version.to_be_bytes().to_vec();
    message.encode(&mut bytes, version).unwrap();
    bytes
}

impl Source {
    pub(super) fn new() -> Source {
        let mut tracker = Tracker::new(0);
        (0..4).for_each(|log| tracker.track(&id(log), 0));
        Source { tracker, log_ends: [0; 4], readings: Default::default() }
    }

    fn append(&mut self, log: usize, batch: &[u8]) {
        let read = self.tracker.read(&id(log), batch, self.log_ends[log] + 1).unwrap().unwrap();
        self.log_ends[log] = read.position.offset;
    }

    fn write(&mut self, log: usize, producer: Option<ProducerId>, key: &[u8], value: &[u8]) {
        let mut batch = BatchBuilder::new(self.log_ends[log]);
        if let Some(producer) = producer {
            batch = batch.producer(producer, 0, 0).transactional(true);
        }
        batch.append(&NewRecord::new(1, Some(key), Some(value)));
        self.append(log, &batch.build());
    }

    pub(super) fn produce(&mut self, producer: ProducerId, logs: &[usize]) {
        logs.iter().for_each(|log| self.write(*log, Some(producer), b"k", b"v"));
    }

    pub(super) fn mark(&mut self, producer: ProducerId, log: usize, commit: bool) {
        self.append(log, &end_transaction_batch(self.log_ends[log], 0, 1, (producer, 0), commit, 0));
    }

    pub(super) fn state(&mut self, producer_id: ProducerId, transaction_status: i8, logs: &[usize]) {
        let partition = |log: &usize| PartitionsSchema {
            topic: id(*log).topic.to_string(),
            partition_ids: vec![id(*log).index],
        };
        let transaction_partitions = Some(logs.iter().map(partition).collect());
        let value = TransactionLogValue {
            producer_id,
            transaction_status,
            transaction_partitions,
            ..Default::default()
        };
        self.write(TRANSACTIONS, None, &[0, 0, 0, 1, producer_id as u8], &versioned(0, &value));
    }

    pub(super) fn prepare(&mut self, producer: ProducerId, logs: &[usize]) {
        self.state(producer, 2, logs);
    }

    pub(super) fn commit(&mut self, producer: ProducerId, logs: &[usize]) {
        self.prepare(producer, logs);
        logs.iter().for_each(|log| self.mark(producer, *log, true));
        self.state(producer, 4, &[]);
    }

    fn transfer(&mut self, producer: ProducerId) {
        self.produce(producer, &[A, B]);
        self.commit(producer, &[A, B]);
    }

    /// Commits the offset of the group `g` for partition A.
    pub(super) fn commit_offset(&mut self, producer: Option<ProducerId>, offset: Offset) {
        let key = OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 0 };
        let value = OffsetCommitValue { offset, leader_epoch: 0, ..Default::default() };
        self.write(OFFSETS, producer, &[&[0, 1], &versioned(0, &key)[2..]].concat(), &versioned(3, &value));
    }

    /// Makes the first two steps of a survey, and the first reading of `logs`.
    pub(super) fn begin(&mut self, logs: &[usize]) {
        self.readings[OFFSETS].before = self.log_ends[OFFSETS];
        self.first(&[TRANSACTIONS]);
        self.first(logs);
    }

    pub(super) fn first(&mut self, logs: &[usize]) {
        logs.iter().for_each(|log| self.readings[*log].first = self.log_ends[*log]);
    }

    fn end_with(&mut self, coordinators: impl FnOnce([Ends; 4]) -> Coordinators) -> Option<Point> {
        (0..4).for_each(|log| self.readings[log].second = self.log_ends[log]);
        let topics = BTreeMap::from([("t".to_owned(), (String::new(), self.readings[..2].to_vec()))]);
        self.tracker.add_survey(Survey::new(0, topics, coordinators(self.readings)));
        self.tracker.poll()
    }

    pub(super) fn end(&mut self) -> Option<Point> {
        self.end_with(|ends| Coordinators::Logs {
            offsets: vec![ends[OFFSETS]],
            transactions: vec![ends[TRANSACTIONS]],
        })
    }

    pub(super) fn survey(&mut self) -> Option<Point> {
        self.begin(&[A, B, OFFSETS]);
        self.end()
    }
}

pub(super) fn cut(point: &Point) -> Vec<(Offset, &[ProducerId])> {
    point.topics["t"].partitions.iter().map(|it| (it.end_offset, &it.commits[..])).collect()
}

pub(super) fn group_offset(point: &Point) -> Option<Offset> {
    Some(point.groups.get("g")?["t"][&0].offset)
}

#[test]
fn an_open_transaction_commits_only_if_it_was_prepared() {
    let mut source = Source::new();
    source.produce(7, &[A, B]);
    assert_eq!(cut(&source.survey().unwrap()), [(1, &[][..]), (1, &[])]);
    source.prepare(7, &[A, B]);
    source.mark(7, A, true);
    let point = source.survey().unwrap();
    assert_eq!(cut(&point), [(2, &[][..]), (1, &[7])]);
    assert_eq!(point.next_producer_id, 8);
}

#[test]
fn a_marker_inside_the_cut_brings_in_the_records_of_other_partitions() {
    let mut source = Source::new();
    source.survey().unwrap();
    source.begin(&[B, OFFSETS]);
    source.transfer(7);
    source.transfer(7);
    source.first(&[A]);
    source.transfer(7);
    assert_eq!(cut(&source.end().unwrap()), [(4, &[][..]), (3, &[7])]);
}

#[test]
fn markers_that_cannot_be_matched_yield_no_point_until_a_survey_has_matched_them() {
    let mut source = Source::new();
    let busy_survey = |source: &mut Source| {
        source.begin(&[B, OFFSETS]);
        source.transfer(7);
        source.first(&[A]);
        source.transfer(7);
        // The last transaction is prepared, and has no marker yet.
        source.produce(7, &[A, B]);
        source.prepare(7, &[A, B]);
        let point = source.end();
        [A, B].iter().for_each(|log| source.mark(7, *log, true));
        source.state(7, 4, &[]);
        point
    };
    assert_eq!(busy_survey(&mut source), None);
    assert_eq!(source.tracker.obstacle(), Some(&Obstacle::Unidentified(id(A), 7)));
    source.survey().unwrap();
    assert_eq!(cut(&busy_survey(&mut source).unwrap()), [(8, &[][..]), (7, &[7])]);
}

#[test]
fn a_commit_without_records_does_not_commit_an_earlier_aborted_transaction() {
    let mut source = Source::new();
    source.survey().unwrap();
    source.produce(7, &[B]);
    source.begin(&[B, OFFSETS]);
    source.mark(7, B, false);
    source.produce(7, &[A]);
    source.prepare(7, &[A, B]);
    source.mark(7, A, true);
    source.first(&[A]);
    assert_eq!(cut(&source.end().unwrap()), [(2, &[][..]), (2, &[7])]);
}

#[test]
fn a_transaction_brings_in_its_offsets_and_what_it_has_consumed() {
    let mut source = Source::new();
    source.survey().unwrap();
    source.begin(&[A, OFFSETS]);
    source.produce(7, &[A]);
    source.commit(7, &[A]);
    source.produce(8, &[B]);
    source.commit_offset(Some(8), 1);
    source.commit(8, &[B, OFFSETS]);
    source.first(&[B]);
    let point = source.end().unwrap();
    assert_eq!((cut(&point), group_offset(&point)), (vec![(2, &[][..]), (2, &[])], Some(1)));
}

#[test]
fn a_plain_commit_counts_only_if_it_precedes_the_ends() {
    let mut source = Source::new();
    source.write(A, None, b"k", b"input");
    source.begin(&[A, B]);
    source.write(B, None, b"k", b"output");
    source.commit_offset(None, 1);
    source.first(&[OFFSETS]);
    assert_eq!(group_offset(&source.end().unwrap()), None);
    assert_eq!(group_offset(&source.survey().unwrap()), Some(1));
    source.commit_offset(None, 50);
    assert_eq!(source.survey().unwrap().groups["g"]["t"][&0], GroupOffset::new(1, -1, String::new()));
}

#[test]
fn no_point_precedes_a_record_that_may_have_replaced_a_compacted_one() {
    let mut source = Source::new();
    source.write(A, None, b"other", b"v");
    source.begin(&[A, B, OFFSETS]);
    source.readings[A].first = 2;
    source.log_ends[A] = 2;
    source.write(A, None, b"k", b"replaces offset 1");
    assert_eq!(source.end(), None);
    assert_eq!(source.tracker.obstacle(), Some(&Obstacle::Outdated(id(A))));
    assert_eq!(cut(&source.survey().unwrap())[A].0, 3);
}

#[test]
fn hidden_coordinators_need_a_moment_without_transactions() {
    let mut source = Source::new();
    source.produce(7, &[A, B]);
    source.mark(7, A, true);
    source.first(&[A]);
    assert_eq!(source.end_with(|_| Coordinators::Hidden(GroupOffsets::new())), None);
    assert_eq!(source.tracker.obstacle(), Some(&Obstacle::HiddenTransaction(id(B), 7)));
    source.mark(7, B, true);
    source.first(&[A, B]);
    source.write(A, None, b"k", b"plain");
    let point = source.end_with(|_| Coordinators::Hidden(GroupOffsets::new())).unwrap();
    assert_eq!(cut(&point), [(3, &[][..]), (2, &[])]);
}

#[test]
fn a_damaged_batch_is_an_error_and_a_partial_one_is_left_for_the_next_fetch() {
    let mut source = Source::new();
    let mut batch = end_transaction_batch(0, 0, 1, (7, 0), true, 0);
    assert_eq!(source.tracker.read(&id(A), &batch[..batch.len() - 1], 1), Ok(None));
    *batch.last_mut().unwrap() ^= 1;
    assert!(source.tracker.read(&id(A), &batch, 1).is_err());
    assert_eq!(source.survey(), None);
}
