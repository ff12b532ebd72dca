//! One tenure of a table's writer: its rounds, commits and maintenance.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::clock::now_ms;
use ottla_base::uuid_text;
use ottla_client::OffsetSpec;
use ottla_config::topic::table::Mode;
use ottla_tables::{Kind, PartitionCut, Progress, TableState, Tenure};
use tokio::time::Instant;
use tracing::info;
use uuid::Uuid;

use super::convert::{BARE, Converter};
use super::read::{Reader, list_offsets};
use super::sink::{Sink, add_gap, location, may_miss_records, partitioning};
use super::task::Control;
use super::{Agent, NAMESPACES, Topic};
use crate::error::{Error, Result};
use crate::table::{Io, Store, Table};

/// The most partitions whose offsets a snapshot's summary shows.
const MAX_SUMMARY_OFFSETS: usize = 128;

pub(super) struct Session<'a> {
    pub(super) agent: &'a Agent,
    pub(super) control: &'a Control,
    pub(super) store: &'a Store,
    tenure: Tenure,
    /// What the next commit records, and what the last one has.
    state: TableState,
    pub(super) committed: TableState,
    progress: Progress,
    /// The time of the last point.
    point_ms: i64,
    pub(super) table: Table,
    dead_letters: Option<Table>,
    pub(super) converter: Converter,
    /// For each of the two tables, the metadata file that the external catalog has, and the sequence number of its snapshot.
    published: [Option<(String, i64)>; 2],
    /// When garbage was last deleted, and whether anything was committed since.
    swept: Option<(Instant, bool)>,
}

/// The result of a round that has left the session usable.
pub(super) struct Round {
    /// Whether the next one can do more at once.
    pub(super) has_more: bool,
    /// Whether there is written data that no commit has yet.
    pub(super) is_pending: bool,
    /// The time at which the table was complete.
    pub(super) complete_ms: Option<i64>,
    pub(super) obstacle: Option<Error>,
}

/// Returns the kind of table that a mode requires.
fn required_kind(mode: Mode) -> Option<Kind> {
    match mode {
        Mode::Append => Some(Kind::Append),
        Mode::Upsert => Some(Kind::Upsert),
        Mode::Debezium => Some(Kind::Debezium),
        Mode::None | Mode::Auto => None,
    }
}

/// Returns the state with which a session begins.
async fn first_state(
    agent: &Agent,
    name: &str,
    topic: &Topic,
    known: Option<Arc<TableState>>,
) -> Result<TableState> {
    let (topic_id, warehouse) = (uuid_text::encode(&topic.id), &agent.store()?.url);
    let mut state = match known {
        Some(known) if known.topic_id == topic_id => TableState::clone(&known),
        earlier => {
            let cluster = agent.cluster().await?;
            let list = |spec| list_offsets(cluster, name, 0..topic.leaders.len(), spec);
            let (starts, ends) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
            if let Some((warehouse, table)) =
                earlier.as_ref().and_then(|it| Some((&it.warehouse, it.table.as_ref()?)))
            {
                info!(
                    "[Table {name}] the table of an earlier topic with this name stays at {warehouse}{}",
                    table.metadata
                );
            }
            TableState {
                topic_id,
                folder: Uuid::new_v4().simple().to_string(),
                warehouse: warehouse.clone(),
                kind: required_kind(topic.config.mode).unwrap_or(if topic.tombstone_ms.is_some() {
                    Kind::Upsert
                } else {
                    Kind::Append
                }),
                cut: starts.into_iter().map(PartitionCut::at).collect(),
                complete_ms: now_ms(),
                uncompacted_from: ends,
                ..TableState::default()
            }
        }
    };
    if state.warehouse != *warehouse {
        let why = format!(
            "the table is in the warehouse {}, but ottla.iceberg.warehouse is {warehouse}",
            state.warehouse
        );
        return Err(Error(format!(
            "{why}; correct the setting, or build the table again with ottla table drop"
        )));
    }
    // Among the records that are older than the table, a reader cannot tell what compaction has removed since.
    let has_older_left =
        state.cut.iter().zip(&state.uncompacted_from).any(|(cut, from)| cut.resume_offset() < *from);
    if state.stopped_ms.take().is_some()
        && has_older_left
        && topic.tombstone_ms.is_some()
        && may_miss_records(&state, topic.tombstone_ms)
    {
        add_gap(
            &mut state,
            name,
            format!("compaction may have removed records of {name} while the table was stopped"),
        );
    }
    Ok(state)
}

impl<'a> Session<'a> {
    /// Claims the table, and loads it.
    pub(super) async fn open(agent: &'a Agent, control: &'a Control, topic: &Topic) -> Result<Session<'a>> {
        let (name, store) = (&control.name, agent.store()?);
        let (mut tenure, known) = control.journal.begin(agent, name).await?;
        let state = first_state(agent, name, topic, known?).await?;
        check_mode(topic, &state)?;
        control.journal.commit(agent, &mut tenure, Some(&state)).await?;
        let table = match &state.table {
            Some(stored) => Table::load(store, stored).await?,
            None => Table::create(location(&state, NAMESPACES[0], name), &BARE)?,
        };
        let registry = agent.host.registry().transpose()?;
        if registry.is_none() && table.columns.fields.iter().any(|field| !field.name.starts_with("_kafka_")) {
            return Err(format!(
                "broker {} has no schema registry; configure it on every broker",
                agent.settings.node_id
            )
            .into());
        }
        let mut session = Session {
            dead_letters: if let Some(stored) = &state.dead_letters {
                Some(Table::load(store, stored).await?)
            } else {
                None
            },
            progress: Progress::new(state.cut.clone()),
            converter: Converter::new(name, registry),
            committed: state.clone(),
            published: [None, None],
            point_ms: 0,
            swept: None,
            agent,
            control,
            store,
            tenure,
            state,
            table,
        };
        session.load_keys().await?;
        info!("[Table {name}] writing to {}", session.table.metadata.location);
        Ok(session)
    }

    async fn load_keys(&mut self) -> Result<()> {
        if self.state.kind != Kind::Append {
            self.table.begin_keys(self.store, &self.agent.host.scratch_dir()).await?;
            for file in self.table.data_files() {
                let _slot = self.agent.slots.acquire().await;
                self.table.load_keys(self.store, &file).await?;
            }
        }
        Ok(())
    }

    /// Reads what is new, and commits it if it can.
    pub(super) async fn round(&mut self, topic: &Topic) -> Result<Round> {
        check_mode(topic, &self.state)?;
        let (agent, name, began_ms) = (self.agent, &self.control.name, now_ms());
        self.progress.grow(topic.leaders.len());
        self.table.set_partitioning(partitioning(Some(&topic.config), self.state.kind));
        if self.progress.needs_point()
            && let Err(why) = self.find_point(topic, began_ms).await
        {
            return Ok(Round { has_more: false, is_pending: false, complete_ms: None, obstacle: Some(why) });
        }
        let has_point = self.progress.cut().is_none() || self.point_ms >= began_ms;
        let _slot = agent.slots.acquire().await;
        let mut sink = Sink {
            name,
            config: &topic.config,
            tombstone_ms: topic.tombstone_ms,
            scratch_dir: &agent.host.scratch_dir(),
            io: Io { store: self.store, tenure: &mut self.tenure },
            state: &mut self.state,
            table: &mut self.table,
            dead_letters: &mut self.dead_letters,
            converter: &mut self.converter,
        };
        let mut reader = Reader {
            cluster: agent.cluster().await?,
            name,
            topic,
            progress: &mut self.progress,
            deadline: agent.round_deadline(),
        };
        let pass = match has_point && reader.progress.cut().is_some() {
            true => Default::default(),
            false => reader.pass(&mut sink).await?,
        };
        self.converter.end_round();
        for table in self.dead_letters.iter_mut().chain([&mut self.table]) {
            table.flush(&mut Io { store: self.store, tenure: &mut self.tenure }).await?;
        }
        let has_more = pass.has_more || (!has_point && self.progress.needs_point());
        let Some(cut) = self.progress.cut() else {
            return Ok(Round { has_more, is_pending: true, complete_ms: None, obstacle: pass.obstacle });
        };
        self.state.cut = cut.to_vec();
        let complete_ms = (!pass.is_behind).then_some(if has_point { self.point_ms } else { began_ms });
        self.commit(complete_ms).await?;
        // A backlog is read first, unless that takes many rounds.
        if !has_more || self.table.metadata.last_sequence_number % 8 == 0 {
            self.merge().await?;
        }
        Ok(Round { has_more, is_pending: false, complete_ms, obstacle: pass.obstacle })
    }

    async fn find_point(&mut self, topic: &Topic, after_ms: i64) -> Result<()> {
        let name = &self.control.name;
        let stable =
            list_offsets(self.agent.cluster().await?, name, 0..topic.leaders.len(), OffsetSpec::Latest)
                .await?;
        let (point, time_ms) = self.agent.points.get(name, topic.id, stable, after_ms).await?;
        self.progress.set_point(&point);
        self.point_ms = time_ms;
        Ok(())
    }

    /// Commits, unless nothing has changed.
    async fn commit(&mut self, complete_ms: Option<i64>) -> Result<()> {
        let offsets = self.state.cut.iter().map(|cut| cut.resume_offset().to_string());
        let notes = (self.state.cut.len() <= MAX_SUMMARY_OFFSETS)
            .then(|| ("kafka.offsets".to_owned(), offsets.collect::<Vec<_>>().join(",")));
        let (notes, mut io) =
            (BTreeMap::from_iter(notes), Io { store: self.store, tenure: &mut self.tenure });
        self.state.table = Some(self.table.stage(&mut io, &notes).await?);
        if let Some(table) = &mut self.dead_letters {
            self.state.dead_letters = Some(table.stage(&mut io, &notes).await?);
        }
        if self.state != self.committed || !self.tenure.is_settled() {
            self.state.complete_ms = complete_ms.unwrap_or(self.state.complete_ms);
            self.control.journal.commit(self.agent, &mut self.tenure, Some(&self.state)).await?;
            self.committed = self.state.clone();
            self.swept.iter_mut().for_each(|(_, has_changed)| *has_changed = true);
        }
        Ok(())
    }

    fn is_sweep_due(&self) -> bool {
        let interval = Duration::from_millis(self.agent.settings.snapshot_retention_ms as u64 / 4);
        self.swept.is_none_or(|(at, _)| at.elapsed() >= interval)
    }

    async fn merge(&mut self) -> Result<()> {
        let (settings, now_ms, is_sweep_due) = (&self.agent.settings, now_ms(), self.is_sweep_due());
        let tables = [&mut self.table].into_iter().chain(&mut self.dead_letters);
        for (table, published) in tables.zip(&self.published) {
            table.merge(&mut Io { store: self.store, tenure: &mut self.tenure }, now_ms).await?;
            // The external catalog's readers need the snapshot that it has.
            let kept = settings
                .external
                .as_ref()
                .map_or(i64::MAX, |_| published.as_ref().map_or(0, |(_, number)| *number));
            if is_sweep_due {
                table.expire(now_ms.saturating_sub(settings.snapshot_retention_ms), kept);
            }
        }
        self.commit(None).await
    }

    /// Does what follows a commit. A failure leaves the session usable.
    pub(super) async fn tidy(&mut self) -> Result<()> {
        let published = self.publish().await;
        if self.is_sweep_due() {
            let has_garbage = self.swept.is_none_or(|(_, has_changed)| has_changed);
            self.swept = Some((Instant::now(), has_garbage));
            for table in self.dead_letters.iter().chain([&self.table]).filter(|_| has_garbage) {
                let swept = table.sweep(&Io { store: self.store, tenure: &mut self.tenure }).await;
                swept.map_err(|why| format!("failed to delete the files of old snapshots: {why}"))?;
            }
            self.swept = Some((Instant::now(), false));
        }
        published
    }

    async fn publish(&mut self) -> Result<()> {
        let Some(catalog) = &self.agent.settings.external else { return Ok(()) };
        let tables = [
            (Some(&self.table), &self.committed.table),
            (self.dead_letters.as_ref(), &self.committed.dead_letters),
        ];
        for (((table, stored), published), namespace) in
            tables.into_iter().zip(&mut self.published).zip(NAMESPACES)
        {
            let Some((table, stored)) = table.zip(stored.as_ref()) else { continue };
            if published.as_ref().is_none_or(|(file, _)| *file != stored.metadata) {
                catalog.publish(namespace, &self.control.name, &table.metadata).await?;
                *published = Some((stored.metadata.clone(), table.metadata.last_sequence_number));
            }
        }
        Ok(())
    }

    /// Returns whether the tables in memory are those of the last commit.
    pub(super) fn is_committed(&self) -> bool {
        self.tenure.is_settled() && !self.dead_letters.iter().chain([&self.table]).any(Table::has_changes)
    }
}

fn check_mode(topic: &Topic, state: &TableState) -> Result<()> {
    match required_kind(topic.config.mode).filter(|kind| *kind != state.kind) {
        None => Ok(()),
        Some(kind) => Err(Error(format!(
            "ottla.iceberg.mode is {}, but the table was built with {}; set that again, or build the table again with ottla table drop",
            kind.name(),
            state.kind.name()
        ))),
    }
}
