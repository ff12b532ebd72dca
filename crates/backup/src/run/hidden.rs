//! Finds the selected topics that the principal may not describe. A capture cannot tell them from topics that do not exist.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_admin::Admin;
use ottla_admin::capture::TopicFilter;
use ottla_import::Point;
use tokio::time::{Instant, timeout};

/// How often the brokers' log directories are searched, and a denial is checked again.
const INTERVAL: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const WHY: &str = "the principal may not describe it, and needs READ and DESCRIBE_CONFIGS on it";

pub(crate) struct Hidden {
    filter: TopicFilter,
    /// The topics of the previous point, and the hidden ones.
    known: BTreeSet<String>,
    denied: BTreeSet<String>,
    /// The registry's topic and the reason, if it is hidden.
    schemas: Option<(String, String)>,
    searched_at: Option<Instant>,
}

impl Hidden {
    pub(crate) fn new(
        filter: TopicFilter,
        known: BTreeSet<String>,
        schemas: Option<(String, String)>,
    ) -> Hidden {
        Hidden { filter, known, denied: BTreeSet::new(), schemas, searched_at: None }
    }

    /// Adds the hidden topics to those that the point leaves out, so that they do not count as deleted.
    pub(crate) async fn add_to(mut self, admin: Admin, mut point: Point) -> (Hidden, Point) {
        let is_absent = |name: &String| {
            self.filter.matches(name)
                && !point.topics.contains_key(name)
                && !point.left_out.contains_key(name)
        };
        let mut suspects: BTreeSet<String> =
            self.known.iter().filter(|name| is_absent(name)).cloned().collect();
        let is_due = self.searched_at.is_none_or(|at| at.elapsed() >= INTERVAL);
        if is_due {
            self.searched_at = Some(Instant::now());
            let found = timeout(REQUEST_TIMEOUT, admin.hidden_topics()).await;
            suspects.extend(found.into_iter().flatten().flatten().filter(is_absent));
        }
        if is_due || !suspects.is_subset(&self.denied) {
            // Without a response, none of them is known to be deleted.
            if let Ok(Ok(denied)) = timeout(REQUEST_TIMEOUT, admin.denied_topics(&suspects)).await {
                suspects = denied;
            }
        }
        self.denied = suspects;
        self.schemas.take_if(|(topic, _)| point.topics.contains_key(topic));
        let denied = self.denied.iter().map(|name| (name.clone(), WHY.to_owned()));
        for (name, why) in self.schemas.clone().into_iter().chain(denied) {
            point.left_out.entry(name).or_insert(why);
        }
        self.known = point.topics.keys().chain(point.left_out.keys()).cloned().collect();
        (self, point)
    }
}
