//! One producer and one consumer task per partition, built on `ottla-client`. They follow leader changes and
//! run until they are stopped.

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use ottla_client::{Connection, Options};
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla_protocol::wire::Records;
use ottla_records::clock::now_ms;
use ottla_records::{BatchBuilder, BatchIter, NewRecord};

/// The connect and request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The last versions that identify topics by name instead of by id.
const PRODUCE: i16 = 12;
const FETCH: i16 = 12;
const DUPLICATE_SEQUENCE: i16 = 46;
const TOPIC_EXISTS: i16 = 36;
/// Error codes that are not retriable, such as OFFSET_OUT_OF_RANGE, CORRUPT_MESSAGE,
/// OUT_OF_ORDER_SEQUENCE_NUMBER and INVALID_REQUEST.
const FATAL: &[i16] = &[1, 2, 10, 17, 18, 42, 45, 47, 59, 87];

/// The counters of one partition.
#[derive(Default)]
struct Partition {
    acknowledged: AtomicU64,
    read: AtomicU64,
    /// Whether `acknowledged` is final.
    has_producer_stopped: AtomicBool,
}

/// The progress of the producers and consumers, shared with the main thread.
pub(crate) struct Counters {
    partitions: Vec<Partition>,
    /// The longest gap between acknowledgements in microseconds: since [`Counters::reset_ack_gap`], and
    /// overall.
    ack_gap: AtomicU64,
    max_ack_gap: AtomicU64,
    finish: AtomicBool,
    failure: Mutex<Option<String>>,
}

impl Counters {
    pub(crate) fn new(partitions: usize) -> Counters {
        Counters {
            partitions: (0..partitions).map(|_| Partition::default()).collect(),
            ack_gap: AtomicU64::new(0),
            max_ack_gap: AtomicU64::new(0),
            finish: AtomicBool::new(false),
            failure: Mutex::new(None),
        }
    }

    /// Returns the numbers of acknowledged and read records of each partition.
    pub(crate) fn each(&self) -> Vec<(u64, u64)> {
        let counts = |p: &Partition| (p.acknowledged.load(Ordering::SeqCst), p.read.load(Ordering::SeqCst));
        self.partitions.iter().map(counts).collect()
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.each().iter().map(|(acknowledged, _)| acknowledged).sum()
    }

    pub(crate) fn read(&self) -> u64 {
        self.each().iter().map(|(_, read)| read).sum()
    }

    pub(crate) fn reset_ack_gap(&self) {
        self.ack_gap.store(0, Ordering::SeqCst);
    }

    pub(crate) fn ack_gap(&self) -> Duration {
        Duration::from_micros(self.ack_gap.load(Ordering::SeqCst))
    }

    pub(crate) fn max_ack_gap(&self) -> Duration {
        Duration::from_micros(self.max_ack_gap.load(Ordering::SeqCst))
    }

    /// Stops the producers. The consumers stop when they have read everything.
    pub(crate) fn finish(&self) {
        self.finish.store(true, Ordering::SeqCst);
    }

    /// Returns the first failure of any task as an error.
    pub(crate) fn failure(&self) -> Result<()> {
        match self.failure.lock().map_err(|_| anyhow::anyhow!("a loop panicked"))?.clone() {
            Some(description) => bail!(description),
            None => Ok(()),
        }
    }

    fn acknowledge(&self, partition: usize, ack_gap: Option<Duration>) {
        self.partitions[partition].acknowledged.fetch_add(1, Ordering::SeqCst);
        let ack_gap = ack_gap.map_or(0, |s| s.as_micros() as u64);
        self.ack_gap.fetch_max(ack_gap, Ordering::SeqCst);
        self.max_ack_gap.fetch_max(ack_gap, Ordering::SeqCst);
    }

    fn ended(&self, outcome: Result<()>) {
        if let (Err(error), Ok(mut failure)) = (outcome, self.failure.lock()) {
            failure.get_or_insert_with(|| format!("{error:#}"));
        }
    }
}

/// Starts a thread that creates the topic and runs all producers and consumers.
pub(crate) fn begin(topic: &'static str, ports: Vec<(i32, u16)>, counters: Arc<Counters>) -> JoinHandle<()> {
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let Ok(runtime) = runtime.map_err(|error| counters.ended(Err(error.into()))) else { return };
        let ports = Arc::new(ports);
        let local = tokio::task::LocalSet::new();
        local.block_on(&runtime, async {
            if let Err(error) = create(topic, &ports, counters.partitions.len()).await {
                return counters.ended(Err(error));
            }
            let mut loops = Vec::new();
            for partition in 0..counters.partitions.len() {
                let to = Route { topic, partition, ports: ports.clone(), connection: None };
                let from = Route { topic, partition, ports: ports.clone(), connection: None };
                let (one, other) = (counters.clone(), counters.clone());
                loops.push(tokio::task::spawn_local(async move {
                    one.ended(produce(to, &one).await);
                    one.partitions[partition].has_producer_stopped.store(true, Ordering::SeqCst);
                }));
                loops.push(tokio::task::spawn_local(async move { other.ended(consume(from, &other).await) }));
            }
            for task in loops {
                if task.await.is_err() {
                    counters.ended(Err(anyhow::anyhow!("a loop panicked")));
                }
            }
        });
    })
}

fn options() -> Options {
    Options {
        client_id: "cluster".to_owned(),
        connect_timeout: REQUEST_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        ..Options::default()
    }
}

/// Connects to the first node that accepts a connection.
async fn any(ports: &[(i32, u16)]) -> Result<Connection> {
    for (_, port) in ports {
        if let Ok(connection) = Connection::connect("localhost", *port, &options()).await {
            return Ok(connection);
        }
    }
    bail!("no node accepts connections")
}

async fn create(topic: &str, ports: &[(i32, u16)], partitions: usize) -> Result<()> {
    let new = CreatableTopic {
        name: topic.to_owned(),
        num_partitions: partitions as i32,
        replication_factor: 3,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![new], ..CreateTopicsRequest::default() };
    let response = any(ports).await?.call(&request).await?;
    let result = response.topics.first().context("the CreateTopics response has no topic")?;
    ensure!(
        [0, TOPIC_EXISTS].contains(&result.error_code),
        "CreateTopics failed: {}",
        error_name(result.error_code)
    );
    Ok(())
}

fn error_name(code: i16) -> &'static str {
    ottla_protocol::ErrorCode::from_i16(code).map_or("UNKNOWN_SERVER_ERROR", ottla_protocol::ErrorCode::name)
}

/// A connection to the current leader of a partition.
struct Route {
    topic: &'static str,
    partition: usize,
    ports: Arc<Vec<(i32, u16)>>,
    connection: Option<Connection>,
}

impl Route {
    /// Returns the connection to the leader, reconnecting if the previous one was dropped.
    async fn leader(&mut self) -> Result<Connection> {
        if let Some(connection) = self.connection.as_ref().filter(|c| !c.is_closed()) {
            return Ok(connection.clone());
        }
        let (topic, partition, ports) = (self.topic, self.partition as i32, self.ports.clone());
        let found = tokio::task::spawn_blocking(move || {
            // Any node's metadata may be stale, so use the first leader that accepts a connection.
            ports.iter().find_map(|(_, port)| {
                let view = ottla_local_cluster::view(*port, Duration::from_millis(500)).ok()?;
                let leader = view.partition(topic, partition)?.leader;
                let (_, port) = ports.iter().find(|(id, _)| *id == leader)?;
                std::net::TcpStream::connect(("localhost", *port)).ok().map(|_| *port)
            })
        });
        let port = found.await?.context("no leader")?;
        let connection = Connection::connect("localhost", port, &options()).await?;
        self.connection = Some(connection.clone());
        Ok(connection)
    }

    /// Drops the connection after a retriable error and backs off. The next request looks up the leader
    /// again.
    async fn again(&mut self) {
        self.connection = None;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Produces numbered records, retrying each until it is acknowledged.
async fn produce(mut to: Route, counters: &Counters) -> Result<()> {
    let (id, epoch) = loop {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let response = async { Ok::<_, anyhow::Error>(any(&to.ports).await?.call(&request).await?) };
        match response.await {
            Ok(response) if response.error_code == 0 => {
                break (response.producer_id, response.producer_epoch);
            }
            Ok(response) if FATAL.contains(&response.error_code) => {
                bail!("InitProducerId failed: {}", error_name(response.error_code))
            }
            _ if counters.finish.load(Ordering::SeqCst) => return Ok(()),
            _ => to.again().await,
        }
    };
    let mut last: Option<Instant> = None;
    let mut number = 0;
    while !counters.finish.load(Ordering::SeqCst) {
        let mut batch = BatchBuilder::new(0).producer(id, epoch, number);
        batch.append(&NewRecord::new(now_ms(), None, Some(number.to_string().as_bytes())));
        let batch = Bytes::from(batch.build());
        while let Some(code) = send(&mut to, batch.clone()).await {
            ensure!(
                !FATAL.contains(&code),
                "failed to produce record {number} to partition {}: {}",
                to.partition,
                error_name(code)
            );
            to.again().await;
        }
        let now = Instant::now();
        counters.acknowledge(to.partition, last.replace(now).map(|last| now - last));
        number += 1;
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

/// Produces one batch. Returns `None` if it was acknowledged, and otherwise the error code, or -1 if there
/// was no response.
async fn send(to: &mut Route, batch: Bytes) -> Option<i16> {
    let partition = PartitionProduceData { index: to.partition as i32, records: Some(Records::from(batch)) };
    let topic = TopicProduceData {
        name: to.topic.to_owned(),
        partition_data: vec![partition],
        ..TopicProduceData::default()
    };
    let request =
        ProduceRequest { acks: -1, timeout_ms: 2_500, topic_data: vec![topic], ..Default::default() };
    let Ok(connection) = to.leader().await else { return Some(-1) };
    let response = connection.call_at(PRODUCE, &request).await;
    let code = response.ok().and_then(|a| Some(a.responses.first()?.partition_responses.first()?.error_code));
    match code {
        Some(0 | DUPLICATE_SEQUENCE) => None,
        other => Some(other.unwrap_or(-1)),
    }
}

/// Consumes until the producer has stopped and all acknowledged records are read. Checks that each record
/// arrives once and in order.
async fn consume(mut from: Route, counters: &Counters) -> Result<()> {
    let own = &counters.partitions[from.partition];
    let (mut offset, mut idle) = (0, Instant::now());
    loop {
        if own.has_producer_stopped.load(Ordering::SeqCst) {
            if own.read.load(Ordering::SeqCst) >= own.acknowledged.load(Ordering::SeqCst) {
                return Ok(());
            }
            ensure!(
                idle.elapsed() < crate::LIMIT,
                "partition {}: acknowledged records are lost",
                from.partition
            );
        }
        let records = match fetch(&mut from, offset).await {
            Ok(records) => records,
            Err(code) => {
                ensure!(
                    !FATAL.contains(&code),
                    "failed to fetch offset {offset} of partition {}: {}",
                    from.partition,
                    error_name(code)
                );
                from.again().await;
                continue;
            }
        };
        for batch in BatchIter::verified(&records) {
            let batch = batch.with_context(|| format!("partition {}", from.partition))?;
            for record in batch.plain_records().context("the batch is unexpectedly compressed")? {
                let record = record?;
                if record.offset < offset {
                    continue;
                }
                let expected = own.read.load(Ordering::SeqCst).to_string();
                let found = String::from_utf8_lossy(record.value.unwrap_or_default());
                ensure!(
                    found == expected,
                    "offset {} of partition {} is record {found}, not {expected}",
                    record.offset,
                    from.partition
                );
                own.read.fetch_add(1, Ordering::SeqCst);
                offset = record.offset + 1;
                idle = Instant::now();
            }
        }
    }
}

/// Fetches from `offset`. The error is the partition's error code, or -1 if there was no response.
async fn fetch(from: &mut Route, offset: i64) -> Result<Bytes, i16> {
    let partition = FetchPartition {
        partition: from.partition as i32,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic =
        FetchTopic { topic: from.topic.to_owned(), partitions: vec![partition], ..FetchTopic::default() };
    let request = FetchRequest {
        max_wait_ms: 100,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    let connection = from.leader().await.map_err(|_| -1i16)?;
    let response = connection.call_at(FETCH, &request).await.map_err(|_| -1i16)?;
    let partition =
        response.responses.first().and_then(|t| t.partitions.first()).ok_or(response.error_code)?;
    match partition.error_code {
        0 => Ok(partition.records.as_ref().and_then(Records::as_bytes).cloned().unwrap_or_default()),
        code => Err(code),
    }
}
