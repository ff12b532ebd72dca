//! A private key with its certificate chain, checked so that handshakes with it can succeed.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use crate::certificate::{Certificate, Role};

/// One usable entry of a key store.
#[derive(Debug, Clone)]
pub(crate) struct Identity {
    pub(crate) key: Arc<CertifiedKey>,
    /// The subject of its certificate.
    pub(crate) name: String,
    /// The first and the last second of its certificate's validity, since 1970.
    pub(crate) valid: (i64, i64),
    /// The canonical names of the issuers of all its certificates.
    pub(crate) issuers: Vec<Vec<Vec<u8>>>,
    allows_server: bool,
    allows_client: bool,
}

impl Identity {
    /// `private` is PKCS#8. The error names the cause and the fix.
    pub(super) fn new(private: Vec<u8>, chain: Vec<Vec<u8>>) -> Result<Identity, String> {
        let parsed: Option<Vec<Certificate<'_>>> =
            chain.iter().map(|bytes| Certificate::parse(bytes)).collect();
        let parsed = parsed.ok_or("a certificate of the chain is malformed")?;
        let own = parsed.first().ok_or("the private key has no certificate")?;
        own.check_key().map_err(|why| own.fault(why))?;
        let key = default_provider().key_provider.load_private_key(PrivateKeyDer::Pkcs8(private.into()));
        let key = key.map_err(|_| own.fault("the private key is malformed, or is not of the certificate's type and size: store the key for which the certificate was issued"))?;
        match parsed.iter().position(|certificate| is_key_of(&*key, certificate)) {
            Some(0) => {}
            Some(index) => {
                return Err(own.fault(format_args!(
                    "the private key does not match it, but matches certificate {} of the chain: put that one first, followed by its issuers",
                    index + 1
                )));
            }
            None => {
                return Err(own.fault(
                    "the private key does not match it: store the key for which the certificate was issued",
                ));
            }
        }
        Ok(Identity {
            name: own.subject.rfc2253(),
            valid: own.valid,
            issuers: parsed.iter().map(|certificate| certificate.issuer.canonical()).collect(),
            allows_server: own.check_usage(Role::Server).is_ok(),
            allows_client: own.check_usage(Role::Client).is_ok(),
            key: Arc::new(CertifiedKey::new(chain.iter().cloned().map(CertificateDer::from).collect(), key)),
        })
    }

    /// Whether its certificate's usages allow it to authenticate this side.
    pub(crate) fn allows(&self, role: Role) -> bool {
        match role {
            Role::Server => self.allows_server,
            Role::Client => self.allows_client,
        }
    }

    /// Whether it was issued after `other` had expired, or is a renewal of it.
    pub(super) fn supersedes(&self, other: &Identity) -> bool {
        self.valid.1 > other.valid.1 && (self.valid.0 > other.valid.1 || self.name == other.name)
    }
}

/// Signs a message and verifies it with the certificate. Unlike a comparison of public keys, this does not depend on their encoding.
fn is_key_of(key: &dyn SigningKey, certificate: &Certificate<'_>) -> bool {
    const MESSAGE: &[u8] = b"key store check";
    let algorithms = default_provider().signature_verification_algorithms;
    let Some(signer) = key.choose_scheme(&algorithms.supported_schemes()) else { return false };
    let Ok(signature) = signer.sign(MESSAGE) else { return false };
    let of_scheme = algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signer.scheme());
    of_scheme
        .flat_map(|(_, all)| all.iter())
        .any(|algorithm| algorithm.verify_signature(certificate.public_key(), MESSAGE, &signature).is_ok())
}
