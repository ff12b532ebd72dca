//! A stub SASL/PLAIN listener with one user, in a cluster of one broker.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_protocol::frame::{RequestHead, ResponseFrame};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::metadata_response::MetadataResponseBroker;
use ottla_protocol::messages::{
    ApiVersionsResponse, MetadataResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeResponse,
};
use ottla_protocol::wire::Message;
use ottla_protocol::{APIS, ApiKey, ErrorCode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::observed::SaslListener;

/// Ann's credentials as an HTTP Authorization header.
pub(super) const ANN: &str = "Basic YW5uOmE=";

const SERVED: [ApiKey; 4] =
    [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate, ApiKey::Metadata];

#[derive(Clone)]
pub(super) struct Listener {
    address: SocketAddr,
    knows_ann: Arc<AtomicBool>,
}

impl Listener {
    /// Starts a listener that runs until the test's runtime ends.
    pub(super) async fn start() -> Listener {
        let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = socket.local_addr().expect("an address");
        let listener = Listener { address, knows_ann: Arc::new(true.into()) };
        let serving = listener.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = socket.accept().await {
                tokio::spawn(serving.clone().serve(stream));
            }
        });
        listener
    }

    pub(super) fn sasl_listener(&self) -> SaslListener {
        let settings = vec![("security.protocol".to_owned(), "SASL_PLAINTEXT".to_owned())];
        SaslListener { address: self.address.to_string(), is_controller: false, mechanism: "PLAIN", settings }
    }

    /// Deletes the user. As on a real broker, her connections stay open.
    pub(super) fn delete_ann(&self) {
        self.knows_ann.store(false, Ordering::Relaxed);
    }

    async fn serve(self, mut stream: TcpStream) -> io::Result<()> {
        loop {
            let mut frame = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut frame).await?;
            stream.write_all(&self.response(&frame)).await?;
        }
    }

    fn response(&self, frame: &[u8]) -> Vec<u8> {
        let (head, body) = RequestHead::read(frame).expect("a request");
        match head.api {
            ApiKey::ApiVersions => {
                let served = APIS.iter().filter(|api| SERVED.contains(&api.key)).map(|api| ApiVersion {
                    api_key: api.key as i16,
                    min_version: api.min_version,
                    max_version: api.max_version,
                });
                framed(&head, &ApiVersionsResponse { api_keys: served.collect(), ..Default::default() })
            }
            ApiKey::SaslHandshake => {
                framed(&head, &SaslHandshakeResponse { error_code: 0, mechanisms: vec!["PLAIN".to_owned()] })
            }
            ApiKey::SaslAuthenticate => {
                let login = SaslAuthenticateRequest::decode(body, head.version).expect("a login");
                let is_in = login.auth_bytes.ends_with(b"\0ann\0a") && self.knows_ann.load(Ordering::Relaxed);
                let error_code = if is_in { 0 } else { ErrorCode::SaslAuthenticationFailed.code() };
                framed(&head, &SaslAuthenticateResponse { error_code, ..Default::default() })
            }
            ApiKey::Metadata => {
                let (host, port) = (self.address.ip().to_string(), self.address.port().into());
                let brokers = vec![MetadataResponseBroker { node_id: 1, host, port, rack: None }];
                framed(&head, &MetadataResponse { brokers, ..Default::default() })
            }
            other => panic!("{other:?} is no part of a login"),
        }
    }
}

fn framed<M: Message>(to: &RequestHead<'_>, body: &M) -> Vec<u8> {
    ResponseFrame::new(Vec::new(), to.api, to.version, to.correlation_id, body).expect("a response").bytes
}
