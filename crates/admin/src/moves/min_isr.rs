//! Warns about topics whose replication factor is below their `min.insync.replicas`.
//!
//! The leader caps that setting at the number of replicas. A move adds a replica and so raises the cap, and writes with
//! `acks=all` fail until the new replica is in sync.

use std::collections::BTreeMap;

use ottla_client::Cluster;
use ottla_metadata::balance::PartitionAssignment;

use super::{Observer, configs};

const KEY: &str = "min.insync.replicas";
/// The most topics that a warning names.
const EXAMPLES: usize = 5;

/// Gives one warning for all such topics among `partitions`.
pub(super) async fn warn(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = &PartitionAssignment>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    let mut factors: BTreeMap<&str, usize> = BTreeMap::new();
    for partition in partitions {
        let factor = factors.entry(&partition.topic).or_insert(usize::MAX);
        *factor = partition.replicas.len().min(*factor);
    }
    let configs =
        configs::of_topics(cluster, factors.keys().map(|topic| (*topic).to_owned()), &[KEY]).await?;
    let mut affected = factors.into_iter().filter_map(|(topic, factor)| {
        let min_isr: usize = configs.get(topic)?.get(KEY)?.as_deref()?.trim().parse().ok()?;
        (factor < min_isr).then(|| format!("{topic} ({factor} < {min_isr})"))
    });
    let named = affected.by_ref().take(EXAMPLES).collect::<Vec<_>>().join(", ");
    if !named.is_empty() {
        let more = match affected.count() {
            0 => String::new(),
            count => format!(" and {count} more topics"),
        };
        observer.warning(&format!(
            "the replication factor is below {KEY} in {named}{more}: while a partition of these moves, writes with \
             acks=all fail with NOT_ENOUGH_REPLICAS\n    next: lower it first with ottla topic set TOPIC {KEY}=N"
        ));
    }
    Ok(())
}
