//! TLS and SASL for client connections.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_config::SecurityProtocol;
use ottla_config::text::latin1;
use ottla_kerberos::{Credential, ErrorKind, KerberosError, SaslClient};
use ottla_protocol::frame::{LENGTH_BYTES, RequestHead};
use ottla_protocol::messages::{EnvelopeRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_protocol::wire::{Message, Reader, Request};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_security::jaas::{Entry, KERBEROS_MODULE};
use ottla_security::sasl::{SaslMechanism, oauthbearer, plain, scram};
use ottla_security::stores::Settings;
use ottla_security::tls;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use uuid::Uuid;

use crate::gate::Gate;
use crate::kerberos::{self, Tickets};
use crate::properties::PropertiesError;
use crate::tokens::Tokens;

/// The first version of SaslAuthenticate with the session lifetime. Every server that has the API supports
/// it.
const AUTHENTICATE: i16 = 1;
const HANDSHAKE: i16 = 1;
/// The maximum size of a SASL response.
const MAX_RESPONSE_BYTES: usize = 512 << 10;

/// The TLS and SASL settings of connections. The default is plaintext without authentication.
///
/// Get one from [`Properties::security`](crate::Properties::security) or [`Security::load`], which read the
/// key stores with blocking I/O. Clones share the TLS configuration and the cached OAuth token or Kerberos
/// tickets. `Debug` shows no secrets.
#[derive(Clone, Default)]
pub struct Security {
    protection: Option<Arc<Protection>>,
    gate: Option<Gate>,
    is_probed: bool,
    delegation: Option<Arc<EnvelopeRequest>>,
}

struct Protection {
    /// Replaced when the key stores are reloaded.
    tls: Option<RwLock<TlsConnector>>,
    login: Option<Login>,
}

enum Login {
    Password {
        mechanism: SaslMechanism,
        user: String,
        password: String,
        /// Whether `user` and `password` are a delegation token's id and HMAC.
        by_token: bool,
    },
    Token(Box<Tokens>),
    Kerberos(Tickets),
}

impl Login {
    fn mechanism(&self) -> SaslMechanism {
        match self {
            Login::Password { mechanism, .. } => *mechanism,
            Login::Token(_) => SaslMechanism::OAuthBearer,
            Login::Kerberos(_) => SaslMechanism::Gssapi,
        }
    }
}

/// Builds the value of an HTTP Basic `Authorization` header.
pub(crate) fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(protection) = &self.protection else { return f.write_str("plaintext") };
        let login = protection.login.as_ref().map_or("none", |login| login.mechanism().name());
        write!(f, "TLS: {}, SASL: {login}", protection.tls.is_some())
    }
}

/// A stream on which the TLS and SASL handshakes, if any, have completed.
pub(crate) enum Protected {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

fn config_error(text: impl Into<String>) -> PropertiesError {
    PropertiesError::Conflict(text.into())
}

fn connector(get: Settings<'_>) -> Result<TlsConnector, PropertiesError> {
    Ok(TlsConnector::from(tls::client(get).map_err(|error| config_error(error.to_string()))?))
}

impl Security {
    /// Loads the key stores and credentials from `ssl.*`, `sasl.mechanism` and `sasl.jaas.config`.
    ///
    /// # Errors
    /// [`PropertiesError::Conflict`] for invalid settings. The message contains no secrets.
    pub fn load(protocol: SecurityProtocol, get: Settings<'_>) -> Result<Security, PropertiesError> {
        if protocol == SecurityProtocol::Plaintext {
            return Ok(Security::default());
        }
        let tls = if protocol.uses_tls() { Some(RwLock::new(connector(get)?)) } else { None };
        let login = if protocol.uses_sasl() { Some(Login::load(get)?) } else { None };
        Ok(Security { protection: Some(Arc::new(Protection { tls, login })), ..Security::default() })
    }

    /// Reloads the key stores for certificate rotation. It affects new connections of this value and its
    /// clones.
    ///
    /// # Errors
    /// [`PropertiesError::Conflict`] for invalid settings. The previous key stores stay in use.
    pub fn renew(&self, get: Settings<'_>) -> Result<(), PropertiesError> {
        if let Some(tls) = self.protection.as_ref().and_then(|protection| protection.tls.as_ref()) {
            let renewed = connector(get)?;
            *tls.write() = renewed;
        }
        Ok(())
    }

    /// Makes new TLS connections fail until [`Security::renew`] succeeds, because the loaded trust store no longer applies.
    ///
    /// # Errors
    /// [`PropertiesError::Conflict`] if no TLS configuration can be built.
    pub fn distrust_servers(&self) -> Result<(), PropertiesError> {
        if let Some(tls) = self.protection.as_ref().and_then(|protection| protection.tls.as_ref()) {
            *tls.write() =
                tls::client_trusting_nobody().map_err(|error| config_error(error.to_string()))?.into();
        }
        Ok(())
    }

    /// Makes connections subject to `gate`, for tests of network partitions.
    #[must_use]
    pub fn behind(self, gate: Gate) -> Security {
        Security { gate: Some(gate), ..self }
    }

    /// Gives connections a [probe](crate::Connection::probe), which takes a second file descriptor.
    #[must_use]
    pub fn probed(self) -> Security {
        Security { is_probed: true, ..self }
    }

    /// Makes each connection start with this Envelope, after which an Ottla broker treats it as that of the Envelope's client.
    #[doc(hidden)]
    #[must_use]
    pub fn on_behalf_of(self, envelope: EnvelopeRequest) -> Security {
        Security { delegation: Some(Arc::new(envelope)), ..self }
    }

    pub(crate) fn delegation(&self) -> Option<&EnvelopeRequest> {
        self.delegation.as_deref()
    }

    pub(crate) fn is_probed(&self) -> bool {
        self.is_probed
    }

    pub(crate) fn gate(&self) -> Option<&Gate> {
        self.gate.as_ref()
    }

    /// Returns the user name for PLAIN or SCRAM.
    pub fn user(&self) -> Option<&str> {
        match self.protection.as_ref()?.login.as_ref()? {
            Login::Password { user, .. } => Some(user),
            Login::Token(_) | Login::Kerberos(_) => None,
        }
    }

    /// The same settings with the user and password that Java would read from a UTF-8 `.properties` file, which it decodes as
    /// ISO-8859-1. `None` if that makes no difference.
    pub(crate) fn with_latin1_credentials(&self) -> Option<Security> {
        let protection = self.protection.as_ref()?;
        let Some(Login::Password { mechanism, user, password, by_token }) = &protection.login else {
            return None;
        };
        if user.is_ascii() && password.is_ascii() {
            return None;
        }
        let (user, password) =
            (latin1(user.as_bytes()).into_owned(), latin1(password.as_bytes()).into_owned());
        let login = Some(Login::Password { mechanism: *mechanism, user, password, by_token: *by_token });
        let tls = protection.tls.as_ref().map(|tls| RwLock::new(tls.read().clone()));
        Some(Security { protection: Some(Arc::new(Protection { tls, login })), ..self.clone() })
    }

    /// Runs the TLS handshake and SASL authentication. Also returns the session lifetime in milliseconds; 0
    /// means unlimited.
    pub(crate) async fn enter(
        &self,
        stream: TcpStream,
        host: &str,
        client_id: &str,
    ) -> io::Result<(Protected, i64)> {
        let Some(protection) = &self.protection else { return Ok((Protected::Plain(stream), 0)) };
        let server = (host, stream.peer_addr()?.ip());
        let Some(tls) = protection.tls.as_ref().map(|tls| tls.read().clone()) else {
            let mut stream = stream;
            let lifetime_ms = protection.authenticate(&mut stream, server, client_id).await?;
            return Ok((Protected::Plain(stream), lifetime_ms));
        };
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("{host} is not a valid TLS server name"))
        })?;
        let shaken = tls.connect(name, stream).await;
        let mut stream =
            shaken.map_err(|error| io::Error::new(error.kind(), format!("SSL handshake failed: {error}")))?;
        let lifetime_ms = protection.authenticate(&mut stream, server, client_id).await?;
        Ok((Protected::Tls(Box::new(stream)), lifetime_ms))
    }
}

impl Login {
    fn load(get: Settings<'_>) -> Result<Login, PropertiesError> {
        let name = get("sasl.mechanism").unwrap_or_default();
        let mechanism = SaslMechanism::of_name(&name).ok_or_else(|| {
            let known: Vec<&str> = SaslMechanism::ALL.iter().map(|mechanism| mechanism.name()).collect();
            config_error(format!("sasl.mechanism={name} is not supported: use one of {}", known.join(", ")))
        })?;
        let text = get("sasl.jaas.config").filter(|text| !text.is_empty()).ok_or_else(|| {
            if mechanism == SaslMechanism::Gssapi {
                return config_error(format!(
                    "sasl.mechanism=GSSAPI needs a Kerberos login: set sasl.jaas.config={KERBEROS_MODULE} required \
                     useTicketCache=true; (or useKeyTab=true with keyTab and principal), or choose another mechanism"
                ));
            }
            config_error(format!("{mechanism} needs a user: set sasl.jaas.config=... required username=\"...\" password=\"...\";"))
        })?;
        let entry =
            Entry::parse(&text).map_err(|error| config_error(format!("sasl.jaas.config: {error}")))?;
        if mechanism == SaslMechanism::OAuthBearer {
            return Tokens::load(entry, get)
                .map(|tokens| Login::Token(Box::new(tokens)))
                .map_err(config_error);
        }
        if mechanism == SaslMechanism::Gssapi {
            let tickets =
                Tickets::load(&entry, get).map_err(|error| config_error(format!("Kerberos: {error}")))?;
            return Ok(Login::Kerberos(tickets));
        }
        let option = |key: &str| {
            let value = entry.option(key).filter(|value| !value.is_empty()).map(str::to_owned);
            value.ok_or_else(|| config_error(format!("sasl.jaas.config has no {key}")))
        };
        let by_token = entry.option("tokenauth").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        if by_token && mechanism == SaslMechanism::Plain {
            return Err(config_error(
                "sasl.jaas.config: tokenauth=true requires SCRAM: set sasl.mechanism=SCRAM-SHA-256 or SCRAM-SHA-512",
            ));
        }
        Ok(Login::Password { mechanism, user: option("username")?, password: option("password")?, by_token })
    }
}

/// An authentication failure. This type distinguishes it from a `PermissionDenied` error of the operating
/// system.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct AuthenticationFailure(String);

impl AuthenticationFailure {
    pub(crate) fn new(text: impl Into<String>) -> AuthenticationFailure {
        AuthenticationFailure(text.into())
    }
}

fn denied(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, AuthenticationFailure::new(text))
}

fn kerberos_error(error: KerberosError) -> io::Error {
    if error.kind() == ErrorKind::Temporary { io::Error::other(error) } else { denied(error.to_string()) }
}

fn invalid_exchange(error: impl fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid SASL exchange: {error}"))
}

impl Protection {
    async fn authenticate<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: &mut S,
        server: (&str, IpAddr),
        client_id: &str,
    ) -> io::Result<i64> {
        let Some(login) = &self.login else { return Ok(0) };
        let mechanism = login.mechanism();
        let mut exchange = SaslExchange { stream, client_id, correlation_id: 0 };
        let response = exchange
            .call(HANDSHAKE, &SaslHandshakeRequest { mechanism: mechanism.name().to_owned() })
            .await?;
        let enabled = response.mechanisms.join(", ");
        match ErrorCode::from_i16(response.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::UnsupportedSaslMechanism) => {
                return Err(denied(format!(
                    "Client SASL mechanism '{mechanism}' not enabled in the server, enabled mechanisms are [{enabled}]"
                )));
            }
            _ => {
                return Err(denied(format!(
                    "Unexpected handshake request with client mechanism {mechanism}, enabled mechanisms are [{enabled}]"
                )));
            }
        }
        let (user, password, by_token) = match login {
            Login::Password { user, password, by_token, .. } => (user, password, *by_token),
            Login::Token(tokens) => return exchange.bearer(tokens).await,
            Login::Kerberos(tickets) => return exchange.kerberos(tickets, server).await,
        };
        let SaslMechanism::Scram(hash) = mechanism else {
            return Ok(exchange.token(plain::message(user, password)).await?.1);
        };
        let nonce = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
        let client = scram::Client::new(hash, user, password, &nonce);
        let client = if by_token { client.by_token() } else { client };
        let (challenge, _) = exchange.token(client.first()).await?;
        let (proof, proven) = client.respond(&challenge).map_err(|error| denied(error.to_string()))?;
        let (last, lifetime_ms) = exchange.token(proof).await?;
        proven.verify(&last).map_err(|error| denied(error.to_string()))?;
        Ok(lifetime_ms)
    }
}

/// Sequential SASL requests on a stream that has no I/O task yet.
struct SaslExchange<'a, S> {
    stream: &'a mut S,
    client_id: &'a str,
    correlation_id: i32,
}

impl<S: AsyncRead + AsyncWrite + Unpin> SaslExchange<'_, S> {
    /// Sends one SASL token. Returns the server's token and, after the last step, the session lifetime.
    async fn token(&mut self, token: Vec<u8>) -> io::Result<(Bytes, i64)> {
        let request = SaslAuthenticateRequest { auth_bytes: token.into() };
        let response = self.call(AUTHENTICATE, &request).await?;
        if response.error_code == ErrorCode::None.code() {
            return Ok((response.auth_bytes, response.session_lifetime_ms));
        }
        Err(denied(response.error_message.unwrap_or_else(|| "SASL Authentication failed.".to_owned())))
    }

    /// Authenticates with OAUTHBEARER. On failure the server sends the reason as a challenge, and an error
    /// after the client acknowledges it.
    async fn bearer(&mut self, tokens: &Tokens) -> io::Result<i64> {
        let (response, lifetime_ms) = self.token(tokens.message().await?).await?;
        if response.is_empty() {
            return Ok(lifetime_ms);
        }
        tokens.forget().await;
        self.token(oauthbearer::ACKNOWLEDGED.to_vec()).await?;
        Err(denied(String::from_utf8_lossy(&response)))
    }

    /// Authenticates with GSSAPI. If the server rejects a cached ticket, the error is one that callers retry, because
    /// a new ticket may have the server's new key.
    async fn kerberos(&mut self, tickets: &Tickets, (host, address): (&str, IpAddr)) -> io::Result<i64> {
        let (ticket, is_cached) = match tickets.cached(host, address) {
            Some(ticket) => (ticket, true),
            None => (tickets.fetch(host, address).await.map_err(kerberos_error)?, false),
        };
        match self.gssapi(&ticket).await {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                tickets.forget(host);
                let retried =
                    |error| io::Error::other(format!("{error}; discarding the cached Kerberos ticket"));
                Err(if is_cached { retried(error) } else { error })
            }
            result => result,
        }
    }

    async fn gssapi(&mut self, ticket: &Credential) -> io::Result<i64> {
        let started = SaslClient::start(ticket, ottla_base::clock::now_ms(), &kerberos::random);
        let (mut client, mut token) = started.map_err(kerberos_error)?;
        loop {
            let (challenge, lifetime_ms) = self.token(token).await?;
            if client.is_complete() {
                return Ok(lifetime_ms);
            }
            token = client.receive(&challenge).map_err(kerberos_error)?;
        }
    }

    async fn call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        let api = ApiKey::from_i16(R::KEY).expect("CLIENT-13 every request has an API key");
        self.correlation_id += 1;
        let mut frame = vec![0; LENGTH_BYTES];
        let head = RequestHead {
            api,
            version,
            correlation_id: self.correlation_id,
            client_id: Some(self.client_id),
        };
        head.write(&mut frame).map_err(invalid_exchange)?;
        request.encode(&mut frame, version).map_err(invalid_exchange)?;
        let length = (frame.len() - LENGTH_BYTES) as i32;
        frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        self.stream.write_all(&frame).await?;
        self.stream.flush().await?;
        let length = self.stream.read_i32().await?;
        let length = usize::try_from(length).ok().filter(|length| *length <= MAX_RESPONSE_BYTES);
        let mut response =
            vec![0; length.ok_or_else(|| invalid_exchange("the response length is out of range"))?];
        self.stream.read_exact(&mut response).await?;
        let mut r = Reader::new(&response, version, false);
        if r.i32().map_err(invalid_exchange)? != self.correlation_id {
            return Err(invalid_exchange("the response has the wrong correlation id"));
        }
        R::Response::decode(r.rest(), version).map_err(invalid_exchange)
    }
}

#[cfg(test)]
mod tests {
    use ottla_security::tls::{ClientAuth, distinguished_name};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    fn stores(lines: &str) -> impl Fn(&str) -> Option<String> {
        let dir = format!("{}/../internal/security/tests/stores/", env!("CARGO_MANIFEST_DIR"));
        let lines: Vec<String> =
            lines.split(' ').map(|line| format!("ssl.{}", line.replace('$', &dir))).collect();
        move |key| lines.iter().find_map(|line| line.strip_prefix(key)?.strip_prefix('=').map(str::to_owned))
    }

    #[tokio::test]
    async fn reloaded_certificate_is_used_for_new_connections() {
        const TRUST: &str = "truststore.location=$trust.jks";
        const OWN: &str = "keystore.location=$java.p12 keystore.password=store-secret";
        let server =
            tls::server(&stores(&format!("{OWN} {TRUST}")), ClientAuth::Requested).expect("a server");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let at = listener.local_addr().expect("its address");
        let security = Security::load(SecurityProtocol::Ssl, &stores(TRUST)).expect("a client");
        let of_others = security.clone();
        let comes_as = async || {
            let stream = TcpStream::connect(at).await.expect("a connection");
            let accepted = async {
                let stream = listener.accept().await.expect("a client").0;
                TlsAcceptor::from(server.clone()).accept(stream).await.expect("its handshake")
            };
            let (accepted, entered) = tokio::join!(accepted, of_others.enter(stream, "localhost", "test"));
            entered.expect("the server's part");
            let shown = accepted.get_ref().1.peer_certificates();
            shown.and_then(|chain| distinguished_name(&chain[0]))
        };
        assert_eq!(comes_as().await, None);
        security.renew(&stores(&format!("{OWN} {TRUST}"))).expect("a store that is there");
        let name = comes_as().await;
        assert!(name.is_some());
        security.renew(&stores("keystore.location=$none keystore.password=x")).expect_err("there is none");
        assert_eq!(comes_as().await, name, "as before");
    }
}
