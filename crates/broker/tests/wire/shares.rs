//! How much a member of a share group gets with one fetch.

use crate::dead_letters::{Member, NODE, set};
use crate::support::{Server, batch};

#[test]
fn who_asks_for_no_bytes_gets_no_records_and_who_asks_for_one_gets_a_batch() {
    let server = Server::newest(NODE);
    set(&server, &[("share.auto.offset.reset", "earliest")]);
    let topic_id = server.topic("t", 1, &[]);
    server.client().append("t", 0, batch(&["first"]));
    let mut member = Member::join(&server, "t", topic_id);
    // From here on the partition is ready for the group.
    assert_eq!(member.get(), [(0, 0, 1)]);
    server.client().append("t", 0, batch(&["second", "third"]));
    assert_eq!(member.ask_for(0), []);
    assert_eq!(member.ask_for(1), [(1, 2, 1)]);
}
