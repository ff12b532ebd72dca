//! Records written, read and measured: what differs, and why.

use super::{Expected, What, server, tool};

pub const ENTRIES: &[Expected] = &[
    // kafka-verifiable-*
    tool(
        "kafka-verifiable-*",
        "* missing.properties",
        What::Lines(&["+err| missing.properties: No such file or directory (os error 2)"]),
        "a file that is not there is told as such, beside its bare name",
    ),
    // kafka-console-producer
    tool(
        "kafka-console-producer",
        "--broker-list *",
        What::Lines(&["-exit 1", "+exit 0", "-err| *"]),
        "old scripts go on working",
    ),
    server(
        "kafka-console-producer",
        "*cp-small*",
        What::Lines(&["-err| *RecordTooLargeException: *", "+err| *RecordTooLargeException: *"]),
        "the broker says how large the batch and how low the limit is",
    ),
    tool(
        "kafka-console-producer",
        "*'bad topic'",
        What::Lines(&["+err| *InvalidTopicException: Invalid topics: [bad topic]"]),
        "what was not sent, and why, is a plain line; Apache's is one of log4j's, left out here",
    ),
    tool(
        "kafka-console-producer",
        "*{dead}*",
        What::Lines(&[
            "-exit 0",
            "+exit 1",
            "+err| *TimeoutException: Timed out waiting for a node assignment.",
        ]),
        "what was typed was not sent: the exit code says so",
    ),
    // kafka-producer-perf-test
    tool(
        "kafka-producer-perf-test",
        "*.txt*",
        What::Lines(&[
            "-err| Exception in thread \"main\" java.lang.IllegalArgumentException: *",
            "+err| java.lang.IllegalArgumentException: *",
        ]),
        "an error is said in one sentence; Apache's tool dies of an exception that nobody catches",
    ),
    tool(
        "kafka-producer-perf-test",
        "*--print-metrics*",
        What::Lines(&[
            "-out| producer-*:*",
            "-out| kafka-metrics-count:*",
            "-out| app-info:*",
            "+out| producer-metrics:*",
        ]),
        "the counters are those of our producer",
    ),
    // kafka-e2e-latency
    tool(
        "kafka-e2e-latency",
        "--help",
        What::Lines(&["-out| Invalid number of arguments. *", "+out| *"]),
        "--help alone is understood",
    ),
    tool(
        "kafka-e2e-latency",
        "--version",
        What::Lines(&["-exit 1", "+exit 0", "+out| 4.3.1", "-err| Invalid number of arguments. *"]),
        "--version alone is understood",
    ),
    // kafka-console-consumer
    tool(
        "kafka-console-consumer",
        "*",
        What::Lines(&["-err| The consumer rebalance protocol (KIP-848) is production-ready! *"]),
        "Ottla does not print the notice that recommends KIP-848",
    ),
    tool(
        "kafka-console-consumer",
        "*",
        What::Lines(&[
            "+err| org.apache.kafka.common.errors.TimeoutException",
            "+err| org.apache.kafka.common.errors.InvalidTopicException: *",
            "+err| org.apache.kafka.common.config.ConfigException: *",
            "+err| Unknown error when running consumer: *",
        ]),
        "what went wrong is a plain line; Apache's is one of log4j's, left out here",
    ),
    tool(
        "kafka-console-consumer",
        "*--max-messages x",
        What::Lines(&["-err| Processed a total of 0 messages", "+err| *"]),
        "an argument that is no number is named, with the flags; Apache's tool says it in a line of log4j's, left out here",
    ),
    // kafka-consumer-perf-test
    tool(
        "kafka-consumer-perf-test",
        "*",
        What::Lines(&["-out| start.time, end.time, *", "-out| time, threadId, *"]),
        "arguments are looked at before the header is printed",
    ),
    tool(
        "kafka-consumer-perf-test",
        "*--print-metrics*",
        What::Lines(&[
            "-out| consumer-*:*",
            "-out| kafka-metrics-count:*",
            "-out| app-info:*",
            "+out| consumer-*:*",
        ]),
        "the counters are those of our consumer",
    ),
    // kafka-verifiable-consumer
    tool(
        "kafka-verifiable-consumer",
        "*",
        What::Lines(&[
            "-err| Exception in thread \"main\" org.apache.kafka.common.*",
            "+err| org.apache.kafka.common.config.ConfigException: *",
        ]),
        "an error is said in one sentence; Apache's tool dies of an exception that nobody catches",
    ),
    // kafka-console-consumer
    tool(
        "kafka-console-consumer",
        "*--include '[' *",
        What::Lines(&[
            "+err| [",
            "+err| java.util.regex.PatternSyntaxException: *",
            "+err| Processed a total of 0 messages",
        ]),
        "what is wrong with a regular expression is said in our words",
    ),
    tool(
        "kafka-console-consumer",
        "*{dead}*",
        What::Lines(&[
            "-exit 0",
            "+exit 1",
            "-err| Processed a total of 0 messages",
            "+err| *TimeoutException: *",
        ]),
        "an unreachable cluster is told and ends the tool with 1; Apache's ends with 0",
    ),
];
