//! Tests of the argument parsing and output of `ottla group`.

use clap::Parser as _;
use ottla_client::in_flight::{Held, InFlight, Records};
use ottla_client::{Node, TopicPartition};
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::super::Form;
use super::reset::To;
use super::show::{self, Described, Members};
use super::{Arguments, why};
use crate::consumer_groups::layout::OffsetRow;
use crate::consumer_groups::server::{Group, Member};
use crate::runtime::Thrown;

#[test]
fn where_to_is_read_in_all_its_ways() {
    let read = |text: &str| To::read(text, 10_000_000);
    assert_eq!(read("earliest"), Ok(To::Earliest));
    assert_eq!(read("17"), Ok(To::Offset(17)));
    assert_eq!(read("-5"), Ok(To::By(-5)));
    assert_eq!(read("+5"), Ok(To::By(5)));
    assert_eq!(read("PT1H"), Ok(To::Time(10_000_000 - 3_600_000)));
    assert_eq!(read("1970-01-01T00:00:01.000Z"), Ok(To::Time(1_000)));
    assert!(read("soon").is_err_and(|why| why.contains("earliest, latest, current")));
    assert!(read("-x").is_err() && read("Pxyz").is_err());
}

#[test]
fn the_command_line_is_checked() {
    let parse = |line: &str| Arguments::try_parse_from(line.split(' '));
    assert!(parse("group reset g --to -5").is_ok(), "a negative shift is a value, no option");
    assert!(parse("group describe g --watch 1 -o json").is_ok());
    assert!(parse("group reset g").is_err(), "where to?");
    assert!(parse("group delete").is_err() && parse("group describe").is_err());
}

fn described() -> Described {
    let member = Member {
        id: "c-1".into(),
        client: "c".into(),
        host: "/10.0.0.1".into(),
        assignment: vec![TopicPartition::new("t", 0)],
        ..Member::default()
    };
    let group = Group {
        id: "g".into(),
        state: "Stable".into(),
        assignor: "range".into(),
        coordinator: Node { id: 2, host: "h".into(), port: 9, rack: None, fenced: false },
        members: vec![member],
        epoch: None,
        target_epoch: None,
    };
    let row = |partition, offset, end, client: &str| OffsetRow {
        topic: "t".into(),
        partition,
        offset,
        end,
        member: "c-1".into(),
        host: "/10.0.0.1".into(),
        client: client.into(),
        ..OffsetRow::default()
    };
    let rows = vec![row(0, Some(5), Some(12), "c"), row(1, None, Some(3), "-")];
    Described { group, rows, gone: vec!["old".into()], in_flight: None }
}

#[test]
fn a_group_is_described_with_its_lag() {
    assert_eq!(
        show::describe(&[described()], Form::Text),
        "group g: stable, 1 member, assignor range, coordinator 2: 2 partitions, lag 7 (unknown for 1)\n\
         \x20 old has committed offsets but no longer exists\n\
         \x20 topic partition committed end lag client host\n\
         \x20 t             0 5          12 7   c      10.0.0.1\n\
         \x20 t             1 -           3 -   -      10.0.0.1\n"
    );
    let json: serde_json::Value =
        serde_json::from_str(&show::describe(&[described()], Form::Json)).expect("JSON");
    assert_eq!(json[0]["lag"], 7);
    assert_eq!(json[0]["partitions"][1]["lag"], serde_json::Value::Null);
    assert_eq!(json[0]["partitions"][1]["client"], serde_json::Value::Null);
}

/// Two members share one partition, and the leader of another partition does not respond.
fn shared() -> Described {
    let mut shared = described();
    let other = Member { id: "c-2".into(), client: "\u{1b}[2J".into(), ..shared.group.members[0].clone() };
    shared.rows.insert(
        1,
        OffsetRow { member: other.id.clone(), client: other.client.clone(), ..shared.rows[0].clone() },
    );
    shared.group.members.push(other);
    let at = TopicPartition::new("t", 0);
    let held = |member: Option<&str>, count, oldest_ms, most_deliveries| Held {
        at: at.clone(),
        member: member.map(str::to_owned),
        records: Records { count, oldest_ms, most_deliveries },
    };
    let held = vec![held(Some("c-1"), 3, 12_345, 2), held(None, 4, 0, 5)];
    let silent = vec!["broker 3 does not tell what is in flight: why".to_owned()];
    shared.in_flight = Some(InFlight { held, known: [at].into(), silent });
    shared.gone.clear();
    shared
}

#[test]
fn a_share_group_shows_what_is_in_flight() {
    assert_eq!(
        show::describe(&[shared()], Form::Text),
        "group g: stable, 2 members, assignor range, coordinator 2: 2 partitions, lag 7 (unknown for 1), in flight at least 3\n\
         \x20 awaiting redelivery: 4, delivered up to 5 times\n\
         \x20 broker 3 does not tell what is in flight: why\n\
         \x20 topic partition committed end lag in flight held deliveries client host\n\
         \x20 t             0 5          12 7   3         12 s 2          c      10.0.0.1\n\
         \x20 t             0 5          12 7   0         -    -          \u{fffd}[2J   10.0.0.1\n\
         \x20 t             1 -           3 -   -         -    -          -      10.0.0.1\n"
    );
    let json = |text: String| serde_json::from_str::<serde_json::Value>(&text).expect("JSON");
    let told = &json(show::describe(&[shared()], Form::Json))[0];
    assert_eq!((&told["lag"], &told["in_flight"], &told["waiting"]), (&7.into(), &3.into(), &4.into()));
    assert_eq!(told["notices"].as_array().map(Vec::len), Some(1));
    assert_eq!(
        (&told["partitions"][0]["held_ms"], &told["partitions"][0]["deliveries"]),
        (&12_345.into(), &2.into())
    );
    assert!(told["partitions"][2].as_object().is_some_and(|row| row["in_flight"].is_null()));
    let of_others = json(show::describe(&[described()], Form::Json));
    assert!(
        of_others[0].get("in_flight").is_none() && of_others[0]["partitions"][0].get("held_ms").is_none()
    );

    let mut untold = shared();
    if let Some(in_flight) = &mut untold.in_flight {
        (in_flight.held, in_flight.known) = Default::default();
    }
    assert!(show::describe(&[untold], Form::Text).contains(", in flight unknown\n"));

    let Described { group, in_flight, .. } = shared();
    let members = [Members { group, in_flight }];
    assert_eq!(
        show::members(&members, Form::Text),
        "group g: stable, 2 members, assignor range, coordinator 2\n\
         \x20 broker 3 does not tell what is in flight: why\n\
         \x20 member instance client host     in flight held deliveries partitions\n\
         \x20 c-1    -        c      10.0.0.1         3 12 s 2          t:0\n\
         \x20 c-2    -        \u{fffd}[2J   10.0.0.1         0 -    -          t:0\n"
    );
    let told = json(show::members(&members, Form::Json));
    assert_eq!(
        (&told[0]["members"][0]["in_flight"], &told[0]["members"][1]["client"]),
        (&3.into(), &"\u{1b}[2J".into())
    );
}

#[test]
fn members_and_lists_are_tables() {
    assert_eq!(
        show::members(&[Members { group: described().group, in_flight: None }], Form::Text),
        "group g: stable, 1 member, assignor range, coordinator 2\n\
         \x20 member instance client host     partitions\n\
         \x20 c-1    -        c      10.0.0.1 t:0\n"
    );
    let mut group = described().group;
    (group.epoch, group.target_epoch, group.members[0].epoch) = (Some(5), Some(4), Some(4));
    assert_eq!(
        show::members(&[Members { group, in_flight: None }], Form::Text),
        "group g: stable, 1 member, assignor range, epoch 5 (assigned: 4), coordinator 2\n\
         \x20 member instance client host     epoch partitions\n\
         \x20 c-1    -        c      10.0.0.1     4 t:0\n"
    );
    let listed = ListedGroup {
        group_id: "g".into(),
        group_type: "Classic".into(),
        protocol_type: "consumer".into(),
        group_state: "Empty".into(),
    };
    assert_eq!(
        show::list(&[listed], Form::Text),
        "  group type    protocol state\n  g     classic consumer empty\n"
    );
    assert!(show::list(&[], Form::Text).starts_with("no groups yet"));
    assert_eq!(show::list(&[], Form::Json), "[]\n");
}

#[test]
fn a_reset_shows_from_where_to_where() {
    let moves = [(TopicPartition::new("t", 0), None, 4), (TopicPartition::new("t", 1), Some(9), 0)];
    assert_eq!(
        show::resets("g", &moves, false, Form::Text),
        "would move g in 2 partitions\n  topic partition from to\n  t             0 -     4\n  t             1 9     0\n"
    );
}

#[test]
fn exceptions_are_told_without_their_class() {
    let thrown = Thrown::new("org.apache.kafka.common.errors.TimeoutException", "too late");
    let thrown = thrown.within("java.util.concurrent.ExecutionException");
    assert_eq!(thrown.message, "org.apache.kafka.common.errors.TimeoutException: too late");
    assert_eq!(why(thrown), "too late");
}
