//! Basic and Bearer authentication with the users and the token issuer of a SASL listener.

use std::num::NonZeroU32;
use std::sync::Arc;

use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use ottla_config::{Listener, NodeConfig};
use ottla_http::Credentials;

use ottla_security::Principal;
use ottla_security::sasl::SaslMechanism;
use ottla_security::sasl::scram::{DEFAULT_ITERATIONS, Hash};
use parking_lot::Mutex;
use subtle::ConstantTimeEq as _;

use super::PortKind;
use super::connections::Client;
use crate::lifecycle::clock::wall_ms;
use crate::security::issuer::Bearer;
use crate::security::{Sasl, SecurityConfig};
use crate::start_error::StartError;

/// How long a connection's token is not verified again. The issuer may have withdrawn its key meanwhile.
const TOKEN_RECHECK_MS: i64 = 10_000;
const INVALID_PASSWORD: &str = "invalid username or password";

/// The last successful authentication of a connection. A proxy may send the requests of many users over one.
#[derive(Default)]
pub(super) struct LastLogin(Mutex<Option<Login>>);

struct Login {
    header: Vec<u8>,
    /// The listener's configuration at the time. A changed PLAIN password replaces it.
    rules: Arc<SecurityConfig>,
    principal: Principal,
    proof: Proof,
}

/// What a login depends on, besides the listener's configuration.
enum Proof {
    Plain,
    /// The credential's key in the metadata, and its stored key.
    Scram((i8, String), Vec<u8>),
    Token {
        until_ms: i64,
    },
}

/// Why a request has no principal, with the message for its client.
pub(crate) enum Rejection {
    Unauthenticated(&'static str),
    Overloaded(&'static str),
}

enum Failure {
    /// The reason is only logged.
    Invalid(String),
    Overloaded,
}

fn invalid(why: &str) -> Failure {
    Failure::Invalid(why.to_owned())
}

fn accepts_passwords(sasl: &Sasl) -> bool {
    sasl.mechanisms
        .iter()
        .any(|(mechanism, _)| matches!(mechanism, SaslMechanism::Plain | SaslMechanism::Scram(_)))
}

/// Returns the verifier of signed tokens. Anyone can forge an unsigned one.
fn issuer(sasl: &Sasl) -> Option<&Bearer> {
    sasl.bearer.as_ref().filter(|bearer| matches!(bearer, Bearer::Signed(_)))
}

/// Rejects a SASL listener through which no client could authenticate over HTTP.
pub(super) fn check_mechanisms(
    kind: &PortKind,
    config: &NodeConfig,
    listener: &Listener,
) -> Result<(), StartError> {
    // The listener reports its own errors.
    let sasl = SecurityConfig::of(config, listener).ok().and_then(|rules| rules.sasl);
    if sasl.is_none_or(|sasl| accepts_passwords(&sasl) || issuer(&sasl).is_some()) {
        return Ok(());
    }
    Err(StartError::setting(format!(
        "{}security.listener.name: listener {} has no mechanism that {} supports; name a listener with PLAIN, SCRAM, signed OAUTHBEARER tokens or client certificates",
        kind.prefix, listener.name, kind.name
    )))
}

/// Returns the values of WWW-Authenticate.
pub(crate) fn challenges(client: &Client) -> impl Iterator<Item = HeaderValue> + use<> {
    let rules = client.shared.security.as_ref().map(|security| security.current.load_full());
    let sasl = rules.as_ref().and_then(|rules| rules.sasl.as_ref());
    let realm = client.shared.kind.realm;
    let basic =
        sasl.is_some_and(accepts_passwords).then(|| format!(r#"Basic realm="{realm}", charset="UTF-8""#));
    let bearer = sasl.and_then(issuer).map(|_| format!(r#"Bearer realm="{realm}""#));
    basic.into_iter().chain(bearer).filter_map(|challenge| challenge.try_into().ok())
}

/// Returns the principal of a request.
pub(crate) async fn authenticate(client: &Client, headers: &HeaderMap) -> Result<Principal, Rejection> {
    let Some(security) = client.shared.security.as_ref().filter(|it| it.listener.protocol.uses_sasl()) else {
        return Ok(client.principal.clone());
    };
    let rules = security.current.load_full();
    let (Some(sasl), Some(header)) = (&rules.sasl, headers.get(AUTHORIZATION)) else {
        return Err(Rejection::Unauthenticated(
            "authentication is required: send the credentials of a Kafka user",
        ));
    };
    let is_same = |login: &Login| {
        bool::from(login.header.ct_eq(header.as_bytes()))
            && Arc::ptr_eq(&login.rules, &rules)
            && login.proof.holds(client)
    };
    let known =
        client.login.0.lock().as_ref().filter(|login| is_same(login)).map(|login| login.principal.clone());
    if let Some(principal) = known {
        return Ok(principal);
    }
    // Boxed, because most requests do not get here.
    match Box::pin(verify(client, sasl, header.to_str().unwrap_or_default())).await {
        Ok((principal, proof)) => {
            let login =
                Login { header: header.as_bytes().to_vec(), rules, principal: principal.clone(), proof };
            *client.login.0.lock() = Some(login);
            Ok(principal)
        }
        Err(Failure::Overloaded) => {
            Err(Rejection::Overloaded("too many passwords are waiting to be checked"))
        }
        Err(Failure::Invalid(why)) => {
            let user = existing_user(client, sasl, header.to_str().unwrap_or_default());
            client.shared.log_failed_user(client.address, user.as_deref(), &why);
            tokio::time::sleep(sasl.failure_delay).await;
            Err(Rejection::Unauthenticated(
                "authentication failed: the credentials are invalid; the broker's log has the reason",
            ))
        }
    }
}

/// Returns the user that a header names, if there is such a user. Any other name could be a password in the wrong field.
fn existing_user(client: &Client, sasl: &Sasl, header: &str) -> Option<String> {
    let Credentials::Password { user, .. } = Credentials::parse(header)? else { return None };
    sasl.knows(&client.shared.node.metadata.image(), &user).then_some(user)
}

impl Proof {
    fn holds(&self, client: &Client) -> bool {
        match self {
            Proof::Plain => true,
            Proof::Scram(key, stored) => client
                .shared
                .node
                .metadata
                .image()
                .scram
                .get(key)
                .is_some_and(|known| known.stored_key[..] == stored[..]),
            Proof::Token { until_ms } => wall_ms() < *until_ms,
        }
    }
}

async fn verify(client: &Client, sasl: &Sasl, header: &str) -> Result<(Principal, Proof), Failure> {
    let credentials = Credentials::parse(header);
    let (user, password) = match &credentials {
        Some(Credentials::Password { user, password }) => (user, password),
        Some(Credentials::Token(token)) => return verify_token(sasl, token).await,
        None => {
            return Err(invalid("the Authorization header has neither Basic credentials nor a Bearer token"));
        }
    };
    if password.is_empty() {
        return Err(invalid(INVALID_PASSWORD));
    }
    let is_plain =
        sasl.passwords.get(user).is_some_and(|known| known.as_bytes().ct_eq(password.as_bytes()).into());
    let proof = if is_plain { Proof::Plain } else { verify_scram(client, sasl, user, password).await? };
    Ok((Principal::user(user), proof))
}

/// Derives the stored key for each SCRAM mechanism of the listener. A missing credential costs a derivation too, so that
/// the time of a failure does not show which users exist.
async fn verify_scram(client: &Client, sasl: &Sasl, user: &str, password: &str) -> Result<Proof, Failure> {
    let image = client.shared.node.metadata.image();
    let mut candidates: Vec<(Hash, Vec<u8>, i32, Vec<u8>)> = Vec::new();
    for (mechanism, _) in &sasl.mechanisms {
        let SaslMechanism::Scram(hash) = *mechanism else { continue };
        match image.scram.get(&(hash.code(), user.to_owned())) {
            Some(known) => {
                candidates.insert(0, (hash, known.salt.to_vec(), known.iterations, known.stored_key.to_vec()))
            }
            // No key is empty.
            None => candidates.push((hash, b"unknown user".to_vec(), DEFAULT_ITERATIONS, Vec::new())),
        }
    }
    drop(image);
    if candidates.is_empty() {
        return Err(invalid(INVALID_PASSWORD));
    }
    let (user, password) = (user.to_owned(), password.to_owned());
    let derive = move || {
        candidates.into_iter().find_map(|(hash, salt, iterations, stored)| {
            let iterations = NonZeroU32::new(iterations.try_into().ok()?)?;
            let keys = hash.keys(&hash.salted_password(&password, &salt, iterations));
            bool::from(keys.stored.ct_eq(&stored)).then(|| Proof::Scram((hash.code(), user.clone()), stored))
        })
    };
    let proof = client.shared.key_derivations.run(derive).await.ok_or(Failure::Overloaded)?;
    proof.ok_or_else(|| invalid(INVALID_PASSWORD))
}

async fn verify_token(sasl: &Sasl, token: &str) -> Result<(Principal, Proof), Failure> {
    let issuer =
        issuer(sasl).ok_or_else(|| invalid("the listener does not accept signed OAUTHBEARER tokens"))?;
    // It finds the key's ID in a SASL message.
    issuer.prepare(format!("n,,\x01auth=Bearer {token}\x01\x01").as_bytes()).await;
    let now_ms = wall_ms();
    let identity = issuer.verify(token, now_ms).map_err(|error| Failure::Invalid(error.why))?;
    let until_ms = identity.expires_ms.unwrap_or(i64::MAX).min(now_ms + TOKEN_RECHECK_MS);
    Ok((Principal::user(&identity.user), Proof::Token { until_ms }))
}
