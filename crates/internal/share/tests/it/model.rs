//! A seeded random test with members, lock expiry, failed writes and leader changes, checked against a
//! per-record model.
//!
//! At every step: no record has two owners within its lock; a record whose completion was stored is never
//! redelivered; delivery counts never decrease on one leader or in the stored state; and with a dead-letter
//! queue (every other seed), no record is discarded without going there.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::random::Random;
use ottla_protocol::error_code::ErrorCode;
use ottla_share::{
    Acknowledged, AcquireLimits, AcquireMode, DeadLetters, DeliveryState, Effect, LogBatch, Settings,
    SharePartition, StateBatch, WriteState,
};

const SETTINGS: Settings =
    Settings { lock_ms: 100, delivery_limit: 4, max_in_flight: 60, dead_letters: false };
const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// The model's state of one record.
#[derive(Debug, Default, Clone)]
struct Known {
    /// The owner and its lock deadline.
    holder: Option<(usize, i64)>,
    delivery_count: i16,
    /// Whether its completion is stored.
    is_over: bool,
}

/// The time of an acknowledgement, its records below the start offset, and its other records.
type PendingRequest = (i64, Vec<(i64, i8)>, Vec<(i64, i8)>);

struct World {
    random: Random,
    settings: Settings,
    now_ms: i64,
    partition: SharePartition,
    records: BTreeMap<i64, Known>,
    /// The share coordinator's state: the start offset and the winning state of each offset.
    stored: (i64, BTreeMap<i64, (i16, i8)>),
    writing: Option<WriteState>,
    /// Pending acknowledgements, with their times and the type of each record.
    pending: BTreeMap<u64, PendingRequest>,
    tokens: u64,
    log_end: i64,
    handed_out: usize,
    letters: Letters,
}

/// The dead-letter queue's state.
#[derive(Default)]
struct Letters {
    /// Requested by this leader and not written yet.
    wanted: Vec<DeadLetters>,
    /// Everything this leader has requested.
    reported: BTreeSet<i64>,
    /// The records whose write has finished, successfully or not.
    written: BTreeSet<i64>,
    /// Offsets acknowledged as gaps, which never go to the queue.
    absent: BTreeSet<i64>,
}

impl World {
    fn new(seed: u64) -> World {
        World {
            random: Random::new(seed),
            settings: Settings { dead_letters: seed % 2 == 1, ..SETTINGS },
            now_ms: 0,
            partition: SharePartition::new(0, &[]),
            records: BTreeMap::new(),
            stored: (0, BTreeMap::new()),
            writing: None,
            pending: BTreeMap::new(),
            tokens: 0,
            log_end: 0,
            handed_out: 0,
            letters: Letters::default(),
        }
    }

    fn step(&mut self) {
        self.now_ms += self.random.below(10);
        match self.random.below(20) {
            0..=2 => self.log_end += 1 + self.random.below(12),
            3..=9 => self.acquire(),
            10..=14 => self.acknowledge(),
            15..=16 => self.outcome(),
            17 => self.write_letters(),
            18 if self.random.one_in(6) => self.new_leader(),
            18 => {
                let member = self.random.index(MEMBERS.len());
                self.partition.release(MEMBERS[member], &self.settings);
                // Its records may be acquired by others from here on.
                let its = self
                    .records
                    .values_mut()
                    .filter(|it| it.holder.is_some_and(|(holder, _)| holder == member));
                its.for_each(|known| known.holder = None);
            }
            _ => {
                self.now_ms += self.random.below(80);
                self.partition.tick(self.now_ms, &self.settings);
            }
        }
        self.effects();
    }

    /// Batches of five records.
    fn acquire(&mut self) {
        self.partition.tick(self.now_ms, &self.settings);
        let Some(from) = self.partition.next_fetch_offset(&self.settings) else { return };
        if from >= self.log_end {
            return;
        }
        let count = 1 + self.random.below(4);
        let batch =
            |at: i64| LogBatch { first: at * 5, last: (at * 5 + 4).min(self.log_end - 1), is_aborted: false };
        let batches: Vec<LogBatch> =
            (from / 5..from / 5 + count).map(batch).filter(|batch| batch.first <= batch.last).collect();
        let mode = if self.random.one_in(2) { AcquireMode::RecordLimit } else { AcquireMode::BatchOptimized };
        let wanted = AcquireLimits {
            max_records: 1 + self.random.below(15),
            batch_size: 1 + self.random.below(10),
            mode,
        };
        let member = self.random.index(MEMBERS.len());
        let got =
            self.partition.acquire(self.now_ms, MEMBERS[member], from, &batches, wanted, &self.settings);
        let total: i64 = got.iter().map(|it| it.last - it.first + 1).sum();
        assert!(mode == AcquireMode::BatchOptimized || total <= wanted.max_records, "{wanted:?} got {got:?}");
        assert!(got.is_sorted_by_key(|it| it.first));
        for range in got {
            for offset in range.first..=range.last {
                self.handed_out += 1;
                assert!((self.stored.0..self.log_end).contains(&offset), "{offset} from {}", self.stored.0);
                let known = self.records.entry(offset).or_default();
                assert!(!known.is_over, "{offset} is over and comes again");
                if let Some((holder, until_ms)) = known.holder {
                    assert!(
                        until_ms <= self.now_ms,
                        "{offset} is with {holder} until {until_ms}, now {}",
                        self.now_ms
                    );
                }
                assert!(range.delivery_count > known.delivery_count, "{offset}: {range:?} after {known:?}");
                assert!(range.delivery_count <= SETTINGS.delivery_limit);
                known.delivery_count = range.delivery_count;
                known.holder = Some((member, self.now_ms + SETTINGS.lock_ms));
            }
        }
    }

    fn acknowledge(&mut self) {
        let member = self.random.index(MEMBERS.len());
        let its =
            self.records.iter().filter(|(_, known)| known.holder.is_some_and(|(holder, _)| holder == member));
        let its: Vec<i64> = its.map(|(offset, _)| *offset).collect();
        if its.is_empty() {
            return;
        }
        let first = its[self.random.index(its.len())];
        let reach = 1 + self.random.below(6);
        let count = its.iter().filter(|offset| (first..first + reach).contains(offset)).count() as i64;
        let last = first + count - 1;
        let one = 1 + self.random.below(4) as i8;
        let types: Vec<i8> = match self.random.one_in(2) {
            true => vec![one],
            false => (first..=last).map(|_| self.random.below(5) as i8).collect(),
        };
        let each = (first..=last).enumerate().map(|(at, offset)| (offset, types[at.min(types.len() - 1)]));
        let (past, each): (Vec<_>, Vec<_>) =
            each.partition(|(offset, _)| *offset < self.partition.start_offset());
        self.letters.absent.extend(each.iter().filter(|(_, kind)| *kind == 0).map(|(offset, _)| offset));
        self.tokens += 1;
        self.pending.insert(self.tokens, (self.now_ms, past, each));
        let ranges = [Acknowledged { first, last, types }];
        self.partition.acknowledge(self.now_ms, self.tokens, MEMBERS[member], &ranges, &self.settings);
    }

    /// Completes or fails the write in flight.
    fn outcome(&mut self) {
        let Some(write) = self.writing.take() else { return };
        let is_lost = self.random.one_in(4);
        if !is_lost {
            self.store(write);
        }
        if self.random.one_in(2) {
            self.write_letters();
        }
        let outcome = if is_lost { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(()) };
        self.partition.written(self.now_ms, outcome, &self.settings);
    }

    /// Completes the oldest dead-letter write.
    fn write_letters(&mut self) {
        if self.letters.wanted.is_empty() {
            return;
        }
        let letters = self.letters.wanted.remove(0);
        self.letters.written.extend(letters.first..=letters.last);
        self.partition.dead_lettered(&letters);
    }

    fn store(&mut self, write: WriteState) {
        assert!(write.start_offset >= self.stored.0, "the start goes back");
        self.stored.0 = write.start_offset;
        for StateBatch { first, last, state, delivery_count } in write.batches {
            for offset in first..=last {
                let is_given_up = self.settings.dead_letters && state == DeliveryState::Archived.id();
                let Letters { written, absent, .. } = &self.letters;
                let may_be = !is_given_up || written.contains(&offset) || absent.contains(&offset);
                assert!(may_be, "{offset} is given up, and not in the dead-letter queue");
                let strongest = self.stored.1.entry(offset).or_default();
                *strongest = (*strongest).max((delivery_count, state));
            }
        }
        self.stored.1 = self.stored.1.split_off(&self.stored.0);
        for (offset, (_, state)) in &self.stored.1 {
            if *state != 0 {
                self.records.entry(*offset).or_default().is_over = true;
            }
        }
    }

    fn effects(&mut self) {
        while let Some(effect) = self.partition.next_effect() {
            match effect {
                Effect::Available => {}
                Effect::DeadLetter(letters) => {
                    assert!(self.settings.dead_letters);
                    for offset in letters.first..=letters.last {
                        assert!(self.letters.reported.insert(offset), "{offset} goes to the queue twice");
                    }
                    self.letters.wanted.push(letters);
                }
                Effect::Write(write) => assert!(self.writing.replace(write).is_none(), "one write at a time"),
                Effect::Reply { token, outcome } => {
                    let (sent_ms, past, each) = self.pending.remove(&token).expect("one response");
                    if outcome.is_err() {
                        continue;
                    }
                    for (offset, kind) in &past {
                        let is_settled =
                            matches!(kind, 2 | 4) || *offset < self.stored.0 || self.records[offset].is_over;
                        assert!(
                            is_settled,
                            "{offset} was acknowledged late, and that it is done with is not stored"
                        );
                    }
                    for (offset, kind) in each {
                        let known = self.records.entry(offset).or_default();
                        match (kind, &mut known.holder) {
                            (4, Some((_, until_ms))) => *until_ms = sent_ms + SETTINGS.lock_ms,
                            (4, None) => {}
                            _ => known.holder = None,
                        }
                        let is_dead = kind != 3 || self.letters.reported.contains(&offset);
                        assert!(is_dead || !self.settings.dead_letters, "{offset} is rejected, and lost");
                        let is_settled = matches!(kind, 2 | 4) || known.is_over || offset < self.stored.0;
                        assert!(is_settled, "{offset} is acknowledged, and not stored");
                    }
                }
            }
        }
        assert!(self.partition.end_offset() - self.partition.start_offset() < SETTINGS.max_in_flight + 5);
    }

    /// Moves the partition to a new leader, which has only the stored state.
    fn new_leader(&mut self) {
        if let Some(write) = self.writing.take()
            && self.random.one_in(2)
        {
            self.store(write);
        }
        let batch = |(offset, (delivery_count, state)): (&i64, &(i16, i8))| StateBatch {
            first: *offset,
            last: *offset,
            state: *state,
            delivery_count: *delivery_count,
        };
        let stored: Vec<StateBatch> = self.stored.1.iter().map(batch).collect();
        (self.letters.wanted, self.letters.reported) = Default::default();
        self.partition = SharePartition::new(self.stored.0, &stored);
        self.pending.clear();
        for (offset, known) in &mut self.records {
            // Owners are not stored, nor are deliveries since the last write.
            known.holder = None;
            known.delivery_count = self.stored.1.get(offset).map_or(0, |(delivery_count, _)| *delivery_count);
        }
    }
}

#[test]
fn records_have_one_holder_and_end_once() {
    let seeds = std::env::var("SEEDS").map_or(300, |seeds| seeds.parse().expect("SEEDS is a number"));
    let (mut handed_out, mut over, mut dead) = (0, 0, 0);
    for seed in 0..seeds {
        let mut world = World::new(seed);
        (0..600).for_each(|_| world.step());
        handed_out += world.handed_out;
        over += world.partition.start_offset();
        dead += world.letters.written.len();
    }
    // Check that the runs exercised something.
    assert!(
        handed_out as u64 > seeds * 100 && over as u64 > seeds * 20 && dead as u64 > seeds,
        "{handed_out} handed out, {over} over, {dead} in dead-letter queues"
    );
}
