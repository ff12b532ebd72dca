//! Tests requests whose record is in flight, fails or times out, and requests to an inactive shard.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::list_transactions_request::ListTransactionsRequest;
use ottla_transactions::{Config, Moment, Request, Response, Shard};

use crate::steps::stage::{Stage, add_request, code, init_request, send};
use ErrorCode::{
    ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, None as Fine, NotCoordinator,
};

fn end_request(id: &str, producer: (i64, i16)) -> Request {
    let request = EndTxnRequest {
        transactional_id: id.to_owned(),
        producer_id: producer.0,
        producer_epoch: producer.1,
        committed: true,
    };
    Request::EndTxn { request, client_version: 2 }
}

fn error_of(response: &Response) -> ErrorCode {
    match response {
        Response::InitProducerId(body) => code(body.error_code),
        Response::AddPartitions(error) => *error,
        Response::EndTxn(body) => code(body.error_code),
        other => panic!("{other:?}"),
    }
}

/// Returns one request of each type that waits for a record, with a harness that is ready for it.
fn steps() -> Vec<(&'static str, Stage, Request)> {
    let stage = |begun: bool| {
        let mut stage = Stage::new(Config::default());
        stage.init("tx");
        if begun {
            stage.add("tx", (100, 0), &[0], 2);
        }
        stage
    };
    vec![
        ("init", stage(false), Request::InitProducerId(init_request("tx"))),
        ("take over", stage(true), Request::InitProducerId(init_request("tx"))),
        ("add", stage(true), add_request("tx", (100, 0), &[1])),
        ("end", stage(true), end_request("tx", (100, 0))),
    ]
}

#[test]
fn no_response_or_state_change_before_the_record_is_committed() {
    for (step, mut stage, request) in steps() {
        let before = stage.shard.dump();
        let append = stage.begin(request.clone());
        assert_eq!(stage.last_response(), [], "{step}");
        assert_eq!(stage.shard.dump(), before, "{step}");
        assert_eq!(error_of(&stage.send(request)), ConcurrentTransactions, "{step}: one at a time");
        stage.shard.appended(stage.now, append.id, Ok(()));
        assert_ne!(stage.shard.dump(), before, "{step}");
        let reported = if step == "take over" { ConcurrentTransactions } else { Fine };
        assert_eq!(stage.last_response().iter().map(error_of).collect::<Vec<_>>(), [reported], "{step}");
    }
}

#[test]
fn write_error_is_mapped_and_leaves_no_state() {
    use ErrorCode::*;
    for (error, reported) in [
        (UnknownTopicOrPartition, CoordinatorNotAvailable),
        (NotEnoughReplicas, CoordinatorNotAvailable),
        (NotEnoughReplicasAfterAppend, CoordinatorNotAvailable),
        (RequestTimedOut, CoordinatorNotAvailable),
        (NotLeaderOrFollower, NotCoordinator),
        (KafkaStorageError, NotCoordinator),
        (MessageTooLarge, UnknownServerError),
        (RecordListTooLarge, UnknownServerError),
        (InvalidTimestamp, InvalidTimestamp),
    ] {
        for (step, mut stage, request) in steps() {
            let before = stage.shard.dump();
            let append = stage.begin(request.clone());
            stage.shard.appended(stage.now, append.id, Err(error));
            let responses = stage.last_response();
            assert_eq!(responses.iter().map(error_of).collect::<Vec<_>>(), [reported], "{step}: {error:?}");
            assert_eq!(stage.shard.dump(), before, "{step}");
            // It can be tried again.
            let again = stage.begin(request);
            stage.shard.appended(stage.now, again.id, Ok(()));
            assert_ne!(stage.shard.dump(), before, "{step}");
        }
    }
    // A new id is unknown again.
    let mut stage = Stage::new(Config::default());
    stage.shard.add_producer_id(7);
    let append = stage.begin(Request::InitProducerId(init_request("new")));
    stage.shard.appended(stage.now, append.id, Err(NotEnoughReplicas));
    assert_eq!((stage.last_response().len(), stage.shard.size()), (1, 0));
    assert_eq!(stage.init("new").0, None);
}

#[test]
fn timed_out_write_fails_once_and_applies_when_committed() {
    for (step, mut stage, request) in steps() {
        let before = stage.shard.dump();
        let append = stage.begin(request);
        // The write timeout is the transaction timeout.
        let due = Moment { running_ms: 60_000, wall_ms: 1_060_000 };
        stage.shard.tick(Moment { running_ms: 59_999, wall_ms: 1_059_999 });
        assert_eq!(stage.last_response(), [], "{step}");
        stage.shard.tick(due);
        let responses = stage.last_response();
        assert_eq!(responses.iter().map(error_of).collect::<Vec<_>>(), [CoordinatorNotAvailable], "{step}");
        stage.shard.appended(due, append.id, Ok(()));
        assert_eq!(stage.last_response(), [], "{step}: nobody waits any more");
        assert_ne!(stage.shard.dump(), before, "{step}");
    }
}

#[test]
fn pending_requests_fail_when_the_shard_is_unloaded() {
    for (step, mut stage, request) in steps() {
        let append = stage.begin(request);
        stage.shard.unload();
        assert_eq!(
            stage.last_response().iter().map(error_of).collect::<Vec<_>>(),
            [NotCoordinator],
            "{step}"
        );
        stage.shard.appended(stage.now, append.id, Ok(()));
        assert_eq!(stage.last_response(), [], "{step}");
    }
}

#[test]
fn list_transactions_fails_while_loading_and_skips_unloaded_shards() {
    let mut shard = Shard::new(Config::default(), 0);
    let list = || Request::List(ListTransactionsRequest { duration_filter: -1, ..Default::default() });
    let listed = |shard: &mut Shard| match send(shard, list()) {
        Response::List(body) => (code(body.error_code), body.transaction_states.len()),
        other => panic!("{other:?}"),
    };
    let described = |shard: &mut Shard| match send(shard, Request::Describe(vec!["a".into(), "b".into()])) {
        Response::Describe(all) => all.iter().map(|one| code(one.error_code)).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(listed(&mut shard), (CoordinatorLoadInProgress, 0));
    assert_eq!(described(&mut shard), [CoordinatorLoadInProgress; 2]);
    shard.unload();
    assert_eq!(listed(&mut shard), (Fine, 0));
    assert_eq!(described(&mut shard), [NotCoordinator; 2]);
}
