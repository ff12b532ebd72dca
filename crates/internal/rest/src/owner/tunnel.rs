//! Carries a request to its owner over the inter-broker listener, and the response back.
//!
//! A message is the length of a JSON head, that head, and a body. Each connection carries one request at a time, because a broker
//! responds in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use foldhash::HashMap;
use hyper::header::CONTENT_ENCODING;
use ottla_client::{Connection, Options};
use ottla_protocol::ErrorCode;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::call::Call;
use crate::clients::IDLE;
use crate::error::{Error, FAILED, MISDIRECTED, Result};
use crate::gateway::Gateway;
use crate::host::Caller;
use crate::reply::{Receipt, Reply, to_json};

/// The headers that are neither forwarded nor stored.
pub(crate) const SECRET_HEADERS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];
/// Longer than the owner takes for any request.
const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_IDLE_CONNECTIONS: usize = 256;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum RequestHead {
    /// The values of the headers are base64.
    Call {
        partition: i32,
        caller: Caller,
        method: String,
        target: String,
        headers: Vec<(String, String)>,
    },
    Receipt {
        id: u64,
        is_written: bool,
    },
}

#[derive(Serialize, Deserialize)]
struct ResponseHead {
    status: u16,
    headers: Vec<(String, String)>,
    /// Set if the owner must be told whether the response has reached the client.
    receipt: Option<u64>,
}

pub(super) struct Tunnels {
    /// Each with its broker, and the time of its last use.
    idle: Mutex<Vec<(i32, Connection, Instant)>>,
    receipts: Mutex<HashMap<u64, Receipt>>,
    next_receipt: AtomicU64,
}

impl Default for Tunnels {
    fn default() -> Tunnels {
        // A receipt for the broker's previous process must not confirm another response.
        let next_receipt = AtomicU64::new(uuid::Uuid::new_v4().as_u64_pair().1);
        Tunnels { idle: Mutex::default(), receipts: Mutex::default(), next_receipt }
    }
}

impl Tunnels {
    pub(super) fn maintain(&self) {
        self.idle.lock().retain(|(_, connection, used)| !connection.is_closed() && used.elapsed() < IDLE);
        self.receipts.lock().retain(|_, receipt| !receipt.is_closed());
    }

    fn take(&self, broker: i32) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let index = idle.iter().rposition(|(id, connection, _)| *id == broker && !connection.is_closed())?;
        Some(idle.remove(index).1)
    }
}

fn encode(head: &impl Serialize, body: &[u8]) -> Bytes {
    let head = to_json(head);
    [&(head.len() as u32).to_be_bytes()[..], &head, body].concat().into()
}

fn decode<T: DeserializeOwned>(message: &Bytes) -> Result<(T, Bytes)> {
    let split = || {
        let (length, rest) = message.split_first_chunk()?;
        let (head, body) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        Some((serde_json::from_slice(head).ok()?, message.slice_ref(body)))
    };
    split().ok_or_else(|| Error::new(FAILED, "another broker sent a malformed message"))
}

/// Serves a request on another broker.
pub(super) async fn forward(call: &Call, partition: i32, broker: i32) -> Result<Reply> {
    // The body has been decompressed.
    let headers = call
        .head
        .headers
        .iter()
        .filter(|(name, _)| !SECRET_HEADERS.contains(&name.as_str()) && *name != CONTENT_ENCODING);
    let head = RequestHead::Call {
        partition,
        caller: call.caller.clone(),
        method: call.head.method.to_string(),
        target: call.head.uri.to_string(),
        headers: headers.map(|(name, value)| (name.to_string(), STANDARD.encode(value))).collect(),
    };
    let (head, body): (ResponseHead, _) =
        decode(&exchange(&call.gateway, broker, encode(&head, &call.body)).await?)?;
    if u32::from(head.status) == MISDIRECTED {
        return Err(Error::new(MISDIRECTED, format!("broker {broker} is not ready to serve it")));
    }
    let receipt = head.receipt.map(|id| {
        let ((receipt, outcome), gateway) = (oneshot::channel(), call.gateway.clone());
        tokio::spawn(async move {
            let head = RequestHead::Receipt { id, is_written: outcome.await.is_ok() };
            // Without a receipt, the owner returns the records again.
            let _ = exchange(&gateway, broker, encode(&head, &[])).await;
        });
        receipt
    });
    let headers = head.headers.into_iter().map(|(name, value)| (name.into(), value)).collect();
    Ok(Reply { status: head.status, headers, body, stream: None, receipt })
}

async fn exchange(gateway: &Gateway, broker: i32, message: Bytes) -> Result<Bytes> {
    let unreachable =
        |why: &dyn std::fmt::Display| Error::new(MISDIRECTED, format!("its leader, broker {broker}: {why}"));
    let tunnels = &gateway.owners.tunnels;
    let connection = match tunnels.take(broker) {
        Some(connection) => connection,
        None => {
            let (host, port) =
                gateway.host.endpoint(broker).ok_or_else(|| unreachable(&"it is not registered"))?;
            let options = Options {
                client_id: "ottla-http".to_owned(),
                max_frame_bytes: i32::MAX as usize,
                ..Options::default()
            };
            Connection::secured(&host, port, &options, &gateway.host.own_security())
                .await
                .map_err(|why| unreachable(&why))?
        }
    };
    let response =
        connection.call_envelope(&gateway.host.envelope(message), TIMEOUT).await.map_err(|why| {
            unreachable(&format_args!(
                "{why}; every broker must run a release of Ottla that has the HTTP API"
            ))
        })?;
    let mut idle = tunnels.idle.lock();
    if idle.len() < MAX_IDLE_CONNECTIONS {
        idle.push((broker, connection, Instant::now()));
    }
    let remedy = match ErrorCode::from_i16(response.error_code) {
        Some(ErrorCode::None) => return Ok(response.response_data.unwrap_or_default()),
        Some(ErrorCode::BrokerNotAvailable) => return Err(unreachable(&"it is starting or stopping")),
        Some(ErrorCode::ClusterAuthorizationFailed) => {
            "allow the brokers' principal ClusterAction on the cluster"
        }
        _ => "set ottla.http.listener on every broker",
    };
    Err(Error::new(FAILED, format!("broker {broker} must serve this request, but has rejected it; {remedy}")))
}

/// Serves a message from another broker.
pub(crate) async fn receive(gateway: Arc<Gateway>, message: Bytes) -> Bytes {
    let reply = handle(&gateway, message).await.unwrap_or_else(Reply::from);
    let tunnels = &gateway.owners.tunnels;
    let receipt = reply.receipt.map(|receipt| {
        let id = tunnels.next_receipt.fetch_add(1, Ordering::Relaxed);
        tunnels.receipts.lock().insert(id, receipt);
        id
    });
    let headers = reply.headers.into_iter().map(|(name, value)| (name.into_owned(), value)).collect();
    encode(&ResponseHead { status: reply.status, headers, receipt }, &reply.body)
}

async fn handle(gateway: &Arc<Gateway>, message: Bytes) -> Result<Reply> {
    match decode(&message)? {
        (RequestHead::Receipt { id, is_written }, _) => {
            let receipt = gateway.owners.tunnels.receipts.lock().remove(&id);
            let _ = receipt.filter(|_| is_written).map(|receipt| receipt.send(()));
            Ok(Reply::no_content())
        }
        (RequestHead::Call { partition, caller, method, target, headers }, body) => {
            let mut request = hyper::Request::builder().method(&*method).uri(target);
            for (name, value) in headers {
                request = request.header(name, STANDARD.decode(value).unwrap_or_default());
            }
            let (head, ()) = request.body(()).map_err(|why| Error::new(FAILED, why))?.into_parts();
            let call = Call { body, ..Call::new(gateway.clone(), caller, head)? };
            super::serve_here(&Arc::new(call), partition).await
        }
    }
}
