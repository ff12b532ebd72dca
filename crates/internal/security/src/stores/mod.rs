//! Key stores and trust stores: PEM, PKCS12, JKS and JCEKS, as keytool, OpenSSL and Bouncy Castle write them.

mod default_trust;
mod encryption;
mod file;
mod identity;
mod inline;
mod jks;
mod loose;
mod pem;
mod pkcs12;

pub use default_trust::use_jvm_trust_store;
pub(crate) use default_trust::{is_system as trusts_system, with_system as default_and_system_trust};
pub use file::{KeyStore, Settings, StoreError, StoreFileVersions, TrustStore};
pub(crate) use identity::Identity;
pub(crate) use loose::{read_crls, read_private_key};

/// The entries of a store.
#[derive(Default)]
struct Contents {
    keys: Vec<KeyEntry>,
    /// Certificates that are entries of their own.
    trusted: Vec<Vec<u8>>,
}

/// A private key entry. Its key is decrypted only when the store is used as a key store.
struct KeyEntry {
    alias: String,
    key: StoredKey,
    /// The entry's own certificate first.
    chain: Vec<Vec<u8>>,
}

/// A private key in PKCS#8.
enum StoredKey {
    Plain(Vec<u8>),
    Encrypted(Vec<u8>),
}

/// Why a store or a key cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ReadError {
    /// The password is wrong, or the protected bytes are damaged.
    Password,
    /// The bytes do not have the expected format.
    Malformed,
    /// An algorithm or a type of entry is not supported: the cause and the fix.
    Unsupported(String),
}

#[cfg(test)]
pub(crate) mod fixtures;
#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::settings as test_settings;
