//! Expected differences for groups and transactions.

use super::{DRAWN, Expected, SORTED, Side, What, any, server, tool};

const MEMBERS: &str = "Apache Kafka has the members of a group in the order of a hash map of their ids";
const LAST_LEFT: &str = "when its last member leaves a consumer or share group, its assignment keeps its epoch, as in Apache Kafka 4.3; \
                         4.4 writes one more record and raises it";
const VERSION: &str = "all of Ottla's tools report one version, even those that have the flags of 4.4";

pub const ENTRIES: &[Expected] = &[
    // kafka-consumer-groups
    tool(
        "kafka-consumer-groups",
        "*",
        What::Lines(&["-exit 0", "+exit 1"]),
        "Ottla exits with 1 after an error; Apache's tool exits with 0 after most errors",
    ),
    tool(
        "kafka-consumer-groups",
        "--bootstrap-server nonsense --list",
        What::Lines(&["+err| org.apache.kafka.common.config.ConfigException: *"]),
        "Ottla explains the invalid address in addition to Apache's \"Failed to create new KafkaAdminClient\"",
    ),
    tool(
        "kafka-consumer-groups",
        "*--describe --group none*",
        What::Lines(&["+err| Error: Consumer group 'none' does not exist."]),
        "the sentence of Kafka before 4.0, which guides show, is on standard error beside that of 4.3",
    ),
    tool(
        "kafka-consumer-groups",
        "*--validate-regex '['",
        What::Lines(&[
            "-out| The regular expression `[` is invalid: *",
            "+out| The regular expression `[` is invalid: *",
        ]),
        "Ottla uses a different regular expression parser, with different messages",
    ),
    tool(
        "kafka-consumer-groups",
        "*.csv --dry-run",
        What::Lines(&["-err|  at [Source: *"]),
        "Ottla prints a one-line error; Apache's tools add the exception and its stack trace",
    ),
    tool(
        "kafka-consumer-groups",
        "*/wrong.csv --dry-run",
        What::Lines(&[
            "-out| ",
            "-out| Error: No reset plan for group cg-one found",
            "-out| GROUP *",
            "+out| Error: * due to line 1: the partition is not a number: *",
        ]),
        "Ottla reports only the invalid line of the file",
    ),
    tool(
        "kafka-consumer-groups",
        "*{dir}/missing.properties",
        What::Lines(&["-out| ", "-out| Error: *NoSuchFileException: {dir}/missing.properties"]),
        "Ottla reports a missing file as missing, on standard error",
    ),
    any("kafka-consumer-groups", "*--describe --group cm-* --members*", What::DrawnOrder, MEMBERS),
    server(
        "kafka-consumer-groups",
        "*--state --verbose*",
        What::Lines(&[
            "-out| cm-left * Empty * 3 * 3 * 0",
            "+out| cm-left * Empty * 3 * 2 * 0",
            "-out| cm-new * Empty * 5 * 5 * 0",
            "+out| cm-new * Empty * 5 * 3 * 0",
        ]),
        LAST_LEFT,
    ),
    tool(
        "kafka-consumer-groups",
        "*--reset-offsets --all-groups * --execute",
        What::Order,
        "groups that are active are named in the order of --list; Apache's tool has them in a hash map of another size",
    ),
    // kafka-groups
    Expected {
        tool: "kafka-groups",
        run: "*--list*",
        side: Side::Theirs,
        what: What::DrawnOrder,
        why: "groups come in the order in which the coordinator has them",
    },
    tool("kafka-groups", "*--list*", What::Order, SORTED),
    // kafka-share-groups
    tool(
        "kafka-share-groups",
        "*",
        What::Lines(&["-exit 0", "+exit 1"]),
        "Ottla exits with 1 after an error; Apache's tool exits with 0 after most errors",
    ),
    // kafka-streams-groups
    tool(
        "kafka-streams-groups",
        "*",
        What::Lines(&["-exit 0", "+exit 1"]),
        "Ottla exits with 1 after an error; Apache's tool exits with 0 after most errors",
    ),
    // kafka-share-groups
    any("kafka-share-groups", "*", What::DrawnOrder, DRAWN),
    tool("kafka-share-groups", "--version", What::Lines(&["-out| 4.4.0", "+out| 4.3.1"]), VERSION),
    server(
        "kafka-share-groups",
        "*--group sg-one --state --verbose",
        What::Lines(&["-out| sg-one * Empty * 4 * 4 * 0", "+out| sg-one * Empty * 4 * 3 * 0"]),
        LAST_LEFT,
    ),
    tool(
        "kafka-share-groups",
        "*--to-offset x --dry-run",
        What::Lines(&[
            "-out| ",
            "-out| Error: Executing share group command failed due to Cannot parse argument 'x' of option to-offset",
            "+err| Cannot parse argument 'x' of option to-offset",
        ]),
        "Ottla validates the arguments first",
    ),
    tool(
        "kafka-share-groups",
        "*--group sg-live --topic sg-b --to-current --dry-run",
        What::Lines(&[
            "-out| Error: * Cannot invoke *startOffset()*",
            "+out| GROUP * NEW-OFFSET",
            "+out| sg-live * sg-b * 0 * 0",
        ]),
        "Ottla resets an unread partition to its end; Apache's tool reports a NullPointerException",
    ),
    tool(
        "kafka-share-groups",
        "*/other.csv --dry-run",
        What::Lines(&["-out| ", "-out| Error: No reset plan for group sg-one found.", "+err| *"]),
        "Ottla rejects a file with lines for another group; Apache's tool skips them",
    ),
    // kafka-streams-groups
    tool(
        "kafka-streams-groups",
        "*--reset-offsets --group sr-one --input-topic sr-a *",
        What::Lines(&["-out| Error: * Group sr-one not found.", "+out| GROUP * NEW-OFFSET*"]),
        "Ottla skips a group after its first error; Apache's tool goes on to a second one",
    ),
    tool("kafka-streams-groups", "--version", What::Lines(&["-out| 4.4.0", "+out| 4.3.1"]), VERSION),
    server("kafka-streams-groups", "*--group sr-live --members --verbose*", What::Order, MEMBERS),
    server(
        "kafka-streams-groups",
        "*--list --state NotReady,stable",
        What::Lines(&["+out| sr-waiting * NotReady"]),
        "a group is found by the state that it is listed with; Apache Kafka compares NotReady with not_ready, and finds none",
    ),
    server(
        "kafka-streams-groups",
        "*--group sr-live --topology",
        What::Lines(&[
            "-exit 0",
            "+exit 1",
            "-out| Topologies:",
            "-out|    *",
            "-out| ",
            "+out| Error: No topology description is stored for streams group 'sr-live'.",
        ]),
        "Apache Kafka keeps descriptions of topologies in a plug-in, as it does here; our node answers as one without it",
    ),
    tool(
        "kafka-streams-groups",
        "*--delete --group sr-gone --delete-all-internal-topics",
        What::Order,
        SORTED,
    ),
    // kafka-streams-application-reset
    tool(
        "kafka-streams-application-reset",
        "*--to-offset x",
        What::Lines(&[
            "-out| Reset-offsets for input topics [sa-in]",
            "-out| Following input topics offsets will be reset to (for consumer group sa-app)",
            "-err| ERROR: joptsimple.OptionArgumentConversionException: Cannot parse argument 'x' of option to-offset",
            "+err| Cannot parse argument 'x' of option to-offset",
            "+err| Option (* = required) *",
            "+err| ---*",
            "+err| * --application-id *",
            "+err| --*",
            "+err|  *",
        ]),
        "Ottla validates the arguments first, and prints the help with the error",
    ),
    // kafka-transactions
    server(
        "kafka-transactions",
        "*list*",
        What::Order,
        "transactions come in the order in which the coordinator has them, which is sorted",
    ),
    any(
        "kafka-transactions",
        "*/quick.properties describe-producers*",
        What::Drawn(&[
            "-err| Failed to describe producers for partition *: Call(callName=describeProducers(api=METADATA), *",
            "+err| Failed to describe producers for partition *: Call(callName=describeProducers(api=METADATA), *",
            "-err| Failed to describe producers for partition *: Timed out waiting for a node assignment. Call: describeProducers(api=METADATA).*",
            "+err| Failed to describe producers for partition *: Timed out waiting for a node assignment. Call: describeProducers(api=METADATA).*",
        ]),
        "without a leader, Apache's tool retries until it times out, and reports either the pending call or its retry count",
    ),
    tool(
        "kafka-transactions",
        "*-v*",
        What::Lines(&["-out| 4.3.1 (Commit:*", "+out| 4.3.1"]),
        "Ottla has no Apache Kafka commit id",
    ),
];
