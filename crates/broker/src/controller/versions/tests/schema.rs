//! Finds the fields in the schema that make a request between nodes fail to encode for an older peer. A new one fails this
//! test until its builder handles it.

use std::path::Path;

/// Each request that a node builds, and the lowest version that it negotiates with a release from Kafka 3.3 on.
const REQUESTS: &[(&str, i16)] = &[
    ("AddPartitionsToTxn", 4),
    ("AddRaftVoter", 0),
    ("AllocateProducerIds", 0),
    ("AlterPartition", 2),
    ("AlterPartitionReassignments", 0),
    ("ApiVersions", 3),
    ("AssignReplicasToDirs", 0),
    ("BeginQuorumEpoch", 0),
    ("BrokerHeartbeat", 0),
    ("BrokerRegistration", 0),
    ("ControllerRegistration", 0),
    ("CreateTopics", 7),
    ("DeleteShareGroupState", 0),
    ("DescribeLogDirs", 4),
    ("DescribeQuorum", 1),
    ("ElectLeaders", 2),
    ("EndQuorumEpoch", 0),
    ("Envelope", 0),
    ("Fetch", 13),
    ("FetchSnapshot", 0),
    ("IncrementalAlterConfigs", 1),
    ("InitializeShareGroupState", 0),
    ("ListOffsets", 7),
    ("Metadata", 12),
    ("OffsetForLeaderEpoch", 4),
    ("Produce", 9),
    ("ReadShareGroupState", 0),
    ("ReadShareGroupStateSummary", 0),
    ("RemoveRaftVoter", 0),
    ("UnregisterBroker", 0),
    ("UpdateRaftVoter", 0),
    ("Vote", 0),
    ("WriteShareGroupState", 0),
    ("WriteTxnMarkers", 1),
];

/// The fields that one of those versions lacks and that the codec does not drop.
const HANDLED: &[&str] = &[
    // `transport::wire::add_voter`
    "AddRaftVoter.AckWhenCommitted",
    // `versions::alter_partition`
    "AlterPartition.NewIsr",
    "AlterPartition.NewIsrWithEpochs",
    // The balancer sends the default.
    "AlterPartitionReassignments.AllowReplicationFactorChange",
    // `versions::heartbeat`
    "BrokerHeartbeat.OfflineLogDirs",
    "BrokerHeartbeat.CordonedLogDirs",
    // Always the default.
    "BrokerRegistration.IsMigratingZkBroker",
    // `transport::wire::fetch` and the replica fetcher
    "Fetch.ReplicaId",
    "Fetch.ReplicaState",
    // `transport::wire::vote`
    "Vote.PreVote",
];

/// Parses `A`, `A-B` or `A+`.
fn range(word: &str) -> Option<(i16, i16)> {
    let (low, high) = match word.strip_suffix('+') {
        Some(low) => (low, "32767"),
        None => word.split_once('-').unwrap_or((word, word)),
    };
    Some((low.parse().ok()?, high.parse().ok()?))
}

/// Returns the fields that only some versions from `lowest` on have, without the ignorable and the nested ones.
fn strict_fields(schema: &str, name: &str, lowest: i16) -> Vec<String> {
    let head = format!("request {name}Request ");
    let mut lines = schema.lines().skip_while(|line| !line.starts_with(&head));
    let versions = lines.next().and_then(|line| line.split(' ').nth(4)).and_then(range);
    let (_, highest) = versions.unwrap_or_else(|| panic!("the schema lacks {name}"));
    let (mut found, mut parent_depth) = (Vec::new(), usize::MAX);
    for line in lines.take_while(|line| line.starts_with(' ')) {
        let depth = line.len() - line.trim_start().len();
        if depth > parent_depth {
            continue;
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        let (low, high) = words.get(2).and_then(|word| range(word)).unwrap_or((0, i16::MAX));
        let is_partial = low > lowest || high < highest;
        parent_depth = if is_partial { depth } else { usize::MAX };
        if is_partial && high >= lowest && !words.contains(&"ignorable") {
            found.push(format!("{name}.{}", words[0].trim_end_matches(':')));
        }
    }
    found
}

#[test]
fn every_field_that_an_older_peer_lacks_is_dropped_or_converted() {
    let files =
        std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../protocol/schema/rpc")).unwrap();
    let schema: Vec<String> =
        files.map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let schema = schema.join("\n");
    let found: Vec<String> =
        REQUESTS.iter().flat_map(|(name, lowest)| strict_fields(&schema, name, *lowest)).collect();
    assert_eq!(found, HANDLED);
}
