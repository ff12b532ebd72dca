//! Tests of `ottla-client` as a member of a consumer group (KIP-848).

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::{Consumer, Polled, Producer, Properties, ToSend};
use ottla_testing::Cluster;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "orders";
const PARTITIONS: usize = 4;
const LIMIT: Duration = Duration::from_secs(60);

fn run(test: impl AsyncFnOnce(&str) -> Result<()>) -> Result<()> {
    let cluster = Cluster::builder().property("num.partitions", PARTITIONS).start()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(LIMIT, test(&cluster.bootstrap_servers())).await? })
}

/// Produces one record to each partition.
async fn send(servers: &str) -> Result<()> {
    let properties = Properties::new();
    let producer =
        Producer::new(ottla_client::Cluster::connect(servers, &properties).await?, &properties).await?;
    for partition in 0..PARTITIONS as i32 {
        let record =
            ToSend { topic: TOPIC, partition: Some(partition), value: Some(b"x"), ..Default::default() };
        producer.send(&record).await?.await?;
    }
    producer.close(LIMIT).await;
    Ok(())
}

async fn member(servers: &str, max_poll_ms: &str) -> Result<Consumer> {
    let properties = Properties::new()
        .with("group.id", "g")
        .with("group.protocol", "consumer")
        .with("auto.offset.reset", "earliest")
        .with("max.poll.interval.ms", max_poll_ms);
    let mut consumer =
        Consumer::new(ottla_client::Cluster::connect(servers, &properties).await?, &properties)?;
    consumer.subscribe(&[TOPIC])?;
    Ok(consumer)
}

/// Polls all members until each has the expected number of partitions and `records` have been read. Checks
/// that no partition has two owners and no record is delivered twice.
async fn settle(
    members: &mut [Consumer],
    each: usize,
    read: &mut BTreeSet<(i32, i64)>,
    records: usize,
) -> Result<()> {
    while read.len() < records || members.iter().any(|member| member.assignment().len() != each) {
        for at in 0..members.len() {
            if let Polled::Records(fetched) = members[at].poll(Duration::from_millis(10)).await? {
                for (partition, first, next) in fetched.partitions() {
                    assert!(
                        (first..next).all(|offset| read.insert((partition.partition, offset))),
                        "{partition}"
                    );
                }
            }
            let owned: Vec<_> = members.iter().flat_map(Consumer::assignment).collect();
            assert_eq!(owned.len(), owned.iter().collect::<BTreeSet<_>>().len(), "{owned:?}");
        }
    }
    Ok(())
}

#[test]
fn reassigned_partitions_resume_at_their_offsets() -> Result<()> {
    run(async |servers| {
        let (mut members, mut read) = (vec![member(servers, "300000").await?], BTreeSet::new());
        send(servers).await?;
        settle(&mut members, PARTITIONS, &mut read, PARTITIONS).await?;
        members.push(member(servers, "300000").await?);
        settle(&mut members, PARTITIONS / 2, &mut read, PARTITIONS).await?;
        send(servers).await?;
        settle(&mut members, PARTITIONS / 2, &mut read, 2 * PARTITIONS).await?;
        members.remove(0).close().await?;
        send(servers).await?;
        settle(&mut members, PARTITIONS, &mut read, 3 * PARTITIONS).await
    })
}

#[test]
fn a_member_that_does_not_poll_loses_its_partitions_and_joins_again() -> Result<()> {
    run(async |servers| {
        send(servers).await?;
        let mut members = [member(servers, "5000").await?];
        settle(&mut members, PARTITIONS, &mut BTreeSet::new(), 0).await?;
        let id = members[0].member_id().to_owned();
        let offsets = [(members[0].assignment().remove(0), zero())];
        while members[0].commit_offsets(&offsets).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        while !matches!(members[0].poll(Duration::from_millis(10)).await?, Polled::Lost(all) if all.len() == PARTITIONS)
        {
        }
        settle(&mut members, PARTITIONS, &mut BTreeSet::new(), PARTITIONS).await?;
        assert_eq!(members[0].member_id(), id);
        Ok(())
    })
}

fn zero() -> ottla_client::Committed {
    ottla_client::Committed { offset: 0, leader_epoch: -1, metadata: String::new() }
}
