//! Invariants 27 to 29: a transaction's output and offsets are atomic across partitions; each input record
//! produces one committed record, in order; `read_committed` consumers see exactly the committed records; and
//! no open transaction starts below an offset that was already read.

use std::collections::{BTreeMap, BTreeSet};

use super::{Given, hold, ledger};
use crate::cluster::partition::Partition;
use crate::cluster::rpc::Key;
use crate::cluster::world::OFFSETS;

/// A record that a transaction wrote.
#[derive(Debug, Clone)]
enum Piece {
    /// The output for offset `from` of the input partition `line`.
    Output { line: i32, from: i64, at: i64 },
    /// An offset commit for the input partition `line`.
    Offset { line: i32, next: i64 },
}

/// The transactions in the committed logs, and the outcomes reported to clients.
#[derive(Debug, Default)]
pub struct Transactions {
    /// The number and records of each open transaction, by partition and producer id.
    open: BTreeMap<(Key, i64), (u64, Vec<Piece>)>,
    /// Whether each completed transaction committed.
    ended: BTreeMap<u64, bool>,
    /// The transactions whose commit was requested.
    asked: BTreeSet<u64>,
    /// The outcomes reported to workers.
    told: BTreeMap<u64, bool>,
    /// The transaction that processed each input record, by partition and offset.
    worked: BTreeMap<(i32, i64), u64>,
    /// The committed offset of each input partition, and its transaction.
    offsets: BTreeMap<i32, (i64, u64)>,
    /// The committed output records, each with its input partition and offset.
    visible: BTreeMap<(Key, i64), (i32, i64)>,
    /// The highest leader epoch and offset that the reader has reached.
    read: BTreeMap<Key, (i32, i64)>,
    /// The last input offset seen, by output and input partition.
    seen: BTreeMap<(Key, i32), i64>,
    is_forgotten: bool,
}

impl Transactions {
    /// Disables the checks, because an election has lost records.
    pub fn forget(&mut self) {
        *self = Transactions { is_forgotten: true, ..Transactions::default() };
    }

    /// Returns true if the checks are disabled.
    pub fn are_forgotten(&self) -> bool {
        self.is_forgotten
    }

    /// Applies the newly committed records of a partition.
    pub fn committed(&mut self, partition: &Partition, from: i64, to: i64) {
        if self.is_forgotten {
            return;
        }
        let key = partition.key;
        if *partition.topic == *OFFSETS {
            for line in ledger::lines(partition.into(), from, to) {
                match line {
                    ledger::Line::Commit(it) => {
                        let Some(producer) = it.producer else { continue };
                        let piece = Piece::Offset { line: it.partition, next: it.offset };
                        self.wrote(key, producer, it.number, piece);
                    }
                    ledger::Line::Ended { producer, commit } => self.end(key, producer, commit),
                    _ => {}
                }
            }
            return;
        }
        ledger::each_record(partition.into(), from, to, |header, record| {
            let producer = header.producer_id;
            if let Some(commit) = ledger::end_of_transaction(header, record) {
                return self.end(key, producer, commit);
            }
            let value =
                std::str::from_utf8(record.value.unwrap_or_default()).expect("SIM: a worker's record");
            let numbers: Vec<i64> = value[1..].split('.').filter_map(|part| part.parse().ok()).collect();
            let [_, transaction, line, from] = numbers[..] else { panic!("SIM: a worker wrote {value}") };
            let piece = Piece::Output { line: line as i32, from, at: record.offset };
            self.wrote(key, producer, transaction as u64, piece);
        });
    }

    fn wrote(&mut self, key: Key, producer: i64, transaction: u64, piece: Piece) {
        let (open, pieces) = self.open.entry((key, producer)).or_insert((transaction, Vec::new()));
        hold!(27, *open == transaction, "{transaction} writes to -{} in the middle of {open}", key.1);
        pieces.push(piece);
    }

    fn end(&mut self, key: Key, producer: i64, commit: bool) {
        // A marker may be written twice.
        let Some((transaction, pieces)) = self.open.remove(&(key, producer)) else { return };
        let before = *self.ended.entry(transaction).or_insert(commit);
        hold!(27, before == commit, "{transaction} is torn: -{} has commit: {commit}", key.1);
        hold!(
            27,
            !commit || self.asked.contains(&transaction),
            "{transaction} committed without a commit request"
        );
        self.agree(transaction);
        for piece in pieces.into_iter().filter(|_| commit) {
            match piece {
                Piece::Output { line, from, at } => {
                    let twice = self.worked.insert((line, from), transaction);
                    hold!(27, twice.is_none(), "{from} of {line} is in {twice:?} and in {transaction}");
                    self.visible.insert((key, at), (line, from));
                }
                Piece::Offset { line, next } => {
                    // A timed-out commit is retried.
                    let (before, by) = self.offsets.insert(line, (next, transaction)).unwrap_or((0, 0));
                    let moves = before < next || (before, by) == (next, transaction);
                    hold!(27, moves, "{transaction} moves {line} from {before} to {next}");
                }
            }
        }
    }

    /// Records that a worker requested a commit.
    pub fn commit_asked(&mut self, transaction: u64) {
        self.asked.insert(transaction);
    }

    /// Checks the outcome reported to a worker.
    pub fn told(&mut self, transaction: u64, commit: bool) {
        self.told.insert(transaction, commit);
        if !self.is_forgotten {
            self.agree(transaction);
        }
    }

    fn agree(&self, transaction: u64) {
        if let (Some(ended), Some(told)) = (self.ended.get(&transaction), self.told.get(&transaction)) {
            hold!(
                27,
                ended == told,
                "{transaction} ended with commit: {ended}, but its worker received {told}"
            );
        }
    }

    /// Checks the records returned to a `read_committed` consumer.
    pub fn read(&mut self, key: Key, epoch: i32, answer: &Given<'_>) {
        if self.is_forgotten {
            return;
        }
        let (from, next) = answer.range;
        let mut given: Vec<i64> = answer.records.iter().map(|(offset, _)| *offset).collect();
        if !answer.all_replicated {
            given.retain(|offset| !self.told_by_reading(key, *offset));
        }
        let there = self.visible.range((key, from)..(key, next));
        let mut there: Vec<(i64, (i32, i64))> = there.map(|((_, offset), place)| (*offset, *place)).collect();
        if answer.is_compacted {
            there.retain(|(offset, _)| given.contains(offset));
        }
        let committed: Vec<i64> = there.iter().map(|(offset, _)| *offset).collect();
        hold!(28, given == committed, "read {given:?} from -{}, but {committed:?} are committed", key.1);
        for (at, (line, place)) in there {
            let before = self.seen.insert((key, line), place).unwrap_or(-1);
            hold!(27, before < place, "{place} of {line} is read after {before}, at {at} of -{}", key.1);
        }
        if answer.all_replicated {
            let (of, to) = self.read.entry(key).or_insert((epoch, next));
            (*of, *to) = ((*of).max(epoch), (*to).max(next));
        }
    }

    /// Returns true if the record's transaction marker is not committed here yet. Exposing the record implies
    /// that the transaction commits.
    fn told_by_reading(&mut self, key: Key, offset: i64) -> bool {
        let is_it = |piece: &Piece| matches!(piece, Piece::Output { at, .. } if *at == offset);
        let mut open = self.open.range((key, i64::MIN)..=(key, i64::MAX));
        let found = open.find(|(_, (_, pieces))| pieces.iter().any(is_it));
        let Some((_, (transaction, _))) = found else { return false };
        let transaction = *transaction;
        hold!(
            28,
            self.asked.contains(&transaction),
            "{offset} of -{} was read without a commit request",
            key.1
        );
        self.told(transaction, true);
        true
    }

    /// Checks that a leader has no open transaction below an offset that was already read.
    pub fn look(&self, partition: &Partition) {
        let Some((epoch, read)) = self.read.get(&partition.key) else { return };
        if partition.replica.leader().is_none() || partition.replica.leader_epoch() < *epoch {
            return;
        }
        let open = partition.log().first_undecided_offset();
        let holds = open.is_none_or(|open| open >= *read);
        hold!(28, holds, "a transaction is open at {open:?} of -{}, read was up to {read}", partition.key.1);
    }

    /// Returns true if every transaction has completed everywhere, and every record below the committed
    /// offsets was processed.
    pub fn are_over(&self) -> bool {
        let is_done = |(line, (next, _)): (&i32, &(i64, u64))| {
            let worked = self.worked.range((*line, 0)..(*line, i64::MAX)).count() as i64;
            let last = self.worked.range((*line, 0)..(*line, i64::MAX)).next_back().map(|((_, at), _)| *at);
            worked == *next && last == Some(next - 1)
        };
        self.open.is_empty() && self.offsets.iter().all(is_done)
    }

    /// Describes the transactions, for failure messages.
    pub fn summary(&self) -> String {
        format!("\n  transactions: open {:?}, offsets {:?}", self.open, self.offsets)
    }
}
