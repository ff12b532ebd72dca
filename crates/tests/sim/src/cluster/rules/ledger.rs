//! Decodes the committed records of the coordinators' and workers' partitions.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_groups::consumer::Change;
use ottla_groups::{modern, streams};
use ottla_protocol::coordinator_records::group_metadata_key::GroupMetadataKey;
use ottla_protocol::coordinator_records::group_metadata_value::GroupMetadataValue;
use ottla_protocol::coordinator_records::offset_commit_key::OffsetCommitKey;
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use ottla_protocol::wire::Message;
use ottla_records::{BatchHeader, ControlRecord, Decompressor, Record};

use super::consumers::GroupRecord;
use super::stored::Stored;

/// A committed offset.
#[derive(Debug, Clone)]
pub struct Commit {
    pub group: String,
    pub partition: i32,
    pub offset: i64,
    /// The number of the request that committed it.
    pub number: u64,
    /// The client that sent it.
    pub by: u64,
    /// The record's offset.
    pub at: i64,
    /// The producer id of a transactional commit, which takes effect when the transaction commits.
    pub producer: Option<i64>,
}

/// A generation of a classic group, with its assignments.
#[derive(Debug, Clone)]
pub struct Generation {
    pub group: String,
    pub number: i32,
    /// Assignments, by instance id, or by member id where there is none.
    pub shares: BTreeMap<String, Bytes>,
    /// The record's offset.
    pub at: i64,
}

/// A record.
#[derive(Debug)]
pub enum Line {
    Commit(Commit),
    Generation(Generation),
    /// A record of a consumer or streams group.
    OfConsumers {
        group: String,
        record: GroupRecord,
    },
    /// A tombstone for the group or one of its offsets.
    Gone {
        group: String,
        partition: Option<i32>,
    },
    /// A producer's transaction ends here.
    Ended {
        producer: i64,
        commit: bool,
    },
}

/// Returns the metadata string of an offset commit: the request's number and the member's.
pub fn metadata(number: u64, by: usize) -> String {
    format!("#{number}/{by}")
}

/// The number of a commit.
pub fn number(metadata: &str) -> u64 {
    parse(metadata).map_or(0, |(number, _)| number)
}

fn parse(metadata: &str) -> Option<(u64, u64)> {
    let (number, by) = metadata.strip_prefix('#')?.split_once('/')?;
    Some((number.parse().ok()?, by.parse().ok()?))
}

/// Visits each record, with its batch header, between two offsets that are batch boundaries.
pub fn each_record(log: Stored<'_>, from: i64, to: i64, mut see: impl FnMut(&BatchHeader, &Record<'_>)) {
    let mut decompressor = Decompressor::new();
    log.each(from, to, |batch| {
        for record in decompressor.records(batch, 1 << 20).expect("SIM: a valid batch") {
            see(batch.header(), &record.expect("SIM: a valid record"));
        }
    });
}

/// For a transaction marker, returns whether it is a commit.
pub fn end_of_transaction(header: &BatchHeader, record: &Record<'_>) -> Option<bool> {
    match ControlRecord::parse(record) {
        Ok(ControlRecord::EndTransaction { commit, .. }) if header.is_control() => Some(commit),
        _ => None,
    }
}

/// Decodes the group coordinator's records between two offsets.
pub fn lines(log: Stored<'_>, from: i64, to: i64) -> Vec<Line> {
    let mut found = Vec::new();
    each_record(log, from, to, |header, record| {
        let producer = header.is_transactional().then_some(header.producer_id);
        found.extend(match end_of_transaction(header, record) {
            Some(commit) => Some(Line::Ended { producer: header.producer_id, commit }),
            None => {
                let key = record.key.expect("SIM: a coordinator's record has a key");
                line(key, record.value, record.offset, producer)
            }
        });
    });
    found
}

fn line(key: &[u8], value: Option<&[u8]>, at: i64, producer: Option<i64>) -> Option<Line> {
    let kind = i16::from_be_bytes([key[0], key[1]]);
    let body = value.map(|value| (i16::from_be_bytes([value[0], value[1]]), &value[2..]));
    match kind {
        1 => {
            let key = OffsetCommitKey::decode(&key[2..], 0).expect("SIM: a valid key");
            let (group, partition) = (key.group, key.partition);
            let Some((version, value)) = body else {
                return Some(Line::Gone { group, partition: Some(partition) });
            };
            let value = OffsetCommitValue::decode(value, version).expect("SIM: a valid value");
            let (number, by) = parse(&value.metadata).expect("SIM: a valid commit");
            Some(Line::Commit(Commit { group, partition, offset: value.offset, number, by, at, producer }))
        }
        2 => {
            let key = GroupMetadataKey::decode(&key[2..], 0).expect("SIM: a valid key");
            let Some((version, value)) = body else {
                return Some(Line::Gone { group: key.group, partition: None });
            };
            let value = GroupMetadataValue::decode(value, version).expect("SIM: a valid value");
            let share =
                |member: ottla_protocol::coordinator_records::group_metadata_value::MemberMetadata| {
                    (member.group_instance_id.unwrap_or(member.member_id), member.assignment)
                };
            let shares = value.members.into_iter().map(share).collect();
            Some(Line::Generation(Generation { group: key.group, number: value.generation, shares, at }))
        }
        3..=8 => {
            let (group, change) = Change::parse(key, value).expect("SIM: a valid record")?;
            Some(Line::OfConsumers { group, record: GroupRecord::of_consumers(change)? })
        }
        17..=23 => {
            let parsed = modern::Change::<streams::Streams>::parse(key, value);
            let (group, change) = parsed.expect("SIM: a valid record")?;
            Some(Line::OfConsumers { group, record: GroupRecord::of_streams(change)? })
        }
        _ => None,
    }
}
