//! Transactions in versions 1 and 2 of the protocol: `read_committed` visibility, producer fencing and
//! recovery after a restart.

use std::time::{Duration, Instant};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ListOffsetsRequest, ListTransactionsRequest,
    MetadataRequest, OffsetFetchRequest, TxnOffsetCommitRequest,
};
use ottla_records::clock::now_ms;
use ottla_records::{Batch, BatchBuilder, BatchIter, NewRecord};
use uuid::Uuid;

use crate::fetch::{fetch, part};
use crate::offsets::{find_group, moment};
use crate::support::{Client, LONG_WAIT_MS, Server, TEST_TIMEOUT, batch, code, produce, wait_until};

const SETTINGS: &str = "transaction.state.log.num.partitions=3\ntransaction.state.log.replication.factor=1\n\
                        transaction.state.log.min.isr=1\ntransaction.abort.timed.out.transaction.cleanup.interval.ms=50";

type Id = (i64, i16);

fn find(client: &mut Client, id: &str) {
    let request = FindCoordinatorRequest { key: id.into(), key_type: 1, ..Default::default() };
    wait_until("the coordinator is found", || client.call(3, &request).error_code == 0);
}

/// Sends InitProducerId, retrying on retriable errors as clients do.
fn init_within(client: &mut Client, id: &str, timeout_ms: i32) -> Id {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: timeout_ms,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let begun = Instant::now();
    loop {
        let response = client.call(4, &request);
        if response.error_code == 0 {
            return (response.producer_id, response.producer_epoch);
        }
        let again = [
            ErrorCode::ConcurrentTransactions,
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::NotCoordinator,
        ];
        assert!(again.map(code).contains(&response.error_code), "{response:?}");
        assert!(begun.elapsed() < TEST_TIMEOUT);
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub(crate) fn init(client: &mut Client, id: &str) -> Id {
    init_within(client, id, 60_000)
}

pub(crate) fn records(producer: Id, sequence: i32, values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0).producer(producer.0, producer.1, sequence).transactional(true);
    for value in values {
        builder.append(&NewRecord::new(now_ms(), None, Some(value.as_bytes())));
    }
    builder.build()
}

/// Produces in a transaction. Produce version 11 uses transaction version 1, and 12 uses version 2.
pub(crate) fn write(client: &mut Client, version: i16, index: i32, batch: Vec<u8>) -> i16 {
    let mut request = produce("t", index, -1, batch);
    request.transactional_id = Some("tx".into());
    client.call(version, &request).responses[0].partition_responses[0].error_code
}

fn add(client: &mut Client, producer: Id, partitions: &[i32]) -> Vec<i16> {
    let topic = AddPartitionsToTxnTopic { name: "t".into(), partitions: partitions.to_vec() };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "tx".into(),
        v3_and_below_producer_id: producer.0,
        v3_and_below_producer_epoch: producer.1,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    let response = client.call(3, &request);
    let topics = response.results_by_topic_v3_and_below;
    topics.iter().flat_map(|t| &t.results_by_partition).map(|p| p.partition_error_code).collect()
}

pub(crate) fn end(client: &mut Client, version: i16, producer: Id, committed: bool) -> (i16, Id) {
    let request = EndTxnRequest {
        transactional_id: "tx".into(),
        producer_id: producer.0,
        producer_epoch: producer.1,
        committed,
    };
    let begun = Instant::now();
    loop {
        let response = client.call(version, &request);
        if response.error_code != code(ErrorCode::ConcurrentTransactions) {
            return (response.error_code, (response.producer_id, response.producer_epoch));
        }
        assert!(begun.elapsed() < TEST_TIMEOUT);
    }
}

/// Returns a commit of group `g` for partition 0, from outside of any generation.
fn offset_commit(producer: Id, committed_offset: i64) -> TxnOffsetCommitRequest {
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    TxnOffsetCommitRequest {
        transactional_id: "tx".into(),
        group_id: "g".into(),
        producer_id: producer.0,
        producer_epoch: producer.1,
        generation_id_or_member_epoch: -1,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }],
        ..Default::default()
    }
}

/// Returns what a `read_committed` consumer sees, skipping the response's aborted transactions.
pub(crate) fn committed(client: &mut Client, index: i32) -> Vec<String> {
    let request = FetchRequest { isolation_level: 1, ..fetch(&[part("t", index, 0)]) };
    let data = client.call(12, &request).responses[0].partitions[0].clone();
    let mut aborted: Vec<(i64, i64)> =
        data.aborted_transactions.unwrap().iter().map(|a| (a.producer_id, a.first_offset)).collect();
    let bytes = data.records.unwrap();
    let mut seen = Vec::new();
    let mut dropped: Vec<i64> = Vec::new();
    for batch in BatchIter::new(bytes.as_bytes().unwrap()) {
        let batch: Batch<'_> = batch.unwrap();
        let header = batch.header();
        aborted.retain(|(id, first)| {
            let begins = *first <= header.base_offset;
            if begins {
                dropped.push(*id);
            }
            !begins
        });
        if header.is_control() {
            dropped.retain(|id| *id != header.producer_id);
            continue;
        }
        if header.is_transactional() && dropped.contains(&header.producer_id) {
            continue;
        }
        let records = batch.plain_records().unwrap();
        seen.extend(records.map(|r| String::from_utf8(r.unwrap().value.unwrap().to_vec()).unwrap()));
    }
    seen
}

pub(crate) fn started() -> (Server, Client) {
    let server = Server::with(SETTINGS).with_topic("t", 2);
    let mut client = server.client();
    find(&mut client, "tx");
    (server, client)
}

#[test]
fn clients_from_before_version_2_add_partitions_themselves() {
    let (_server, mut client) = started();
    let me = init(&mut client, "tx");
    let refused = write(&mut client, 11, 0, records(me, 0, &["stray"]));
    assert_eq!(refused, code(ErrorCode::TransactionAbortable), "no partition takes part yet");
    assert_eq!(write(&mut client, 10, 0, records(me, 0, &["stray"])), code(ErrorCode::InvalidTxnState));
    assert_eq!(
        add(&mut client, me, &[0, 9]),
        [ErrorCode::OperationNotAttempted, ErrorCode::UnknownTopicOrPartition].map(code)
    );
    assert_eq!(add(&mut client, me, &[0, 1]), [0, 0]);
    assert_eq!(write(&mut client, 11, 0, records(me, 0, &["a", "b"])), 0);
    assert_eq!(write(&mut client, 11, 1, records(me, 0, &["c"])), 0);
    client.append("t", 0, batch(&["plain"]));
    assert_eq!(committed(&mut client, 0), [""; 0], "nothing behind an open transaction is shown");
    assert_eq!(end(&mut client, 4, me, true), (0, (-1, -1)));
    wait_until("the commit is visible", || {
        committed(&mut client, 0) == ["a", "b", "plain"] && committed(&mut client, 1) == ["c"]
    });
    assert_eq!(end(&mut client, 4, me, true).0, 0, "a retry");
    assert_eq!(end(&mut client, 4, me, false).0, code(ErrorCode::InvalidTxnState));
    // The producer epoch does not change.
    assert_eq!(add(&mut client, me, &[0]), [0]);
    assert_eq!(write(&mut client, 11, 0, records(me, 2, &["dropped"])), 0);
    assert_eq!(end(&mut client, 4, me, false).0, 0);
    wait_until("the abort ends the transaction", || {
        client.append("t", 0, batch(&["."]));
        committed(&mut client, 0).last().is_some_and(|last| last == ".")
    });
    assert!(!committed(&mut client, 0).contains(&"dropped".to_owned()));
}

#[test]
fn with_version_2_each_end_has_an_epoch_of_its_own() {
    let (server, mut client) = started();
    let first = init(&mut client, "tx");
    assert_eq!(write(&mut client, 12, 0, records(first, 0, &["a"])), 0, "it takes part by being written to");
    assert_eq!(write(&mut client, 12, 0, records(first, 1, &["b"])), 0);
    assert_eq!(end(&mut client, 5, first, true), (0, (first.0, first.1 + 1)));
    let second = (first.0, first.1 + 1);
    assert_eq!(end(&mut client, 5, first, true), (0, second), "a retry");
    wait_until("the next transaction begins", || write(&mut client, 12, 0, records(second, 0, &["c"])) == 0);
    assert_eq!(end(&mut client, 5, first, true).0, code(ErrorCode::ProducerFenced), "that one is over");
    assert_eq!(
        write(&mut client, 12, 0, records(first, 2, &["late"])),
        code(ErrorCode::InvalidProducerEpoch)
    );
    // A new producer takes over the id, which aborts the open transaction.
    let third = init(&mut client, "tx");
    assert!(third.1 > second.1);
    assert_eq!(end(&mut client, 5, second, true).0, code(ErrorCode::ProducerFenced));
    assert_eq!(
        end(&mut client, 1, second, true).0,
        code(ErrorCode::InvalidProducerEpoch),
        "as old clients know it"
    );
    assert_eq!(committed(&mut client, 0), ["a", "b"]);

    // A completed transaction survives a restart, and an open one can still be ended.
    assert_eq!(write(&mut client, 12, 1, records(third, 0, &["d"])), 0);
    let server = server.restart();
    let mut client = server.client();
    find(&mut client, "tx");
    wait_until("the coordinator has loaded", || {
        let (error, _) = end(&mut client, 5, third, true);
        error == 0 || {
            assert_eq!(error, code(ErrorCode::CoordinatorLoadInProgress));
            false
        }
    });
    wait_until("the commit is visible", || committed(&mut client, 1) == ["d"]);
}

#[test]
fn offsets_count_with_the_transaction() {
    let (_server, mut client) = started();
    find_group(&mut client, "g");
    let mut me = init(&mut client, "tx");
    let fetched = |client: &mut Client, require_stable| {
        let topic = OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] };
        let request = OffsetFetchRequest {
            group_id: "g".into(),
            topics: Some(vec![topic]),
            require_stable,
            ..Default::default()
        };
        let partition = client.call(7, &request).topics[0].partitions[0].clone();
        (partition.error_code, partition.committed_offset)
    };
    let commit = |client: &mut Client, version, me: Id, offset| {
        client.call(version, &offset_commit(me, offset)).topics[0].partitions[0].error_code
    };
    assert_eq!(
        commit(&mut client, 3, me, 5),
        code(ErrorCode::InvalidTxnState),
        "the group does not take part"
    );
    let offsets = AddOffsetsToTxnRequest {
        transactional_id: "tx".into(),
        producer_id: me.0,
        producer_epoch: me.1,
        group_id: "g".into(),
    };
    assert_eq!(client.call(3, &offsets).error_code, 0);
    assert_eq!(commit(&mut client, 3, me, 5), 0);
    assert_eq!(fetched(&mut client, false), (0, -1));
    assert_eq!(fetched(&mut client, true), (code(ErrorCode::UnstableOffsetCommit), -1));
    assert_eq!(end(&mut client, 4, me, true).0, 0);
    wait_until("the offset is committed", || fetched(&mut client, true) == (0, 5));
    // Transaction version 2 needs no AddOffsetsToTxn.
    for (offset, committed, shown) in [(6, false, 5), (7, true, 7)] {
        wait_until("the next transaction takes the offset", || commit(&mut client, 5, me, offset) == 0);
        let (error, next) = end(&mut client, 5, me, committed);
        assert_eq!(error, 0);
        me = next;
        wait_until("the offset is stable", || fetched(&mut client, true) == (0, shown));
    }
    // Version 6 names topics by id, and knows of groups whose members have epochs.
    let named = MetadataRequestTopic { name: Some("t".into()), ..Default::default() };
    let id = client.call(12, &MetadataRequest { topics: Some(vec![named]), ..Default::default() });
    let id = id.topics[0].topic_id;
    let by_id = |topic_id, group: &str, generation_id| {
        let mut request = TxnOffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: generation_id,
            ..offset_commit(me, 8)
        };
        request.topics[0].topic_id = topic_id;
        request.topics[0].name.clear();
        request
    };
    let mut commit_result = |request: TxnOffsetCommitRequest| {
        let topic = client.call(6, &request).topics.remove(0);
        (topic.topic_id, topic.partitions[0].error_code)
    };
    let strange = Uuid::from_u128(3);
    assert_eq!(commit_result(by_id(strange, "g", -1)), (strange, code(ErrorCode::UnknownTopicId)));
    wait_until("the topic id is accepted", || commit_result(by_id(id, "g", -1)) == (id, 0));
    wait_until("the unknown group is rejected", || {
        commit_result(by_id(id, "nobody", 4)) == (id, code(ErrorCode::GroupIdNotFound))
    });
    assert_eq!(end(&mut client, 5, me, true).0, 0);
    wait_until("the offset is committed", || fetched(&mut client, true) == (0, 8));
}

#[test]
fn a_transaction_whose_producer_is_gone_is_aborted_in_time() {
    let (server, mut client) = started();
    let me = init_within(&mut client, "tx", LONG_WAIT_MS);
    assert_eq!(write(&mut client, 12, 0, records(me, 0, &["open"])), 0);
    client.append("t", 0, batch(&["behind"]));
    let described = |client: &mut Client| {
        let request = DescribeTransactionsRequest { transactional_ids: vec!["tx".into(), "none".into()] };
        let states = client.call(0, &request).transaction_states;
        let of = |id: &str| states.iter().find(|s| s.transactional_id == id).unwrap().clone();
        assert_eq!(of("none").error_code, code(ErrorCode::TransactionalIdNotFound));
        of("tx")
    };
    let open = described(&mut client);
    assert_eq!(
        (open.producer_id, open.producer_epoch, open.transaction_timeout_ms),
        (me.0, me.1, LONG_WAIT_MS)
    );
    server.node.advance_time(Duration::from_secs(11 * 60));
    let list = ListTransactionsRequest {
        duration_filter: -1,
        state_filters: vec!["CompleteAbort".into(), "Lost".into()],
        transactional_id_pattern: Some("t.".into()),
        ..Default::default()
    };
    wait_until("the transaction is aborted", || committed(&mut client, 0) == ["behind"]);
    wait_until("the abort is complete", || described(&mut client).transaction_state == "CompleteAbort");
    let listed = client.call(2, &list);
    assert_eq!(listed.unknown_state_filters, ["Lost"]);
    assert_eq!(listed.transaction_states[0].transactional_id, "tx");
    assert_eq!(end(&mut client, 4, me, true).0, code(ErrorCode::ProducerFenced));
    let request = ListOffsetsRequest { isolation_level: 1, ..moment("t", 0, -1) };
    assert_eq!(client.call(7, &request).topics[0].partitions[0].offset, 3, "records and marker");
}

#[test]
fn a_write_that_comes_before_the_markers_waits_for_them() {
    let server = Server::with(&format!("{SETTINGS}\nadd.partitions.to.txn.retry.backoff.max.ms=60000"));
    server.topic("t", 2, &[]);
    let mut client = server.client();
    find(&mut client, "tx");
    let mut me = init(&mut client, "tx");
    // Repeat, so that at least one write arrives before the markers.
    for n in 0..30 {
        for index in 0..2 {
            assert_eq!(write(&mut client, 12, index, records(me, 0, &["x"])), 0, "transaction {n}");
        }
        let (error, next) = end(&mut client, 5, me, true);
        assert_eq!(error, 0);
        me = next;
    }
}

#[test]
fn a_topic_that_is_deleted_keeps_no_transaction_open() {
    let (_server, mut client) = started();
    let me = init(&mut client, "tx");
    assert_eq!(write(&mut client, 12, 0, records(me, 0, &["a"])), 0);
    crate::topics::delete(&mut client, "t");
    assert_eq!(end(&mut client, 5, me, true).0, 0);
    let request = DescribeTransactionsRequest { transactional_ids: vec!["tx".into()] };
    wait_until("the commit is complete", || {
        client.call(0, &request).transaction_states[0].transaction_state == "CompleteCommit"
    });
}

#[test]
fn transactions_wait_for_the_brokers_that_their_topic_needs() {
    let server = Server::with("transaction.state.log.replication.factor=2");
    let mut client = server.client();
    for version in 1..=3 {
        let request = FindCoordinatorRequest { key: "tx".into(), key_type: 1, ..Default::default() };
        let found = client.call(version, &request);
        assert_eq!(found.error_code, code(ErrorCode::CoordinatorNotAvailable), "version {version}");
    }
}
