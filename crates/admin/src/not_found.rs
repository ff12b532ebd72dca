//! Error messages for unknown topics and groups, with "did you mean" suggestions.

use ottla_client::Cluster;
use ottla_config::nearest_name;

use crate::Admin;

/// Returns all topic names, or an empty list if the request fails.
pub async fn topics(cluster: &Cluster) -> Vec<String> {
    let metadata = cluster.metadata(None).await.unwrap_or_default();
    metadata.topics.into_iter().filter_map(|topic| topic.name).collect()
}

/// Returns all group ids that can be listed.
pub async fn groups(cluster: &Cluster) -> Vec<String> {
    let listings = Admin::new(cluster).list_groups(&[], &[]).await;
    listings.into_iter().flat_map(|listing| listing.groups).map(|group| group.group_id).collect()
}

/// Returns the error message for a topic that does not exist.
pub async fn no_topic(cluster: &Cluster, name: &str) -> String {
    let hint = hint(name, &topics(cluster).await);
    let next = if hint.is_empty() { "\n    next: ottla topic list" } else { &hint };
    format!("{name}: there is no such topic{next}")
}

/// Returns the error message for a group that does not exist.
pub async fn no_group(cluster: &Cluster, name: &str) -> String {
    let hint = hint(name, &groups(cluster).await);
    let next = if hint.is_empty() { "\n    next: ottla group list" } else { &hint };
    format!("{name}: there is no such group{next}")
}

/// Returns a "did you mean" line with the closest known name, or an empty string if none is close.
pub fn hint(name: &str, known: &[String]) -> String {
    let others = known.iter().map(String::as_str).filter(|known| *known != name && is_safe_to_copy(known));
    nearest_name(name, others).map_or_else(String::new, |near| format!("\n    did you mean: {near}?"))
}

/// Whether a suggested name can be pasted into a shell as it is. Any client chooses its group's name.
fn is_safe_to_copy(name: &str) -> bool {
    name.chars().all(|c| c.is_alphanumeric() || " ._-:/@+,=".contains(c))
}
