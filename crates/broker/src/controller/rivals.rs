//! Tells the operator about leaders whose metadata log has another history than this node's.

use std::path::Path;

use ottla_quorum::Status;
use ottla_raft::Rival;

use super::ControllerHost;
use crate::alarms::Alarm;

pub(super) const SUPERSEDED: &str = "ottla quorum recover has replaced the voters of this node's metadata log, and it has not found \
    their leader\n    next: start the recovered controller, and list it in controller.quorum.bootstrap.servers. If that recovery was \
    a mistake, stop all controllers, and run the command again on the one with the right log";

impl ControllerHost {
    /// Raises an alarm for each rival, or for a missing recovered quorum, and ends the former ones.
    pub(crate) fn update_quorum_alarms(&self, status: &Status) {
        let of_rival = |rival: &Rival| (rival.id.to_string(), message(rival, self.quorum.directory()));
        let mut current: Vec<_> = status.rivals.iter().map(of_rival).collect();
        if current.is_empty() && status.is_superseded && status.role == "Unattached" {
            current.push(("recovery".to_owned(), SUPERSEDED.to_owned()));
        }
        let alarms = &self.replicas.brokers().alarms;
        for subject in alarms.subjects(Alarm::OtherQuorum) {
            if current.iter().all(|(it, _)| *it != subject) {
                alarms.clear(Alarm::OtherQuorum, subject);
            }
        }
        for (subject, message) in current {
            alarms.raise(Alarm::OtherQuorum, subject, message);
        }
    }
}

/// The message has no offset, because that can change from one comparison to the next.
fn message(Rival { id, at, .. }: &Rival, directory: &Path) -> String {
    format!(
        "node {id} at {at} leads another quorum with the same cluster id: its metadata log does not continue this node's, so this \
         node does not follow it, and {} is unchanged. One of them was formatted again, reset to an earlier state, given other \
         voters, or recovered from an older log\n    next: stop the nodes whose metadata is wrong, move their __cluster_metadata-0 away, and start them with the \
         right voters or bootstrap servers; if only brokers have the right log, use ottla quorum recover --from",
        directory.display()
    )
}
