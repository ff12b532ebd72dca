//! Sample segments, and a fixture around the store in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rsa::{KeySize, PrivateDecryptingKey};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::BufMut;
use ottla_records::{BatchBuilder, NewRecord};
use ottla_remote_storage::*;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Handle;
use uuid::Uuid;

use crate::memory::MemoryStore;

pub(crate) const CACHE_BYTES: u64 = 1 << 20;
/// Plain, compressed, encrypted, and both.
pub(crate) const FORMS: [&str; 4] = [
    "",
    "compression.enabled=true",
    "encryption.enabled=true",
    "compression.enabled=true encryption.enabled=true",
];

/// Parses `KEY=VALUE` words. Keys of the plug-in are given without `rsm.config.`.
pub(crate) fn properties(settings: &str) -> BTreeMap<String, String> {
    let prefix =
        |key: &str| if key.starts_with("ottla.") || key.starts_with("remote.") { "" } else { "rsm.config." };
    let pairs = settings.split_whitespace().map(|word| word.split_once('=').unwrap());
    pairs.map(|(key, value)| (format!("{}{key}", prefix(key)), value.into())).collect()
}

pub(crate) struct Sample {
    pub segment: Arc<RemoteSegment>,
    pub data: SegmentData,
    pub log: Arc<Vec<u8>>,
    /// The position of each batch, and the size of the log.
    pub positions: Vec<usize>,
}

/// Builds a batch of two records for each value size. A record's timestamp is ten times its offset.
pub(crate) fn sample(start_offset: i64, sizes: &[usize]) -> Sample {
    let (mut log, mut positions, mut offsets, mut times) = (Vec::new(), vec![0], Vec::new(), Vec::new());
    let (mut next, mut indexed) = (start_offset, 0);
    for size in sizes {
        let mut batch = BatchBuilder::new(next).leader_epoch(7);
        batch.append(&NewRecord::new(next * 10, None, Some(&vec![next as u8; *size])));
        batch.append(&NewRecord::new(next * 10 + 10, None, None));
        if log.len() > indexed + 4096 {
            indexed = log.len();
            offsets.put_i32((next + 1 - start_offset) as i32);
            offsets.put_i32(indexed as i32);
            times.put_i64(next * 10 + 10);
            times.put_i32((next + 1 - start_offset) as i32);
        }
        log.extend(batch.build());
        positions.push(log.len());
        next += 2;
    }
    let partition = TopicIdPartition::new("orders", Uuid::from_u128(5), 0);
    let mut segment = RemoteSegment::new(
        partition,
        Uuid::new_v4(),
        start_offset,
        start_offset.max(next - 1),
        log.len() as u32,
    );
    (segment.leader_epochs, segment.state) = (vec![(7, start_offset)], SegmentState::CopyFinished);
    let log = Arc::new(log);
    let mut data = SegmentData::new(log.clone());
    (data.offset_index, data.time_index) = (offsets.into(), times.into());
    data.leader_epochs = "0\n1\n7 0\n".into();
    Sample { segment: Arc::new(segment), data, log, positions }
}

impl Sample {
    pub(crate) fn request(&self, offset: i64, max_bytes: usize) -> ReadRequest<'_> {
        ReadRequest::new(&self.segment, offset..self.segment.next_offset(), max_bytes)
    }

    pub(crate) fn with_aborted(mut self, fields: [i64; 4]) -> Sample {
        self.data.transaction_index =
            Some([0, 0].into_iter().chain(fields.into_iter().flat_map(i64::to_be_bytes)).collect());
        self
    }

    /// Reads until the end or the first error.
    pub(crate) async fn consume(&self, storage: &RemoteStorage) -> (Vec<u8>, Option<Error>) {
        let (mut bytes, mut offset) = (Vec::new(), self.segment.start_offset);
        while offset <= self.segment.end_offset {
            match finishes(storage.read(&self.request(offset, 40_000))).await {
                Ok(batches) => {
                    assert!(batches.next_offset > offset);
                    bytes.extend_from_slice(&batches.records);
                    offset = batches.next_offset;
                }
                Err(error) => return (bytes, Some(error)),
            }
        }
        (bytes, None)
    }

    pub(crate) async fn assert_readable(&self, storage: &RemoteStorage) {
        let (bytes, error) = self.consume(storage).await;
        assert!(
            error.is_none() && bytes == *self.log,
            "{} of {} bytes: {error:?}",
            bytes.len(),
            self.log.len()
        );
    }

    pub(crate) async fn upload(self, storage: &RemoteStorage) -> Sample {
        let mut segment = (*self.segment).clone();
        segment.custom_metadata = finishes(storage.upload(&segment, self.data.clone())).await.unwrap();
        Sample { segment: Arc::new(segment), ..self }
    }

    pub(crate) async fn verify(
        &self,
        storage: &RemoteStorage,
        read_records: bool,
    ) -> Vec<(FindingKind, String)> {
        let findings = storage.verify(std::slice::from_ref(&self.segment), read_records).await.unwrap();
        findings.into_iter().map(|finding| (finding.kind, finding.key)).collect()
    }
}

pub(crate) struct Fixture {
    pub store: Arc<MemoryStore>,
    pub dir: TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Fixture {
        Fixture { store: Arc::default(), dir: tempfile::tempdir().unwrap() }
    }

    /// Returns a new fixture and a storage opened on it.
    pub(crate) fn opened(settings: &str) -> (Fixture, RemoteStorage) {
        let fixture = Fixture::new();
        let storage = fixture.open(settings);
        (fixture, storage)
    }

    /// Writes key pair 0 or 1, and returns its settings.
    pub(crate) fn key_pair(&self, number: usize) -> String {
        static KEYS: [OnceLock<PrivateDecryptingKey>; 2] = [const { OnceLock::new() }; 2];
        let key = KEYS[number].get_or_init(|| PrivateDecryptingKey::generate(KeySize::Rsa2048).unwrap());
        let write = |half: &str, der: &[u8]| {
            let (path, label) = (self.dir.path().join(format!("{half}{number}")), half.to_uppercase());
            let pem = format!(
                "-----BEGIN {label} KEY-----\n{}\n-----END {label} KEY-----\n",
                BASE64_STANDARD.encode(der)
            );
            std::fs::write(&path, pem).unwrap();
            format!("encryption.key.pairs.k{number}.{half}.key.file={}", path.display())
        };
        let private = write("private", key.as_der().unwrap().as_ref());
        let public = write("public", key.public_key().as_der().unwrap().as_ref());
        format!("encryption.key.pairs=k{number} encryption.key.pair.id=k{number} {private} {public}")
    }

    /// Uses the store in memory unless `settings` name another. Blocks have 64 KiB.
    pub(crate) fn config(&self, settings: &str) -> Result<StorageConfig, ConfigError> {
        let keys = if settings.contains("encryption.enabled") { self.key_pair(0) } else { String::new() };
        let all = properties(&format!(
            "ottla.tiered.cache.bytes={CACHE_BYTES} chunk.size=30000 storage.s3.api.call.timeout=600000
             storage.s3.api.call.attempt.timeout=600000 {keys} {settings}"
        ));
        match settings.contains("ottla.tiered.url") || settings.contains("backend.class") {
            true => StorageConfig::from_properties(&all),
            false => StorageConfig::with_store(self.store.clone(), "test://bucket", &all),
        }
    }

    pub(crate) fn open(&self, settings: &str) -> RemoteStorage {
        self.open_as("cluster-a", self.config(settings).unwrap())
    }

    pub(crate) fn open_as(&self, cluster_id: &str, config: StorageConfig) -> RemoteStorage {
        RemoteStorage::open(config, cluster_id, Some(self.dir.path().into()), Handle::current()).unwrap()
    }

    pub(crate) fn manifest(&self) -> Value {
        serde_json::from_slice(&self.store.find(".rsm-manifest").1).unwrap()
    }

    pub(crate) fn edit_manifest(&self, change: impl FnOnce(&mut Value)) {
        let mut manifest = self.manifest();
        change(&mut manifest);
        self.store.edit(".rsm-manifest", |bytes| *bytes = manifest.to_string().into());
    }
}

/// Detects a hang, including one from a lost wake-up.
pub(crate) async fn finishes<T>(future: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        () = tokio::time::sleep(Duration::from_secs(120)) => panic!("the test hangs"),
        value = future => value,
    }
}

pub(crate) async fn until(mut condition: impl AsyncFnMut() -> bool) {
    finishes(async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    })
    .await;
}

pub(crate) async fn loads_finished(storage: &RemoteStorage) {
    until(async || storage.stats().pending_loads == 0).await;
}

#[track_caller]
pub(crate) fn assert_error(error: Option<Error>, kind: ErrorKind, text: &str) {
    assert!(
        error.as_ref().is_some_and(|error| error.kind() == kind && error.to_string().contains(text)),
        "{error:?}"
    );
}
