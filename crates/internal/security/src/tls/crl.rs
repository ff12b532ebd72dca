//! One certificate revocation list (CRL, RFC 5280, section 5): its entries, its scope and its signature.
//!
//! The entries are read here, and not by `x509-parser`, which ends the list at a malformed entry without an error.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Mutex, OnceLock, PoisonError};

use rustls::crypto::aws_lc_rs::default_provider;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;
use x509_parser::x509::AlgorithmIdentifier;

use super::pss::Pss;
use crate::certificate::{Certificate, Name};
use crate::der::{Der, Element, dotted, tag};

const BIT_STRING: u8 = 0x03;
const CRL_NUMBER: &[u8] = &[0x55, 0x1d, 20];
const DELTA_INDICATOR: &[u8] = &[0x55, 0x1d, 27];
const ISSUING_DISTRIBUTION_POINT: &[u8] = &[0x55, 0x1d, 28];
const DISTRIBUTION_POINTS: &[u8] = &[0x55, 0x1d, 31];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 35];
const MALFORMED: &str = "a CRL is truncated or malformed";

/// A parsed CRL. Its signature is verified when the issuer's key is known, which may be only in a handshake.
pub(super) struct Crl {
    pub(super) encoded: Vec<u8>,
    /// The issuer's canonical name.
    pub(super) issuer: Vec<Vec<u8>>,
    /// The issuer's name, for messages.
    pub(super) name: String,
    /// `thisUpdate` and `nextUpdate`.
    pub(super) valid: (ASN1Time, Option<ASN1Time>),
    /// The CRL number, without leading zeros.
    number: Vec<u8>,
    key_id: Vec<u8>,
    scope: Scope,
    serials: HashSet<Box<[u8]>>,
    /// The public key that has verified the signature.
    signer: OnceLock<Vec<u8>>,
    /// The last public key that did not, so that a large list is not hashed in every handshake.
    not_signer: Mutex<Option<Vec<u8>>>,
}

/// The certificates of its issuer that a CRL is about. The default is all of them.
#[derive(Default, PartialEq, Eq)]
struct Scope {
    /// The names of its distribution point, one of which a certificate must have.
    names: Vec<Vec<u8>>,
    only_end_entities: bool,
    only_authorities: bool,
}

impl fmt::Debug for Crl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the CRL of '{}'", self.name)
    }
}

impl Crl {
    /// Parses one CRL in DER. The error names the cause and the fix.
    pub(super) fn parse(encoded: &[u8]) -> Result<Crl, String> {
        let mut parts = Der(encoded).sequence().ok_or(MALFORMED)?;
        let mut fields = parts.sequence().ok_or(MALFORMED)?;
        fields.optional(tag::INTEGER);
        let algorithm = fields.optional(tag::SEQUENCE).ok_or(MALFORMED)?;
        let issuer = fields.next().and_then(|name| Name::parse(name.whole)).ok_or(MALFORMED)?;
        let valid = (time(&mut fields).ok_or(MALFORMED)?, time(&mut fields));
        let name = issuer.rfc2253();
        let fault = |why: &str| format!("the CRL of '{name}' {why}");
        let unknown = |id| fault(&format!("has the unsupported critical extension {}", dotted(id)));
        if parts.next() != Some(algorithm) || parts.bytes(BIT_STRING).is_none() {
            return Err(MALFORMED.to_owned());
        }
        if !is_supported(algorithm) {
            return Err(fault(
                "has a weak or unsupported signature algorithm: have it signed again with SHA-256",
            ));
        }
        let mut serials = HashSet::new();
        let mut entries = fields.sequence().unwrap_or(Der(&[]));
        while !entries.is_empty() {
            let mut entry = entries.sequence().ok_or(MALFORMED)?;
            serials.insert(unpadded(entry.bytes(tag::INTEGER).ok_or(MALFORMED)?).into());
            entry.next().ok_or(MALFORMED)?;
            let all = extensions(entry).ok_or(MALFORMED)?;
            if let Some(critical) = all.iter().find(|extension| extension.is_critical) {
                return Err(unknown(critical.id));
            }
        }
        let own = fields.optional(tag::WITHIN_0).map_or(Der(&[]), Element::inside);
        let (mut number, mut key_id, mut scope) = (Vec::new(), Vec::new(), Scope::default());
        for Extension { id, is_critical, value } in
            extensions(own).filter(|_| fields.is_empty()).ok_or(MALFORMED)?
        {
            match id {
                CRL_NUMBER => number = unpadded(Der(value).bytes(tag::INTEGER).ok_or(MALFORMED)?).to_vec(),
                AUTHORITY_KEY_ID => key_id = value.to_vec(),
                ISSUING_DISTRIBUTION_POINT => {
                    scope = Scope::parse(value).ok_or_else(|| {
                        fault("is indirect, or is only for some reasons or for attribute certificates: use the CA's complete CRL")
                    })?;
                }
                DELTA_INDICATOR => return Err(fault("is a delta CRL: use the CA's complete CRL")),
                _ if is_critical => return Err(unknown(id)),
                _ => {}
            }
        }
        Ok(Crl {
            encoded: encoded.to_vec(),
            issuer: issuer.canonical(),
            name,
            valid,
            number,
            key_id,
            scope,
            serials,
            signer: OnceLock::new(),
            not_signer: Mutex::default(),
        })
    }

    /// Whether `key`, the contents of a `SubjectPublicKeyInfo`, has signed this list.
    pub(super) fn is_signed_by(&self, key: &[u8]) -> bool {
        if let Some(signer) = self.signer() {
            return signer == key;
        }
        let not_signer = || self.not_signer.lock().unwrap_or_else(PoisonError::into_inner);
        if not_signer().as_deref() == Some(key) {
            return false;
        }
        let verified =
            Der(&self.encoded).sequence().and_then(|mut parts| verify(parts.next()?.whole, parts, key));
        if verified == Some(true) {
            self.signer.get_or_init(|| key.to_vec());
        } else {
            *not_signer() = Some(key.to_vec());
        }
        verified == Some(true)
    }

    /// The public key that has verified the signature.
    pub(super) fn signer(&self) -> Option<&[u8]> {
        self.signer.get().map(Vec::as_slice)
    }

    /// Whether a key of its issuer's name has failed to verify the signature, and none has succeeded.
    pub(super) fn is_doubtful(&self) -> bool {
        self.signer().is_none() && self.not_signer.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Whether it has the serial number of `certificate`.
    pub(super) fn lists(&self, certificate: &Certificate<'_>) -> bool {
        self.serials.contains(unpadded(certificate.x509.raw_serial()))
    }

    /// Whether it revokes a certificate whose issuer is not at hand. The list of another CA of the same name does not.
    pub(super) fn revokes(&self, certificate: &Certificate<'_>) -> bool {
        let encoded = &certificate.encoded;
        self.lists(certificate)
            && self.issuer == certificate.issuer.canonical()
            && !self.is_doubtful()
            && self
                .signer()
                .is_none_or(|key| verify(encoded.signed, Der(encoded.signature), key) != Some(false))
    }

    /// Whether it would list `certificate`, which is from its issuer, if that were revoked.
    pub(super) fn covers(&self, certificate: &Certificate<'_>) -> bool {
        let is_ca = certificate.x509.is_ca();
        let is_excluded = if is_ca { self.scope.only_end_entities } else { self.scope.only_authorities };
        let is_named = || distribution_points(certificate).iter().any(|name| self.scope.names.contains(name));
        !is_excluded && (self.scope.names.is_empty() || is_named())
    }

    /// Whether its `nextUpdate` is before `now`, in Unix seconds.
    pub(super) fn has_expired(&self, now: i64) -> bool {
        self.valid.1.is_some_and(|end| end.timestamp() < now)
    }

    /// Whether it is by the same CA and for the same certificates as `old`, and not older.
    pub(super) fn succeeds(&self, old: &Crl) -> bool {
        let age = |list: &Crl| (list.valid.0.timestamp(), list.number.len(), list.number.clone());
        self.issuer == old.issuer
            && self.scope == old.scope
            && age(self) >= age(old)
            && old.signer().map_or(self.key_id == old.key_id, |key| self.is_signed_by(key))
    }
}

impl Scope {
    /// Reads an `IssuingDistributionPoint`. Returns `None` if it is malformed or has a restriction that is not supported.
    fn parse(value: &[u8]) -> Option<Scope> {
        let mut fields = Der(value).sequence()?;
        let names = match fields.optional(tag::WITHIN_0) {
            Some(name) => point_names(name).filter(|names| !names.is_empty())?,
            None => Vec::new(),
        };
        let mut flag = |tag: u8| fields.bytes(tag).is_some_and(|value| value != [0]);
        let (only_end_entities, only_authorities) = (flag(0x81), flag(0x82));
        // `indirectCRL` and `onlyContainsAttributeCerts`. `onlySomeReasons` is left over.
        let is_other = flag(0x84) || flag(0x85);
        (!is_other && fields.is_empty()).then_some(Scope { names, only_end_entities, only_authorities })
    }
}

struct Extension<'a> {
    id: &'a [u8],
    is_critical: bool,
    value: &'a [u8],
}

/// Reads the sequence of extensions, if there is one, that ends `rest`.
fn extensions(mut rest: Der<'_>) -> Option<Vec<Extension<'_>>> {
    let (mut all, mut out) = (rest.sequence().unwrap_or(Der(&[])), Vec::new());
    while !all.is_empty() {
        let mut fields = all.sequence()?;
        let id = fields.bytes(tag::OBJECT_ID)?;
        let is_critical = fields.bytes(tag::BOOLEAN).is_some_and(|value| value != [0]);
        out.push(Extension { id, is_critical, value: fields.bytes(tag::OCTET_STRING)? });
    }
    rest.is_empty().then_some(out)
}

/// Reads the next element if it is a valid time.
fn time(fields: &mut Der<'_>) -> Option<ASN1Time> {
    let (rest, time) = ASN1Time::from_der(fields.0).ok()?;
    fields.0 = rest;
    Some(time)
}

fn unpadded(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// The encoded names in a `DistributionPointName`.
fn point_names(name: Element<'_>) -> Option<Vec<Vec<u8>>> {
    let choice = name.inside().next()?;
    let mut names = if choice.tag == tag::WITHIN_0 { choice.inside() } else { Der(choice.whole) };
    Some(std::iter::from_fn(|| names.next()).map(|name| name.whole.to_vec()).collect())
}

/// The encoded names of all distribution points of a certificate.
fn distribution_points(certificate: &Certificate<'_>) -> Vec<Vec<u8>> {
    let extension = certificate.x509.extensions().iter().find(|it| it.oid.as_bytes() == DISTRIBUTION_POINTS);
    let mut points = extension.and_then(|it| Der(it.value).sequence()).unwrap_or(Der(&[]));
    let points = std::iter::from_fn(|| points.sequence());
    points.filter_map(|mut point| point_names(point.optional(tag::WITHIN_0)?)).flatten().collect()
}

fn pss(algorithm: Element<'_>) -> Option<Pss> {
    Pss::of_algorithm(&AlgorithmIdentifier::from_der(algorithm.whole).ok()?.1).ok()?
}

fn is_supported(algorithm: Element<'_>) -> bool {
    let known = default_provider().signature_verification_algorithms.all;
    pss(algorithm).is_some() || known.iter().any(|known| *known.signature_alg_id() == *algorithm.body)
}

/// Verifies the signature of a CRL or a certificate. `rest` has the algorithm and the signature that follow `message`. Returns
/// `None` if they are malformed or not supported.
fn verify(message: &[u8], mut rest: Der<'_>, key: &[u8]) -> Option<bool> {
    let algorithm = rest.optional(tag::SEQUENCE).filter(|algorithm| is_supported(*algorithm))?;
    let signature = rest.bytes(BIT_STRING)?.strip_prefix(&[0])?;
    let mut key = Der(key);
    let (key_type, key) = (key.bytes(tag::SEQUENCE)?, key.bytes(BIT_STRING)?.strip_prefix(&[0])?);
    if let Some(pss) = pss(algorithm) {
        return Some(pss.verify(key, message, signature).is_ok());
    }
    Some(default_provider().signature_verification_algorithms.all.iter().any(|known| {
        *known.signature_alg_id() == *algorithm.body
            && *known.public_key_alg_id() == *key_type
            && known.verify_signature(key, message, signature).is_ok()
    }))
}
