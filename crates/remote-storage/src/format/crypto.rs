//! Encryption: AES-256-GCM with one data key per segment, which is wrapped by RSA-OAEP with SHA3-512.

use std::collections::BTreeMap;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};

use super::oaep::{PADDING_LEN, PrivateKey, PublicKey};
use crate::{Error, ErrorKind};

const TAG_LEN: usize = 16;
const KEY_LEN: usize = 32;
/// The bytes that encryption adds to a chunk.
pub(crate) const OVERHEAD: usize = NONCE_LEN + TAG_LEN;

/// The manifest's `encryption` field.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WrappedKey {
    data_key: String,
    aad: String,
}

#[derive(Default)]
pub(crate) struct KeyRing {
    pub pairs: BTreeMap<String, PrivateKey>,
    /// The id of the pair for new segments, if they are encrypted.
    pub active: Option<String>,
}

impl KeyRing {
    pub(crate) fn new_data_key(&self) -> Result<Option<(DataKey, WrappedKey)>, Error> {
        let Some(id) = &self.active else { return Ok(None) };
        let (key, aad) = (random::<KEY_LEN>()?, random::<KEY_LEN>()?);
        let wrapped = self.pairs[id].encrypt(&key).ok_or_else(|| failed("RSA failed on its data key"))?;
        let data_key = format!("{id}:{}", BASE64_STANDARD.encode(wrapped));
        Ok(Some((DataKey::new(&key, aad.into())?, WrappedKey { data_key, aad: BASE64_STANDARD.encode(aad) })))
    }

    pub(crate) fn unwrap_key(&self, wrapped: &WrappedKey) -> Result<DataKey, Error> {
        let (id, key) =
            wrapped.data_key.split_once(':').ok_or_else(|| Error::corrupt("dataKey has no key id"))?;
        let decode = |text: &str| BASE64_STANDARD.decode(text).map_err(Error::corrupt);
        let denied = |problem| {
            let id = super::manifest::excerpt(id);
            Error::new(
                ErrorKind::Denied,
                format!(
                    "the segment is encrypted with the key pair {id}, {problem}; check rsm.config.encryption.key.pairs"
                ),
            )
        };
        let pair = self.pairs.get(id).ok_or_else(|| denied("which is not configured"))?;
        let key = pair.decrypt(&decode(key)?);
        DataKey::new(
            &key.ok_or_else(|| denied("but the configured pair does not decrypt it"))?,
            decode(&wrapped.aad)?,
        )
    }
}

pub(crate) struct DataKey {
    key: LessSafeKey,
    aad: Vec<u8>,
}

impl DataKey {
    fn new(key: &[u8], aad: Vec<u8>) -> Result<DataKey, Error> {
        match UnboundKey::new(&AES_256_GCM, key) {
            Ok(key) if aad.len() <= 256 => Ok(DataKey { key: LessSafeKey::new(key), aad }),
            _ => Err(Error::corrupt("dataKey or aad has the wrong length")),
        }
    }

    /// Appends the nonce, the ciphertext and the tag to `out`.
    pub(crate) fn encrypt(&self, plain: &[u8], out: &mut Vec<u8>) -> Result<(), Error> {
        let nonce = random::<NONCE_LEN>()?;
        out.reserve(plain.len() + OVERHEAD);
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plain);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(&self.aad), &mut out[start..]);
        out.extend_from_slice(tag.map_err(failed)?.as_ref());
        Ok(())
    }

    /// Decrypts in place, and returns the plaintext.
    pub(crate) fn decrypt<'a>(&self, chunk: &'a mut [u8]) -> Result<&'a [u8], Error> {
        let corrupt = || Error::corrupt("an encrypted chunk fails authentication");
        let (nonce, text) = chunk.split_first_chunk_mut::<NONCE_LEN>().ok_or_else(corrupt)?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        Ok(self.key.open_in_place(nonce, Aad::from(&self.aad), text).map_err(|_| corrupt())?)
    }
}

pub(crate) fn parse_public_key(pem: &str) -> Option<PublicKey> {
    PublicKey::parse(pem_body(pem)?, KEY_LEN + PADDING_LEN)
}

pub(crate) fn parse_private_key(pem: &str) -> Option<PrivateKey> {
    PrivateKey::parse(pem_body(pem)?)
}

/// Like the plug-in, and unlike a strict parser, accepts any label and line length.
fn pem_body(pem: &str) -> Option<Vec<u8>> {
    let body = pem.split_once("-----BEGIN")?.1.split("-----").nth(1)?;
    BASE64_STANDARD.decode(body.split_whitespace().collect::<String>()).ok()
}

fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Local, format!("failed to encrypt a segment: {error}"))
}
