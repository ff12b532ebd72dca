//! Password-based encryption and integrity of keys and stores: PKCS#5, PKCS#12 and Java's own schemes.

use std::num::NonZeroU32;

use aes::cipher::{BlockModeDecrypt, KeyIvInit, block_padding::Pkcs7};
use aws_lc_rs::{digest, hmac, pbkdf2 as lc};
use md5::{Digest, Md5};
use pbkdf2::hmac::{Hmac, KeyInit, Mac};

use super::ReadError::{self, Malformed, Password, Unsupported};
use super::jks;
use crate::der::{Der, tag};

/// A bound on the time that one key derivation takes. Tools use between 1 and 600,000 iterations.
const MAX_ITERATIONS: u32 = 10_000_000;
const CONVERT: &str = "encrypt it again with AES (openssl pkcs8 -topk8 -v2 aes-256-cbc for a PEM key, keytool -importkeystore for a store)";

fn unsupported(kind: &str, id: &str) -> ReadError {
    Unsupported(format!("it uses the unsupported {kind} {id}: {CONVERT}"))
}

/// Decrypts an `EncryptedPrivateKeyInfo` to PKCS#8.
pub(super) fn private_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, ReadError> {
    let mut info = Der(encrypted).sequence().ok_or(Malformed)?;
    let algorithm = info.sequence().ok_or(Malformed)?;
    decrypt(algorithm, &info.octets(tag::OCTET_STRING).ok_or(Malformed)?, password)
}

/// Decrypts `data`, which must yield one ASN.1 sequence. `algorithm` is the contents of an `AlgorithmIdentifier`.
pub(super) fn decrypt(mut algorithm: Der<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, ReadError> {
    let id = algorithm.oid().ok_or(Malformed)?;
    let mut parameters = || algorithm.sequence().ok_or(Malformed);
    let md5 = |bytes: &[u8]| Md5::digest(bytes).to_vec();
    let sha1 = |bytes: &[u8]| digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref().to_vec();
    let plain = match &*id {
        "1.2.840.113549.1.5.13" => pbes2(parameters()?, data, password),
        "1.2.840.113549.1.5.3" => pbes1(parameters()?, md5, cbc::<des::Des>, data, password),
        "1.2.840.113549.1.5.6" => pbes1(parameters()?, md5, cbc::<rc2::Rc2>, data, password),
        "1.2.840.113549.1.5.10" => pbes1(parameters()?, sha1, cbc::<des::Des>, data, password),
        "1.2.840.113549.1.5.11" => pbes1(parameters()?, sha1, cbc::<rc2::Rc2>, data, password),
        "1.2.840.113549.1.12.1.1" | "1.2.840.113549.1.12.1.2" => {
            Err(Unsupported(format!("it is encrypted with RC4, which is unsafe: {CONVERT}")))
        }
        "1.2.840.113549.1.12.1.3" => pkcs12(parameters()?, 24, cbc::<des::TdesEde3>, data, password),
        "1.2.840.113549.1.12.1.4" => pkcs12(parameters()?, 16, cbc::<des::TdesEde2>, data, password),
        "1.2.840.113549.1.12.1.5" => pkcs12(parameters()?, 16, cbc::<rc2::Rc2>, data, password),
        "1.2.840.113549.1.12.1.6" => pkcs12(parameters()?, 5, cbc::<rc2::Rc2>, data, password),
        "1.3.6.1.4.1.42.2.17.1.1" => jks::decrypt_key(data, password),
        "1.3.6.1.4.1.42.2.19.1" => jceks(parameters()?, data, password),
        other => Err(unsupported("encryption", other)),
    }?;
    if is_one_sequence(&plain) { Ok(plain) } else { Err(Password) }
}

/// A wrong password yields valid padding once in 256 times, so the structure is checked too.
fn is_one_sequence(bytes: &[u8]) -> bool {
    let mut all = Der(bytes);
    all.sequence().is_some() && all.is_empty()
}

/// Decrypts data with a key and an initialization vector.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Result<Vec<u8>, ReadError>;

fn cbc<C: aes::cipher::BlockCipherDecrypt>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, ReadError>
where
    cbc::Decryptor<C>: KeyIvInit + BlockModeDecrypt,
{
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).map_err(|_| Malformed)?;
    let mut out = data.to_vec();
    let bytes = cipher.decrypt_padded::<Pkcs7>(&mut out).map_err(|_| Password)?.len();
    out.truncate(bytes);
    Ok(out)
}

fn iterations(count: Option<u32>) -> Result<NonZeroU32, ReadError> {
    match count.and_then(NonZeroU32::new).ok_or(Malformed)? {
        count if count.get() > MAX_ITERATIONS => Err(Unsupported(format!(
            "its key derivation has {count} iterations: use at most {MAX_ITERATIONS}"
        ))),
        count => Ok(count),
    }
}

fn salt_and_iterations<'a>(parameters: &mut Der<'a>) -> Result<(&'a [u8], NonZeroU32), ReadError> {
    Ok((parameters.bytes(tag::OCTET_STRING).ok_or(Malformed)?, iterations(parameters.number())?))
}

/// RFC 8018, 6.1: the default of `openssl pkcs8 -topk8` before OpenSSL 1.1.
fn pbes1(
    mut parameters: Der<'_>,
    hash: impl Fn(&[u8]) -> Vec<u8>,
    cipher: Cipher,
    data: &[u8],
    password: &str,
) -> Result<Vec<u8>, ReadError> {
    let (salt, count) = salt_and_iterations(&mut parameters)?;
    let derived = (0..count.get()).fold([password.as_bytes(), salt].concat(), |sum, _| hash(&sum));
    cipher(&derived[..8], &derived[8..16], data)
}

/// RFC 8018, 6.2.
fn pbes2(mut parameters: Der<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, ReadError> {
    let mut derivation = parameters.sequence().ok_or(Malformed)?;
    let mut scheme = parameters.sequence().ok_or(Malformed)?;
    match &*derivation.oid().ok_or(Malformed)? {
        "1.2.840.113549.1.5.12" => {}
        other => return Err(unsupported("key derivation", other)),
    }
    let (key_bytes, cipher): (usize, Cipher) = match &*scheme.oid().ok_or(Malformed)? {
        "2.16.840.1.101.3.4.1.2" => (16, cbc::<aes::Aes128>),
        "2.16.840.1.101.3.4.1.22" => (24, cbc::<aes::Aes192>),
        "2.16.840.1.101.3.4.1.42" => (32, cbc::<aes::Aes256>),
        "1.2.840.113549.3.7" => (24, cbc::<des::TdesEde3>),
        "1.3.14.3.2.7" => (8, cbc::<des::Des>),
        other => return Err(unsupported("cipher", other)),
    };
    let iv = scheme.bytes(tag::OCTET_STRING).ok_or(Malformed)?;
    let mut derivation = derivation.sequence().ok_or(Malformed)?;
    let (salt, count) = salt_and_iterations(&mut derivation)?;
    let _key_length = derivation.optional(tag::INTEGER);
    let (mut key, password) = (vec![0; key_bytes], password.as_bytes());
    match derivation.sequence().and_then(|mut hash| hash.oid()).as_deref() {
        None | Some("1.2.840.113549.2.7") => {
            lc::derive(lc::PBKDF2_HMAC_SHA1, count, salt, password, &mut key)
        }
        Some("1.2.840.113549.2.9") => lc::derive(lc::PBKDF2_HMAC_SHA256, count, salt, password, &mut key),
        Some("1.2.840.113549.2.10") => lc::derive(lc::PBKDF2_HMAC_SHA384, count, salt, password, &mut key),
        Some("1.2.840.113549.2.11") => lc::derive(lc::PBKDF2_HMAC_SHA512, count, salt, password, &mut key),
        // aws-lc-rs has no PBKDF2 with these three hashes.
        Some("1.2.840.113549.2.8") => {
            pbkdf2::pbkdf2_hmac::<sha2::Sha224>(password, salt, count.get(), &mut key)
        }
        Some("1.2.840.113549.2.12") => {
            pbkdf2::pbkdf2_hmac::<sha2::Sha512_224>(password, salt, count.get(), &mut key)
        }
        Some("1.2.840.113549.2.13") => {
            pbkdf2::pbkdf2_hmac::<sha2::Sha512_256>(password, salt, count.get(), &mut key)
        }
        Some(other) => return Err(unsupported("hash", other)),
    }
    cipher(&key, iv, data)
}

/// `PBEWithMD5AndTripleDES` of JCEKS: each half of the salt yields half of the key material.
fn jceks(mut parameters: Der<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, ReadError> {
    let (salt, count) = salt_and_iterations(&mut parameters)?;
    let halves = <&[u8; 8]>::try_from(salt).map_err(|_| Malformed)?.chunks(4);
    let hash = |sum: Vec<u8>, _| Md5::new().chain_update(sum).chain_update(password).finalize().to_vec();
    let derived: Vec<u8> = halves.flat_map(|half| (0..count.get()).fold(half.to_vec(), hash)).collect();
    cbc::<des::TdesEde3>(&derived[..24], &derived[24..], data)
}

/// The encodings of a password in PKCS#12: UTF-16 with a terminator. Some tools encode an empty password as no bytes at all.
fn pkcs12_passwords(password: &str) -> impl Iterator<Item = Vec<u8>> {
    let terminated = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    std::iter::once(terminated).chain(password.is_empty().then(Vec::new))
}

/// RFC 7292, appendix C.
fn pkcs12(
    mut parameters: Der<'_>,
    key_bytes: usize,
    cipher: Cipher,
    data: &[u8],
    password: &str,
) -> Result<Vec<u8>, ReadError> {
    let (salt, count) = salt_and_iterations(&mut parameters)?;
    let attempt = |password: Vec<u8>| {
        let part = |id, bytes| {
            pkcs12_kdf(
                Hash::AwsLc(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
                id,
                &password,
                salt,
                count.get(),
                bytes,
            )
        };
        cipher(&part(1, key_bytes), &part(2, 8), data).ok().filter(|plain| is_one_sequence(plain))
    };
    pkcs12_passwords(password).find_map(attempt).ok_or(Password)
}

/// Verifies the `MacData` of a PKCS12 store over its `contents`.
pub(super) fn verify_mac(mut mac: Der<'_>, contents: &[u8], password: &str) -> Result<(), ReadError> {
    let mut info = mac.sequence().ok_or(Malformed)?;
    let algorithm = info.sequence().and_then(|mut algorithm| algorithm.oid()).ok_or(Malformed)?;
    let expected = info.octets(tag::OCTET_STRING).ok_or(Malformed)?;
    let mut parameters = || -> Result<_, ReadError> {
        let salt = mac.octets(tag::OCTET_STRING).ok_or(Malformed)?;
        Ok((salt, iterations(if mac.is_empty() { Some(1) } else { mac.number() })?))
    };
    let hash = match &*algorithm {
        "1.3.14.3.2.26" => Hash::AwsLc(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY),
        "2.16.840.1.101.3.4.2.1" => Hash::AwsLc(hmac::HMAC_SHA256),
        "2.16.840.1.101.3.4.2.2" => Hash::AwsLc(hmac::HMAC_SHA384),
        "2.16.840.1.101.3.4.2.3" => Hash::AwsLc(hmac::HMAC_SHA512),
        "2.16.840.1.101.3.4.2.4" => Hash::AwsLc(hmac::HMAC_SHA224),
        "2.16.840.1.101.3.4.2.5" => Hash::Sha512_224,
        "2.16.840.1.101.3.4.2.6" => Hash::Sha512_256,
        other => {
            return Err(Unsupported(format!(
                "it uses the unsupported MAC algorithm {other}: export it again with SHA-256 (openssl pkcs12 -export -macalg sha256)"
            )));
        }
    };
    let (salt, count) = parameters()?;
    let fits = |password: Vec<u8>| {
        let key = pkcs12_kdf(hash, 3, &password, &salt, count.get(), hash.digest(&[]).len());
        hash.verifies(&key, contents, &expected)
    };
    if pkcs12_passwords(password).any(fits) { Ok(()) } else { Err(Password) }
}

/// A hash of PKCS#12. aws-lc-rs has no HMAC with the truncated forms of SHA-512.
#[derive(Clone, Copy)]
enum Hash {
    AwsLc(hmac::Algorithm),
    Sha512_224,
    Sha512_256,
}

impl Hash {
    fn block_len(self) -> usize {
        match self {
            Hash::AwsLc(algorithm) => algorithm.digest_algorithm().block_len(),
            Hash::Sha512_224 | Hash::Sha512_256 => digest::SHA512.block_len(),
        }
    }

    fn digest(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Hash::AwsLc(algorithm) => digest::digest(algorithm.digest_algorithm(), bytes).as_ref().to_vec(),
            Hash::Sha512_224 => sha2::Sha512_224::digest(bytes).to_vec(),
            Hash::Sha512_256 => sha2::Sha512_256::digest(bytes).to_vec(),
        }
    }

    /// Whether `expected` is the HMAC of `bytes`.
    fn verifies(self, key: &[u8], bytes: &[u8], expected: &[u8]) -> bool {
        fn with<M: KeyInit + Mac>(key: &[u8], bytes: &[u8], expected: &[u8]) -> bool {
            <M as KeyInit>::new_from_slice(key)
                .is_ok_and(|mac| mac.chain_update(bytes).verify_slice(expected).is_ok())
        }
        match self {
            Hash::AwsLc(algorithm) => hmac::verify(&hmac::Key::new(algorithm, key), bytes, expected).is_ok(),
            Hash::Sha512_224 => with::<Hmac<sha2::Sha512_224>>(key, bytes, expected),
            Hash::Sha512_256 => with::<Hmac<sha2::Sha512_256>>(key, bytes, expected),
        }
    }
}

/// The key derivation of RFC 7292, appendix B: `id` is 1 for a key, 2 for an initialization vector, 3 for a MAC key.
fn pkcs12_kdf(hash: Hash, id: u8, password: &[u8], salt: &[u8], rounds: u32, bytes: usize) -> Vec<u8> {
    let block = hash.block_len();
    let filled = |text: &[u8]| -> Vec<u8> {
        text.iter().copied().cycle().take(text.len().div_ceil(block) * block).collect()
    };
    let mut input = [filled(salt), filled(password)].concat();
    let mut out = Vec::new();
    while out.len() < bytes {
        let sum = (0..rounds).fold([&vec![id; block][..], &input[..]].concat(), |sum, _| hash.digest(&sum));
        out.extend_from_slice(&sum);
        let add: Vec<u8> = sum.iter().copied().cycle().take(block).collect();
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
