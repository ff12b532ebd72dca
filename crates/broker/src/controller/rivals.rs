//! Tells the operator about leaders whose metadata log has another history than this node's.

use std::path::Path;

use ottla_quorum::Status;
use ottla_raft::Rival;

use super::ControllerHost;
use crate::alarms::Alarm;

impl ControllerHost {
    /// Raises an alarm for each rival, and ends those of former ones.
    pub(crate) fn update_quorum_alarms(&self, status: &Status) {
        let alarms = &self.replicas.brokers().alarms;
        for subject in alarms.subjects(Alarm::OtherQuorum) {
            if status.rivals.iter().all(|rival| rival.id.to_string() != subject) {
                alarms.clear(Alarm::OtherQuorum, subject);
            }
        }
        for rival in &status.rivals {
            alarms.raise(Alarm::OtherQuorum, rival.id, message(rival, self.quorum.directory()));
        }
    }
}

/// The message has no offset, because that can change from one comparison to the next.
fn message(Rival { id, at, .. }: &Rival, directory: &Path) -> String {
    format!(
        "node {id} at {at} leads another quorum with the same cluster id: its metadata log does not continue this node's, so this \
         node does not follow it, and {} is unchanged. One of them was formatted again, reset to an earlier state, given other \
         voters, or recovered from an older log\n    next: stop the nodes whose metadata is wrong, move their __cluster_metadata-0 away, and start them with the \
         right voters or bootstrap servers; use --standalone on only one node, and only once",
        directory.display()
    )
}
