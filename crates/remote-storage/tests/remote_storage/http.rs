//! The cloud clients against a scripted HTTP server on loopback, always with dummy keys.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use md5::{Digest, Md5};
use ottla_remote_storage::{ErrorKind, Fault, Objects};
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use crate::server::*;
use crate::support::*;

const CRC: &str = "x-amz-checksum-crc64nvme";
const SHA256: &str = "x-amz-checksum-sha256";
const MD5: &str = "content-md5";

#[tokio::test]
async fn errors_are_classified_and_contain_no_secret() {
    use ErrorKind::{Corrupt, Denied, NoBucket, NotFound, Unavailable};
    use Fault::{Outage, Refusal, Setting};
    let cases = [
        (403, "SignatureDoesNotMatch", Denied, Refusal, "HTTP 403, SignatureDoesNotMatch"),
        (403, "RequestTimeTooSkewed", Denied, Outage, "clock"),
        (403, "", Denied, Outage, "HTTP 403"),
        (404, "NoSuchKey", NotFound, Refusal, ".rsm-manifest"),
        (404, "NoSuchBucket", NoBucket, Refusal, "bucket b does not exist"),
        (404, "ContainerNotFound", NoBucket, Refusal, "bucket b does not exist"),
        // The library reports only a redirect without a location, which a gateway may send too.
        (301, "PermanentRedirect", Denied, Refusal, "region"),
        (400, "AuthorizationHeaderMalformed", Denied, Setting, "region"),
        (416, "InvalidRange", Corrupt, Refusal, ".rsm-manifest"),
        (503, "SlowDown", Unavailable, Outage, "HTTP 503"),
        (507, "XMinioStorageFull", Unavailable, Outage, "full"),
        (200, "", Unavailable, Outage, "check the endpoint"),
    ];
    join_all(cases.map(async |(status, code, kind, fault, text)| {
        let server = serve(move |request| {
            (status, format!("<Error><Code>{code}</Code>{}</Error>", request.head).into())
        })
        .await;
        join_all(all_clouds(&server.url).map(async |settings| {
            let storage = Fixture::new().open(&settings);
            let error = sample(0, &[1]).consume(&storage).await.1;
            let shown = format!("{error:?} {storage:?}");
            assert!(!shown.contains("SECRET") && !shown.contains("Signature="), "{shown}");
            assert_eq!(error.as_ref().map(|error| error.fault()), Some(fault), "{shown}");
            assert_error(error, kind, text);
        }))
        .await;
        assert!(server.count(&["sig=SECRET"]) > 0);
    }))
    .await;
}

#[tokio::test]
async fn every_operation_times_out_if_the_server_never_responds() {
    let (listener, fixture) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Fixture::new());
    for settings in all_clouds(&format!("http://{}", listener.local_addr().unwrap())) {
        let (storage, sample) =
            (fixture.open(&format!("{settings} storage.s3.api.call.timeout=50")), sample(0, &[1]));
        // Spawning also shows that the futures are `Send`.
        let errors = tokio::spawn(async move {
            [
                storage.check(1).await.err(),
                storage.upload(&sample.segment, sample.data.clone()).await.err(),
                storage.find_timestamp(&sample.segment, 0, 0..2).await.err(),
                storage.delete(&sample.segment).await.err(),
                storage.verify(&[], false).await.err(),
            ]
        });
        for error in finishes(errors).await.unwrap() {
            assert_error(error, ErrorKind::Unavailable, "timed out");
        }
    }
}

/// Each server rejects an upload without a checksum, as a bucket with Object Lock does.
#[tokio::test]
async fn every_upload_has_the_cheapest_checksum_that_the_server_checks() {
    let cases = [
        ("checks the CRC", CRC),
        ("ignores the CRC", SHA256),
        ("rejects the CRC", SHA256),
        ("rejects the CRC of segments", SHA256),
        ("knows only MD5", MD5),
        ("knows only MD5 for parts", MD5),
    ];
    join_all(cases.map(async |(behaviour, expected)| {
        let server = bucket(move |request| {
            let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &request.body).to_be_bytes();
            let is_right = |name, sum: &[u8]| request.header(name) == Some(&BASE64_STANDARD.encode(sum));
            let is_accepted = match behaviour {
                _ if request.header(MD5).is_some() => is_right(MD5, &Md5::digest(&request.body)),
                "knows only MD5" => false,
                "knows only MD5 for parts" if request.has(&["partNumber"]) => false,
                _ if request.header(CRC).is_none() => request.header(SHA256).is_some(),
                "ignores the CRC" => true,
                "rejects the CRC" => false,
                "rejects the CRC of segments" if request.has(&[".log"]) => false,
                _ => is_right(CRC, &crc),
            };
            (request.has(&["PUT "]) && !is_accepted).then(|| refusal(400, "InvalidRequest"))
        })
        .await;
        let fixture = Fixture::new();
        let storage =
            fixture.open(&format!("{} {SMALL_PARTS} storage.s3.storage.class=STANDARD_IA", s3(&server.url)));
        storage.check(1).await.unwrap();
        sample(0, &[1]).upload(&storage).await.assert_readable(&storage).await;
        let large = two_parts();
        if behaviour == "knows only MD5 for parts" {
            // The CRC has worked for whole objects. The broker retries a failed upload.
            for _ in 0..2 {
                storage.upload(&large.segment, large.data.clone()).await.unwrap_err();
            }
        }
        large.upload(&storage).await;
        let requests = server.requests.lock();
        let has_checksum =
            |request: &Request| [CRC, SHA256, MD5].iter().any(|name| request.header(name).is_some());
        assert!(requests.iter().filter(|request| request.has(&["PUT "])).all(has_checksum), "{behaviour}");
        for words in [["PUT ", ".log?partNumber=2"], ["PUT ", ".rsm-manifest "]] {
            let put = requests.iter().rfind(|request| request.has(&words)).unwrap();
            let is_signed = put.header("x-amz-content-sha256").unwrap().len() == 64;
            assert!(
                put.header(expected).is_some() && is_signed == (expected != CRC),
                "{behaviour}: {}",
                put.head
            );
        }
        let put = requests.iter().rfind(|request| request.has(&["PUT ", ".log "])).unwrap();
        assert_eq!(put.header("x-amz-storage-class"), Some("STANDARD_IA"));
    }))
    .await;
}

#[tokio::test]
async fn conditional_writes_test_the_crc_without_a_probe_object() {
    for (behaviour, expected) in [("checks", CRC), ("ignores", SHA256), ("rejects", SHA256)] {
        let server = bucket(move |request| {
            let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &request.body).to_be_bytes();
            let is_right = request.header(CRC)? == BASE64_STANDARD.encode(crc);
            (behaviour == "rejects" || behaviour == "checks" && !is_right).then(|| refusal(400, "BadDigest"))
        })
        .await;
        let objects = Objects::new(Fixture::new().config(&s3(&server.url)).unwrap(), Handle::current());
        let bytes = vec![7; 1 << 20];
        for name in ["0.log", "1.log"] {
            objects.put_if_absent(name, bytes.clone().into()).await.unwrap();
            assert!(objects.get_small(name, 2 << 20).await.unwrap() == bytes);
        }
        assert_eq!([server.count(&["PUT ", "1.log"]), server.count(&["PUT ", "1.log", expected])], [1, 1]);
        assert_eq!(server.count(&["PUT "]), server.count(&["PUT ", ".log", "if-none-match"]), "{behaviour}");
    }
}

#[tokio::test]
async fn a_server_that_fails_on_checksum_headers_gets_md5() {
    for (status, code) in [(403, "SignatureDoesNotMatch"), (500, "InternalError")] {
        let server =
            bucket(move |request| request.has(&["x-amz-checksum"]).then(|| refusal(status, code))).await;
        let fixture = Fixture::new();
        let storage = fixture.open(&format!("{} {SMALL_PARTS}", s3(&server.url)));
        storage.check(1).await.unwrap();
        two_parts().upload(&storage).await.assert_readable(&storage).await;
    }
}

#[tokio::test]
async fn a_write_that_is_redirected_to_a_read_fails() {
    let page = serve(|_| (200, Vec::new())).await;
    let location = page.url.clone().into_bytes();
    let (server, fixture) = (serve(move |_| (303, location.clone())).await, Fixture::new());
    let sample = sample(0, &[1]);
    fixture.open(&s3(&server.url)).upload(&sample.segment, sample.data).await.unwrap_err();
    assert_eq!(page.count(&[]), 0);
}
