//! The traffic of clients, as each broker reports it and as `ottla top` and the console add it up.

// The comments become descriptions in the OpenAPI document, so only fields that need an explanation have one.
#![allow(missing_docs)]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::report::Report;

/// Stands for the users, client IDs or topics that a broker has no row for.
pub const OTHER: &str = "(other)";
/// In a ranking, a request or an error counts as this many bytes.
pub const REQUEST_BYTES: u64 = 1_000;
const MAX_NAMED_TOPICS: usize = 3;

/// Averages of the last 10 to 20 seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Rates {
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
    pub requests_per_second: f64,
    pub errors_per_second: f64,
}

impl Rates {
    fn add(&mut self, other: Rates) {
        self.bytes_in_per_second += other.bytes_in_per_second;
        self.bytes_out_per_second += other.bytes_out_per_second;
        self.requests_per_second += other.requests_per_second;
        self.errors_per_second += other.errors_per_second;
    }

    fn load(self) -> f64 {
        self.bytes_in_per_second
            + self.bytes_out_per_second
            + REQUEST_BYTES as f64 * (self.requests_per_second + self.errors_per_second)
    }
}

/// The rates of a client on one broker: of all its requests, or of its records in one topic.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientRates {
    pub user: String,
    pub client_id: String,
    pub topic: Option<String>,
    pub rates: Rates,
}

/// The active clients of a broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct UsageReport {
    pub rows: Vec<ClientRates>,
}

impl Report for UsageReport {
    const KEY: &'static str = "ottla.report.usage";
}

/// What each row of a ranking stands for: a user, a user's client ID, or a client ID in one topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Grouping {
    User,
    #[default]
    Client,
    Topic,
}

/// A row of a ranking.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schemars", derive(schemars::JsonSchema))]
pub struct Load {
    pub user: String,
    /// Null in a ranking of users.
    pub client_id: Option<String>,
    /// The three busiest.
    pub topics: Vec<String>,
    #[serde(flatten)]
    pub rates: Rates,
}

/// Adds up the reports of brokers, and returns the busiest rows first.
pub fn rank<'a>(reports: impl IntoIterator<Item = &'a UsageReport>, by: Grouping) -> Vec<Load> {
    let mut sums = BTreeMap::<_, (Rates, BTreeMap<&String, Rates>)>::new();
    for row in reports
        .into_iter()
        .flat_map(|report| &report.rows)
        .filter(|row| by != Grouping::Topic || row.topic.is_some())
    {
        let key = (
            &row.user,
            (by != Grouping::User).then_some(&row.client_id),
            row.topic.as_ref().filter(|_| by == Grouping::Topic),
        );
        let (rates, topics) = sums.entry(key).or_default();
        if let Some(topic) = &row.topic {
            topics.entry(topic).or_default().add(row.rates);
        }
        if row.topic.is_some() == (by == Grouping::Topic) {
            rates.add(row.rates);
        }
    }
    let mut ranking = Vec::new();
    for ((user, client_id, _), (rates, topics)) in sums {
        let mut topics: Vec<_> = topics.into_iter().collect();
        topics.sort_unstable_by(|(a, of_a), (b, of_b)| of_b.load().total_cmp(&of_a.load()).then(a.cmp(b)));
        let topics = topics.into_iter().take(MAX_NAMED_TOPICS).map(|(name, _)| name.clone()).collect();
        ranking.push(Load { user: user.clone(), client_id: client_id.cloned(), topics, rates });
    }
    ranking.sort_unstable_by(|a, b| {
        let by_name = || (&a.user, &a.client_id, &a.topics).cmp(&(&b.user, &b.client_id, &b.topics));
        b.rates.load().total_cmp(&a.rates.load()).then_with(by_name)
    });
    ranking
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_are_added_up_and_a_topic_is_not_counted_twice() {
        let row = |client_id: &str, topic: Option<&str>, bytes_in_per_second| ClientRates {
            user: "ann".into(),
            client_id: client_id.into(),
            topic: topic.map(Into::into),
            rates: Rates { bytes_in_per_second, ..Rates::default() },
        };
        let rows = vec![
            row("a", None, 1.0),
            row("b", None, 10.0),
            row("b", Some("s"), 2.0),
            row("b", Some("t"), 7.0),
        ];
        let report = UsageReport { rows };
        let ranked = |by| {
            let ranking = rank([&report, &report], by).into_iter();
            ranking.map(|it| (it.rates.bytes_in_per_second, it.topics.concat())).collect::<Vec<_>>()
        };
        assert_eq!(ranked(Grouping::User), [(22.0, "ts".into())]);
        assert_eq!(ranked(Grouping::Client), [(20.0, "ts".into()), (2.0, String::new())]);
        assert_eq!(ranked(Grouping::Topic), [(14.0, "t".into()), (4.0, "s".into())]);
    }
}
