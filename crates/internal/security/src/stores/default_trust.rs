//! The default trust store, used when none is configured: `-Djavax.net.ssl.trustStore` if set, otherwise the
//! operating system's.

use std::sync::OnceLock;

use super::file::{Keys, bytes, trusted_binary, trusted_pem};
use super::{Settings, StoreError, TrustStore};

const JVM: Keys = Keys {
    kind: "javax.net.ssl.trustStoreType",
    location: "javax.net.ssl.trustStore",
    password: "javax.net.ssl.trustStorePassword",
};

/// Process-wide, like the system properties that it comes from.
static JVM_STORE: OnceLock<JvmStore> = OnceLock::new();

pub(super) struct JvmStore {
    location: String,
    password: Option<String>,
    is_pem: bool,
}

/// Makes the store of Java's system property `javax.net.ssl.trustStore` the default trust store of this process.
///
/// `property` returns the value of a system property. Call this once, before any store is loaded. It has no effect if the
/// property is unset, or if an earlier call found it set. The file is read each time it is needed. If it cannot be read,
/// that is an error, where Java silently trusts the public authorities instead.
pub fn use_jvm_trust_store(property: Settings<'_>) {
    if let Some(store) = JvmStore::of(property) {
        JVM_STORE.get_or_init(|| store);
    }
}

impl JvmStore {
    pub(super) fn of(property: Settings<'_>) -> Option<JvmStore> {
        let text = |name| property(name).filter(|value| !value.is_empty());
        Some(JvmStore {
            location: text(JVM.location)?,
            password: text(JVM.password),
            is_pem: text(JVM.kind).is_some_and(|kind| kind.eq_ignore_ascii_case("PEM")),
        })
    }

    pub(super) fn load(&self) -> Result<TrustStore, StoreError> {
        let path = &self.location;
        // Java's name for a store that is not a file.
        if path == "NONE" {
            return Ok(TrustStore(Vec::new()));
        }
        let bytes = bytes(JVM.location, path)?;
        if self.is_pem {
            return trusted_pem(JVM.location, &String::from_utf8_lossy(&bytes))
                .map_err(|error| error.of_file(path));
        }
        trusted_binary(&JVM, path, &bytes, self.password.as_deref())
    }
}

/// The file of the default trust store, unless it is the operating system's.
pub(super) fn location() -> Option<String> {
    JVM_STORE.get().map(|store| store.location.clone())
}

/// Whether these settings trust the authorities of the operating system.
pub(crate) fn is_system(get: Settings<'_>) -> bool {
    let is_unset = |key| get(key).is_none_or(|value| value.is_empty());
    is_unset("ssl.truststore.location")
        && is_unset("ssl.truststore.certificates")
        && JVM_STORE.get().is_none()
}

pub(super) fn load() -> Result<TrustStore, StoreError> {
    JVM_STORE.get().map_or_else(|| Ok(system()), JvmStore::load)
}

/// Loads the default trust store together with the operating system's.
pub(crate) fn with_system() -> Result<TrustStore, StoreError> {
    let mut trust = system();
    if let Some(store) = JVM_STORE.get() {
        trust.0.extend(store.load()?.0);
    }
    Ok(trust)
}

/// One unreadable system file must not prevent loading the other CAs.
fn system() -> TrustStore {
    TrustStore(rustls_native_certs::load_native_certs().certs.iter().map(|der| der.to_vec()).collect())
}
