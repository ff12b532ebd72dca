//! The certificate verifiers that rustls calls, for servers' and for clients' certificates.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::host;
use super::path::{Trust, skeleton};
use super::revocation::RevocationLists;
use crate::certificate::Role;
use crate::stores::TrustStore;

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(super) struct Servers {
    trust: Trust,
    /// Whether the certificate must be for the host that was dialed.
    checks_host: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Servers {
    pub(super) fn new(trust: &TrustStore, checks_host: bool, provider: &CryptoProvider) -> Servers {
        Servers {
            trust: Trust::new(trust),
            checks_host,
            algorithms: provider.signature_verification_algorithms,
        }
    }

    /// Makes it reject the certificates that these CRLs revoke or do not cover.
    pub(super) fn revoking(mut self, lists: Option<Arc<RevocationLists>>) -> Servers {
        self.trust.revocations = lists;
        self
    }
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = self.trust.verify((own, others), Role::Server, now, self.algorithms.all)?;
        if self.checks_host {
            host::check(&certificate, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &skeleton(certificate)?, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &skeleton(certificate)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies the certificates of clients.
#[derive(Debug)]
pub(super) struct Clients {
    trust: Trust,
    is_required: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Clients {
    pub(super) fn new(trust: &TrustStore, is_required: bool, provider: &CryptoProvider) -> Clients {
        Clients {
            trust: Trust::new(trust),
            is_required,
            algorithms: provider.signature_verification_algorithms,
        }
    }

    /// Makes it reject the certificates that these CRLs revoke or do not cover.
    pub(super) fn revoking(mut self, lists: Option<Arc<RevocationLists>>) -> Clients {
        self.trust.revocations = lists;
        self
    }
}

impl ClientCertVerifier for Clients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify((own, others), Role::Client, now, self.algorithms.all)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &skeleton(certificate)?, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &skeleton(certificate)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
