//! The four messages of SCRAM, as strict as Kafka's `ScramMessages`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::sasl::AuthenticationError;

/// `n,,` in base64: no channel binding.
pub(super) const NO_BINDING: &str = "biws";

pub(super) const MALFORMED: AuthenticationError = AuthenticationError::Kept("malformed SCRAM message");

/// `n,[a=id],n=user,r=nonce[,extension=value]*`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientFirst<'a> {
    pub(super) authorization_id: String,
    pub(super) user: String,
    pub(super) nonce: &'a str,
    pub(super) by_token: bool,
    /// The `client-first-message-bare`, which is part of the signed AuthMessage.
    pub(super) bare: &'a str,
}

impl<'a> ClientFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<ClientFirst<'a>> {
        let text = ascii(message)?;
        let (id, bare) = text.strip_prefix("n,")?.split_once(',')?;
        let authorization_id = if id.is_empty() { String::new() } else { name(id.strip_prefix("a=")?)? };
        let mut parts = bare.split(',');
        let user = name(parts.next()?.strip_prefix("n=")?)?;
        let nonce = nonce(parts.next()?)?;
        let mut by_token = false;
        for part in parts {
            if let ("tokenauth", value) = extension(part)? {
                // Kafka uses `Boolean.parseBoolean`, and clients send the option as it is written.
                by_token = value.eq_ignore_ascii_case("true");
            }
        }
        Some(ClientFirst { authorization_id, user, nonce, by_token, bare })
    }
}

/// `r=nonce,s=salt,i=iterations[,extension=value]*`.
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: i32,
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<ServerFirst<'a>> {
        let mut parts = ascii(message)?.split(',');
        let nonce = nonce(parts.next()?)?;
        let salt = STANDARD.decode(parts.next()?.strip_prefix("s=")?).ok()?;
        let iterations = parts.next()?.strip_prefix("i=")?.parse().ok()?;
        Some(ServerFirst { nonce, salt, iterations })
    }

    pub(super) fn text(&self) -> String {
        format!("r={},s={},i={}", self.nonce, STANDARD.encode(&self.salt), self.iterations)
    }
}

/// `c=binding,r=nonce[,extension=value]*,p=proof`.
pub(super) struct ClientFinal<'a> {
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
    /// The `client-final-message-without-proof`, which is part of the signed AuthMessage.
    pub(super) without_proof: &'a str,
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<ClientFinal<'a>> {
        let (without_proof, proof) = ascii(message)?.rsplit_once(",p=")?;
        let mut parts = without_proof.split(',');
        STANDARD.decode(parts.next()?.strip_prefix("c=")?).ok()?;
        let nonce = nonce(parts.next()?)?;
        for part in parts {
            extension(part)?;
        }
        Some(ClientFinal { nonce, proof: STANDARD.decode(proof).ok()?, without_proof })
    }
}

/// Parses the server-final message: `v=signature` or `e=error`.
pub(super) fn signature(message: &[u8]) -> Result<Vec<u8>, AuthenticationError> {
    let text = ascii(message).ok_or(MALFORMED)?;
    if let Some(error) = text.strip_prefix("e=") {
        return Err(AuthenticationError::Told(format!("the server reported the SCRAM error {error}")));
    }
    let first = text.split(',').next().unwrap_or_default();
    first.strip_prefix("v=").and_then(|value| STANDARD.decode(value).ok()).ok_or(MALFORMED)
}

/// Builds the server-final message.
pub(super) fn server_final(signature: &[u8]) -> Vec<u8> {
    format!("v={}", STANDARD.encode(signature)).into_bytes()
}

/// Builds the client-final message.
pub(super) fn client_final(without_proof: &str, proof: &[u8]) -> Vec<u8> {
    format!("{without_proof},p={}", STANDARD.encode(proof)).into_bytes()
}

/// Escapes a user name as a `saslname`.
pub(super) fn escaped(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn ascii(message: &[u8]) -> Option<&str> {
    let is_plain = message.iter().all(|byte| (1..=0x7f).contains(byte));
    if is_plain { std::str::from_utf8(message).ok() } else { None }
}

fn name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut out = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = part
            .strip_prefix("2C")
            .map(|rest| (',', rest))
            .or_else(|| Some(('=', part.strip_prefix("3D")?)))?;
        out.push(sign);
        out.push_str(rest);
    }
    Some(out).filter(|name| !name.is_empty())
}

fn nonce(part: &str) -> Option<&str> {
    part.strip_prefix("r=").filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|b| b.is_ascii_graphic()))
}

fn extension(part: &str) -> Option<(&str, &str)> {
    let (key, value) = part.split_once('=')?;
    let is_key = !key.is_empty() && key.bytes().all(|b| b.is_ascii_alphabetic());
    (is_key && !value.is_empty()).then_some((key, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message() {
        let read = ClientFirst::parse(b"n,a=a=2Cb,n=a=2Cb,r=abc,tokenauth=false,x=y=z").unwrap();
        assert_eq!((read.authorization_id.as_str(), read.user.as_str(), read.nonce), ("a,b", "a,b", "abc"));
        assert!(!read.by_token && read.bare == "n=a=2Cb,r=abc,tokenauth=false,x=y=z");
        for value in ["true", "True", "TRUE"] {
            assert!(ClientFirst::parse(format!("n,,n=u,r=r,tokenauth={value}").as_bytes()).unwrap().by_token);
        }
        for wrong in [
            &b"y,,n=u,r=r"[..],
            b"p=tls-unique,,n=u,r=r",
            b"n,,n=,r=r",
            b"n,,n=u=,r=r",
            b"n,,n=u=2x,r=r",
            b"n,,n=u,r=",
            b"n,,n=u",
            b"n,,n=u,r=r,1=x",
            b"n,,n=u,r=r,",
            b"n,,n=\xc3\xa9,r=r",
            b"n,,n=a\0b,r=r",
            b"",
        ] {
            assert_eq!(ClientFirst::parse(wrong), None, "{}", String::from_utf8_lossy(wrong));
        }
        assert_eq!(escaped("a=b,c"), "a=3Db=2Cc");
    }
}
