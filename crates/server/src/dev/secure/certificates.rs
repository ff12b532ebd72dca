//! Generates a certificate authority (CA) and one certificate that all nodes share.

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};

use super::write;

/// The CA certificate, which clients trust.
pub(super) const AUTHORITY: &str = "ca.pem";
/// The nodes' key and certificate.
pub(super) const NODE: &str = "node.pem";
/// The CA's private key, for issuing more certificates.
const AUTHORITY_KEY: &str = "ca.key";
/// The validity period of the certificates.
const DAYS: i64 = 3_650;

struct Certificates {
    authority: String,
    authority_key: String,
    node: String,
}

fn parameters(name: &str, hosts: &[&str]) -> Result<CertificateParams, Error> {
    let mut parameters = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    // Valid since yesterday, to allow for clock skew.
    (parameters.not_before, parameters.not_after) = (now - Duration::DAY, now + Duration::days(DAYS));
    Ok(parameters)
}

fn generate() -> Result<Certificates, Error> {
    let key = KeyPair::generate()?;
    let mut authority = parameters("Ottla dev authority", &[])?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let certificate = authority.self_signed(&key)?;
    let authority_key = key.serialize_pem();
    let issuer = Issuer::new(authority, key);
    let own = KeyPair::generate()?;
    let mut node = parameters("localhost", &["localhost", "127.0.0.1", "::1"])?;
    node.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    node.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    node.use_authority_key_identifier_extension = true;
    let signed = node.signed_by(&own, &issuer)?;
    Ok(Certificates {
        authority: certificate.pem(),
        authority_key,
        node: format!("{}{}", own.serialize_pem(), signed.pem()),
    })
}

/// Generates the keys and certificates and writes them to `dir` as PEM files.
pub(super) fn make(dir: &Path) -> Result<(), String> {
    let generate = generate().map_err(|error| format!("failed to generate the certificates: {error}"))?;
    write(&dir.join(AUTHORITY), &generate.authority)?;
    write(&dir.join(AUTHORITY_KEY), &generate.authority_key)?;
    write(&dir.join(NODE), &generate.node)
}
