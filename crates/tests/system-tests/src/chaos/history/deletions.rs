//! Checks the log start offsets: they move only as far as DeleteRecords or retention allow, and never back behind an
//! acknowledged DeleteRecords.

use std::collections::HashMap;
use std::time::Duration;

use super::{Event, Findings, History, utc};

/// The topic with `retention.ms`. All others keep their records for longer than a round.
const EXPIRING: &str = "expiring";
const RETENTION: Duration = Duration::from_secs(8);
/// The allowance for differences between the workloads' clock and the brokers'.
const CLOCK_SLACK: Duration = Duration::from_millis(500);

impl History {
    /// The highest log start offset that the decisions up to `time` allow.
    pub fn deletable_below(&self, topic: &str, partition: i32, time: Duration) -> i64 {
        if topic == EXPIRING {
            let writes = self.with(Event::Acked).filter(|r| r.topic == topic && r.partition == partition);
            let retained = writes.filter(|write| write.begin + RETENTION > time + CLOCK_SLACK);
            return retained.map(|write| write.offset).min().unwrap_or(i64::MAX);
        }
        let requests = self.starts.iter().filter(|start| start.event != Event::Read && start.time <= time);
        let requests = requests.filter(|start| start.name == topic && start.partition == partition);
        requests.map(|request| request.offset).max().unwrap_or(0)
    }

    /// For each partition, the offset below which the final read rightly lacks records.
    pub(super) fn deleted_below(&self) -> HashMap<(&str, i32), i64> {
        let reads = self.starts.iter().filter(|start| start.event == Event::Read);
        let last: HashMap<_, _> = reads.map(|read| ((&*read.name, read.partition), read)).collect();
        last.into_iter()
            .map(|(key, read)| (key, read.offset.min(self.deletable_below(key.0, key.1, read.time))))
            .collect()
    }

    pub(super) fn check_deletions(&self, found: &mut Findings) {
        let mut acked: HashMap<(&str, i32), i64> = HashMap::new();
        for start in &self.starts {
            let deleted = acked.entry((&start.name, start.partition)).or_default();
            if start.event == Event::Acked {
                *deleted = start.offset.max(*deleted);
            }
            if start.event != Event::Read {
                continue;
            }
            let (topic, partition, time) = (&start.name, start.partition, utc(start.time));
            let seen = format!("{topic}-{partition} starts at {} at {time}", start.offset);
            let allowed = self.deletable_below(topic, partition, start.time);
            if start.offset < *deleted {
                found.fail(format!("deletion-undone: {seen}, after DeleteRecords up to {deleted}"));
            } else if start.offset > allowed {
                found.fail(format!("deleted-too-much: {seen}, but must keep the offsets from {allowed}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::names;

    #[test]
    fn delete_records_removes_only_what_it_names() {
        let after = |rest: &str| names(&format!("acked trimmed 0 0 a 1 1; acked trimmed 0 1 b 2 1; {rest}"));
        let both = "read trimmed 0 0 a 1 0; read trimmed 0 1 b 2 0";
        for outcome in ["acked", "unknown"] {
            let deleted = format!("start {outcome} trimmed 0 1");
            assert_eq!(after(&format!("{deleted}; read trimmed 0 1 b 2 0; start read trimmed 0 1")), [""; 0]);
            assert_eq!(after(&format!("{deleted}; start read trimmed 0 2")), ["deleted-too-much", "lost"]);
        }
        assert_eq!(after(&format!("start unknown trimmed 0 1; {both}; start read trimmed 0 0")), [""; 0]);
        assert_eq!(
            after(&format!("start acked trimmed 0 1; {both}; start read trimmed 0 0")),
            ["deletion-undone"]
        );
        // The log start offset does not explain the missing record.
        assert_eq!(
            after("start unknown trimmed 0 1; read trimmed 0 1 b 2 0; start read trimmed 0 0"),
            ["lost"]
        );
        let early =
            "start read trimmed 0 1; start acked trimmed 0 1; read trimmed 0 1 b 2 0; start read trimmed 0 1";
        assert_eq!(after(early), ["deleted-too-much"]);
    }

    #[test]
    fn retention_removes_only_expired_records() {
        let after = |rest: &str| {
            names(&format!("acked expiring 0 0 a 1 1; wait 5; acked expiring 0 1 b 2 1; {rest}"))
        };
        assert_eq!(after("wait 2; read expiring 0 1 b 2 0; start read expiring 0 1"), [""; 0]);
        assert_eq!(after("wait 8; start read expiring 0 2"), [""; 0]);
        assert_eq!(after("wait 3; start read expiring 0 2"), ["deleted-too-much", "lost"]);
        assert_eq!(names("acked sink 0 0 a 1 1; wait 60; start read sink 0 1"), ["deleted-too-much", "lost"]);
    }
}
