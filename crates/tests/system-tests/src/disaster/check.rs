//! The checker: what must hold for a cluster after a restore, a failover or a promotion.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};

use super::log::{self, Batch, Isolation, Log};
use super::workload::{self, AUDIT, AUDITOR, Acknowledged, BALANCES, COPIES, PIPELINE, TRANSFERS};
use crate::cluster::nodes::Nodes;

/// The workload's topics and groups in one cluster.
#[derive(Clone)]
pub struct Snapshot {
    logs: BTreeMap<(&'static str, i32), Log>,
    offsets: BTreeMap<&'static str, Vec<i64>>,
}

impl Snapshot {
    /// Reads a cluster that was copied. Its clients may be running.
    pub fn of_source(nodes: &Nodes) -> Result<Snapshot> {
        Snapshot::read(nodes, Isolation::Uncommitted).context("failed to read the source")
    }

    /// Reads a cluster without clients, with `read_committed`.
    pub fn of_copy(nodes: &Nodes) -> Result<Snapshot> {
        Snapshot::read(nodes, Isolation::Committed).context("failed to read the copy")
    }

    fn read(nodes: &Nodes, isolation: Isolation) -> Result<Snapshot> {
        let mut snapshot = Snapshot { logs: BTreeMap::new(), offsets: BTreeMap::new() };
        for (topic, partition) in workload::partitions() {
            snapshot.logs.insert((topic, partition), Log::read(nodes, topic, partition, isolation)?);
        }
        for group in [PIPELINE, AUDITOR] {
            snapshot.offsets.insert(group, workload::offsets(nodes, group)?);
        }
        Ok(snapshot)
    }

    /// Returns the partitions of a topic, in order.
    fn topic(&self, name: &str) -> impl Iterator<Item = &Log> {
        self.logs.iter().filter(move |((topic, _), _)| *topic == name).map(|(_, log)| log)
    }

    /// Returns the committed legs before a group's offsets, as the consumers write them.
    fn consumed(&self, group: &str) -> Result<BTreeSet<String>> {
        let mut consumed = BTreeSet::new();
        for ((partition, log), offset) in self.topic(TRANSFERS).enumerate().zip(&self.offsets[group]) {
            ensure!(
                *offset <= log.end,
                "{group} is at {offset} in partition {partition}, which ends at {}",
                log.end
            );
            for record in log.records().filter(|record| record.offset < *offset) {
                let value = record.value.as_deref().unwrap_or_default();
                consumed.insert(format!("{partition} {} {value}", record.offset));
            }
        }
        ensure!(
            !consumed.is_empty(),
            "{group} has consumed nothing: its offsets are {:?}",
            self.offsets[group]
        );
        Ok(consumed)
    }
}

/// Checks a copy at its release. It must have the `acknowledged` transfers.
pub fn released(source: &Snapshot, copy: &Snapshot, acknowledged: &Acknowledged) -> Result<()> {
    prefixes(source, copy)?;
    consistent(copy, acknowledged)
}

/// Checks that a promoted copy has every record of its source.
pub fn nothing_lost(source: &Snapshot, copy: &Snapshot) -> Result<()> {
    for (((topic, partition), log), original) in copy.logs.iter().zip(source.logs.values()) {
        let last = |log: &Log| log.batches.iter().rfind(|batch| !batch.is_marker()).map(|batch| batch.next);
        // The cleaner may have removed the last batch of either log.
        let is_complete =
            if *topic == BALANCES { Some(log.end) >= last(original) } else { last(log) == last(original) };
        ensure!(
            is_complete,
            "the records of {topic}-{partition} end at {:?}, not at {:?}",
            last(log),
            last(original)
        );
    }
    Ok(())
}

/// Checks a cluster whose clients have continued after its release, and whose consumers have read everything.
pub fn continued(released: &Snapshot, snapshot: &Snapshot, acknowledged: &Acknowledged) -> Result<()> {
    prefixes(snapshot, released)?;
    consistent(snapshot, acknowledged)?;
    let legs = snapshot.topic(TRANSFERS).flat_map(Log::records).count();
    for group in [PIPELINE, AUDITOR] {
        let consumed = snapshot.consumed(group)?.len();
        ensure!(consumed == legs, "{group} has consumed {consumed} of {legs} legs");
    }
    Ok(())
}

fn prefixes(source: &Snapshot, copy: &Snapshot) -> Result<()> {
    for (((topic, partition), log), original) in copy.logs.iter().zip(source.logs.values()) {
        prefix(original, log, *topic == BALANCES).with_context(|| format!("{topic}-{partition}"))?;
    }
    Ok(())
}

fn consistent(snapshot: &Snapshot, acknowledged: &Acknowledged) -> Result<()> {
    for ((topic, partition), log) in &snapshot.logs {
        transactions_ended(log).with_context(|| format!("{topic}-{partition}"))?;
    }
    let accounts = transfers(snapshot, acknowledged)?;
    balances(snapshot, accounts)?;
    pipeline(snapshot)?;
    auditor(snapshot)
}

/// The copy is the start of the source, byte for byte, followed only by markers.
pub fn prefix(source: &Log, copy: &Log, is_compacted: bool) -> Result<()> {
    ensure!(copy.start == source.start, "the log starts at {}, the source's at {}", copy.start, source.start);
    let originals: BTreeMap<i64, &Batch> = source.batches.iter().map(|batch| (batch.base, batch)).collect();
    let is_added = |batch: &&Batch| {
        batch.is_marker() && originals.get(&batch.base).is_none_or(|it| it.bytes != batch.bytes)
    };
    let copied = &copy.batches[..copy.batches.len() - copy.batches.iter().rev().take_while(is_added).count()];
    let end = copied.last().map_or(copy.start, |batch| batch.next);
    ensure!(end <= source.end, "the copied batches end at {end}, the source at {}", source.end);
    if is_compacted {
        // Either cleaner may have removed any batch or record. `balances` notices one that was still needed.
        for (batch, original) in copied.iter().filter_map(|batch| Some((batch, originals.get(&batch.base)?)))
        {
            let is_same = if batch.is_cleaned() || original.is_cleaned() {
                let differs =
                    |a: &log::Record| original.records.iter().any(|b| a.offset == b.offset && a != b);
                batch.producer_id == original.producer_id && !batch.records.iter().any(differs)
            } else {
                batch.bytes == original.bytes
            };
            ensure!(is_same, "the batch at {} differs from the source's", batch.base);
        }
        return Ok(());
    }
    for (batch, original) in copied.iter().zip(&source.batches) {
        ensure!(batch.bytes == original.bytes, "the batch at {} differs from the source's", original.base);
    }
    let aborted = source.outcomes();
    match copy.outcomes().into_iter().find(|(base, commits)| *commits && aborted.get(base) == Some(&false)) {
        Some((base, _)) => bail!("the batch at {base} is committed, but the source has aborted it"),
        None => Ok(()),
    }
}

/// No transaction is open, and the broker lists exactly those as aborted whose marker aborts.
fn transactions_ended(log: &Log) -> Result<()> {
    ensure!(log.stable == log.end, "the last stable offset is {}, the end {}", log.stable, log.end);
    let outcomes = log.outcomes();
    for batch in
        log.batches.iter().filter(|it| it.is_transactional() && !it.is_marker() && !it.records.is_empty())
    {
        let commits =
            outcomes.get(&batch.base).with_context(|| format!("no marker follows offset {}", batch.base))?;
        ensure!(*commits != batch.is_aborted, "Fetch and the marker disagree on the batch at {}", batch.base);
    }
    Ok(())
}

/// Every transfer is whole, and no run has skipped one. Returns the balance of each account.
fn transfers(snapshot: &Snapshot, acknowledged: &Acknowledged) -> Result<BTreeMap<String, i64>> {
    let mut runs: BTreeMap<&str, BTreeMap<usize, Vec<i64>>> = BTreeMap::new();
    let mut accounts: BTreeMap<String, i64> = BTreeMap::new();
    for leg in snapshot.topic(TRANSFERS).flat_map(Log::values) {
        let [run, number, account, amount] = leg.split(' ').collect::<Vec<_>>()[..] else {
            bail!("`{leg}` is not a leg of a transfer");
        };
        ensure!(number != "aborted", "the aborted leg `{leg}` is visible");
        runs.entry(run).or_default().entry(number.parse()?).or_default().push(amount.parse()?);
        *accounts.entry(format!("{run}/{account}")).or_default() += amount.parse::<i64>()?;
    }
    let sum: i64 = accounts.values().sum();
    for (run, transfers) in &runs {
        for (expected, (number, legs)) in transfers.iter().enumerate() {
            let is_whole = matches!(legs[..], [first, second] if first + second == 0);
            ensure!(
                is_whole,
                "transfer {number} of {run} is partial: its legs are {legs:?}, and the sum is {sum}"
            );
            ensure!(*number == expected, "{run} has transfer {number}, but not {expected}");
        }
    }
    ensure!(sum == 0, "the sum of the accounts is {sum}");
    ensure!(!acknowledged.is_empty(), "no transfer was acknowledged");
    for (run, count) in acknowledged {
        let found = runs.get(run.as_str()).map_or(0, BTreeMap::len);
        ensure!(
            found >= *count,
            "{run} has {found} transfers, but {count} were acknowledged before the point"
        );
    }
    Ok(accounts)
}

/// The last value of each key of the compacted topic is the sum of the account's legs.
fn balances(snapshot: &Snapshot, accounts: BTreeMap<String, i64>) -> Result<()> {
    let mut last = BTreeMap::new();
    for record in snapshot.topic(BALANCES).flat_map(Log::records) {
        last.insert(&record.key, record.value.as_deref().map_or(Ok(0), str::parse::<i64>)?);
    }
    for account in accounts.keys().chain(last.keys().copied()) {
        let (sum, balance) = (accounts.get(account).unwrap_or(&0), last.get(account).unwrap_or(&0));
        ensure!(sum == balance, "the balance of {account} is {balance}, but its legs add up to {sum}");
    }
    Ok(())
}

/// The output has each leg before the committed offsets exactly once, and no other.
fn pipeline(snapshot: &Snapshot) -> Result<()> {
    let (mut missing, offsets) = (snapshot.consumed(PIPELINE)?, &snapshot.offsets[PIPELINE]);
    for copy in snapshot.topic(COPIES).flat_map(Log::values) {
        ensure!(missing.remove(copy), "the output has `{copy}` twice, or beyond the offsets {offsets:?}");
    }
    missing
        .first()
        .map_or(Ok(()), |leg| bail!("the output lacks `{leg}`, which is before the offsets {offsets:?}"))
}

/// The audit has each leg before the committed offsets at least once.
fn auditor(snapshot: &Snapshot) -> Result<()> {
    let (mut missing, offsets) = (snapshot.consumed(AUDITOR)?, &snapshot.offsets[AUDITOR]);
    snapshot.topic(AUDIT).flat_map(Log::values).for_each(|copy| _ = missing.remove(copy));
    missing
        .first()
        .map_or(Ok(()), |leg| bail!("the audit lacks `{leg}`, which is before the offsets {offsets:?}"))
}

/// Damages a copy that has passed [`released`] in several ways, each of which the checker must report.
pub fn self_test(source: &Snapshot, copy: &Snapshot, acknowledged: &Acknowledged) -> Result<()> {
    fn first<'s>(snapshot: &'s mut Snapshot, topic: &'static str) -> &'s mut Log {
        snapshot.logs.get_mut(&(topic, 0)).expect("every topic has a partition 0")
    }
    /// Ends partition 0 before its first transaction. It is still a prefix, and has no open transaction.
    fn cut(snapshot: &mut Snapshot, topic: &'static str) {
        let log = first(snapshot, topic);
        let count = log.batches.iter().position(Batch::is_transactional).unwrap_or(0);
        log.batches.truncate(count);
    }
    fn offset<'s>(snapshot: &'s mut Snapshot, group: &str) -> &'s mut i64 {
        &mut snapshot.offsets.get_mut(group).expect("both groups were read")[0]
    }
    type Damage = fn(&mut Snapshot);
    let damages: [(&str, &str, Damage); 9] = [
        ("a partial transaction", "is partial", |it| cut(it, TRANSFERS)),
        ("a transaction without its balances", "the balance of", |it| cut(it, BALANCES)),
        ("a transaction without its output", "the output lacks", |it| cut(it, COPIES)),
        ("an offset that is one too low", "beyond the offsets", |it| *offset(it, PIPELINE) -= 1),
        ("an offset beyond the end", "which ends at", |it| *offset(it, AUDITOR) = i64::MAX),
        ("a skipped record", "the audit lacks", |it| first(it, AUDIT).batches.clear()),
        ("a changed leader epoch", "differs", |it| first(it, AUDIT).batches[0].bytes[15] ^= 1),
        ("a missing batch", "differs", |it| _ = first(it, TRANSFERS).batches.remove(0)),
        ("an open transaction", "last stable offset", |it| first(it, COPIES).stable -= 1),
    ];
    let expect = |name: &str, words: &str, result: Result<()>| {
        let error = format!("{:#}", result.err().with_context(|| format!("the checker accepts {name}"))?);
        ensure!(error.contains(words), "the checker reports {name} as: {error}");
        Ok(())
    };
    for (name, words, damage) in damages {
        let mut damaged = copy.clone();
        damage(&mut damaged);
        expect(name, words, released(source, &damaged, acknowledged))?;
    }
    let later = acknowledged.keys().map(|run| (run.clone(), usize::MAX)).collect();
    expect("an old point", "were acknowledged", released(source, copy, &later))
}
