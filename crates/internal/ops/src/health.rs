//! Liveness and readiness probes. Neither contacts another node, because probes that depend on other nodes
//! can keep a cluster from starting.

use std::fmt::Write as _;

use hyper::StatusCode;
use serde::Serialize;

use crate::observed::NodeStatus;

/// Builds the `/readyz` response: 200 or 503, with `ready` or `not ready` on the first line and then one
/// reason per line.
pub(crate) fn ready(status: &NodeStatus) -> (StatusCode, String) {
    check_response("ready", &status.obstacles, &status.notices)
}

/// Builds the response of a check in the same form. `state` is the first line if there are no obstacles.
pub(crate) fn check_response(state: &str, obstacles: &[String], notices: &[String]) -> (StatusCode, String) {
    let passes = obstacles.is_empty();
    let mut text = format!("{}{state}\n", if passes { "" } else { "not " });
    for line in obstacles {
        let _ = writeln!(text, "{line}");
    }
    for line in notices {
        let _ = writeln!(text, "note: {line}");
    }
    (if passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, text)
}

/// The node's detailed status, as returned by `/api/node`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Node {
    node_id: i32,
    cluster_id: String,
    roles: Vec<&'static str>,
    state: &'static str,
    /// The numeric value of Kafka's `BrokerState`.
    broker_state: u8,
    is_ready: bool,
    obstacles: Vec<String>,
    notices: Vec<String>,
    quorum: Quorum,
    version: &'static str,
}

/// This node's view of the metadata quorum.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Quorum {
    leader: Option<i32>,
    epoch: i32,
    voters: Vec<i32>,
}

impl From<NodeStatus> for Node {
    fn from(status: NodeStatus) -> Node {
        Node {
            roles: roles(&status),
            node_id: status.node_id,
            cluster_id: status.cluster_id,
            state: status.state.name(),
            broker_state: status.state as u8,
            is_ready: status.obstacles.is_empty(),
            obstacles: status.obstacles,
            notices: status.notices,
            quorum: Quorum { leader: status.leader, epoch: status.epoch, voters: status.voters },
            version: env!("CARGO_PKG_VERSION"),
        }
    }
}

fn roles(status: &NodeStatus) -> Vec<&'static str> {
    let all = [("broker", status.is_broker), ("controller", status.is_controller)];
    all.into_iter().filter(|(_, has)| *has).map(|(name, _)| name).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::observed::State;

    pub(crate) fn running() -> NodeStatus {
        NodeStatus {
            node_id: 1,
            cluster_id: "c".to_owned(),
            is_broker: true,
            is_controller: true,
            state: State::Running,
            obstacles: Vec::new(),
            notices: Vec::new(),
            leader: Some(1),
            epoch: 3,
            voters: vec![1, 2],
        }
    }

    #[test]
    fn node_is_ready_unless_a_condition_blocks_it() {
        let mut at = running();
        assert_eq!(ready(&at), (StatusCode::OK, "ready\n".to_owned()));
        at.notices.push("2 controllers tolerate no failure; use 1 or 3".to_owned());
        let (status, text) = ready(&at);
        assert_eq!(status, 200);
        assert_eq!(text, "ready\nnote: 2 controllers tolerate no failure; use 1 or 3\n");
        at.obstacles.push("Waiting for controller quorum: 1 of 2 reachable, need 2.".to_owned());
        let (status, text) = ready(&at);
        assert_eq!(status, 503);
        assert!(text.starts_with("not ready\nWaiting for controller quorum: 1 of 2 reachable, need 2.\n"));
        assert!(!Node::from(at).is_ready);
    }

    #[test]
    fn the_numbers_of_the_states_are_kafkas() {
        let at = NodeStatus { state: State::PendingControlledShutdown, ..running() };
        let node = Node::from(at);
        assert_eq!((node.broker_state, node.state), (6, "PENDING_CONTROLLED_SHUTDOWN"));
        assert_eq!(node.roles, ["broker", "controller"]);
    }
}
