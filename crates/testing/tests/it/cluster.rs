//! Tests of in-process clusters with a real client.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use ottla_client::{Consumer, Polled, Producer, Properties, ToSend};
use ottla_local_cluster::{View, view};
use ottla_testing::{Cluster, Error};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

const TOPIC: &str = "orders";
const LIMIT: Duration = Duration::from_secs(60);

fn run<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(LIMIT, work).await? })
}

async fn send(servers: &str, value: &str) -> Result<()> {
    send_with_acks(servers, value, "all").await
}

async fn send_with_acks(servers: &str, value: &str, acks: &str) -> Result<()> {
    send_record(servers, None, Some(value), acks).await
}

async fn send_record(servers: &str, key: Option<&str>, value: Option<&str>, acks: &str) -> Result<()> {
    // Short timeouts, so that the client soon gives up on a paused node and tries another.
    let properties = Properties::new()
        .with("acks", acks)
        .with("request.timeout.ms", "1000")
        .with("socket.connection.setup.timeout.ms", "1000");
    let client = ottla_client::Cluster::connect(servers, &properties).await?;
    let producer = Producer::new(client, &properties).await?;
    let [key, value] = [key, value].map(|text| text.map(str::as_bytes));
    let record = ToSend { topic: TOPIC, key, value, ..Default::default() };
    producer.send(&record).await?.await?;
    producer.close(LIMIT).await;
    Ok(())
}

/// Reads `count` values from the beginning, and returns them with the consumer, which is still in its group.
async fn read(servers: &str, group: &str, count: usize) -> Result<(Consumer, Vec<String>)> {
    // The session outlasts every test, so only `advance_time` can expire it.
    let properties = Properties::new()
        .with("group.id", group)
        .with("auto.offset.reset", "earliest")
        .with("session.timeout.ms", "240000");
    let client = ottla_client::Cluster::connect(servers, &properties).await?;
    let mut consumer = Consumer::new(client, &properties)?;
    consumer.subscribe(&[TOPIC])?;
    let mut values = Vec::new();
    while values.len() < count {
        if let Polled::Records(mut fetched) = consumer.poll(Duration::from_secs(1)).await? {
            let end = fetched.for_each(|record| {
                values.push(String::from_utf8_lossy(record.record.value.unwrap_or_default()).into_owned());
                Ok::<(), ()>(())
            });
            end?.map_err(|()| "the closure has no errors")?;
        }
    }
    Ok((consumer, values))
}

fn values(servers: &str, group: &str, count: usize) -> Result<Vec<String>> {
    Ok(run(read(servers, group, count))?.1)
}

/// Returns a node's metadata, or `None` if it does not respond.
fn metadata_of(cluster: &Cluster, id: i32) -> Option<View> {
    let servers = cluster.bootstrap_servers();
    let (_, port) = servers.split(',').nth(id as usize - 1)?.rsplit_once(':')?;
    view(port.parse().ok()?, LIMIT).ok()
}

/// Polls a node's metadata until `look` returns a value.
fn until<T>(cluster: &Cluster, id: i32, description: &str, look: impl Fn(&View) -> Option<T>) -> Result<T> {
    let begun = Instant::now();
    while begun.elapsed() < LIMIT {
        if let Some(found) = metadata_of(cluster, id).as_ref().and_then(&look) {
            return Ok(found);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Err(format!("timed out waiting until {description}; node {id} reports {:?}", metadata_of(cluster, id))
        .into())
}

#[test]
fn acknowledged_records_survive_a_killed_node() -> Result<()> {
    let cluster = Cluster::start(3)?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "one"))?;
    for (id, value) in [(1, "two"), (2, "three"), (3, "four")] {
        cluster.kill(id)?;
        assert!(matches!(cluster.kill(id), Err(Error::NotRunning(_))));
        run(send(&servers, value))?;
        cluster.restart(id)?;
    }
    assert_eq!(values(&servers, "readers", 4)?, ["one", "two", "three", "four"]);
    assert!(matches!(cluster.node(7), Err(Error::NoNode(7))));
    Ok(())
}

#[test]
fn a_cluster_raises_a_low_limit_of_open_files() -> Result<()> {
    // The limit belongs to the process, so another test runs under it in a process of its own.
    let script = r#"ulimit -Sn 64 && exec "$0" --exact cluster::acknowledged_records_survive_a_killed_node"#;
    let output =
        std::process::Command::new("sh").args(["-c", script]).arg(std::env::current_exe()?).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("1 passed"), "{text}");
    Ok(())
}

#[test]
fn a_single_node_comes_back_with_its_data() -> Result<()> {
    let cluster = Cluster::start(1)?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "one"))?;
    // A remaining reference to the killed node must not prevent the restart.
    let _killed = cluster.node(1)?;
    cluster.kill(1)?;
    cluster.restart(1)?;
    run(send(&servers, "two"))?;
    cluster.restart(1)?;
    assert_eq!(values(&servers, "readers", 2)?, ["one", "two"]);
    Ok(())
}

#[test]
fn cluster_recovers_from_a_full_outage() -> Result<()> {
    let cluster = Cluster::start(3)?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "one"))?;
    cluster.node_ids().into_iter().try_for_each(|id| cluster.kill(id))?;
    cluster.restart_all()?;
    assert_eq!(values(&servers, "readers", 1)?, ["one"]);
    Ok(())
}

#[test]
fn a_controlled_shutdown_without_a_quorum_still_waits_for_the_followers() -> Result<()> {
    // These settings keep a killed follower in the ISR.
    let cluster = Cluster::builder()
        .nodes(3)
        .property("ottla.early.fencing.enable", false)
        .property("broker.session.timeout.ms", 600_000)
        .property("replica.lag.time.max.ms", 600_000)
        .start()?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "replicated"))?;
    let leader = until(&cluster, 1, "a leader", |view| Some(view.partition(TOPIC, 0)?.leader))?;
    let followers: Vec<i32> = cluster.node_ids().into_iter().filter(|id| *id != leader).collect();
    cluster.kill(followers[0])?;
    run(send_with_acks(&servers, "not replicated", "1"))?;
    cluster.kill(followers[1])?;
    let begun = Instant::now();
    cluster.stop(leader)?;
    assert!(begun.elapsed() > Duration::from_millis(900), "it stopped after {:?}", begun.elapsed());
    Ok(())
}

/// Returns whether a file of a node's replica has the text, or is being replaced.
fn stores(cluster: &Cluster, id: i32, text: &str) -> bool {
    let files = std::fs::read_dir(cluster.dir().join(format!("node-{id}/data/{TOPIC}-0"))).unwrap();
    let mut logs = files
        .map(|it| it.unwrap().path())
        .filter(|it| it.extension().is_some_and(|it| it == "log" || it == "swap"));
    logs.any(|path| std::fs::read(path).map_or(true, |bytes| String::from_utf8_lossy(&bytes).contains(text)))
}

#[test]
fn a_stopping_follower_that_can_be_elected_catches_up_first() -> Result<()> {
    // The followers get their records late, and stay eligible leader replicas.
    let cluster = Cluster::builder()
        .nodes(3)
        .property("min.insync.replicas", 3)
        .property("replica.fetch.min.bytes", 1_000_000)
        .property("replica.fetch.wait.max.ms", 4_000)
        .property("broker.heartbeat.interval.ms", 100)
        .start()?;
    let put = |value: &str| run(send_with_acks(&cluster.bootstrap_servers(), value, "1"));
    put("first")?;
    let follower = until(&cluster, 1, "a leader", |view| Some(view.partition(TOPIC, 0)?.leader % 3 + 1))?;
    until(&cluster, follower, "the topic is known", |view| view.partition(TOPIC, 0).map(drop))?;
    let mut values = (0..10).map(|round| format!("acknowledged-{round}"));
    let lacking = values.find(|value| {
        put(value).unwrap();
        std::thread::sleep(Duration::from_millis(300));
        !stores(&cluster, follower, value)
    });
    cluster.stop(follower)?;
    assert!(stores(&cluster, follower, &lacking.ok_or("the follower never lags")?));
    Ok(())
}

#[test]
fn a_tombstone_does_not_expire_while_a_replica_is_away() -> Result<()> {
    let cluster = Cluster::builder()
        .nodes(3)
        .property("log.cleanup.policy", "compact")
        .property("log.cleaner.backoff.ms", 20)
        .property("log.cleaner.max.compaction.lag.ms", 50)
        .property("log.cleaner.delete.retention.ms", 0)
        .start()?;
    let servers = cluster.bootstrap_servers();
    let put = |key: &str, value: Option<&str>| run(send_record(&servers, Some(key), value, "all"));
    let compact_away = |id: i32, text: &str| {
        until(&cluster, id, &format!("{text} is compacted away"), |_| {
            put("other", Some("filler")).ok().filter(|()| !stores(&cluster, id, text))
        })
    };
    put("deleted-key", Some("deleted-value"))?;
    let leader = until(&cluster, 1, "a leader", |view| Some(view.partition(TOPIC, 0)?.leader))?;
    let follower = leader % 3 + 1;
    cluster.stop(follower)?;
    assert!(stores(&cluster, follower, "deleted-value"));
    put("deleted-key", None)?;
    // The first compaction sets the delete horizon.
    for _ in 0..3 {
        put("other", Some("replaced"))?;
        compact_away(leader, "replaced")?;
    }
    cluster.restart(follower)?;
    compact_away(follower, "deleted-value")?;
    compact_away(leader, "deleted-key")
}

#[test]
fn clusters_run_in_parallel_and_leave_no_files() -> Result<()> {
    let (one, other) = (Cluster::start(1)?, Cluster::builder().property("num.partitions", 4).start()?);
    assert_ne!((one.cluster_id(), one.bootstrap_servers()), (other.cluster_id(), other.bootstrap_servers()));
    run(send(&one.bootstrap_servers(), "one"))?;
    run(send(&other.bootstrap_servers(), "other"))?;
    let dir = one.dir().to_owned();
    assert!(dir.join("node-1/data/orders-0").exists() && !dir.join("node-1/data/orders-1").exists());
    assert!(other.dir().join("node-1/data/orders-3").exists());
    drop(one);
    assert!(!dir.exists());
    run(read(&other.bootstrap_servers(), "readers", 1)).map(drop)
}

#[test]
fn invalid_property_is_reported() {
    let error = Cluster::builder().property("num.partitions", "many").start().expect_err("it is no number");
    assert!(error.to_string().contains("num.partitions"), "{error}");
}

#[test]
fn advance_time_expires_records_and_sessions() -> Result<()> {
    let cluster = Cluster::start(1)?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "old"))?;
    // A member that stops heartbeating keeps its partition until its session expires.
    drop(run(read(&servers, "readers", 1))?);
    cluster.advance_time(Duration::from_secs(8 * 86_400));
    run(send(&servers, "new"))?;
    assert_eq!(values(&servers, "others", 1)?, ["new"], "records are kept for seven days");
    run(read(&servers, "readers", 1))?;
    Ok(())
}

#[test]
fn full_disk_moves_leadership_to_another_node() -> Result<()> {
    // Let followers write until the disk is completely full. Otherwise acks=all waits 5 s for the ISR to
    // shrink.
    let cluster = Cluster::builder().nodes(3).property("ottla.disk.hold.bytes", 0).start()?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "one"))?;
    let leader =
        |view: &View| view.partition(TOPIC, 0).map(|partition| partition.leader).filter(|id| *id > 0);
    let full = until(&cluster, 1, "a leader", leader)?;
    cluster.fill_disk(full)?;
    until(&cluster, 1, "leadership moves", |view| leader(view).filter(|id| *id != full))?;
    run(send(&servers, "two"))?;
    cluster.free_disk(full)?;
    assert_eq!(values(&servers, "readers", 2)?, ["one", "two"]);
    Ok(())
}

/// Starts three nodes with short failure-detection timeouts.
fn cluster_with_short_timeouts() -> Result<Cluster> {
    let times = [("broker.session.timeout.ms", 1_000), ("broker.heartbeat.interval.ms", 200)];
    let builder =
        times.iter().fold(Cluster::builder().nodes(3), |builder, (key, value)| builder.property(key, value));
    Ok(builder.property("controller.quorum.fetch.timeout.ms", 500).start()?)
}

#[test]
fn paused_node_responds_only_after_resume() -> Result<()> {
    let cluster = Cluster::start(1)?;
    let connect = || {
        let connection = TcpStream::connect(cluster.bootstrap_servers())?;
        connection.set_read_timeout(Some(LIMIT))?;
        std::io::Result::Ok(connection)
    };
    let send_request = |mut to: &TcpStream| to.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 255, 255]);
    let read_response = |mut from: &TcpStream| {
        let mut response = [0; 4096];
        from.read(&mut response).map(|_| response[7])
    };
    let before = connect()?;
    send_request(&before)?;
    assert_eq!(read_response(&before)?, 7, "ApiVersions has its correlation id back");
    cluster.pause(1)?;
    let meanwhile = connect()?;
    for connection in [&before, &meanwhile] {
        send_request(connection)?;
        connection.set_read_timeout(Some(Duration::from_millis(300)))?;
        assert!(read_response(connection).is_err(), "a paused node must not respond");
        connection.set_read_timeout(Some(LIMIT))?;
    }
    cluster.resume(1)?;
    assert_eq!((read_response(&before)?, read_response(&meanwhile)?), (7, 7));
    cluster.pause(1)?;
    cluster.kill(1)?;
    assert!(matches!(cluster.resume(1), Err(Error::NotRunning(1))));
    Ok(())
}

#[test]
fn paused_node_fails_over_and_rejoins() -> Result<()> {
    let cluster = cluster_with_short_timeouts()?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "one"))?;
    // One of the nodes leads the partition, and one leads the quorum.
    for id in cluster.node_ids() {
        cluster.pause(id)?;
        run(send(&servers, "more"))?;
        cluster.resume(id)?;
    }
    assert_eq!(values(&servers, "readers", 4)?, ["one", "more", "more", "more"]);
    Ok(())
}

#[test]
fn isolated_node_is_fenced_and_rejoins() -> Result<()> {
    let cluster = cluster_with_short_timeouts()?;
    let servers = cluster.bootstrap_servers();
    run(send(&servers, "one"))?;
    for id in [1, 2] {
        cluster.cut(id)?;
        until(&cluster, 3, "the node is fenced", |view| (!view.brokers.contains(&id)).then_some(()))?;
        assert_eq!(metadata_of(&cluster, id), None, "no client reaches it");
        run(send(&servers, "more"))?;
        cluster.heal(id)?;
        for queried in [3, id] {
            until(&cluster, queried, "the node rejoins", |view| (view.brokers == [1, 2, 3]).then_some(()))?;
        }
    }
    assert_eq!(values(&servers, "readers", 3)?, ["one", "more", "more"]);
    Ok(())
}

#[test]
fn a_batch_above_100_mib_is_replicated() -> Result<()> {
    let limit = (128 << 20).to_string();
    let cluster = Cluster::builder()
        .nodes(2)
        .property("min.insync.replicas", 2)
        .property("message.max.bytes", &limit)
        .property("socket.request.max.bytes", &limit)
        .start()?;
    run(async {
        let properties = Properties::new().with("max.request.size", &limit).with("buffer.memory", &limit);
        let client = ottla_client::Cluster::connect(&cluster.bootstrap_servers(), &properties).await?;
        let producer = Producer::new(client, &properties).await?;
        let value = vec![0; 101 << 20];
        producer.send(&ToSend { topic: TOPIC, value: Some(&value), ..Default::default() }).await?.await?;
        Ok(())
    })
}
