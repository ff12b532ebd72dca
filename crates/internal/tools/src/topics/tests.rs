//! Tests of validation before connecting.

use ottla_cli::args::jopt::Parser;

use super::*;

fn read(line: &str) -> (Parser, ParsedOptions) {
    let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let mut parser = options::parser();
    let opts = parser.parse(&args).expect("read");
    (parser, opts)
}

fn usage_error(line: &str) -> String {
    let (parser, opts) = read(line);
    let stop = options::check(&parser, &opts, &mut Out::new_for_test()).expect_err(line);
    assert_eq!(stop.code, 1, "{line}");
    stop.err.lines().next().unwrap_or_default().to_owned()
}

#[test]
fn invalid_option_combinations_match_kafka() {
    let one = "Command must include exactly one action: --list, --describe, --create, --alter or --delete";
    assert_eq!(usage_error("--topic a"), one);
    assert_eq!(usage_error("--list --create"), one);
    assert_eq!(usage_error("--list"), "--bootstrap-server must be specified");
    let at = "--bootstrap-server a:1";
    assert_eq!(usage_error(&format!("{at} --create")), "Missing required argument \"[topic]\"");
    assert_eq!(usage_error(&format!("{at} --alter --topic a")), "Missing required argument \"[partitions]\"");
    assert_eq!(
        usage_error(&format!("{at} --alter --topic a --partitions 3 --replication-factor 2")),
        "Option \"[replication-factor]\" can't be used with option \"[alter]\""
    );
    assert_eq!(
        usage_error(&format!("{at} --create --topic a --replica-assignment 1 --partitions 2")),
        "Option \"[replica-assignment]\" can't be used with option \"[partitions]\""
    );
    assert_eq!(
        usage_error(&format!("{at} --describe --under-replicated-partitions --topics-with-overrides")),
        "Option \"[under-replicated-partitions]\" can't be used with option \"[topics-with-overrides]\""
    );
    assert_eq!(
        usage_error(&format!("{at} --alter --topic a --config x=y --partitions 2")),
        "Option combination \"[[config], [bootstrap-server]]\" can't be used with option \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)"
    );
}

#[test]
fn assignments_and_configs_are_read_as_kafka_reads_them() {
    let assignment = |text: &str| change::assignment(&read(&format!("--replica-assignment {text}")).1);
    assert_eq!(assignment("1:2,2:3"), Ok(vec![vec![1, 2], vec![2, 3]]));
    assert_eq!(assignment("1:x").expect_err("no number").message, "For input string: \"x\"");
    assert_eq!(
        assignment("1:1").expect_err("twice").message,
        "Partition replica lists may not contain duplicate entries: 1"
    );
    assert_eq!(
        assignment("1:2,3").expect_err("uneven").message,
        "Partition 1 has different replication factor: [3]"
    );
    let configs = change::configs(&["a = 1", "b=2", "a=3"]).expect("pairs");
    assert_eq!(configs, [("b".into(), "2".into()), ("a".into(), "3".into())]);
    for bad in ["a", "a=", "a=b=c"] {
        assert!(change::configs(&[bad]).is_err(), "{bad}");
    }
}
