//! Record batches with any keys and values, and direct access to the registry's topic.

use std::io::Write as _;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::TOPIC;
use crate::batch::{Batch, gzip_stored, read_signed, signed, take};
use crate::client::{BATCH_HEADER, Client, Fetch};
use crate::cluster::rig::Rig;
use crate::frame::Bytes;

/// A record's key and value.
pub type Record = (Option<Vec<u8>>, Option<Vec<u8>>);

#[derive(Clone, Copy, Debug)]
pub enum Codec {
    None = 0,
    Gzip = 1,
    Lz4 = 3,
}

pub fn batch(records: &[Record], codec: Codec) -> Result<Batch> {
    let field = |bytes: Bytes, field: &Option<Vec<u8>>| match field {
        Some(field) => signed(bytes, field.len() as i64).raw(field),
        None => signed(bytes, -1),
    };
    let mut encoded = Bytes::new();
    for (delta, (key, value)) in (0..).zip(records) {
        let record = field(field(signed(Bytes::new().raw(&[0, 0]), delta), key), value).varint(0).0;
        encoded = signed(encoded, record.len() as i64).raw(&record);
    }
    let compressed = match codec {
        Codec::None => encoded.0,
        Codec::Gzip => gzip_stored(&encoded.0),
        Codec::Lz4 => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(&encoded.0)?;
            encoder.finish()?
        }
    };
    Ok(Batch { attributes: codec as i16, ..Batch::of(compressed, records.len() as i32) })
}

/// A record of the registry's topic. Its value is `None` for a tombstone.
pub type Entry = (String, Option<String>);

/// Returns the key of a schema version as Confluent's registry spells it.
pub fn schema_key(subject: &str, version: i64) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#)
}

/// Returns the record of an Avro schema as Confluent's registry spells it.
pub fn schema_entry(subject: &str, version: i64, id: i64, schema: &str) -> Entry {
    let schema = json!(schema);
    let value = format!(
        r#"{{"subject":"{subject}","version":{version},"id":{id},"schema":{schema},"deleted":false}}"#
    );
    (schema_key(subject, version), Some(value))
}

/// Creates the registry's topic as another registry would.
pub fn create_topic(rig: &Rig) -> Result<()> {
    rig.topic(TOPIC, 1, &[("cleanup.policy", "compact")])
}

/// Appends to the registry's topic as an ordinary producer. `leader` is connected to the partition's leader.
pub fn append(leader: &mut Client, entries: impl IntoIterator<Item = Entry>) -> Result<()> {
    let records: Vec<Record> = entries
        .into_iter()
        .map(|(key, value)| (Some(key.into_bytes()), value.map(String::into_bytes)))
        .collect();
    records
        .chunks(200)
        .try_for_each(|chunk| leader.produce(TOPIC, &[0], &batch(chunk, Codec::None)?.bytes()).map(drop))
}

pub fn end_offset(leader: &mut Client, topic: &str) -> Result<i64> {
    Ok(leader.latest_offsets(topic, &[0])?[0].1)
}

/// Reads the registry's topic, whose batches must be uncompressed and not transactional.
pub fn read(leader: &mut Client) -> Result<Vec<Entry>> {
    const CODEC_AND_TRANSACTION: u8 = 0x37;
    let (mut entries, mut offset, end) = (Vec::new(), 0, end_offset(leader, TOPIC)?);
    while offset < end {
        let fetched = leader.fetch(Fetch::NOW, TOPIC, &[(0, offset)])?.pop().context("no partition")?;
        for (base, _, batch) in fetched.batches() {
            let attributes = batch[22];
            ensure!(
                attributes & CODEC_AND_TRANSACTION == 0,
                "the batch at offset {base} has the attributes {attributes}"
            );
            let mut rest = &batch[BATCH_HEADER..];
            while !rest.is_empty() {
                let length = read_signed(&mut rest)?;
                let record = &mut take(&mut rest, length)?;
                // The attributes, the timestamp and the offset.
                let _ = (take(record, 1)?, read_signed(record)?, read_signed(record)?);
                entries.push((text(record)?.context("a record has no key")?, text(record)?));
            }
        }
        offset = fetched.next_offset().with_context(|| format!("no batch at offset {offset}"))?;
    }
    Ok(entries)
}

fn text(record: &mut &[u8]) -> Result<Option<String>> {
    match read_signed(record)? {
        -1 => Ok(None),
        length => Ok(Some(String::from_utf8(take(record, length)?.to_vec())?)),
    }
}
