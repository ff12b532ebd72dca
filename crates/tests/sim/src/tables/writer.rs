//! A table's writer. It makes the calls of `ottla-iceberg`'s session, one at a time. `None` ends it.

use std::collections::BTreeMap;

use ottla_tables::{Appended, Batch, Ledger, Progress, Step, Stored, TableState, Tenure};

use super::topic::Entry;
use super::{Append, Fault, File, Place, TABLE, World};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Commit,
    Response,
    Load,
    Sweep,
    Read,
}

pub(super) struct Writer {
    ledger: Ledger,
    tenure: Tenure,
    state: TableState,
    progress: Progress,
    next: Next,
    /// The response to its append.
    pub(super) was_accepted: Option<bool>,
    is_loaded: bool,
    data_files: Vec<String>,
    rows: Vec<Place>,
    /// The offset of each key's last record, and whether that has a row. Only rows are stored.
    keys: BTreeMap<(usize, u8), (i64, bool)>,
}

impl Writer {
    pub(super) fn new(ledger: Ledger) -> Writer {
        let state =
            ledger.state(TABLE).expect("SIM: a state can be read").as_deref().cloned().unwrap_or_default();
        Writer {
            tenure: Tenure::new(TABLE, &ledger),
            progress: Progress::new(state.cut.clone()),
            next: Next::Commit,
            was_accepted: None,
            is_loaded: false,
            data_files: Vec::new(),
            rows: Vec::new(),
            keys: BTreeMap::new(),
            ledger,
            state,
        }
    }
}

impl World {
    pub(super) fn step_writer(&mut self, id: u64, writer: &mut Writer) -> Option<()> {
        writer.next = match writer.next {
            Next::Commit => {
                let end = writer.tenure.begin_commit(&writer.ledger).ok()?;
                self.appends.push(Append { writer: id, end, state: writer.state.clone() });
                Next::Response
            }
            Next::Response => self.await_response(writer)?,
            Next::Load => {
                // A successor may have deleted it.
                let metadata = writer
                    .state
                    .table
                    .as_ref()
                    .map_or(Some(File::default()), |it| self.store.get(&it.metadata).cloned())?;
                writer.keys =
                    metadata.latest.into_iter().map(|(key, offset)| (key, (offset, true))).collect();
                writer.data_files = metadata.data_files;
                writer.is_loaded = true;
                Next::Sweep
            }
            Next::Sweep => {
                let is_referenced = |name: &String| {
                    writer.data_files.contains(name)
                        || writer.state.table.as_ref().is_some_and(|it| it.metadata == *name)
                };
                let garbage =
                    self.store.keys().filter(|name| !is_referenced(name) && writer.tenure.is_garbage(name));
                let new: Vec<String> =
                    garbage.filter(|name| !self.deletions.contains(name)).cloned().collect();
                self.deletions.extend(new);
                Next::Read
            }
            Next::Read if self.random.chance(80) => self.end_round(writer)?,
            Next::Read => self.read(writer).map(|()| Next::Read)?,
        };
        Some(())
    }

    fn await_response(&mut self, writer: &mut Writer) -> Option<Next> {
        let (appended, next) = match writer.was_accepted.take() {
            _ if self.meets(Fault::Timeout, 20) => (Appended::Unknown, Next::Commit),
            None => return Some(Next::Response),
            Some(false) => (Appended::Rejected, Next::Commit),
            Some(true) => (Appended::Committed, if writer.is_loaded { Next::Sweep } else { Next::Load }),
        };
        writer.tenure.handle_appended(appended);
        self.catch_up(&mut writer.ledger);
        Some(next)
    }

    fn read(&mut self, writer: &mut Writer) -> Option<()> {
        writer.progress.grow(self.topic.partitions());
        if writer.progress.needs_point() {
            let age = if self.meets(Fault::OldPoint, 200) { self.random.index(20) } else { 0 };
            self.points.iter().nth_back(age).into_iter().for_each(|point| writer.progress.set_point(point));
            return Some(());
        }
        let partition = self.random.index(self.topic.partitions());
        for _ in 0..self.random.between(1, 6) {
            let (first, _) = writer.progress.position(partition);
            if first < self.topic.start(partition) {
                // Only a deposed writer is overtaken by retention. If it could commit, the rows would show it.
                writer.progress.skip_deleted(partition, self.topic.start(partition));
                break;
            }
            let Some((entry, transaction)) = self.topic.fetch((partition, first)) else { break };
            if let Entry::Record { key, is_tombstone, .. } = entry {
                let step = writer.progress.handle_batch(partition, Batch { first, transaction });
                let known = writer.keys.entry((partition, key)).or_insert((-1, false));
                match step {
                    Step::Stop => break,
                    Step::Write | Step::Replay if known.0 < first => {
                        *known = (first, step == Step::Write && !is_tombstone)
                    }
                    _ => {}
                }
                writer.rows.extend((step == Step::Write).then_some((partition, first)));
            }
            writer.progress.advance(partition, first + 1, None);
        }
        Some(())
    }

    fn put(&mut self, writer: &mut Writer, file: File) -> Option<String> {
        let (name, fails) =
            (writer.tenure.name_file(&self.random.bits().to_string()), self.meets(Fault::StoreFailure, 50));
        if !fails || self.random.chance(500) {
            self.store.insert(name.clone(), file);
        }
        (!fails).then_some(name)
    }

    fn end_round(&mut self, writer: &mut Writer) -> Option<Next> {
        let mut rows = std::mem::take(&mut writer.rows);
        if writer.data_files.len() > 3 {
            for name in std::mem::take(&mut writer.data_files) {
                rows.extend(&self.store.get(&name)?.rows);
            }
        }
        let name = self.put(writer, File { rows, ..File::default() })?;
        writer.data_files.push(name);
        let Some(cut) = writer.progress.cut() else { return Some(Next::Read) };
        writer.state.cut = cut.to_vec();
        let latest = writer
            .keys
            .iter()
            .filter(|(_, (_, has_row))| *has_row)
            .map(|(key, (offset, _))| (*key, *offset))
            .collect();
        let metadata =
            self.put(writer, File { data_files: writer.data_files.clone(), latest, ..File::default() })?;
        writer.state.table = Some(Stored { metadata, ..Stored::default() });
        Some(Next::Commit)
    }
}
