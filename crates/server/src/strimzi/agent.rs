//! The endpoints of Strimzi's Kafka agent: `/v1/ready` for the readiness probe, and `/v1/broker-state`, which keeps the
//! operator from restarting a broker that is recovering its logs. Both report the state on the node's operations port.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use ottla_http::{Probe, serve_probes};
use ottla_ops::State;
use ottla_security::jvm::SystemProperties;
use tokio::net::TcpListener;
use tokio_rustls::rustls::ServerConfig;

/// For the probe, on loopback.
const INTERNAL_PORT: u16 = 8080;
/// For the operator.
const EXTERNAL_PORT: u16 = 8443;
const BACKLOG: i32 = 128;
/// The operator gives up after the same time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Binds both ports and serves them on a thread of their own until the process exits.
pub(super) fn start(ops: SocketAddr, tls: Option<Arc<ServerConfig>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let dual_stack = SystemProperties::read(&|name| std::env::var(name).ok()).is_dual_stack();
    let bind = |host: Ipv4Addr, port: u16| {
        let _context = runtime.enter();
        let bound = ottla_platform::listen((host, port).into(), BACKLOG, dual_stack)
            .and_then(|(socket, _)| TcpListener::from_std(socket));
        bound.with_context(|| format!("cannot listen on {host}:{port}, which Strimzi reserves for its agent"))
    };
    let respond = move |path: &str| probe(path.to_owned(), ops);
    let internal = serve_probes(bind(Ipv4Addr::LOCALHOST, INTERNAL_PORT)?, None, respond);
    let external = serve_probes(bind(Ipv4Addr::UNSPECIFIED, EXTERNAL_PORT)?, tls, respond);
    let serve = move || runtime.block_on(async { tokio::join!(internal, external) });
    std::thread::Builder::new().name("strimzi-agent".into()).spawn(serve)?;
    Ok(())
}

async fn probe(path: String, ops: SocketAddr) -> Probe {
    let (status, body) = respond(&path, broker_state(ops).await);
    let content_type = if status == 200 { "application/json" } else { "text/plain; charset=utf-8" };
    Probe { status, content_type, body }
}

/// Returns the number of the node's `BrokerState`, or `None` if its operations port does not respond.
async fn broker_state(ops: SocketAddr) -> Option<u8> {
    let (_, body) = ottla_client::fetch_http(ops, "/v1/broker-state", 1024, CONNECTION_TIMEOUT).await.ok()?;
    body.trim().parse().ok()
}

/// The response has no `recoveryState`, which is optional: the operator only logs its counts.
fn respond(path: &str, state: Option<u8>) -> (u16, String) {
    match (path.trim_end_matches('/'), state) {
        ("/v1/broker-state", Some(state)) => (200, format!("{{\"brokerState\":{state}}}")),
        // As in Strimzi, a broker stays ready during its controlled shutdown.
        ("/v1/ready", Some(state)) if state >= State::Running as u8 => (204, String::new()),
        ("/v1/ready", Some(state)) => {
            (503, format!("not ready: the broker state is {state}, and 3 is RUNNING"))
        }
        ("/v1/broker-state" | "/v1/ready", None) => {
            (404, "the node's operations port does not respond".to_owned())
        }
        _ => (404, "not found".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovering_broker_is_reported_and_not_ready() {
        let recovery = Some(State::Recovery as u8);
        assert_eq!(respond("/v1/broker-state/", recovery), (200, r#"{"brokerState":2}"#.to_owned()));
        assert_eq!(respond("/v1/ready/", recovery).0, 503);
        assert_eq!(respond("/v1/ready", None).0, 404);
        for state in [State::Running, State::PendingControlledShutdown] {
            assert_eq!(respond("/v1/ready", Some(state as u8)).0, 204);
        }
    }
}
