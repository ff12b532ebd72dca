//! Whether a peer's certificate is trusted: by an authority of the trust store, or because it lies there itself. Java
//! takes both, and a certificate that signed itself is how most people begin.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use webpki::KeyUsage;

use super::roots;
use super::version_1::{Version1, readable};
use crate::certificate::Certificate;
use crate::stores::TrustStore;

/// Certificates that are trusted because they are known.
#[derive(Debug)]
struct Known(Vec<Vec<u8>>);

impl Known {
    /// Whether this very certificate lies in the trust store; its time counts all the same.
    fn has(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        if !self.0.iter().any(|known| **known == **certificate) {
            return Ok(false);
        }
        let parsed = Certificate::parse(certificate).ok_or(CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now < parsed.valid.0 {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > parsed.valid.1 {
            return Err(CertificateError::Expired.into());
        }
        Ok(true)
    }
}

/// What a client asks of a server's certificate.
#[derive(Debug)]
pub(super) struct Servers {
    known: Known,
    roots: RootCertStore,
    /// Whether the certificate has to be for the host that was asked for.
    names: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Servers {
    pub(super) fn new(trust: &TrustStore, names: bool, provider: &CryptoProvider) -> Servers {
        let algorithms = provider.signature_verification_algorithms;
        Servers { known: Known(trust.0.clone()), roots: roots(trust), names, algorithms }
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
        let (roots, algorithms) = (&self.roots, self.algorithms.all);
        match Version1::of(own) {
            _ if self.known.has(own, now)? => {}
            Some(old) => old.verify((roots, others), now, KeyUsage::server_auth(), algorithms)?,
            None => {
                verify_server_cert_signed_by_trust_anchor(&own.try_into()?, roots, others, now, algorithms)?
            }
        }
        if self.names {
            is_for(&readable(own), name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &readable(certificate), signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &readable(certificate), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Whether the certificate is for that host: by its alternative names or, as Java has it, by its common name where it has
/// none of those.
fn is_for(own: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let by_names = ParsedCertificate::try_from(own).and_then(|parsed| verify_server_name(&parsed, name));
    let Err(refused) = by_names else { return Ok(()) };
    let common =
        Certificate::parse(own).filter(|own| !own.has_alternative_names()).and_then(|own| own.common_name());
    match common {
        Some(common) if common.eq_ignore_ascii_case(&name.to_str()) => Ok(()),
        _ => Err(refused),
    }
}

/// What a listener asks of a client's certificate.
#[derive(Debug)]
pub(super) struct Clients {
    known: Known,
    authorities: Arc<dyn ClientCertVerifier>,
    /// What those have, for certificates that they cannot read.
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Clients {
    pub(super) fn new(
        trust: &TrustStore,
        is_required: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Clients, VerifierBuilderError> {
        let (roots, algorithms) = (Arc::new(roots(trust)), provider.signature_verification_algorithms);
        let builder = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let builder = if is_required { builder } else { builder.allow_unauthenticated() };
        Ok(Clients { known: Known(trust.0.clone()), authorities: builder.build()?, roots, algorithms })
    }
}

impl ClientCertVerifier for Clients {
    fn offer_client_auth(&self) -> bool {
        self.authorities.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.authorities.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.known.has(own, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        let Some(old) = Version1::of(own) else {
            return self.authorities.verify_client_cert(own, others, now);
        };
        old.verify((&self.roots, others), now, KeyUsage::client_auth(), self.algorithms.all)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, &readable(certificate), signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, &readable(certificate), signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
