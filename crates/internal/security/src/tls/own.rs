//! Chooses the entry of the key store that is presented in a handshake.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};

use crate::certificate::{Name, Role};
use crate::stores::Identity;

/// The usable entries of a key store, in the order of preference.
#[derive(Debug)]
pub(super) struct OwnKeys(pub(super) Vec<Identity>);

impl OwnKeys {
    /// The entry that the peer is most likely to accept. One is presented even if none fits, so that the peer can log the cause.
    fn choose(
        &self,
        role: Role,
        schemes: &[SignatureScheme],
        issuers: &[&[u8]],
    ) -> Option<Arc<CertifiedKey>> {
        if let [only] = &self.0[..] {
            return Some(only.key.clone());
        }
        let issuers: Vec<_> =
            issuers.iter().filter_map(|name| Some(Name::parse(name)?.canonical())).collect();
        // The clock by which the TLS library verifies certificates.
        let now = DefaultTimeProvider.current_time().and_then(|now| i64::try_from(now.as_secs()).ok());
        let faults = |identity: &&Identity| {
            (
                identity.key.key.choose_scheme(schemes).is_none(),
                !identity.issuers.iter().any(|issuer| issuers.contains(issuer)),
                !identity.allows(role),
                now.is_some_and(|now| !(identity.valid.0..=identity.valid.1).contains(&now)),
            )
        };
        self.0.iter().min_by_key(faults).map(|identity| identity.key.clone())
    }
}

impl ResolvesServerCert for OwnKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(Role::Server, hello.signature_schemes(), &[])
    }
}

impl ResolvesClientCert for OwnKeys {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(Role::Client, schemes, issuers)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
