//! Private keys: taken out of their encryption (PKCS#5, PKCS#12), and made whole for the TLS library.

use std::num::NonZeroU32;

use aes::cipher::{BlockModeDecrypt, KeyIvInit, block_padding::Pkcs7};
use aws_lc_rs::pbkdf2;

use super::pkcs12::derived;
use crate::certificate::Certificate;
use crate::der::{Der, element, tag};

/// More rounds than anybody writes: a file that asks for more would only keep the start busy.
const MOST_ROUNDS: u32 = 10_000_000;

const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 13];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 5, 12];
/// `1.2.840.113549.2`, of which the hashes are.
const HMAC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 2];
/// `2.16.840.1.101.3.4.1`, of which AES is.
const AES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 1];
const TRIPLE_DES: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 3, 7];
/// `1.2.840.113549.1.12.1`, of which the old ways of PKCS#12 are.
const PKCS12: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 12, 1];
const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];

/// Why a secret stays one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Locked {
    /// The password does not open it.
    Password,
    /// Encrypted in a way that is not known here, or no such thing at all.
    Unknown,
}

/// Decrypts `data` as `algorithm` says, which is the sequence of an algorithm and its parameters.
pub(super) fn decrypted(mut algorithm: Der<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, Locked> {
    let id = algorithm.bytes(tag::OBJECT_ID).ok_or(Locked::Unknown)?;
    let parameters = algorithm.sequence().ok_or(Locked::Unknown)?;
    if id == PBES2 {
        return pbes2(parameters, data, password);
    }
    let Some(&[way]) = id.strip_prefix(PKCS12) else { return Err(Locked::Unknown) };
    let mut parameters = parameters;
    let salt = parameters.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let rounds = rounds(&mut parameters)?.get();
    let sha1 = &aws_lc_rs::digest::SHA1_FOR_LEGACY_USE_ONLY;
    let part = |id: u8, bytes: usize| derived(sha1, id, password, salt, rounds, bytes);
    let iv = part(2, 8);
    match way {
        3 => open::<cbc::Decryptor<des::TdesEde3>>(&part(1, 24), &iv, data),
        5 => open::<cbc::Decryptor<rc2::Rc2>>(&part(1, 16), &iv, data),
        6 => open::<cbc::Decryptor<rc2::Rc2>>(&part(1, 5), &iv, data),
        _ => Err(Locked::Unknown),
    }
}

fn rounds(parameters: &mut Der<'_>) -> Result<NonZeroU32, Locked> {
    let rounds = parameters.number().filter(|rounds| *rounds <= MOST_ROUNDS);
    rounds.and_then(NonZeroU32::new).ok_or(Locked::Unknown)
}

fn pbes2(mut parameters: Der<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, Locked> {
    let (Some(mut derive), Some(mut cipher)) = (parameters.sequence(), parameters.sequence()) else {
        return Err(Locked::Unknown);
    };
    if derive.bytes(tag::OBJECT_ID) != Some(PBKDF2) {
        return Err(Locked::Unknown);
    }
    let mut derive = derive.sequence().ok_or(Locked::Unknown)?;
    let salt = derive.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let rounds = rounds(&mut derive)?;
    derive.optional(tag::INTEGER);
    let hash = derive.sequence().and_then(|mut hash| hash.bytes(tag::OBJECT_ID));
    let hash = match hash.map(|id| id.strip_prefix(HMAC)) {
        None | Some(Some([7])) => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(Some([9])) => pbkdf2::PBKDF2_HMAC_SHA256,
        Some(Some([10])) => pbkdf2::PBKDF2_HMAC_SHA384,
        Some(Some([11])) => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(Locked::Unknown),
    };
    let id = cipher.bytes(tag::OBJECT_ID).ok_or(Locked::Unknown)?;
    let iv = cipher.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let key = |bytes: usize| {
        let mut key = vec![0; bytes];
        pbkdf2::derive(hash, rounds, salt, password.as_bytes(), &mut key);
        key
    };
    match id.strip_prefix(AES) {
        Some([2]) => open::<cbc::Decryptor<aes::Aes128>>(&key(16), iv, data),
        Some([22]) => open::<cbc::Decryptor<aes::Aes192>>(&key(24), iv, data),
        Some([42]) => open::<cbc::Decryptor<aes::Aes256>>(&key(32), iv, data),
        None if id == TRIPLE_DES => open::<cbc::Decryptor<des::TdesEde3>>(&key(24), iv, data),
        _ => Err(Locked::Unknown),
    }
}

fn open<C: KeyIvInit + BlockModeDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Locked> {
    let cipher = C::new_from_slices(key, iv).map_err(|_| Locked::Unknown)?;
    let mut out = data.to_vec();
    let bytes = cipher.decrypt_padded::<Pkcs7>(&mut out).map_err(|_| Locked::Password)?.len();
    out.truncate(bytes);
    Ok(out)
}

/// An `EncryptedPrivateKeyInfo` without its encryption.
pub(super) fn private_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, Locked> {
    let mut info = Der(encrypted).sequence().ok_or(Locked::Unknown)?;
    let algorithm = info.sequence().ok_or(Locked::Unknown)?;
    let data = info.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let key = decrypted(algorithm, data, password)?;
    // A wrong password gives a right padding now and then.
    if is_private_key(&key) { Ok(key) } else { Err(Locked::Password) }
}

/// Whether it looks like PKCS#8.
pub(super) fn is_private_key(bytes: &[u8]) -> bool {
    let Some(mut info) = Der(bytes).sequence() else { return false };
    info.number().is_some() && info.sequence().is_some() && info.bytes(tag::OCTET_STRING).is_some()
}

/// A key on an elliptic curve with the public half of its certificate, which Java leaves out: so the TLS library refuses a
/// key that is another certificate's.
pub(super) fn completed(key: &[u8], certificate: &[u8]) -> Option<Vec<u8>> {
    let mut info = Der(key).sequence()?;
    let version = info.next()?;
    let algorithm = info.next()?;
    if algorithm.inside().bytes(tag::OBJECT_ID) != Some(EC_PUBLIC_KEY) {
        return Some(key.to_vec());
    }
    let mut inner = Der(info.bytes(tag::OCTET_STRING)?).sequence()?;
    let (number, secret) = (inner.next()?, inner.next()?);
    let public = Certificate::parse(certificate)?.public_key;
    let public = element(tag::WITHIN_1, &[&element(tag::BIT_STRING, &[public])]);
    let inner = element(tag::SEQUENCE, &[number.whole, secret.whole, &public]);
    Some(element(tag::SEQUENCE, &[version.whole, algorithm.whole, &element(tag::OCTET_STRING, &[&inner])]))
}
