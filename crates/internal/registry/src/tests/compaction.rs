//! Random writes of this and of other registries, between compactions and restarts.

use std::collections::BTreeMap;

use ottla_base::random::Random;
use serde_json::{Value, json};

use super::{NONE, Rig, avro, level, mode, referring, with};
use crate::name::{self, Place};
use crate::record::Key;

const SUBJECTS: [&str; 4] = ["s", "t", ":.c:s", ":.c:t"];
const FIELDS: [&str; 6] = ["a", "b", "c", "ab", "bc", "abc"];

struct Run {
    rig: Rig,
    random: Random,
    /// The schema that each ID of a context ever had.
    meanings: BTreeMap<(String, i64), Value>,
    /// Whether another registry wrote the last record. The guarantees hold again after the next write.
    is_foreign: bool,
}

impl Run {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.index(choices.len())]
    }

    fn highest_id(&self, subject: &str) -> i32 {
        self.rig.registry.state.contexts.get(name::context_of(subject)).map_or(0, |it| it.highest_id)
    }

    /// An ID that is in use, or one that never was.
    fn id_for(&mut self, subject: &str) -> i32 {
        let id = self.highest_id(subject) - self.random.below(4) as i32;
        match self.rig.registry.state.stored(name::context_of(subject), id) {
            Some(_) if self.random.one_in(2) => id,
            _ => self.highest_id(subject) + 1 + self.random.below(2) as i32,
        }
    }

    fn write(&mut self) {
        let (subject, version, body) =
            (self.pick(&SUBJECTS), 1 + self.random.below(4), avro(self.pick(&FIELDS)));
        let scope = self.pick(&[subject, subject, "", ":.c:"]);
        let register = format!("POST /subjects/{subject}/versions");
        let (line, body) = match self.random.below(20) {
            0..=4 => (register, body),
            5 => (register, referring("Outer", "R", self.pick(&SUBJECTS), version as i32)),
            6..=7 => (register, with(body, json!({ "id": self.id_for(subject), "version": version }))),
            8..=9 => (format!("DELETE /subjects/{subject}"), NONE),
            10..=11 => (format!("DELETE /subjects/{subject}?permanent=true"), NONE),
            12 => (format!("DELETE /subjects/{subject}/versions/{version}"), NONE),
            13..=14 => (format!("DELETE /subjects/{subject}/versions/{version}?permanent=true"), NONE),
            15 => (format!("PUT /config/{scope}"), level(self.pick(&["NONE", "FULL"]))),
            16 => (format!("PUT /mode/{scope}?force={}", self.random.one_in(2)), mode("IMPORT")),
            17 => (format!("DELETE /config/{scope}"), NONE),
            _ => (format!("DELETE /mode/{scope}"), NONE),
        };
        self.is_foreign &= self.rig.send(&line, &body).records.is_empty();
    }

    fn write_foreign(&mut self) {
        let (subject, version) = (self.pick(&SUBJECTS), 1 + self.random.below(4) as i32);
        let key = match self.random.below(8) {
            0 => Key::Setting(crate::record::Setting::Config, subject.to_owned()),
            1 => Key::DeleteSubject(subject.to_owned()),
            2 => Key::ClearSubject(self.pick(&[subject, "", ":.c:"]).to_owned()),
            _ => Key::Schema(Place::new(subject, version)),
        };
        let usual = String::from_utf8(key.bytes()).unwrap();
        let spelling = match self.random.below(5) {
            0 => usual.replace(",\"", ", \""),
            1 => usual.replace('}', &format!(r#","seq":{},"node":1}}"#, self.rig.end)),
            2 => usual.replace('}', &format!(r#","seq":{},"node":2}}"#, self.rig.end - 1)),
            _ => usual,
        };
        let members = json!({ "id": self.id_for(subject), "deleted": self.random.one_in(3) });
        let value = match (&key, self.random.below(6)) {
            (Key::Schema(_) | Key::Setting(..) | Key::DeleteSubject(_), 0) => String::new(),
            (Key::Schema(_) | Key::Setting(..), 1) => format!("{members}garbage"),
            (Key::Schema(_), _) => with(avro(self.pick(&FIELDS)), members).to_string(),
            (Key::Setting(..), _) => json!({ "compatibilityLevel": "FORWARD" }).to_string(),
            _ => json!({ "version": version }).to_string(),
        };
        self.rig.foreign(&spelling, &value);
        self.is_foreign = true;
    }

    /// Everything that the API shows, without timestamps.
    fn snapshot(&mut self) -> Value {
        let mut versions = self.rig.json("GET /schemas?deleted=true", &NONE);
        versions.as_array_mut().unwrap().iter_mut().for_each(|version| version["ts"] = Value::Null);
        let mut all = vec![versions, self.rig.json("GET /contexts", &NONE)];
        for scope in SUBJECTS.into_iter().chain(["", ":.c:"]) {
            all.push(self.rig.json(&format!("GET /config/{scope}"), &NONE));
            all.push(self.rig.json(&format!("GET /mode/{scope}"), &NONE));
            all.push(self.highest_id(scope).into());
        }
        all.into()
    }

    fn check_ids(&mut self, seed: u64) {
        for (name, context) in &self.rig.registry.state.contexts {
            for (id, entry) in &context.ids {
                let meaning = json!([&*entry.content.text, entry.content.references]);
                let first =
                    self.meanings.entry((name.to_string(), (*id).into())).or_insert_with(|| meaning.clone());
                assert_eq!(*first, meaning, "seed {seed}: the ID {id} of {name}");
            }
        }
    }
}

/// Returns how many compactions removed records.
fn run(seed: u64, has_foreign_writes: bool) -> usize {
    let mut run =
        Run { rig: Rig::new(), random: Random::new(seed), meanings: BTreeMap::new(), is_foreign: false };
    let mut compactions = 0;
    // Where compaction may end: anywhere, except between another registry's records and their repair.
    let mut ends = vec![0];
    for _ in 0..150 {
        match has_foreign_writes && run.random.one_in(3) {
            true => run.write_foreign(),
            false => run.write(),
        }
        if run.is_foreign && run.random.one_in(4) {
            run.rig.repair();
            run.is_foreign = false;
        }
        assert!(has_foreign_writes || run.rig.registry.repair().records.is_empty(), "seed {seed}");
        run.check_ids(seed);
        if !run.is_foreign {
            ends.extend(
                if has_foreign_writes { run.rig.end } else { ends[ends.len() - 1] + 1 }..=run.rig.end,
            );
        }
        if !run.is_foreign && run.random.one_in(8) {
            let end = if run.random.one_in(2) { run.rig.end } else { run.pick(&ends) };
            let (before, length, log) = (run.snapshot(), run.rig.log.len(), run.rig.records_from(0));
            run.rig.compact(end, run.random.below(end + 2));
            run.rig.restart();
            assert_eq!(run.snapshot(), before, "seed {seed}, below {end}:\n{}", log.join("\n"));
            compactions += usize::from(run.rig.log.len() < length);
        }
    }
    compactions
}

/// `REGISTRY_SEEDS` sets the number of runs.
fn seeds() -> u64 {
    std::env::var("REGISTRY_SEEDS").map_or(30, |seeds| seeds.parse().unwrap())
}

#[test]
fn compaction_changes_nothing_and_ids_stay_unique() {
    assert!((0..seeds()).map(|seed| run(seed, false)).sum::<usize>() as u64 > seeds());
}

#[test]
fn that_also_holds_after_the_records_of_other_registries() {
    assert!((0..seeds()).map(|seed| run(seed, true)).sum::<usize>() as u64 > seeds());
}
