//! Loads the key store and trust store configured by `ssl.keystore.*` and `ssl.truststore.*`, with the checks
//! and error messages of Kafka's `DefaultSslEngineFactory`.

use std::fs::File;
use std::io::Read;
use std::time::SystemTime;

use thiserror::Error;

use super::{Contents, Identity, ReadError, StoredKey, default_trust, encryption, jks, pem, pkcs12};
use crate::certificate::{Certificate, Role};
use crate::der::Der;

/// The size limit of a store file. For comparison, all public CAs together take about 256 KiB.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Looks up the effective value of a config key for one listener or client, including its default.
pub type Settings<'a> = &'a dyn Fn(&str) -> Option<String>;

/// An invalid TLS setting or store. It never contains a password.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{key}: {why}")]
pub struct StoreError {
    /// The config key at fault.
    pub key: &'static str,
    /// The cause, and how to fix it.
    pub why: String,
}

impl StoreError {
    /// Prefixes the message with the file's path.
    pub(super) fn of_file(self, path: &str) -> StoreError {
        StoreError { why: format!("{path}: {}", self.why), ..self }
    }
}

fn config_error<T>(key: &'static str, why: impl Into<String>) -> Result<T, StoreError> {
    Err(StoreError { key, why: why.into() })
}

/// The private keys of a store, each with its certificate chain. Every key has been checked against its certificate.
pub struct KeyStore {
    /// Never empty; in the order of preference.
    pub(crate) identities: Vec<Identity>,
    /// For each entry that cannot be used, its alias and the reason.
    pub(crate) skipped: Vec<String>,
}

// Released code may rely on these. A key store never changes after it is loaded, so a panic cannot leave it inconsistent.
impl std::panic::UnwindSafe for KeyStore {}
impl std::panic::RefUnwindSafe for KeyStore {}

/// A set of trusted certificates.
#[derive(Debug, Clone)]
pub struct TrustStore(pub(crate) Vec<Vec<u8>>);

/// The modification times and sizes of the key store and trust store files. Compare two values to detect a
/// certificate rotation that needs a reload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFileVersions([Option<(SystemTime, u64)>; 2]);

impl StoreFileVersions {
    /// Reads the metadata of the configured files. An inaccessible file counts as absent.
    #[must_use]
    pub fn of(get: Settings<'_>) -> StoreFileVersions {
        let place = |key| get(key).filter(|place| !place.is_empty());
        StoreFileVersions([place(KEY.location), place(TRUST.location).or_else(default_trust::location)].map(
            |place| {
                let file = std::fs::metadata(place?).ok()?;
                Some((file.modified().ok()?, file.len()))
            },
        ))
    }
}

/// The config keys of either the key store or the trust store.
pub(super) struct Keys {
    pub(super) kind: &'static str,
    pub(super) location: &'static str,
    pub(super) password: &'static str,
}

pub(super) const KEY: Keys =
    Keys { kind: "ssl.keystore.type", location: "ssl.keystore.location", password: "ssl.keystore.password" };
const TRUST: Keys = Keys {
    kind: "ssl.truststore.type",
    location: "ssl.truststore.location",
    password: "ssl.truststore.password",
};

/// The settings of a store. An empty value counts as unset.
struct Options {
    is_pem: bool,
    kind: String,
    location: Option<String>,
    password: Option<String>,
}

impl Options {
    fn of(keys: &Keys, get: Settings<'_>) -> Result<Options, StoreError> {
        let text = |key: &str| get(key).filter(|value| !value.is_empty());
        let kind = text(keys.kind).unwrap_or_else(|| "JKS".to_owned()).to_uppercase();
        if !["JKS", "JCEKS", "PKCS12", "PEM"].contains(&kind.as_str()) {
            return config_error(
                keys.kind,
                format!("{kind} is not supported: convert the store to PKCS12, JKS, JCEKS or PEM"),
            );
        }
        Ok(Options {
            is_pem: kind == "PEM",
            kind,
            location: text(keys.location),
            password: text(keys.password),
        })
    }
}

impl KeyStore {
    /// Loads the configured key store. Returns `None` if none is configured.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the settings conflict, or the store cannot be read or has no usable key.
    pub fn load(get: Settings<'_>) -> Result<Option<KeyStore>, StoreError> {
        let options = Options::of(&KEY, get)?;
        let text = |key: &str| get(key).filter(|value| !value.is_empty());
        let key_password = get("ssl.key.password");
        let no_password =
            "SSL key store password cannot be specified with PEM format, only key password may be specified.";
        let (key, chain) = (text("ssl.keystore.key"), text("ssl.keystore.certificate.chain"));
        match (key, chain) {
            (Some(_), _) if !options.is_pem => config_error(
                KEY.kind,
                format!(
                    "SSL private key can be specified only for PEM, but key store type is {}.",
                    options.kind
                ),
            ),
            (Some(_), None) => config_error(
                "ssl.keystore.key",
                "SSL private key is specified, but certificate chain is not specified.",
            ),
            (Some(_), Some(_)) if options.location.is_some() => config_error(
                KEY.location,
                "Both SSL key store location and separate private key are specified.",
            ),
            (Some(_), Some(_)) if options.password.is_some() => config_error(KEY.password, no_password),
            (Some(key), Some(chain)) => {
                of_pem("ssl.keystore.key", &[&key, &chain], key_password.as_deref()).map(Some)
            }
            (None, Some(_)) => config_error(
                "ssl.keystore.certificate.chain",
                "SSL certificate chain is specified, but private key is not specified",
            ),
            (None, None) => match (&options.location, &options.password) {
                (None, None) => Ok(None),
                (None, Some(_)) => config_error(
                    KEY.password,
                    "SSL key store is not specified, but key store password is specified.",
                ),
                (Some(_), Some(_)) if options.is_pem => config_error(KEY.password, no_password),
                (Some(path), None) if options.is_pem => {
                    let text = String::from_utf8_lossy(&bytes(KEY.location, path)?).into_owned();
                    let store = of_pem(KEY.location, &[&text], key_password.as_deref());
                    store.map(Some).map_err(|error| error.of_file(path))
                }
                (Some(path), _) => {
                    // The empty password is a password.
                    let Some(password) = get(KEY.password) else {
                        return config_error(
                            KEY.location,
                            "SSL key store is specified, but key store password is not specified.",
                        );
                    };
                    let contents = binary(&KEY, path, &bytes(KEY.location, path)?, Some(&password))?;
                    let passwords = match key_password.as_deref() {
                        None => vec![&*password],
                        Some("") => vec![&*password, ""],
                        Some(own) => vec![own],
                    };
                    of_entries(contents, &passwords).map(Some).map_err(|error| error.of_file(path))
                }
            },
        }
    }

    /// Returns the store's certificate chains as PEM, so that a peer can trust them without a CA.
    #[must_use]
    pub fn certificates(&self) -> String {
        let all = self.identities.iter().flat_map(|identity| &identity.key.cert);
        all.map(|certificate| pem::certificate(certificate)).collect()
    }

    /// Returns the validity period of the preferred certificate, in Unix seconds.
    #[must_use]
    pub fn valid(&self) -> Option<(i64, i64)> {
        self.identities.first().map(|identity| identity.valid)
    }

    /// Returns the subject of the preferred certificate, in Java's RFC 2253 format.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        self.identities.first().map(|identity| identity.name.clone())
    }
}

impl TrustStore {
    /// Returns the subject and expiry time, in Unix seconds, of each trusted certificate.
    #[must_use]
    pub fn expirations(&self) -> Vec<(String, i64)> {
        let read = self.0.iter().filter_map(|bytes| Certificate::parse(bytes));
        read.map(|known| (known.subject.rfc2253(), known.valid.1)).collect()
    }

    /// Loads the configured trust store. Without one, uses that of
    /// [`use_jvm_trust_store`](super::use_jvm_trust_store), or else the operating system's CAs.
    ///
    /// # Errors
    /// Returns [`StoreError`] if the settings conflict, or the store cannot be read or has no certificate.
    pub fn load(get: Settings<'_>) -> Result<TrustStore, StoreError> {
        let options = Options::of(&TRUST, get)?;
        let no_password = "SSL trust store password cannot be specified for PEM format.";
        if let Some(text) = get("ssl.truststore.certificates").filter(|text| !text.is_empty()) {
            const CERTIFICATES: &str = "ssl.truststore.certificates";
            return match options {
                Options { is_pem: false, kind, .. } => config_error(
                    TRUST.kind,
                    format!(
                        "SSL trust store certs can be specified only for PEM, but trust store type is {kind}."
                    ),
                ),
                Options { location: Some(_), .. } => config_error(
                    TRUST.location,
                    "Both SSL trust store location and separate trust certificates are specified.",
                ),
                Options { password: Some(_), .. } => config_error(TRUST.password, no_password),
                _ => trusted_pem(CERTIFICATES, &text),
            };
        }
        let Some(path) = options.location else {
            if options.password.is_some() {
                return config_error(
                    TRUST.password,
                    "SSL trust store is not specified, but trust store password is specified.",
                );
            }
            return default_trust::load();
        };
        if options.is_pem {
            if options.password.is_some() {
                return config_error(TRUST.password, no_password);
            }
            let text = String::from_utf8_lossy(&bytes(TRUST.location, &path)?).into_owned();
            return trusted_pem(TRUST.location, &text).map_err(|error| error.of_file(&path));
        }
        trusted_binary(&TRUST, &path, &bytes(TRUST.location, &path)?, options.password.as_deref())
    }
}

pub(super) fn bytes(key: &'static str, path: &str) -> Result<Vec<u8>, StoreError> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 > MAX_FILE_BYTES => config_error(
            key,
            format!("{path} is larger than {} MiB: check that it is the store", MAX_FILE_BYTES >> 20),
        ),
        Ok(_) => Ok(bytes),
        Err(error) => config_error(key, format!("cannot read {path}: {error}")),
    }
}

pub(super) fn binary(
    keys: &Keys,
    path: &str,
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Contents, StoreError> {
    // Java reads either format whatever the type says, and its keytool writes PKCS12 by default.
    let read =
        if jks::is_java_store(bytes) { jks::read(bytes, password) } else { pkcs12::read(bytes, password) };
    read.or_else(|error| match error {
        ReadError::Password if password.is_none() => config_error(
            keys.password,
            format!("{path}: its certificates are encrypted, and no password is given"),
        ),
        ReadError::Password => config_error(
            keys.password,
            format!("{path}: keystore was tampered with, or password was incorrect"),
        ),
        ReadError::Malformed => config_error(
            keys.location,
            format!("{path} is not a valid JKS or PKCS12 store; for a file in PEM set {}=PEM", keys.kind),
        ),
        ReadError::Unsupported(why) => config_error(keys.location, format!("{path}: {why}")),
    })
}

/// Reads a trust store. No private key in it is decrypted.
pub(super) fn trusted_binary(
    keys: &Keys,
    path: &str,
    bytes: &[u8],
    password: Option<&str>,
) -> Result<TrustStore, StoreError> {
    let mut contents = binary(keys, path, bytes, password)?;
    // Of a key entry only its own certificate is trusted, not its issuers.
    contents.trusted.extend(contents.keys.into_iter().filter_map(|key| key.chain.into_iter().next()));
    if contents.trusted.is_empty() {
        return config_error(
            keys.location,
            format!("{path} has no certificate: the trustAnchors parameter must be non-empty"),
        );
    }
    Ok(TrustStore(contents.trusted))
}

/// Decrypts a private key with the first of `passwords` that fits. `key` is the setting that holds or names it.
pub(super) fn decrypted(
    key: &'static str,
    encrypted: &[u8],
    passwords: &[&str],
) -> Result<Vec<u8>, StoreError> {
    for password in passwords {
        match encryption::private_key(encrypted, password) {
            Ok(private) => return Ok(private),
            Err(ReadError::Password) => {}
            Err(ReadError::Malformed) => return config_error(key, "the encrypted private key is malformed"),
            Err(ReadError::Unsupported(why)) => {
                return config_error(key, format!("cannot decrypt the private key: {why}"));
            }
        }
    }
    config_error("ssl.key.password", "failed to decrypt the private key: the password was incorrect")
}

/// Keeps the usable entries of a store. It is an error only if there is none.
fn of_entries(contents: Contents, passwords: &[&str]) -> Result<KeyStore, StoreError> {
    let (mut identities, mut errors) = (Vec::new(), Vec::new());
    for entry in contents.keys {
        let private = match entry.key {
            StoredKey::Plain(private) => Ok(private),
            StoredKey::Encrypted(bytes) => decrypted(KEY.location, &bytes, passwords),
        };
        match private.and_then(|private| {
            Identity::new(private, entry.chain).or_else(|why| config_error(KEY.location, why))
        }) {
            Ok(identity) => identities.push(identity),
            Err(error) => errors.push((error.key, format!("alias '{}': {}", entry.alias, error.why))),
        }
    }
    let first_key = errors.first().map(|(key, _)| *key);
    let skipped: Vec<String> = errors.into_iter().map(|(_, why)| why).collect();
    if identities.is_empty() {
        return match first_key {
            Some(key) => config_error(key, skipped.join("; ")),
            None => config_error(KEY.location, "the store has no private key with a certificate"),
        };
    }
    // The first entry gives a node its principal, so it should be current and able to authenticate a client.
    let rank =
        |own: &Identity| (identities.iter().any(|other| other.supersedes(own)), !own.allows(Role::Client));
    let mut ranked = identities.clone();
    ranked.sort_by_cached_key(rank);
    Ok(KeyStore { identities: ranked, skipped })
}

fn of_pem(key: &'static str, texts: &[&str], password: Option<&str>) -> Result<KeyStore, StoreError> {
    let (mut keys, mut chain) = (Vec::new(), Vec::new());
    for text in texts {
        let Some(blocks) = pem::blocks(text) else {
            return config_error(key, "a PEM block is truncated or is not valid base64");
        };
        for block in blocks {
            match block.label {
                "CERTIFICATE" | "X509 CERTIFICATE" => chain.push(block.bytes),
                "PRIVATE KEY" => keys.push(block.bytes),
                "ENCRYPTED PRIVATE KEY" => {
                    let Some(password) = password else {
                        return config_error(
                            "ssl.key.password",
                            "the private key is encrypted, and no password is given",
                        );
                    };
                    keys.push(decrypted(key, &block.bytes, &[password])?);
                }
                label if label.ends_with("PRIVATE KEY") => {
                    return config_error(
                        key,
                        format!(
                            "the private key is a {label}, not PKCS#8: convert it with openssl pkcs8 -topk8"
                        ),
                    );
                }
                _ => {}
            }
        }
    }
    match (keys.len(), chain.is_empty()) {
        (1, false) => match Identity::new(keys.remove(0), chain) {
            Ok(identity) => Ok(KeyStore { identities: vec![identity], skipped: Vec::new() }),
            Err(why) => config_error(key, why),
        },
        (0, _) => config_error(key, "there is no private key"),
        (1, true) => config_error(key, "there is a private key, and no certificate"),
        (_, _) => config_error(key, "Expected one private key, but found more"),
    }
}

pub(super) fn trusted_pem(key: &'static str, text: &str) -> Result<TrustStore, StoreError> {
    let Some(blocks) = pem::blocks(text) else {
        return config_error(key, "a PEM block is truncated or is not valid base64");
    };
    let certificates: Vec<Vec<u8>> = blocks
        .into_iter()
        .filter(|block| block.label.ends_with("CERTIFICATE"))
        // OpenSSL's TRUSTED CERTIFICATE has more fields after the certificate.
        .map(|block| Der(&block.bytes).next().map_or(&block.bytes[..], |first| first.whole).to_vec())
        .collect();
    if certificates.is_empty() {
        config_error(key, "there is no certificate")
    } else {
        Ok(TrustStore(certificates))
    }
}
