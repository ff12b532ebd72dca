//! Validates produced records against the subjects of their topic (`ottla.schema.validation.*`).
//!
//! A batch whose schemas are cached is checked on the network thread. A batch is never rejected for an unknown ID before
//! the registry has confirmed it, because the schema may just have been registered on another node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant};

use crossbeam_utils::sync::ShardedLock;
use hashbrown::HashMap;
use ottla_config::SchemaValidation;
use ottla_records::validate::LISTED_MAX;
use ottla_records::{Batch, Decompressor};
use ottla_registry::Registry;
use ottla_schemas::{Schema, split_frame};
use rustix::time::{ClockId, clock_gettime};
use uuid::Uuid;

use super::{InvalidBatch, SchemaStore, Verdict};
use crate::partition::Partition;

/// The parts of a record, in the order of every array here.
const PARTS: [&str; 2] = ["key", "value"];
/// The size of a batch's records after decompression.
const MAX_BODY_BYTES: usize = 128 << 20;
/// The CPU time that `payload` validation may use for one batch. Each record's own limit does not bound their sum.
const MAX_CPU_TIME: Duration = Duration::from_secs(2);
const RETAINED_BUFFER_BYTES: usize = 4 << 20;
/// The number of schemas that the keys, or the values, of one batch use for `payload` validation.
const MAX_BATCH_SCHEMAS: usize = 1_000;
/// The size of their texts.
const MAX_BATCH_SCHEMA_BYTES: usize = 8 << 20;
/// The size of the cached IDs and of the cached schemas' texts.
const MAX_CACHED_BYTES: usize = 32 << 20;

/// Validates batches, and caches the schemas of their topics.
#[derive(Default)]
pub(crate) struct RecordValidator {
    cache: ShardedLock<Cache>,
}

/// The subjects of topics, by topic ID, as of one generation of the registry.
#[derive(Default)]
struct Cache {
    generation: u64,
    topics: HashMap<Uuid, Arc<[Subject; 2]>>,
    bytes: usize,
}

#[derive(Clone, Default)]
struct Subject {
    /// The IDs of the versions that are not deleted, in order.
    ids: Vec<i32>,
    /// Those that `payload` validation has needed, or why they cannot be used.
    schemas: BTreeMap<i32, Result<Arc<Schema>, String>>,
    bytes: usize,
}

/// What a pass over a batch has found.
#[derive(Default)]
struct Findings {
    invalid: Vec<(i32, String)>,
    /// Whether a newer state of the registry could change the result.
    is_provisional: bool,
    /// The IDs that need their parsed schema.
    used: [BTreeSet<i32>; 2],
}

impl RecordValidator {
    /// Validates a batch with the cached schemas. Never waits.
    pub(crate) fn check(&self, store: &SchemaStore, partition: &Partition, records: &[u8]) -> Verdict {
        let not_cached = || Verdict::Unknown("the topic's schemas have not been loaded".to_owned());
        let Some(subjects) = self.cached(store.generation(), partition.topic_id()) else {
            return not_cached();
        };
        match inspect(partition.topic(), partition.schema_validation(), &subjects, records) {
            Ok(findings) if findings.is_provisional => not_cached(),
            result => verdict(result, records),
        }
    }

    /// Validates a batch with the registry's current state.
    pub(crate) async fn check_with_registry(
        &self,
        store: &Arc<SchemaStore>,
        partition: &Partition,
        records: &[u8],
    ) -> Verdict {
        let (topic, modes) = (partition.shared_topic(), partition.schema_validation());
        let mut used = <[BTreeSet<i32>; 2]>::default();
        if modes.contains(&SchemaValidation::Payload) {
            match inspect(&topic, modes, &Default::default(), records) {
                Ok(findings) => used = findings.used,
                failed => return verdict(failed, records),
            }
        }
        let load = move |registry: &Registry| {
            [0, 1].map(|part| Subject::load(registry, &format!("{topic}-{}", PARTS[part]), &used[part]))
        };
        match store.read(load).await {
            Ok((subjects, generation)) => {
                let result = inspect(partition.topic(), modes, &subjects, records);
                self.remember(generation, partition.topic_id(), subjects);
                verdict(result, records)
            }
            Err(why) => Verdict::Unknown(why),
        }
    }

    fn cached(&self, generation: u64, topic_id: Uuid) -> Option<Arc<[Subject; 2]>> {
        let cache = self.cache.read().unwrap_or_else(PoisonError::into_inner);
        cache.topics.get(&topic_id).filter(|_| cache.generation == generation).cloned()
    }

    fn remember(&self, generation: u64, topic_id: Uuid, mut subjects: [Subject; 2]) {
        let size = |subjects: &[Subject; 2]| size_of_val(subjects) + subjects[0].bytes + subjects[1].bytes;
        let mut cache = self.cache.write().unwrap_or_else(PoisonError::into_inner);
        if generation < cache.generation {
            return;
        }
        let mut evicted = None;
        if generation > cache.generation || cache.bytes + size(&subjects) > MAX_CACHED_BYTES {
            evicted = Some(std::mem::replace(&mut *cache, Cache { generation, ..Cache::default() }));
        }
        // Other producers of the topic may use other versions.
        if let Some(earlier) = cache.topics.remove(&topic_id) {
            cache.bytes -= size(&earlier);
            for (subject, earlier) in subjects.iter_mut().zip(&*earlier) {
                if earlier.schemas.keys().any(|id| !subject.schemas.contains_key(id)) {
                    subject.schemas.extend(earlier.schemas.clone());
                    subject.bytes += earlier.bytes;
                }
            }
        }
        cache.bytes += size(&subjects);
        cache.topics.insert(topic_id, Arc::new(subjects));
        drop(cache);
        drop(evicted);
    }
}

impl Subject {
    fn load(registry: &Registry, name: &str, used: &BTreeSet<i32>) -> Subject {
        let mut subject = Subject { ids: registry.ids_of(name), ..Subject::default() };
        subject.ids.sort_unstable();
        for &id in used.iter().filter(|id| subject.ids.binary_search(id).is_ok()) {
            if subject.bytes > MAX_BATCH_SCHEMA_BYTES {
                break;
            }
            let schema = registry.schema(name, id).map_err(|error| error.to_string());
            // A JSON Schema compiles its validator on first use, which must not happen on a network thread.
            let _ = schema.as_ref().map(|(schema, _)| schema.validate(b"null"));
            subject.bytes += schema.as_ref().map_or_else(String::len, |(_, bytes)| *bytes);
            subject.schemas.insert(id, schema.map(|(schema, _)| schema));
        }
        subject.bytes += size_of_val(&*subject.ids);
        subject
    }
}

/// Checks every key and value that is not null. Fails if the records cannot be read, or take too long.
fn inspect(
    topic: &str,
    modes: [SchemaValidation; 2],
    subjects: &[Subject; 2],
    records: &[u8],
) -> Result<Findings, String> {
    let batch = Batch::parse(records).map_err(|error| error.to_string())?;
    // A large batch takes long enough that the thread's other connections should move.
    crate::event_loop::may_block();
    let mut allowance = modes.contains(&SchemaValidation::Payload).then(|| CpuAllowance::new(MAX_CPU_TIME));
    let mut inspect_with = |decompressor: &mut Decompressor| {
        let mut findings = Findings::default();
        let records = decompressor.records(&batch, MAX_BODY_BYTES).map_err(|error| error.to_string())?;
        for (index, record) in (0..).zip(records) {
            let record = record.map_err(|error| error.to_string())?;
            if allowance.as_mut().is_some_and(CpuAllowance::is_used_up) {
                let seconds = MAX_CPU_TIME.as_secs();
                return Err(format!(
                    "it needs more than {seconds} s of CPU time; send smaller batches, or simplify the schema"
                ));
            }
            for (part, bytes) in [record.key, record.value].into_iter().enumerate() {
                if let Some(bytes) = bytes.filter(|_| modes[part] != SchemaValidation::None)
                    && let Err(fault) = findings.check(part, modes[part], &subjects[part], bytes)
                {
                    findings.add(index, topic, PARTS[part], fault);
                }
            }
        }
        Ok(findings)
    };
    DECOMPRESSOR.with_borrow_mut(|decompressor| {
        let result = inspect_with(decompressor);
        decompressor.shrink(RETAINED_BUFFER_BYTES);
        result
    })
}

/// A limit on the calling thread's CPU time, which a pause of the process does not use up.
struct CpuAllowance {
    limit: Duration,
    created: Instant,
    cpu_start: Option<Duration>,
}

impl CpuAllowance {
    /// The CPU clock needs a system call, so it is not read before this much time has passed.
    const UNMEASURED: Duration = Duration::from_millis(20);

    fn new(limit: Duration) -> CpuAllowance {
        CpuAllowance { limit, created: Instant::now(), cpu_start: None }
    }

    fn is_used_up(&mut self) -> bool {
        let elapsed = self.created.elapsed();
        if elapsed < if self.cpu_start.is_none() { Self::UNMEASURED } else { self.limit } {
            return false;
        }
        let now = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        now.saturating_sub(*self.cpu_start.get_or_insert(now)) > self.limit
    }
}

thread_local! {
    static DECOMPRESSOR: std::cell::RefCell<Decompressor> = std::cell::RefCell::default();
}

enum Fault<'a> {
    NotFramed,
    NotRegistered(i32),
    NotLoaded,
    Unusable(i32, &'a str),
    Mismatch(i32, ottla_schemas::Error),
}

impl Findings {
    #[inline]
    fn check<'a>(
        &mut self,
        part: usize,
        mode: SchemaValidation,
        subject: &'a Subject,
        bytes: &[u8],
    ) -> Result<(), Fault<'a>> {
        let (id, payload) = split_frame(bytes).ok_or(Fault::NotFramed)?;
        let is_registered = || subject.ids.binary_search(&id).is_ok();
        if mode == SchemaValidation::Id {
            return if is_registered() { Ok(()) } else { Err(Fault::NotRegistered(id)) };
        }
        match subject.schemas.get(&id) {
            Some(Ok(schema)) => schema.validate(payload).map_err(|error| Fault::Mismatch(id, error)),
            Some(Err(why)) => Err(Fault::Unusable(id, why)),
            None => {
                if self.used[part].len() < MAX_BATCH_SCHEMAS {
                    self.used[part].insert(id);
                }
                Err(if is_registered() { Fault::NotLoaded } else { Fault::NotRegistered(id) })
            }
        }
    }

    #[cold]
    fn add(&mut self, index: i32, topic: &str, part: &str, fault: Fault<'_>) {
        self.is_provisional |= matches!(fault, Fault::NotRegistered(_) | Fault::NotLoaded);
        if self.invalid.len() >= LISTED_MAX || self.invalid.last().is_some_and(|(last, _)| *last == index) {
            return;
        }
        let reason = match fault {
            Fault::NotFramed => format!(
                "the {part} does not start with a schema ID; write it with a serializer that registers its schema under {topic}-{part}"
            ),
            Fault::NotRegistered(id) => format!(
                "the {part} has the schema ID {id}, which is not a version of the subject {topic}-{part}; register the schema \
                 under that subject"
            ),
            Fault::NotLoaded => format!(
                "the {part}s of the batch use more than {MAX_BATCH_SCHEMAS} schemas, or more than {} MiB of them; send \
                 smaller batches",
                MAX_BATCH_SCHEMA_BYTES >> 20
            ),
            Fault::Unusable(id, why) => format!(
                "the schema {id} of the {part} cannot be parsed: {why}; set ottla.schema.validation.{part}=id for this topic"
            ),
            Fault::Mismatch(id, why) => format!("the {part} does not match its schema {id}: {why}"),
        };
        self.invalid.push((index, reason));
    }
}

fn verdict(result: Result<Findings, String>, records: &[u8]) -> Verdict {
    let invalid = match result {
        Ok(Findings { invalid, .. }) => match invalid.first() {
            None => return Verdict::Valid,
            Some((index, reason)) => InvalidBatch {
                message: format!("record {index} of the batch failed schema validation: {reason}"),
                records: invalid,
            },
        },
        Err(why) => InvalidBatch::whole(format!("cannot validate the batch against its schemas: {why}")),
    };
    // The append rejects a batch that was damaged on its way, with an error that the producer retries.
    match Batch::parse(records) {
        Ok(batch) if batch.compute_crc() == batch.crc => Verdict::Invalid(invalid),
        _ => Verdict::Valid,
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::SchemaValidation::{Id, None as Off, Payload};
    use ottla_records::{BatchBuilder, NewRecord};
    use ottla_schemas::{Format, frame};

    use super::*;

    fn batch(values: &[Option<&[u8]>]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(0);
        values.iter().for_each(|value| _ = builder.append(&NewRecord::new(1, Some(b"plain"), *value)));
        builder.build()
    }

    /// The values' subject has the IDs 7, a parsed boolean, and 8.
    fn subjects() -> [Subject; 2] {
        let schema = Arc::new(Schema::parse(Format::Avro, r#""boolean""#, &[]).unwrap());
        [Subject::default(), Subject { ids: vec![7, 8], schemas: [(7, Ok(schema))].into(), bytes: 9 }]
    }

    fn invalid(modes: [SchemaValidation; 2], values: &[Option<&[u8]>]) -> (Vec<i32>, bool) {
        let findings = inspect("t", modes, &subjects(), &batch(values)).unwrap();
        (findings.invalid.iter().map(|(index, _)| *index).collect(), findings.is_provisional)
    }

    #[test]
    fn each_mode_finds_its_faults() {
        let (good, long) = (frame(7, &[1]), frame(7, &[1, 1]));
        let values = [Some(&good[..]), None, Some(&long[..]), Some(&b"text"[..]), Some(&[][..])];
        assert_eq!(invalid([Off, Id], &values), (vec![3, 4], false));
        assert_eq!(invalid([Off, Payload], &values), (vec![2, 3, 4], false));
        assert_eq!(invalid([Id, Id], &values), (vec![0, 1, 2, 3, 4], false));
    }

    #[test]
    fn the_cache_alone_rejects_no_id() {
        assert_eq!(invalid([Off, Id], &[Some(&frame(9, &[1]))]), (vec![0], true));
        assert_eq!(invalid([Off, Id], &[Some(&frame(8, &[1]))]), (vec![], false));
        assert_eq!(invalid([Off, Payload], &[Some(&frame(8, &[1]))]), (vec![0], true));
    }

    #[test]
    fn a_damaged_batch_is_left_to_the_append() {
        let mut bytes = batch(&[Some(b"text")]);
        let check = |bytes: &[u8]| verdict(inspect("t", [Off, Id], &subjects(), bytes), bytes);
        assert!(matches!(check(&bytes), Verdict::Invalid(it) if it.message.contains("schema ID")));
        let at = bytes.len() - 2;
        bytes[at] ^= 1;
        assert_eq!(check(&bytes), Verdict::Valid);
    }

    #[test]
    fn the_cache_holds_one_generation() {
        let (validator, topic) = (RecordValidator::default(), Uuid::from_u128(1));
        validator.remember(2, topic, subjects());
        validator.remember(1, topic, Default::default());
        assert_eq!(validator.cached(2, topic).unwrap()[1].ids, [7, 8]);
        assert!(validator.cached(3, topic).is_none());
        validator.remember(3, Uuid::from_u128(2), subjects());
        assert!(validator.cached(3, topic).is_none());
    }

    #[test]
    fn only_work_uses_up_the_allowance() {
        let mut allowance = CpuAllowance::new(Duration::from_millis(30));
        for _ in 0..3 {
            std::thread::sleep(Duration::from_millis(35));
            assert!(!allowance.is_used_up());
        }
        while !allowance.is_used_up() {
            assert!(allowance.created.elapsed() < Duration::from_secs(120), "spinning does not use it up");
        }
    }
}
