//! Token signatures (JWS, RFC 7515) and the issuer's public keys (JWKS, RFC 7517).
//!
//! Keys are read as leniently as Kafka's jose4j reads them, because issuers write numbers with base64 padding, with a sign
//! byte, or without leading zeros.

use aws_lc_rs::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, URL_SAFE_NO_PAD};
use serde_json::{Map, Value};
use thiserror::Error;

use super::token::TokenError;

const RSA_ALGORITHMS: [&str; 6] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];
const OTHER_ALGORITHMS: [&str; 4] = ["ES256", "ES384", "ES512", "EdDSA"];
const MIN_RSA_BITS: usize = 2_048;

/// An issuer's public keys (RFC 7517). The default is the empty set, which verifies no token.
#[derive(Debug, Clone, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, Clone)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the issuer allows for this key, if it names one.
    algorithm: Option<String>,
    material: Material,
}

#[derive(Debug, Clone)]
enum Material {
    /// Big-endian numbers without leading zeros.
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point, and the one algorithm that uses its curve.
    Ec {
        algorithm: &'static str,
        point: Vec<u8>,
    },
    Ed25519(Vec<u8>),
}

/// The error for an invalid or unusable JWKS.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum KeySetError {
    /// The text is not a JWKS.
    #[error("invalid JWKS: {0}")]
    Unread(String),
    /// The JWKS has no key that could verify a signature.
    #[error("this JWKS has no public RSA, EC or Ed25519 key for signatures")]
    Empty,
}

impl KeySet {
    /// Reads `{"keys": [...]}`. Malformed keys and keys of other types are skipped. That includes shared secrets, because
    /// every reader of the set could sign with them.
    ///
    /// # Errors
    /// [`KeySetError`].
    pub fn parse(text: &str) -> Result<KeySet, KeySetError> {
        KeySet::parse_if(text, &|key| {
            key["use"] != "enc"
                && key["key_ops"].as_array().is_none_or(|all| all.iter().any(|op| op == "verify"))
        })
    }

    /// Like [`KeySet::parse`], with the caller's rule for the keys that may verify signatures.
    pub(super) fn parse_if(text: &str, may_verify: &dyn Fn(&Value) -> bool) -> Result<KeySet, KeySetError> {
        let set: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|error| KeySetError::Unread(error.to_string()))?;
        let Some(listed) = set["keys"].as_array() else {
            return Err(KeySetError::Unread("it has no array named \"keys\"".to_owned()));
        };
        let keys: Vec<Key> = listed.iter().filter(|key| may_verify(key)).filter_map(Key::parse).collect();
        if keys.is_empty() { Err(KeySetError::Empty) } else { Ok(KeySet(keys)) }
    }

    /// Whether a key has this id.
    #[must_use]
    pub fn has(&self, id: &str) -> bool {
        self.0.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Whether the set has no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Key {
    fn parse(key: &Value) -> Option<Key> {
        let text = |name: &str| key[name].as_str();
        let curve = |algorithm, width: usize| {
            let mut point = vec![4];
            for coordinate in [number(text("x")?)?, number(text("y")?)?] {
                point.resize(point.len() + width.checked_sub(coordinate.len())?, 0);
                point.extend(coordinate);
            }
            Some(Material::Ec { algorithm, point })
        };
        let material = match (text("kty")?, text("crv")) {
            ("RSA", _) => Material::Rsa { modulus: number(text("n")?)?, exponent: number(text("e")?)? },
            ("EC", Some("P-256")) => curve("ES256", 32)?,
            ("EC", Some("P-384")) => curve("ES384", 48)?,
            ("EC", Some("P-521")) => curve("ES512", 66)?,
            ("OKP", Some("Ed25519")) => Material::Ed25519(octets(text("x")?)?),
            _ => return None,
        };
        Some(Key { id: text("kid").map(str::to_owned), algorithm: text("alg").map(str::to_owned), material })
    }

    fn is_for(&self, algorithm: &str) -> bool {
        match &self.material {
            Material::Rsa { .. } => {
                RSA_ALGORITHMS.contains(&algorithm)
                    && self.algorithm.as_ref().is_none_or(|own| own == algorithm)
            }
            // A curve has one algorithm, whatever the issuer calls it.
            Material::Ec { algorithm: own, .. } => *own == algorithm,
            Material::Ed25519(_) => algorithm == "EdDSA",
        }
    }

    /// The size of an RSA key that is too short to be trusted.
    fn weak_bits(&self) -> Option<usize> {
        let Material::Rsa { modulus, .. } = &self.material else { return None };
        let bits = modulus.first().map_or(0, |first| modulus.len() * 8 - first.leading_zeros() as usize);
        (bits < MIN_RSA_BITS).then_some(bits)
    }

    fn verifies(&self, algorithm: &str, message: &[u8], signature: &str) -> bool {
        let Ok(signature) = URL_SAFE_NO_PAD.decode(signature) else { return false };
        let by_curve = |point, curve: &'static dyn VerificationAlgorithm| {
            UnparsedPublicKey::new(curve, point).verify(message, &signature)
        };
        let verified = match (&self.material, algorithm) {
            (Material::Rsa { modulus, exponent }, _) => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                RsaPublicKeyComponents { n: modulus, e: exponent }.verify(parameters, message, &signature)
            }
            (Material::Ec { point, .. }, "ES256") => by_curve(point, &signature::ECDSA_P256_SHA256_FIXED),
            (Material::Ec { point, .. }, "ES384") => by_curve(point, &signature::ECDSA_P384_SHA384_FIXED),
            (Material::Ec { point, .. }, "ES512") => by_curve(point, &signature::ECDSA_P521_SHA512_FIXED),
            (Material::Ed25519(point), "EdDSA") => by_curve(point, &signature::ED25519),
            _ => return false,
        };
        verified.is_ok()
    }
}

/// Decodes base64 in either alphabet, with or without padding and line breaks.
fn octets(text: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
    let text = text.replace('+', "-").replace('/', "_").replace(['=', ' ', '\r', '\n'], "");
    LENIENT.decode(text).ok()
}

/// Decodes an unsigned big-endian number and removes its leading zeros.
fn number(text: &str) -> Option<Vec<u8>> {
    Some(octets(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Decodes the header or the claims of a token.
fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Returns the key ID (`kid`) of the token in a client's first message. The token is not verified.
#[must_use]
pub fn key_id(message: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(message);
    let (_, rest) = text.split_once("\x01auth=")?;
    let token = rest.split('\x01').next()?.split_once(' ')?.1.trim();
    Some(object(token.split_once('.')?.0)?.get("kid")?.as_str()?.to_owned())
}

/// Verifies a token's signature against `keys` and returns its claims.
pub(super) fn claims(token: &str, keys: &KeySet) -> Result<Map<String, Value>, TokenError> {
    let malformed = || TokenError::because("the token is not a signed JWT");
    let (signed, signature) = token.rsplit_once('.').ok_or_else(malformed)?;
    let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
    let header = object(header).ok_or_else(malformed)?;
    let named = header.get("alg").and_then(Value::as_str);
    let supported = RSA_ALGORITHMS.into_iter().chain(OTHER_ALGORITHMS).find(|known| Some(*known) == named);
    let Some(algorithm) = supported else {
        return Err(TokenError::because(
            "the token is unsigned or uses an unsupported algorithm (alg): have the issuer sign with RSA, ECDSA or Ed25519",
        ));
    };
    if header.contains_key("crit") {
        return Err(TokenError::because(
            "the token requires header extensions that are not supported (crit)",
        ));
    }
    let id = match header.get("kid") {
        None | Some(Value::Null) => None,
        Some(id) => Some(id.as_str().ok_or_else(malformed)?),
    };
    if let Some(id) = id.filter(|id| !keys.has(id)) {
        let why = format!("the issuer's JWKS has no key with the token's key ID ({})", id.escape_debug());
        return Err(TokenError { unknown_key: true, ..TokenError::because(why) });
    }
    let mut why = format!("the token's {algorithm} signature does not match any key of the issuer");
    for key in keys.0.iter().filter(|key| (id.is_none() || key.id.as_deref() == id) && key.is_for(algorithm))
    {
        if let Some(bits) = key.weak_bits() {
            why = format!(
                "the issuer's RSA key has {bits} bits, which is unsafe: have the issuer sign with a key of at least {MIN_RSA_BITS} bits"
            );
        } else if key.verifies(algorithm, signed.as_bytes(), signature) {
            return object(claims).ok_or_else(malformed);
        }
    }
    Err(TokenError::because(why))
}
