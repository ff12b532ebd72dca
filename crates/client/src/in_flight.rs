//! Queries the in-flight (acquired) records of a share group.
//!
//! Only partition leaders know them, and the Kafka protocol has no request for them. An Ottla leader returns
//! them from DescribeConfigs on the group when [`IN_FLIGHT`] is requested by name, as one value per member
//! and partition.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::Sum;
use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use tokio::time::timeout;

use crate::{Cluster, ClusterError, TaskSet, TopicPartition};

/// The config key to request. The first value returned is empty and shows that the broker supports the query.
pub const IN_FLIGHT: &str = "ottla.share.in.flight";

const GROUP: i8 = 32;
/// The timeout for each leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// A summary of records that were delivered but not yet accepted or rejected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Records {
    /// The number of records.
    pub count: i64,
    /// The age of the oldest acquisition lock, counted from its last renewal.
    pub oldest_ms: i64,
    /// The highest delivery count.
    pub most_deliveries: i16,
}

impl Sum for Records {
    fn sum<I: Iterator<Item = Records>>(all: I) -> Records {
        all.fold(Records::default(), |one, other| Records {
            count: one.count.saturating_add(other.count),
            oldest_ms: one.oldest_ms.max(other.oldest_ms),
            most_deliveries: one.most_deliveries.max(other.most_deliveries),
        })
    }
}

/// The records of one partition that one member has acquired, or that are waiting for redelivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlightEntry {
    /// The partition.
    pub at: TopicPartition,
    /// The member id, or `None` for records that are waiting for redelivery.
    pub member: Option<String>,
    /// The records.
    pub records: Records,
}

/// The wire format. The member id comes last because it may contain spaces.
impl fmt::Display for InFlightEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (TopicPartition { topic, partition, .. }, records) = (&self.at, &self.records);
        let Records { count, oldest_ms, most_deliveries } = records;
        write!(f, "{topic} {partition} {count} {oldest_ms} {most_deliveries}")?;
        self.member.as_ref().map_or(Ok(()), |member| write!(f, " {member}"))
    }
}

impl InFlightEntry {
    fn read(text: &str) -> Option<InFlightEntry> {
        let mut words = text.splitn(6, ' ');
        let at = TopicPartition::new(words.next()?, words.next()?.parse().ok()?);
        let records = Records {
            count: words.next()?.parse().ok()?,
            oldest_ms: words.next()?.parse().ok()?,
            most_deliveries: words.next()?.parse().ok()?,
        };
        Some(InFlightEntry { at, member: words.next().map(str::to_owned), records })
    }
}

/// The in-flight records of one share group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct InFlight {
    /// The entries that the leaders reported.
    pub held: Vec<InFlightEntry>,
    /// The partitions whose leaders responded.
    pub known: BTreeSet<TopicPartition>,
    /// One error message for each leader whose query failed.
    pub silent: Vec<String>,
}

impl InFlight {
    /// Queries the leaders of these partitions.
    ///
    /// # Errors
    /// [`ClusterError`] if the metadata request fails.
    pub async fn fetch(
        cluster: &Cluster,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<InFlight, ClusterError> {
        let mut led: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        if !partitions.is_empty() {
            for (at, leader) in cluster.leaders_now(partitions).await?.0 {
                led.entry(leader).or_default().push(at);
            }
        }
        let resource = DescribeConfigsResource {
            resource_type: GROUP,
            resource_name: group.to_owned(),
            configuration_keys: Some(vec![IN_FLIGHT.to_owned()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let requests: TaskSet<_> = led
            .keys()
            .map(|leader| {
                let (cluster, request, leader) = (cluster.clone(), request.clone(), *leader);
                async move {
                    let response = match timeout(REQUEST_TIMEOUT, cluster.node(leader, &request)).await {
                        Ok(response) => response.map_err(|error| error.to_string()).and_then(parse_response),
                        Err(_) => Err(format!("no response within {} s", REQUEST_TIMEOUT.as_secs())),
                    };
                    (leader, response)
                }
            })
            .collect();
        let mut responses = requests.join_all().await;
        responses.stable_sort_by_key(|(leader, _)| *leader);
        let mut all = InFlight::default();
        for (leader, response) in responses {
            match response {
                Ok(held) => {
                    all.held.extend(held);
                    all.known.extend(led.remove(&leader).unwrap_or_default());
                }
                Err(why) => all
                    .silent
                    .push(format!("failed to query the in-flight records on broker {leader}: {why}")),
            }
        }
        Ok(all)
    }

    /// Sums the acquired records that match the filter.
    fn of(&self, is_wanted: impl Fn(&InFlightEntry) -> bool) -> Records {
        let held = self.held.iter().filter(|held| held.member.is_some() && is_wanted(held));
        held.map(|held| held.records).sum()
    }

    /// Returns false if leaders were queried and all of them failed.
    fn has_responses(&self) -> bool {
        self.silent.is_empty() || !self.known.is_empty()
    }

    /// Sums the records acquired by all members. Returns `None` if every leader failed.
    #[must_use]
    pub fn all(&self) -> Option<Records> {
        self.has_responses().then(|| self.of(|_| true))
    }

    /// Sums the records acquired by one member. Returns `None` if every leader failed.
    #[must_use]
    pub fn of_member(&self, member: &str) -> Option<Records> {
        self.has_responses().then(|| self.of(|held| held.member.as_deref() == Some(member)))
    }

    /// Sums the acquired records of a partition. Returns `None` if its leader did not respond.
    #[must_use]
    pub fn of_partition(&self, at: &TopicPartition) -> Option<Records> {
        self.known.contains(at).then(|| self.of(|held| held.at == *at))
    }

    /// Sums the records of a partition acquired by one member. Returns `None` if its leader did not respond.
    #[must_use]
    pub fn of_both(&self, at: &TopicPartition, member: &str) -> Option<Records> {
        let is_wanted = |held: &InFlightEntry| held.at == *at && held.member.as_deref() == Some(member);
        self.known.contains(at).then(|| self.of(is_wanted))
    }

    /// Sums the records that were released or whose lock expired, and that are waiting for redelivery.
    #[must_use]
    pub fn waiting(&self) -> Records {
        self.held.iter().filter(|held| held.member.is_none()).map(|held| held.records).sum()
    }
}

/// Parses a leader's response.
fn parse_response(response: DescribeConfigsResponse) -> Result<Vec<InFlightEntry>, String> {
    let result = response.results.into_iter().next().ok_or("the response is empty")?;
    if let Some(code) = ErrorCode::from_i16(result.error_code).filter(|code| *code != ErrorCode::None) {
        return Err(result.error_message.filter(|why| !why.is_empty()).unwrap_or_else(|| code.to_string()));
    }
    let mut values = result
        .configs
        .into_iter()
        .filter(|config| config.name == IN_FLIGHT)
        .filter_map(|config| config.value);
    if values.next().is_none() {
        return Err("the broker runs Apache Kafka or an older version of Ottla".to_owned());
    }
    let held: Option<Vec<InFlightEntry>> = values.map(|value| InFlightEntry::read(&value)).collect();
    held.ok_or_else(|| "the response is malformed".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::messages::describe_configs_response::{
        DescribeConfigsResourceResult, DescribeConfigsResult,
    };

    fn held(
        partition: i32,
        member: Option<&str>,
        count: i64,
        oldest_ms: i64,
        most_deliveries: i16,
    ) -> InFlightEntry {
        let records = Records { count, oldest_ms, most_deliveries };
        InFlightEntry { at: TopicPartition::new("t", partition), member: member.map(str::to_owned), records }
    }

    fn response(error_code: i16, values: &[&str]) -> DescribeConfigsResponse {
        let configs = values.iter().map(|value| DescribeConfigsResourceResult {
            name: IN_FLIGHT.to_owned(),
            value: Some((*value).to_owned()),
            ..Default::default()
        });
        let result = DescribeConfigsResult { error_code, configs: configs.collect(), ..Default::default() };
        DescribeConfigsResponse { results: vec![result], ..Default::default() }
    }

    #[test]
    fn values_round_trip_with_any_member_id() {
        let all = [
            held(0, Some("a b\n\u{1b}[2J "), 5, 1_200, 2),
            held(1, None, 3, 0, 4),
            held(2, Some(""), 1, 0, 1),
        ];
        let lines: Vec<String> = all.iter().map(ToString::to_string).collect();
        let lines: Vec<&str> = [""].into_iter().chain(lines.iter().map(String::as_str)).collect();
        assert_eq!(parse_response(response(0, &lines)), Ok(all.to_vec()));
    }

    #[test]
    fn unsupported_query_differs_from_empty_result() {
        assert_eq!(parse_response(response(0, &[""])), Ok(Vec::new()));
        assert!(parse_response(response(0, &[])).is_err_and(|why| why.contains("Apache Kafka")));
        assert!(parse_response(response(30, &[])).is_err());
        assert!(parse_response(DescribeConfigsResponse::default()).is_err());
        for strange in ["t", "t 0 1 2", "t x 1 2 3 m", "t 0 1 2 99999 m"] {
            assert!(parse_response(response(0, &["", strange])).is_err(), "{strange}");
        }
    }

    #[test]
    fn sums_cover_only_acquired_records() {
        let at = |partition| TopicPartition::new("t", partition);
        let all = InFlight {
            held: vec![held(0, Some("a"), 5, 100, 1), held(0, Some("b"), 2, 300, 3), held(0, None, 9, 0, 4)],
            known: BTreeSet::from([at(0), at(1)]),
            silent: Vec::new(),
        };
        assert_eq!(all.all(), Some(Records { count: 7, oldest_ms: 300, most_deliveries: 3 }));
        assert_eq!(all.of_partition(&at(0)), all.all());
        assert_eq!((all.of_partition(&at(1)), all.of_partition(&at(2))), (Some(Records::default()), None));
        assert_eq!(all.of_both(&at(0), "a").map(|records| records.count), Some(5));
        assert_eq!((all.of_member("b").map(|records| records.count), all.waiting().count), (Some(2), 9));
    }

    #[test]
    fn failed_query_gives_none_instead_of_zero() {
        let silent = vec!["broker 1 does not tell".to_owned()];
        let nobody = InFlight { silent: silent.clone(), ..InFlight::default() };
        assert_eq!((nobody.all(), nobody.of_member("a")), (None, None));
        let some = InFlight { known: BTreeSet::from([TopicPartition::new("t", 0)]), ..nobody };
        assert_eq!(some.all(), Some(Records::default()));
        assert_eq!(InFlight::default().all(), Some(Records::default()), "there was nobody to ask");
    }
}
