//! The text output of `ottla tier status`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_admin::moves::bytes;

use super::{PartitionStatus, TierStatus};
use crate::native::status::{plain, table};

const UNKNOWN: &str = "?";
const HEAD: [&str; 8] = [
    "TOPIC",
    "PARTITION",
    "LEADER",
    "REMOTE-OFFSETS",
    "REMOTE-SIZE",
    "LOCAL-OFFSETS",
    "LOCAL-SIZE",
    "UPLOAD-LAG",
];

pub(super) fn status(status: &TierStatus) -> String {
    let mut out = String::new();
    let mut stores: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for broker in &status.brokers {
        if let Some(store) = &broker.store {
            stores.entry(store).or_default().push(broker.id.to_string());
        }
    }
    for (store, ids) in &stores {
        let plural = if ids.len() == 1 { "" } else { "s" };
        let _ = writeln!(out, "store {} (broker{plural} {})", plain(store), ids.join(", "));
    }
    if status.partitions.is_empty() {
        let first = if stores.is_empty() {
            "set ottla.tiered.url on every node (or run ottla dev --tiered), then "
        } else {
            ""
        };
        let _ = writeln!(
            out,
            "no topic uses tiered storage\n    next: {first}ottla topic set TOPIC remote.storage.enable=true"
        );
    } else {
        table(&mut out, &HEAD, status.partitions.iter().map(row).collect());
        if status.partitions.iter().any(|it| it.local_bytes.is_none() && it.error.is_none()) {
            let _ = writeln!(
                out,
                "{UNKNOWN}: not reported; the leader runs Apache Kafka, has tiered storage off, or has just changed"
            );
        }
        for broker in status.brokers.iter().filter(|broker| broker.metadata_loaded == Some(false)) {
            let _ = writeln!(out, "broker {} is still loading __remote_log_metadata", broker.id);
        }
    }
    for error in status.errors() {
        let _ = writeln!(out, "error: {}", plain(&error));
    }
    out
}

fn row(partition: &PartitionStatus) -> Vec<String> {
    let offsets = |start: Option<i64>, end: Option<i64>| match start.zip(end) {
        Some((start, end)) if start < end => format!("{start}-{}", end - 1),
        Some(_) => "none".to_owned(),
        None => UNKNOWN.to_owned(),
    };
    let size = |size: Option<u64>| size.map_or_else(|| UNKNOWN.to_owned(), bytes);
    let lag = match partition.lag_segments.zip(partition.lag_ms) {
        Some((0, _)) => "none".to_owned(),
        Some((count, ms)) => format!("{count} segment(s), {}, {} s", size(partition.lag_bytes), ms / 1000),
        None => UNKNOWN.to_owned(),
    };
    vec![
        partition.topic.clone(),
        partition.partition.to_string(),
        partition.leader.to_string(),
        offsets(partition.log_start_offset, partition.uploaded_end_offset),
        size(partition.remote_bytes),
        offsets(partition.local_start_offset, partition.log_end_offset),
        size(partition.local_bytes),
        lag,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_inclusive_and_unknown_is_not_zero() {
        let partition = PartitionStatus {
            log_start_offset: Some(5),
            uploaded_end_offset: Some(10),
            local_start_offset: Some(10),
            log_end_offset: Some(10),
            ..PartitionStatus::default()
        };
        assert_eq!(row(&partition)[3..], ["5-9", "?", "none", "?", "?"]);
    }
}
