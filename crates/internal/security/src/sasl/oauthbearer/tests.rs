//! Tests of valid tokens and of tokens that must be rejected.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair,
    KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair,
};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use super::*;
use crate::jaas::{Entry, OAUTHBEARER_MODULE};

pub(super) const NOW_MS: i64 = 1_800_000_000_000;
pub(super) const NOW: i64 = NOW_MS / 1_000;

fn part(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

/// An issuer with one key.
pub(super) struct Issuer(EcdsaKeyPair);

impl Issuer {
    pub(super) fn new() -> Issuer {
        Issuer(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
    }

    pub(super) fn keys(&self, id: &str) -> KeySet {
        let point = self.0.public_key().as_ref();
        let at = |range: std::ops::Range<usize>| URL_SAFE_NO_PAD.encode(&point[range]);
        let own =
            json!({"kty": "EC", "crv": "P-256", "kid": id, "use": "sig", "x": at(1..33), "y": at(33..65)});
        // Unknown key types must be skipped, and a shared secret must never verify a token.
        let others = [
            json!({"kty": "AKP", "kid": "pq", "alg": "ML-DSA-44", "pub": "AA"}),
            json!({"kty": "oct", "kid": "s", "k": "c2VjcmV0"}),
        ];
        KeySet::parse(&json!({"keys": [others[0], own, others[1]]}).to_string()).unwrap()
    }

    pub(super) fn token(&self, head: &Value, claims: &Value) -> String {
        let text = format!("{}.{}", part(head), part(claims));
        let signed = self.0.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
        format!("{text}.{}", URL_SAFE_NO_PAD.encode(signed.as_ref()))
    }
}

fn rules() -> JwtValidator {
    JwtValidator {
        issuer: Some("https://issuer".to_owned()),
        audiences: vec!["kafka".to_owned()],
        subject_claim: "sub".to_owned(),
        scope_claim: "scope".to_owned(),
        skew_ms: 30_000,
    }
}

fn claims() -> Value {
    json!({"sub": "alice", "iss": "https://issuer", "aud": ["other", "kafka"], "iat": NOW - 10, "exp": NOW + 60, "scope": "a b"})
}

fn with(name: &str, value: Value) -> Value {
    let mut claims = claims();
    claims[name] = value;
    claims
}

#[test]
fn valid_token_yields_its_principal_and_expiry() {
    let issuer = Issuer::new();
    let (head, keys) = (json!({"alg": "ES256", "kid": "k1"}), issuer.keys("k1"));
    let identity = rules().verify(&issuer.token(&head, &claims()), &keys, NOW_MS).unwrap();
    assert_eq!((identity.user.as_str(), identity.expires_ms), ("alice", Some((NOW + 60) * 1_000)));
    // Without a key ID, every key of the right type is tried.
    assert!(rules().verify(&issuer.token(&json!({"alg": "ES256"}), &claims()), &keys, NOW_MS).is_ok());
    let other = JwtValidator { subject_claim: "email".to_owned(), ..rules() };
    let token = issuer.token(&head, &with("email", json!("a@b")));
    assert_eq!(other.verify(&token, &keys, NOW_MS).unwrap().user, "a@b");
    let message = message(&token, [("traceId", "1")]);
    assert_eq!(key_id(&message).as_deref(), Some("k1"));
    assert_eq!(key_id(b"n,,\x01auth=Bearer x\x01\x01"), None);
}

#[test]
fn a_token_may_be_signed_by_ed25519() {
    let [own, other] = [(); 2].map(|()| Ed25519KeyPair::generate().unwrap());
    let text = format!("{}.{}", part(&json!({"alg": "EdDSA"})), part(&claims()));
    let token = format!("{text}.{}", URL_SAFE_NO_PAD.encode(own.sign(text.as_bytes())));
    let user = |point: &[u8]| {
        let key = json!({"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(point)});
        let keys = KeySet::parse(&json!({"keys": [key]}).to_string()).unwrap();
        rules().verify(&token, &keys, NOW_MS).ok().map(|identity| identity.user)
    };
    assert_eq!(user(own.public_key().as_ref()).as_deref(), Some("alice"));
    assert_eq!([user(other.public_key().as_ref()), user(&[7; 5]), user(&[])], [None, None, None]);
}

#[test]
fn invalid_tokens_are_rejected() {
    let (issuer, keys) = (Issuer::new(), Issuer::new());
    let head = json!({"alg": "ES256", "kid": "k1"});
    let own = issuer.keys("k1");
    let refused = |token: &str, keys: &KeySet| rules().verify(token, keys, NOW_MS).unwrap_err();
    let good = issuer.token(&head, &claims());
    assert!(
        refused(&good, &keys.keys("k1")).why.contains("does not match any key of the issuer"),
        "another key of that name"
    );
    let unknown = refused(&good, &issuer.keys("k2"));
    assert!(unknown.unknown_key && unknown.json() == "{\"status\":\"invalid_token\"}");
    for (name, value, word) in [
        ("exp", json!(NOW - 31), "token expired"),
        ("exp", json!(null), "no expiry time"),
        ("exp", json!("soon"), "not a valid time"),
        ("iat", json!(null), "issued"),
        ("iat", json!(NOW + 61), "expires before"),
        ("nbf", json!(NOW + 40), "clock"),
        ("iss", json!("https://other"), "iss"),
        ("aud", json!("other"), "aud"),
        ("aud", json!(null), "aud"),
        ("aud", json!(7), "aud"),
        ("sub", json!(" "), "has no subject"),
        ("sub", json!(1), "has no subject"),
    ] {
        let why = refused(&issuer.token(&head, &with(name, value.clone())), &own).why;
        assert!(why.contains(word), "{name}={value}: {why}");
    }
    let mut early = with("iat", json!(NOW + 120));
    early["exp"] = json!(NOW + 420);
    let accepted = rules().verify(&issuer.token(&head, &early), &own, NOW_MS);
    assert_eq!(accepted.map(|identity| identity.user), Ok("alice".to_owned()), "the issuer's clock is ahead");
    let open = JwtValidator { audiences: Vec::new(), ..rules() };
    let why = open.verify(&good, &own, NOW_MS).unwrap_err().why;
    assert!(why.contains("expected.audience is not set"), "{why}");
    // Unsigned, signed with a shared secret or the wrong algorithm, and with a truncated or transplanted
    // signature.
    let unsigned = format!("{}.{}.", part(&json!({"alg": "none"})), part(&claims()));
    let (body, signature) = good.rsplit_once('.').unwrap();
    let moved = format!("{}.{}.{signature}", part(&head), part(&with("sub", json!("admin"))));
    let cut = format!("{body}.");
    for token in [&unsigned, &moved, &cut, "", "a.b.c", "....", &good[1..]] {
        assert!(rules().verify(token, &own, NOW_MS).is_err(), "{token}");
    }
    for algorithm in ["HS256", "RS256", "ES384", "EdDSA", "none", "NONE"] {
        let token = issuer.token(&json!({"alg": algorithm, "kid": "k1"}), &claims());
        assert!(rules().verify(&token, &own, NOW_MS).is_err(), "{algorithm}");
        let secret = issuer.token(&json!({"alg": algorithm, "kid": "s"}), &claims());
        assert!(rules().verify(&secret, &own, NOW_MS).is_err(), "{algorithm} by a shared secret");
    }
}

#[test]
fn jwks_without_usable_keys_is_rejected() {
    for text in ["", "{}", "[]", "{\"keys\":[]}", "{\"keys\":[{\"kty\":\"oct\",\"k\":\"c2VjcmV0\"}]}"] {
        assert!(KeySet::parse(text).is_err(), "{text}");
    }
}

#[test]
fn unsigned_tokens_are_for_tests_and_checked_all_the_same() {
    let entry = |options: &str| Entry::parse(&format!("{OAUTHBEARER_MODULE} required {options};")).unwrap();
    let client = entry("unsecuredLoginStringClaim_sub=\"alice\" unsecuredLoginListClaim_scope=\",a,b\"");
    let (token, lifetime_ms) = unsecured(&client, NOW_MS).unwrap();
    assert_eq!(lifetime_ms, 3_600_000);
    let rules = |options: &str| UnsecuredJwtValidator::from_jaas(Some(&entry(options))).unwrap();
    let identity = UnsecuredJwtValidator::from_jaas(None).unwrap().verify(&token, NOW_MS).unwrap();
    assert_eq!((identity.user.as_str(), identity.expires_ms), ("alice", Some(NOW_MS + 3_600_000)));
    assert!(rules("unsecuredValidatorRequiredScope=\"a b\"").verify(&token, NOW_MS).is_ok());
    let lacking = rules("unsecuredValidatorRequiredScope=\"a c\"").verify(&token, NOW_MS).unwrap_err();
    assert_eq!(lacking.json(), "{\"status\":\"insufficient_scope\", \"scope\":\"a c\"}");
    assert!(rules("").verify(&token, NOW_MS + 3_600_000).is_err(), "it has ended");
    let skewed = rules("unsecuredValidatorAllowableClockSkewMs=\"2000\"");
    assert!(skewed.verify(&token, NOW_MS + 3_601_000).is_ok());
    let signed = Issuer::new().token(&json!({"alg": "ES256"}), &claims());
    assert!(rules("").verify(&signed, NOW_MS).unwrap_err().why.contains("jwks.endpoint.url"));
    assert!(unsecured(&entry(""), NOW_MS).is_none(), "nobody is named");
}

fn verified_by(key: &Value, token: &str) -> Result<String, String> {
    // A malformed key does not spoil the set.
    let keys = KeySet::parse(&json!({"keys": [{"kty": "RSA", "n": 7}, null, key]}).to_string()).unwrap();
    rules().verify(token, &keys, NOW_MS).map(|identity| identity.user).map_err(|refused| refused.why)
}

#[test]
fn rsa_numbers_may_be_padded_or_have_a_sign_byte() {
    let pair = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let text = format!("{}.{}", part(&json!({"alg": "RS256", "x-tenant": 7})), part(&claims()));
    let mut signature = [0; 256];
    pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), text.as_bytes(), &mut signature).unwrap();
    let token = format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature));
    // The DER form has two headers of four bytes, then the modulus with its sign byte.
    let signed = &pair.public_key().as_ref()[8..265];
    for engine in [URL_SAFE_NO_PAD, URL_SAFE, STANDARD] {
        for modulus in [signed, &signed[1..]] {
            let key = json!({"kty": "RSA", "n": engine.encode(modulus), "e": engine.encode([0, 1, 0, 1])});
            assert_eq!(verified_by(&key, &token).as_deref(), Ok("alice"), "{key}");
        }
    }
    let short = json!({"kty": "RSA", "n": URL_SAFE.encode(&signed[..129]), "e": "AQAB"});
    assert!(verified_by(&short, &token).unwrap_err().contains("1024 bits"));
}

#[test]
fn each_algorithm_verifies_only_its_own_signatures() {
    use aws_lc_rs::signature::*;

    let pair = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let key = json!({"kty": "RSA", "n": URL_SAFE.encode(&pair.public_key().as_ref()[8..265]), "e": "AQAB"});
    let names = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];
    let paddings = [
        &RSA_PKCS1_SHA256,
        &RSA_PKCS1_SHA384,
        &RSA_PKCS1_SHA512,
        &RSA_PSS_SHA256,
        &RSA_PSS_SHA384,
        &RSA_PSS_SHA512,
    ];
    for (signed_as, padding) in names.into_iter().zip(paddings) {
        for name in names {
            let (text, mut signature) =
                (format!("{}.{}", part(&json!({"alg": name})), part(&claims())), [0; 256]);
            pair.sign(padding, &SystemRandom::new(), text.as_bytes(), &mut signature).unwrap();
            let token = format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature));
            assert_eq!(verified_by(&key, &token).is_ok(), name == signed_as, "{signed_as} as {name}");
        }
    }
    let issuer = Issuer(EcdsaKeyPair::generate(&ECDSA_P384_SHA384_FIXED_SIGNING).unwrap());
    let (x, y) = issuer.0.public_key().as_ref()[1..].split_at(48);
    let key = json!({"kty": "EC", "crv": "P-384", "x": URL_SAFE.encode(x), "y": URL_SAFE.encode(y)});
    assert!(verified_by(&key, &issuer.token(&json!({"alg": "ES384"}), &claims())).is_ok());
}

#[test]
fn es512_is_verified_with_coordinates_of_any_width() {
    let pair = loop {
        let pair = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_FIXED_SIGNING).unwrap();
        if pair.public_key().as_ref()[1] == 0 {
            break pair;
        }
    };
    let point = pair.public_key().as_ref();
    let (x, y) = (URL_SAFE.encode(&point[2..67]), URL_SAFE.encode([&[0], &point[67..]].concat()));
    let key = json!({"kty": "EC", "crv": "P-521", "alg": "ES512", "x": x, "y": y});
    let issuer = Issuer(pair);
    let token = issuer.token(&json!({"alg": "ES512"}), &claims());
    assert_eq!(verified_by(&key, &token).as_deref(), Ok("alice"));
    let forged = token.replace(&part(&claims()), &part(&with("sub", json!("admin"))));
    assert!(verified_by(&key, &forged).is_err());
    for head in [json!({"alg": "ES256"}), json!({"alg": "ES512", "crit": ["exp"]})] {
        assert!(verified_by(&key, &issuer.token(&head, &claims())).is_err(), "{head}");
    }
}
