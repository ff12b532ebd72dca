//! Connection setup on a secured listener: the TLS handshake (including mTLS), then SASL authentication. Both
//! finish before any request other than ApiVersions is handled, and they set the connection's principal.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::Listener;
use ottla_security::Principal;
use ottla_security::sasl::SaslMechanism;
use ottla_security::sasl::authenticator::{Authenticator, AuthenticatorStep};
use ottla_security::tls;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;
use tokio_rustls::server::TlsStream;

use super::transport::Transport;
use crate::dispatch::forwarding;
use crate::reply::Outcome;
use crate::request::early::EarlyLogin;
use crate::request::memory::FREE_BYTES;
use crate::request::session::{Login, Session, log_auth_failure, sasl_step};
use crate::request::thread::NetThread;
use crate::request::{Call, RequestContext};
use crate::security::principal::of_certificate;
use crate::security::{ListenerSecurity, Sasl, SecurityConfig};

/// The first byte of every TLS connection: a handshake record.
const HANDSHAKE: u8 = 0x16;
/// How long a SCRAM authentication waits for a starting broker to load the credentials.
const METADATA_WAIT: Duration = Duration::from_secs(1);

/// How long a SASL message that needs reserved memory may take to arrive.
const LARGE_FRAME_TIMEOUT: Duration = Duration::from_secs(30);
/// The minimum read size. Most SASL messages are shorter and need one read.
const FRAME_BYTES: usize = 512;

/// The reason why a connection was not established.
enum HandshakeError {
    /// The connection failed or was closed.
    Disconnected,
    /// Authentication failed for this reason, which is still to be logged.
    Failed(String),
    /// Authentication failed, and the reason has been logged.
    AlreadyLogged,
}

impl From<io::Error> for HandshakeError {
    fn from(_: io::Error) -> HandshakeError {
        HandshakeError::Disconnected
    }
}

/// Runs the TLS handshake and SASL exchange. Returns the transport, the authenticated context and any bytes
/// read past the exchange. On failure, logs the reason and returns `None`.
pub(crate) async fn establish(
    thread: &Arc<NetThread>,
    stream: TcpStream,
    security: &Arc<ListenerSecurity>,
    mut context: RequestContext,
) -> Option<(Transport, RequestContext, Vec<u8>)> {
    let (rules, early) = EarlyLogin::begin(&thread.services, security);
    context.early = early;
    let peer = Arc::new(context);
    let mut ahead = Vec::new();
    match negotiate(thread, (stream, &mut ahead), &rules, &peer).await {
        Ok((stream, principal, login)) => {
            thread.services.quotas.listener_metrics.authenticated(&peer.listener_name, true);
            let session = login.map(|login| Session::new(security.clone(), login, thread.now_ms()));
            ahead.shrink_to_fit();
            return Some((stream, peer.authenticated_as(&principal, session), ahead));
        }
        Err(HandshakeError::Disconnected | HandshakeError::AlreadyLogged) => {}
        Err(HandshakeError::Failed(why)) => {
            log_auth_failure((&thread.services, thread.now_ms()), &peer, &why)
        }
    }
    None
}

async fn negotiate(
    thread: &Arc<NetThread>,
    (mut stream, ahead): (TcpStream, &mut Vec<u8>),
    rules: &SecurityConfig,
    peer: &Arc<RequestContext>,
) -> Result<(Transport, Principal, Option<Login>), HandshakeError> {
    if rules.is_refusing() {
        return Err(HandshakeError::Failed(
            "the listener's stored security settings cannot be loaded".to_owned(),
        ));
    }
    let Some(tls) = &rules.tls else {
        let Some(sasl) = &rules.sasl else {
            return Ok((Transport::Plain(stream), Principal::anonymous(), None));
        };
        let (principal, login) = sasl_authenticate(thread, (&mut stream, ahead), sasl, peer).await?;
        return Ok((Transport::Plain(stream), principal, Some(login)));
    };
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Err(HandshakeError::Disconnected);
    }
    // Send no TLS alert: a plaintext client would read it as a response length of hundreds of megabytes.
    if first[0] != HANDSHAKE {
        let why = "SSL handshake failed: the client is not using TLS; check its security.protocol";
        return Err(HandshakeError::Failed(why.to_owned()));
    }
    let shaken = tls_handshake(tls, stream).await;
    let mut stream = shaken.map_err(|error| match error.kind() {
        // A node that stops does this.
        io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => HandshakeError::Disconnected,
        _ => HandshakeError::Failed(format!("SSL handshake failed: {error}")),
    })?;
    if let Some(sasl) = &rules.sasl {
        let (principal, login) = sasl_authenticate(thread, (&mut stream, ahead), sasl, peer).await?;
        return Ok((Transport::Tls(Box::new(stream.into())), principal, Some(login)));
    }
    let own = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let principal = of_certificate(own, &rules.mapping).map_err(HandshakeError::Failed)?;
    Ok((Transport::Tls(Box::new(stream.into())), principal, None))
}

/// Runs the TLS handshake with the server configuration that matches the ClientHello.
async fn tls_handshake(tls: &tls::Server, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let config = tls.for_client(&hello.client_hello()).clone();
    hello.into_stream(config).await
}

async fn sasl_authenticate<S: AsyncRead + AsyncWrite + Unpin>(
    thread: &Arc<NetThread>,
    (stream, ahead): (&mut S, &mut Vec<u8>),
    sasl: &Sasl,
    peer: &Arc<RequestContext>,
) -> Result<(Principal, Login), HandshakeError> {
    let services = &thread.services;
    let mut login = Authenticator::default();
    loop {
        let frame = frame(thread, stream, ahead, sasl.receive_bytes).await?;
        // SCRAM credentials are in the metadata, which a starting broker has not loaded yet.
        if matches!(login.sasl_mechanism(), Some(SaslMechanism::Scram(_)))
            && peer.listener == Listener::Broker
            && !services.lifecycle.is_serving()
        {
            let mut serving = services.lifecycle.serving();
            let ready = timeout(METADATA_WAIT, serving.wait_for(|serves| *serves)).await;
            if !ready.is_ok_and(|ready| ready.is_ok()) {
                return Err(HandshakeError::Disconnected);
            }
        }
        if let (Some(early), Some(mechanism)) = (&peer.early, login.sasl_mechanism())
            && !early.prepare(services, peer.listener, mechanism).await
        {
            return Err(HandshakeError::Disconnected);
        }
        if let (Some(SaslMechanism::OAuthBearer), Some(bearer)) = (login.sasl_mechanism(), &sasl.bearer)
            && login.pending_failure().is_none()
        {
            bearer.prepare(&frame).await;
        }
        if let Some(kerberos) = sasl.kerberos.as_ref().filter(|_| login.awaits_ticket()) {
            kerberos.prepare().await;
        }
        match sasl_step(&mut login, &frame, (services, thread.now_ms()), sasl, peer) {
            AuthenticatorStep::Versions => {
                let call = Call::read(thread, peer, &frame);
                let outcome = call.and_then(|call| forwarding::serve(&call));
                let Ok(Outcome::Reply(reply)) = outcome else {
                    return Err(HandshakeError::Failed("malformed ApiVersions request".to_owned()));
                };
                // ApiVersions always uses response header version 0, and the error code is the first field.
                login.api_versions_sent(reply.bytes.get(8..10) != Some(&[0, 0]));
                send(stream, &reply.bytes).await?;
            }
            AuthenticatorStep::Answer(response) => send(stream, &response).await?,
            AuthenticatorStep::Welcome { answer: response, who: identity, mechanism, lifetime_ms } => {
                send(stream, &response).await?;
                let principal = Principal::user(&identity.user).by_token(identity.by_token);
                return Ok((principal, Login { mechanism, lifetime_ms }));
            }
            AuthenticatorStep::Refused { answer: response, is_late, .. } => {
                if is_late {
                    sleep(sasl.failure_delay).await;
                }
                send(stream, &response).await?;
                stream.shutdown().await?;
                return Err(HandshakeError::AlreadyLogged);
            }
        }
    }
}

async fn send<S: AsyncWrite + Unpin>(stream: &mut S, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Reads one frame without its length prefix and leaves later bytes in `ahead`. Beyond [`FRAME_BYTES`], the
/// buffer grows only as data arrives.
async fn frame<S: AsyncRead + Unpin>(
    thread: &NetThread,
    stream: &mut S,
    ahead: &mut Vec<u8>,
    max_bytes: usize,
) -> Result<Vec<u8>, HandshakeError> {
    let mut reserved = None;
    loop {
        if let Some((length, rest)) = ahead.split_first_chunk() {
            let size = size(i32::from_be_bytes(*length), max_bytes)?;
            if let Some(frame) = rest.get(..size) {
                let frame = frame.to_vec();
                ahead.drain(..4 + size);
                ahead.shrink_to(FREE_BYTES);
                return Ok(frame);
            }
            if ahead.len() >= FREE_BYTES && reserved.is_none() {
                let memory = thread.memory.handshakes.clone().reserve(size).await;
                reserved = Some((memory, Instant::now() + LARGE_FRAME_TIMEOUT));
            }
        }
        if ahead.len() == ahead.capacity() {
            ahead.reserve_exact(ahead.len().min(max_bytes.saturating_sub(ahead.len())).max(FRAME_BYTES));
        }
        let read = match &reserved {
            None => stream.read_buf(ahead).await?,
            Some((_, deadline)) => timeout_at(*deadline, stream.read_buf(ahead)).await.map_err(|_| {
                HandshakeError::Failed("timed out while receiving a large SASL message".to_owned())
            })??,
        };
        if read == 0 {
            return Err(HandshakeError::Disconnected);
        }
    }
}

fn size(length: i32, max_bytes: usize) -> Result<usize, HandshakeError> {
    usize::try_from(length).ok().filter(|size| *size <= max_bytes).ok_or_else(|| {
        let looks_like_tls = length >> 16 == 0x1603;
        let hint = if looks_like_tls { ": the client is using TLS, but this listener is not" } else { "" };
        HandshakeError::Failed(format!(
            "Failing SASL authentication due to invalid receive size {length}{hint}"
        ))
    })
}
