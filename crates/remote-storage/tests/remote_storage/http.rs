//! The cloud clients against a scripted HTTP server on loopback, always with dummy keys.

use std::collections::HashMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_remote_storage::ErrorKind;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::support::*;

const KEYS: &str =
    "storage.aws.access.key.id=dummy storage.aws.secret.access.key=SECRET storage.aws.session.token=SECRET";
const CRC: &str = "x-amz-checksum-crc64nvme";

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> Option<(String, Vec<u8>)> {
    let mut head = String::new();
    while stream.read_line(&mut head).await.ok()? > 2 {}
    let mut body = vec![0; header(&head, "content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    (!head.is_empty()).then_some((head, body))
}

/// Returns the server's URL and the heads of its requests.
async fn serve(
    mut respond: impl FnMut(&str, Vec<u8>) -> (u16, Vec<u8>) + Send + 'static,
) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, heads) =
        (format!("http://{}", listener.local_addr().unwrap()), Arc::new(Mutex::new(Vec::new())));
    let seen = heads.clone();
    tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let Some((head, body)) = read_request(&mut stream).await else { continue };
            let (status, body) = respond(&head, body);
            seen.lock().push(head);
            let (length, last) = (body.len(), body.len().saturating_sub(1));
            let head = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {length}\r\n\
                 content-range: bytes 0-{last}/{length}\r\n\r\n"
            );
            let _ = stream.write_all(&[head.as_bytes(), &body].concat()).await;
        }
    });
    (url, heads)
}

fn s3(url: &str) -> String {
    format!("ottla.tiered.url=s3://b/p storage.s3.region=test storage.s3.endpoint.url={url}")
}

fn all_clouds(url: &str) -> [String; 3] {
    let key = r#"{"private_key":"SECRET","private_key_id":"","client_email":"","disable_oauth":true}"#;
    [
        format!("{} {KEYS}", s3(url)),
        format!(
            "ottla.tiered.url=gs://b/p storage.gcs.endpoint.url={url} storage.gcs.credentials.json={key}"
        ),
        format!(
            "ottla.tiered.url=az://b/p storage.azure.endpoint.url={url} storage.azure.sas.token=sig=SECRET"
        ),
    ]
}

#[tokio::test]
async fn errors_are_classified_and_contain_no_secret() {
    for (status, code, kind, text) in [
        (403, "SignatureDoesNotMatch", ErrorKind::Denied, "HTTP 403, SignatureDoesNotMatch"),
        (404, "NoSuchKey", ErrorKind::NotFound, ".rsm-manifest"),
        (404, "NoSuchBucket", ErrorKind::NoBucket, "bucket b does not exist"),
        (404, "ContainerNotFound", ErrorKind::NoBucket, "bucket b does not exist"),
        (301, "PermanentRedirect", ErrorKind::Denied, "region"),
        (416, "InvalidRange", ErrorKind::Corrupt, ".rsm-manifest"),
        (503, "SlowDown", ErrorKind::Unavailable, "HTTP 503"),
        (200, "", ErrorKind::Unavailable, "check the endpoint"),
    ] {
        let (url, heads) =
            serve(move |head, _| (status, format!("<Error><Code>{code}</Code>{head}</Error>").into())).await;
        for settings in all_clouds(&url) {
            let storage = Fixture::new().open(&settings);
            let error = sample(0, &[1]).consume(&storage).await.1;
            let shown = format!("{error:?} {storage:?}");
            assert!(!shown.contains("SECRET") && !shown.contains("Signature="), "{shown}");
            assert_error(error, kind, text);
        }
        assert!(heads.lock().concat().contains("sig=SECRET"));
    }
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

#[tokio::test]
async fn the_crc_replaces_sha256_only_if_the_server_checks_it() {
    for server in ["checks", "ignores", "rejects", "rejects it for segments"] {
        let mut objects = HashMap::new();
        let (url, heads) = serve(move |head, body| {
            let path = head.split(' ').nth(1).unwrap().to_owned();
            let right = BASE64_STANDARD
                .encode(crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &body).to_be_bytes());
            let accepted = header(head, CRC).is_none_or(|crc| match server {
                "checks" => crc == right,
                "ignores" => true,
                "rejects" => false,
                _ => crc == right && !path.ends_with(".log"),
            });
            if head.starts_with("GET") {
                return objects.get(&path).cloned().map_or((404, Vec::new()), |body| (206, body));
            }
            objects.insert(path, body);
            (if accepted { 200 } else { 400 }, Vec::new())
        })
        .await;
        let fixture = Fixture::new();
        let storage = fixture.open(&format!("{} {KEYS} storage.s3.storage.class=STANDARD_IA", s3(&url)));
        storage.check(1).await.unwrap();
        sample(0, &[1]).upload(&storage).await.assert_readable(&storage).await;
        let heads = heads.lock();
        let put = heads.iter().rfind(|head| head.starts_with("PUT") && head.contains(".log ")).unwrap();
        let signed = header(put, "x-amz-content-sha256").unwrap().len() == 64;
        assert_eq!(
            (header(put, CRC).is_some(), signed),
            (server == "checks", server != "checks"),
            "{server}"
        );
        assert_eq!(header(put, "x-amz-storage-class"), Some("STANDARD_IA"));
    }
}

#[tokio::test]
async fn a_credentials_file_is_read_again() {
    let (fixture, segment) = (Fixture::new(), sample(0, &[1]).segment);
    let (url, _) =
        serve(|head, _| (if head.contains("Credential=new/") { 204 } else { 403 }, Vec::new())).await;
    let file = fixture.dir.path().join("credentials");
    let storage = fixture.open(&format!("{} storage.aws.credentials.file={}", s3(&url), file.display()));
    std::fs::write(&file, "aws.access.key.id=old\naws.secret.access.key=dummy").unwrap();
    assert_error(storage.delete(&segment).await.err(), ErrorKind::Denied, "credentials");
    std::fs::write(&file, "aws.access.key.id=new\naws.secret.access.key=dummy").unwrap();
    until(async || storage.delete(&segment).await.is_ok()).await;

    std::fs::write(&file, "aws.access.key.id=new").unwrap();
    let storage = fixture.open(&format!("{} storage.aws.credentials.file={}", s3(&url), file.display()));
    assert_error(
        storage.delete(&segment).await.err(),
        ErrorKind::Unavailable,
        "aws.secret.access.key must be set",
    );
}
