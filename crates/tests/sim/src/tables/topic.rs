//! The model of a topic with plain and transactional producers. Each batch has one record.

use std::collections::{BTreeMap, BTreeSet};

use ottla_tables::{Outcome, PartitionCut};

use super::Place;
use crate::random::Random;

#[derive(Debug, Clone, Copy)]
pub(super) enum Entry {
    Record { key: u8, is_tombstone: bool, transaction: Option<usize> },
    Marker,
}

#[derive(Debug, Default)]
struct Transaction {
    producer: i64,
    records: Vec<Place>,
    /// Whether it commits, once its coordinator has decided.
    commits: Option<bool>,
    /// The first offset of each partition that has no marker yet.
    open: BTreeMap<usize, i64>,
}

pub(super) struct Topic {
    logs: Vec<Vec<Entry>>,
    starts: Vec<i64>,
    transactions: Vec<Transaction>,
    /// The transaction of each producer.
    current: Vec<Option<usize>>,
}

impl Topic {
    pub(super) fn new(partitions: usize, producers: usize) -> Topic {
        Topic {
            logs: vec![Vec::new(); partitions],
            starts: vec![0; partitions],
            transactions: Vec::new(),
            current: vec![None; producers],
        }
    }

    pub(super) fn partitions(&self) -> usize {
        self.logs.len()
    }

    fn write(&mut self, random: &mut Random, transaction: Option<usize>) -> Place {
        let partition = random.index(self.logs.len());
        self.logs[partition].push(Entry::Record {
            key: random.below(4) as u8,
            is_tombstone: random.chance(300),
            transaction,
        });
        (partition, self.logs[partition].len() as i64 - 1)
    }

    /// Lets one producer write a record, or end its transaction in one partition.
    pub(super) fn step(&mut self, random: &mut Random, may_write: bool) {
        let producer = random.index(self.current.len() + 1);
        match self.current.get(producer).copied() {
            None if may_write => _ = self.write(random, None),
            Some(None) if may_write => {
                self.current[producer] = Some(self.transactions.len());
                self.transactions.push(Transaction { producer: producer as i64, ..Transaction::default() });
            }
            Some(Some(number)) if self.transactions[number].commits.is_some() => {
                match self.transactions[number].open.pop_first() {
                    Some((partition, _)) => self.logs[partition].push(Entry::Marker),
                    None => self.current[producer] = None,
                }
            }
            Some(Some(number)) if !may_write || random.chance(200) => {
                self.transactions[number].commits = Some(random.chance(750))
            }
            Some(Some(number)) => {
                let place = self.write(random, Some(number));
                self.transactions[number].records.push(place);
                self.transactions[number].open.entry(place.0).or_insert(place.1);
            }
            _ => {}
        }
    }

    /// Returns the point of this moment. A transaction belongs to it as soon as its commit is decided.
    pub(super) fn point(&self) -> Vec<PartitionCut> {
        let cut = |(partition, log): (usize, &Vec<Entry>)| {
            let open = self
                .current
                .iter()
                .flatten()
                .map(|number| &self.transactions[*number])
                .filter(|it| it.commits != Some(true));
            let undecided = open.filter_map(|it| Some((it.producer, *it.open.get(&partition)?))).collect();
            PartitionCut { undecided, ..PartitionCut::at(log.len() as i64) }
        };
        self.logs.iter().enumerate().map(cut).collect()
    }

    pub(super) fn apply_retention(&mut self, cut: &[PartitionCut]) {
        self.starts.iter_mut().zip(cut).for_each(|(start, cut)| *start = cut.resume_offset().max(*start));
    }

    pub(super) fn start(&self, partition: usize) -> i64 {
        self.starts[partition]
    }

    /// Returns an entry as a fetch shows it, with the producer and the outcome of its transaction.
    pub(super) fn fetch(&self, (partition, offset): Place) -> Option<(Entry, Option<(i64, Outcome)>)> {
        let entry = *self.logs[partition].get(offset as usize)?;
        let Entry::Record { transaction: Some(number), .. } = entry else { return Some((entry, None)) };
        let transaction = &self.transactions[number];
        let outcome = match transaction.commits.filter(|_| !transaction.open.contains_key(&partition)) {
            Some(true) => Outcome::Committed,
            Some(false) => Outcome::Aborted,
            None => Outcome::Unknown,
        };
        Some((entry, Some((transaction.producer, outcome))))
    }

    /// Returns the committed records that a cut includes, in order.
    pub(super) fn records_in(&self, cut: &[PartitionCut]) -> Vec<Place> {
        let all = cut
            .iter()
            .enumerate()
            .flat_map(|(partition, cut)| (0..cut.end).map(move |offset| (partition, offset)));
        let is_included = |(partition, offset): &Place| match self.logs[*partition][*offset as usize] {
            Entry::Record { transaction: Some(number), .. } => {
                let Transaction { producer, commits, .. } = self.transactions[number];
                commits != Some(false) && cut[*partition].includes(*offset, Some(producer))
            }
            entry => matches!(entry, Entry::Record { .. }),
        };
        all.filter(is_included).collect()
    }

    /// Returns the offset of each key's last record among these, unless that is a tombstone.
    pub(super) fn latest(&self, records: &[Place]) -> BTreeMap<(usize, u8), i64> {
        let mut latest = BTreeMap::new();
        for (partition, offset) in records {
            match self.logs[*partition][*offset as usize] {
                Entry::Record { key, is_tombstone: false, .. } => latest.insert((*partition, key), *offset),
                Entry::Record { key, .. } => latest.remove(&(*partition, key)),
                Entry::Marker => None,
            };
        }
        latest
    }

    pub(super) fn check_transactions(&self, rows: &BTreeSet<Place>) {
        for transaction in &self.transactions {
            let count = transaction.records.iter().filter(|place| rows.contains(place)).count();
            let is_whole = transaction.commits == Some(true) && count == transaction.records.len();
            assert!(
                count == 0 || is_whole,
                "invariant 85 broken: the table has {count} records of {transaction:?}"
            );
        }
    }

    pub(super) fn is_covered_by(&self, cut: &[PartitionCut]) -> bool {
        let ends = cut.iter().map(PartitionCut::resume_offset);
        self.current.iter().all(Option::is_none) && ends.eq(self.logs.iter().map(|log| log.len() as i64))
    }
}
