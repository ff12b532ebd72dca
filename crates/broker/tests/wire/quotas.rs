//! Client quotas: `throttle_time_ms` in responses, and muting of throttled connections.

#[cfg(target_os = "linux")]
use std::io::{Read as _, Write as _};
#[cfg(target_os = "linux")]
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use ottla_protocol::ApiKey;
use ottla_protocol::ErrorCode;
use ottla_protocol::frame::RequestHead;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::share_fetch_request::{
    FetchPartition as ShareFetchPartition, FetchTopic as ShareFetchTopic,
};
use ottla_protocol::messages::{
    AlterClientQuotasRequest, CreateTopicsRequest, DescribeClientQuotasRequest, FetchRequest, FetchResponse,
    MetadataRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, WriteTxnMarkersRequest,
};
use ottla_protocol::wire::Message;
use ottla_records::Compression;
#[cfg(target_os = "linux")]
use socket2::{Domain, Socket, Type};

use crate::fetch::part;
use crate::metrics::metrics;
use crate::offsets::find_group;
use crate::support::{
    Client, LONG_WAIT_MS, Server, TEST_TIMEOUT, code, large, produce, wait_until, with_head,
};

/// Limits the burst to one full quota window.
const WINDOWS: &str = "quota.window.num=2\ncontroller.quota.window.num=2";

/// Sets or removes an entity's quota.
pub(crate) fn alter(server: &Server, entity: &[(&str, Option<&str>)], key: &str, value: Option<f64>) -> i16 {
    let named = |(kind, name): &(&str, Option<&str>)| EntityData {
        entity_type: (*kind).to_owned(),
        entity_name: name.map(str::to_owned),
    };
    let op = OpData { key: key.to_owned(), value: value.unwrap_or(0.0), remove: value.is_none() };
    let entry = EntryData { entity: entity.iter().map(named).collect(), ops: vec![op] };
    let request = AlterClientQuotasRequest { entries: vec![entry], validate_only: false };
    // As the client `test`, this request could be charged to the quota that it sets.
    let head = RequestHead {
        api: ApiKey::AlterClientQuotas,
        version: 1,
        correlation_id: 1,
        client_id: Some("admin"),
    };
    let mut client = server.client();
    client.write(&with_head(head, &request.to_vec(1).unwrap()));
    client.receive::<AlterClientQuotasRequest>(1).1.entries[0].error_code
}

pub(crate) const CLIENT: [(&str, Option<&str>); 1] = [("client-id", Some("test"))];

/// Appends a batch of about `bytes` and returns `throttle_time_ms`.
fn write(client: &mut Client, bytes: usize) -> i32 {
    let reply = client.call(11, &produce("t", 0, -1, large(bytes, Compression::None)));
    assert_eq!(reply.responses[0].partition_responses[0].error_code, 0);
    reply.throttle_time_ms
}

#[test]
fn a_throttled_producer_gets_its_response_and_is_then_muted() {
    let server = Server::with(WINDOWS).with_topic("t", 1);
    let mut client = server.client();
    assert_eq!(write(&mut client, 50_000), 0, "nobody has a quota");
    assert_eq!(alter(&server, &CLIENT, "producer_byte_rate", Some(10_000.0)), 0);
    assert_eq!(write(&mut client, 5_000), 0);
    let began = Instant::now();
    let throttle_ms = write(&mut client, 20_000);
    assert!((400..2_000).contains(&throttle_ms), "{throttle_ms}");
    // The next request on this connection is delayed.
    write(&mut client, 10);
    assert!(began.elapsed() >= Duration::from_millis(throttle_ms as u64), "{:?}", began.elapsed());
    assert_eq!(alter(&server, &CLIENT, "producer_byte_rate", None), 0);
    assert_eq!(write(&mut client, 500_000), 0, "the quota is gone");
    // The throttle time is now far beyond the hang guard. Neither the response nor other connections wait for it.
    assert_eq!(alter(&server, &CLIENT, "producer_byte_rate", Some(100.0)), 0);
    assert!(write(&mut client, 100_000) > LONG_WAIT_MS);
    server.assert_serves();
}

#[test]
fn acks_0_is_throttled_too() {
    let server = Server::with(WINDOWS).with_topic("t", 1);
    assert_eq!(alter(&server, &[("user", None)], "producer_byte_rate", Some(10_000.0)), 0);
    let mut client = server.client();
    let began = Instant::now();
    client.send(11, &produce("t", 0, 0, large(20_000, Compression::None)));
    write(&mut client, 10);
    assert!(began.elapsed() >= Duration::from_millis(900), "{:?}", began.elapsed());
}

#[test]
fn request_quota_throttles_for_at_most_one_window() {
    // Enough windows that the usage stays in the metrics for the whole test.
    let server = Server::with("quota.window.num=600").with_topic("t", 1);
    // Less than any request takes.
    assert_eq!(alter(&server, &CLIENT, "request_percentage", Some(1e-9)), 0);
    let used = || {
        let name = "kafka_server_quota_request_time{resource=\"Request\",user=\"\",clientId=\"test\"}";
        metrics(&server).get(name).copied().unwrap_or(0.0)
    };
    let mut client = server.client();
    client.send(11, &produce("t", 0, 0, large(10, Compression::None)));
    client.call(1, &WriteTxnMarkersRequest::default());
    assert_eq!(used(), 0.0, "acks=0 and inter-broker requests are exempt");
    let began = Instant::now();
    assert_eq!(client.call(9, &MetadataRequest::default()).throttle_time_ms, 1_000);
    assert!(used() > 0.0);
    assert_eq!(alter(&server, &CLIENT, "request_percentage", None), 0);
    assert_eq!(client.call(9, &MetadataRequest::default()).throttle_time_ms, 0, "the quota is gone");
    assert!(began.elapsed() >= Duration::from_secs(1), "{:?}", began.elapsed());
}

fn fetch(client: &mut Client, (session_id, session_epoch): (i32, i32)) -> FetchResponse {
    let parts = if session_epoch == 0 { vec![part("t", 0, 0)] } else { Vec::new() };
    client.call(11, &FetchRequest { min_bytes: 1, session_id, session_epoch, ..crate::fetch::fetch(&parts) })
}

#[test]
fn a_throttled_consumer_gets_an_empty_response_and_the_records_later() {
    let server = Server::with(WINDOWS).with_topic("t", 1);
    write(&mut server.client(), 8_000);
    assert_eq!(alter(&server, &CLIENT, "consumer_byte_rate", Some(10_000.0)), 0);
    let mut client = server.client();
    let size = |reply: &FetchResponse| {
        let partitions = reply.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.filter_map(|data| data.records.as_ref()).map(|records| records.len()).sum::<usize>()
    };
    let first = fetch(&mut client, (0, 0));
    assert!(first.throttle_time_ms == 0 && size(&first) > 8_000 && first.session_id != 0, "{first:?}");
    // More is produced, and fetched while still over the quota.
    write(&mut server.client(), 8_000);
    // On a stalled machine the rate has dropped again, so repeat until a fetch is throttled.
    let (start, mut epoch) = (Instant::now(), 1);
    let (began, empty) = loop {
        let began = Instant::now();
        let response = fetch(&mut client, (first.session_id, epoch));
        epoch += 1;
        if response.throttle_time_ms > 0 {
            break (began, response);
        }
        assert!(start.elapsed() < TEST_TIMEOUT, "no fetch is throttled");
    };
    assert_eq!((empty.error_code, empty.session_id, size(&empty)), (0, first.session_id, 0));
    let more = loop {
        let more = fetch(&mut client, (first.session_id, epoch));
        if more.throttle_time_ms == 0 && size(&more) > 0 {
            break more;
        }
        assert!(began.elapsed() < TEST_TIMEOUT, "it never comes");
        epoch += 1;
    };
    assert!(size(&more) > 8_000);
    assert!(began.elapsed() >= Duration::from_millis(empty.throttle_time_ms as u64));
}

#[test]
fn batch_larger_than_the_quota_burst_is_still_read() {
    let server = Server::with(WINDOWS).with_topic("t", 1);
    write(&mut server.client(), 50_000);
    assert_eq!(alter(&server, &CLIENT, "consumer_byte_rate", Some(10_000.0)), 0);
    let reply = fetch(&mut server.client(), (0, 0));
    assert!(reply.throttle_time_ms == 0 && !reply.responses.is_empty());
}

#[test]
fn controller_mutation_quota_rejects_excess_requests() {
    // A burst of two mutations, refilled so slowly that the test's own duration does not matter.
    let server = Server::with(&format!("{WINDOWS}\ncontroller.quota.window.size.seconds=1000"));
    assert_eq!(alter(&server, &[("user", Some("ANONYMOUS"))], "controller_mutation_rate", Some(0.001)), 0);
    let create = |version: i16, name: &str, partitions: i32| {
        let topic = CreatableTopic {
            name: name.to_owned(),
            num_partitions: partitions,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
        let reply = server.client().call(version, &request);
        (reply.topics[0].error_code, reply.throttle_time_ms)
    };
    assert_eq!(create(7, "many", 10), (0, 0), "it may overdraw");
    let (error, throttle_ms) = create(7, "one", 1);
    assert_eq!(error, code(ErrorCode::ThrottlingQuotaExceeded));
    assert!((6_000_000..=8_000_000).contains(&throttle_ms), "{throttle_ms}");
    let (error, throttle_ms) = create(5, "old", 1);
    assert!(error == 0 && throttle_ms > 7_000_000, "an old client gets it, and rests: {throttle_ms}");
}

#[test]
fn invalid_quotas_are_rejected_and_valid_ones_described() {
    let server = Server::start();
    let invalid = code(ErrorCode::InvalidRequest);
    assert_eq!(alter(&server, &CLIENT, "producer_byte_rate", Some(-1.0)), invalid);
    assert_eq!(alter(&server, &CLIENT, "no_such_rate", Some(1.0)), invalid);
    assert_eq!(alter(&server, &[("ip", Some("no host"))], "connection_creation_rate", Some(1.0)), invalid);
    assert_eq!(alter(&server, &[("ip", Some("127.0.0.1"))], "connection_creation_rate", Some(1_000.0)), 0);
    let all = server.client().call(1, &DescribeClientQuotasRequest::default()).entries.unwrap();
    assert_eq!(all.len(), 1);
    assert_eq!(
        (all[0].values[0].key.as_str(), all[0].values[0].value),
        ("connection_creation_rate", 1_000.0)
    );
}

/// A member of a share group.
const MEMBER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

#[test]
fn a_share_fetch_over_quota_returns_records_and_is_then_muted() {
    let state = "share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1";
    let server = Server::with(&format!("{WINDOWS}\n{state}"));
    let topic_id = server.topic("t", 1, &[]);
    assert_eq!(alter(&server, &CLIENT, "consumer_byte_rate", Some(40_000.0)), 0);
    let mut client = server.client();
    let joining = ShareGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: MEMBER.to_owned(),
        subscribed_topic_names: Some(vec!["t".to_owned()]),
        ..Default::default()
    };
    find_group(&mut client, "g");
    wait_until("the group has a coordinator", || client.call(1, &joining).error_code == 0);
    let mut send = |epoch: i32| {
        let partition = ShareFetchPartition { partition_index: 0, ..Default::default() };
        let topic = ShareFetchTopic { topic_id, partitions: vec![partition] };
        let request = ShareFetchRequest {
            group_id: Some("g".to_owned()),
            member_id: Some(MEMBER.to_owned()),
            share_session_epoch: epoch,
            max_wait_ms: 100,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 100,
            batch_size: 100,
            topics: if epoch == 0 { vec![topic] } else { Vec::new() },
            ..Default::default()
        };
        client.call(1, &request)
    };
    assert_eq!(send(0).error_code, 0);
    // The group reads only records produced after it is initialized, which takes a moment.
    let read = (1..600).find_map(|epoch| {
        write(&mut server.client(), 130_000);
        let began = Instant::now();
        let reply = send(epoch);
        let partition = reply.responses.first().and_then(|topic| topic.partitions.first());
        let records = partition.and_then(|partition| partition.records.as_bytes()).map(|it| it.len());
        records.filter(|bytes| *bytes > 0).map(|bytes| (epoch, bytes, reply.throttle_time_ms, began))
    });
    let (epoch, bytes, throttle_ms, began) = read.expect("records for the group");
    // Less than the time that these bytes take at 40 bytes per millisecond, but more than the windows can absorb.
    let expected = 200..bytes as i32 / 40;
    assert!(bytes >= 130_000 && expected.contains(&throttle_ms), "{bytes} bytes, {throttle_ms} ms");
    send(epoch + 1);
    assert!(began.elapsed().as_millis() + 50 >= throttle_ms as u128, "{:?}", began.elapsed());
}

/// Opens 20 connections from this address in quick succession and counts those that are served.
#[cfg(target_os = "linux")]
fn served(from: [u8; 4], to: SocketAddr) -> usize {
    let connect = || {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from((from, 0)).into()).unwrap();
        socket.connect(&to.into()).unwrap();
        let mut stream = TcpStream::from(socket);
        // A connection that is already closed was not accepted.
        let _ = stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff]);
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        stream
    };
    let mut open: Vec<TcpStream> = std::iter::repeat_with(connect).take(20).collect();
    // A throttled connection is closed without a response, after one window at most.
    open.iter_mut().filter_map(|stream| stream.read_exact(&mut [0; 8]).ok()).count()
}

#[test]
#[cfg(target_os = "linux")]
fn connection_rate_quota_on_a_controller_exempts_cluster_nodes() {
    let server = Server::with(WINDOWS);
    let controller = server.at("CONTROLLER");
    assert_eq!(served([127, 0, 0, 2], controller), 20, "nobody has a quota");
    assert_eq!(alter(&server, &[("ip", None)], "connection_creation_rate", Some(2.0)), 0);
    // The nodes' addresses must be resolved first.
    wait_until("other addresses are throttled", || served([127, 0, 0, 2], controller) <= 6);
    assert_eq!(served([127, 0, 0, 1], controller), 20, "a node is there");
    // These metrics cover only the last two windows, so read them right after new connections.
    wait_until("the metrics show the throttled connections", || {
        served([127, 0, 0, 2], controller);
        let all = metrics(&server);
        let of = |name: &str, listener: &str| {
            all[&format!("kafka_server_socket_server_metrics_{name}{{listener=\"{listener}\"}}")]
        };
        assert_eq!(of("ip_connection_accept_throttle_time", "PLAINTEXT"), 0.0);
        of("ip_connection_accept_throttle_time", "CONTROLLER") > 0.0
            && of("connection_accept_rate", "CONTROLLER") > 2.0
    });
}
