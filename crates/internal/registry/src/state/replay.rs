//! Applies records to the state, and notes the keys that compaction would change.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_schemas::Compatibility;

use super::{Change, Context, Deleted, Entry, LEVEL, Rival, State, Version};
use crate::content::LATEST;
use crate::name::{self, DEFAULT_CONTEXT, Place};
use crate::record::{self, Key, Members, SchemaValue, Setting};

/// How many skipped records are logged.
const MAX_WARNINGS: u32 = 100;

/// Why a record does not count.
struct Skip {
    why: String,
    /// The known ID to which it gives another schema.
    rival_of: Option<i32>,
}

impl<T: Into<String>> From<T> for Skip {
    fn from(why: T) -> Skip {
        Skip { why: why.into(), rival_of: None }
    }
}

impl State {
    pub(crate) fn apply(&mut self, offset: i64, timestamp_ms: i64, spelling: &[u8], value: Option<&[u8]>) {
        self.serial += 1;
        // Karapace reads an empty value as a tombstone.
        let value = value.filter(|value| !value.is_empty());
        let (key, seq) = match Key::parse(spelling) {
            Ok(Some(parsed)) => parsed,
            Ok(None) => return,
            Err(why) => {
                // A record that was meant for another topic may have an unrelated `id`.
                if String::from_utf8_lossy(spelling).contains("SCHEMA") {
                    self.reserve_id(DEFAULT_CONTEXT, value.and_then(record::find_id));
                }
                return self.warn(offset, &format!("its key is invalid: {why}"));
            }
        };
        // Redpanda's tombstones repeat the key of an earlier record, so their `seq` is not checked.
        let Some(value) = value else { return self.apply_tombstone(key, spelling) };
        let has_other_spellings = self.note_spelling(&key, spelling);
        let outcome = match seq {
            Some(seq) if seq != offset => Err(format!("Redpanda wrote it for offset {seq}").into()),
            _ => self.apply_value(&key, timestamp_ms, value),
        };
        match outcome {
            // Compaction keeps the other spellings, and with them the ID that this record replaces.
            Ok(replaces_id) if has_other_spellings => self.unsettled.extend(replaces_id.then_some(key)),
            Ok(_) => drop(self.unsettled.remove(&key)),
            Err(skip) => {
                self.warn(offset, &skip.why);
                if let Key::Schema(place) = &key {
                    self.reserve_id(name::context_of(&place.subject), record::find_id(value));
                }
                match key {
                    // Compaction would keep this record instead of the one that counts.
                    key if self.has(&key) => drop(self.unsettled.insert(key)),
                    Key::Schema(place) => {
                        let rival = skip.rival_of.map(|id| Rival { id, serial: self.serial });
                        self.skipped.entry(place).or_default().extend(rival);
                    }
                    Key::Mark(context) => self.context_mut(&context).marked_id = 0,
                    _ => {}
                }
            }
        }
    }

    /// Returns whether the record gives a version another ID.
    fn apply_value(&mut self, key: &Key, timestamp_ms: i64, value: &[u8]) -> Result<bool, Skip> {
        let invalid = |why: String| format!("its value is invalid: {why}");
        let members = || serde_json::from_slice::<Members>(value).map_err(|error| invalid(error.to_string()));
        match key {
            Key::Schema(place) => {
                return self.put(place, timestamp_ms, SchemaValue::parse(value).map_err(invalid)?);
            }
            Key::Setting(setting, scope) => self.set(*setting, scope, members()?)?,
            Key::Context(context) => self.context_mut(context).is_declared = true,
            Key::Mark(context) => {
                let id = record::parse_mark(&members()?).ok_or("it has no ID")?;
                self.reserve_id(context, Some(id));
                self.context_mut(context).marked_id = id;
            }
            Key::DeleteSubject(subject) => {
                let last = members()?.get("version").and_then(|it| it.as_i64()).ok_or("it has no version")?;
                self.delete_subject(subject, last);
            }
            Key::ClearSubject(scope) => {
                let versions = self.subjects_in(scope).into_iter().flat_map(|subject| self.versions(subject));
                let cleared: Vec<Place> = versions.filter(|it| !it.is_live()).map(|it| it.place()).collect();
                for place in cleared {
                    self.remove(&place);
                    // Its record is still there, and counts again once this one is out of order.
                    self.unsettled.insert(Key::Schema(place));
                }
            }
        }
        Ok(false)
    }

    fn apply_tombstone(&mut self, key: Key, spelling: &[u8]) {
        self.note_spelling(&key, spelling);
        match &key {
            Key::Schema(place) => {
                self.remove(place);
                self.skipped.remove(place);
            }
            Key::Setting(setting, scope) => drop(self.settings[*setting as usize].remove(scope)),
            Key::Context(context) => self.context_mut(context).is_declared = false,
            Key::Mark(context) => self.context_mut(context).marked_id = 0,
            // The versions stay deleted.
            Key::DeleteSubject(subject) => self.delete_subject(subject, i64::MIN),
            Key::ClearSubject(_) => {}
        }
        let has_other_spellings = self.spellings.get_mut(&key).is_some_and(|spellings| {
            spellings.remove(spelling);
            !spellings.is_empty()
        });
        if has_other_spellings {
            self.unsettled.insert(key);
        } else {
            self.spellings.remove(&key);
            self.unsettled.remove(&key);
        }
    }

    /// Remembers a spelling before its record is applied. Returns whether the key has values with other spellings.
    fn note_spelling(&mut self, key: &Key, spelling: &[u8]) -> bool {
        if !matches!(key, Key::Schema(_) | Key::Setting(..) | Key::Context(_)) {
            return false;
        }
        if let Some(spellings) = self.spellings.get_mut(key) {
            spellings.insert(spelling.to_vec());
            return spellings.len() > 1;
        }
        let usual = key.bytes();
        if usual == spelling {
            return false;
        }
        let has_usual = self.has(key)
            || self.unsettled.contains(key)
            || matches!(key, Key::Schema(place) if self.skipped.contains_key(place));
        let mut spellings = BTreeSet::new();
        spellings.insert(spelling.to_vec());
        spellings.extend(has_usual.then_some(usual));
        self.spellings.insert(key.clone(), spellings);
        has_usual
    }

    fn has(&self, key: &Key) -> bool {
        match key {
            Key::Schema(place) => self.at(place).is_some(),
            Key::Setting(setting, scope) => self.setting(*setting, scope).is_some(),
            Key::Context(context) => self.contexts.get(&**context).is_some_and(|it| it.is_declared),
            Key::Mark(_) | Key::DeleteSubject(_) | Key::ClearSubject(_) => false,
        }
    }

    /// Returns whether an earlier record of the version may have another ID.
    fn put(&mut self, place: &Place, timestamp_ms: i64, value: SchemaValue) -> Result<bool, Skip> {
        let SchemaValue { id, content, is_deleted, unknown } = value;
        let context = name::context_of(&place.subject);
        if self.stored(context, id).is_some_and(|known| !known.entry.content.is_same_as(&content)) {
            return Err(Skip { why: format!("it gives the ID {id} to a second schema"), rival_of: Some(id) });
        }
        let old_id = self.at(place).map(|old| old.version.id);
        if old_id != Some(id) {
            self.remove(place);
            self.note_target(place);
        }
        self.note_target(&Place::new(&place.subject, LATEST));
        let was_skipped = self.skipped.remove(place).is_some();
        let serial = self.serial;
        let context = self.context_mut(context);
        context.highest_id = context.highest_id.max(id);
        let version =
            Version { id, timestamp_ms, deleted: is_deleted.then_some(Deleted::InOwnRecord), unknown };
        context.subjects.entry(place.subject.clone()).or_default().insert(place.version, version);
        let new = || Entry { serial, moved_at: serial, content: Arc::new(content), uses: BTreeSet::new() };
        let entry = context.ids.entry(id).or_insert_with(new);
        if !entry.uses.insert(place.clone()) {
            entry.moved_at = serial;
        }
        let (is_new, content, context) =
            (entry.serial == serial, entry.content.clone(), context.name.clone());
        for reference in &content.references {
            self.referrers.entry(reference.target(&context)).or_default().insert(place.clone());
        }
        if is_new {
            self.changes.push(Change::Added(context, id, content));
        }
        Ok(was_skipped || old_id.is_some_and(|old| old != id))
    }

    /// Returns `None` if there is no such version.
    fn remove(&mut self, place: &Place) -> Option<()> {
        let context = self.contexts.get_mut(name::context_of(&place.subject))?;
        let versions = context.subjects.get_mut(&place.subject)?;
        let id = versions.remove(&place.version)?.id;
        if versions.is_empty() {
            context.subjects.remove(&place.subject);
        }
        let entry = context.ids.get_mut(&id)?;
        entry.uses.remove(place);
        entry.moved_at = self.serial;
        for reference in &entry.content.references {
            let target = reference.target(&context.name);
            if let Some(referrers) = self.referrers.get_mut(&target)
                && referrers.remove(place)
                && referrers.is_empty()
            {
                self.referrers.remove(&target);
            }
        }
        if entry.uses.is_empty() {
            let entry = context.ids.remove(&id)?;
            self.changes.push(Change::Removed(context.name.clone(), id, entry.content, entry.serial));
        }
        self.note_target(place);
        self.note_target(&Place::new(&place.subject, LATEST));
        Some(())
    }

    fn note_target(&mut self, place: &Place) {
        if self.referrers.contains_key(place) {
            self.changes.push(Change::ReferenceTarget);
        }
    }

    fn delete_subject(&mut self, subject: &str, last: i64) {
        self.note_target(&Place::new(subject, LATEST));
        let context = self.contexts.get_mut(name::context_of(subject));
        for (number, version) in context.and_then(|it| it.subjects.get_mut(subject)).into_iter().flatten() {
            if i64::from(*number) <= last {
                version.deleted.get_or_insert(Deleted::WithSubject);
            } else if version.deleted == Some(Deleted::WithSubject) {
                // Compaction will drop the earlier record that deleted it.
                self.unsettled.insert(Key::Schema(Place::new(subject, *number)));
            }
        }
    }

    fn set(&mut self, setting: Setting, scope: &str, mut members: Members) -> Result<(), Skip> {
        members.retain(|name, value| name != "subject" && !value.is_null());
        let text = |name: &str| members.get(name).map(|value| value.as_str().unwrap_or_default());
        match setting {
            Setting::Mode if text("mode").is_none_or(str::is_empty) => return Err("it has no mode".into()),
            Setting::Config if text(LEVEL).is_some_and(|it| it.parse::<Compatibility>().is_err()) => {
                return Err("its compatibility level is unknown".into());
            }
            _ => {}
        }
        self.settings[setting as usize].insert(scope.to_owned(), members);
        Ok(())
    }

    fn reserve_id(&mut self, context: &str, id: Option<i32>) {
        if let Some(id) = id {
            let context = self.context_mut(context);
            context.highest_id = context.highest_id.max(id);
        }
    }

    fn context_mut(&mut self, name: &str) -> &mut Context {
        let name = self.contexts.get(name).map_or_else(|| name.into(), |known| known.name.clone());
        self.contexts
            .entry(name)
            .or_insert_with_key(|name| Context { name: name.clone(), ..Context::default() })
    }

    fn warn(&mut self, offset: i64, why: &str) {
        if self.warnings < MAX_WARNINGS {
            self.warnings += 1;
            let last = if self.warnings == MAX_WARNINGS { "; further ones are not logged" } else { "" };
            tracing::warn!("skipping the schema registry's record at offset {offset}: {why}{last}");
        }
    }
}
