//! PKCS12 (RFC 7292): which entries a store holds.
//!
//! The PKCS12 crates decrypt a whole store with one password and fail on the first entry that they cannot read. Java's stores need
//! more: a key password beside the store password, trust stores whose keys stay encrypted, and entries that are skipped.

use super::ReadError::{self, Malformed};
use super::{Contents, KeyEntry, StoredKey, encryption};
use crate::certificate::Certificate;
use crate::der::{Der, Element, tag};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const X509_CERTIFICATE: &str = "1.2.840.113549.1.9.22.1";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Java's mark of a trusted certificate.
const TRUSTED: &str = "2.16.840.1.113894.746875.1.1";
/// The longest chain that is assembled for a key; Java accepts no longer one from a peer.
const MAX_CHAIN: usize = 10;

/// The attributes of a bag.
#[derive(Default)]
struct Attributes {
    alias: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<(Attributes, StoredKey)>,
    certificates: Vec<(Attributes, Vec<u8>)>,
}

/// Without a password, as in Java, the MAC is not verified and encrypted parts are skipped.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, ReadError> {
    let mut file = Der(bytes).sequence().ok_or(Malformed)?;
    let _version = file.number().ok_or(Malformed)?;
    let (kind, mut content) = content_info(&mut file).ok_or(Malformed)?;
    let safe = content.octets(tag::OCTET_STRING).filter(|_| kind == DATA).ok_or(Malformed)?;
    if let Some(password) = password
        && !file.is_empty()
    {
        encryption::verify_mac(file.sequence().ok_or(Malformed)?, &safe, password)?;
    }
    let (mut bags, mut has_skipped) = (Bags::default(), false);
    let mut parts = Der(&safe).sequence().ok_or(Malformed)?;
    while !parts.is_empty() {
        let (kind, mut content) = content_info(&mut parts).ok_or(Malformed)?;
        let plain = match &*kind {
            DATA => content.octets(tag::OCTET_STRING).ok_or(Malformed)?,
            ENCRYPTED_DATA => match decrypt(content, password.unwrap_or_default()) {
                Err(ReadError::Password) if password.is_none() => {
                    has_skipped = true;
                    continue;
                }
                plain => plain?.into(),
            },
            _ => return Err(Malformed),
        };
        let mut all = Der(&plain).sequence().ok_or(Malformed)?;
        while !all.is_empty() {
            all.sequence().and_then(|bag| bags.add(bag)).ok_or(Malformed)?;
        }
    }
    if has_skipped && bags.certificates.is_empty() {
        return Err(ReadError::Password);
    }
    Ok(bags.into_entries(!has_skipped))
}

/// The type and the content of the next `ContentInfo`.
fn content_info<'a>(from: &mut Der<'a>) -> Option<(String, Der<'a>)> {
    let mut info = from.sequence()?;
    Some((info.oid()?, info.optional(tag::WITHIN_0)?.inside()))
}

fn decrypt(mut content: Der<'_>, password: &str) -> Result<Vec<u8>, ReadError> {
    let mut data = content.sequence().ok_or(Malformed)?;
    let _version = data.number().ok_or(Malformed)?;
    let mut info = data.sequence().ok_or(Malformed)?;
    let _content_type = info.next().ok_or(Malformed)?;
    let algorithm = info.sequence().ok_or(Malformed)?;
    encryption::decrypt(algorithm, &info.octets(tag::IMPLICIT_0).ok_or(Malformed)?, password)
}

impl Bags {
    fn add(&mut self, mut bag: Der<'_>) -> Option<()> {
        let kind = bag.oid()?;
        let mut value = bag.optional(tag::WITHIN_0)?.inside();
        let mut attributes = Attributes::default();
        let mut all = bag.optional(tag::SET).map_or(Der(&[]), Element::inside);
        while let Some(mut attribute) = all.sequence() {
            let (id, first) = (attribute.oid()?, attribute.next()?.inside().next());
            match &*id {
                FRIENDLY_NAME => attributes.alias = first.map(|name| utf16(name.body)),
                LOCAL_KEY_ID => attributes.key_id = first.map(|id| id.body.to_vec()),
                TRUSTED => attributes.is_trusted = true,
                _ => {}
            }
        }
        match &*kind {
            KEY_BAG => self.keys.push((attributes, StoredKey::Plain(value.0.to_vec()))),
            ENCRYPTED_KEY_BAG => self.keys.push((attributes, StoredKey::Encrypted(value.0.to_vec()))),
            CERTIFICATE_BAG => {
                let (kind, mut content) = content_info(&mut value)?;
                if kind == X509_CERTIFICATE {
                    self.certificates.push((attributes, content.octets(tag::OCTET_STRING)?.into_owned()));
                }
            }
            // Revocation lists and secret keys.
            _ => {}
        }
        Some(())
    }

    /// Pairs keys with certificates. In a complete store without keys every certificate is trusted, since OpenSSL marks none.
    fn into_entries(self, is_complete: bool) -> Contents {
        let Bags { keys, certificates } = self;
        let trusted = certificates
            .iter()
            .filter(|(attributes, _)| attributes.is_trusted || (is_complete && keys.is_empty()));
        let trusted = trusted.map(|(_, bytes)| bytes.clone()).collect();
        let parsed: Vec<Parsed<'_>> = certificates
            .iter()
            .filter(|_| !keys.is_empty())
            .filter_map(|(attributes, bytes)| {
                Some(Parsed { attributes, bytes, certificate: Certificate::parse(bytes)? })
            })
            .collect();
        let entry = |(index, (attributes, key)): (usize, (Attributes, StoredKey))| {
            let same_id = |other: &&Parsed<'_>| {
                attributes.key_id.is_some() && other.attributes.key_id == attributes.key_id
            };
            let same_alias = |other: &&Parsed<'_>| {
                attributes.alias.is_some() && other.attributes.alias == attributes.alias
            };
            let own = (parsed.iter().filter(same_id).find(same_alias))
                .or_else(|| parsed.iter().find(same_id))
                .or_else(|| parsed.iter().find(same_alias))
                .or(parsed.first().filter(|_| index == 0));
            let chain = own.map(|own| chain(own, &parsed)).unwrap_or_default();
            KeyEntry { alias: attributes.alias.unwrap_or_else(|| (index + 1).to_string()), key, chain }
        };
        Contents { trusted, keys: keys.into_iter().enumerate().map(entry).collect() }
    }
}

struct Parsed<'a> {
    attributes: &'a Attributes,
    bytes: &'a [u8],
    certificate: Certificate<'a>,
}

/// The certificates from `own` upwards. Of several issuers with one name, that with the right key identifier is taken.
fn chain<'a>(own: &'a Parsed<'a>, all: &'a [Parsed<'a>]) -> Vec<Vec<u8>> {
    let (mut chain, mut last) = (vec![own.bytes.to_vec()], &own.certificate);
    while chain.len() < MAX_CHAIN && !last.is_self_issued() {
        let issuers = all.iter().filter(|other| {
            last.is_issued_by(&other.certificate) && !chain.iter().any(|used| used == other.bytes)
        });
        let Some(next) = issuers.min_by_key(|other| !last.names_key_of(&other.certificate)) else { break };
        chain.push(next.bytes.to_vec());
        last = &next.certificate;
    }
    chain
}

fn utf16(bytes: &[u8]) -> String {
    let units: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect();
    String::from_utf16_lossy(&units)
}
