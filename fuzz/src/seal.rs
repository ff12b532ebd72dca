//! Repairs batch checksums, which random mutation would almost never get right.

use ottla_records::crc::crc32c;

const LENGTH_AT: usize = 8;
const MAGIC_AT: usize = 16;
const CRC_AT: usize = 17;
const BODY_AT: usize = 21;
const HEADER_BYTES: usize = 61;

/// Recomputes the CRC of each magic 2 batch at the start of `bytes`.
pub fn seal(bytes: &mut [u8]) {
    let mut rest = bytes;
    while rest.len() >= HEADER_BYTES && rest[MAGIC_AT] == 2 {
        let mut length = [0; 4];
        length.copy_from_slice(&rest[LENGTH_AT..LENGTH_AT + 4]);
        let Some(size) = usize::try_from(i32::from_be_bytes(length)).ok().map(|n| n + LENGTH_AT + 4) else {
            return;
        };
        if size < HEADER_BYTES || size > rest.len() {
            return;
        }
        let (batch, tail) = rest.split_at_mut(size);
        let crc = crc32c(&batch[BODY_AT..]);
        batch[CRC_AT..BODY_AT].copy_from_slice(&crc.to_be_bytes());
        rest = tail;
    }
}
