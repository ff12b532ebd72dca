//! The server's side (Kafka's `OAuthBearerSaslServer`): a token that is refused is answered in JSON first, and the login
//! ends when the client has read that.

use super::message::ClientFirst;
use crate::sasl::{Denied, Identity, Users};

/// What comes of a client's message.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Why the token is refused; the client has one more message.
    Challenge(Vec<u8>),
    /// The token is good.
    Done(Identity),
}

/// One login.
#[derive(Debug, Default)]
pub struct Server {
    /// What the client was told, and what is for the log.
    refused: Option<(String, String)>,
}

impl Server {
    /// Why the token was refused, for the log, while the client's last message is waited for.
    #[must_use]
    pub fn refusal(&self) -> Option<&str> {
        self.refused.as_ref().map(|(_, kept)| kept.as_str())
    }

    /// Takes the next message, at `now_ms` since 1970.
    ///
    /// # Errors
    /// [`Denied`]; the login is over then.
    pub fn receive(&mut self, message: &[u8], users: &dyn Users, now_ms: i64) -> Result<Step, Denied> {
        if let Some((told, kept)) = self.refused.take() {
            return Err(Denied::Both { told, kept });
        }
        let first = ClientFirst::parse(message)?;
        match users.bearer(first.token, now_ms) {
            Ok(who) if first.authorization_id.is_empty() || first.authorization_id == who.user => {
                Ok(Step::Done(who))
            }
            Ok(who) => Err(Denied::Told(format!(
                "Authentication failed: Client requested an authorization id ({}) that is different from the token's principal name ({})",
                first.authorization_id, who.user
            ))),
            Err(refused) => {
                let told = refused.json();
                self.refused = Some((told.clone(), refused.why));
                Ok(Step::Challenge(told.into_bytes()))
            }
        }
    }
}
