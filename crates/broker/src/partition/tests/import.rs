//! Import commands in the write queue of a log directory.

use std::time::Duration;

use ottla_import::command::{Command, Report, Request, Verdict};
use ottla_import::{EPOCH_JUMP, ImportState, PartitionPoint, Phase};
use tokio::time::Instant;

use super::*;

fn enter(replica: &mut Replica, phase: Phase, leader_epoch: i32, isr: &[i32]) {
    let state = ImportState::new(phase, "restore.a", TOPIC);
    replica.config = Arc::new(TopicConfig::clone(&replica.config).with_import(Some(state)));
    replica.lead(leader_epoch, isr);
}

async fn run(replica: &Replica, command: Command, timeout_s: u64) -> Result<Report, AppendRejection> {
    let queued =
        replica.partition.queue_import(&Request::new(TOPIC, "restore.a", command).encode().concat())?;
    let after = |seconds| Instant::now() + Duration::from_secs(seconds);
    queued.run(after(600), after(timeout_s)).await
}

fn append_at(end_offset: i64) -> Command {
    let mut batch = BatchBuilder::new(end_offset).leader_epoch(1);
    batch.append(&NewRecord::new(1, None, Some(b"copied")));
    Command::Append { end_offset, batches: vec![batch.build().into()] }
}

#[tokio::test]
async fn an_append_waits_for_the_isr() {
    let (_paths, [mut one, two, _]) = three();
    enter(&mut one, Phase::Copying, 9, &[1, 2]);
    two.follow(&one, 9);
    two.fetch(&one).unwrap();
    let unreplicated = run(&one, append_at(0), 0).await;
    assert!(matches!(unreplicated, Err(AppendRejection::Code(ErrorCode::RequestTimedOut))));
    (0..2).for_each(|_| two.fetch(&one).unwrap());
    let report = run(&one, Command::Append { end_offset: 1, batches: Vec::new() }, 600).await.unwrap();
    assert_eq!((report.verdict, report.high_watermark), (Verdict::Done, 1));
    assert_eq!(run(&two, Command::Inspect, 600).await.unwrap().last_epoch, Some(1));
}

#[tokio::test]
async fn finish_settles_after_its_flush() {
    let (_paths, [mut one, ..]) = three();
    enter(&mut one, Phase::Copying, 9, &[1]);
    for offset in 0..2 {
        assert_eq!(run(&one, append_at(offset), 600).await.unwrap().high_watermark, offset + 1);
    }
    enter(&mut one, Phase::Releasing, 9 + EPOCH_JUMP, &[1]);
    let report = run(&one, Command::Finish(PartitionPoint::new(0, 1)), 600).await.unwrap();
    assert_eq!((report.verdict, report.end_offset), (Verdict::NeedsEpoch, 1));
    assert_eq!(one.partition.checkpoints().map(|it| it.recovery_point), Some(1));
    enter(&mut one, Phase::Releasing, 10 + EPOCH_JUMP, &[1]);
    let report = run(&one, Command::Finish(PartitionPoint::new(0, 1)), 600).await.unwrap();
    assert_eq!(report.verdict, Verdict::Done);
}

#[test]
fn a_command_for_an_earlier_topic_of_the_name_is_rejected() {
    let (_path, partitions) = led(1);
    let request = Request::new(Uuid::from_u128(1), "restore.a", Command::Inspect).encode().concat();
    let queued = partitions[0].queue_import(&request);
    assert!(matches!(queued, Err(AppendRejection::Code(ErrorCode::InconsistentTopicId))));
}
