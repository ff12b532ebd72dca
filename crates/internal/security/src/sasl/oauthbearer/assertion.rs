//! The signed JWT with which a client proves its identity to a token endpoint (RFC 7523; KIP-1139 and KIP-1258), from the keys
//! `sasl.oauthbearer.assertion.*`.

use std::fmt;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};

use crate::stores::{Settings, StoreError, read_private_key};

const FILE: &str = "sasl.oauthbearer.assertion.file";
const ALGORITHM: &str = "sasl.oauthbearer.assertion.algorithm";
const KEY_FILE: &str = "sasl.oauthbearer.assertion.private.key.file";
const PASSPHRASE: &str = "sasl.oauthbearer.assertion.private.key.passphrase";
const TEMPLATE: &str = "sasl.oauthbearer.assertion.template.file";
const ISSUER: &str = "sasl.oauthbearer.assertion.claim.iss";
const HAS_ID: &str = "sasl.oauthbearer.assertion.claim.jti.include";
const CLAIMS: [(&str, &str); 3] = [
    ("aud", "sasl.oauthbearer.assertion.claim.aud"),
    ("iss", ISSUER),
    ("sub", "sasl.oauthbearer.assertion.claim.sub"),
];

/// The source of a client's assertions. Its files are read for every assertion, so they can be replaced at any time.
pub struct Assertions(Source);

enum Source {
    /// Another program writes the assertion.
    File(String),
    Signed(Signer),
}

struct Signer {
    is_rsa: bool,
    key_file: String,
    passphrase: Option<String>,
    template: Option<String>,
    claims: Map<String, Value>,
    lifetime_seconds: i64,
    backdate_seconds: i64,
    has_id: bool,
}

impl fmt::Debug for Assertions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Assertions").finish_non_exhaustive()
    }
}

fn fault(key: &'static str, why: impl Into<String>) -> StoreError {
    StoreError { key, why: why.into() }
}

fn read(key: &'static str, path: &str) -> Result<String, StoreError> {
    std::fs::read_to_string(path).map_err(|error| fault(key, format!("cannot read {path}: {error}")))
}

impl Assertions {
    /// Returns whether the `client_credentials` grant uses an assertion in place of the client secret.
    #[must_use]
    pub fn are_configured(get: Settings<'_>) -> bool {
        [FILE, ISSUER].into_iter().any(|key| get(key).is_some_and(|value| !value.is_empty()))
    }

    /// Reads the settings, and checks them by creating an assertion.
    ///
    /// # Errors
    /// A setting is invalid, or a file is unusable.
    pub fn load(get: Settings<'_>) -> Result<Assertions, StoreError> {
        let assertions = Assertions(match get(FILE).filter(|path| !path.is_empty()) {
            Some(path) => Source::File(path),
            None => Source::Signed(Signer::load(get)?),
        });
        assertions.create(0, "")?;
        Ok(assertions)
    }

    /// Returns an assertion that is valid at Unix time `now_ms`. `id` must be unique, and becomes its `jti` if one is configured.
    ///
    /// # Errors
    /// A file is unusable.
    pub fn create(&self, now_ms: i64, id: &str) -> Result<String, StoreError> {
        match &self.0 {
            Source::File(path) => match read(FILE, path)?.trim() {
                "" => Err(fault(FILE, format!("{path} is empty"))),
                assertion => Ok(assertion.to_owned()),
            },
            Source::Signed(signer) => signer.create(now_ms / 1_000, id),
        }
    }
}

impl Signer {
    fn load(get: Settings<'_>) -> Result<Signer, StoreError> {
        let text = |key: &str| get(key).filter(|value| !value.is_empty());
        let is_first = |key: &'static str, first: &str, second: &str| match text(key) {
            Some(value) if value.eq_ignore_ascii_case(second) => Ok(false),
            Some(value) if !value.eq_ignore_ascii_case(first) => {
                Err(fault(key, format!("use {first} or {second}")))
            }
            _ => Ok(true),
        };
        let seconds = |key: &'static str, default: i64, most: i64| {
            let value = text(key).map_or(Some(default), |value| value.parse().ok());
            let value = value.filter(|seconds| (0..=most).contains(seconds));
            value.ok_or_else(|| fault(key, format!("use a number from 0 to {most}")))
        };
        let claims = CLAIMS.iter().filter_map(|(claim, key)| Some(((*claim).to_owned(), text(key)?.into())));
        Ok(Signer {
            is_rsa: is_first(ALGORITHM, "RS256", "ES256")?,
            key_file: text(KEY_FILE).ok_or_else(|| {
                fault(KEY_FILE, format!("an assertion needs a key: set this key, or {FILE}"))
            })?,
            passphrase: text(PASSPHRASE),
            template: text(TEMPLATE),
            claims: claims.collect(),
            lifetime_seconds: seconds("sasl.oauthbearer.assertion.claim.exp.seconds", 300, 86_400)?,
            backdate_seconds: seconds("sasl.oauthbearer.assertion.claim.nbf.seconds", 60, 3_600)?,
            has_id: !is_first(HAS_ID, "false", "true")?,
        })
    }

    /// As in Kafka, the template overrides the configured claims, and cannot override the algorithm or the times.
    fn create(&self, now: i64, id: &str) -> Result<String, StoreError> {
        let (mut header, mut claims) = (Map::new(), self.claims.clone());
        if let Some(path) = &self.template {
            let invalid =
                || fault(TEMPLATE, format!("{path} is not JSON with the objects \"header\" and \"payload\""));
            let mut template: Map<String, Value> =
                serde_json::from_str(&read(TEMPLATE, path)?).map_err(|_| invalid())?;
            for (name, part) in [("header", &mut header), ("payload", &mut claims)] {
                match template.remove(name) {
                    Some(Value::Object(members)) => part.extend(members),
                    None => {}
                    Some(_) => return Err(invalid()),
                }
            }
        }
        let algorithm = if self.is_rsa { "RS256" } else { "ES256" };
        header.extend(
            [("alg", algorithm), ("typ", "JWT")].map(|(name, value)| (name.to_owned(), json!(value))),
        );
        let times =
            [("iat", now), ("exp", now + self.lifetime_seconds), ("nbf", now - self.backdate_seconds)];
        claims.extend(times.map(|(name, time)| (name.to_owned(), json!(time))));
        claims.extend(self.has_id.then(|| ("jti".to_owned(), json!(id))));
        let [header, claims] =
            [header, claims].map(|part| URL_SAFE_NO_PAD.encode(Value::Object(part).to_string()));
        let message = format!("{header}.{claims}");
        let key = read_private_key([KEY_FILE, PASSPHRASE], &self.key_file, self.passphrase.as_deref())?;
        let signature = self.sign(&key, message.as_bytes()).ok_or_else(|| {
            let path = &self.key_file;
            fault(KEY_FILE, format!(
                "{path} is not a key for {algorithm}: RS256 needs an RSA key of at least 2048 bits, and {ALGORITHM}=ES256 an EC key on P-256"
            ))
        })?;
        Ok(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    fn sign(&self, key: &[u8], message: &[u8]) -> Option<Vec<u8>> {
        // The library's functions take this argument, and ignore it.
        let random = SystemRandom::new();
        if !self.is_rsa {
            let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key).ok()?;
            return Some(pair.sign(&random, message).ok()?.as_ref().to_vec());
        }
        let pair = RsaKeyPair::from_pkcs8(key).ok()?;
        let mut signature = vec![0; pair.public_modulus_len()];
        pair.sign(&RSA_PKCS1_SHA256, &random, message, &mut signature).ok()?;
        Some(signature)
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{
        ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey, VerificationAlgorithm,
    };

    use super::*;
    use crate::certificate::Certificate;
    use crate::stores::fixtures::{certificate, named};

    /// Creates an assertion at the time 1,000 s. `$` in `settings` is a directory with `key` and `template`.
    fn create(key: impl AsRef<[u8]>, template: &str, settings: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("key"), key).unwrap();
        std::fs::write(dir.path().join("template"), template).unwrap();
        let settings = format!("{settings} private.key.file=$/key");
        let get = |key: &str| {
            let key = key.strip_prefix("sasl.oauthbearer.assertion.")?;
            let value = settings.split(' ').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))?;
            Some(value.replace('$', &dir.path().display().to_string()))
        };
        Assertions::load(&get)
            .map(|it| it.create(1_000_999, "id").unwrap())
            .map_err(|error| error.to_string())
    }

    /// Verifies an assertion with the key of a certificate, and returns its header and its claims.
    fn verified(assertion: &str, holder: &str, algorithm: &'static dyn VerificationAlgorithm) -> [Value; 2] {
        let (message, signature) = assertion.rsplit_once('.').unwrap();
        let holder = certificate(holder);
        let key = Certificate::parse(&holder).unwrap().public_key().to_vec();
        let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
        UnparsedPublicKey::new(algorithm, key).verify(message.as_bytes(), &signature).unwrap();
        <[&str; 2]>::from(message.split_once('.').unwrap())
            .map(|part| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).unwrap()).unwrap())
    }

    #[test]
    fn rsa_assertions_have_kafkas_defaults() {
        let pem = named("keys.pem", "rsa-leaf");
        let bare: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
        let der = base64::engine::general_purpose::STANDARD.decode(&bare).unwrap();
        for key in [pem.into_bytes(), bare.into_bytes(), der] {
            let assertion = create(key, "", "claim.iss=me claim.sub=app claim.aud=issuer").unwrap();
            let claims =
                json!({"iss": "me", "sub": "app", "aud": "issuer", "iat": 1000, "exp": 1300, "nbf": 940});
            let expected = [json!({"alg": "RS256", "typ": "JWT"}), claims];
            assert_eq!(verified(&assertion, "rsa-leaf", &RSA_PKCS1_2048_8192_SHA256), expected);
        }
    }

    #[test]
    fn a_template_and_an_encrypted_ec_key_are_used() {
        let template =
            r#"{"header": {"kid": "k", "alg": "none"}, "payload": {"iss": "file", "exp": 9, "x": [1]}}"#;
        let settings = "algorithm=es256 private.key.passphrase=secret template.file=$/template claim.iss=me \
                        claim.exp.seconds=5 claim.nbf.seconds=0 claim.jti.include=true";
        let assertion = create(named("keys.pem", "des3"), template, settings).unwrap();
        let claims = json!({"iss": "file", "x": [1], "iat": 1000, "exp": 1005, "nbf": 1000, "jti": "id"});
        let expected = [json!({"kid": "k", "alg": "ES256", "typ": "JWT"}), claims];
        assert_eq!(verified(&assertion, "leaf", &ECDSA_P256_SHA256_FIXED), expected);
        assert_eq!(create("", " a.b.c\n", "file=$/template claim.iss=me").as_deref(), Ok("a.b.c"));
    }

    #[test]
    fn errors_name_the_setting() {
        for (key, settings, expected) in [
            ("leaf", "", "not a key for RS256"),
            ("rsa-1024", "", "not a key for RS256"),
            ("p521", "algorithm=ES256", "not a key for ES256"),
            ("leaf", "algorithm=HS256", "algorithm: use RS256 or ES256"),
            ("des3", "", "passphrase: "),
            ("des3", "private.key.passphrase=hush", "passphrase: "),
            ("rsa-leaf", "private.key.file=/none", "cannot read /none"),
            ("rsa-leaf", "private.key.file=$/template", "no private key"),
            ("rsa-leaf", "private.key.file=", "needs a key"),
            ("rsa-leaf", "template.file=$/template", "template.file: "),
            ("rsa-leaf", "claim.exp.seconds=86401", "exp.seconds: "),
            ("rsa-leaf", "file=/none", "assertion.file: cannot read"),
        ] {
            let error = create(named("keys.pem", key), r#"{"header": 1}"#, settings).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hush"), "{key} {settings}: {error}");
        }
    }
}
