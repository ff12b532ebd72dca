//! X.509 certificates, parsed by `x509-parser`, with Java's rules for their names, usages and algorithms.

use std::collections::BTreeSet;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::X509Version;

use crate::der::{Der, Element, dotted, element, tag};

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const EMAIL_ADDRESS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];
/// The obsolete "server gated cryptography" usages, which Java takes for `serverAuth`.
const SERVER_GATED: [&str; 2] = ["1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];
const MIN_RSA_BITS: usize = 2048;
const MAX_RSA_BITS: usize = 8192;

/// The side of a TLS connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

/// A parsed certificate.
#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    pub(crate) x509: X509Certificate<'a>,
    pub(crate) encoded: Encoded<'a>,
    pub(crate) issuer: Name<'a>,
    pub(crate) subject: Name<'a>,
    /// The validity period (notBefore, notAfter), in Unix seconds.
    pub(crate) valid: (i64, i64),
}

/// Fields of a certificate as they are encoded, with tag and length.
#[derive(Debug)]
pub(crate) struct Encoded<'a> {
    /// The bytes that the issuer signed.
    pub(crate) signed: &'a [u8],
    /// The signature algorithm, as named inside the signed bytes.
    pub(crate) algorithm: &'a [u8],
    pub(crate) validity: &'a [u8],
    pub(crate) subject: &'a [u8],
    pub(crate) public_key: Element<'a>,
    /// The signature algorithm and the signature, which follow the signed bytes.
    pub(crate) signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Certificate<'a>> {
        let (_, x509) = X509Certificate::from_der(bytes).ok()?;
        let mut parts = Der(bytes).sequence()?;
        let signed = parts.optional(tag::SEQUENCE)?;
        let mut fields = signed.inside();
        fields.optional(tag::WITHIN_0);
        let _serial = fields.next()?;
        let mut next = || fields.optional(tag::SEQUENCE);
        let (algorithm, issuer, validity, subject, public_key) =
            (next()?, next()?, next()?, next()?, next()?);
        Some(Certificate {
            valid: (x509.validity().not_before.timestamp(), x509.validity().not_after.timestamp()),
            x509,
            issuer: Name::parse(issuer.whole)?,
            subject: Name::parse(subject.whole)?,
            encoded: Encoded {
                signed: signed.whole,
                algorithm: algorithm.whole,
                validity: validity.whole,
                subject: subject.whole,
                public_key,
                signature: parts.0,
            },
        })
    }

    /// Whether `other` has the name of this certificate's issuer.
    pub(crate) fn is_issued_by(&self, other: &Certificate<'_>) -> bool {
        self.issuer.canonical() == other.subject.canonical()
    }

    /// Whether its authority key identifier is the subject key identifier of `other`.
    pub(crate) fn names_key_of(&self, other: &Certificate<'_>) -> bool {
        self.extensions().any(|own| {
            let ParsedExtension::AuthorityKeyIdentifier(own) = own else { return false };
            let wanted = own.key_identifier.as_ref().map(|id| id.0);
            other.extensions().any(
                |other| matches!(other, ParsedExtension::SubjectKeyIdentifier(id) if Some(id.0) == wanted),
            )
        })
    }

    /// Whether its issuer and its subject have the same name.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.is_issued_by(self)
    }

    /// The bits of the public key.
    pub(crate) fn public_key(&self) -> &[u8] {
        &self.x509.public_key().subject_public_key.data
    }

    pub(crate) fn extensions(&self) -> impl Iterator<Item = &ParsedExtension<'a>> {
        self.x509.extensions().iter().map(|extension| extension.parsed_extension())
    }

    pub(crate) fn alternative_names(&self) -> &[GeneralName<'a>] {
        let names = self.extensions().find_map(|extension| match extension {
            ParsedExtension::SubjectAlternativeName(names) => Some(&names.general_names[..]),
            _ => None,
        });
        names.unwrap_or_default()
    }

    /// The common name, if it serves as the host name: only where no alternative name is a DNS name (RFC 2818, 3.1).
    pub(crate) fn common_name_as_host(&self) -> Option<&'a str> {
        let is_dns = |name: &GeneralName<'_>| match name {
            GeneralName::Invalid(tag, _) => tag.0 == 2,
            other => matches!(other, GeneralName::DNSName(_)),
        };
        if self.alternative_names().iter().any(is_dns) {
            return None;
        }
        std::str::from_utf8(self.subject.values(COMMON_NAME).last()?).ok()
    }

    /// The e-mail addresses in the subject.
    pub(crate) fn subject_emails(&self) -> impl Iterator<Item = &'a str> {
        self.subject.values(EMAIL_ADDRESS).map(|value| std::str::from_utf8(value).unwrap_or_default())
    }

    /// Checks that it may sign other certificates.
    pub(crate) fn check_issuer(&self) -> Result<(), &'static str> {
        // Version 1 has no extensions. Its roots are self-issued; any other such certificate belongs to an end entity.
        let is_old_root = self.x509.version() != X509Version::V3 && self.is_self_issued();
        let is_ca = match self.x509.basic_constraints() {
            Ok(Some(constraints)) => constraints.value.ca,
            Ok(None) => is_old_root,
            Err(_) => false,
        };
        if !is_ca {
            return Err("it is not a CA certificate (no basicConstraints CA:TRUE)");
        }
        match self.x509.key_usage() {
            Ok(None) => Ok(()),
            Ok(Some(usage)) if usage.value.key_cert_sign() => Ok(()),
            _ => Err("its key usage does not allow signing certificates (no keyCertSign)"),
        }
    }

    /// Checks that its key usage, extended key usage and Netscape type allow it to authenticate this side.
    pub(crate) fn check_usage(&self, role: Role) -> Result<(), &'static str> {
        for extension in self.extensions() {
            match (extension, role) {
                (ParsedExtension::KeyUsage(usage), _) if !usage.digital_signature() => {
                    return Err("its key usage does not allow signatures: reissue it with digitalSignature");
                }
                (ParsedExtension::ExtendedKeyUsage(usage), Role::Client)
                    if !(usage.any || usage.client_auth) =>
                {
                    return Err(
                        "its extended key usage does not allow TLS client authentication: reissue it with clientAuth",
                    );
                }
                (ParsedExtension::ExtendedKeyUsage(usage), Role::Server)
                    if !(usage.any || usage.server_auth) =>
                {
                    let is_gated = usage.other.iter().any(|id| SERVER_GATED.contains(&&*id.to_id_string()));
                    is_gated.then_some(()).ok_or("its extended key usage does not allow TLS server authentication: reissue it with serverAuth")?;
                }
                (ParsedExtension::NSCertType(kind), Role::Client) if !kind.ssl_client() => {
                    return Err(
                        "its Netscape certificate type does not allow TLS clients: reissue it without nsCertType",
                    );
                }
                (ParsedExtension::NSCertType(kind), Role::Server) if !kind.ssl_server() => {
                    return Err(
                        "its Netscape certificate type does not allow TLS servers: reissue it without nsCertType",
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that it names its holder, that no extension is repeated, and that each one that is critical or restricts the certificate is understood.
    pub(crate) fn check_extensions(&self) -> Result<(), String> {
        if self.subject.0.is_empty() && self.alternative_names().is_empty() {
            return Err("it has neither a subject nor an alternative name: reissue it with one".to_owned());
        }
        let mut seen = BTreeSet::new();
        for extension in self.x509.extensions() {
            let id = extension.oid.as_bytes();
            // Key usage, alternative names, basic and name constraints, the four about policies, extended key usage.
            let is_enforced = matches!(id, [0x55, 0x1d, 15 | 17 | 19 | 30 | 32 | 33 | 36 | 54 | 37]);
            let fault = match extension.parsed_extension() {
                _ if !seen.insert(id) => "is repeated",
                ParsedExtension::ParseError { .. } if is_enforced => "is malformed",
                ParsedExtension::NSCertType(_) => continue,
                _ if extension.critical && !is_enforced => "is critical and not supported",
                _ => continue,
            };
            return Err(format!("its extension {} {fault}: reissue it without that extension", dotted(id)));
        }
        Ok(())
    }

    /// Checks that its public key is safe and of a supported type.
    pub(crate) fn check_key(&self) -> Result<(), String> {
        let key = self.x509.public_key();
        let fault = match &*key.algorithm.algorithm.to_id_string() {
            "1.2.840.113549.1.1.1" => {
                let Ok(PublicKey::RSA(rsa)) = key.parsed() else {
                    return Err("its RSA key is malformed".to_owned());
                };
                let mut digits = rsa.modulus.iter().skip_while(|byte| **byte == 0);
                let top = digits.next().map_or(0, |byte| 8 - byte.leading_zeros() as usize);
                match top + 8 * digits.count() {
                    bits if bits < MIN_RSA_BITS => {
                        format!("its RSA key has {bits} bits, which is unsafe")
                    }
                    bits if bits > MAX_RSA_BITS => {
                        format!("its RSA key has {bits} bits, which is not supported")
                    }
                    _ => return Ok(()),
                }
            }
            "1.2.840.10045.2.1" => {
                let curve = key.algorithm.parameters.as_ref().map(|curve| dotted(curve.data));
                match curve.as_deref() {
                    Some("1.2.840.10045.3.1.7" | "1.3.132.0.34" | "1.3.132.0.35") => return Ok(()),
                    _ => "its EC key is not on a supported named curve".to_owned(),
                }
            }
            // Ed25519, and the three sizes of ML-DSA.
            "1.3.101.112"
            | "2.16.840.1.101.3.4.3.17"
            | "2.16.840.1.101.3.4.3.18"
            | "2.16.840.1.101.3.4.3.19" => return Ok(()),
            "1.2.840.10040.4.1" => {
                "its key is a DSA key, which is obsolete (old keytool versions make one without -keyalg)"
                    .to_owned()
            }
            "1.2.840.113549.1.1.10" => {
                "its key is restricted to RSASSA-PSS, which is not supported".to_owned()
            }
            "1.3.101.113" => "its key is an Ed448 key, which is not supported".to_owned(),
            other => format!("its key has the unsupported type {other}"),
        };
        Err(format!(
            "{fault}: reissue it with a new key (RSA with 2048 to 8192 bits, EC on P-256, P-384 or P-521, or Ed25519)"
        ))
    }

    /// Checks that its issuer did not sign it with a weak hash.
    pub(crate) fn check_signature_hash(&self) -> Result<(), String> {
        let hash = match &*self.x509.signature_algorithm.algorithm.to_id_string() {
            "1.2.840.113549.1.1.2" => "MD2, which is unsafe",
            "1.2.840.113549.1.1.4" => "MD5, which is unsafe",
            "1.2.840.113549.1.1.5" | "1.3.14.3.2.29" | "1.2.840.10045.4.1" | "1.2.840.10040.4.3" => {
                "SHA-1, which is unsafe"
            }
            "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224, which is not supported",
            _ => return Ok(()),
        };
        Err(format!(
            "it is signed with {hash}: have it signed again with SHA-256 (openssl -sha256, keytool -sigalg SHA256withRSA)"
        ))
    }

    /// Formats an error message that names this certificate.
    pub(crate) fn fault(&self, why: impl std::fmt::Display) -> String {
        // The peer controls the subject and the message is logged, so limit its length and mask control
        // characters.
        let name: String =
            self.subject.rfc2253().chars().take(256).map(|c| if c.is_control() { '?' } else { c }).collect();
        format!("certificate '{name}': {why}")
    }
}

/// A distinguished name: its relative names in the order of their encoding, each with the types and values of its attributes.
#[derive(Debug)]
pub(crate) struct Name<'a>(Vec<Vec<(&'a [u8], Element<'a>)>>);

impl<'a> Name<'a> {
    /// `x509-parser` cuts a name short at a malformed attribute, which could turn it into another principal. This rejects it.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Name<'a>> {
        let mut sets = Der(bytes).sequence()?;
        let mut parts = Vec::new();
        while !sets.is_empty() {
            let mut pairs = sets.optional(tag::SET)?.inside();
            let mut attributes = Vec::new();
            while !pairs.is_empty() {
                let mut pair = pairs.sequence()?;
                attributes.push((pair.bytes(tag::OBJECT_ID)?, pair.next()?));
            }
            parts.push(attributes);
        }
        Some(Name(parts))
    }

    fn values(&self, id: &'static [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().flatten().filter(move |(known, _)| *known == id).map(|(_, value)| value.body)
    }

    /// Returns the form in which names are compared: one encoded set per relative name. As in Java, case,
    /// extra white space and the choice between PrintableString and UTF8String are ignored.
    pub(crate) fn canonical(&self) -> Vec<Vec<u8>> {
        let attribute = |(id, value): &(&[u8], Element<'_>)| {
            let text = std::str::from_utf8(value.body).ok().filter(|_| matches!(value.tag, 0x0c | 0x13));
            let text = text.map(|text| text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase());
            let value = text.map_or_else(|| value.whole.to_vec(), |text| element(0x0c, &[text.as_bytes()]));
            element(tag::SEQUENCE, &[&element(tag::OBJECT_ID, &[id]), &value])
        };
        let set = |attributes: &Vec<(&[u8], Element<'_>)>| {
            let mut all: Vec<Vec<u8>> = attributes.iter().map(attribute).collect();
            all.sort_unstable();
            element(tag::SET, &[&all.concat()])
        };
        self.0.iter().map(set).collect()
    }

    /// Formats the name as Java does for RFC 2253: last component first, without spaces.
    pub(crate) fn rfc2253(&self) -> String {
        let part = |attributes: &Vec<(&[u8], Element<'_>)>| {
            attributes.iter().map(|(id, value)| attribute(id, *value)).collect::<Vec<_>>().join("+")
        };
        self.0.iter().rev().map(part).collect::<Vec<_>>().join(",")
    }
}

/// Formats one attribute, such as `CN=Alice`. A type without a short name is written as an OID with a
/// hexadecimal value.
fn attribute(id: &[u8], value: Element<'_>) -> String {
    let name = match id {
        [0x55, 4, 3] => "CN",
        [0x55, 4, 6] => "C",
        [0x55, 4, 7] => "L",
        [0x55, 4, 8] => "ST",
        [0x55, 4, 10] => "O",
        [0x55, 4, 11] => "OU",
        [0x55, 4, 9] => "STREET",
        [0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 25] => "DC",
        [0x09, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 0x64, 1, 1] => "UID",
        _ => "",
    };
    // UTF8, printable, T61, IA5, general, universal and BMP strings.
    let is_text = matches!(value.tag, 0x0c | 0x13 | 0x14 | 0x16 | 0x1b | 0x1c | 0x1e);
    if name.is_empty() || !is_text {
        let hex: String = value.whole.iter().map(|byte| format!("{byte:02x}")).collect();
        let name = if name.is_empty() { dotted(id) } else { name.to_owned() };
        return format!("{name}=#{hex}");
    }
    format!("{name}={}", escaped(&String::from_utf8_lossy(value.body)))
}

fn escaped(text: &str) -> String {
    let blank = |c: char| matches!(c, ' ' | '\r');
    let lead = text.len() - text.trim_start_matches(blank).len();
    let trail = text.trim_end_matches(blank).len();
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if ",=+<>#;\"\\".contains(c) || at < lead || at >= trail {
            out.push('\\');
        }
        if c == '\0' { out.push_str("\\00") } else { out.push(c) }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_escaped_as_java_does() {
        assert_eq!(escaped("Acme, Inc. = #1"), "Acme\\, Inc. \\= \\#1");
        assert_eq!(escaped(" a b "), "\\ a b\\ ");
    }

    #[test]
    fn other_attributes_have_numbers() {
        let mail = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];
        let value = [0x16, 5, b'a', b'@', b'b', b'.', b'c'];
        let value = Der(&value).next().unwrap();
        assert_eq!(attribute(&mail, value), "1.2.840.113549.1.9.1=#160561".to_owned() + "40622e63");
        assert_eq!(dotted(&[0x55, 4, 5]), "2.5.4.5");
    }
}
