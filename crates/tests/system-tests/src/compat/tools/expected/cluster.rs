//! Expected differences for topics, configurations, brokers and quorums.

use super::{DRAWN, Expected, FAILS, SORTED, UNDONE, What, any, server, tool};

const NEWER: &str = "versions and APIs of Apache Kafka 4.4 are known, too";

pub const ENTRIES: &[Expected] = &[
    // kafka-topics
    tool("kafka-topics", "*--describe*", What::Order, SORTED),
    tool(
        "kafka-topics",
        "--bootstrap-server no* --list",
        What::Lines(&["+err| org.apache.kafka.common.config.ConfigException: *"]),
        "Ottla explains the invalid address in addition to Apache's \"Failed to create new KafkaAdminClient\"",
    ),
    any(
        "kafka-topics",
        "*--alter*--config *",
        What::Drawn(&["-err| Option combination *", "+err| Option combination *"]),
        DRAWN,
    ),
    // kafka-configs
    any("kafka-configs", "*--describe --entity-type groups", What::DrawnOrder, SORTED),
    any(
        "kafka-configs",
        "*--broker-logger*",
        What::Drawn(&[
            "-out|   org.apache.kafka.* sensitive=false *",
            "+out|   org.apache.kafka.* sensitive=false *",
        ]),
        "a logger of the Java virtual machine is listed once its class has been used",
    ),
    tool(
        "kafka-configs",
        "*--describe --entity-type clients",
        What::DrawnOrder,
        "Ottla's tool prints quotas in the broker's order, and Apache's in hash map order",
    ),
    tool("kafka-configs", "*--describe --entity-type topics", What::Order, SORTED),
    tool(
        "kafka-configs",
        "*--broker 7*",
        What::Lines(&["+err| the cluster has no live node 7"]),
        "Ottla reports the cause of a timeout",
    ),
    server(
        "kafka-configs",
        "*--broker-logger*",
        What::Lines(&["-out|   *=* sensitive=false synonyms={}", "+out|   *=* sensitive=false synonyms={}"]),
        "Apache Kafka has a logger for each Java class, and Ottla one for each component",
    ),
    server(
        "kafka-configs",
        "*--describe*--all*",
        What::Lines(&[
            "+out|   errors.deadletterqueue.*",
            "+out|   *max.decompressed.message.bytes=*",
            "+out|   *remote.copy.lag.*",
            "+out|   *streams.assignor*",
            "+out|   *streams.rack.aware.assignment.tags=*",
            "+out|   group.streams.topology.description.plugin.class=*",
            "+out|   sasl.oauthbearer.allow.unverified.*",
        ]),
        NEWER,
    ),
    // kafka-get-offsets
    tool(
        "kafka-get-offsets",
        "--broker-list *",
        What::Lines(&[
            "-exit 1",
            "+exit 0",
            "+out| go-b:0:2",
            "-err| Error occurred: broker-list is not a recognized option",
        ]),
        "Ottla still accepts the removed option, so that old scripts work",
    ),
    tool("kafka-get-offsets", "*--time -9", FAILS, UNDONE),
    // kafka-delete-records
    tool("kafka-delete-records", "*/beyond.json", FAILS, UNDONE),
    tool("kafka-delete-records", "*/none.json*", FAILS, UNDONE),
    tool("kafka-delete-records", "*/alice.properties*", FAILS, UNDONE),
    any("kafka-delete-records", "*", What::DrawnOrder, DRAWN),
    tool(
        "kafka-delete-records",
        "*/*.json",
        What::Lines(&["+err|     EOF while parsing *"]),
        "Ottla reports the cause",
    ),
    tool(
        "kafka-delete-records",
        "*none.json*",
        What::Lines(&[
            "-out| partition: none-0*TimeoutException*",
            "+out| partition: none-0*UnknownTopicOrPartitionException*",
        ]),
        "Ottla reports an unknown topic immediately; Apache's client retries until it times out",
    ),
    server(
        "kafka-delete-records",
        "*none.json*",
        What::Lines(&[
            "-out| partition: none-0*TimeoutException*",
            "+out| partition: none-0*TimeoutException*",
        ]),
        "the message contains the retry count of Apache's client",
    ),
    tool(
        "kafka-delete-records",
        "*{dead}*",
        What::Lines(&["-exit 0", "+exit 1", "-out| *", "+err| *TimeoutException: *"]),
        "Ottla reports an unreachable cluster once and exits with 1; Apache's tool reports it per partition and exits with 0",
    ),
    // kafka-log-dirs
    tool("kafka-log-dirs", "*", What::Order, SORTED),
    // kafka-cluster
    tool(
        "kafka-cluster",
        "*",
        What::Lines(&[
            "-*| *{cluster-id,unregister,list-endpoints}*",
            "+*| *{cluster-id,unregister,unregister-controller,list-endpoints,api-versions}",
            "+*| usage: kafka-cluster [-h]",
            "+*|                      ...",
            "+out|     unregister-controller",
            "+out|  * Unregister a controller.",
            "+out|     api-versions * Get information *",
            "+out|  * brokers or controllers.",
            "-err| id', 'unregister', 'list-endpoints')",
            "+err| id', * 'unregister-controller', * 'api-",
            "+err| versions')",
        ]),
        "the commands of Apache Kafka 4.4 are known, too",
    ),
    tool(
        "kafka-cluster",
        "*--config *--command-config *",
        What::Lines(&["-err| net.sourceforge.argparse4j.*"]),
        "Ottla prints a one-line error; Apache's tools add the exception and its stack trace",
    ),
    tool(
        "kafka-cluster",
        "cluster-id --bootstrap-server nonsense",
        What::Lines(&[
            "-err| Failed to create new KafkaAdminClient",
            "+err| *ConfigException: Invalid url *",
        ]),
        "Ottla explains the invalid address instead of reporting a failure to create the client",
    ),
    // kafka-features
    tool(
        "kafka-features",
        "*--node-id 7",
        What::Lines(&["+err| the cluster has no live node 7"]),
        "Ottla reports the cause of a timeout",
    ),
    tool(
        "kafka-features",
        "*upgrade --release-version 4.3 --dry-run",
        What::Lines(&["-out| kraft.version can be upgraded to 1.", "+err| kraft.version stays at 0. *"]),
        "Ottla makes a static quorum dynamic only on request (KAFKA-21426)",
    ),
    tool(
        "kafka-features",
        "*downgrade --release-version 4.2 --dry-run",
        What::Lines(&[
            "-out| Can not downgrade * Invalid update version 1 for feature kraft.version. *",
            "-err| 7 out of 7 operation(s) failed.",
            "+out| Can not downgrade * Unsupported metadata.version downgrade from 30 to 29. *",
            "+err| kraft.version stays at 0. *",
            "+err| 6 out of 6 operation(s) failed.",
        ]),
        "Ottla leaves a static quorum out of the downgrade, which kraft.version=1 would always fail",
    ),
    // kafka-metadata-quorum
    tool(
        "kafka-metadata-quorum",
        "*{dead}*",
        What::Lines(&["+err| localhost:{number}: connection refused *", "+err| next: *"]),
        "Ottla names each unreachable address with its cause",
    ),
    tool(
        "kafka-metadata-quorum",
        "--bootstrap-controller {b} *",
        What::Lines(&["+err| *MismatchedEndpointTypeException: *"]),
        "a broker's port given as a controller's is explained",
    ),
    server(
        "kafka-features",
        "*describe*",
        What::Lines(&[
            "-out| Feature: metadata.version *",
            "+out| Feature: metadata.version *",
            "-out| Feature: share.version *",
            "+out| Feature: share.version *",
        ]),
        NEWER,
    ),
    tool(
        "kafka-features",
        "*",
        What::Lines(&["-err| Unknown metadata.version *", "+err| Unknown metadata.version *"]),
        NEWER,
    ),
    // kafka-broker-api-versions
    server("kafka-broker-api-versions", "*", What::Lines(&["-out| \t*(*): 0*", "+out| \t*(*): 0*"]), NEWER),
    tool(
        "kafka-broker-api-versions",
        "*",
        What::Lines(&["-out| \tDeleteShareGroupOffsets(92): *", "+out| \t*(9*): *"]),
        NEWER,
    ),
    // kafka-leader-election
    tool(
        "kafka-leader-election",
        "*broken.json",
        What::Lines(&["+err| {dir}/broken.json: EOF while parsing *", "+err|     "]),
        "Ottla reports the position of the error in the file",
    ),
    tool(
        "kafka-leader-election",
        "*{dead}*",
        What::Lines(&[
            "+err| *TimeoutException: Timed out waiting for a node assignment. Call: electLeaders",
        ]),
        "Ottla reports the cause of a timeout",
    ),
    // kafka-reassign-partitions
    tool(
        "kafka-reassign-partitions",
        "*",
        What::Lines(&[
            "-out| org.apache.kafka.*",
            "-out| java.*",
            "-out| joptsimple.*",
            "-out|  at [Source: *",
            "-out| ",
        ]),
        "Ottla prints a one-line error; Apache's tool adds the exception and its stack trace",
    ),
    tool(
        "kafka-reassign-partitions",
        "*broken.json*",
        What::Lines(&[
            "-out| Error: Unexpected end-of-input *",
            "+out| Error: com.fasterxml.jackson.core.JsonParseException: EOF while parsing *",
            "+err| {dir}/broken.json: EOF while parsing *",
            "+err|     ",
        ]),
        "Ottla reports the position of the error, using a different JSON parser",
    ),
    tool(
        "kafka-reassign-partitions",
        "*{dir}/missing.properties",
        What::Lines(&["-out| Error: {dir}/missing.properties"]),
        "Ottla reports a missing file as missing, on standard error",
    ),
    tool(
        "kafka-reassign-partitions",
        "*/seven.json --command-config *",
        What::Lines(&[
            "-exit 1",
            "+exit 0",
            "-out| Error: *TimeoutException: *",
            "+out| Clearing topic-level throttles on topic rp-a",
        ]),
        "Ottla warns of a broker that is down, and clears the other throttles",
    ),
];
