//! Frames: bytes with a checksum, which may be compressed and encrypted. A frame is valid only at its own position, in its own
//! object and backup.

use std::borrow::Borrow;
use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{digest, hmac, rand};
use bytes::Bytes;
use ottla_records::crc::crc32c_of_two;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{Error, Result};

/// The start of every object: a magic number and the format's version.
pub(crate) const HEADER: &[u8; 5] = b"OTBK\x01";
/// The limit on a frame's contents. It is above the largest request that a broker accepts by default.
pub(crate) const MAX_FRAME_BYTES: usize = 128 << 20;
/// The limit on an object.
pub(crate) const MAX_OBJECT_BYTES: usize = 256 << 20;
/// The codec and the length of the contents.
const HEAD_BYTES: usize = 5;
const PLAIN: u8 = 0;
const ZSTD: u8 = 1;
const ZSTD_LEVEL: i32 = 1;

/// The secret of an encrypted backup.
#[derive(Clone)]
pub struct Key(hmac::Key);

impl Key {
    /// Takes the contents of a key file: at least 32 random bytes. White space around text is ignored.
    pub fn new(secret: &[u8]) -> Result<Key> {
        let secret = if secret.is_ascii() { secret.trim_ascii() } else { secret };
        if secret.len() < 32 {
            return Err(Error::refused(
                "the encryption key has fewer than 32 bytes; create one with: openssl rand -base64 32",
            ));
        }
        Ok(Key(hmac::Key::new(hmac::HMAC_SHA256, secret)))
    }

    /// Returns a value that only this key yields for the text.
    pub(crate) fn check(&self, text: &str) -> String {
        hex(hmac::sign(&self.0, format!("check {text}").as_bytes()).as_ref())
    }

    fn of_object(&self, object: &str) -> LessSafeKey {
        let derived = hmac::sign(&self.0, format!("object {object}").as_bytes());
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, derived.as_ref()).expect("SHA-256 has 32 bytes"))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the SHA-256 hash of an object.
pub(crate) fn digest(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

pub(crate) fn check_header(name: &str, object: &[u8]) -> Result<()> {
    match object.first_chunk::<5>() {
        Some(header) if header == HEADER => Ok(()),
        Some([magic @ .., version]) if *magic == HEADER[..4] && *version > HEADER[4] => Err(Error::new(
            crate::ErrorKind::Damaged,
            format_args!(
                "the object {name} is damaged, or has format {version}, which needs a newer release"
            ),
        )),
        _ => Err(Error::damaged(name, "it does not begin with the header of a backup's objects")),
    }
}

/// Writes and reads the frames of one backup. The default is that of the descriptor.
#[derive(Debug, Default)]
pub(crate) struct Codec {
    pub backup_id: String,
    pub key: Option<Key>,
}

impl Codec {
    /// Appends a frame to the object `name`. Its contents are the parts, one after the other.
    pub(crate) fn seal(
        &self,
        name: &str,
        parts: &[impl Borrow<[u8]>],
        compress: bool,
        object: &mut Vec<u8>,
    ) -> Result<()> {
        let failed = |why: &dyn fmt::Display| Error::refused(format_args!("failed to encode {name}: {why}"));
        let length: usize = parts.iter().map(|part| part.borrow().len()).sum();
        if length > MAX_FRAME_BYTES {
            return Err(failed(&format_args!("{length} bytes exceed the limit of 128 MiB")));
        }
        let compressed = compress.then(|| match parts {
            [whole] => zstd::bulk::compress(whole.borrow(), ZSTD_LEVEL),
            _ => zstd::bulk::compress(&parts.concat(), ZSTD_LEVEL),
        });
        let compressed =
            compressed.transpose().map_err(|error| failed(&error))?.filter(|it| it.len() < length);
        let (start, identity) = (object.len(), format!("{}/{name}", self.backup_id));
        let context = format!("{identity}@{start}");
        object.push(if compressed.is_some() { ZSTD } else { PLAIN });
        object.extend((length as u32).to_be_bytes());
        let append_payload = |object: &mut Vec<u8>| match &compressed {
            Some(compressed) => object.extend_from_slice(compressed),
            None => parts.iter().for_each(|part| object.extend_from_slice(part.borrow())),
        };
        if let Some(key) = &self.key {
            let mut nonce = [0; NONCE_LEN];
            rand::fill(&mut nonce).map_err(|error| failed(&error))?;
            let aad = Aad::from([context.as_bytes(), &object[start..]].concat());
            object.extend(nonce);
            append_payload(object);
            let text = &mut object[start + HEAD_BYTES + NONCE_LEN..];
            let nonce = Nonce::assume_unique_for_key(nonce);
            let tag = key.of_object(&identity).seal_in_place_separate_tag(nonce, aad, text);
            object.extend_from_slice(tag.map_err(|error| failed(&error))?.as_ref());
        } else {
            append_payload(object);
        }
        object.extend(crc32c_of_two(context.as_bytes(), &object[start..]).to_be_bytes());
        Ok(())
    }

    /// Returns the contents of the frame at `position` of the object `name`.
    pub(crate) fn open(&self, name: &str, position: usize, frame: &Bytes) -> Result<Bytes> {
        let damaged = |why| Error::damaged(name, format_args!("the frame at position {position} {why}"));
        let identity = format!("{}/{name}", self.backup_id);
        let context = format!("{identity}@{position}");
        let (body, crc) = frame.split_last_chunk::<4>().ok_or_else(|| damaged("is incomplete"))?;
        if crc32c_of_two(context.as_bytes(), body) != u32::from_be_bytes(*crc) {
            return Err(damaged("fails its checksum"));
        }
        let (head, payload) =
            body.split_first_chunk::<HEAD_BYTES>().ok_or_else(|| damaged("is incomplete"))?;
        let [codec, length @ ..] = *head;
        let length = u32::from_be_bytes(length) as usize;
        let payload = match &self.key {
            None => frame.slice_ref(payload),
            Some(key) => {
                let (nonce, text) = payload.split_first_chunk().ok_or_else(|| damaged("is incomplete"))?;
                let (nonce, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
                let aad = Aad::from([context.as_bytes(), head].concat());
                let opened = key.of_object(&identity).open_in_place(nonce, aad, &mut text);
                let length = opened.map_err(|_| damaged("fails its authentication"))?.len();
                text.truncate(length);
                text.into()
            }
        };
        let contents = match codec {
            PLAIN => Some(payload),
            ZSTD if length <= MAX_FRAME_BYTES => {
                zstd::bulk::decompress(&payload, length).ok().map(Bytes::from)
            }
            _ => None,
        };
        contents.filter(|contents| contents.len() == length).ok_or_else(|| damaged("cannot be decompressed"))
    }

    /// Appends a frame of JSON.
    pub(crate) fn seal_json(&self, name: &str, value: &impl Serialize, object: &mut Vec<u8>) -> Result<()> {
        let json = serde_json::to_vec(value).map_err(Error::refused)?;
        self.seal(name, &[json], !self.backup_id.is_empty(), object)
    }

    pub(crate) fn open_json<T: DeserializeOwned>(
        &self,
        name: &str,
        position: usize,
        frame: &Bytes,
    ) -> Result<T> {
        serde_json::from_slice(&self.open(name, position, frame)?)
            .map_err(|error| Error::damaged(name, error))
    }

    /// Encodes an object that consists of one frame of JSON.
    pub(crate) fn encode(&self, name: &str, value: &impl Serialize) -> Result<Bytes> {
        let mut object = HEADER.to_vec();
        self.seal_json(name, value, &mut object)?;
        Ok(object.into())
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, name: &str, object: &Bytes) -> Result<T> {
        check_header(name, object)?;
        self.open_json(name, HEADER.len(), &object.slice(HEADER.len()..))
    }
}
