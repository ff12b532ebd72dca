//! SASL/PLAIN (RFC 4616), with the error messages of Kafka's `PlainSaslServer`.

use subtle::ConstantTimeEq;

use super::{AuthenticationError, Users};

/// Builds the client's message.
#[must_use]
pub fn message(user: &str, password: &str) -> Vec<u8> {
    format!("\0{user}\0{password}").into_bytes()
}

/// Checks the credentials in `message` and returns the user name.
///
/// Java reads `.properties` files as ISO-8859-1, so a Java client with a UTF-8 file sends each byte of a non-ASCII name or
/// password as a character of its own. That form is accepted too, and yields the same user.
///
/// # Errors
/// Returns [`AuthenticationError`] for the first check that fails, in Kafka's order.
pub fn verify(message: &[u8], users: &dyn Users) -> Result<String, AuthenticationError> {
    let fail = |text: &str| Err(AuthenticationError::Told(text.to_owned()));
    let text = String::from_utf8_lossy(message);
    let parts: Vec<&str> = text.splitn(4, '\0').collect();
    let [authorization_id, user, password] = parts[..] else {
        return Err(AuthenticationError::Told(format!(
            "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
            parts.len()
        )));
    };
    if user.is_empty() {
        return fail("Authentication failed: username not specified");
    }
    if password.is_empty() {
        return fail("Authentication failed: password not specified");
    }
    let name = as_utf8(user).filter(|_| users.password(user).is_none()).unwrap_or_else(|| user.to_owned());
    let known = users.password(&name);
    // An unknown user is compared too, so that both take the same time.
    let expected = known.unwrap_or(user).as_bytes();
    let repaired = as_utf8(password);
    let equal = expected.ct_eq(password.as_bytes())
        | expected.ct_eq(repaired.as_deref().unwrap_or(password).as_bytes());
    if known.is_none() || !bool::from(equal) {
        return fail("Authentication failed: Invalid username or password");
    }
    if !authorization_id.is_empty() && authorization_id != user {
        return fail(
            "Authentication failed: Client requested an authorization id that is different from username",
        );
    }
    Ok(name)
}

/// The original of a UTF-8 text that was decoded as ISO-8859-1; `None` if `text` cannot be the result of that.
fn as_utf8(text: &str) -> Option<String> {
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
    String::from_utf8(bytes?).ok()
}

#[cfg(test)]
mod tests {
    use super::super::scram::{Credential, Hash};
    use super::*;

    struct Bob;

    impl Users for Bob {
        fn password(&self, user: &str) -> Option<&str> {
            (user == "bob").then_some("bob-secret").or((user == "jörg").then_some("비밀"))
        }

        fn credential(&self, _: Hash, _: &str) -> Option<Credential> {
            None
        }
    }

    #[test]
    fn credentials_are_verified_with_kafka_error_messages() {
        let outcome_of = |message: &[u8]| verify(message, &Bob).map_err(|denied| denied.to_string());
        assert_eq!(outcome_of(&message("bob", "bob-secret")).as_deref(), Ok("bob"));
        assert_eq!(outcome_of(b"bob\0bob\0bob-secret").as_deref(), Ok("bob"));
        for (sent, expected) in [
            (&b"\0bob"[..], "Invalid SASL/PLAIN response: expected 3 tokens, got 2"),
            (b"\0bob\0x\0y\0z", "Invalid SASL/PLAIN response: expected 3 tokens, got 4"),
            (b"\0\0x", "Authentication failed: username not specified"),
            (b"\0bob\0", "Authentication failed: password not specified"),
            (b"\0bob\0wrong", "Authentication failed: Invalid username or password"),
            (b"\0eve\0eve", "Authentication failed: Invalid username or password"),
            (
                b"eve\0bob\0bob-secret",
                "Authentication failed: Client requested an authorization id that is different from username",
            ),
        ] {
            assert_eq!(outcome_of(sent), Err(expected.to_owned()));
        }
    }

    #[test]
    fn credentials_that_java_read_as_latin1_are_accepted() {
        let latin1 = |text: &str| text.bytes().map(char::from).collect::<String>();
        assert_eq!(verify(&message("jörg", "비밀"), &Bob).as_deref(), Ok("jörg"));
        assert_eq!(verify(&message(&latin1("jörg"), &latin1("비밀")), &Bob).as_deref(), Ok("jörg"));
        for wrong in [latin1("비밀번호"), latin1(&latin1("비밀")), "??".to_owned()] {
            assert!(verify(&message("jörg", &wrong), &Bob).is_err(), "{wrong}");
        }
    }
}
