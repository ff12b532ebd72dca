//! Tests of the options and output of `kafka-share-groups`.

use std::collections::BTreeMap;

use ottla_admin::GroupOffsets;
use ottla_cli::runtime::{Out, Reason, ToolException};
use ottla_client::TopicPartition;
use ottla_protocol::ApiKey;

use super::{layout, share_groups};
use crate::consumer_groups::command::usage_error;
use crate::consumer_groups::server::Group;
use crate::consumer_groups::tests;

#[test]
fn usage_errors_match_kafka() {
    for (line, message) in [
        (
            "--list --describe --all-groups",
            "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets.",
        ),
        ("--describe", "Option [describe] takes one of these options: [all-groups], [group]"),
        ("--describe --group g --state empty", "Option [describe] does not take a value for [state]"),
        (
            "--delete --group g --all-groups",
            "Option [delete] takes either [group] or [all-groups], not both.",
        ),
        (
            "--delete-offsets --group g",
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ),
        (
            "--reset-offsets --group g --topic t --to-latest",
            "Option [reset-offsets] takes the option: [execute] or [dry-run]",
        ),
        (
            "--reset-offsets --group g --topic t --dry-run",
            "Option [reset-offsets] takes one of these options: [from-file], [to-current], [to-datetime], [to-earliest], [to-latest], [to-offset]",
        ),
        (
            "--reset-offsets --group g --to-offset 1 --dry-run",
            "Option [reset-offsets] takes one of these options: [all-topics], [from-file], [topic]",
        ),
        (
            "--reset-offsets --group g --topic t --from-file f --dry-run",
            "Option \"[topic]\" can't be used with option \"[from-file]\"",
        ),
        (
            "--reset-offsets --group g --all-topics --to-current --to-offset 1 --dry-run",
            "Option \"[to-offset]\" can't be used with option \"[to-current]\"",
        ),
        (
            "--delete --group g --all-topics",
            "Option [delete] does not take the options [topic] or [all-topics].",
        ),
        (
            "--reset-offsets --group g --topic t --dry-run --to-latest --to-earliest",
            "Option \"[to-earliest]\" can't be used with option \"[to-latest]\"",
        ),
        ("--list --members", "Option(s) [members] are unavailable given other options on the command line"),
    ] {
        assert_eq!(usage_error(share_groups, line), message, "{line}");
    }
    assert!(layout::states("stable,wrong", &super::STATES).is_err());
    assert_eq!(layout::states("EMPTY", &super::STATES).expect("known"), ["Empty"]);
}

fn group() -> Group {
    tests::group(vec![tests::member("m", vec![TopicPartition::new("t", 1), TopicPartition::new("t", 0)])])
}

#[test]
fn groups_are_tables_of_kafkas_widths() {
    assert_eq!(
        layout::state(&group(), false),
        "\nGROUP           COORDINATOR (ID)          STATE           #MEMBERS\n\
         g               localhost:9092  (1)       Stable          1\n"
    );
    assert!(
        layout::state(&group(), true).contains("STATE           GROUP-EPOCH  ASSIGNMENT-EPOCH  #MEMBERS\n")
    );
    assert_eq!(
        layout::members(&group(), false),
        "\nGROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS  ASSIGNMENT\n\
         g               m               /127.0.0.1      c               2            t:0,1\n"
    );
    let (mut offsets, at) = (GroupOffsets::default(), |partition| TopicPartition::new("t", partition));
    (offsets.offsets, offsets.unread) = ([(at(0), 4)].into(), [at(1)].into());
    offsets.share_lags = Some([(at(0), 2)].into());
    assert_eq!(
        layout::offsets("GROUP", &offsets, false),
        "\nGROUP           TOPIC           PARTITION  START-OFFSET  LAG\n\
         GROUP           t               0          4             2\n\
         GROUP           t               1          -             -\n"
    );
    assert!(layout::offsets("g", &offsets, true).contains("LEADER-EPOCH  START-OFFSET  LAG\n"));
    let rows = BTreeMap::from([("t", Ok(())), ("u", Err("no".to_owned()))]);
    assert_eq!(
        layout::deleted_offsets(&rows),
        "\nTOPIC           STATUS\nt               Successful\nu               Error: no\n"
    );
}

#[test]
fn failed_deletions_are_reported() {
    let mut out = Out::new_for_test();
    let results = BTreeMap::from([
        ("a".to_owned(), Ok(())),
        ("b".to_owned(), layout::may_delete("Share", "b", Some("Stable"))),
        ("c".to_owned(), layout::may_delete("Share", "c", None)),
    ]);
    assert!(layout::deletions("share", results, &mut out).is_err());
    let text = String::from_utf8(out.into_test()).expect("UTF-8");
    assert_eq!(
        text,
        "\nError: Deletion of some share groups failed:\n\
         * Group 'b' could not be deleted due to: org.apache.kafka.common.errors.GroupNotEmptyException: Share group 'b' is not EMPTY.\n\
         * Group 'c' could not be deleted due to: org.apache.kafka.common.errors.GroupIdNotFoundException: Group 'c' is not a share group.\n\
         \nThese share groups were deleted successfully: 'a'\n"
    );
    let unsupported = ToolException {
        reason: Reason::Unsupported(ApiKey::ShareGroupDescribe),
        ..ToolException::new("x", "y: The node does not support SHARE_GROUP_DESCRIBE")
    };
    let stop = super::COMMAND.stop(unsupported.into(), &super::options::parser());
    assert!(stop.out.starts_with("\nError: Executing share group command failed due to y: The node"));
    assert!(stop.err.contains("KIP-932") && stop.code == 1);
}
