//! Tests of the argument parsing and output of `ottla group`.

use clap::Parser as _;
use ottla_admin::ResetTarget;
use ottla_cli::runtime::ToolException;
use ottla_client::TopicPartition;
use ottla_client::in_flight::{InFlight, InFlightEntry, Records};
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::super::OutputFormat;
use super::reset::read_target;
use super::show::{self, GroupDescription, Members};
use super::{Arguments, error_text};
use crate::consumer_groups::layout::OffsetRow;
use crate::consumer_groups::tests;

#[test]
fn parses_every_reset_target() {
    let read = |text: &str| read_target(text, 10_000_000);
    assert_eq!(read("earliest"), Ok(ResetTarget::Earliest));
    assert_eq!(read("17"), Ok(ResetTarget::Offset(17)));
    assert_eq!(read("-5"), Ok(ResetTarget::Shift(-5)));
    assert_eq!(read("+5"), Ok(ResetTarget::Shift(5)));
    assert_eq!(read("PT1H"), Ok(ResetTarget::Time(10_000_000 - 3_600_000)));
    assert_eq!(read("1970-01-01T00:00:01.000Z"), Ok(ResetTarget::Time(1_000)));
    assert!(read("soon").is_err_and(|error_text| error_text.contains("earliest, latest, current")));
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

fn described() -> GroupDescription {
    let mut group = tests::group(vec![tests::member("c-1", vec![TopicPartition::new("t", 0)])]);
    (group.coordinator.id, group.described.members[0].host) = (2, "/10.0.0.1".into());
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
    GroupDescription {
        group,
        rows,
        gone: vec!["old".into()],
        in_flight: None,
        share_lags: None,
        uncommitted: Default::default(),
    }
}

#[test]
fn a_group_is_described_with_its_lag() {
    assert_eq!(
        show::describe(&[described()], OutputFormat::Text),
        "group g: stable, 1 member, assignor range, coordinator 2: 2 partitions, lag 7 (unknown for 1)\n\
         \x20 old has committed offsets but no longer exists\n\
         \x20 topic partition committed end lag client host\n\
         \x20 t             0 5          12 7   c      10.0.0.1\n\
         \x20 t             1 -           3 -   -      10.0.0.1\n"
    );
    let json: serde_json::Value =
        serde_json::from_str(&show::describe(&[described()], OutputFormat::Json)).expect("JSON");
    assert_eq!(json[0]["lag"], 7);
    assert_eq!(json[0]["partitions"][1]["lag"], serde_json::Value::Null);
    assert_eq!(json[0]["partitions"][1]["client"], serde_json::Value::Null);
}

/// Two members share one partition, and the leader of another partition does not respond.
fn shared() -> GroupDescription {
    let mut shared = described();
    let mut other = shared.group.members[0].clone();
    (other.id, other.client) = ("c-2".into(), "\u{1b}[2J".into());
    shared.rows.insert(
        1,
        OffsetRow { member: other.id.clone(), client: other.client.clone(), ..shared.rows[0].clone() },
    );
    shared.group.described.members.push(other);
    let at = TopicPartition::new("t", 0);
    let held = |member: Option<&str>, count, oldest_ms, most_deliveries| InFlightEntry {
        at: at.clone(),
        member: member.map(str::to_owned),
        records: Records { count, oldest_ms, most_deliveries },
    };
    let held = vec![held(Some("c-1"), 3, 12_345, 2), held(None, 4, 0, 5)];
    let silent = vec!["failed to query the in-flight records on broker 3: why".to_owned()];
    shared.in_flight = Some(InFlight { held, known: [at].into(), silent });
    // One of the seven records after the start offset is already acknowledged.
    shared.share_lags = Some([(TopicPartition::new("t", 0), 6)].into());
    shared.gone.clear();
    shared
}

#[test]
fn a_share_group_shows_what_is_in_flight() {
    assert_eq!(
        show::describe(&[shared()], OutputFormat::Text),
        "group g: stable, 2 members, assignor range, coordinator 2: 2 partitions, lag 6 (unknown for 1), in flight at least 3\n\
         \x20 awaiting redelivery: 4, delivered up to 5 times\n\
         \x20 failed to query the in-flight records on broker 3: why\n\
         \x20 topic partition committed end lag in flight held deliveries client host\n\
         \x20 t             0 5          12 6   3         12 s 2          c      10.0.0.1\n\
         \x20 t             0 5          12 6   0         -    -          \u{fffd}[2J   10.0.0.1\n\
         \x20 t             1 -           3 -   -         -    -          -      10.0.0.1\n"
    );
    let json = |text: String| serde_json::from_str::<serde_json::Value>(&text).expect("JSON");
    let parsed = &json(show::describe(&[shared()], OutputFormat::Json))[0];
    assert_eq!((&parsed["lag"], &parsed["in_flight"], &parsed["waiting"]), (&6.into(), &3.into(), &4.into()));
    assert_eq!(parsed["notices"].as_array().map(Vec::len), Some(1));
    assert_eq!(
        (&parsed["partitions"][0]["held_ms"], &parsed["partitions"][0]["deliveries"]),
        (&12_345.into(), &2.into())
    );
    assert!(parsed["partitions"][2].as_object().is_some_and(|row| row["in_flight"].is_null()));
    let of_others = json(show::describe(&[described()], OutputFormat::Json));
    assert!(
        of_others[0].get("in_flight").is_none() && of_others[0]["partitions"][0].get("held_ms").is_none()
    );

    let mut unreported = shared();
    if let Some(in_flight) = &mut unreported.in_flight {
        (in_flight.held, in_flight.known) = Default::default();
    }
    assert!(show::describe(&[unreported], OutputFormat::Text).contains(", in flight unknown\n"));

    let GroupDescription { group, in_flight, .. } = shared();
    let members = [Members { group, in_flight }];
    assert_eq!(
        show::members(&members, OutputFormat::Text),
        "group g: stable, 2 members, assignor range, coordinator 2\n\
         \x20 failed to query the in-flight records on broker 3: why\n\
         \x20 member instance client host     in flight held deliveries partitions\n\
         \x20 c-1    -        c      10.0.0.1         3 12 s 2          t:0\n\
         \x20 c-2    -        \u{fffd}[2J   10.0.0.1         0 -    -          t:0\n"
    );
    let parsed = json(show::members(&members, OutputFormat::Json));
    assert_eq!(
        (&parsed[0]["members"][0]["in_flight"], &parsed[0]["members"][1]["client"]),
        (&3.into(), &"\u{1b}[2J".into())
    );
}

#[test]
fn members_and_lists_are_tables() {
    assert_eq!(
        show::members(&[Members { group: described().group, in_flight: None }], OutputFormat::Text),
        "group g: stable, 1 member, assignor range, coordinator 2\n\
         \x20 member instance client host     partitions\n\
         \x20 c-1    -        c      10.0.0.1 t:0\n"
    );
    let mut group = described().group;
    let it = &mut group.described;
    (it.epoch, it.target_epoch, it.members[0].epoch) = (Some(5), Some(4), Some(4));
    assert_eq!(
        show::members(&[Members { group, in_flight: None }], OutputFormat::Text),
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
        show::list(&[listed], OutputFormat::Text),
        "  group type    protocol state\n  g     classic consumer empty\n"
    );
    assert!(show::list(&[], OutputFormat::Text).starts_with("no groups yet"));
    assert_eq!(show::list(&[], OutputFormat::Json), "[]\n");
}

#[test]
fn reset_shows_old_and_new_offsets() {
    let moves = [(TopicPartition::new("t", 0), None, 4), (TopicPartition::new("t", 1), Some(9), 0)];
    assert_eq!(
        show::resets("g", &moves, false, OutputFormat::Text),
        "would move g in 2 partitions\n  topic partition from to\n  t             0 -     4\n  t             1 9     0\n"
    );
}

#[test]
fn exceptions_are_printed_without_their_class() {
    let exception = ToolException::new("org.apache.kafka.common.errors.TimeoutException", "too late");
    let exception = exception.within("java.util.concurrent.ExecutionException");
    assert_eq!(exception.message, "org.apache.kafka.common.errors.TimeoutException: too late");
    assert_eq!(error_text(exception), "too late");
}
