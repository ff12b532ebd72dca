//! The encryption types 17 to 20: AES in CBC mode with ciphertext stealing, and HMAC with SHA-1 (RFC 3961 and
//! RFC 3962) or SHA-2 (RFC 8009).

use std::fmt;

use aes::cipher::block_padding::NoPadding;
use aes::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit};
use aes::{Aes128, Aes256};
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use sha2::{Sha256, Sha384};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::Random;
use crate::error::{ErrorKind, KerberosError, Result};

const BLOCK: usize = 16;
const ZERO_IV: [u8; BLOCK] = [0; BLOCK];

/// The last byte of the constant from which a key for one purpose is derived.
const FOR_CHECKSUM: u8 = 0x99;
const FOR_ENCRYPTION: u8 = 0xaa;
const FOR_INTEGRITY: u8 = 0x55;

/// Key usage numbers (RFC 4120, section 7.5.1, and RFC 4121, section 2).
pub(crate) mod usage {
    pub(crate) const TIMESTAMP: u32 = 1;
    pub(crate) const TICKET: u32 = 2;
    pub(crate) const AS_REPLY: u32 = 3;
    pub(crate) const TGS_CHECKSUM: u32 = 6;
    pub(crate) const TGS_AUTHENTICATOR: u32 = 7;
    pub(crate) const TGS_REPLY: u32 = 8;
    pub(crate) const AUTHENTICATOR: u32 = 11;
    pub(crate) const AP_REPLY: u32 = 12;
    pub(crate) const ACCEPTOR_SEAL: u32 = 22;
    pub(crate) const INITIATOR_SEAL: u32 = 24;
}

/// A supported encryption type, with its assigned number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EncryptionType {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha256 = 19,
    Aes256Sha384 = 20,
}

use EncryptionType::{Aes128Sha1, Aes128Sha256, Aes256Sha1, Aes256Sha384};

/// Whether an encryption type's number is one of RC4's.
pub(crate) fn is_rc4(number: i32) -> bool {
    matches!(number, 23 | 24)
}

/// Returns the name of any encryption type, for messages.
pub(crate) fn type_name(number: i32) -> String {
    let name = match number {
        1..=3 => "DES",
        16 => "Triple DES (des3-cbc-sha1)",
        17 => "aes128-cts-hmac-sha1-96",
        18 => "aes256-cts-hmac-sha1-96",
        19 => "aes128-cts-hmac-sha256-128",
        20 => "aes256-cts-hmac-sha384-192",
        25 | 26 => "Camellia",
        _ if is_rc4(number) => "RC4 (arcfour-hmac)",
        _ => return format!("the encryption type {number}"),
    };
    name.to_owned()
}

impl EncryptionType {
    /// In the order of preference of MIT Kerberos and Java.
    pub(crate) const ALL: [EncryptionType; 4] = [Aes256Sha1, Aes128Sha1, Aes256Sha384, Aes128Sha256];

    /// Returns the type with this number. `subject` names what uses it, for the error.
    pub(crate) fn of(number: i32, subject: &str) -> Result<EncryptionType> {
        EncryptionType::ALL.into_iter().find(|known| known.number() == number).ok_or_else(|| {
            let message = format!(
                "{subject} uses {}, which is not supported: give the principal AES keys (in Active Directory, \
                 enable AES in the account's msDS-SupportedEncryptionTypes)",
                type_name(number)
            );
            KerberosError::new(ErrorKind::EncryptionType, message)
        })
    }

    pub(crate) fn number(self) -> i32 {
        self as i32
    }

    pub(crate) fn checksum_type(self) -> i32 {
        match self {
            Aes128Sha1 => 15,
            Aes256Sha1 => 16,
            Aes128Sha256 | Aes256Sha384 => self.number(),
        }
    }

    pub(crate) fn key_bytes(self) -> usize {
        match self {
            Aes128Sha1 | Aes128Sha256 => 16,
            Aes256Sha1 | Aes256Sha384 => 32,
        }
    }

    pub(crate) fn checksum_bytes(self) -> usize {
        match self {
            Aes128Sha1 | Aes256Sha1 => 12,
            Aes128Sha256 => 16,
            Aes256Sha384 => 24,
        }
    }

    fn is_sha1(self) -> bool {
        matches!(self, Aes128Sha1 | Aes256Sha1)
    }

    /// Writes the first bytes of the HMAC of `parts` to `out`.
    fn hmac(self, key: &[u8], parts: &[&[u8]], out: &mut [u8]) {
        fn with<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]], out: &mut [u8]) {
            let mut mac = M::new_from_slice(key).expect("KERBEROS-1 HMAC accepts a key of any length");
            parts.iter().for_each(|part| mac.update(part));
            out.copy_from_slice(&mac.finalize().into_bytes()[..out.len()]);
        }
        match self {
            Aes128Sha1 | Aes256Sha1 => with::<Hmac<Sha1>>(key, parts, out),
            Aes128Sha256 => with::<Hmac<Sha256>>(key, parts, out),
            Aes256Sha384 => with::<Hmac<Sha384>>(key, parts, out),
        }
    }
}

/// A long-term, session or derived key.
#[derive(Clone)]
pub(crate) struct Key {
    pub(crate) etype: EncryptionType,
    bytes: Zeroizing<[u8; 32]>,
    length: usize,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} [hidden]", self.etype)
    }
}

impl Key {
    /// Creates a key from a file or a message. `subject` names it, for the error.
    pub(crate) fn new(number: i32, bytes: &[u8], subject: &str) -> Result<Key> {
        let etype = EncryptionType::of(number, subject)?;
        if bytes.len() != etype.key_bytes() {
            return Err(KerberosError::invalid(format!("{subject} has the wrong length for its type")));
        }
        Ok(Key::filled(etype, bytes.len(), |out| out.copy_from_slice(bytes)))
    }

    pub(crate) fn random(etype: EncryptionType, random: Random<'_>) -> Key {
        Key::filled(etype, etype.key_bytes(), random)
    }

    fn filled(etype: EncryptionType, length: usize, fill: impl FnOnce(&mut [u8])) -> Key {
        let mut key = Key { etype, bytes: Zeroizing::new([0; 32]), length };
        fill(&mut key.bytes[..length]);
        key
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }

    fn derive(&self, usage: u32, purpose: u8) -> Key {
        let [a, b, c, d] = usage.to_be_bytes();
        let is_hmac_key = purpose != FOR_ENCRYPTION && !self.etype.is_sha1();
        self.derive_from(
            &[a, b, c, d, purpose],
            if is_hmac_key { self.etype.checksum_bytes() } else { self.length },
        )
    }

    /// `DK` of RFC 3961, or `KDF-HMAC-SHA2` of RFC 8009.
    fn derive_from(&self, constant: &[u8], length: usize) -> Key {
        Key::filled(self.etype, length, |out| {
            if self.etype.is_sha1() {
                // Each block is the encryption of the one before, which is CBC over zeros.
                n_fold(constant, &mut out[..BLOCK]);
                cbc_encrypt(self.bytes(), out);
            } else {
                let bits = (length as u32 * 8).to_be_bytes();
                self.etype.hmac(self.bytes(), &[&1u32.to_be_bytes(), constant, &[0], &bits], out);
            }
        })
    }

    fn mac(&self, usage: u32, purpose: u8, parts: &[&[u8]]) -> Vec<u8> {
        let mut mac = vec![0; self.etype.checksum_bytes()];
        self.etype.hmac(self.derive(usage, purpose).bytes(), parts, &mut mac);
        mac
    }

    pub(crate) fn checksum(&self, usage: u32, parts: &[&[u8]]) -> Vec<u8> {
        self.mac(usage, FOR_CHECKSUM, parts)
    }

    pub(crate) fn verify(&self, usage: u32, parts: &[&[u8]], checksum: &[u8]) -> bool {
        self.checksum(usage, parts).ct_eq(checksum).into()
    }

    /// The SHA-1 types authenticate the plaintext, and the SHA-2 types the ciphertext.
    fn integrity(&self, usage: u32, plain: &[u8], cipher: &[u8]) -> Vec<u8> {
        if self.etype.is_sha1() {
            self.mac(usage, FOR_INTEGRITY, &[plain])
        } else {
            self.mac(usage, FOR_INTEGRITY, &[&ZERO_IV, cipher])
        }
    }

    pub(crate) fn encrypt(&self, usage: u32, message: &[u8], random: Random<'_>) -> Vec<u8> {
        let mut confounder = [0; BLOCK];
        random(&mut confounder);
        let plain = [&confounder, message].concat();
        let mut cipher = cts_encrypt(self.derive(usage, FOR_ENCRYPTION).bytes(), &plain);
        cipher.extend(self.integrity(usage, &plain, &cipher));
        cipher
    }

    /// Returns `None` if the data was changed, or encrypted with another key or usage.
    pub(crate) fn decrypt(&self, usage: u32, data: &[u8]) -> Option<Vec<u8>> {
        let length = data.len().checked_sub(self.etype.checksum_bytes()).filter(|length| *length >= BLOCK)?;
        let (cipher, mac) = data.split_at(length);
        let mut plain = cts_decrypt(self.derive(usage, FOR_ENCRYPTION).bytes(), cipher);
        let is_intact: bool = self.integrity(usage, &plain, cipher).ct_eq(mac).into();
        is_intact.then(|| plain.split_off(BLOCK))
    }
}

fn cbc_encrypt(key: &[u8], blocks: &mut [u8]) {
    fn with<M: KeyIvInit + BlockModeEncrypt>(key: &[u8], blocks: &mut [u8]) -> Option<()> {
        let length = blocks.len();
        M::new_from_slices(key, &ZERO_IV).ok()?.encrypt_padded::<NoPadding>(blocks, length).ok().map(drop)
    }
    let done = match key.len() {
        16 => with::<cbc::Encryptor<Aes128>>(key, blocks),
        _ => with::<cbc::Encryptor<Aes256>>(key, blocks),
    };
    done.expect("KERBEROS-2 whole blocks are encrypted with an AES key");
}

fn cbc_decrypt(key: &[u8], blocks: &mut [u8]) {
    fn with<M: KeyIvInit + BlockModeDecrypt>(key: &[u8], blocks: &mut [u8]) -> Option<()> {
        M::new_from_slices(key, &ZERO_IV).ok()?.decrypt_padded::<NoPadding>(blocks).ok().map(drop)
    }
    let done = match key.len() {
        16 => with::<cbc::Decryptor<Aes128>>(key, blocks),
        _ => with::<cbc::Decryptor<Aes256>>(key, blocks),
    };
    done.expect("KERBEROS-3 whole blocks are decrypted with an AES key");
}

/// CBC-CS3: pads with zeros, swaps the last two blocks, and cuts the result to the length of `plain`, which is at
/// least one block.
fn cts_encrypt(key: &[u8], plain: &[u8]) -> Vec<u8> {
    let mut out = plain.to_vec();
    out.resize(plain.len().next_multiple_of(BLOCK), 0);
    cbc_encrypt(key, &mut out);
    if let Some(last_two) = out.last_chunk_mut::<{ 2 * BLOCK }>() {
        last_two.rotate_left(BLOCK);
    }
    out.truncate(plain.len());
    out
}

fn cts_decrypt(key: &[u8], cipher: &[u8]) -> Vec<u8> {
    let mut out = cipher.to_vec();
    out.resize(cipher.len().next_multiple_of(BLOCK), 0);
    let cut = out.len() - cipher.len();
    if let Some(last_two) = out.last_chunk_mut::<{ 2 * BLOCK }>() {
        // The padding was zero, so the bytes that were cut off are the end of the whole block's decryption.
        let mut whole = [0; BLOCK];
        whole.copy_from_slice(&last_two[..BLOCK]);
        cbc_decrypt(key, &mut whole);
        last_two[2 * BLOCK - cut..].copy_from_slice(&whole[BLOCK - cut..]);
        last_two.rotate_left(BLOCK);
    }
    cbc_decrypt(key, &mut out);
    out.truncate(cipher.len());
    out
}

/// Stretches or folds `input` to the length of `out` (RFC 3961, section 5.1): copies of it, each rotated 13 bits
/// further to the right, are cut into pieces of that length and added in ones' complement.
fn n_fold(input: &[u8], out: &mut [u8]) {
    let (length, bits) = (input.len(), input.len() * 8);
    let mut sums = vec![0u32; out.len()];
    let mut at = 0;
    while at == 0 || at % length != 0 || at % out.len() != 0 {
        let first_bit = (at % length * 8 + bits - 13 * (at / length) % bits) % bits;
        let pair = u16::from_be_bytes([input[first_bit / 8], input[(first_bit / 8 + 1) % length]]);
        sums[at % out.len()] += u32::from((pair << (first_bit % 8)) >> 8);
        at += 1;
    }
    while let Some(at) = sums.iter().position(|sum| *sum > 0xff) {
        let carry = sums[at] >> 8;
        sums[at] &= 0xff;
        sums[(at + out.len() - 1) % out.len()] += carry;
    }
    out.iter_mut().zip(sums).for_each(|(byte, sum)| *byte = sum as u8);
}

#[cfg(test)]
mod tests;
