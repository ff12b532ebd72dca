//! `--remote-log-metadata-decoder`: prints the records of `__remote_log_metadata` like their Java `toString`.

use ottla_base::uuid_text;
use ottla_tiering::{MetadataRecord, TopicIdPartition};

use crate::record_json::{self, MetadataRecordError};

/// Formats a record's value, or returns the reason why it cannot be decoded.
pub(super) fn show(value: &[u8]) -> Result<String, String> {
    let (kind, _) = record_json::frame_header(&mut &*value).map_err(|error| error.to_string())?;
    let malformed = || MetadataRecordError::Malformed(kind).to_string();
    let segment_id = |of, id| {
        format!("RemoteLogSegmentId{{topicIdPartition={}, id={}}}", partition(of), uuid_text::encode(id))
    };
    let record = MetadataRecord::decode(value).map_err(|_| malformed())?;
    Ok(match &record {
        MetadataRecord::Segment(segment) => {
            let epochs: Vec<_> =
                segment.leader_epochs.iter().map(|(epoch, offset)| format!("{epoch}={offset}")).collect();
            format!(
                "RemoteLogSegmentMetadata{{remoteLogSegmentId={}, startOffset={}, endOffset={}, brokerId={}, \
                 maxTimestampMs={}, eventTimestampMs={}, segmentLeaderEpochs={{{}}}, segmentSizeInBytes={}, \
                 customMetadata={}, state={}, txnIdxEmpty={}}}",
                segment_id(&segment.partition, &segment.id),
                segment.start_offset,
                segment.end_offset,
                segment.broker_id,
                segment.max_timestamp_ms,
                segment.event_timestamp_ms,
                epochs.join(", "),
                segment.size,
                custom_metadata(segment.custom_metadata.as_deref()),
                segment.state,
                segment.txn_index_empty,
            )
        }
        MetadataRecord::Update(update) => format!(
            "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, \
             eventTimestampMs={}, brokerId={}}}",
            segment_id(&update.partition, &update.id),
            custom_metadata(update.custom_metadata.as_deref()),
            update.state,
            update.event_timestamp_ms,
            update.broker_id,
        ),
        MetadataRecord::PartitionDelete(delete) => format!(
            "RemotePartitionDeleteMetadata{{topicPartition={}, state=DELETE_PARTITION_{}, eventTimestampMs={}, \
             brokerId={}}}",
            partition(&delete.partition),
            match delete.state {
                0 => "MARKED",
                1 => "STARTED",
                2 => "FINISHED",
                _ => return Err(malformed()),
            },
            delete.event_timestamp_ms,
            delete.broker_id,
        ),
    })
}

fn partition(partition: &TopicIdPartition) -> String {
    format!("{}:{partition}", uuid_text::encode(&partition.topic_id))
}

fn custom_metadata(bytes: Option<&[u8]>) -> String {
    match bytes {
        Some(bytes) => format!("Optional[CustomMetadata{{{} bytes}}]", bytes.len()),
        None => "Optional.empty".to_owned(),
    }
}
