//! A request that fails for a moment is sent again, and nothing else is.

use std::collections::HashMap;

use futures_util::future::join_all;
use ottla_remote_storage::{ErrorKind, Objects};
use tokio::runtime::Handle;

use crate::server::*;
use crate::support::*;

const FAILURES: usize = 3;

/// Returns a rule that fails the first attempts of each request.
fn fail_at_first(response: Response) -> impl FnMut(&Request) -> Option<Response> {
    let mut attempts = HashMap::new();
    move |request| {
        // Azure's client draws a new block id for each attempt.
        let line = request.head.lines().next().unwrap().split("blockid").next().unwrap();
        let count = attempts.entry((line.to_owned(), request.body.len())).or_insert(0);
        *count += 1;
        (*count <= FAILURES).then(|| response.clone())
    }
}

#[tokio::test]
async fn every_kind_of_request_is_retried_by_itself() {
    let failures = [
        (0, refusal(503, "SlowDown")),
        (0, refusal(400, "RequestTimeout")),
        (0, (0, Vec::new())),
        (1, refusal(429, "TooManyRequests")),
        (1, refusal(500, "")),
    ];
    join_all(failures.map(async |(cloud, response)| {
        let (server, fixture) = (bucket(fail_at_first(response)).await, Fixture::new());
        let storage = fixture.open(&all_clouds(&server.url)[cloud]);
        let sample = two_parts().upload(&storage).await;
        for words in
            [&["?uploads"][..], &["partNumber=1"], &["partNumber=2"], &["POST ", "uploadId"], &[".indexes"]]
        {
            assert_eq!(server.count(words), FAILURES + 1, "{words:?}");
        }
        let (_, listed) = tokio::join!(sample.assert_readable(&storage), storage.inventory(|_, _| true));
        listed.unwrap();
        storage.forget_upload(&sample.segment).await.unwrap();
        storage.delete(&sample.segment).await.unwrap();
    }))
    .await;
}

#[tokio::test]
async fn the_blocks_and_deletions_of_azure_are_retried() {
    let (mut rule, fixture) = (fail_at_first(refusal(503, "ServerBusy")), Fixture::new());
    let server = serve(move |request| rule(request).unwrap_or((201, Vec::new()))).await;
    let storage = fixture.open(&all_clouds(&server.url)[2]);
    storage.delete(&two_parts().upload(&storage).await.segment).await.unwrap();
    assert_eq!(server.count(&["DELETE ", "sig=SECRET"]), 3 * (FAILURES + 1));
    assert_eq!(
        [server.count(&["blockid"]), server.count(&["comp=blocklist"])],
        [2 * (FAILURES + 1), FAILURES + 1]
    );
}

#[tokio::test]
async fn a_completion_whose_response_is_lost_counts_only_if_the_object_exists() {
    for is_executed in [true, false] {
        let (mut bucket, mut is_first, fixture) = (Bucket::default(), true, Fixture::new());
        let server = serve(move |request| match request.has(&["POST ", "uploadId"]) {
            true if !is_executed => refusal(404, "NoSuchUpload"),
            true if std::mem::take(&mut is_first) => (0, bucket.respond(request).1),
            _ => bucket.respond(request),
        })
        .await;
        let (storage, sample) = (fixture.open(&all_clouds(&server.url)[0]), two_parts());
        let result = storage.upload(&sample.segment, sample.data.clone()).await;
        assert_eq!(
            (result.is_ok(), server.count(&[".rsm-manifest"])),
            (is_executed, usize::from(is_executed))
        );
    }
}

#[tokio::test]
async fn an_attempt_that_hangs_is_repeated() {
    let (fixture, storage) =
        Fixture::opened("storage.s3.multipart.upload.part.size=1000 storage.s3.api.call.attempt.timeout=200");
    fixture.store.hold("#2 part");
    sample(0, &[2500]).upload(&storage).await.assert_readable(&storage).await;
    assert!(fixture.store.count(" part ") > 3);
}

#[tokio::test]
async fn after_a_timeout_one_attempt_may_take_the_whole_configured_time() {
    let (fixture, sample) = (Fixture::new(), sample(0, &[1]));
    let storage = fixture.open("storage.s3.api.call.timeout=300");
    fixture.store.hold(" put ");
    storage.upload(&sample.segment, sample.data.clone()).await.unwrap_err();
    fixture.store.calls.lock().clear();
    storage.upload(&sample.segment, sample.data).await.unwrap_err();
    let calls = fixture.store.calls.lock();
    assert_eq!(calls.iter().filter(|call| call.contains(" put ") && call.ends_with(".log")).count(), 1);
}

#[tokio::test]
async fn an_upload_outlasts_more_failures_than_a_read() {
    let (fixture, storage) = Fixture::opened("key.prefix=hidden/ key.prefix.mask=true");
    *fixture.store.failures.lock() = 6;
    let (sample, ()) = tokio::join!(sample(0, &[1]).upload(&storage), finishes(storage.persistent_failure()));
    *fixture.store.failures.lock() = 6;
    assert_error(sample.consume(&storage).await.1, ErrorKind::Unavailable, "test://bucket/<prefix>/orders-");
    assert_eq!((storage.stats().get_requests, storage.stats().get_errors), (6, 1));
}

#[tokio::test]
async fn a_rejection_is_not_retried() {
    for (status, code) in [(403, "AccessDenied"), (507, "XMinioStorageFull"), (400, "InvalidStorageClass")] {
        let (server, fixture) = (serve(move |_| refusal(status, code)).await, Fixture::new());
        let (storage, sample) = (fixture.open(&s3(&server.url)), sample(0, &[1]));
        assert!(storage.upload(&sample.segment, sample.data).await.unwrap_err().to_string().contains(code));
        assert_eq!(server.count(&[]), 1);
    }
}

#[tokio::test]
async fn a_conditional_write_succeeds_only_once_the_object_exists() {
    let failures = [
        (0, refusal(409, "ConditionalRequestConflict")),
        (0, refusal(400, "RequestTimeout")),
        (1, refusal(409, "Conflict")),
    ];
    join_all(failures.map(async |(cloud, response)| {
        let mut rule = fail_at_first(response);
        let server = bucket(move |request| rule(request).filter(|_| request.has(&["PUT "]))).await;
        let objects =
            Objects::new(Fixture::new().config(&all_clouds(&server.url)[cloud]).unwrap(), Handle::current());
        objects.put_if_absent("name", "bytes".into()).await.unwrap();
        assert_eq!(objects.get_small("name", 100).await.unwrap(), "bytes");
        let condition = ["if-none-match", "x-goog-if-generation-match"][cloud];
        assert_eq!([server.count(&["PUT "]), server.count(&["PUT ", condition])], [FAILURES + 1; 2]);
    }))
    .await;
}

#[tokio::test]
async fn a_conditional_write_has_the_storage_class_and_reports_a_rejected_condition() {
    let server =
        bucket(|request| request.has(&["if-none-match"]).then(|| refusal(501, "NotImplemented"))).await;
    let config = Fixture::new().config(&format!("{} storage.s3.storage.class=STANDARD_IA", s3(&server.url)));
    let objects = Objects::new(config.unwrap(), Handle::current());
    assert!(!objects.rejects_conditions());
    for bytes in ["first", "second"] {
        objects.put_if_absent("0.log", bytes.into()).await.unwrap();
    }
    assert!(objects.rejects_conditions());
    assert_eq!(objects.get_small("0.log", 100).await.unwrap(), "first");
    assert_eq!(server.count(&["PUT ", "STANDARD_IA"]), server.count(&["PUT "]));
}

#[tokio::test]
async fn reads_of_a_backup_outlast_a_store_that_slows_down() {
    let until = std::time::Instant::now() + std::time::Duration::from_secs(4);
    let is_slow = move || std::time::Instant::now() < until;
    let server =
        bucket(move |request| (request.has(&["GET "]) && is_slow()).then(|| refusal(503, "SlowDown"))).await;
    let objects = Objects::new(Fixture::new().config(&s3(&server.url)).unwrap(), Handle::current());
    objects.put_if_absent("name", "bytes".into()).await.unwrap();
    let (read, listed) = tokio::join!(objects.get_small("name", 100), objects.list("", None));
    assert_eq!(read.unwrap(), "bytes");
    listed.unwrap();
}

#[tokio::test]
async fn other_users_cannot_read_a_backup_in_a_folder() {
    use std::os::unix::fs::MetadataExt as _;
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/backup", dir.path().display());
    let config = ottla_remote_storage::StorageConfig::from_url(&url, &Default::default()).unwrap();
    let objects = Objects::new(config, Handle::current());
    objects.lock().await.unwrap();
    objects.put_if_absent("data/0.log", "bytes".into()).await.unwrap();
    for (path, closed) in [("backup", 0o077), ("backup/data", 0o007), ("backup/data/0.log", 0o007)] {
        assert_eq!(dir.path().join(path).metadata().unwrap().mode() & closed, 0, "{path}");
    }
}
