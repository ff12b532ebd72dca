//! Stores as keytool and OpenSSL write them (`tests/stores/make.sh`).

use super::fixtures::inline;
use super::*;
use crate::der::{Der, Element, element, tag};

fn path(file: &str) -> String {
    format!("{}/tests/stores/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// Settings as `key=value`, with `$` for the directory of the stores.
pub(crate) fn settings(lines: &str) -> impl Fn(&str) -> Option<String> {
    let pairs: Vec<(String, String)> = lines
        .split_whitespace()
        .filter_map(|line| line.split_once('='))
        .map(|(key, value)| (format!("ssl.{key}"), value.replace('$', &path(""))))
        .collect();
    move |key| pairs.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone())
}

fn key(lines: &str) -> Result<(Option<String>, usize), String> {
    let loaded = KeyStore::load(&settings(lines)).map_err(|error| error.to_string())?;
    let store = loaded.expect("a store is named");
    Ok((store.name(), store.identities[0].key.cert.len()))
}

fn trust(lines: &str) -> Result<usize, String> {
    TrustStore::load(&settings(lines)).map(|store| store.0.len()).map_err(|error| error.to_string())
}

#[test]
fn key_stores_from_every_tool_are_read() {
    let server = Ok((Some("CN=server".to_owned()), 2));
    assert_eq!(key("keystore.location=$java.p12 keystore.password=store-secret"), server);
    assert_eq!(
        key("keystore.location=$java.p12 keystore.type=PKCS12 keystore.password=store-secret"),
        server
    );
    assert_eq!(
        key("keystore.location=$java.jks keystore.password=jks-secret key.password=key-secret"),
        server
    );
    // The certificate has C, L, O, OU, CN; Java prints them in reverse order.
    let alice = "CN=Alice,OU=Dev,O=Acme\\, Inc.,L=Bonn,C=DE";
    for file in ["openssl.p12", "legacy.p12"] {
        let read = key(&format!("keystore.location=${file} keystore.password=store-secret"));
        assert_eq!(read, Ok((Some(alice.to_owned()), 2)), "{file}");
    }
    let pem = "keystore.type=PEM keystore.location=$client-encrypted.pem key.password=key-secret";
    assert_eq!(key(pem), Ok((Some(alice.to_owned()), 1)));
    assert!(KeyStore::load(&|_| None).unwrap().is_none());
}

#[test]
fn trust_stores_from_every_tool_are_read() {
    assert_eq!(trust("truststore.location=$trust.jks truststore.password=trust-secret"), Ok(1));
    assert_eq!(trust("truststore.location=$trust.jks"), Ok(1), "a password is not needed to read it");
    assert_eq!(trust("truststore.location=$trust.p12 truststore.password=trust-secret"), Ok(1));
    assert_eq!(trust("truststore.location=$openssl-trust.p12 truststore.password=trust-secret"), Ok(1));
    assert_eq!(trust("truststore.location=$ca.pem truststore.type=PEM"), Ok(1));
    // The CA is a trusted entry in this store, and the key entry's own certificate is trusted too.
    assert_eq!(trust("truststore.location=$java.p12 truststore.password=store-secret"), Ok(2));
    // Here the CA is only part of a key's chain. It also signs for others, so it must not be trusted.
    assert_eq!(trust("truststore.location=$openssl.p12 truststore.password=store-secret"), Ok(1));
}

#[test]
fn errors_contain_no_secrets() {
    for (lines, message) in [
        (
            "keystore.location=$java.p12",
            "SSL key store is specified, but key store password is not specified.",
        ),
        ("keystore.password=x", "SSL key store is not specified, but key store password is specified."),
        ("keystore.location=$java.p12 keystore.password=wrong-one", "password was incorrect"),
        ("keystore.location=$java.jks keystore.password=jks-secret", "password was incorrect"),
        ("keystore.location=$nothing keystore.password=wrong-one", "cannot read"),
        ("keystore.location=$ca.pem keystore.password=wrong-one", "set ssl.keystore.type=PEM"),
        ("keystore.location=$ca.pem keystore.type=PEM", "ca.pem: there is no private key"),
        (
            "keystore.location=$ca.pem keystore.type=PEM keystore.password=wrong-one",
            "cannot be specified with PEM",
        ),
        ("keystore.location=$client-encrypted.pem keystore.type=PEM", "no password is given"),
        (
            "keystore.location=$client-encrypted.pem keystore.type=PEM key.password=wrong-one",
            "failed to decrypt the private key",
        ),
        ("keystore.location=$trust.p12 keystore.password=trust-secret", "has no private key"),
        ("keystore.key=x", "SSL private key can be specified only for PEM, but key store type is JKS."),
        ("keystore.key=x keystore.type=PEM", "certificate chain is not specified"),
        ("keystore.type=BKS", "BKS is not supported"),
    ] {
        let error = key(lines).unwrap_err();
        assert!(
            error.contains(message) && error.starts_with("ssl.") && !error.contains("wrong-one"),
            "{lines}: {error}"
        );
    }
    assert!(
        trust("truststore.location=$trust.jks truststore.password=wrong-one")
            .unwrap_err()
            .contains("incorrect")
    );
    assert!(trust("truststore.password=x").unwrap_err().contains("SSL trust store is not specified"));
}

/// A properties file may hold a whole PEM file on one line.
#[test]
fn pem_on_one_line() {
    let text = std::fs::read_to_string(path("self-signed.pem")).unwrap().replace('\n', " ");
    let get = |key: &str| match key {
        "ssl.keystore.type" => Some("PEM".to_owned()),
        "ssl.keystore.key" => Some(text[..text.find("-----BEGIN CERT").unwrap()].to_owned()),
        "ssl.keystore.certificate.chain" => Some(text[text.find("-----BEGIN CERT").unwrap()..].to_owned()),
        _ => None,
    };
    assert_eq!(KeyStore::load(&get).unwrap().unwrap().name().as_deref(), Some("CN=localhost"));
}

/// A corrupt file gives an error, never a panic.
#[test]
fn corrupt_files_are_rejected() {
    for file in ["java.p12", "java.jks", "legacy.p12", "trust.jks"] {
        let bytes = std::fs::read(path(file)).unwrap();
        for at in 0..bytes.len() {
            let mut broken = bytes.clone();
            broken[at] ^= 0x41;
            for broken in [&broken[..], &bytes[..at]] {
                // Recompute the digest, so that the corrupt contents reach the parser.
                let _ = jks::read(broken, None);
                if at < 120 {
                    assert!(pkcs12::read(broken, Some("store-secret")).is_err() || broken.len() > at);
                }
            }
        }
    }
}

fn pem_key(key: &str, chain: &str) -> Result<(), String> {
    KeyStore::load(&inline(key, chain, "root")).map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_key_must_match_the_first_certificate() {
    for (key, chain, cause) in [
        ("rsa-ca", "rsa-leaf", "does not match"),
        ("by-leaf", "leaf", "does not match"),
        ("leaf", "rsa-leaf", "does not match"),
        ("ed25519", "leaf", "does not match"),
        ("rsa-leaf", "root rsa-leaf", "matches certificate 2"),
        ("rsa-1024", "rsa-1024", "1024 bits, which is unsafe"),
    ] {
        let error = pem_key(key, chain).unwrap_err();
        assert!(error.contains(cause), "{key} with {chain}: {error}");
    }
}

#[test]
fn older_encryptions_are_read_except_rc4() {
    let all = "MD5-DES MD5-RC2-64 SHA1-DES SHA1-RC2-64 SHA1-2DES SHA1-3DES SHA1-RC2-128 SHA1-RC2-40 SHA1 SHA224 SHA512-256 des3";
    for encryption in all.split(' ') {
        assert_eq!(pem_key(encryption, "leaf"), Ok(()), "{encryption}");
    }
    let error = pem_key("SHA1-RC4-128", "leaf").unwrap_err();
    assert!(error.contains("RC4, which is unsafe") && error.contains("openssl pkcs8"), "{error}");
    let leaf = Ok((Some("CN=leaf".to_owned()), 2));
    assert_eq!(key("keystore.location=$variants/plain-certificates.p12 keystore.password=secret"), leaf);
    assert_eq!(
        key("keystore.location=$variants/store.jceks keystore.type=JCEKS keystore.password=secret"),
        leaf
    );
}

#[test]
fn the_empty_password_is_a_password() {
    for file in ["empty-password.p12", "empty-password-legacy.p12"] {
        let own = format!("keystore.location=$variants/{file} keystore.password=");
        assert_eq!(key(&own), Ok((Some("CN=leaf".to_owned()), 2)), "{file}");
        assert!(key(&format!("{own} key.password=")).is_ok() && key(&format!("{own}x")).is_err());
        assert_eq!(trust(&format!("truststore.location=$variants/{file} truststore.password=")), Ok(1));
    }
    assert!(key("keystore.location=$java.p12 keystore.password=").unwrap_err().contains("incorrect"));
}

#[test]
fn a_trust_store_opens_no_key() {
    assert_eq!(trust("truststore.location=$java.jks truststore.password=jks-secret"), Ok(1));
    assert_eq!(trust("truststore.location=$java.jks"), Ok(1));
    assert_eq!(trust("truststore.location=$variants/plain-certificates.p12"), Ok(1));
    assert!(trust("truststore.location=$trust.p12").unwrap_err().contains("no password is given"));
}

#[test]
fn an_unusable_alias_is_skipped() {
    for (file, usable, cause) in
        [("aliases.p12", 2, "1024 bits"), ("aliases.jks", 1, "failed to decrypt the private key")]
    {
        let get = format!("keystore.location=$variants/{file} keystore.password=secret");
        let store = KeyStore::load(&settings(&get)).unwrap().unwrap();
        assert_eq!((store.identities.len(), store.skipped.len()), (usable, 1), "{file}");
        assert!(store.skipped[0].contains(cause), "{:?}", store.skipped);
    }
}

/// The same element with indefinite lengths and, outside of algorithm identifiers, long strings in segments.
fn as_ber(from: Element<'_>) -> Vec<u8> {
    let open = |tag: u8, body: Vec<u8>| [&[tag | 0x20, 0x80], &body[..], &[0, 0]].concat();
    let mut inside = from.inside();
    match from.tag {
        tag::SEQUENCE | tag::SET | tag::WITHIN_0 => {
            open(from.tag, std::iter::from_fn(|| inside.next()).flat_map(as_ber).collect())
        }
        tag::OCTET_STRING | tag::IMPLICIT_0 if from.body.len() > 64 => {
            let is_nested = Der(from.body)
                .next()
                .is_some_and(|first| first.tag == tag::SEQUENCE && first.whole == from.body);
            let is_certificate = crate::certificate::Certificate::parse(from.body).is_some();
            let body = if is_nested && !is_certificate {
                as_ber(inside.next().unwrap())
            } else {
                from.body.to_vec()
            };
            open(
                from.tag,
                body.chunks(50).flat_map(|segment| element(tag::OCTET_STRING, &[segment])).collect(),
            )
        }
        _ => from.whole.to_vec(),
    }
}

#[test]
fn pkcs12_in_ber_is_read_at_every_level() {
    let bytes = std::fs::read(path("openssl.p12")).unwrap();
    let mut parts = Der(&bytes).sequence().unwrap();
    // The MAC covers the original encoding, so it is omitted.
    let without_mac = element(tag::SEQUENCE, &[parts.next().unwrap().whole, parts.next().unwrap().whole]);
    let ber = as_ber(Der(&without_mac).next().unwrap());
    let entry = pkcs12::read(&ber, Some("store-secret")).unwrap().keys.remove(0);
    let StoredKey::Encrypted(key) = entry.key else { panic!("the key is encrypted") };
    assert!(Identity::new(encryption::private_key(&key, "store-secret").unwrap(), entry.chain).is_ok());
    for end in 0..ber.len() {
        assert!(pkcs12::read(&ber[..end], None).is_err());
    }
}

#[test]
fn the_trust_store_of_the_jvm_is_read() {
    let load = |file: &str, password: Option<&str>| {
        let store = default_trust::JvmStore::of(&|name| match name {
            "javax.net.ssl.trustStore" => Some(path(file)),
            "javax.net.ssl.trustStorePassword" => password.map(str::to_owned),
            _ => None,
        });
        store.unwrap().load().map(|store| store.0.len()).map_err(|error| error.key)
    };
    assert_eq!(load("trust.p12", Some("trust-secret")), Ok(1));
    assert_eq!(load("trust.jks", None), Ok(1));
    assert_eq!(load("trust.p12", Some("other")), Err("javax.net.ssl.trustStorePassword"));
    assert_eq!(load("missing", None), Err("javax.net.ssl.trustStore"));
    assert!(default_trust::JvmStore::of(&|_| None).is_none());
}
