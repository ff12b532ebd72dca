//! Invalid record batches and their Produce errors.

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_records::clock::now_ms;
use ottla_records::{Attributes, Batch, BatchHeader, Compression, HEADER_SIZE, crc};
use uuid::Uuid;

use crate::fetch::{fetch, part};
use crate::offsets::offset_at;
use crate::support::{Server, batch, batch_at, code, frame, large, produce};
use crate::transactions::records;

/// Changes a batch's header and recomputes its CRC.
fn with_header(bytes: &[u8], change: impl FnOnce(&mut BatchHeader)) -> Vec<u8> {
    let mut header = *Batch::parse(bytes).unwrap().header();
    change(&mut header);
    let body = &bytes[HEADER_SIZE..];
    header.crc = crc::crc32c_of_two(&header.encode()[21..], body);
    [&header.encode()[..], body].concat()
}

#[test]
fn each_fault_of_a_batch_has_its_error() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    let good = batch(&["a", "b", "c"]);
    let invalid = ErrorCode::InvalidRecord;
    let mut wrong_crc = good.clone();
    *wrong_crc.last_mut().unwrap() ^= 1;
    let mut old = good.clone();
    old[16] = 1;
    let changed = |change: fn(&mut BatchHeader)| with_header(&good, change);
    let faults = [
        ("wrong CRC", wrong_crc, ErrorCode::CorruptMessage),
        ("cut off", good[..good.len() - 1].to_vec(), invalid),
        ("half a header", good[..30].to_vec(), invalid),
        (
            "shorter than a header",
            [&[0; 8][..], &10i32.to_be_bytes(), &good[12..]].concat(),
            ErrorCode::CorruptMessage,
        ),
        ("nothing", vec![], invalid),
        ("two batches", good.repeat(2), invalid),
        ("an old format", old, invalid),
        ("offsets of its own", changed(|h| h.base_offset = 5), invalid),
        ("fewer records than it says", changed(|h| (h.count, h.last_offset_delta) = (4, 3)), invalid),
        ("more records than it says", changed(|h| (h.count, h.last_offset_delta) = (2, 1)), invalid),
        ("2^31-1 records", changed(|h| (h.count, h.last_offset_delta) = (i32::MAX, i32::MAX - 1)), invalid),
        ("no records", changed(|h| (h.count, h.last_offset_delta) = (0, -1)), invalid),
        ("offsets that overlap", changed(|h| h.last_offset_delta = 1), invalid),
        ("control", changed(|h| h.attributes = h.attributes.with_control(true)), invalid),
        ("no such codec", changed(|h| h.attributes = Attributes(6)), invalid),
        ("a producer without sequence", changed(|h| (h.producer_id, h.producer_epoch) = (5, 0)), invalid),
        ("the future", batch_at(now_ms() + 7_200_000, &["x"]), ErrorCode::InvalidTimestamp),
        ("too large", large(1_100_000, Compression::None), ErrorCode::MessageTooLarge),
    ];
    for (description, bytes, expected) in faults {
        let response = client.produce("t", 0, bytes);
        assert_eq!((response.error_code, response.base_offset), (code(expected), -1), "{description}");
    }
    assert_eq!(offset_at(&mut client, "t", 0, -1), 0, "nothing of it was taken");
    assert_eq!(client.append("t", 0, good), 0);
    assert_eq!(offset_at(&mut client, "t", 0, -1), 3);
}

#[test]
fn invalid_produce_requests_have_their_errors() {
    let server = Server::start();
    let id = server.topic("t", 1, &[]);
    let mut client = server.client();
    let mut error_code_of = |version, request: &ottla_protocol::messages::ProduceRequest| {
        client.call(version, request).responses[0].partition_responses[0].error_code
    };
    for acks in [2, -2, i16::MAX] {
        assert_eq!(
            error_code_of(9, &produce("t", 0, acks, batch(&["x"]))),
            code(ErrorCode::InvalidRequiredAcks)
        );
    }
    for (topic, index) in [("none", 0), ("t", 1), ("t", -1)] {
        let error = error_code_of(9, &produce(topic, index, 1, batch(&["x"])));
        assert_eq!(error, code(ErrorCode::UnknownTopicOrPartition), "{topic} {index}");
    }
    let zstd = large(10, Compression::Zstd);
    assert_eq!(
        error_code_of(6, &produce("t", 0, 1, zstd.clone())),
        code(ErrorCode::UnsupportedCompressionType)
    );
    assert_eq!(error_code_of(7, &produce("t", 0, 1, zstd)), 0);
    let mut request = produce("t", 0, 1, records((1, 0), 0, &["v"]));
    assert_eq!(error_code_of(9, &request), code(ErrorCode::TransactionalIdAuthorizationFailed));
    request.transactional_id = Some("someone".into());
    // No coordinator can confirm or deny the transaction yet, so the error is retriable.
    assert_eq!(error_code_of(9, &request), code(ErrorCode::NotEnoughReplicas));
    let mut null = produce("t", 0, 1, vec![]);
    null.topic_data[0].partition_data[0].records = None;
    assert_eq!(error_code_of(9, &null), code(ErrorCode::InvalidRecord));
    // From version 13 on topics are named by their ids.
    let by_id = |id: Uuid, index: i32| {
        let mut request = produce("", index, 1, batch(&["x"]));
        request.topic_data[0].topic_id = id;
        request
    };
    assert_eq!(error_code_of(13, &by_id(Uuid::from_u128(7), 0)), code(ErrorCode::UnknownTopicId));
    assert_eq!(error_code_of(13, &by_id(id, 9)), code(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(error_code_of(13, &by_id(id, 0)), 0);
    for version in 3..=12 {
        assert_eq!(error_code_of(version, &produce("t", 0, 1, batch(&["x"]))), 0, "version {version}");
    }
}

#[test]
fn internal_topics_are_not_for_clients() {
    let server = Server::start();
    let mut client = server.client();
    crate::offsets::find_group(&mut client, "g");
    let response = client.produce("__consumer_offsets", 0, batch(&["x"]));
    assert_eq!(response.error_code, code(ErrorCode::InvalidTopicException));
}

#[test]
fn a_failed_request_with_acks_0_closes_the_connection() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    client.write(&frame(1, 9, &produce("t", 0, 0, batch(&["kept"]))));
    client.write(&frame(2, 9, &produce("t", 0, 0, b"rubbish".to_vec())));
    assert!(client.is_closed());
    let read = server.client().call(12, &fetch(&[part("t", 0, 0)]));
    assert_eq!(read.responses[0].partitions[0].high_watermark, 1);
}

#[test]
fn size_limits_apply_to_the_batch_as_sent() {
    let server = Server::start();
    let small = ("max.message.bytes", "1000000");
    server.topic("plain", 1, &[("compression.type", "uncompressed"), small]);
    server.topic("zstd", 1, &[("compression.type", "zstd"), small]);
    server.topic("compact", 1, &[("cleanup.policy", "compact"), small]);
    server.topic("recent", 1, &[("message.timestamp.before.max.ms", "86400000"), small]);
    let mut client = server.client();
    for (at, codec) in
        [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd].iter().enumerate()
    {
        // Decompresses to far more than is buffered at once, although the batch is within the size limit.
        let size = if *codec == Compression::Snappy { 18 << 20 } else { 150 << 20 };
        let bytes = large(size, *codec);
        assert!(bytes.len() < 1_000_000, "{codec}: {}", bytes.len());
        for topic in ["zstd", "compact", "recent"] {
            assert_eq!(client.append(topic, 0, bytes.clone()), at as i64, "{codec} {topic}");
        }
        // Exceeds the limit after recompression to the topic's codec.
        for bytes in [bytes, large(2_000_000, *codec)] {
            let response = client.produce("plain", 0, bytes);
            assert_eq!(response.error_code, code(ErrorCode::MessageTooLarge), "{codec}");
            assert!(response.error_message.unwrap().contains("1000000"));
        }
    }
    assert_eq!(client.append("plain", 0, large(100_000, Compression::Zstd)), 0);
    let read = client.call(12, &fetch(&[part("plain", 0, 0)]));
    let bytes: Bytes = read.responses[0].partitions[0].records.clone().unwrap().as_bytes().unwrap().clone();
    let stored = Batch::parse(&bytes).unwrap();
    assert_eq!((stored.compression(), bytes.len() > 100_000), (Some(Compression::None), true));
}

#[test]
fn a_topic_may_limit_the_decompressed_record_size() {
    let server = Server::start();
    server.topic("t", 1, &[("max.decompressed.message.bytes", "100000")]);
    let mut client = server.client();
    assert_eq!(client.append("t", 0, large(99_000, Compression::Zstd)), 0);
    let response = client.produce("t", 0, large(100_000, Compression::Zstd));
    assert_eq!(response.error_code, code(ErrorCode::InvalidRecord));
    assert!(response.error_message.unwrap().contains("maximum record size of 100000"));
}
