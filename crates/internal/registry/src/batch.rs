//! Collects the records of one write, and adds those that keep the state and the highest IDs through compaction.

use std::collections::BTreeSet;

use crate::content::Content;
use crate::name::{self, Place};
use crate::record::{Key, Members, Record, Setting};
use crate::state::{Found, Rival, State};

/// Repairs that can wait fill a batch up to this size, so that they never make it too large for the topic.
const REPAIR_BYTES: usize = 512 << 10;
/// How many keys, and how many marks, that can wait are considered for one batch.
const MAX_REPAIRS: usize = 2_000;
const MAX_MARKS: usize = 100;

pub(crate) struct Batch<'a> {
    state: &'a State,
    records: Vec<Record>,
    /// The subjects whose versions it changes.
    subjects: BTreeSet<String>,
    /// The contexts and IDs that lose a record, or whose record moves to the end of the topic.
    moved: BTreeSet<(&'a str, i32)>,
    /// The contexts in which it may remove an ID.
    shrunk: BTreeSet<&'a str>,
    pub(crate) removes_schemas: bool,
}

impl<'a> Batch<'a> {
    pub(crate) fn new(state: &'a State) -> Batch<'a> {
        Batch {
            state,
            records: Vec::new(),
            subjects: BTreeSet::new(),
            moved: BTreeSet::new(),
            shrunk: BTreeSet::new(),
            removes_schemas: false,
        }
    }

    pub(crate) fn add_version(&mut self, place: &Place, id: i32, content: &Content) {
        let context = name::context_of(&place.subject);
        if context != name::DEFAULT_CONTEXT
            && !self.state.contexts.get(context).is_some_and(|it| it.is_declared)
        {
            self.records.push(Record::context(context));
        }
        // From now on, a subject can select another context for `/schemas/ids/N?subject=`.
        self.removes_schemas |= context != name::DEFAULT_CONTEXT && !self.state.has_other_contexts();
        self.subjects.insert(place.subject.to_string());
        self.records.push(Record::schema(place, id, content, false, None));
    }

    pub(crate) fn set_deleted(&mut self, found: Found<'a>, is_deleted: bool) {
        self.touch(found);
        self.records.push(rewritten(found, is_deleted));
    }

    /// Soft-deletes all versions. `last` must be the highest one, live or not, because the record replaces the
    /// subject's earlier one.
    pub(crate) fn delete_subject(&mut self, last: Found<'a>) {
        self.subjects.insert(last.subject.to_string());
        self.records.push(Record::delete_subject(last.subject, last.number));
    }

    /// Removes a version whose ID stays in use in its subject.
    pub(crate) fn retire_version(&mut self, found: Found<'a>) {
        self.touch(found);
        self.remove(&Key::Schema(found.place()));
    }

    pub(crate) fn remove_version(&mut self, found: Found<'a>) {
        self.retire_version(found);
        self.shrunk.insert(&found.stored.context.name);
        self.removes_schemas = true;
    }

    /// Sets a configuration or mode, or removes it if `members` is empty.
    pub(crate) fn set(&mut self, setting: Setting, scope: &str, members: &Members) {
        let old = self.state.setting(setting, scope);
        if old.map_or(members.is_empty(), |old| old == members && !old.is_empty()) {
            return;
        }
        // An alias can select another context for `/schemas/ids/N?subject=`.
        self.removes_schemas |= old.and_then(|old| old.get("alias")) != members.get("alias");
        match members.is_empty() {
            true => self.remove(&Key::Setting(setting, scope.to_owned())),
            false => self.records.push(Record::setting(setting, scope, members)),
        }
    }

    /// Writes a tombstone for every spelling of a key.
    pub(crate) fn remove(&mut self, key: &Key) {
        self.records.extend(self.tombstones(key));
    }

    /// Returns the marks, then the repairs, then the records of the request.
    pub(crate) fn finish(mut self) -> Vec<Record> {
        if self.records.is_empty() {
            return Vec::new();
        }
        let repairs = self.repairs();
        let mut records = self.marks();
        records.extend(repairs);
        records.extend(self.records);
        records
    }

    /// Returns the marks and repairs of a batch that has no request.
    pub(crate) fn finish_repairs(mut self) -> Vec<Record> {
        let (state, mut repairs) = (self.state, self.repairs());
        // What is left is too large to share a batch.
        if repairs.is_empty()
            && let Some(Key::Schema(place)) = state.unsettled.first()
        {
            self.subjects.insert(place.subject.to_string());
            repairs = self.repairs();
        }
        let mut records = self.marks();
        records.extend(repairs);
        records
    }

    fn touch(&mut self, found: Found<'a>) {
        if !self.subjects.contains(&**found.subject) {
            self.subjects.insert(found.subject.to_string());
        }
        self.moved.insert((&found.stored.context.name, found.stored.id));
    }

    fn tombstones(&self, key: &Key) -> Vec<Record> {
        let usual = key.bytes();
        let others = self.state.spellings.get(key).into_iter().flatten().filter(|it| **it != usual).cloned();
        others.chain([usual.clone()]).map(|key| Record { key, value: None }).collect()
    }

    /// Returns the records that make the topic say about a key what the state says.
    fn repair(&self, key: &Key) -> Vec<Record> {
        let state = self.state;
        let value = match key {
            Key::Schema(place) => state.at(place).map(|found| rewritten(found, !found.is_live())),
            Key::Setting(setting, scope) => {
                state.setting(*setting, scope).map(|members| Record::setting(*setting, scope, members))
            }
            Key::Context(name) => {
                state.contexts.get(&**name).filter(|it| it.is_declared).map(|_| Record::context(name))
            }
            Key::Mark(_) | Key::DeleteSubject(_) | Key::ClearSubject(_) => return Vec::new(),
        };
        // The tombstones come first, so that the value also counts in a replay in which a skipped record took its ID.
        self.tombstones(key).into_iter().chain(value).collect()
    }

    fn repairs(&mut self) -> Vec<Record> {
        let state = self.state;
        let size = |records: &[Record]| records.iter().map(Record::size).sum::<usize>();
        // The request's records can reorder the old ones of their subjects, so those cannot wait.
        let mut keys = BTreeSet::new();
        for subject in &self.subjects {
            let (first, last) = Place::range(subject).into_inner();
            keys.extend(state.unsettled.range(Key::Schema(first)..=Key::Schema(last)));
        }
        let mut records: Vec<Record> = keys.iter().flat_map(|key| self.repair(key)).collect();
        let mut room = REPAIR_BYTES.saturating_sub(size(&self.records) + size(&records));
        for key in state.unsettled.iter().take(MAX_REPAIRS) {
            if room > 0 && !keys.contains(key) {
                let repair = self.repair(key);
                if let Some(left) = room.checked_sub(size(&repair)) {
                    room = left;
                    records.extend(repair);
                    keys.insert(key);
                }
            }
        }
        for key in keys {
            if let Key::Schema(place) = key {
                self.subjects.insert(place.subject.to_string());
                state.at(place).into_iter().for_each(|found| self.touch(found));
            }
        }
        // A record that gives an ID to a second schema would count once it is the first with that ID.
        let mut rivals = Vec::new();
        for (place, skipped) in &state.skipped {
            let context = name::context_of(&place.subject);
            let may_become_first = |rival: &Rival| {
                self.moved.contains(&(context, rival.id))
                    || state.stored(context, rival.id).is_none_or(|it| it.entry.moved_at > rival.serial)
            };
            if skipped.iter().any(may_become_first) {
                self.subjects.insert(place.subject.to_string());
                rivals.extend(self.tombstones(&Key::Schema(place.clone())));
            }
        }
        rivals.extend(records);
        rivals
    }

    /// Returns a mark for each context whose highest ID would otherwise not survive compaction.
    fn marks(&self) -> Vec<Record> {
        let changed: foldhash::HashSet<&str> = self.subjects.iter().map(|it| name::context_of(it)).collect();
        let mut marks = Vec::new();
        for context in self.state.contexts.values() {
            let (name, id) = (&*context.name, context.highest_id);
            if context.marked_id < id
                && (self.shrunk.contains(name) || !context.ids.contains_key(&id))
                && (changed.contains(name) || marks.len() < MAX_MARKS)
            {
                marks.push(Record::mark(name, id));
            }
        }
        marks
    }
}

fn rewritten(found: Found<'_>, is_deleted: bool) -> Record {
    Record::schema(
        &found.place(),
        found.stored.id,
        found.content(),
        is_deleted,
        found.version.unknown.as_deref(),
    )
}
