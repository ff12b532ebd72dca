//! Finding segments without their metadata, choosing a history, and copying it.

use std::ops::Range;
use std::sync::Arc;

use ottla_records::control::end_transaction_batch;
use ottla_records::{BatchBuilder, BatchIter, NewRecord};
use ottla_remote_storage::*;
use uuid::Uuid;

use crate::support::{FORMS, Fixture, sample};

/// Uploads one record for each offset, whose value is its leader epoch. `epochs` is the uploader's whole checkpoint.
/// `special` may replace batches.
async fn upload_with(
    storage: &RemoteStorage,
    offsets: Range<i64>,
    epochs: &[(i32, i64)],
    special: impl Fn(i64) -> Option<Vec<u8>>,
    aborted: Option<[i64; 4]>,
) {
    let epoch_at = |offset| epochs.iter().rfind(|(_, start)| *start <= offset).unwrap_or(&epochs[0]).0;
    let plain = |offset| {
        let mut batch = BatchBuilder::new(offset).leader_epoch(epoch_at(offset));
        batch.append(&NewRecord::new(offset, None, Some(&[epoch_at(offset) as u8])));
        batch.build()
    };
    let log: Vec<u8> =
        offsets.clone().flat_map(|offset| special(offset).unwrap_or_else(|| plain(offset))).collect();
    let partition = TopicIdPartition::new("my-orders", Uuid::from_u128(5), 0);
    let mut segment =
        RemoteSegment::new(partition, Uuid::new_v4(), offsets.start, offsets.end - 1, log.len() as u32);
    segment.leader_epochs = offsets.clone().map(|offset| (epoch_at(offset), offset)).collect();
    segment.leader_epochs.dedup_by_key(|(epoch, _)| *epoch);
    let mut data = SegmentData::new(Arc::new(log));
    let lines: String = epochs.iter().map(|(epoch, start)| format!("{epoch} {start}\n")).collect();
    data.leader_epochs = format!("0\n{}\n{lines}", epochs.len()).into();
    // One entry, for the last record.
    data.time_index =
        [&(offsets.end - 1).to_be_bytes()[..], &(offsets.count() as u32 - 1).to_be_bytes()].concat().into();
    data.transaction_index = aborted
        .map(|fields| [0, 0].into_iter().chain(fields.into_iter().flat_map(i64::to_be_bytes)).collect());
    storage.upload(&segment, data).await.unwrap();
}

async fn upload(storage: &RemoteStorage, offsets: Range<i64>, epochs: &[(i32, i64)]) {
    upload_with(storage, offsets, epochs, |_| None, None).await;
}

async fn history(storage: &RemoteStorage, include_deleted: bool) -> History {
    let stored = storage.inventory(|partition, _| partition.topic_id == Uuid::from_u128(5)).await.unwrap();
    storage.history(&stored, include_deleted).await.unwrap().unwrap()
}

/// Copies a history as another cluster, and checks the copies' objects.
async fn copy(fixture: &Fixture, form: &str, history: &History) -> (RemoteStorage, Vec<Arc<RemoteSegment>>) {
    let storage = fixture.open_as("new", fixture.config(form).unwrap());
    let target = TopicIdPartition::new("copy", Uuid::from_u128(6), 0);
    let existing = storage.inventory(|partition, _| *partition == target).await.unwrap();
    let copies =
        storage.copy_history(&storage, history, &target, &existing, fixture.dir.path()).await.unwrap();
    let findings = storage.verify(&copies, true).await.unwrap();
    assert!(findings.iter().all(|finding| finding.kind == FindingKind::Orphaned), "{findings:?}");
    (storage, copies)
}

/// Returns the offset and the first byte of the value of each record in the copies, without repetitions.
async fn records(storage: &RemoteStorage, copies: &[Arc<RemoteSegment>]) -> Vec<(i64, u8)> {
    let mut records = Vec::new();
    for copy in copies {
        let read = storage
            .read(&ReadRequest::new(copy, copy.start_offset..copy.next_offset(), 1 << 20))
            .await
            .unwrap();
        for batch in BatchIter::verified(&read.records).map(Result::unwrap) {
            assert_eq!(batch.header().partition_leader_epoch, 0);
            // The value is followed by the number of headers.
            records.push((batch.header().base_offset, batch.bytes()[batch.bytes().len() - 2]));
        }
    }
    records.sort_unstable();
    records.dedup();
    records
}

#[tokio::test]
async fn a_copy_has_only_the_latest_history_in_every_form() {
    for form in FORMS {
        let fixture = Fixture::new();
        let storage = fixture.open(form);
        upload(&storage, 0..10, &[(1, 0)]).await;
        upload(&storage, 5..20, &[(1, 0), (2, 8)]).await;
        upload(&storage, 20..40, &[(1, 0), (2, 8), (3, 25)]).await;
        // An unclean leader had the records before offset 15, and its first upload starts there.
        upload(&storage, 15..30, &[(1, 0), (2, 8), (4, 15)]).await;
        let history = history(&storage, false).await;
        assert_eq!((history.offsets.clone(), history.gaps.len()), (0..30, 0));
        assert_eq!(history.discarded_epochs, [1, 2, 3]);

        let (storage, copies) = copy(&fixture, form, &history).await;
        let epoch_at =
            |offset| [(15, 4), (8, 2), (0, 1)].into_iter().find(|(start, _)| offset >= *start).unwrap().1;
        assert_eq!(
            records(&storage, &copies).await,
            (0..30).map(|offset| (offset, epoch_at(offset))).collect::<Vec<_>>()
        );
        assert_eq!(copies.iter().map(|copy| copy.max_timestamp_ms).collect::<Vec<_>>(), [7, 14, 29]);

        let stored = storage.inventory(|_, _| true).await.unwrap().len();
        let again = copy(&fixture, form, &history).await.1;
        assert!(again.iter().map(|it| it.id).eq(copies.iter().map(|it| it.id)));
        assert_eq!(storage.inventory(|_, _| true).await.unwrap().len(), stored);
    }
}

#[tokio::test]
async fn deleted_records_return_only_on_request() {
    let fixture = Fixture::new();
    let storage = fixture.open("");
    upload(&storage, 0..10, &[(1, 0), (2, 4)]).await;
    upload(&storage, 10..20, &[(1, 0), (2, 4)]).await;
    upload(&storage, 20..30, &[(2, 13), (5, 22)]).await;
    let kept = history(&storage, false).await;
    assert_eq!((kept.offsets.clone(), kept.deleted_segments, kept.segments()), (13..30, 1, 2));
    let all = history(&storage, true).await;
    assert_eq!((all.offsets.clone(), all.gaps.len(), all.discarded_epochs.len()), (0..30, 0, 0));
}

#[tokio::test]
async fn transactions_whose_markers_are_lost_are_aborted() {
    let fixture = Fixture::new();
    let storage = fixture.open("");
    let special = |offset| {
        let producer = [(1, 70), (2, 71), (4, 72), (22, 73)].into_iter().find(|(at, _)| *at == offset);
        let Some((_, id)) = producer else {
            return (offset == 3).then(|| end_transaction_batch(3, 1, 3, (71, 0), false, 0));
        };
        let mut batch = BatchBuilder::new(offset).leader_epoch(1).producer(id, 0, 0).transactional(true);
        batch.append(&NewRecord::new(offset, None, Some(b"t")));
        Some(batch.build())
    };
    upload_with(&storage, 0..10, &[(1, 0)], special, Some([71, 2, 3, 1])).await;
    upload_with(&storage, 20..30, &[(1, 0)], special, None).await;
    let history = history(&storage, false).await;
    assert_eq!(
        (history.gaps.first(), history.undecided_transactions(), history.next_offset()),
        (Some(&(10..20)), 3, 31)
    );

    let (storage, copies) = copy(&fixture, "", &history).await;
    assert_eq!(copies[0].next_offset(), copies[1].start_offset);
    let mut aborted = Vec::new();
    for copy in &copies {
        let index = std::future::poll_fn(|context| storage.poll_aborted_transactions(copy, context.waker()))
            .await
            .unwrap();
        aborted.extend(
            index.iter().map(|it| [it.producer_id, it.first_offset, it.last_offset, it.last_stable_offset]),
        );
    }
    assert_eq!(aborted, [[71, 2, 3, 1], [70, 1, 10, 4], [72, 4, 11, 12], [73, 22, 30, 31]]);
    let offsets: Vec<i64> = records(&storage, &copies).await.into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(offsets, (0..12).chain(20..31).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_manifest_of_the_plug_in_gives_the_metadata_and_a_damaged_one_a_reason() {
    let fixture = Fixture::new();
    let storage = fixture.open("");
    let uploaded = sample(100, &[10, 10]).with_aborted([1, 100, 101, 102]).upload(&storage).await;
    let only = async || storage.inventory(|_, _| true).await.unwrap().pop().unwrap();
    fixture.edit_manifest(|manifest| {
        let description = manifest["remoteLogSegmentMetadata"].as_object_mut().unwrap();
        description.retain(|field, _| !["ottla", "txnIdxEmpty"].contains(&field.as_str()));
    });
    let stored = only().await;
    assert_eq!((stored.metadata.clone().unwrap(), &stored.cluster_id), (uploaded.segment, &None));
    assert_eq!(copy(&fixture, "", &history(&storage, false).await).await.1.len(), 1);
    storage
        .delete_stored(
            &storage.inventory(|it, _| &*it.topic == "copy").await.unwrap()[0],
            DeletionReason::Pruned,
        )
        .await
        .unwrap();

    for (field, value) in [("endOffset", 99), ("startOffset", 0)] {
        fixture.edit_manifest(|manifest| manifest["remoteLogSegmentMetadata"][field] = value.into());
        assert_eq!(only().await.metadata.unwrap_err().kind(), ErrorKind::Corrupt, "{field}");
    }
    assert!(storage.history(&[only().await], true).await.unwrap().is_none());
}
