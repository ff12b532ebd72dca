//! One record of each type, as Apache Kafka 4.3.1 wrote it.

use super::*;
use crate::modern::Change;

const WRITTEN: [(&[u8], &[u8]); 6] = [
    (b"\0\x11\0\x01g", b"\0\0\0\0\0\x09g\x12m\x90\x86V6\x87\x02\0\x04\0\0\0\0\x01\x19\x02\x15num.standby.replicas\x021\0"),
    (b"\0\x13\0\x01g\0\x02m2", b"\0\0\0\0\x07script\x0b/127.0.0.1\0\0\xea`\0\0\0\0\x0eprocess-of-m2\x01\x05here\0P\0\x01\0"),
    (b"\0\x14\0\x01g", b"\0\0\0\0\0\x07\x01\0\x08\0\0\x01\xa2\xa6_l\x88"),
    (b"\0\x15\0\x01g\0\x02m2", b"\0\0\x03\x020\x02\0\0\0\x02\0\x021\x03\0\0\0\x01\0\0\0\x02\0\x02\x021\x02\0\0\0\0\0\x01\0"),
    (b"\0\x16\0\x01g\0\x02m1", b"\0\0\0\0\0\x03\0\0\0\x03\x02\x03\x020\x03\0\0\0\0\0\0\0\x01\x01\0\x09\x03\0\0\0\x03\0\0\0\x03\x021\x02\0\0\0\0\x01\0\x05\x02\0\0\0\x03\x01\x01\x03\x020\x02\0\0\0\x02\x01\0\x05\x02\0\0\0\x03\x021\x03\0\0\0\x01\0\0\0\x02\x01\0\x09\x03\0\0\0\x03\0\0\0\x03\x01\x01\0"),
    (b"\0\x17\0\x01g", b"\0\0\0\0\0\0\x03\x020\x02\x03in\x01\x01\x02\x11g-by-repartition\x01\x01\0\x021\x01\x01\x02\x12g-count-changelog\0\0\0\0\0\0\x02\x0esegment.bytes\x082097152\0\0\x01\x02\x11g-by-repartition\0\0\0\0\0\0\x02\x0esegment.bytes\x082097152\0\0\x01\0\0"),
];

#[test]
fn apache_kafka_records_round_trip_byte_for_byte() {
    let mut group = StreamsGroup::new("g");
    for (key, value) in WRITTEN {
        let (id, change) =
            Change::<Streams>::parse(key, Some(value)).unwrap().expect("it is of a streams group");
        let record = change.record(&id);
        assert_eq!(record.key.escape_ascii().to_string(), key.escape_ascii().to_string());
        let again = record.value.map(|value| value.escape_ascii().to_string());
        assert_eq!(again, Some(value.escape_ascii().to_string()), "of {}", key.escape_ascii());
        drop(group.apply(change));
    }
    assert_eq!((group.epoch(), group.target_epoch(), group.member_epoch("m1")), (9, 7, 3));
    assert!(group.is_revoking("m1") && group.has_member("m2"));
    assert_eq!(group.own.topology.unwrap().subtopologies.len(), 2);
}
