//! The client's OAUTHBEARER messages (Kafka's `OAuthBearerClientInitialResponse`).

use crate::sasl::AuthenticationError;

/// The client's reply to an error challenge, which lets the server end the exchange.
pub const ACKNOWLEDGED: &[u8] = b"\x01";

const MALFORMED: AuthenticationError = AuthenticationError::Kept("Invalid OAUTHBEARER client first message");
const SCHEME: AuthenticationError =
    AuthenticationError::Kept("Invalid scheme in OAUTHBEARER client first message: it has to be Bearer");

/// Builds the client's first message from a token and SASL extensions.
#[must_use]
pub fn message<'a>(token: &str, extensions: impl IntoIterator<Item = (&'a str, &'a str)>) -> Vec<u8> {
    let more: String = extensions.into_iter().map(|(key, value)| format!("{key}={value}\x01")).collect();
    format!("n,,\x01auth=Bearer {token}\x01{more}\x01").into_bytes()
}

/// The parsed first message of a client.
pub(super) struct ClientFirst<'a> {
    pub(super) authorization_id: &'a str,
    pub(super) token: &'a str,
}

impl ClientFirst<'_> {
    pub(super) fn parse(message: &[u8]) -> Result<ClientFirst<'_>, AuthenticationError> {
        let text = std::str::from_utf8(message).map_err(|_| MALFORMED)?;
        let (authorization_id, rest) =
            text.strip_prefix("n,").and_then(|rest| rest.split_once(",\x01")).ok_or(MALFORMED)?;
        let authorization_id = match authorization_id {
            "" => "",
            given => given.strip_prefix("a=").ok_or(MALFORMED)?,
        };
        let pairs = rest.strip_suffix("\x01\x01").ok_or(MALFORMED)?;
        let mut token = None;
        for pair in pairs.split('\x01') {
            let (key, value) = pair.split_once('=').ok_or(MALFORMED)?;
            if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) {
                return Err(MALFORMED);
            }
            if key == "auth" && token.replace(value).is_some() {
                return Err(MALFORMED);
            }
        }
        let (scheme, token) = token.and_then(|auth| auth.split_once(' ')).ok_or(MALFORMED)?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(SCHEME);
        }
        Ok(ClientFirst { authorization_id, token: token.trim_start_matches(' ') })
    }
}
