//! Kafka's text form of a UUID: URL-safe base64 of the 16 bytes, without padding, 22 characters.
//!
//! Decoding accepts what Kafka's `Uuid.fromString` accepts: padding may be present, and the four unused
//! bits of the last character are ignored.

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use uuid::Uuid;

/// Length of the text form.
pub const TEXT_LEN: usize = 22;

/// The topic id of `__cluster_metadata` (`AAAAAAAAAAAAAAAAAAAAAQ`). [`random`] never returns it.
pub const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);

const BASE64: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// An error from parsing the text form of a UUID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UuidTextError {
    /// The text is longer than 24 characters, the length of a padded UUID.
    #[error("Input string with prefix `{prefix}` is too long to be decoded as a base64 UUID")]
    TooLong {
        /// The first 24 characters.
        prefix: String,
    },
    /// The text is valid base64 but does not decode to 16 bytes.
    #[error(
        "Input string `{text}` decoded as {bytes} bytes, which is not equal to the expected 16 bytes of a base64-encoded UUID"
    )]
    WrongLength {
        /// The text.
        text: String,
        /// The decoded length.
        bytes: usize,
    },
    /// The text contains a character that is not in URL-safe base64, or misplaced padding.
    #[error("Illegal base64 character {character:?} at position {position} of `{text}`")]
    IllegalCharacter {
        /// The text.
        text: String,
        /// The first offending character.
        character: char,
        /// Its position in characters.
        position: usize,
    },
}

/// Returns the 22-character text form of `id`.
pub fn encode(id: &Uuid) -> String {
    BASE64.encode(id.as_bytes())
}

/// Parses the text form of a UUID, like Kafka's `Uuid.fromString`.
pub fn decode(text: &str) -> Result<Uuid, UuidTextError> {
    if text.chars().count() > 24 {
        return Err(UuidTextError::TooLong { prefix: text.chars().take(24).collect() });
    }
    let illegal =
        |position, character| UuidTextError::IllegalCharacter { text: text.into(), character, position };
    let unpadded = text.trim_end_matches('=');
    let padding = text.len() - unpadded.len();
    if padding > 0 && (padding > 2 || !text.len().is_multiple_of(4)) {
        return Err(illegal(unpadded.chars().count(), '='));
    }
    let mut characters = unpadded.chars().enumerate();
    if let Some((position, character)) = characters.find(|(_, it)| !URL_SAFE.as_str().contains(*it)) {
        return Err(illegal(position, character));
    }
    let id = BASE64.decode(unpadded).ok().and_then(|bytes| Uuid::from_slice(&bytes).ok());
    id.ok_or_else(|| UuidTextError::WrongLength { text: text.into(), bytes: unpadded.len() * 3 / 4 })
}

/// Builds a version 4 UUID from 16 random bytes.
///
/// Returns `None` if its text would start with `-`, which Kafka avoids because tools would parse it as an
/// option. Retry with other bytes in that case.
pub fn from_random_bytes(bytes: [u8; 16]) -> Option<Uuid> {
    let id = uuid::Builder::from_random_bytes(bytes).into_uuid();
    (id.as_u128() >> 122 != 62).then_some(id)
}

/// Returns a random UUID whose text does not start with `-`, using the operating system's random source.
/// Deterministic code uses [`from_random_bytes`] instead.
pub fn random() -> Uuid {
    loop {
        if let Some(id) = from_random_bytes(*Uuid::new_v4().as_bytes()) {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ids_have_kafkas_text() {
        assert_eq!(encode(&Uuid::nil()), "AAAAAAAAAAAAAAAAAAAAAA");
        assert_eq!(encode(&METADATA_TOPIC_ID), "AAAAAAAAAAAAAAAAAAAAAQ");
        assert_eq!(encode(&Uuid::from_u128(u128::MAX)), "_____________________w");
        assert_eq!(decode("AAAAAAAAAAAAAAAAAAAAAf"), Ok(METADATA_TOPIC_ID), "unused bits are ignored");
    }

    #[test]
    fn text_round_trips_with_and_without_padding() {
        for seed in 0..500u128 {
            let id = Uuid::from_u128(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
            let text = encode(&id);
            assert_eq!(text.len(), TEXT_LEN);
            assert_eq!(decode(&text), Ok(id));
            assert_eq!(decode(&format!("{text}==")), Ok(id));
        }
    }

    #[test]
    fn invalid_text_is_rejected_with_its_cause() {
        assert!(
            matches!(decode("AAAAAAAAAAAAAAAAAAAAAAAAA"), Err(UuidTextError::TooLong { prefix }) if prefix.len() == 24)
        );
        assert!(matches!(decode("AAAA"), Err(UuidTextError::WrongLength { bytes: 3, .. })));
        assert!(matches!(decode(""), Err(UuidTextError::WrongLength { bytes: 0, .. })));
        assert!(matches!(
            decode("AAAAAAAAAAAAAAAAAAAAAAAA"),
            Err(UuidTextError::WrongLength { bytes: 18, .. })
        ));
        assert!(matches!(
            decode("AAAAAAAAA+AAAAAAAAAAAA"),
            Err(UuidTextError::IllegalCharacter { character: '+', position: 9, .. })
        ));
        assert!(matches!(
            decode("AAAAAAAAAAAAAAAAAAAAAA="),
            Err(UuidTextError::IllegalCharacter { character: '=', position: 22, .. })
        ));
        assert!(matches!(decode("ÄÄÄÄ"), Err(UuidTextError::IllegalCharacter { character: 'Ä', .. })));
    }

    #[test]
    fn random_ids_are_version_4_and_never_look_like_an_option() {
        assert_eq!(from_random_bytes([0xfb; 16]), None);
        for _ in 0..300 {
            let id = random();
            assert_eq!(id.get_version_num(), 4);
            assert!(!encode(&id).starts_with('-'));
        }
    }
}
