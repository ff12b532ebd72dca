//! Topics and groups that are not there: the name that was meant, if one is near.

use ottla_client::Cluster;

use crate::args::nearest::nearest;
use crate::consumer_groups::server;

/// The names of all topics; none if the cluster does not tell.
pub(crate) async fn topics(cluster: &Cluster) -> Vec<String> {
    let metadata = cluster.metadata(None).await.unwrap_or_default();
    metadata.topics.into_iter().filter_map(|topic| topic.name).collect()
}

/// The names of all groups; none if the cluster does not tell.
pub(crate) async fn groups(cluster: &Cluster) -> Vec<String> {
    let groups = server::list(cluster, &[], &[], None).await.unwrap_or_default();
    groups.into_iter().map(|group| group.group_id).collect()
}

/// What is said of a topic that is not there.
pub(crate) async fn no_topic(cluster: &Cluster, name: &str) -> String {
    let hint = hint(name, &topics(cluster).await);
    let next = if hint.is_empty() { "\n    next: ottla topic list" } else { &hint };
    format!("{name}: there is no such topic{next}")
}

/// What is said of a group that is not there.
pub(crate) async fn no_group(cluster: &Cluster, name: &str) -> String {
    let hint = hint(name, &groups(cluster).await);
    let next = if hint.is_empty() { "\n    next: ottla group list" } else { &hint };
    format!("{name}: there is no such group{next}")
}

/// A line of its own with the known name that lies near, if there is one.
pub(crate) fn hint(name: &str, known: &[String]) -> String {
    let others = known.iter().map(String::as_str).filter(|known| *known != name && is_safe_to_copy(known));
    nearest(name, others).map_or_else(String::new, |near| format!("\n    did you mean: {near}?"))
}

/// Whether a suggested name can be pasted into a shell as it is. Any client chooses its group's name.
fn is_safe_to_copy(name: &str) -> bool {
    name.chars().all(|c| c.is_alphanumeric() || " ._-:/@+,=".contains(c))
}
