//! The records of Kafka's internal topics and of the metadata log as the JSON that Kafka's tools print.

mod schema;
mod value;
mod walk;

pub use schema::Family;
pub use value::{Json, java_double};

/// A decoded record of a coordinator's internal topic.
#[derive(Debug, PartialEq)]
pub struct CoordinatorRecord {
    /// The record's type: the first two bytes of its key.
    pub record_type: i16,
    /// The key's fields.
    pub key: Json,
    /// The value's version and fields; `None` for a tombstone.
    pub value: Option<(i16, Json)>,
}

/// The failure to decode a coordinator record.
#[derive(Debug, PartialEq, Eq)]
pub enum CoordinatorError {
    /// The record type is unknown.
    UnknownType(i16),
    /// The record is malformed.
    Broken(String),
}

/// Reads a record of `__consumer_offsets`, `__transaction_state` or `__share_group_state` (Kafka's
/// `CoordinatorRecordSerde`).
pub fn coordinator(
    family: Family,
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<CoordinatorRecord, CoordinatorError> {
    let broken = CoordinatorError::Broken;
    let (record_type, rest) = prefix(key, "key").map_err(broken)?;
    let message =
        family.keyed("coordinator-key", record_type).ok_or(CoordinatorError::UnknownType(record_type))?;
    let due = |version: i16, name: &str, cause: String| {
        CoordinatorError::Broken(format!(
            "Could not read record with version {version} from {name}'s buffer due to: {cause}."
        ))
    };
    // Keys are always version 0. Trailing bytes are ignored, as in Kafka.
    let (key, _) = walk::read(message, rest, 0).map_err(|cause| due(record_type, "key", cause))?;
    let Some(value) = value else { return Ok(CoordinatorRecord { record_type, key, value: None }) };
    let message =
        family.keyed("coordinator-value", record_type).ok_or(CoordinatorError::UnknownType(record_type))?;
    let (version, rest) = prefix(value, "value").map_err(broken)?;
    if !message.versions.has(version) {
        return Err(broken(format!("Found an unknown record version {version} for {record_type} type")));
    }
    let (value, _) = walk::read(message, rest, version).map_err(|cause| due(version, "value", cause))?;
    Ok(CoordinatorRecord { record_type, key, value: Some((version, value)) })
}

fn prefix<'a>(bytes: &'a [u8], name: &str) -> Result<(i16, &'a [u8]), String> {
    match bytes.split_first_chunk::<2>() {
        Some((version, rest)) => Ok((i16::from_be_bytes(*version), rest)),
        None => Err(format!("Could not read version from {name}'s buffer.")),
    }
}

/// The type of the record of a classic group's members in `__consumer_offsets`.
pub const GROUP_METADATA: i16 = 2;

/// Decodes the subscriptions and assignments of a classic consumer group in place. Undecodable ones stay in
/// base64.
pub(crate) fn open_group_metadata(value: &mut Json) {
    if value.get("protocolType") != Some(&Json::text("consumer")) {
        return;
    }
    let Some(Json::Array(members)) = value.get_mut("members") else { return };
    for member in members {
        for (field, name) in
            [("subscription", "ConsumerProtocolSubscription"), ("assignment", "ConsumerProtocolAssignment")]
        {
            let Some(slot) = member.get_mut(field) else { continue };
            let Json::Bytes(bytes) = &*slot else { continue };
            let message = Family::Consumer.named(name).expect("T-2: the schema has the consumer's protocol");
            let Ok((version, rest)) = prefix(bytes, field) else { continue };
            if version < 0 {
                continue;
            }
            if let Ok((open, _)) = walk::read(message, rest, version) {
                *slot = open;
            }
        }
    }
}

/// The failure to decode a control record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ControlRecordError {
    /// No control record has this message name.
    #[error("no control record is called {0}")]
    UnknownName(String),
    /// The record's version is not supported.
    #[error("version {version} of {name} is not supported")]
    UnsupportedVersion {
        /// The message name.
        name: String,
        /// The record's version.
        version: i16,
    },
    /// The value does not match the message's schema.
    #[error("{0}")]
    Malformed(String),
}

/// Decodes a control record's value by message name, such as `LeaderChangeMessage`. Its first field is the
/// version.
///
/// # Errors
/// The name or the version is unknown, or the value is malformed.
pub(crate) fn decode_control(name: &str, value: &[u8]) -> Result<Json, ControlRecordError> {
    let message =
        Family::Control.named(name).ok_or_else(|| ControlRecordError::UnknownName(name.to_owned()))?;
    let (version, _) = prefix(value, "value").map_err(ControlRecordError::Malformed)?;
    if !message.versions.has(version) {
        return Err(ControlRecordError::UnsupportedVersion { name: name.to_owned(), version });
    }
    walk::read(message, value, version).map(|(json, _)| json).map_err(ControlRecordError::Malformed)
}

/// The failure to decode a metadata record. The messages are those of Kafka's `MetadataRecordSerde`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MetadataRecordError {
    /// The named header field is truncated or is not a varint.
    #[error("Error while reading {0}")]
    UnreadableHeader(&'static str),
    /// The named header field does not fit 16 bits.
    #[error("Value for {0} was too large.")]
    HeaderTooLarge(&'static str),
    /// The frame version is 0, which only Kafka 2.8 wrote.
    #[error(
        "Could not deserialize metadata record with frame version 0. Note that upgrades from the \
         preview release of KRaft in 2.8 to newer versions are not supported."
    )]
    PreviewFrameVersion,
    /// The frame version is above 1.
    #[error(
        "Could not deserialize metadata record due to unknown frame version {0}(only frame version 1 \
         is supported)"
    )]
    UnknownFrameVersion(i16),
    /// The record type is unknown.
    #[error("org.apache.kafka.common.errors.UnsupportedVersionException: Unknown metadata id {0}")]
    UnknownType(i16),
    /// A record of this type has an unsupported version or does not match its schema.
    #[error("Failed to deserialize record with type {0}")]
    Malformed(i16),
    /// Bytes follow the end of the record.
    #[error("Found {count} byte(s) of garbage after {record_type}")]
    TrailingBytes {
        /// The record's type.
        record_type: i16,
        /// The number of extra bytes.
        count: usize,
    },
}

/// Decodes a metadata record to `{"type":...,"version":...,"data":{...}}`.
///
/// # Errors
/// The frame version, type or version is unknown, or the record is malformed.
pub(crate) fn decode_metadata(value: &[u8]) -> Result<Json, MetadataRecordError> {
    let mut rest = value;
    let (key, version) = frame_header(&mut rest)?;
    let message = Family::Metadata.keyed("metadata", key).ok_or(MetadataRecordError::UnknownType(key))?;
    if !message.versions.has(version) {
        return Err(MetadataRecordError::Malformed(key));
    }
    let (data, left) = walk::read(message, rest, version).map_err(|_| MetadataRecordError::Malformed(key))?;
    if left > 0 {
        return Err(MetadataRecordError::TrailingBytes { record_type: key, count: left });
    }
    Ok(Json::object([
        ("type", Json::Text(constant_name(message.name))),
        ("version", Json::Int(version.into())),
        ("data", data),
    ]))
}

/// Reads the frame version, and returns the record type and its version.
pub(crate) fn frame_header(rest: &mut &[u8]) -> Result<(i16, i16), MetadataRecordError> {
    let mut next = |field: &'static str| -> Result<i16, MetadataRecordError> {
        let number = uvarint(rest).ok_or(MetadataRecordError::UnreadableHeader(field))?;
        i16::try_from(number).map_err(|_| MetadataRecordError::HeaderTooLarge(field))
    };
    match next("frame version")? {
        0 => return Err(MetadataRecordError::PreviewFrameVersion),
        1 => {}
        other => return Err(MetadataRecordError::UnknownFrameVersion(other)),
    }
    Ok((next("type")?, next("version")?))
}

fn uvarint(bytes: &mut &[u8]) -> Option<u32> {
    let mut value = 0u32;
    for shift in (0..35).step_by(7) {
        let (&byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// `RegisterBrokerRecord` as `REGISTER_BROKER_RECORD`: the names of Kafka's `MetadataRecordType`.
fn constant_name(name: &str) -> String {
    let mut out = String::new();
    for (i, c) in name.chars().enumerate() {
        if c.is_ascii_uppercase() && i > 0 && !name.as_bytes()[i - 1].is_ascii_uppercase() {
            out.push('_');
        }
        out.push(c.to_ascii_uppercase());
    }
    out
}

#[cfg(test)]
mod tests;
