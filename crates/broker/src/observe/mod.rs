//! Health checks and monitoring: readiness, metrics, and the listeners that the console authenticates
//! against.
//!
//! Counters are updated where the events happen ([`ottla_metrics`]). They are read and named at scrape time
//! ([`metrics`]).
//! Only the ok-to-stop check ([`restart`]) and the built-in plug-ins ([`plugins`]) contact another node.

mod certificates;
mod exporter;
mod fetching;
mod groups;
mod metrics;
mod plugins;
mod quorum;
pub(crate) mod report;
mod requests;
mod restart;
mod sasl_listeners;
mod shares;
mod usage;

use std::path::Path;

use ottla_config::node::fault_tolerance;
use ottla_status::NodeStatus;

use crate::controller::led_by;
use crate::lifecycle::Phase;
use crate::services::Services;

impl Services {
    /// Returns the node's status. Cheap, and contacts no other node.
    pub(crate) fn status(&self) -> NodeStatus {
        let config = self.config.file();
        let (image, phase) = (self.metadata.image(), self.lifecycle.phase());
        let mut seen = NodeStatus {
            node_id: self.config.node_id(),
            cluster_id: self.lifecycle.cluster_id().to_owned(),
            is_broker: config.roles.broker,
            is_controller: config.roles.controller,
            state: phase.into(),
            obstacles: Vec::new(),
            notices: Vec::new(),
            leader: None,
            epoch: -1,
            voters: Vec::new(),
        };
        let mut quorum = None;
        if let Some(host) = self.controller.get() {
            let status = host.quorum().status();
            (seen.leader, seen.epoch) = (led_by(&status), status.epoch);
            seen.voters = status.voters.iter().map(|voter| voter.key.id).collect();
            seen.voters.sort_unstable();
            host.update_quorum_alarms(&status);
            seen.notices.extend(host.ignored_min_isr());
            quorum = host.quorum_obstacle(&status, phase >= Phase::Running);
        }
        seen.notices.extend(fault_tolerance(seen.voters.len()));
        let offline = self.offline_dirs();
        seen.notices.extend(offline.map(|path| format!("the log directory {} is offline", path.display())));
        seen.notices.extend(self.stalled_dirs().map(|path| {
            format!("the log directory {} is stalled: its disk is not responding", path.display())
        }));
        seen.notices.extend(self.replicas.brokers().alarms.notices());
        seen.notices.extend(self.certificate_notices());
        seen.notices.extend(self.audit.notice());
        seen.notices.extend(self.tables.notices());
        seen.notices.extend(self.cleaners.warnings());
        seen.notices.extend(self.replicas.wait_notices());
        seen.notices.extend(self.quotas.storage_notice());
        seen.notices.extend(self.authorization.as_ref().and_then(|it| it.opa.as_ref()?.notice()));
        seen.notices.extend(self.tier.iter().flat_map(|tier| tier.warnings()));
        let is_fenced = image.broker(seen.node_id).is_some_and(|broker| broker.fenced);
        seen.notices.extend(self.volumes.status().iter().filter_map(|disk| disk.notice()));
        check_readiness(&mut seen, phase, quorum, is_fenced);
        seen
    }

    fn stalled_dirs(&self) -> impl Iterator<Item = &Path> {
        self.replicas.dirs().iter().filter(|dir| dir.is_stalled()).map(|dir| dir.path())
    }

    /// Returns the log directories that failed at startup or since.
    fn offline_dirs(&self) -> impl Iterator<Item = &Path> {
        let since = self.replicas.dirs().iter().filter(|dir| !dir.is_online()).map(|dir| dir.path());
        self.replicas.failed_dirs().iter().map(|failed| failed.path.as_path()).chain(since)
    }
}

/// Adds the reasons why the node is not ready. Without a quorum, a running broker still serves its
/// partitions, so it stays ready with a warning. A controller-only node is not ready then.
fn check_readiness(seen: &mut NodeStatus, phase: Phase, quorum: Option<String>, is_fenced: bool) {
    match phase {
        Phase::Starting => {
            seen.obstacles.push(quorum.unwrap_or_else(|| "the log directories are being opened".to_owned()));
        }
        Phase::Recovering => {
            seen.obstacles.push(quorum.unwrap_or_else(|| {
                "this broker is registering with the active controller and opening its logs".to_owned()
            }));
        }
        Phase::Running => {
            if seen.is_broker {
                seen.notices.extend(quorum);
                if is_fenced {
                    seen.obstacles.push(
                        "this broker is fenced: the active controller is not receiving its heartbeats"
                            .to_owned(),
                    );
                }
            } else {
                seen.obstacles.extend(quorum);
            }
        }
        Phase::Leaving => seen.obstacles.push("controlled shutdown is in progress".to_owned()),
        Phase::Stopping => seen.obstacles.push("this node is shutting down".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(phase: Phase, is_broker: bool) -> NodeStatus {
        NodeStatus {
            node_id: 1,
            cluster_id: "c".to_owned(),
            is_broker,
            is_controller: true,
            state: phase.into(),
            obstacles: Vec::new(),
            notices: Vec::new(),
            leader: None,
            epoch: 0,
            voters: vec![1, 2],
        }
    }

    const MISSING: &str = "Waiting for controller quorum: 1 of 2 reachable, need 2.";

    fn readiness(phase: Phase, is_broker: bool, quorum: bool, fenced: bool) -> (Vec<String>, Vec<String>) {
        let mut seen = seen(phase, is_broker);
        check_readiness(&mut seen, phase, quorum.then(|| MISSING.to_owned()), fenced);
        (seen.obstacles, seen.notices)
    }

    #[test]
    fn node_waiting_for_its_quorum_reports_it_and_is_not_ready() {
        for phase in [Phase::Starting, Phase::Recovering] {
            assert_eq!(readiness(phase, true, true, false).0, [MISSING]);
            assert_eq!(readiness(phase, true, false, false).0.len(), 1, "not ready before it serves");
        }
    }

    #[test]
    fn a_broker_that_runs_is_ready_without_a_quorum_and_a_controller_is_not() {
        assert_eq!(readiness(Phase::Running, true, false, false), (vec![], vec![]));
        assert_eq!(readiness(Phase::Running, true, true, false), (vec![], vec![MISSING.to_owned()]));
        assert_eq!(readiness(Phase::Running, false, true, false), (vec![MISSING.to_owned()], vec![]));
        assert_eq!(readiness(Phase::Running, false, false, false), (vec![], vec![]));
    }

    #[test]
    fn a_fenced_broker_and_one_that_stops_are_not_ready() {
        assert!(readiness(Phase::Running, true, false, true).0[0].contains("fenced"));
        assert!(readiness(Phase::Leaving, true, false, false).0[0].contains("controlled shutdown"));
        assert!(readiness(Phase::Stopping, true, false, false).0[0].contains("shutting down"));
    }
}
