//! Compacted replicas: their batches differ, but the newest record of every key must be the same.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};

use super::agree::{Batches, METADATA};
use crate::batch::{read_signed, take};

/// Where the records of a batch of format 2 begin.
const RECORDS: usize = 61;
const CODEC: i16 = 0x07;
const CONTROL: i16 = 0x20;

/// Whether a partition is of a coordinator's own topic.
pub fn is_compacted(partition: &str) -> bool {
    partition.starts_with("__") && partition != METADATA
}

/// The newest record of every key that is not deleted: its offset and its value.
pub type Table = BTreeMap<Vec<u8>, (i64, Vec<u8>)>;

/// Returns the compacted contents of a partition. Coordinators write uncompressed batches.
pub fn table(batches: &Batches) -> Result<Table> {
    let mut table = Table::new();
    for (base, bytes) in batches {
        let attributes = i16::from_be_bytes(bytes[21..23].try_into()?);
        if attributes & CONTROL != 0 {
            continue;
        }
        ensure!(attributes & CODEC == 0, "the batch at offset {base} is compressed");
        let mut rest = bytes.get(RECORDS..).context("a batch without a header")?;
        while !rest.is_empty() {
            let length = read_signed(&mut rest)?;
            let mut record = take(&mut rest, length)?;
            take(&mut record, 1)?;
            read_signed(&mut record)?;
            let offset = base + read_signed(&mut record)?;
            let length = read_signed(&mut record)?;
            let key = take(&mut record, length)?.to_vec();
            match read_signed(&mut record)? {
                -1 => drop(table.remove(&key)),
                length => drop(table.insert(key, (offset, take(&mut record, length)?.to_vec()))),
            }
        }
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch of one record: key `k`, and a value or none.
    fn batch(base: i64, value: Option<&[u8]>) -> (i64, Vec<u8>) {
        let mut record = vec![0, 0, 0, 2, b'k'];
        match value {
            Some(value) => {
                record.push(value.len() as u8 * 2);
                record.extend(value);
            }
            None => record.push(1),
        }
        record.push(0);
        let mut bytes = vec![0; RECORDS];
        bytes.push(record.len() as u8 * 2);
        bytes.extend(record);
        (base, bytes)
    }

    #[test]
    fn the_newest_value_wins_and_a_tombstone_deletes() {
        let whole: Batches = [batch(3, Some(b"old")), batch(7, Some(b"new"))].into();
        let compacted: Batches = [batch(7, Some(b"new"))].into();
        assert_eq!(table(&whole).unwrap(), table(&compacted).unwrap());
        assert_eq!(table(&whole).unwrap(), [(b"k".to_vec(), (7, b"new".to_vec()))].into());
        let deleted: Batches = [batch(3, Some(b"old")), batch(7, None)].into();
        assert!(table(&deleted).unwrap().is_empty());
    }
}
