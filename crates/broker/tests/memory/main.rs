//! Checks the node's resident memory while clients send hostile input.

#[path = "../wire/support.rs"]
#[allow(dead_code)]
mod support;

use std::io::Write;
use std::time::Duration;

use ottla_protocol::ApiKey;
use ottla_protocol::messages::{DescribeGroupsRequest, DescribeTransactionsRequest, MetadataRequest};
use support::{Server, framed};

/// Resident memory of this process, in MiB.
fn resident_mib() -> usize {
    (ottla_platform::resident_bytes().unwrap() >> 20) as usize
}

/// A single test, so that no other test affects the measurement.
#[test]
fn hostile_clients_cannot_amplify_memory_use() {
    let server = Server::with("auto.create.topics.enable=false\nconnections.max.idle.ms=60000");
    server.topic("t", 1, &[]);
    server.assert_serves();
    let before = resident_mib();
    let mut most = before;
    let mut look = |description: &str, allowed: usize| {
        std::thread::sleep(Duration::from_millis(30));
        let now = resident_mib();
        most = most.max(now);
        assert!(now <= before + allowed, "{description}: {before} MiB before, {now} MiB now");
    };

    // Frames that announce 100 MB but send almost nothing.
    let mut held = Vec::new();
    for n in 0..200 {
        // Stay below the listen backlog.
        if n % 25 == 0 {
            server.assert_serves();
        }
        let mut client = server.client();
        client.write(&[&104_857_600i32.to_be_bytes()[..], &[0; 100]].concat());
        held.push(client);
    }
    look("announced frames", 30);
    held.clear();

    // Counts of 2^31-1, endless tagged fields and hundreds of thousands of names, in frames of up to 8 MB.
    let count = [0x7f, 0xff, 0xff, 0xff];
    let tags: Vec<u8> = [&[0xff, 0xff, 0xff, 0xff, 0x0f][..], &[0; 1_000_000]].concat();
    let short_names: Vec<u8> = [&1_000_000i32.to_be_bytes()[..], &[0, 1, b'a'].repeat(1_000_000)].concat();
    for _ in 0..5 {
        for (api, version, body) in [
            (ApiKey::Metadata, 1, &count[..]),
            (ApiKey::Metadata, 9, &tags[..]),
            (ApiKey::ApiVersions, 3, &tags[..]),
            (ApiKey::DescribeGroups, 0, &short_names[..]),
            (ApiKey::Metadata, 1, &short_names[..]),
            (ApiKey::OffsetForLeaderEpoch, 2, &short_names[..]),
        ] {
            let mut client = server.client();
            // The node may close before it has read all of it.
            let _ = client.stream.write_all(&framed(api, version, 1, body));
            let _ = client.is_closed();
        }
    }
    look("counts and names", 120);

    // A million nonexistent groups and producers.
    for n in 0..100 {
        let names: Vec<String> = (0..10_000).map(|m| format!("nobody-{n}-{m}")).collect();
        let mut client = server.client();
        client.send(5, &DescribeGroupsRequest { groups: names.clone(), ..Default::default() });
        assert!(client.receive_bytes().len() > 100_000, "each is reported as dead");
        client.send(0, &DescribeTransactionsRequest { transactional_ids: names });
        assert!(client.receive_bytes().len() > 100_000, "each is reported as not found");
    }
    look("ids that nobody has", 120);

    // Many clients that request everything and read no responses.
    let all = MetadataRequest { topics: None, ..Default::default() };
    let mut silent = Vec::new();
    for _ in 0..25 {
        let mut client = server.client();
        client.stream.set_nonblocking(true).unwrap();
        let bytes = support::frame(1, 1, &all).repeat(20_000);
        let _ = client.stream.write(&bytes);
        silent.push(client);
    }
    std::thread::sleep(Duration::from_millis(300));
    look("clients that do not read", 200);
    drop(silent);

    // More than a thousand short-lived connections.
    for _ in 0..60 {
        let visitors: Vec<_> = (0..20).map(|_| server.client()).collect();
        drop(visitors);
        server.assert_serves();
    }
    look("visitors", 150);
    assert!(most < before + 200);
}
