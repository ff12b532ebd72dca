//! Java's own key stores, JKS and JCEKS: a list of entries, followed by a SHA-1 digest that is keyed with the password.

use aws_lc_rs::digest;

use super::{Contents, KeyEntry, ReadError, StoredKey};

const MAGIC_JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const MAGIC_JCEKS: [u8; 4] = [0xce; 4];
const PRIVATE_KEY: usize = 1;
const CERTIFICATE: usize = 2;
const SECRET_KEY: usize = 3;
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

/// Whether the bytes begin like one of the two formats.
pub(super) fn is_java_store(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC_JKS) || bytes.starts_with(&MAGIC_JCEKS)
}

/// Without a password the digest is not checked, as in Java.
pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Contents, ReadError> {
    let (body, seal) = bytes.split_last_chunk::<HASH_BYTES>().ok_or(ReadError::Malformed)?;
    if let Some(password) = password
        && sha1(&[&wide(password), WHITENER, body]).as_ref() != seal
    {
        return Err(ReadError::Password);
    }
    Input(body).contents().ok_or(ReadError::Malformed)?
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

    /// `None` for bytes that are malformed.
    fn contents(&mut self) -> Option<Result<Contents, ReadError>> {
        let mut out = Contents::default();
        let (_magic, version, count) = (self.number()?, self.number()?, self.number()?);
        for _ in 0..count {
            let (kind, alias, _created) = (self.number()?, self.text()?, self.take(8)?);
            let alias = String::from_utf8_lossy(alias).into_owned();
            match kind {
                CERTIFICATE => out.trusted.push(self.certificate(version)?),
                PRIVATE_KEY => {
                    let key = StoredKey::Encrypted(self.sized()?.to_vec());
                    let chain =
                        (0..self.number()?).map(|_| self.certificate(version)).collect::<Option<_>>()?;
                    out.keys.push(KeyEntry { alias, key, chain });
                }
                // A serialized Java object without a length, so the next entry cannot be found.
                SECRET_KEY => {
                    return Some(Err(ReadError::Unsupported(format!(
                        "the alias '{alias}' is a secret key, which cannot be read in JCEKS: convert the store with keytool -importkeystore -deststoretype PKCS12"
                    ))));
                }
                _ => return None,
            }
        }
        Some(Ok(out))
    }
}

/// Decrypts a key of JKS, which is XORed with a chain of hashes that begins at the salt.
pub(super) fn decrypt_key(secret: &[u8], password: &str) -> Result<Vec<u8>, ReadError> {
    let (salt, rest) = secret.split_first_chunk::<SALT_BYTES>().ok_or(ReadError::Malformed)?;
    let (hidden, check) = rest.split_last_chunk::<HASH_BYTES>().ok_or(ReadError::Malformed)?;
    let password = wide(password);
    let mut sum = sha1(&[&password, salt]);
    let mut key = Vec::with_capacity(hidden.len());
    for part in hidden.chunks(HASH_BYTES) {
        key.extend(part.iter().zip(sum.as_ref()).map(|(a, b)| a ^ b));
        sum = sha1(&[&password, sum.as_ref()]);
    }
    if sha1(&[&password, &key]).as_ref() == check { Ok(key) } else { Err(ReadError::Password) }
}
