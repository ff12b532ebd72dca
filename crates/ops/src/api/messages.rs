//! The record browser. Each request is limited in records, bytes and time, and uses no consumer group, so it
//! does not affect other consumers.

mod results;

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::{Cluster, Consumer, ConsumerError, Polled, Start, TopicPartition};
use ottla_records::Record;
use tokio::time::{Instant, timeout_at};

use results::{DisplayRecord, Messages, Results};

use super::topics::found;
use super::{ApiError, offset_ranges};
use crate::cluster_client::{ClusterClient, properties};
use crate::query::Target;

pub(super) fn routes() -> Vec<super::Route> {
    use super::{Call, Route};
    vec![Route::get(
        "/api/topics/{topic}/messages",
        "records of a topic, the newest first",
        |call: Call, at: TopicPath| async move {
            browse(&call.caller.client_handle, &at.topic, &call.target).await
        },
    )]
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct TopicPath {
    topic: String,
}

/// The time limit for reading. Records found by then are returned.
const READ_TIMEOUT: Duration = Duration::from_secs(4);
/// The limit on fetched bytes per request.
const READ_BYTES: usize = 16 << 20;
/// The limit on a batch's decompressed size.
const OPENED_BYTES: usize = 8 << 20;
/// The maximum number of records returned.
const MAX_RECORDS: i64 = 500;
/// The maximum number of partitions read per request.
const PARTITIONS: usize = 256;

/// A position in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The end of the log. Browsing from here shows the newest records.
    Latest,
    Earliest,
    Offset(i64),
    /// A Unix timestamp in milliseconds.
    Time(i64),
}

impl Origin {
    pub(super) fn read(key: &str, text: Option<&str>) -> Result<Origin, ApiError> {
        let wrong = || {
            let expected = "latest, earliest, an offset, or @ and milliseconds since 1970";
            ApiError::bad_request(format!("invalid {key}={}: use {expected}", text.unwrap_or_default()))
        };
        match text {
            None | Some("latest") => Ok(Origin::Latest),
            Some("earliest") => Ok(Origin::Earliest),
            Some(text) => match text.strip_prefix('@') {
                Some(time) => time.parse().map(Origin::Time).map_err(|_| wrong()),
                None => text.parse().ok().filter(|at| *at >= 0).map(Origin::Offset).ok_or_else(wrong),
            },
        }
    }
}

/// The parameters of a browse request.
struct BrowseOptions {
    from: Origin,
    limit: usize,
    contains: Vec<u8>,
}

impl BrowseOptions {
    /// Returns the start offset, given the partition's earliest and latest offsets. `found` is the result of
    /// the timestamp lookup, if any.
    fn start(&self, (first, next): (i64, i64), found: Option<i64>) -> i64 {
        let from = match self.from {
            // With a filter, scan further back than the number of records to return.
            Origin::Latest if !self.contains.is_empty() => next - 20 * MAX_RECORDS,
            Origin::Latest => next - self.limit as i64,
            Origin::Earliest => first,
            Origin::Offset(offset) => offset,
            Origin::Time(_) => found.filter(|offset| *offset >= 0).unwrap_or(next),
        };
        from.clamp(first, next)
    }
}

/// Reads records of a topic.
pub(super) async fn browse(
    client_handle: &ClusterClient,
    name: &str,
    target: &Target,
) -> Result<Messages, ApiError> {
    let wanted = BrowseOptions {
        from: Origin::read("from", target.text("from"))?,
        limit: target.number("limit", 50, 1, MAX_RECORDS).map_err(ApiError::bad_request)? as usize,
        contains: target.text("contains").unwrap_or_default().as_bytes().to_vec(),
    };
    let only = match target.text("partition") {
        None => None,
        Some(text) => Some(
            text.parse::<i32>()
                .map_err(|_| ApiError::bad_request(format!("partition={text} is not a number")))?,
        ),
    };
    // Limit concurrent readers, to bound memory use.
    let _permit = client_handle.readers.acquire().await;
    let cluster = client_handle.brokers().await?;
    let topic = found(&cluster, name).await?;
    let mut partitions: Vec<TopicPartition> = topic
        .partitions
        .iter()
        .filter(|partition| only.is_none_or(|only| only == partition.partition_index))
        .filter(|partition| partition.leader_id >= 0)
        .map(|partition| TopicPartition::new(name, partition.partition_index))
        .collect();
    if let Some(only) = only
        && !topic.partitions.iter().any(|partition| partition.partition_index == only)
    {
        return Err(ApiError::not_found(format!("{name} has no partition {only}")));
    }
    partitions.sort();
    let left_out = partitions.len().saturating_sub(PARTITIONS);
    partitions.truncate(PARTITIONS);
    let offset_ranges = offset_ranges(&cluster, &partitions).await?;
    let mut results = read(&cluster, &wanted, &offset_ranges).await?;
    let silent = partitions.iter().filter(|at| !offset_ranges.contains_key(at));
    let silent: Vec<String> = silent.map(|at| at.partition.to_string()).collect();
    let led = topic.partitions.iter().filter(|at| only.is_none_or(|only| only == at.partition_index));
    let leaderless = led.filter(|at| at.leader_id < 0).count();
    if !silent.is_empty() {
        results.troubles.push(format!("the leaders of partitions {} did not respond", silent.join(", ")));
    }
    if leaderless > 0 {
        results.troubles.push(format!("{leaderless} partitions have no leader"));
    }
    results.is_whole &= results.troubles.is_empty();
    Ok(results.into_response(!wanted.contains.is_empty(), left_out))
}

/// Returns whether a record's key, value or any header contains these bytes.
fn contains(record: &Record<'_>, wanted: &[u8]) -> bool {
    let has = |bytes: &[u8]| bytes.windows(wanted.len()).any(|window| window == wanted);
    wanted.is_empty()
        || record.key.is_some_and(has)
        || record.value.is_some_and(has)
        || record.headers.iter().any(|header| has(header.key) || header.value.is_some_and(has))
}

/// Reads from the start offsets to the end offsets observed at the start of the request, or until a limit is
/// reached.
async fn read(
    cluster: &Cluster,
    wanted: &BrowseOptions,
    offset_ranges: &BTreeMap<TopicPartition, (i64, i64)>,
) -> Result<Results, ApiError> {
    let mut results = Results::new(wanted.limit, wanted.from == Origin::Latest);
    let starts = starts(cluster, wanted, offset_ranges).await?;
    let ends: BTreeMap<TopicPartition, i64> = starts
        .iter()
        .filter(|(at, start)| *start < offset_ranges[at].1)
        .map(|(at, _)| (at.clone(), offset_ranges[at].1))
        .collect();
    let assigned: Vec<_> = starts
        .into_iter()
        .filter(|(at, _)| ends.contains_key(at))
        .map(|(at, start)| (at, Start::Offset(start)))
        .collect();
    if assigned.is_empty() {
        results.is_whole = true;
        return Ok(results);
    }
    let mut consumer = Consumer::new(cluster.clone(), &properties())?;
    consumer.assign(assigned).await?;
    let (deadline, mut bytes) = (Instant::now() + READ_TIMEOUT, 0);
    loop {
        if ends.iter().all(|(at, end)| consumer.position(at).is_some_and(|position| position >= *end)) {
            results.is_whole = true;
            break;
        }
        if bytes >= READ_BYTES {
            break;
        }
        let polled = match timeout_at(deadline, consumer.poll(Duration::from_millis(500))).await {
            Ok(polled) => polled?,
            Err(_) => break,
        };
        let Polled::Records(mut fetched) = polled else { continue };
        bytes += fetched.bytes();
        let ended = fetched.for_each_within(OPENED_BYTES, |record| {
            let at = TopicPartition { topic: record.topic.clone(), partition: record.partition };
            if ends.get(&at).is_none_or(|end| record.record.offset >= *end) {
                return Ok(());
            }
            results.scanned += 1;
            let goes_on =
                !contains(&record.record, &wanted.contains) || results.take(DisplayRecord::of(record));
            if goes_on { Ok(()) } else { Err(()) }
        });
        match ended {
            Ok(Ok(())) => {}
            Ok(Err(())) => break,
            Err(error) => {
                results.troubles.push(error.to_string());
                break;
            }
        }
    }
    Ok(results)
}

/// Returns the start offset of each partition.
async fn starts(
    cluster: &Cluster,
    wanted: &BrowseOptions,
    offset_ranges: &BTreeMap<TopicPartition, (i64, i64)>,
) -> Result<Vec<(TopicPartition, i64)>, ApiError> {
    let mut times = BTreeMap::new();
    if let Origin::Time(time) = wanted.from {
        let specs: Vec<_> =
            offset_ranges.keys().map(|at| (at.clone(), ottla_client::OffsetSpec::Timestamp(time))).collect();
        times = cluster.list_offsets(&specs, ottla_client::Isolation::ReadUncommitted).await?;
    }
    let found = |at| times.get(at).and_then(|found| found.as_ref().ok()).map(|found| found.offset);
    Ok(offset_ranges.iter().map(|(at, extent)| (at.clone(), wanted.start(*extent, found(at)))).collect())
}

impl From<ConsumerError> for ApiError {
    fn from(error: ConsumerError) -> ApiError {
        ApiError::new(StatusCode::BAD_GATEWAY, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{Batch, BatchBuilder, Header, NewRecord};

    #[test]
    fn start_offset_is_clamped_to_the_log() {
        let start = |from, contains: &str, found| {
            BrowseOptions { from, limit: 50, contains: contains.into() }.start((1_000, 20_000), found)
        };
        assert_eq!((start(Origin::Latest, "", None), start(Origin::Latest, "x", None)), (19_950, 10_000));
        assert_eq!(
            (start(Origin::Earliest, "", None), start(Origin::Offset(1_234), "", None)),
            (1_000, 1_234)
        );
        assert_eq!(
            (start(Origin::Offset(3), "", None), start(Origin::Offset(70_000), "", None)),
            (1_000, 20_000)
        );
        let at = |found| start(Origin::Time(1), "", found);
        assert_eq!(
            (at(Some(5_000)), at(Some(-1)), at(None)),
            (5_000, 20_000, 20_000),
            "nothing is that late"
        );
    }

    #[test]
    fn filter_matches_keys_values_and_headers() {
        let headers = [Header { key: b"trace", value: Some(b"abc") }, Header { key: b"empty", value: None }];
        let mut batch = BatchBuilder::new(0);
        batch.append(&NewRecord {
            headers: &headers,
            ..NewRecord::new(1, Some(b"the key"), Some(b"a value"))
        });
        batch.append(&NewRecord::new(1, None, None));
        let bytes = batch.build();
        let batch = Batch::parse(&bytes).expect("a batch");
        let records: Vec<_> = batch.plain_records().expect("records").map(|r| r.expect("a record")).collect();
        for found in ["key", "value", "trace", "bc", "empty", ""] {
            assert!(contains(&records[0], found.as_bytes()), "{found}");
        }
        assert!(!contains(&records[0], b"keys") && !contains(&records[1], b"a"));
        assert!(contains(&records[1], b""));
    }

    #[test]
    fn start_position_is_a_keyword_an_offset_or_a_timestamp() {
        assert_eq!(Origin::read("from", None), Ok(Origin::Latest));
        assert_eq!(Origin::read("from", Some("earliest")), Ok(Origin::Earliest));
        assert_eq!(Origin::read("from", Some("17")), Ok(Origin::Offset(17)));
        assert_eq!(Origin::read("from", Some("@1700000000000")), Ok(Origin::Time(1_700_000_000_000)));
        for wrong in ["-1", "@", "x", "1.5"] {
            assert_eq!(Origin::read("from", Some(wrong)).expect_err(wrong).status, 400, "{wrong}");
            assert!(
                Origin::read("from", Some(wrong))
                    .expect_err(wrong)
                    .why
                    .starts_with(&format!("invalid from={wrong}: "))
            );
        }
    }
}
