//! The server side of OAUTHBEARER (Kafka's `OAuthBearerSaslServer`). A rejected token first gets a JSON error
//! challenge, and authentication fails when the client acknowledges it.

use super::message::ClientFirst;
use crate::sasl::{AuthenticationError, Identity, Users};

/// The result of processing a client message.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// The token is rejected. Send this JSON error; the client replies with one more message.
    Challenge(Vec<u8>),
    /// The token is valid.
    Done(Identity),
}

/// The server state of one OAUTHBEARER exchange.
#[derive(Debug, Default)]
pub struct Server {
    /// After a rejection: the message sent to the client, and the cause for the server log.
    refused: Option<(String, String)>,
}

impl Server {
    /// Returns why the token was rejected, for logging, while the client's acknowledgement is pending.
    #[must_use]
    pub fn pending_failure(&self) -> Option<&str> {
        self.refused.as_ref().map(|(_, kept)| kept.as_str())
    }

    /// Processes the next client message at Unix time `now_ms`.
    ///
    /// # Errors
    /// Returns [`AuthenticationError`] if authentication fails, which ends the exchange.
    pub fn receive(
        &mut self,
        message: &[u8],
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<Step, AuthenticationError> {
        if let Some((told, kept)) = self.refused.take() {
            return Err(AuthenticationError::Both { told, kept });
        }
        let first = ClientFirst::parse(message)?;
        match users.bearer(first.token, now_ms) {
            Ok(identity) if first.authorization_id.is_empty() || first.authorization_id == identity.user => {
                Ok(Step::Done(identity))
            }
            Ok(identity) => Err(AuthenticationError::Told(format!(
                "Authentication failed: Client requested an authorization id ({}) that is different from the token's principal name ({})",
                first.authorization_id, identity.user
            ))),
            Err(refused) => {
                let error_json = refused.json();
                self.refused = Some((error_json.clone(), refused.why));
                Ok(Step::Challenge(error_json.into_bytes()))
            }
        }
    }
}
