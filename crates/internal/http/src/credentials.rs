//! Parses an Authorization header.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// The credentials of a request. They cannot be printed.
#[cfg_attr(test, derive(Debug, PartialEq))]
#[allow(missing_debug_implementations)]
pub enum Credentials {
    /// The scheme Basic.
    Password {
        /// The user name, which is not empty.
        user: String,
        /// The password.
        password: String,
    },
    /// The scheme Bearer.
    Token(String),
}

impl Credentials {
    /// Returns `None` for another scheme, or if the value is malformed.
    pub fn parse(authorization: &str) -> Option<Credentials> {
        let password = basic(authorization).map(|(user, password)| Credentials::Password { user, password });
        password.or_else(|| bearer(authorization).map(|token| Credentials::Token(token.to_owned())))
    }
}

/// Parses `Bearer ...`, accepting only the characters that RFC 6750 allows.
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    let token = token.trim();
    let is_sign = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty() && token.bytes().all(is_sign))
        .then_some(token)
}

/// Parses `Basic ...` into a user name and password.
fn basic(authorization: &str) -> Option<(String, String)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    let decoded = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let text = String::from_utf8(decoded).ok()?;
    let (user, password) = text.split_once(':')?;
    (!user.is_empty() && !text.contains('\0')).then(|| (user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bearer_tokens_are_parsed() {
        assert_eq!(
            Credentials::parse("bearer  a-1.b_2.c="),
            Some(Credentials::Token("a-1.b_2.c=".to_owned()))
        );
        for wrong in ["Bearer", "Bearer ", "Bearer a b", "Bearer a\"b", "Bearer a\x01k=v", "Token a"] {
            assert_eq!(Credentials::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn basic_credentials_are_parsed() {
        let pair = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
        assert_eq!(basic("Basic YWxpY2U6YTpi"), pair("alice", "a:b"));
        assert_eq!(basic("basic w6Q6w7Y="), pair("ä", "ö"));
        for wrong in
            ["", "Basic", "Basic !", "Basic YWxpY2U=", "Basic OmE=", "Bearer YWxpY2U6YTpi", "Basic YQBiOmM="]
        {
            assert_eq!(basic(wrong), None, "{wrong}");
        }
    }
}
