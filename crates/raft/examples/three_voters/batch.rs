//! The format of a batch, in the log and in Fetch responses: a line of text that begins with its checksum.
//!
//! ```text
//! <checksum> <base offset> <epoch> data <value in hex> ...
//! <checksum> <base offset> <epoch> leader <id> <voters> <granting voters>
//! ```

use ottla_raft::{Append, Body, Bytes, Control};

pub(crate) fn encode(batch: &Append) -> Vec<u8> {
    let ids = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let hex = |value: &Bytes| format!(" {value:x}");
    let body = match &batch.body {
        Body::Data(values) => format!("data{}", values.iter().map(hex).collect::<String>()),
        Body::Control(records) => match records.as_slice() {
            [Control::LeaderChange { leader, voters, granting }] => {
                format!("leader {leader} {} {}", ids(voters), ids(granting))
            }
            _ => unreachable!("static voters write no other control records"),
        },
    };
    let text = format!("{} {} {body}", batch.base_offset, batch.epoch);
    format!("{} {text}\n", checksum(&text)).into_bytes()
}

/// Returns each batch with its bytes, up to the first one that is incomplete or damaged.
pub(crate) fn decode_all(bytes: &[u8]) -> impl Iterator<Item = (Append, &[u8])> {
    bytes.split_inclusive(|byte| *byte == b'\n').map_while(|line| Some((decode(line)?, line)))
}

fn decode(line: &[u8]) -> Option<Append> {
    let (sum, text) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    if sum != checksum(text) {
        return None;
    }
    let ids = |list: &str| list.split(',').map(|id| id.parse().ok()).collect::<Option<Vec<i32>>>();
    let fields: Vec<&str> = text.split(' ').collect();
    let body = match fields.get(2..)? {
        ["data", values @ ..] => Body::Data(values.iter().copied().map(from_hex).collect::<Option<_>>()?),
        ["leader", leader, voters, granting] => Body::Control(vec![Control::LeaderChange {
            leader: leader.parse().ok()?,
            voters: ids(voters)?,
            granting: ids(granting)?,
        }]),
        _ => return None,
    };
    Some(Append { base_offset: fields[0].parse().ok()?, epoch: fields[1].parse().ok()?, body })
}

fn from_hex(hex: &str) -> Option<Bytes> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}

/// FNV-1a, because the standard library has no CRC.
fn checksum(text: &str) -> String {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    format!("{:08x}", text.bytes().fold(0x811c_9dc5, step))
}
