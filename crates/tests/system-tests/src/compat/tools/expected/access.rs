//! Expected differences for ACLs, delegation tokens, and other tools run by an unauthorized user.

use super::{Expected, What, any, server, tool};

const REFUSED: &str = "Ottla names each address that failed authentication, with the broker's message";
const NAMED: &str = "Ottla names the API of a denied request; Apache Kafka prints its connection and session";

pub const ENTRIES: &[Expected] = &[
    // kafka-acls
    tool(
        "kafka-acls",
        "*",
        What::Lines(&["-out| java.*", "-out| joptsimple.*", "-out| ", "+err| Value [*"]),
        "Ottla prints a one-line error; Apache's tool adds the exception and its stack trace",
    ),
    tool(
        "kafka-acls",
        "*{dir}/missing.properties*",
        What::Lines(&["-out| Error while executing ACL command: {dir}/missing.properties"]),
        "Ottla reports a missing file as missing, on standard error",
    ),
    tool(
        "kafka-acls",
        "*--remove --topic a-one",
        What::Lines(&[
            "-exit 1",
            "+exit 0",
            "-out| Error while executing ACL command: Cannot invoke \"java.io.Console*",
        ]),
        "Ottla also reads the confirmation from a pipe; Apache's tool fails without a terminal",
    ),
    any(
        "kafka-acls",
        "*",
        What::Drawn(&[
            "-out|    *\t*",
            "+out|    *\t*",
            "-err| *\t*",
            "+err| *\t*",
            "-err| ResourceType * only supports operations [*",
            "+err| ResourceType * only supports operations [*",
        ]),
        "Apache's tool lists operations in the order of a Java set, which varies between runs",
    ),
    server(
        "kafka-acls",
        "*{s}*",
        What::Lines(&[
            "-out| *ClusterAuthorizationException: Request {request} needs DESCRIBE permission.",
            "+out| *ClusterAuthorizationException: Request DescribeAcls needs DESCRIBE permission.",
            "-out| *ClusterAuthorizationException: Request {request} needs ALTER permission.",
            "+out| *ClusterAuthorizationException: Request CreateAcls needs ALTER permission.",
            "+out| *ClusterAuthorizationException: Request DeleteAcls needs ALTER permission.",
        ]),
        NAMED,
    ),
    tool(
        "kafka-acls",
        "*/wrong.properties *",
        What::Lines(&[
            "+err| failed to connect to the bootstrap server:",
            "+err|   localhost:{sport}: authentication failed: *",
        ]),
        REFUSED,
    ),
    // kafka-delegation-tokens
    tool(
        "kafka-delegation-tokens",
        "*",
        What::Lines(&[
            "-err| Cannot invoke \"java.lang.Long.longValue()\" *",
            "+err| Option max-life-time-period requires an argument",
        ]),
        "Ottla names the missing value; Apache's tool reports a NullPointerException",
    ),
    tool(
        "kafka-delegation-tokens",
        "*/alice.properties --describe",
        What::Lines(&[
            "-out| Total number of tokens : 0",
            "+out| Total number of tokens : 1",
            "+out| ",
            "+out| {uuid} {hmac} User:alice *",
        ]),
        "without --owner-principal all tokens are shown that the user may see, as the help says; Apache's tool requests an empty list of owners",
    ),
    any(
        "kafka-delegation-tokens",
        "*--owner-principal User:nobody --owner-principal User:bob",
        What::DrawnOrder,
        "Apache Kafka has tokens in the order of a hash map of their random ids",
    ),
    tool(
        "kafka-delegation-tokens",
        "*/token.properties --describe #2",
        What::Lines(&[
            "+err| failed to connect to the bootstrap server:",
            "+err|   localhost:{sport}: authentication failed: *",
        ]),
        REFUSED,
    ),
    // Others, for a user who is denied.
    server(
        "kafka-configs",
        "*--describe --broker 1 --all",
        What::Lines(&["+out|   ottla.audit.enable=false *"]),
        "Ottla lists a setting of its own if the node's file has it",
    ),
    tool(
        "kafka-configs",
        "*{s}*[password=mine]'",
        What::Lines(&[
            "-err| Error while executing config command with args '*[password=mine]'",
            "+err| Error while executing config command with args '*[password=[hidden]'",
        ]),
        "a password is not repeated in an error",
    ),
    server(
        "kafka-configs",
        "*{s}*",
        What::Lines(&[
            "-err| *ClusterAuthorizationException: Request {request} needs ALTER permission.",
            "+err| *ClusterAuthorizationException: Request AlterUserScramCredentials needs ALTER permission.",
        ]),
        NAMED,
    ),
    tool(
        "kafka-consumer-groups",
        "*{s}*--group d-hidden",
        What::Lines(&[
            "-out| *GroupAuthorizationException: FindCoordinator request for groupId `CoordinatorKey(idValue='d-hidden', *",
            "+out| *GroupAuthorizationException: Not authorized to access group: d-hidden",
        ]),
        "a group that the user may not describe is named as Apache's consumer names it, without the admin client's key",
    ),
    tool(
        "kafka-console-consumer",
        "*{s}*",
        What::Lines(&[
            "+err| org.apache.kafka.common.errors.TopicAuthorizationException: Not authorized to access topics: [d-seen]",
            "+err| org.apache.kafka.common.errors.GroupAuthorizationException: Not authorized to access group: d-seen",
        ]),
        "Ottla prints the error as a plain line; Apache's is a log4j line, which is masked",
    ),
];
