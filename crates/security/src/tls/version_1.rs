//! Certificates of version 1, which `openssl x509 -req` made until OpenSSL 3.2 and which Java takes: Kafka's own manual has had people
//! make theirs so. The library reads only version 3. It is shown the same certificate with that number in it, and does all its checks;
//! the authority's signature is checked on the bytes that were signed.

use std::sync::Arc;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::{CertificateError, Error, OtherError, RootCertStore};
use webpki::{EndEntityCert, KeyUsage};

use crate::der::{Der, element, tag};

/// The first field of a certificate of version 3. One of version 1 begins with the next, its serial number.
const VERSION_3: &[u8] = &[tag::WITHIN_0, 3, tag::INTEGER, 1, 2];

/// A certificate of version 1.
#[derive(Debug)]
pub(super) struct Version1<'a> {
    /// What its authority has signed.
    signed: &'a [u8],
    /// The same as the library reads it.
    shown: Vec<u8>,
    /// All of it, as the library reads it.
    whole: CertificateDer<'static>,
}

/// Any certificate as the library reads it: for its key and its names, not for who has signed it.
pub(super) fn readable<'a>(certificate: &'a CertificateDer<'a>) -> CertificateDer<'a> {
    Version1::of(certificate).map_or_else(|| certificate.as_ref().into(), |old| old.whole)
}

impl<'a> Version1<'a> {
    /// Nothing for what is no such certificate.
    pub(super) fn of(certificate: &'a [u8]) -> Option<Version1<'a>> {
        let mut parts = Der(certificate).sequence()?;
        let signed = parts.optional(tag::SEQUENCE)?;
        signed.inside().optional(tag::INTEGER)?;
        let shown = element(tag::SEQUENCE, &[VERSION_3, signed.body]);
        let whole = element(tag::SEQUENCE, &[&shown, parts.0]).into();
        Some(Version1 { signed: signed.whole, shown, whole })
    }

    /// Whether one of `roots` vouches for it, at this time and for this use, by way of `others` or itself.
    pub(super) fn verify(
        &self,
        (roots, others): (&RootCertStore, &[CertificateDer<'_>]),
        now: UnixTime,
        usage: KeyUsage,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        let as_signed: Vec<AsSigned<'_>> =
            algorithms.iter().map(|algorithm| AsSigned(*algorithm, self)).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            as_signed.iter().map(|it| it as _).collect();
        let verified = EndEntityCert::try_from(&self.whole).and_then(|own| {
            own.verify_for_usage(&algorithms, &roots.roots, others, now, usage, None, None).map(drop)
        });
        Ok(verified.map_err(|error| match error {
            webpki::Error::CertExpired { .. } => CertificateError::Expired,
            webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
            webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })?)
    }
}

/// An algorithm that is given what was signed, where the library has what it was shown.
#[derive(Debug)]
struct AsSigned<'a>(&'a dyn SignatureVerificationAlgorithm, &'a Version1<'a>);

impl SignatureVerificationAlgorithm for AsSigned<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let AsSigned(algorithm, certificate) = self;
        let message = if message == certificate.shown { certificate.signed } else { message };
        algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
