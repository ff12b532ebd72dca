//! The tokens of the Kerberos mechanism of the GSS-API (RFC 4121).

use der::{AnyRef, Decode, Tag, TagNumber, Tagged};

use crate::crypto::{Key, usage};
use crate::error::{ErrorKind, KerberosError, Result};
use crate::messages::{Typed, encode};

/// The identifiers of the tokens that establish a context.
pub(crate) const AP_REQ: [u8; 2] = [1, 0];
pub(crate) const AP_REP: [u8; 2] = [2, 0];
pub(crate) const ERROR: [u8; 2] = [3, 0];

const FRAME: Tag = Tag::Application { constructed: true, number: TagNumber(0) };
/// The encoded object identifier 1.2.840.113554.1.2.2.
const MECHANISM: [u8; 11] = [0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02];

pub(crate) fn frame(id: [u8; 2], message: &[u8]) -> Result<Vec<u8>> {
    let content = [&MECHANISM[..], &id, message].concat();
    encode(&AnyRef::new(FRAME, &content).map_err(|error| KerberosError::invalid(error.to_string()))?)
}

/// Returns a token's identifier and message.
pub(crate) fn unframe(token: &[u8]) -> Result<([u8; 2], &[u8])> {
    let content = AnyRef::from_der(token).ok().filter(|any| any.tag() == FRAME);
    let parts = content.and_then(|any| any.value().strip_prefix(&MECHANISM)?.split_first_chunk());
    let (id, message) = parts.ok_or_else(|| {
        KerberosError::invalid("the token is not a Kerberos GSS-API token; SPNEGO and NTLM are not supported")
    })?;
    Ok((*id, message))
}

/// The type of the authenticator's checksum field, which holds channel bindings and flags instead of a checksum.
pub(crate) const FLAGS_CHECKSUM: i32 = 0x8003;
const BINDINGS_LENGTH: [u8; 4] = 16u32.to_le_bytes();

pub(crate) const MUTUAL: u32 = 2;
pub(crate) const SEQUENCE: u32 = 8;
pub(crate) const INTEGRITY: u32 = 32;

/// Returns the value of that field, without channel bindings.
pub(crate) fn flags_checksum(flags: u32) -> Vec<u8> {
    [&BINDINGS_LENGTH[..], &[0; 16], &flags.to_le_bytes()].concat()
}

pub(crate) fn flags_of(checksum: &Typed<'_>) -> Option<u32> {
    let rest = checksum.value.0.strip_prefix(&BINDINGS_LENGTH).filter(|_| checksum.kind == FLAGS_CHECKSUM)?;
    Some(u32::from_le_bytes(*rest.get(16..)?.first_chunk()?))
}

const WRAP: [u8; 2] = [5, 4];
const HEADER_BYTES: usize = 16;
const SENT_BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;

/// One side of an established context.
///
/// Each side sends a single wrap token, which cannot be reordered. So the peer's sequence number is not checked;
/// clients disagree on its first value.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) key: Key,
    pub(crate) is_acceptor: bool,
    pub(crate) has_acceptor_subkey: bool,
    /// The sequence number of this side's token.
    pub(crate) sequence: u32,
}

fn seal_usage(by_acceptor: bool) -> u32 {
    if by_acceptor { usage::ACCEPTOR_SEAL } else { usage::INITIATOR_SEAL }
}

impl Context {
    /// Returns a wrap token that protects the integrity of `message`.
    pub(crate) fn wrap(&self, message: &[u8]) -> Vec<u8> {
        let flags = u8::from(self.is_acceptor) * SENT_BY_ACCEPTOR
            + u8::from(self.has_acceptor_subkey) * ACCEPTOR_SUBKEY;
        let mut header =
            [&WRAP[..], &[flags, 0xff, 0, 0, 0, 0], &u64::from(self.sequence).to_be_bytes()].concat();
        let checksum = self.key.checksum(seal_usage(self.is_acceptor), &[message, &header]);
        header[5] = checksum.len() as u8;
        [&header, message, &checksum].concat()
    }

    /// Verifies the peer's wrap token, which may be encrypted, and returns its message.
    pub(crate) fn unwrap(&self, token: &[u8]) -> Result<Vec<u8>> {
        self.verified(token).ok_or_else(|| {
            KerberosError::new(ErrorKind::Rejected, "the wrap token is malformed or not authentic")
        })
    }

    fn verified(&self, token: &[u8]) -> Option<Vec<u8>> {
        let (header, body) = token.split_first_chunk::<HEADER_BYTES>()?;
        let (mut header, mut body, flags) = (*header, body.to_vec(), header[2]);
        let by_acceptor = flags & SENT_BY_ACCEPTOR != 0;
        if header[..2] != WRAP || header[3] != 0xff || by_acceptor == self.is_acceptor {
            return None;
        }
        let field = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
        let (extra, rotation) = (field(4), field(6).checked_rem(body.len())?);
        // Windows rotates the end of the body to its front.
        body.rotate_left(rotation);
        if flags & SEALED != 0 {
            header[6..8].fill(0);
            let plain = self.key.decrypt(seal_usage(by_acceptor), &body)?;
            let padded = plain.strip_suffix(&header)?;
            return Some(padded[..padded.len().checked_sub(extra)?].to_vec());
        }
        header[4..8].fill(0);
        let (message, checksum) = body.split_at(body.len().checked_sub(extra)?);
        self.key.verify(seal_usage(by_acceptor), &[message, &header], checksum).then(|| message.to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crypto::EncryptionType;

    fn side(is_acceptor: bool) -> Context {
        let key = Key::random(EncryptionType::Aes256Sha1, &|out| out.fill(3));
        Context { key, is_acceptor, has_acceptor_subkey: false, sequence: 7 }
    }

    #[test]
    fn a_wrap_token_cannot_be_changed_or_reflected() {
        let token = side(false).wrap(b"1234");
        assert_eq!(side(true).unwrap(&token).unwrap(), b"1234");
        assert!(side(false).unwrap(&token).is_err());
        // A rotation by a multiple of the body's length changes nothing, so its high byte is left out.
        for at in (0..token.len()).filter(|at| *at != 6) {
            let mut changed = token.clone();
            changed[at] ^= 1;
            assert!(side(true).unwrap(&changed).is_err() && side(true).unwrap(&token[..at]).is_err(), "{at}");
        }
    }

    #[test]
    fn rotated_and_sealed_tokens_are_accepted() {
        let mut rotated = side(false).wrap(b"1234");
        rotated[7] = 12;
        rotated[HEADER_BYTES..].rotate_right(12);
        assert_eq!(side(true).unwrap(&rotated).unwrap(), b"1234");
        let header = [5, 4, SEALED, 0xff, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7];
        let plain = [&b"1234xx"[..], &header].concat();
        let mut sealed =
            [&header[..], &side(false).key.encrypt(usage::INITIATOR_SEAL, &plain, &|out| out.fill(1))]
                .concat();
        assert_eq!(side(true).unwrap(&sealed).unwrap(), b"1234");
        sealed[5] = 1;
        assert!(side(true).unwrap(&sealed).is_err());
    }
}
