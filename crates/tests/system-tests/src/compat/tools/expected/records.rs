//! Expected differences for the producer, consumer and performance tools.

use super::{Expected, FAILS, UNDONE, What, server, tool};

pub const ENTRIES: &[Expected] = &[
    // kafka-verifiable-*
    tool(
        "kafka-verifiable-*",
        "* missing.properties",
        What::Lines(&["+err| missing.properties: No such file or directory (os error 2)"]),
        "Ottla reports a missing file as missing, in addition to its name",
    ),
    // kafka-console-producer
    tool(
        "kafka-console-producer",
        "--broker-list *",
        What::Lines(&["-exit 1", "+exit 0", "-err| *"]),
        "Ottla still accepts the removed option, so that old scripts work",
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
        "Ottla prints the failed send as a plain line; Apache's is a log4j line, which is masked",
    ),
    tool(
        "kafka-console-producer",
        "*{dead}*",
        What::Lines(&[
            "-exit 0",
            "+exit 1",
            "+err| *TimeoutException: Timed out waiting for a node assignment.",
        ]),
        "Ottla's exit status shows that the input was not sent",
    ),
    tool("kafka-console-*", "*--topic 'bad topic'*", FAILS, UNDONE),
    tool("kafka-console-consumer", "*{s}*--topic d-seen*", FAILS, UNDONE),
    // kafka-producer-perf-test
    tool(
        "kafka-producer-perf-test",
        "*.txt*",
        What::Lines(&[
            "-err| Exception in thread \"main\" java.lang.IllegalArgumentException: *",
            "+err| java.lang.IllegalArgumentException: *",
        ]),
        "Ottla prints a one-line error; Apache's tool throws an uncaught exception",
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
        "Ottla prints the error as a plain line; Apache's is a log4j line, which is masked",
    ),
    tool(
        "kafka-console-consumer",
        "*--max-messages x",
        What::Lines(&["-err| Processed a total of 0 messages", "+err| *"]),
        "Ottla names the non-numeric argument and prints the flags; Apache's error is a masked log4j line",
    ),
    // kafka-consumer-perf-test
    tool(
        "kafka-consumer-perf-test",
        "*",
        What::Lines(&["-out| start.time, end.time, *", "-out| time, threadId, *"]),
        "Ottla validates the arguments before it prints the header",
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
        "Ottla prints a one-line error; Apache's tool throws an uncaught exception",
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
        "Ottla uses a different regular expression parser, with different messages",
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
        "Ottla reports an unreachable cluster and exits with 1; Apache's tool exits with 0",
    ),
];
