//! Writes records to a table, or to its table of dead letters.

use std::path::Path;

use ottla_base::clock::now_ms;
use ottla_config::topic::table::{Mode, TableConfig, Term, Transform};
use ottla_records::Record;
use ottla_tables::{Gap, Kind, Step, TableState};
use tracing::{error, info};

use super::NAMESPACES;
use super::convert::{Converted, Converter, DEAD, TIMESTAMP_COLUMN};
use super::read::Receiver;
use crate::error::Result;
use crate::table::{Io, Table};

/// Returns the URL of a table's folder.
pub(super) fn location(state: &TableState, namespace: &str, name: &str) -> String {
    format!("{}{namespace}/{name}/{}", state.warehouse, state.folder)
}

/// Returns the partitioning of a table. Rows that are replaced have no lasting time.
pub(super) fn partitioning(config: Option<&TableConfig>, kind: Kind) -> Vec<Term> {
    let by_day = || {
        (kind == Kind::Append)
            .then(|| Term { transform: Transform::Day, column: TIMESTAMP_COLUMN.to_owned() })
    };
    config.and_then(|it| it.partition_by.clone()).unwrap_or_else(|| by_day().into_iter().collect())
}

pub(super) fn add_gap(state: &mut TableState, name: &str, what: String) {
    error!("[Table {name}] {what}; the table goes on without them");
    state.gaps += 1;
    state.last_gap = Some(Gap { time_ms: now_ms(), what });
}

/// Returns whether compaction may have removed a record that the table needs. One that has only the last record of each key
/// needs just the tombstones, which stay for `tombstone_ms`.
pub(super) fn may_miss_records(state: &TableState, tombstone_ms: Option<i64>) -> bool {
    state.kind == Kind::Append || tombstone_ms.is_none_or(|ms| now_ms() - state.complete_ms > ms)
}

pub(super) struct Sink<'a> {
    pub(super) name: &'a str,
    pub(super) config: &'a TableConfig,
    pub(super) tombstone_ms: Option<i64>,
    pub(super) scratch_dir: &'a Path,
    pub(super) io: Io<'a>,
    pub(super) state: &'a mut TableState,
    pub(super) table: &'a mut Table,
    pub(super) dead_letters: &'a mut Option<Table>,
    pub(super) converter: &'a mut Converter,
}

impl Sink<'_> {
    /// In the mode `auto`, the first row decides whether the table is one of Debezium's.
    async fn detect_envelope(&mut self, partition: i32, record: &Record<'_>) -> Result<Result<()>> {
        match self.converter.convert(partition, record, Kind::Debezium).await {
            Ok(Converted::Dead(_)) => {}
            Ok(_) => {
                info!(
                    "[Table {}] its records are change events of Debezium, so it keeps one row for each key",
                    self.name
                );
                if std::mem::replace(&mut self.state.kind, Kind::Debezium) == Kind::Append {
                    self.table.begin_keys(self.io.store, self.scratch_dir).await?;
                }
                self.table.set_partitioning(partitioning(Some(self.config), Kind::Debezium));
            }
            Err(why) => return Ok(Err(why)),
        }
        Ok(Ok(()))
    }

    async fn write_dead_letter(&mut self, partition: i32, record: &Record<'_>, why: &str) -> Result<()> {
        let table = match self.dead_letters {
            Some(table) => table,
            None => self
                .dead_letters
                .insert(Table::create(location(self.state, NAMESPACES[1], self.name), &DEAD)?),
        };
        if table.is_new() {
            table.set_partitioning(Vec::new());
        }
        table.prepare(&mut self.io, &DEAD).await?;
        self.converter.dead_letter(partition, record, why)?;
        Ok(table.add(&DEAD, &self.converter.row)?)
    }

    fn remove_key(&mut self, partition: i32, record: &Record<'_>) -> Result<()> {
        record.key.map_or(Ok(()), |key| self.table.remove_key(partition, key, record.offset))
    }
}

impl Receiver for Sink<'_> {
    async fn record(&mut self, partition: i32, record: &Record<'_>, step: Step) -> Result<Result<()>> {
        if step == Step::Replay {
            return self.remove_key(partition, record).map(Ok);
        }
        let may_be_first =
            self.config.mode == Mode::Auto && self.state.kind != Kind::Debezium && record.value.is_some();
        if may_be_first
            && self.table.is_new()
            && let Err(why) = Box::pin(self.detect_envelope(partition, record)).await?
        {
            return Ok(Err(why));
        }
        let why = match self.converter.convert(partition, record, self.state.kind).await {
            Ok(Converted::Row(source)) => {
                if self.table.needs_preparing(&source) {
                    Box::pin(self.table.prepare(&mut self.io, &source)).await?;
                }
                let Err(why) = self.table.add(&source, &self.converter.row) else { return Ok(Ok(())) };
                why
            }
            Ok(Converted::Delete) => return self.remove_key(partition, record).map(Ok),
            Ok(Converted::Dead(why)) => why,
            Err(why) => return Ok(Err(why)),
        };
        // The key's earlier row is no longer its current one.
        self.remove_key(partition, record)?;
        Box::pin(self.write_dead_letter(partition, record, &why)).await.map(Ok)
    }

    async fn unreadable(&mut self, partition: i32, offset: i64, batch: &[u8], why: &str) -> Result<()> {
        let record = Record {
            attributes: 0,
            offset,
            timestamp: -1,
            sequence: -1,
            key: None,
            value: Some(batch),
            headers: Default::default(),
            size_in_bytes: 0,
        };
        self.write_dead_letter(
            partition,
            &record,
            &format!("the value is a whole batch, whose records cannot be read: {why}"),
        )
        .await
    }

    fn gap(&mut self, partition: i32, from: i64, to: i64) {
        let what = format!(
            "the offsets {from} to {} of {}-{partition} were deleted before the table had them",
            to - 1,
            self.name
        );
        add_gap(self.state, self.name, what);
    }

    fn compacted(&mut self, partition: usize, to: i64, end: i64) {
        let from = self.state.uncompacted_from.get(partition).copied().unwrap_or(0);
        if to <= from || !may_miss_records(self.state, self.tombstone_ms) {
            return;
        }
        // All that is missing up to the end is one gap.
        let offsets = &mut self.state.uncompacted_from;
        offsets.resize(offsets.len().max(partition + 1), 0);
        offsets[partition] = end.max(to);
        let name = self.name;
        let what = match self.state.kind {
            Kind::Append => {
                format!("compaction removed records of {name}-{partition} before the table had them")
            }
            _ => format!(
                "compaction may have removed tombstones of {name}-{partition} before the table had them"
            ),
        };
        add_gap(self.state, name, what);
    }
}
