//! Requests whose records and indexes are not in the page cache.

use ottla_records::clock::now_ms;
use rustix::fs::{Advice, fadvise};

use crate::dead_letters::{Member, NODE, set};
use crate::fetch::{fetch, part, read};
use crate::offsets::moment;
use crate::support::{Server, batch, batch_at};

const PARTITIONS: i32 = 6;
const BATCHES: i64 = 200;

/// Removes the topic's files from the page cache, on file systems that have one.
fn evict(server: &Server) {
    for index in 0..PARTITIONS {
        for entry in std::fs::read_dir(server.path().join(format!("t-{index}"))).unwrap() {
            let file = std::fs::File::open(entry.unwrap().path()).unwrap();
            file.sync_all().unwrap();
            fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        }
    }
}

#[test]
fn cold_fetches_and_offset_lookups_return_everything_at_the_first_request() {
    let server = Server::start().with_topic("t", PARTITIONS);
    let (mut client, first_ms) = (server.client(), now_ms() - BATCHES);
    let value = |index: i32, offset: i64| format!("{index}-{offset:05000}");
    for (index, offset) in (0..PARTITIONS).flat_map(|index| (0..BATCHES).map(move |offset| (index, offset))) {
        client.append("t", index, batch_at(first_ms + offset, &[&value(index, offset)]));
    }
    // From the first offset, the slices are sent with sendfile; from the second, they are copied.
    for from in [17, BATCHES - 3] {
        evict(&server);
        let parts: Vec<_> = (0..PARTITIONS).map(|index| part("t", index, from)).collect();
        let response = client.call(12, &fetch(&parts));
        let partitions: Vec<_> = response.responses.iter().flat_map(|topic| &topic.partitions).collect();
        assert_eq!(partitions.len(), PARTITIONS as usize);
        for data in partitions {
            let expected: Vec<String> =
                (from..BATCHES).map(|offset| value(data.partition_index, offset)).collect();
            assert!(read(data) == expected, "partition {} from offset {from}", data.partition_index);
        }
    }
    evict(&server);
    let mut request = moment("t", 0, first_ms + 77);
    let at = |index| moment("t", index, first_ms + 77).topics[0].partitions[0].clone();
    request.topics[0].partitions.extend((1..PARTITIONS).map(at));
    let response = client.call(6, &request);
    let found: Vec<_> = response.topics[0].partitions.iter().map(|it| (it.error_code, it.offset)).collect();
    assert_eq!(found, [(0, 77); PARTITIONS as usize]);
}

#[test]
fn a_cold_share_fetch_returns_the_records_without_waiting_for_more() {
    let server = Server::newest(NODE);
    set(&server, &[("share.auto.offset.reset", "earliest")]);
    let (topic_id, mut client) = (server.topic("t", PARTITIONS, &[]), server.client());
    client.append("t", 0, batch(&["first"]));
    let mut member = Member::join(&server, "t", topic_id);
    assert_eq!(member.get(), [(0, 0, 1)]);
    for _ in 0..BATCHES {
        client.append("t", 0, batch(&[&"v".repeat(5_000)]));
    }
    // With a minimum, the waiting bytes are read first. A cache miss that is not loaded would leave the fetch waiting.
    for (min_bytes, acquired) in [(1, (1, 100, 1)), (2, (101, 200, 1))] {
        evict(&server);
        assert_eq!(member.fetch(min_bytes, i32::MAX, i32::MAX), [acquired]);
    }
}
