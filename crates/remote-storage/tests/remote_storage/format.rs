//! The objects, compared with values that Aiven's plug-in wrote.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_base::uuid_text;
use ottla_records::{BatchBuilder, Compression, NewRecord};
use ottla_remote_storage::{ErrorKind, FindingKind, IndexKind};
use serde_json::{Value, json};

use crate::support::*;

const NAME: &str = "orders-zbHfGKNVTwuzzZGwHCVu6Q/0/00000000000000009072-XGwViJ9MSTKzRZRi6hkEsQ";
const ALL_FIELDS: &str = "custom.metadata.fields.include=OBJECT_KEY,REMOTE_SIZE,OBJECT_PREFIX";

fn with_log(log: Vec<u8>) -> Sample {
    let mut sample = sample(9072, &[]);
    let segment = Arc::make_mut(&mut sample.segment);
    segment.partition.topic_id = uuid_text::decode("zbHfGKNVTwuzzZGwHCVu6Q").unwrap();
    segment.id = uuid_text::decode("XGwViJ9MSTKzRZRi6hkEsQ").unwrap();
    segment.end_offset = 9999;
    segment.size = log.len() as u32;
    sample.log = Arc::new(log);
    sample.data.log = sample.log.clone();
    sample
}

#[tokio::test]
async fn plain_objects_match_the_plugins() {
    let fixture = Fixture::new();
    let mut sample = with_log(sample(9072, &[1_019_327]).log.to_vec());
    let data = &mut sample.data;
    [data.offset_index, data.time_index, data.producer_snapshot] =
        [200, 132, 56].map(|size| vec![0; size].into());
    let sample =
        sample.upload(&fixture.open(&format!("key.prefix=prod/ chunk.size=262144 {ALL_FIELDS}"))).await;
    let expected = [(0, "log"), (1, "indexes"), (2, "rsm-manifest")]
        .map(|(n, suffix)| format!("#{n} put prod/{NAME}.{suffix}"));
    assert_eq!(*fixture.store.calls.lock(), expected);
    assert!(fixture.store.find(".log").1 == *sample.log);

    let mut manifest = fixture.manifest();
    let metadata = manifest.as_object_mut().unwrap().remove("remoteLogSegmentMetadata").unwrap();
    assert_eq!(metadata["segmentLeaderEpochs"], json!({"7": 9072}));
    let expected = json!({
        "version": "1",
        "chunkIndex": {"type": "fixed", "originalChunkSize": 262144, "originalFileSize": 1019406,
            "transformedChunkSize": 262144, "finalTransformedChunkSize": 232974},
        "segmentIndexes": {"offset": {"position": 0, "size": 200}, "timestamp": {"position": 200, "size": 132},
            "producerSnapshot": {"position": 332, "size": 56}, "leaderEpoch": {"position": 388, "size": 8},
            "transaction": null},
        "compression": false,
    });
    assert_eq!(manifest, expected);

    let zigzag = |size: usize| [(size << 1) as u8 | 0x80, (size >> 6) as u8 | 0x80, (size >> 13) as u8];
    assert_eq!(zigzag(1_036_647), [0xce, 0xc5, 0x7e]);
    let size = zigzag(fixture.store.objects.lock().values().map(|object| object.len()).sum());
    let expected = [&[3, 0, 3][..], &size, b"\x01\x06\x06prod/\x02\x4c\x4c", NAME.as_bytes()].concat();
    assert_eq!(sample.segment.custom_metadata.as_deref(), Some(&expected[..]));
}

#[tokio::test]
async fn reads_the_plugins_list_of_chunk_sizes() {
    let fixture = Fixture::new();
    let sample =
        sample(0, &[10_000; 100]).upload(&fixture.open("compression.enabled=true chunk.size=262144")).await;
    let list = BASE64_STANDARD
        .decode(fixture.manifest()["chunkIndex"]["transformedChunks"].as_str().unwrap())
        .unwrap();
    for frame in [&list[..], &fixture.store.find(".log").1] {
        assert!(zstd::zstd_safe::get_frame_content_size(frame).unwrap().is_some());
    }
    fixture.edit_manifest(|manifest| {
        manifest["chunkIndex"]["transformedChunks"] = json!("KLUv/SATmQAAAAAABAACQ4ECAAAAIgGGAAInDw==");
        manifest["remoteLogSegmentMetadata"] = json!(["anything"]);
    });
    fixture.store.edit(".log", |object| {
        object.clear();
        for (chunk, size) in sample.log.chunks(262_144).zip([148_353, 148_387, 148_743, 141_071]) {
            // A skippable frame pads the chunk to its listed size.
            let frame = zstd::bulk::compress(chunk, 1).unwrap();
            let padding = vec![0; size - frame.len() - 8];
            object.extend(
                [&frame[..], b"\x50\x2a\x4d\x18", &(padding.len() as u32).to_le_bytes(), &padding].concat(),
            );
        }
    });
    sample.assert_readable(&fixture.open("")).await;
    assert_eq!(sample.verify(&fixture.open(""), true).await, []);
}

#[tokio::test]
async fn all_forms_round_trip() {
    let exact = format!("chunk.size={}", sample(50, &[3000; 50]).log.len());
    let cases = [
        (0, ""),
        (1, ""),
        (100, &*exact),
        (100, "chunk.size=700 storage.s3.multipart.upload.part.size=5000"),
    ];
    for form in FORMS {
        for (batches, settings) in cases {
            let fixture = Fixture::new();
            let storage = fixture.open(&format!("{form} {settings}"));
            let sample = sample(50, &vec![3000; batches]).with_aborted([1, 2, 3, 4]).upload(&storage).await;
            assert_eq!(fixture.store.find(".log").1 == *sample.log, form.is_empty() || batches == 0);
            assert_eq!(fixture.manifest()["segmentIndexes"]["producerSnapshot"]["size"], 0);
            assert_eq!(
                fixture.manifest()["segmentIndexes"]["leaderEpoch"]["size"],
                if form.contains("encryption") { 36 } else { 8 }
            );
            sample.assert_readable(&storage).await;
            for (kind, expected) in [
                (IndexKind::Offset, &sample.data.offset_index),
                (IndexKind::Timestamp, &sample.data.time_index),
                (IndexKind::ProducerSnapshot, &sample.data.producer_snapshot),
                (IndexKind::LeaderEpoch, &sample.data.leader_epochs),
                (IndexKind::Transaction, sample.data.transaction_index.as_ref().unwrap()),
            ] {
                assert_eq!(storage.read_index(&sample.segment, kind).await.unwrap(), expected);
            }
            assert_eq!(sample.verify(&storage, true).await, []);
            loads_finished(&storage).await;
            storage.delete(&sample.segment).await.unwrap();
            assert_eq!((fixture.store.objects.lock().len(), storage.stats().cache_bytes), (0, 0));
        }
    }
}

#[tokio::test]
async fn messages_of_magic_0_round_trip() {
    let body = b"\0\0\xff\xff\xff\xff\xff\xff\xff\xff";
    let crc = ottla_records::crc::crc32(body).to_be_bytes();
    let log =
        (9072..9080i64).flat_map(|offset| [&offset.to_be_bytes()[..], &[0, 0, 0, 14], &crc, body].concat());
    let (_fixture, storage) = Fixture::opened("storage.s3.multipart.upload.part.size=7");
    with_log(log.collect()).upload(&storage).await.assert_readable(&storage).await;
}

#[tokio::test]
async fn heuristic_skips_compressed_batches() {
    for (codec, compressed) in [(Compression::None, true), (Compression::Lz4, false)] {
        let (fixture, mut batch) = (Fixture::new(), BatchBuilder::new(9072).compression(codec, None));
        batch.append(&NewRecord::new(0, None, None));
        with_log(batch.build())
            .upload(&fixture.open("compression.enabled=true compression.heuristic.enabled=true"))
            .await;
        assert_eq!(fixture.manifest()["compression"], compressed);
    }
}

#[tokio::test]
async fn old_key_pairs_decrypt_after_a_rotation() {
    let fixture = Fixture::new();
    let sample = sample(0, &[10]).upload(&fixture.open(FORMS[2])).await;
    let rotated = format!("{} {}", FORMS[2], fixture.key_pair(1));
    sample.assert_readable(&fixture.open(&format!("{rotated} encryption.key.pairs=k0,k1"))).await;
    sample.assert_readable(&fixture.open("encryption.enabled=false")).await;
    for settings in [&rotated, &rotated.replace("=k1", "=k0").replace(".k1.", ".k0."), ""] {
        assert_error(sample.consume(&fixture.open(settings)).await.1, ErrorKind::Denied, "key pair k0");
    }
    let mismatched = fixture.config(&rotated.replace("public1", "public0")).unwrap_err();
    assert_eq!(mismatched.key(), "rsm.config.encryption.key.pairs.k1.private.key.file");
}

#[tokio::test]
async fn segments_are_found_under_the_stored_or_the_configured_prefix() {
    for prefix in ["old-", "new/"] {
        let fixture = Fixture::new();
        let sample = sample(0, &[10]).upload(&fixture.open(&format!("key.prefix=old- {ALL_FIELDS}"))).await;
        let objects = std::mem::take(&mut *fixture.store.objects.lock());
        fixture
            .store
            .objects
            .lock()
            .extend(objects.into_iter().map(|(key, bytes)| (key.replacen("old-", prefix, 1), bytes)));
        let storage = fixture.open("key.prefix=new/");
        storage.forget_upload(&sample.segment).await.unwrap();
        sample.assert_readable(&storage).await;
        assert_eq!(sample.verify(&storage, true).await, []);
        storage.delete(&sample.segment).await.unwrap();
        assert!(fixture.store.objects.lock().is_empty());
    }
}

#[tokio::test]
async fn impossible_manifests_are_rejected() {
    for (pointer, value) in [
        ("/version", json!("2")),
        ("/chunkIndex/type", json!("variable")),
        ("/chunkIndex/originalChunkSize", json!(0)),
        ("/chunkIndex/originalFileSize", json!(1)),
        ("/chunkIndex/transformedChunkSize", json!(u32::MAX)),
        ("/chunkIndex/finalTransformedChunkSize", json!(-1)),
        ("/segmentIndexes/offset/size", json!(u32::MAX)),
        ("/segmentIndexes/leaderEpoch", Value::Null),
    ] {
        let (fixture, storage) = Fixture::opened("");
        let sample = sample(0, &[50_000]).upload(&storage).await;
        fixture.edit_manifest(|manifest| *manifest.pointer_mut(pointer).unwrap() = value);
        let key = fixture.store.find(".rsm-manifest").0;
        assert_error(sample.consume(&storage).await.1, ErrorKind::Corrupt, &key);
        assert_eq!(sample.verify(&storage, false).await, [(FindingKind::Corrupt, key)]);
    }
}
