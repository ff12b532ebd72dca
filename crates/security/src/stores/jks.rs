//! Java's own key store: a list of entries, sealed and encrypted with SHA-1.

use aws_lc_rs::digest;

use super::pkcs8::{Locked, is_private_key};
use super::{Contents, Key};
use crate::der::{Der, tag};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const SALT_BYTES: usize = 20;
const HASH_BYTES: usize = 20;
const WHITENER: &[u8] = b"Mighty Aphrodite";

fn sha1(parts: &[&[u8]]) -> digest::Digest {
    let mut sum = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| sum.update(part));
    sum.finish()
}

fn wide(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// Without a password the seal is not checked, as Java does with trust stores.
pub(super) fn read(bytes: &[u8], password: Option<&str>, key_password: &str) -> Result<Contents, Locked> {
    let (body, seal) = bytes.split_last_chunk::<HASH_BYTES>().ok_or(Locked::Unknown)?;
    if let Some(password) = password
        && sha1(&[&wide(password), WHITENER, body]).as_ref() != seal
    {
        return Err(Locked::Password);
    }
    let mut input = Input(body);
    let contents = input.contents(key_password)?;
    contents.ok_or(Locked::Unknown)
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, bytes: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(bytes)?;
        self.0 = rest;
        Some(taken)
    }

    fn number(&mut self) -> Option<usize> {
        self.take(4).map(|bytes| bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)))
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = self.take(2)?;
        self.take(usize::from(length[0]) << 8 | usize::from(length[1]))
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length)
    }

    fn certificate(&mut self, version: usize) -> Option<Vec<u8>> {
        if version > 1 {
            self.text()?;
        }
        self.sized().map(<[u8]>::to_vec)
    }

    /// `None` inside for what is no key store.
    fn contents(&mut self, password: &str) -> Result<Option<Contents>, Locked> {
        let mut out = Contents::default();
        let (Some(_), Some(version), Some(count)) = (self.take(MAGIC.len()), self.number(), self.number())
        else {
            return Ok(None);
        };
        for _ in 0..count {
            let (Some(kind), Some(_), Some(_)) = (self.number(), self.text(), self.take(8)) else {
                return Ok(None);
            };
            if kind == 2 {
                let Some(certificate) = self.certificate(version) else { return Ok(None) };
                out.trusted.push(certificate);
                continue;
            }
            let (Some(secret), Some(length)) = (self.sized(), self.number()) else { return Ok(None) };
            let mut chain = Vec::new();
            for _ in 0..length {
                let Some(certificate) = self.certificate(version) else { return Ok(None) };
                chain.push(certificate);
            }
            out.keys.push(Key { key: opened(secret, password)?, chain });
        }
        Ok(Some(out))
    }
}

/// Java's protection of a key: xor with a chain of hashes that begins at the salt.
fn opened(info: &[u8], password: &str) -> Result<Vec<u8>, Locked> {
    let mut info = Der(info).sequence().ok_or(Locked::Unknown)?;
    info.next().ok_or(Locked::Unknown)?;
    let secret = info.bytes(tag::OCTET_STRING).ok_or(Locked::Unknown)?;
    let (salt, rest) = secret.split_first_chunk::<SALT_BYTES>().ok_or(Locked::Unknown)?;
    let (hidden, check) = rest.split_last_chunk::<HASH_BYTES>().ok_or(Locked::Unknown)?;
    let password = wide(password);
    let mut sum = sha1(&[&password, salt]);
    let mut key = Vec::with_capacity(hidden.len());
    for part in hidden.chunks(HASH_BYTES) {
        key.extend(part.iter().zip(sum.as_ref()).map(|(a, b)| a ^ b));
        sum = sha1(&[&password, sum.as_ref()]);
    }
    if sha1(&[&password, &key]).as_ref() == check && is_private_key(&key) {
        Ok(key)
    } else {
        Err(Locked::Password)
    }
}
