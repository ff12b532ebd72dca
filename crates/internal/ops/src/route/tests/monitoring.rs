//! Tests of the restart checks, the overview's traffic, and `ottla.ops.anonymous=local`.

use std::pin::Pin;

use super::*;
use crate::RestartCheck;

/// A node that serves anonymous users only on its own machine. Exactly one of its restart checks passes.
struct LocalOnlyNode {
    is_in_sync: bool,
    /// If set, the node requires authentication.
    open: Option<PublicEndpoints>,
}

fn check(passes: bool, obstacle: &str) -> RestartCheck {
    RestartCheck::new((!passes).then(|| obstacle.to_owned()).into_iter().collect(), vec!["one voter".into()])
}

impl LocalNode for LocalOnlyNode {
    fn status(&self) -> NodeStatus {
        starting()
    }

    fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
        let mut add = |name, labels: &[(&str, &str)], value| {
            emit(MetricSample { name, help: "Events.", kind: MetricType::Counter, labels, value });
        };
        let records = "kafka_server_brokertopicmetrics_messagesin_total";
        add(records, &[], 7.0);
        add(records, &[("topic", "a")], 3.0);
        add(records, &[("topic", "b")], 4.0);
        for (request, count) in
            [("Produce", 10.0), ("Fetch", 3.0), ("FetchConsumer", 1.0), ("FetchFollower", 2.0)]
        {
            add(
                "kafka_network_requestmetrics_requests_total",
                &[("request", request), ("version", "9")],
                count,
            );
        }
    }

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        None
    }

    fn in_sync(&self) -> RestartCheck {
        check(self.is_in_sync, "orders-0 is behind")
    }

    fn ok_to_stop(&self) -> Pin<Box<dyn Future<Output = RestartCheck> + Send>> {
        Box::pin(std::future::ready(check(!self.is_in_sync, "orders-1 needs this node")))
    }

    fn requires_authentication(&self) -> bool {
        self.open.is_some()
    }

    fn public_endpoints(&self) -> PublicEndpoints {
        self.open.unwrap_or(OPEN)
    }

    fn allows_remote_anonymous(&self) -> bool {
        false
    }
}

const UNSECURED: LocalOnlyNode = LocalOnlyNode { is_in_sync: true, open: None };

/// Probes address a node by any name.
async fn probe(node: LocalOnlyNode, path: &str) -> (u16, String) {
    let (response, text) = get_from(node, Request::get(path).header("host", "pod.example")).await;
    (response.status().as_u16(), text)
}

#[tokio::test]
async fn restart_checks_return_their_result_and_reasons() {
    for (is_in_sync, path, status, text) in [
        (true, "/insync", 200, "in sync\n"),
        (true, "/ok-to-stop", 503, "not ok to stop\norders-1 needs this node\n"),
        (false, "/insync", 503, "not in sync\norders-0 is behind\n"),
        (false, "/ok-to-stop", 200, "ok to stop\n"),
    ] {
        for open in [None, Some(OPEN)] {
            let response = probe(LocalOnlyNode { is_in_sync, open }, path).await;
            assert_eq!(response, (status, format!("{text}note: one voter\n")));
        }
        let open = Some(PublicEndpoints { health: false, ..OPEN });
        let first_line = text.split_inclusive('\n').next().unwrap().to_owned();
        assert_eq!(
            probe(LocalOnlyNode { is_in_sync, open }, path).await,
            (status, first_line),
            "no topic names"
        );
    }
}

#[tokio::test]
async fn restart_checks_fail_if_the_node_does_not_provide_them() {
    for path in ["/insync", "/ok-to-stop"] {
        assert_eq!(fetch(running(), path).await.0, 503, "{path}");
    }
}

#[tokio::test]
async fn the_overview_counts_each_record_and_request_once() {
    let request = local_get("/api/overview");
    let overview: Value = serde_json::from_str(&get_from(UNSECURED, request).await.1).expect("JSON");
    assert_eq!(
        (&overview["traffic"]["messages_in"], &overview["traffic"]["requests"]),
        (&json!(7), &json!(13))
    );
}

#[tokio::test]
async fn a_local_only_node_serves_only_probes_and_metrics_to_other_hosts() {
    let shared = shared_of(UNSECURED);
    let remote = Peer { address: [10, 0, 0, 9].into(), ..HERE };
    for (from, header) in [(remote, "x-other"), (HERE, "x-forwarded-for")] {
        for (path, status) in [
            ("/api", 403),
            ("/api/node", 403),
            ("/%61pi/topics", 403),
            ("/api/watch", 403),
            ("/metrics", 200),
            ("/livez", 200),
            ("/insync", 200),
        ] {
            let request = local_get(path).header(header, "10.0.0.9");
            assert_eq!(handle(&shared, request, from).await.status(), status, "{header} {path}");
        }
    }
    assert_eq!(handle(&shared, local_get("/api/node"), HERE).await.status(), 200);
}
