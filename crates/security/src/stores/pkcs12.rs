//! PKCS12 (RFC 7292), as keytool and OpenSSL write it, in old and new ways of encryption.

use aws_lc_rs::{digest, hmac};

use super::pkcs8::{self, Locked};
use super::{Contents, Key, chain};
use crate::der::{Der, Element, tag};

/// `1.2.840.113549.1.7.1` and `.6`.
const DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 1];
const ENCRYPTED_DATA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 7, 6];
/// `1.2.840.113549.1.12.10.1`, of which the bags are.
const BAG: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 10, 1];
const LOCAL_KEY_ID: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 21];
/// Java's mark of a certificate that is trusted, `2.16.840.1.113894.746875.1.1`.
const TRUSTED: &[u8] = &[0x60, 0x86, 0x48, 1, 0x86, 0xf9, 0x66, 0xad, 0xca, 0x7b, 1, 1];

/// What one bag holds, with its attributes.
#[derive(Default)]
struct Bag {
    bytes: Vec<u8>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

pub(super) fn read(bytes: &[u8], password: &str, key_password: &str) -> Result<Contents, Locked> {
    let mut file = Der(bytes).sequence().ok_or(Locked::Unknown)?;
    file.number().ok_or(Locked::Unknown)?;
    let (kind, content) = file.sequence().and_then(content_info).ok_or(Locked::Unknown)?;
    let safe = content.inside().bytes(tag::OCTET_STRING).filter(|_| kind == DATA).ok_or(Locked::Unknown)?;
    if let Some(seal) = file.sequence() {
        verify(seal, safe, password)?;
    }
    let (mut keys, mut certificates) = (Vec::new(), Vec::new());
    let mut parts = Der(safe).sequence().ok_or(Locked::Unknown)?;
    while !parts.is_empty() {
        let (kind, content) = parts.sequence().and_then(content_info).ok_or(Locked::Unknown)?;
        let opened;
        let bags = if kind == DATA {
            content.inside().bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?
        } else if kind == ENCRYPTED_DATA {
            opened = decrypted(content, password)?;
            &opened
        } else {
            return Err(Locked::Unknown);
        };
        let mut bags = Der(bags).sequence().ok_or(Locked::Unknown)?;
        while !bags.is_empty() {
            let bag = bags.sequence().ok_or(Locked::Unknown)?;
            take(bag, key_password, &mut keys, &mut certificates)?;
        }
    }
    Ok(sorted(keys, certificates))
}

fn content_info(mut info: Der<'_>) -> Option<(&[u8], Element<'_>)> {
    Some((info.bytes(tag::OBJECT_ID)?, info.optional(tag::WITHIN_0)?))
}

fn decrypted(content: Element<'_>, password: &str) -> Result<Vec<u8>, Locked> {
    let mut data = content.inside().sequence().ok_or(Locked::Unknown)?;
    data.number().ok_or(Locked::Unknown)?;
    let mut info = data.sequence().ok_or(Locked::Unknown)?;
    info.next().ok_or(Locked::Unknown)?;
    let algorithm = info.sequence().ok_or(Locked::Unknown)?;
    let secret = info.next().filter(|secret| secret.tag == 0x80).ok_or(Locked::Unknown)?;
    pkcs8::decrypted(algorithm, secret.body, password)
}

/// Checks the seal over the whole file, which only the right password fits.
fn verify(mut seal: Der<'_>, safe: &[u8], password: &str) -> Result<(), Locked> {
    let mut info = seal.sequence().ok_or(Locked::Unknown)?;
    let algorithm = info.sequence().and_then(|mut it| it.bytes(tag::OBJECT_ID)).ok_or(Locked::Unknown)?;
    let told = info.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let salt = seal.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let rounds = seal.number().unwrap_or(1);
    let (hash, sign) = match algorithm {
        [0x2b, 0x0e, 3, 2, 0x1a] => (&digest::SHA1_FOR_LEGACY_USE_ONLY, hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 1] => (&digest::SHA256, hmac::HMAC_SHA256),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 2] => (&digest::SHA384, hmac::HMAC_SHA384),
        [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, 3] => (&digest::SHA512, hmac::HMAC_SHA512),
        _ => return Err(Locked::Unknown),
    };
    let key = derived(hash, 3, password, salt, rounds, hash.output_len());
    hmac::verify(&hmac::Key::new(sign, &key), safe, told).map_err(|_| Locked::Password)
}

fn take(
    mut bag: Der<'_>,
    key_password: &str,
    keys: &mut Vec<Bag>,
    certificates: &mut Vec<Bag>,
) -> Result<(), Locked> {
    let id = bag.bytes(tag::OBJECT_ID).ok_or(Locked::Unknown)?;
    let mut value = bag.optional(tag::WITHIN_0).ok_or(Locked::Unknown)?.inside();
    let mut out = Bag::default();
    let mut attributes = bag.optional(tag::SET).map_or(Der(&[]), Element::inside);
    while let Some(mut attribute) = attributes.sequence() {
        match attribute.bytes(tag::OBJECT_ID) {
            Some(LOCAL_KEY_ID) => out.key_id = attribute.next().map(|it| it.body.to_vec()),
            Some(TRUSTED) => out.is_trusted = true,
            _ => {}
        }
    }
    match id.strip_prefix(BAG) {
        Some([1]) => {
            out.bytes = value.0.to_vec();
            keys.push(out);
        }
        Some([2]) => {
            out.bytes = pkcs8::private_key(value.0, key_password)?;
            keys.push(out);
        }
        Some([3]) => {
            let mut certificate = value.sequence().ok_or(Locked::Unknown)?;
            certificate.next().ok_or(Locked::Unknown)?;
            let within = certificate.optional(tag::WITHIN_0).ok_or(Locked::Unknown)?;
            out.bytes = within.inside().bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?.to_vec();
            certificates.push(out);
        }
        // Lists of revoked certificates and other secrets.
        _ => {}
    }
    Ok(())
}

/// Which certificates go with which key, and which are there to be trusted. A store without keys is one of trust,
/// whoever wrote it; OpenSSL has no mark for that.
fn sorted(keys: Vec<Bag>, certificates: Vec<Bag>) -> Contents {
    let all: Vec<Vec<u8>> = certificates.iter().map(|bag| bag.bytes.clone()).collect();
    let trusts = |bag: &&Bag| bag.is_trusted || keys.is_empty();
    let trusted = certificates.iter().filter(trusts).map(|bag| bag.bytes.clone()).collect();
    let with_chain = |key: Bag| {
        let own = certificates.iter().find(|bag| bag.key_id.is_some() && bag.key_id == key.key_id);
        let own = own.or(certificates.first())?;
        Some(Key { key: key.bytes, chain: chain(own.bytes.clone(), &all) })
    };
    Contents { trusted, keys: keys.into_iter().filter_map(with_chain).collect() }
}

/// Bytes made from a password (RFC 7292, appendix B): `id` is 1 for a key, 2 for an initial vector, 3 for a seal.
pub(super) fn derived(
    hash: &'static digest::Algorithm,
    id: u8,
    password: &str,
    salt: &[u8],
    rounds: u32,
    bytes: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let filled = |text: &[u8]| -> Vec<u8> {
        text.iter().copied().cycle().take(text.len().div_ceil(block) * block).collect()
    };
    let mut wide: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    wide.extend([0, 0]);
    let mut input = [filled(salt), filled(&wide)].concat();
    let mut out = Vec::new();
    while out.len() < bytes {
        let mut sum = digest::Context::new(hash);
        sum.update(&vec![id; block]);
        sum.update(&input);
        let mut sum = sum.finish();
        for _ in 1..rounds {
            sum = digest::digest(hash, sum.as_ref());
        }
        out.extend_from_slice(sum.as_ref());
        let add: Vec<u8> = sum.as_ref().iter().copied().cycle().take(block).collect();
        for part in input.chunks_mut(block) {
            let mut carry = 1;
            for (byte, more) in part.iter_mut().zip(&add).rev() {
                let sum = u16::from(*byte) + u16::from(*more) + carry;
                *byte = sum as u8;
                carry = sum >> 8;
            }
        }
    }
    out.truncate(bytes);
    out
}
