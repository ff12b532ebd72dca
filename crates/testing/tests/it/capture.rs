//! Tests of `ottla_admin::capture` and `ottla_admin::import` against in-process clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_admin::capture::{Capture, CaptureEvent, CaptureOptions, Resume, SourceTopic, TopicFilter};
use ottla_admin::import::Destination;
use ottla_admin::{Admin, ErrorKind, GroupType, NewTopic, Offsets, all_ok};
use ottla_client::{Cluster, Isolation, OffsetSpec, Producer, Properties, ToSend, TopicPartition};
use ottla_import::importer::Event;
use ottla_import::{PartitionId, Point, Position};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const LIMIT: Duration = Duration::from_secs(120);

fn run(test: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(LIMIT, test).await? })
}

async fn connect(servers: &ottla_testing::Cluster) -> Result<Cluster> {
    Ok(Cluster::connect(&servers.bootstrap_servers(), &Properties::new()).await?)
}

/// Creates the topic `t` with one partition, and writes one batch for each of `count` records.
async fn fill(cluster: &Cluster, replicas: Vec<i32>, count: usize) -> Result<()> {
    let topic = NewTopic::new("t", None, None).assignment(vec![replicas]);
    let topic = topic.configs(vec![("retention.ms".into(), "-1".into())]);
    all_ok(Admin::new(cluster).create_topics(vec![topic], false).await?)?;
    write(&Producer::new(cluster.clone(), &Properties::new()).await?, count).await
}

async fn write(producer: &Producer, count: usize) -> Result<()> {
    for _ in 0..count {
        producer.send(&ToSend { topic: "t", value: Some(b"x"), ..Default::default() }).await?.await?;
    }
    Ok(())
}

fn id() -> PartitionId {
    PartitionId::new("t", 0)
}

fn at(offset: i64) -> Offsets {
    Offsets::from([(TopicPartition::new("t", 0), offset)])
}

/// Starts a capture, and returns it with the topic `t`.
async fn start(cluster: &Cluster) -> Result<(Capture, SourceTopic)> {
    let mut options = CaptureOptions::new(TopicFilter::default());
    options.point_interval = Duration::from_millis(20);
    let mut capture = Capture::start(cluster, options);
    loop {
        if let CaptureEvent::Topics(mut topics) = capture.next().await?
            && let Some(topic) = topics.remove("t")
        {
            return Ok((capture, topic));
        }
    }
}

/// Returns the next event that is not a point.
async fn change(capture: &mut Capture) -> Result<CaptureEvent> {
    loop {
        match capture.next().await? {
            CaptureEvent::Point(_) => {}
            event => return Ok(event),
        }
    }
}

/// Follows `t-0` from `position` up to a point that ends at `end`. The batches must be contiguous, and precede the point.
async fn read_to(capture: &mut Capture, mut position: Position, end: i64) -> Result<Position> {
    loop {
        match capture.next().await? {
            CaptureEvent::Batches { from, end, .. } => {
                assert_eq!(from, position.offset);
                position = end;
            }
            CaptureEvent::Point(point) => {
                let found = point.partition("t", 0).ok_or("the point lacks t-0")?.end_offset;
                assert!(found <= position.offset);
                if found == end {
                    return Ok(position);
                }
            }
            event => return Err(format!("unexpected {event:?}").into()),
        }
    }
}

#[test]
fn a_capture_continues_after_its_leader_is_killed() -> Result<()> {
    let servers = ottla_testing::Cluster::start(3)?;
    run(async {
        let cluster = connect(&servers).await?;
        fill(&cluster, vec![1, 2, 3], 5).await?;
        let (mut capture, _) = start(&cluster).await?;
        capture.seek(&id(), None);
        let position = read_to(&mut capture, Position { offset: 0, last_epoch: None }, 5).await?;
        servers.kill(1)?;
        write(&Producer::new(cluster.clone(), &Properties::new()).await?, 3).await?;
        let end = read_to(&mut capture, position, 8).await?;
        assert!(end.last_epoch > position.last_epoch);
        assert_eq!(capture.source_end(&id()), Some(8));
        Ok(())
    })
}

#[test]
fn a_capture_reports_gaps_lost_tails_and_deleted_topics() -> Result<()> {
    let servers = ottla_testing::Cluster::start(1)?;
    run(async {
        let cluster = connect(&servers).await?;
        let admin = Admin::new(&cluster);
        fill(&cluster, vec![1], 10).await?;
        all_ok(admin.delete_records(&at(4)).await?)?;
        let (mut capture, topic) = start(&cluster).await?;
        let resume =
            |offset, last_epoch| Some(Resume { position: Position { offset, last_epoch }, current_at_ms: 0 });

        capture.seek(&id(), None);
        assert!(matches!(
            change(&mut capture).await?,
            CaptureEvent::Skipped { from: 0, to: 4, is_gap: false, .. }
        ));
        let end = read_to(&mut capture, Position { offset: 4, last_epoch: None }, 10).await?;
        capture.seek(&id(), resume(2, end.last_epoch));
        assert!(matches!(
            change(&mut capture).await?,
            CaptureEvent::Skipped { from: 2, to: 4, is_gap: true, .. }
        ));
        for last_epoch in [end.last_epoch, None, Some(99)] {
            capture.seek(&id(), resume(12, last_epoch));
            let event = capture.next().await?;
            assert!(
                matches!(event, CaptureEvent::Diverged { source, .. } if source.offset == 10),
                "{event:?}"
            );
        }

        admin.delete_topic_by_id(topic.id).await?;
        assert!(matches!(capture.next().await?, CaptureEvent::Topics(topics) if topics.is_empty()));
        assert!(matches!(capture.next().await?, CaptureEvent::Point(point) if point.topics.is_empty()));
        Ok(())
    })
}

/// Copies until the destination has a point with all of `end` offsets and the offsets of a group.
async fn copy(capture: &mut Capture, destination: &mut Destination, end: i64) -> Result<Point> {
    let mut found = None;
    loop {
        if let Some(point) = found.take_if(|point| destination.importer().has(point)) {
            return Ok(point);
        }
        tokio::select! {
            event = capture.next() => match event? {
                CaptureEvent::Batches { partition, from, batches, .. } => {
                    destination.importer().append(&partition, from, batches)?;
                }
                CaptureEvent::Point(point) => {
                    let is_complete = point.partition("t", 0).is_some_and(|it| it.end_offset == end);
                    found = Some(point).filter(|point| is_complete && !point.groups.is_empty());
                }
                event => return Err(format!("unexpected {event:?}").into()),
            },
            event = destination.next() => match event {
                Some(Event::Position(id, position)) => {
                    capture.seek(&id, position.map(|position| Resume { position, current_at_ms: 0 }));
                }
                Some(event) => return Err(format!("unexpected {event:?}").into()),
                None => {}
            },
        }
    }
}

#[test]
fn a_released_copy_has_the_same_offsets_and_no_open_transaction() -> Result<()> {
    let servers = (ottla_testing::Cluster::start(1)?, ottla_testing::Cluster::start(3)?);
    run(async {
        let (source, target) = (connect(&servers.0).await?, connect(&servers.1).await?);
        fill(&source, vec![1], 5).await?;
        let admin = Admin::new(&source);
        all_ok(
            admin.alter_group_offsets(GroupType::Classic, "g", &at(3), &admin.topic_index().await?).await?,
        )?;
        let open = Producer::new(source.clone(), &Properties::new().with("transactional.id", "open")).await?;
        open.init_transactions().await?;
        open.begin_transaction()?;
        write(&open, 2).await?;

        let (mut capture, mut topic) = start(&source).await?;
        topic.replication_factor = 3;
        let mut destination = Destination::connect(&target).await?;
        let plans = BTreeMap::from([("t".to_owned(), destination.plan(&topic))]);
        for _ in 0..2 {
            destination.prepare("mirror.a", &plans).await.remove("t").ok_or("no result")??;
        }
        let taken = destination.prepare("mirror.b", &plans).await.remove("t").ok_or("no result")?;
        assert_eq!(taken.map_err(|error| error.kind()), Err(ErrorKind::Failed));
        assert_eq!(destination.topics().await?["t"].configs, topic.configs);

        let point = copy(&mut capture, &mut destination, 7).await?;
        destination.importer().release(&point)?;
        loop {
            match destination.next().await {
                Some(Event::Released) => break,
                Some(event) => return Err(format!("unexpected {event:?}").into()),
                None => {}
            }
        }
        assert_eq!(Admin::new(&target).group_offsets(GroupType::Classic, "g", None).await?.offsets, at(3));
        let late = Destination::connect(&target).await?.sync_offsets(&point).await;
        assert!(late.is_err_and(|error| error.to_string().contains("another import state")));
        let partition = TopicPartition::new("t", 0);
        let stable =
            target.list_offsets(&[(partition.clone(), OffsetSpec::Latest)], Isolation::ReadCommitted).await?;
        // The seven records, and the marker that aborts the last two.
        assert_eq!(stable[&partition].map(|it| it.offset), Ok(8));
        Ok(())
    })
}
