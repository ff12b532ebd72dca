//! Signatures of tokens, and the keys of their issuer.

use std::sync::Once;

use jsonwebtoken::crypto::aws_lc::DEFAULT_PROVIDER;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, JwkSet, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Validation, decode, decode_header};
use serde_json::{Map, Value};
use thiserror::Error;

use super::token::Refused;

/// An issuer's public keys (RFC 7517).
#[derive(Debug, Clone)]
pub struct KeySet(Vec<Jwk>);

/// A text that is no set of keys, or has none that could verify a token.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeySetError {
    /// It is something else.
    #[error("this is no JWKS: {0}")]
    Unread(String),
    /// There is nothing in it that is of use.
    #[error("this JWKS has no public RSA, EC or Ed25519 key for signatures")]
    Empty,
}

impl KeySet {
    /// Reads `{"keys": [...]}`. Keys of other kinds are left out: shared secrets above all, which whoever reads them could
    /// sign with.
    ///
    /// # Errors
    /// [`KeySetError`].
    pub fn parse(text: &str) -> Result<KeySet, KeySetError> {
        let set: JwkSet =
            serde_json::from_str(text).map_err(|error| KeySetError::Unread(error.to_string()))?;
        let verifies = |key: &Jwk| {
            family(key).is_some() && !matches!(key.common.public_key_use, Some(PublicKeyUse::Encryption))
        };
        let keys: Vec<Jwk> = set.keys.into_iter().filter(verifies).collect();
        if keys.is_empty() { Err(KeySetError::Empty) } else { Ok(KeySet(keys)) }
    }

    /// Whether a key has this id.
    #[must_use]
    pub fn has(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.common.key_id.as_deref() == Some(id))
    }
}

/// The id of the key that signed the token in a client's message, if it names one.
#[must_use]
pub fn key_id(message: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(message);
    let (_, rest) = text.split_once("auth=")?;
    let token = rest.split('\x01').next()?.split_once(' ')?.1.trim();
    decode_header(token).ok()?.kid
}

/// The claims of a token that one of the keys has signed.
pub(super) fn claims(token: &str, keys: &KeySet) -> Result<Map<String, Value>, Refused> {
    static PROVIDER: Once = Once::new();
    // Where the program has one of its own already, that one counts.
    PROVIDER.call_once(|| _ = DEFAULT_PROVIDER.install_default());
    // `none` is no algorithm to the library, either.
    let Ok(head) = decode_header(token) else {
        return Err(Refused::because(
            "the token has no head that names a known algorithm: unsigned ones are refused",
        ));
    };
    if head.alg.family() == AlgorithmFamily::Hmac {
        return Err(Refused::because(format!(
            "the token is signed by {:?}, which is not taken here",
            head.alg
        )));
    }
    let fits = |key: &&Jwk| {
        family(key) == Some(head.alg.family())
            && key.common.key_algorithm.is_none_or(|own| own == KeyAlgorithm::from(head.alg))
    };
    let is_meant = |key: &&Jwk| head.kid.is_none() || key.common.key_id == head.kid;
    if let Some(id) = &head.kid
        && !keys.has(id)
    {
        let why =
            format!("the issuer's keys have none with the id that the token names ({})", id.escape_debug());
        return Err(Refused { unknown_key: true, ..Refused::because(why) });
    }
    let mut checks = Validation::new(head.alg);
    // Times and audience are looked at with the clock and the words of Kafka.
    (checks.validate_exp, checks.validate_nbf, checks.validate_aud) = (false, false, false);
    checks.required_spec_claims.clear();
    for key in keys.0.iter().filter(is_meant).filter(fits) {
        let Ok(key) = DecodingKey::from_jwk(key) else { continue };
        if let Ok(read) = decode::<Map<String, Value>>(token, &key, &checks) {
            return Ok(read.claims);
        }
    }
    Err(Refused::because(format!("no key of the issuer has signed the token by {:?}", head.alg)))
}

/// The algorithms that a key is for; none for a shared secret.
fn family(key: &Jwk) -> Option<AlgorithmFamily> {
    match &key.algorithm {
        AlgorithmParameters::RSA(_) => Some(AlgorithmFamily::Rsa),
        AlgorithmParameters::EllipticCurve(_) => Some(AlgorithmFamily::Ec),
        AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
            Some(AlgorithmFamily::Ed)
        }
        _ => None,
    }
}
