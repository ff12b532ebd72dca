//! Generates a certificate authority (CA), and issues the certificates of nodes.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use time::{Duration, OffsetDateTime};

const AUTHORITY_DAYS: i64 = 3_650;

/// A certificate authority, in PEM.
pub struct Authority {
    /// Its certificate, followed by those of its issuers.
    pub certificates: String,
    /// Its private key.
    pub key: String,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Authority").finish_non_exhaustive()
    }
}

fn parameters(name: &str, hosts: &[&str], days: i64) -> Result<CertificateParams, Error> {
    let mut parameters = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    // Valid since yesterday, to allow for clock skew.
    (parameters.not_before, parameters.not_after) = (now - Duration::DAY, now + Duration::days(days));
    Ok(parameters)
}

impl Authority {
    /// Generates an authority that is valid for ten years.
    ///
    /// # Errors
    /// The system has no source of random numbers.
    pub fn generate(name: &str) -> Result<Authority, String> {
        let generate = || {
            let (key, mut authority) = (KeyPair::generate()?, parameters(name, &[], AUTHORITY_DAYS)?);
            authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            Ok(Authority { certificates: authority.self_signed(&key)?.pem(), key: key.serialize_pem() })
        };
        generate().map_err(|error: Error| format!("failed to generate a certificate authority: {error}"))
    }

    /// Returns a PEM key store for these hosts: a new key, its certificate and the authority's.
    ///
    /// # Errors
    /// The authority's key or certificate cannot be used, or a host is no valid name.
    pub fn issue(&self, name: &str, hosts: &[&str], days: i64) -> Result<String, String> {
        let key = KeyPair::from_pem(&self.key)
            .map_err(|error| format!("the authority's key is not an unencrypted PEM key: {error}"))?;
        let issuer = Issuer::from_ca_cert_pem(&self.certificates, key).map_err(|error| {
            format!("the authority's certificate is not in PEM, or cannot be used: {error}")
        })?;
        let issue = || {
            let (own, mut node) = (KeyPair::generate()?, parameters(name, hosts, days)?);
            node.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            node.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            node.use_authority_key_identifier_extension = true;
            Ok(format!(
                "{}{}{}",
                own.serialize_pem(),
                node.signed_by(&own, &issuer)?.pem(),
                self.certificates
            ))
        };
        issue().map_err(|error: Error| {
            format!("failed to issue a certificate for {}: {error}", hosts.join(", "))
        })
    }
}
