//! Tests of the cases that the simulator does not produce, such as lost records and misconfigured topics.

use bytes::Bytes;
use uuid::Uuid;

use super::*;

const DIGEST: u64 = 7;

/// A node whose calls the test replies to.
struct Node {
    protocol: Protocol,
    now_ms: i64,
    has_session: bool,
    calls: Vec<(CallId, Call)>,
    outcomes: Vec<Effect>,
}

/// A topic that broker 1 leads in epoch 5.
fn topic() -> Topic {
    Topic {
        id: Uuid::from_u128(1),
        partitions: 1,
        is_compact_only: true,
        is_imported: false,
        delete_retention_ms: 60_000,
        min_insync_replicas: 2,
        leader: 1,
        leader_epoch: 5,
        replicas: vec![1, 2, 3],
        electable: vec![1, 2, 3],
    }
}

fn at(offset: i64) -> Position {
    Position { offset, leader_epoch: 5 }
}

fn is_fetch(call: &Call) -> bool {
    matches!(call, Call::Fetch { .. })
}

fn is_produce(call: &Call) -> bool {
    matches!(call, Call::Produce(..))
}

fn goes_to(broker: i32) -> impl Fn(&Call) -> bool {
    move |call| matches!(call, Call::HighWatermark(route) | Call::Confirm(route) if route.broker == broker)
}

fn failed() -> Reply {
    Reply::Failed("no connection".to_owned())
}

impl Node {
    fn new(topic: Option<Topic>) -> Node {
        let protocol = Protocol::new("_schemas", 0);
        let mut node =
            Node { protocol, now_ms: 0, has_session: true, calls: Vec::new(), outcomes: Vec::new() };
        node.handle(Event::Metadata(topic));
        node
    }

    /// A node that has loaded 10 offsets.
    fn loaded(topic: Topic) -> Node {
        let mut node = Node::new(Some(topic));
        node.fetch(10, None);
        node.pass(10);
        assert!(node.protocol.is_loaded());
        node
    }

    fn poll(&mut self) {
        for effect in self.protocol.poll(self.now_ms, self.has_session) {
            match effect {
                Effect::Call(id, call) => self.calls.push((id, call)),
                Effect::Cancel(id) => self.calls.retain(|(other, _)| *other != id),
                outcome => self.outcomes.push(outcome),
            }
        }
    }

    fn handle(&mut self, event: Event) {
        self.protocol.handle(self.now_ms, event);
        self.poll();
    }

    /// Lets time pass, and polls only when the protocol has asked for it.
    fn wait(&mut self, ms: i64) {
        let until_ms = self.now_ms + ms;
        while self.protocol.next_poll_ms() <= until_ms {
            self.now_ms = self.protocol.next_poll_ms();
            self.poll();
        }
        self.now_ms = until_ms;
    }

    fn has_call(&self, is_it: impl Fn(&Call) -> bool) -> bool {
        self.calls.iter().any(|(_, call)| is_it(call))
    }

    #[track_caller]
    fn reply(&mut self, is_it: impl Fn(&Call) -> bool, reply: Reply) {
        let Some(index) = self.calls.iter().position(|(_, call)| is_it(call)) else {
            panic!("no such call among {:?}", self.calls)
        };
        let (id, _) = self.calls.remove(index);
        self.handle(Event::Reply(id, reply));
    }

    fn fetch(&mut self, end: i64, first_batch: Option<u64>) {
        self.reply(is_fetch, Reply::Fetched { records: Bytes::from_static(b"x"), high_watermark: end });
        self.reply(|call| matches!(call, Call::Apply(_)), Reply::Applied { position: at(end), first_batch });
    }

    fn pass(&mut self, high_watermark: i64) {
        self.reply(goes_to(3), Reply::Done);
        self.reply(goes_to(2), Reply::Done);
        self.reply(goes_to(1), Reply::Offset(high_watermark));
    }

    fn read(&mut self, request: RequestId, is_known_id: bool) {
        self.handle(Event::Read { request, is_known_id });
    }

    fn write(&mut self, position: Position, removes_schemas: bool) {
        let proposal = Proposal { position, digest: DIGEST, removes_schemas };
        self.handle(Event::Write { request: 1, proposal });
    }

    fn group_is_empty(&mut self) {
        self.reply(|call| *call == Call::CheckGroup, Reply::Done);
    }

    fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.outcomes)
    }

    #[track_caller]
    fn assert_fails(&mut self, code: u32, text: &str) {
        match self.take().pop() {
            Some(Effect::Fail(_, it)) => assert!(it.code == code && it.message.contains(text), "{it:?}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_read_waits_for_a_barrier_that_began_after_it_and_for_the_records() {
    let mut node = Node::loaded(topic());
    node.read(1, false);
    node.read(2, false);
    node.read(3, false);
    node.pass(10);
    assert_eq!(node.take(), [Effect::Serve(1)]);
    node.pass(12);
    assert_eq!(node.take(), []);
    node.fetch(12, None);
    assert_eq!(node.take(), [Effect::Serve(2), Effect::Serve(3)]);
    assert_eq!(node.protocol.next_poll_ms(), i64::MAX, "an idle node has no timer");
}

#[test]
fn a_deposed_leader_serves_nothing() {
    let mut node = Node::loaded(topic());
    node.read(1, false);
    node.reply(goes_to(1), Reply::Offset(10));
    node.reply(goes_to(2), Reply::Fenced);
    node.reply(goes_to(3), Reply::Done);
    assert_eq!(node.take(), []);
    node.wait(DEADLINE_MS);
    node.assert_fails(Failure::TIMEOUT, "broker 2 knows a newer leader epoch");
}

#[test]
fn the_isr_and_elr_suffice_only_with_a_session() {
    for has_session in [true, false] {
        let mut node = Node::loaded(Topic { min_insync_replicas: 1, electable: vec![1, 2], ..topic() });
        node.has_session = has_session;
        node.read(1, false);
        node.reply(goes_to(1), Reply::Offset(10));
        node.reply(goes_to(2), Reply::Done);
        assert_eq!(node.take(), [], "broker 3 may still object");
        node.wait(100);
        assert_eq!(node.take().len(), usize::from(has_session));
    }
}

#[test]
fn only_known_ids_are_served_while_barriers_fail() {
    let mut node = Node::loaded(topic());
    node.wait(5_000);
    node.read(1, true);
    node.read(2, false);
    node.wait(999);
    assert_eq!((node.take(), node.protocol.lease_end_ms()), (vec![], LEASE_MS));
    node.wait(1);
    assert_eq!(node.take(), [Effect::ServeStale(1)]);
    node.wait(3_000);
    assert!(node.protocol.is_stale() && node.protocol.lease_end_ms() > node.now_ms);
    node.pass(10);
    assert!(!node.protocol.is_stale() && node.protocol.lease_end_ms() < node.now_ms);
    node.pass(10);
    assert_eq!(node.take(), [Effect::Serve(2)]);
}

#[test]
fn neither_a_pause_nor_a_load_counts_as_a_failing_barrier() {
    let mut node = Node::loaded(topic());
    node.read(1, true);
    node.now_ms += 5_000;
    node.read(2, true);
    assert!(node.take().is_empty() && node.protocol.lease_end_ms() < node.now_ms);

    let mut node = Node::new(Some(topic()));
    node.read(1, true);
    node.wait(DEADLINE_MS);
    node.assert_fails(Failure::TIMEOUT, "still being loaded");
}

#[test]
fn a_missing_topic_is_empty_once_the_controller_confirms_it() {
    let mut node = Node::new(None);
    node.reply(|call| *call == Call::ConfirmAbsence, Reply::Done);
    node.read(1, false);
    node.reply(|call| *call == Call::ConfirmAbsence, failed());
    node.wait(100);
    assert_eq!(node.take(), []);
    node.reply(|call| *call == Call::ConfirmAbsence, Reply::Done);
    assert_eq!(node.take(), [Effect::Serve(1)]);
    assert!(!node.has_call(|call| *call == Call::CreateTopic));
    node.write(Position::START, false);
    node.group_is_empty();
    node.reply(|call| *call == Call::CreateTopic, Reply::Done);
    node.handle(Event::Metadata(Some(topic())));
    node.reply(is_fetch, Reply::Fetched { records: Bytes::new(), high_watermark: 0 });
    node.wait(100);
    node.reply(is_produce, Reply::Done);
    assert_eq!(node.take(), [Effect::Respond(1)]);
}

#[test]
fn lost_records_halt_the_copy() {
    type Loss = fn(&mut Node);
    let losses: [(Loss, &str); 5] = [
        (|node| node.reply(is_fetch, Reply::Diverged), "has lost committed records"),
        (|node| node.reply(is_fetch, Reply::OutOfRange { start: 0, end: 4 }), "has lost committed records"),
        (
            |node| node.reply(is_fetch, Reply::OutOfRange { start: 11, end: 20 }),
            "before offset 11 were deleted",
        ),
        (|node| node.handle(Event::Metadata(None)), "was deleted"),
        (
            |node| node.handle(Event::Metadata(Some(Topic { id: Uuid::from_u128(2), ..topic() }))),
            "was deleted",
        ),
    ];
    for (lose, text) in losses {
        let mut node = Node::loaded(topic());
        node.write(at(10), false);
        lose(&mut node);
        assert!(matches!(node.outcomes[0], Effect::Halt(_)));
        node.assert_fails(Failure::STORE, text);
        node.handle(Event::Metadata(Some(topic())));
        node.read(2, true);
        node.assert_fails(Failure::STORE, text);
        assert_eq!(node.protocol.lease_end_ms(), i64::MIN);
    }
}

#[test]
fn a_new_leader_is_compared_with_the_copy_before_a_read() {
    let mut node = Node::loaded(topic());
    node.handle(Event::Metadata(Some(Topic { leader_epoch: 6, ..topic() })));
    node.read(1, false);
    node.pass(10);
    assert_eq!(node.take(), []);
    let is_first = |call: &Call| matches!(call, Call::Fetch { may_wait: false, .. });
    node.reply(is_first, Reply::Fetched { records: Bytes::new(), high_watermark: 10 });
    assert_eq!(node.take(), [Effect::Serve(1)]);
}

#[test]
fn only_a_barrier_proves_that_the_copy_lacks_no_tombstone() {
    let is_reset = |call: &Call| matches!(call, Call::Reset(_));
    for is_confirmed in [false, true] {
        let mut node = Node::loaded(topic());
        // A new or deposed leader responds like this although later records are committed.
        node.wait(40_000);
        node.fetch(11, None);
        node.reply(is_fetch, Reply::Fetched { records: Bytes::new(), high_watermark: 11 });
        if is_confirmed {
            node.pass(11);
        }
        node.wait(40_000);
        node.reply(is_fetch, Reply::Fetched { records: Bytes::from_static(b"x"), high_watermark: 20 });
        assert_eq!(node.has_call(is_reset), !is_confirmed);
    }
}

#[test]
fn an_unconfirmed_copy_continues_only_from_the_same_leader() {
    for (is_confirmed, leader_epoch, is_reset) in [(false, 5, false), (false, 6, true), (true, 6, false)] {
        for was_empty in [false, true] {
            let mut node = Node::new(Some(topic()));
            if was_empty {
                node.reply(is_fetch, Reply::Fetched { records: Bytes::new(), high_watermark: 0 });
                node.pass(0);
                node.wait(100_000);
                node.reply(is_fetch, Reply::Fetched { records: Bytes::new(), high_watermark: 0 });
            }
            // This leader may have been deposed long ago, and have values whose tombstones its successor has removed.
            node.fetch(10, None);
            if is_confirmed {
                node.pass(10);
            }
            node.handle(Event::Metadata(Some(Topic { leader_epoch, ..topic() })));
            node.reply(is_fetch, Reply::Fetched { records: Bytes::from_static(b"x"), high_watermark: 20 });
            assert_eq!(node.has_call(|call| matches!(call, Call::Reset(_))), is_reset);
        }
    }
}

#[test]
fn a_log_start_offset_needs_the_operator_and_a_compacted_topic_with_records() {
    let load = |accepted, is_compact_only, end| {
        let mut node = Node::new(Some(Topic { is_compact_only, ..topic() }));
        node.protocol = node.protocol.accepting_start(accepted);
        node.read(1, false);
        node.reply(is_fetch, Reply::OutOfRange { start: 4, end });
        node
    };
    load(0, true, 9).assert_fails(Failure::STORE, "ottla.schema.registry.start.offset=4 on every broker");
    load(3, true, 9).assert_fails(Failure::STORE, "before offset 4 were deleted");
    load(4, false, 9).assert_fails(Failure::STORE, "cleanup.policy=compact");
    load(4, true, 4).assert_fails(Failure::STORE, "delete the topic");
    assert!(load(4, true, 9).has_call(|call| *call == Call::Reset(Position { offset: 4, leader_epoch: -1 })));
}

#[test]
fn an_empty_topic_may_be_replaced() {
    let mut node = Node::new(Some(Topic { partitions: 3, ..topic() }));
    node.handle(Event::Metadata(None));
    node.handle(Event::Metadata(Some(Topic { id: Uuid::from_u128(2), ..topic() })));
    assert!(node.take().is_empty() && node.has_call(is_fetch));
}

#[test]
fn a_misconfigured_topic_is_not_written() {
    for (topic, text) in [
        (Topic { partitions: 2, ..topic() }, "needs exactly one"),
        (Topic { is_compact_only: false, ..topic() }, "cleanup.policy"),
    ] {
        let mut node = Node::loaded(topic);
        node.write(at(10), false);
        node.assert_fails(Failure::STORE, text);
    }
}

#[test]
fn nothing_is_written_unless_the_group_is_known_to_have_no_writer() {
    let mut node = Node::loaded(topic());
    node.write(at(10), false);
    node.reply(|call| *call == Call::CheckGroup, failed());
    node.wait(DEADLINE_MS - 1);
    assert!(!node.has_call(is_produce));
    node.wait(1);
    node.assert_fails(Failure::NO_WRITER, "no connection");
}

#[test]
fn the_log_decides_a_write_whose_response_was_lost() {
    for (first_batch, has_landed) in [(DIGEST, true), (DIGEST + 1, false)] {
        let mut node = Node::loaded(topic());
        node.write(at(10), true);
        node.group_is_empty();
        node.reply(is_produce, failed());
        node.wait(100);
        node.reply(is_produce, Reply::Conflict);
        node.fetch(11, Some(first_batch));
        node.wait(LEASE_MS);
        assert_eq!(node.take(), [], "a removal outwaits the leases");
        node.wait(LEASE_MS);
        assert_eq!(node.take().len(), usize::from(has_landed));
        assert_eq!(node.has_call(|call| *call == Call::Decide(1)), !has_landed);
    }
}

#[test]
fn the_same_write_of_another_node_is_not_taken_for_this_one() {
    let mut node = Node::loaded(topic());
    node.write(at(10), false);
    node.group_is_empty();
    node.fetch(11, Some(DIGEST));
    node.reply(is_produce, Reply::Conflict);
    node.wait(10);
    assert!(node.take().is_empty() && node.has_call(|call| *call == Call::Decide(1)));
    assert_eq!(node.protocol.conflicts(), 1);
}

#[test]
fn a_member_may_be_the_writer_unless_it_says_otherwise() {
    assert!(may_be_writer("sr", br#"{"host":"a","master_eligibility":true}"#));
    assert!(may_be_writer("sr", b"") && may_be_writer("sr", b"[]"));
    assert!(!may_be_writer("sr", br#"{"host":"a","master_eligibility":false}"#));
    assert!(!may_be_writer("consumer", b""));
}

#[test]
fn an_unreadable_batch_fails_requests_with_its_cause_until_it_is_gone() {
    let mut node = Node::loaded(topic());
    node.read(1, false);
    node.reply(is_fetch, Reply::Fetched { records: Bytes::from_static(b"x"), high_watermark: 11 });
    node.reply(
        |call| matches!(call, Call::Apply(_)),
        Reply::Refused(Failure::new(Failure::STORE, "too large")),
    );
    node.assert_fails(Failure::STORE, "too large");
    node.wait(1_999);
    assert!(!node.has_call(is_fetch));
    node.wait(1);
    node.fetch(12, None);
    node.pass(12);
    node.read(2, false);
    node.pass(12);
    assert_eq!(node.take(), [Effect::Serve(2)]);
}

#[test]
fn a_node_that_starts_after_a_loss_is_halted_by_the_checkpoint() {
    let checkpoint = Node::loaded(topic()).protocol.checkpoint().unwrap();
    let text = checkpoint.to_string();
    assert_eq!(text, "_schemas/AAAAAAAAAAAAAAAAAAAAAQ/10");
    let start = |topic: Option<Topic>, text: &str| {
        let mut node = Node::new(None);
        node.protocol.handle(0, Event::Metadata(topic));
        node.handle(Event::Checkpoint(Some(text.to_owned())));
        node.read(1, false);
        node
    };
    start(None, &text).assert_fails(Failure::STORE, "was deleted");
    start(Some(Topic { id: Uuid::from_u128(2), ..topic() }), &text)
        .assert_fails(Failure::STORE, "was deleted");
    start(Some(topic()), &format!("other{text}"))
        .assert_fails(Failure::STORE, "uses the topic other_schemas");
    start(Some(topic()), "_schemas").assert_fails(Failure::STORE, "is not in the form");
    for (end, is_imported, is_served) in [(9, false, false), (10, false, true), (9, true, true)] {
        let mut node = start(Some(Topic { is_imported, ..topic() }), &text);
        node.fetch(end, None);
        node.pass(end);
        if is_served {
            node.pass(end);
            assert_eq!(node.take(), [Effect::Serve(1)]);
        } else {
            node.assert_fails(Failure::STORE, "lost committed records before offset 10");
            assert_eq!((node.protocol.checkpoint(), node.protocol.lease_end_ms()), (None, i64::MIN));
        }
    }
    let stored = [None, Some(text.replace("/10", "/9")), Some(text.replace("/10", "/11"))];
    assert_eq!(stored.map(|it| checkpoint.replaces(it.as_deref())), [true, true, false]);
    assert!(!checkpoint.replaces(Some(&text.replace("Q/10", "g/9"))) && !checkpoint.replaces(Some("?")));
}

#[test]
fn an_imported_copy_is_not_written_or_served_stale_and_is_loaded_again_after_a_truncation() {
    let mut node = Node::loaded(topic());
    node.write(at(10), false);
    node.group_is_empty();
    node.reply(is_produce, Reply::Done);
    node.handle(Event::Metadata(Some(Topic { is_imported: true, ..topic() })));
    node.fetch(11, None);
    node.write(at(11), false);
    node.assert_fails(Failure::NO_WRITER, "read-only");
    node.read(2, true);
    node.wait(2_000);
    assert_eq!((node.take(), node.protocol.checkpoint()), (vec![], None));

    node.handle(Event::Metadata(Some(topic())));
    node.reply(is_fetch, Reply::Diverged);
    let empty = Reply::Applied { position: Position::START, first_batch: None };
    node.reply(|call| *call == Call::Reset(Position::START), empty);
    node.fetch(8, None);
    assert_eq!(node.protocol.checkpoint().map(|it| it.offset), Some(8));
    node.write(at(8), false);
    node.group_is_empty();
    assert!(node.has_call(is_produce));
    node.reply(is_fetch, Reply::Diverged);
    node.assert_fails(Failure::STORE, "has lost committed records");
}

#[test]
fn an_imported_topic_may_be_replaced_only_by_another_import() {
    let new = |is_imported| Event::Metadata(Some(Topic { id: Uuid::from_u128(2), is_imported, ..topic() }));
    let imported = || Node::loaded(Topic { is_imported: true, ..topic() });
    let deleted = || {
        let mut node = imported();
        node.handle(Event::Metadata(None));
        node.write(at(10), false);
        node.assert_fails(Failure::NO_WRITER, "read-only");
        node
    };
    for mut node in [imported(), deleted()] {
        node.handle(new(true));
        assert!(!node.protocol.is_loaded() && !node.has_call(is_fetch));
        let empty = Reply::Applied { position: Position::START, first_batch: None };
        node.reply(|call| *call == Call::Reset(Position::START), empty);
        node.fetch(3, None);
        node.pass(3);
        assert!(node.protocol.is_loaded());
    }
    let mut node = deleted();
    node.handle(new(false));
    node.read(1, false);
    node.assert_fails(Failure::STORE, "was deleted");
}
