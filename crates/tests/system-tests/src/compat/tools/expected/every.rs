//! Expected differences that apply to every tool.

use super::{Expected, What, tool};

pub const ENTRIES: &[Expected] = &[
    tool(
        "*",
        "*--help",
        What::HelpOnStdout,
        "Ottla prints requested help on standard output and exits with 0",
    ),
    tool(
        "*",
        "*",
        What::Lines(&[
            "-err| java.*",
            "-err| org.apache.kafka.*",
            "-err| joptsimple.*",
            "-err| com.fasterxml.*",
            "-err| ",
        ]),
        "Ottla prints a one-line error; Apache's tools add the exception and its stack trace",
    ),
    tool(
        "*",
        "*",
        What::Lines(&["+err|     did you mean *", "+err|     next: *", "+err|     cause: *"]),
        "Ottla follows an error with its cause and a suggested next step",
    ),
    tool(
        "*",
        "*",
        What::Lines(&[
            "+err| failed to connect to the bootstrap server:",
            "+err|   localhost:1: connection refused (127.0.0.1:1): no server is listening there",
            "+err|   no.such.host.invalid:9092: the host name does not resolve: *",
        ]),
        "Ottla names each unreachable address with its cause",
    ),
    tool(
        "*",
        "*{dir}/missing.*",
        What::Lines(&[
            "-err| *{dir}/missing.*",
            "+err| *{dir}/missing.*: No such file or directory (os error 2)",
        ]),
        "Ottla reports a missing file as missing, not just its name",
    ),
    tool(
        "*",
        "*",
        What::Lines(&["-out| *deprecated*", "+err| *deprecated*"]),
        "Ottla prints deprecation warnings on standard error, so that pipes stay clean",
    ),
    tool(
        "*",
        "*--broker-list *",
        What::Lines(&[
            "+err| Option --broker-list was removed from Apache Kafka and is treated as --bootstrap-server.*",
        ]),
        "Ottla still accepts the removed option, so that old scripts work",
    ),
    tool(
        "*",
        "*{dead}*",
        What::Lines(&["+err| *TimeoutException: Timed out waiting for a node assignment.*"]),
        "Ottla prints the exception once; Apache's tools print it in a stack trace, with the pending call",
    ),
    tool(
        "*",
        "*--zookeeper *",
        What::Lines(&["+err| --zookeeper is gone: *"]),
        "Ottla explains what replaces --zookeeper",
    ),
    tool(
        "*",
        "*",
        What::Lines(&["+err| WARN *"]),
        "Ottla prints warnings as plain lines; Apache's are masked log4j lines, or absent",
    ),
];
