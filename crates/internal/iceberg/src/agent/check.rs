//! Compares a table with its topic, by converting the topic's records again.
//!
//! An index gets one entry for each row that the table must have, with a digest of its values. Every row of the table must then match
//! an entry, and every entry a row. The table takes no new records meanwhile, so retention and compaction stay behind its cut.

use ottla_admin::registry::{Framed, Part};
use ottla_client::OffsetSpec;
use ottla_records::Record;
use ottla_status::table::TableCheck;
use ottla_tables::{Kind, PartitionCut, Progress, Step};

use super::convert::{Converted, Converter, RAW_COLUMNS};
use super::read::{Reader, Receiver, list_offsets};
use super::session::Session;
use crate::columns::{Batch, Columns, Layout, Shredder};
use crate::error::Result;
use crate::table::{Index, Latest, Table, identities};

/// The lowest bits of an entry. The others are the digest.
const SEEN: u64 = 1;
/// The value had no schema.
const RAW: u64 = 2;
/// The record cannot be converted now.
const DEAD: u64 = 4;
const DELETED: u64 = 8;
/// The value names no schema, so its row has the columns of the version that was the latest when it was written.
const UNFRAMED: u64 = 16;
const FLAGS: u64 = 31;
const BATCH_BYTES: usize = 4 << 20;
const MAX_EXAMPLES: usize = 10;
const MAX_SHREDDERS: usize = 256;

struct Checker<'a> {
    kind: Kind,
    is_compacted: bool,
    converter: &'a mut Converter,
    columns: &'a Columns,
    layout: &'a Layout,
    /// By the ID of the source. A source that needs other columns has none.
    shredders: foldhash::HashMap<u64, Option<Shredder>>,
    rows: Batch,
    /// One for each of the rows.
    flags: Vec<u64>,
    bytes: usize,
    index: Index,
    /// The first offset of each partition that the topic still has.
    starts: Vec<i64>,
    /// The entries that need a row or a dead letter, and have none yet.
    missing: u64,
    result: TableCheck,
}

pub(super) async fn run(session: &mut Session<'_>) -> Result<TableCheck> {
    let Session { agent, control, store, committed, converter, .. } = session;
    // The tables are loaded as a reader would find them, whatever the writer has in memory.
    let mut table =
        Table::load(store, committed.table.as_ref().ok_or("the table has no commit yet")?).await?;
    let dead_letters = if let Some(stored) = &committed.dead_letters {
        Some(Table::load(store, stored).await?)
    } else {
        None
    };
    if committed.kind != Kind::Append {
        let _slot = agent.slots.acquire().await;
        table.begin_keys(store, &agent.host.scratch_dir()).await?;
    }
    let (cluster, name, topic) =
        (agent.cluster().await?, &control.name, control.topic().ok_or("the table is stopped")?);
    let starts = list_offsets(cluster, name, 0..committed.cut.len(), OffsetSpec::Earliest).await?;
    let mut progress = Progress::new(starts.iter().copied().map(PartitionCut::at).collect());
    progress.set_point(&committed.cut);
    let mut checker = Checker {
        kind: committed.kind,
        is_compacted: topic.tombstone_ms.is_some(),
        columns: &table.columns,
        layout: &table.layout,
        shredders: foldhash::HashMap::default(),
        rows: Batch::new(&table.layout),
        flags: Vec::new(),
        bytes: 0,
        index: Index::new(&agent.host.scratch_dir(), committed.table.as_ref().map_or(0, |it| it.rows))?,
        missing: 0,
        result: TableCheck::default(),
        converter,
        starts,
    };
    while progress.cut().is_none() {
        let (_slot, topic) = (agent.slots.acquire().await, control.topic().ok_or("the table is stopped")?);
        let pass = Reader {
            cluster,
            name,
            topic: &topic,
            progress: &mut progress,
            deadline: agent.round_deadline(),
        }
        .pass(&mut checker)
        .await?;
        if pass.is_behind && !pass.has_more {
            return Err(pass.obstacle.unwrap_or_else(|| {
                "an open transaction hides records of the table; try again when it has ended".into()
            }));
        }
    }
    checker.expect_rows()?;
    for (table, is_dead) in
        [(&table, false)].into_iter().chain(dead_letters.iter().map(|table| (table, true)))
    {
        let identity = table.identity_layout()?;
        for (number, file) in table.data_files() {
            let _slot = agent.slots.acquire().await;
            let mut scan = store.scan(&file, if is_dead { &identity } else { &table.layout }).await?;
            while let Some((first, batch)) = scan.next().await? {
                checker.compare(table, (number, first), &batch, is_dead)?;
            }
        }
    }
    if checker.missing > 0 {
        checker.result.faults += checker.missing;
        checker
            .result
            .examples
            .push(format!("{} records of the topic are not in the table", checker.missing));
    }
    Ok(checker.result)
}

impl Checker<'_> {
    fn hash(&self, (partition, offset, key): (i32, i64, &[u8])) -> u128 {
        if self.kind == Kind::Append {
            self.index.hash((partition, offset))
        } else {
            self.index.hash((partition, key))
        }
    }

    fn digests(&self, batch: &Batch) -> Vec<u64> {
        let mut digests: Vec<u64> =
            batch.digests(self.layout).into_iter().map(|digest| digest & !FLAGS).collect();
        let raw: Vec<i32> = self
            .columns
            .fields
            .iter()
            .filter(|it| it.name.starts_with(RAW_COLUMNS))
            .map(|it| it.id)
            .collect();
        for (column, _) in
            batch.columns.iter().zip(&self.layout.leaves).filter(|(_, leaf)| raw.contains(&leaf.id))
        {
            column
                .entries()
                .filter(|entry| entry.value.is_some())
                .for_each(|entry| digests[entry.row] |= RAW);
        }
        digests
    }

    fn expect(&mut self, identity: (i32, i64, &[u8]), value: u64) -> Result<()> {
        let (hash, offset, missing) = (self.hash(identity), identity.1, &mut self.missing);
        self.index.update(hash, |known| {
            known.is_none_or(|known| known.offset < offset).then(|| {
                *missing = *missing + u64::from(value != DELETED)
                    - u64::from(known.is_some_and(|known| known.value != DELETED));
                Latest { offset, value }
            })
        })
    }

    fn expect_rows(&mut self) -> Result<()> {
        let rows = std::mem::replace(&mut self.rows, Batch::new(self.layout));
        self.bytes = 0;
        let values = self
            .digests(&rows)
            .into_iter()
            .zip(std::mem::take(&mut self.flags))
            .map(|(digest, flags)| digest | flags);
        identities(&rows)
            .into_iter()
            .zip(values)
            .try_for_each(|(identity, value)| self.expect(identity, value))
    }

    fn compare(
        &mut self,
        table: &Table,
        (file, first): (u32, usize),
        batch: &Batch,
        is_dead: bool,
    ) -> Result<()> {
        let digests = if is_dead { vec![DEAD; batch.rows] } else { self.digests(batch) };
        for ((identity, digest), row) in identities(batch).into_iter().zip(digests).zip(first..) {
            if table.is_deleted(file, row) {
                continue;
            }
            let ((partition, offset, _), mut entry) = (identity, None);
            self.index.update(self.hash(identity), |known| {
                entry = known;
                known
                    .filter(|known| known.offset == offset)
                    .map(|known| Latest { offset, value: known.value | SEEN })
            })?;
            *(if is_dead { &mut self.result.dead_letters } else { &mut self.result.rows }) += 1;
            let is_gone = self.starts.get(partition as usize).is_some_and(|start| offset < *start);
            let verdict = match entry {
                None if is_gone || (self.is_compacted && self.kind == Kind::Append) => Ok(false),
                // A later record of its key does not remove a dead letter.
                _ if is_dead && self.kind != Kind::Append && entry.is_none_or(|it| it.offset != offset) => {
                    Ok(true)
                }
                None => Err("is not in the topic"),
                Some(entry) if entry.offset != offset || entry.value & DELETED != 0 => {
                    Err("is not the last record of its key")
                }
                Some(entry) if entry.value & SEEN != 0 => Err("is in the table twice"),
                Some(entry) => {
                    self.missing -= 1;
                    let is_equal = entry.value & !UNFRAMED == digest;
                    // The registry may have had other schemas when the row was written.
                    let is_excused = (entry.value ^ digest) & (RAW | DEAD) != 0
                        || entry.value & (UNFRAMED | RAW) == UNFRAMED;
                    if is_equal || is_excused {
                        Ok(is_equal)
                    } else {
                        Err("has other values than in the topic")
                    }
                }
            };
            self.result.unverified += u64::from(verdict == Ok(false));
            if let Err(why) = verdict {
                self.result.faults += 1;
                let has_room = self.result.examples.len() < MAX_EXAMPLES;
                self.result
                    .examples
                    .extend(has_room.then(|| format!("offset {offset} of partition {partition} {why}")));
            }
        }
        Ok(())
    }
}

impl Receiver for Checker<'_> {
    async fn record(&mut self, partition: i32, record: &Record<'_>, _: Step) -> Result<Result<()>> {
        let identity = (partition, record.offset, record.key.unwrap_or_default());
        let converted = self.converter.convert(partition, record, self.kind).await?;
        self.result.records += 1;
        let added = match converted {
            Converted::Row(source) => {
                if self.shredders.len() > MAX_SHREDDERS {
                    self.shredders.clear();
                }
                let shredder = self.shredders.entry(source.id).or_insert_with(|| {
                    let mut columns = self.columns.clone();
                    let binding = columns.bind(&source.members).ok().filter(|_| columns == *self.columns)?;
                    Some(Shredder::new(&columns.fields, &binding))
                });
                shredder
                    .as_ref()
                    .and_then(|shredder| shredder.append(&self.converter.row, &mut self.rows).ok())
            }
            Converted::Delete => return self.expect(identity, DELETED).map(Ok),
            Converted::Dead(_) if self.kind != Kind::Append && record.key.is_none() => return Ok(Ok(())),
            Converted::Dead(_) => None,
        };
        let Some(bytes) = added else { return self.expect(identity, DEAD).map(Ok) };
        self.bytes += bytes;
        self.flags.push(if Framed::of(record, Part::Value).is_none() && record.value.is_some() {
            UNFRAMED
        } else {
            0
        });
        if self.bytes > BATCH_BYTES { self.expect_rows().map(Ok) } else { Ok(Ok(())) }
    }

    async fn unreadable(&mut self, partition: i32, offset: i64, _: &[u8], _: &str) -> Result<()> {
        if self.kind == Kind::Append { self.expect((partition, offset, &[]), DEAD) } else { Ok(()) }
    }

    fn gap(&mut self, partition: i32, _: i64, to: i64) {
        self.starts[partition as usize] = to;
    }
}
