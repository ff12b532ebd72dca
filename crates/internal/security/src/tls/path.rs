//! Validates a peer's certificate chain against a trust store, by the rules of Java's PKIX validator.
//!
//! `rustls-webpki` builds the path, with a bound on its cost, and checks signatures, validity periods and path lengths. It
//! implements the profile of the public web, so it rejects certificates that private authorities issue and Java accepts:
//! version 1, `CA:TRUE` on an end entity, critical policies, constraints on directory names. It also ignores key usage.
//! It is therefore given a *skeleton* of each certificate: canonical names, validity, public key and basic constraints.
//! Signatures are verified on the original bytes ([`OnOriginal`]), and the extensions of the originals are checked for
//! every path that it finds ([`Trust::check_path`]).

use std::cell::RefCell;
use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, TrustAnchor,
    UnixTime,
};
use rustls::{CertificateError, DistinguishedName, OtherError};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use super::pss::Pss;
use super::revocation::RevocationLists;
use super::{name_constraints, policies};
use crate::certificate::{Certificate, Role};
use crate::der::{element, tag};
use crate::stores::TrustStore;

/// The most certificates of a peer that are considered. Java's limit is 10.
pub(super) const MAX_PRESENTED: usize = 32;
const VERSION_3: &[u8] = &[tag::WITHIN_0, 3, tag::INTEGER, 1, 2];
const BASIC_CONSTRAINTS: &[u8] = &[tag::OBJECT_ID, 3, 0x55, 0x1d, 19];

/// A trust store, prepared for validation.
#[derive(Debug, Default)]
pub(super) struct Trust {
    /// Every entry. A peer that presents one of them is trusted without a path.
    entries: HashSet<Vec<u8>>,
    /// The entries that may issue certificates.
    anchors: Vec<TrustAnchor<'static>>,
    /// The certificate of each of `anchors`, in the same order.
    anchor_certificates: Vec<Vec<u8>>,
    /// The canonical subjects of entries that cannot issue certificates, with the reason.
    non_issuers: Vec<(Vec<u8>, String)>,
    /// The subjects of all entries, by which a client chooses its certificate.
    pub(super) subjects: Vec<DistinguishedName>,
    /// The CRLs, if revocation is checked.
    pub(super) revocations: Option<Arc<RevocationLists>>,
}

impl Trust {
    pub(super) fn new(store: &TrustStore) -> Trust {
        let mut trust = Trust::default();
        for bytes in &store.0 {
            let Some(entry) = Certificate::parse(bytes) else { continue };
            if !trust.entries.insert(bytes.clone()) {
                continue;
            }
            trust.subjects.push(entry.encoded.subject.to_vec().into());
            let subject = entry.subject.canonical().concat();
            if let Err(why) = entry.check_issuer().map_err(str::to_owned).and_then(|()| entry.check_key()) {
                let why = entry.fault(format_args!(
                    "it is in the trust store, but certificates that it signed are not trusted, because {why}"
                ));
                trust.non_issuers.push((subject, why));
                continue;
            }
            trust.anchors.push(TrustAnchor {
                subject: subject.into(),
                subject_public_key_info: entry.encoded.public_key.body.to_vec().into(),
                name_constraints: None,
            });
            trust.anchor_certificates.push(bytes.clone());
        }
        trust
    }

    /// Validates the certificate `own` of a peer that also sent `others`, and returns it parsed.
    pub(super) fn verify<'a>(
        &self,
        (own, others): (&'a [u8], &'a [CertificateDer<'a>]),
        role: Role,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<Certificate<'a>, CertificateError> {
        let leaf = Certificate::parse(own).ok_or(CertificateError::BadEncoding)?;
        leaf.check_key().map_err(|why| rejected(leaf.fault(why)))?;
        if self.entries.contains(own) {
            self.revocations.iter().try_for_each(|lists| lists.check_listed(&leaf)).map_err(rejected)?;
            // As in Java, the extensions of a pinned certificate do not matter. Unlike in Java, it expires.
            return check_period(&leaf, now).map(|()| leaf);
        }
        let mut presented = vec![leaf];
        presented.extend(others.iter().take(MAX_PRESENTED - 1).filter_map(|bytes| Certificate::parse(bytes)));
        let skeletons: Vec<Skeleton<'_>> =
            (0..).zip(&presented).map(|(index, certificate)| Skeleton::new(certificate, index)).collect();
        let on_originals: Vec<OnOriginal<'_>> =
            algorithms.iter().map(|algorithm| OnOriginal(*algorithm, &skeletons)).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            on_originals.iter().map(|it| it as _).collect();
        let issuers: Vec<CertificateDer<'_>> =
            skeletons[1..].iter().map(|skeleton| skeleton.whole[..].into()).collect();
        let fault = RefCell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            self.check_path(path, &presented, role, now).map_err(|why| {
                fault.borrow_mut().get_or_insert(why);
                // The library goes on to other paths after this error.
                webpki::Error::UnknownIssuer
            })
        };
        let verified = EndEntityCert::try_from(&skeletons[0].whole).and_then(|leaf| {
            // Skeletons have no extended key usage, so any usage passes.
            let usage = KeyUsage::client_auth();
            leaf.verify_for_usage(&algorithms, &self.anchors, &issuers, now, usage, None, Some(&check))
                .map(drop)
        });
        match (verified, fault.into_inner()) {
            (Ok(()), _) => Ok(presented.swap_remove(0)),
            (Err(_), Some(why)) => Err(rejected(why)),
            (Err(error), None) => Err(self.explain(error, &presented)),
        }
    }

    /// Checks the extensions and the revocations along a path whose signatures are valid.
    fn check_path(
        &self,
        path: &VerifiedPath<'_>,
        presented: &[Certificate<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), String> {
        const LOST: &str = "the path has a certificate of unknown origin";
        let anchor = self.anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
        let anchor =
            anchor.and_then(|index| Certificate::parse(&self.anchor_certificates[index])).ok_or(LOST)?;
        // From the certificate that the anchor signed down to the peer's own.
        let mut chain = Vec::new();
        for skeleton in path.intermediate_certificates().rev() {
            let issuer =
                skeleton.serial().first().and_then(|index| presented.get(usize::from(*index))).ok_or(LOST)?;
            issuer.check_issuer().map_err(|why| issuer.fault(why))?;
            chain.push(issuer);
        }
        let leaf = &presented[0];
        chain.push(leaf);
        for certificate in &chain {
            certificate.check_extensions().map_err(|why| certificate.fault(why))?;
        }
        leaf.check_usage(role).map_err(|why| leaf.fault(why))?;
        name_constraints::check(&anchor, &chain, role)?;
        policies::check(&chain)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let Some(lists) = &self.revocations else { return Ok(()) };
        lists.check_path(&anchor, &chain, now)?;
        self.check_above(anchor, lists)
    }

    /// Checks that no CA above an intermediate one in the trust store is revoked. A path ends at the first trusted CA.
    fn check_above<'a>(&'a self, mut below: Certificate<'a>, lists: &RevocationLists) -> Result<(), String> {
        for _ in 0..self.anchor_certificates.len() {
            if below.is_self_issued() {
                break;
            }
            let entries = self.anchor_certificates.iter().filter_map(|bytes| Certificate::parse(bytes));
            let issuers = entries.filter(|entry| entry.subject.canonical() == below.issuer.canonical());
            // A CA that was issued again may be there twice.
            let Some(issuer) = issuers.min_by_key(|issuer| lists.check_listed(issuer).is_err()) else {
                break;
            };
            lists.check_listed(&issuer)?;
            below = issuer;
        }
        Ok(())
    }

    /// The most helpful description of why no path was found.
    fn explain(&self, error: webpki::Error, presented: &[Certificate<'_>]) -> CertificateError {
        match error {
            webpki::Error::CertExpired { time, not_after } => {
                return CertificateError::ExpiredContext { time, not_after };
            }
            webpki::Error::CertNotValidYet { time, not_before } => {
                return CertificateError::NotValidYetContext { time, not_before };
            }
            webpki::Error::InvalidCertValidity => return CertificateError::Expired,
            _ => {}
        }
        let is_issuer_unknown = matches!(error, webpki::Error::UnknownIssuer);
        for (index, certificate) in presented.iter().enumerate() {
            let issuer = certificate.issuer.canonical().concat();
            if let Some((_, why)) = self.non_issuers.iter().find(|(subject, _)| *subject == issuer) {
                return rejected(why.clone());
            }
            // The signature of a root is never verified.
            if is_issuer_unknown || (index > 0 && certificate.is_self_issued()) {
                continue;
            }
            let may_issue =
                if index > 0 { certificate.check_issuer().map_err(str::to_owned) } else { Ok(()) };
            let signature = certificate.check_signature_hash().and(Pss::of(certificate));
            if let Err(why) = may_issue.and(signature).and(certificate.check_key()) {
                return rejected(certificate.fault(why));
            }
        }
        match error {
            webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
            webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
            other => rejected(presented[0].fault(format_args!("its chain is invalid: {other}"))),
        }
    }
}

fn check_period(certificate: &Certificate<'_>, time: UnixTime) -> Result<(), CertificateError> {
    let at = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)));
    match (at(certificate.valid.0), at(certificate.valid.1)) {
        (not_before, _) if time < not_before => {
            Err(CertificateError::NotValidYetContext { time, not_before })
        }
        (_, not_after) if time > not_after => Err(CertificateError::ExpiredContext { time, not_after }),
        _ => Ok(()),
    }
}

/// The reason for which a certificate is rejected. rustls prints it with `Debug`, so that is the plain text too.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

impl fmt::Debug for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn rejected(why: String) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(Rejection(why))))
}

/// The skeleton of a certificate, with which the library verifies a handshake signature by the certificate's key.
pub(super) fn skeleton(certificate: &[u8]) -> Result<CertificateDer<'static>, CertificateError> {
    let parsed = Certificate::parse(certificate).ok_or(CertificateError::BadEncoding)?;
    Ok(Skeleton::new(&parsed, 0).whole)
}

/// A certificate reduced to the fields that the library is to check.
#[derive(Debug)]
struct Skeleton<'a> {
    /// The bytes that the issuer signed.
    original: &'a [u8],
    /// The bytes that take their place in `whole`.
    signed: Vec<u8>,
    whole: CertificateDer<'static>,
    /// The parameters of an RSASSA-PSS signature that the library cannot verify. `whole` then names the standard ones.
    pss: Option<Pss>,
}

impl<'a> Skeleton<'a> {
    /// `index` is the certificate's position in the peer's list, 0 for its own. It becomes the serial number, so that no two
    /// skeletons are equal and a forged certificate cannot pass with the signature of a genuine one.
    fn new(certificate: &Certificate<'a>, index: u8) -> Skeleton<'a> {
        let encoded = &certificate.encoded;
        let constraints =
            certificate.x509.basic_constraints().ok().flatten().map(|extension| extension.value);
        let extensions = constraints.filter(|constraints| constraints.ca && index > 0).map(|constraints| {
            let length = constraints
                .path_len_constraint
                .map(|length| element(tag::INTEGER, &[&[length.min(127) as u8]]));
            let value = element(tag::SEQUENCE, &[&[tag::BOOLEAN, 1, 0xff], &length.unwrap_or_default()]);
            let extension =
                element(tag::SEQUENCE, &[BASIC_CONSTRAINTS, &element(tag::OCTET_STRING, &[&value])]);
            element(tag::WITHIN_3, &[&element(tag::SEQUENCE, &[&extension])])
        });
        // The algorithm is named twice. If the two differ, the library rejects the certificate.
        let value = encoded.signature.strip_prefix(encoded.algorithm);
        let pss = Pss::of(certificate).ok().flatten();
        let pss = pss.filter(|pss| value.is_some() && pss.standard_algorithm() != encoded.algorithm);
        let algorithm = pss.map_or_else(|| encoded.algorithm.to_vec(), Pss::standard_algorithm);
        let signature =
            value.map_or_else(|| encoded.signature.to_vec(), |value| [&algorithm, value].concat());
        let signed = element(
            tag::SEQUENCE,
            &[
                VERSION_3,
                &[tag::INTEGER, 1, index],
                &algorithm,
                &element(tag::SEQUENCE, &[&certificate.issuer.canonical().concat()]),
                encoded.validity,
                &element(tag::SEQUENCE, &[&certificate.subject.canonical().concat()]),
                encoded.public_key.whole,
                &extensions.unwrap_or_default(),
            ],
        );
        let whole = element(tag::SEQUENCE, &[&signed, &signature]).into();
        Skeleton { original: encoded.signed, signed, whole, pss }
    }
}

/// A signature algorithm that, given a skeleton, verifies the signature over the original certificate.
#[derive(Debug)]
struct OnOriginal<'a>(&'a dyn SignatureVerificationAlgorithm, &'a [Skeleton<'a>]);

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let skeleton = self.1.iter().find(|skeleton| skeleton.signed == message).ok_or(InvalidSignature)?;
        match skeleton.pss {
            Some(pss) => pss.verify(key, skeleton.original, signature),
            None => self.0.verify_signature(key, skeleton.original, signature),
        }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
