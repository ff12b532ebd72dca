//! The commands of `kafka-transactions` and their arguments.

use ottla_cli::args::argparse::{Arg, Parser};

options! {
    CLIENT

    Text "--command-config" <"FILE">, "property file containing configs to be passed to admin client";
    Text "--bootstrap-server" <"host:port">.required(),
        "hostname and port for the broker to connect to, in the form `host:port`  (multiple comma-separated \
        entries can be given)";
}

options! {
    LIST

    Long "--duration-filter" <>,
        "Duration (in millis) to filter by: if < 0, all transactions will be returned; otherwise, only \
        transactions running longer than this duration will be returned";
    Text "--transactional-id-pattern" <>, "Transactional id regular expression pattern to filter by";
}

options! {
    DESCRIBE

    Text "--transactional-id" <>.required(), "transactional id";
}

options! {
    REPLICA

    Integer "--broker-id" <>, "optional broker id to describe the producer state on a specific replica";
}

options! {
    PARTITION

    Text "--topic" <>.required(), "topic name";
    Integer "--partition" <>.required(), "partition number";
}

options! {
    ABORT

    Long "--start-offset" <>, "start offset of the transaction to abort";
}

options! {
    ABORT_BEFORE_3_0

    Long "--producer-id" <>, "producer id";
    Short "--producer-epoch" <>, "producer epoch";
    Integer "--coordinator-epoch" <>, "coordinator epoch";
}

options! {
    FIND_HANGING

    Integer "--broker-id" <>, "broker id to search for hanging transactions";
    Integer "--max-transaction-timeout" <> = "15",
        "maximum transaction timeout in minutes to limit the scope of the search (15 minutes by default)";
    Text "--topic" <>, "topic name to limit search to (required if --partition is specified)";
    Integer "--partition" <>, "partition number";
}

options! {
    TERMINATE

    Text "--transactionalId" <>.required(), "transactional id";
}

pub(crate) fn parser() -> Parser {
    let version = Arg::option(&["-v", "--version"]).version();
    Parser::new("kafka-transactions.sh")
        .description("This tool is used to analyze the transactional state of producers in the cluster. It can be used to detect and recover from hanging transactions.")
        .arg(version.help("show the version of this Kafka distribution and exit"))
        .table(CLIENT)
        .subcommands_titled("command", "commands")
        .subcommands_metavar("COMMAND")
        .subcommand(Parser::sub("list").about("list transactions").table(LIST))
        .subcommand(
            Parser::sub("describe")
                .description("Describe the state of an active transactional-id.")
                .about("describe the state of an active transactional-id")
                .table(DESCRIBE),
        )
        .subcommand(
            Parser::sub("describe-producers")
                .about("describe the states of active producers for a topic partition")
                .table(REPLICA)
                .table(PARTITION),
        )
        .subcommand(
            Parser::sub("abort")
                .about("abort a hanging transaction (requires administrative privileges)")
                .table(PARTITION)
                .group_described(
                    "Brokers on versions 3.0 and above",
                    "For newer brokers, only the start offset of the transaction to be aborted is required",
                    Arg::all(ABORT),
                )
                .group_described(
                    "Brokers on versions older than 3.0",
                    "For older brokers, you must provide all of these arguments",
                    Arg::all(ABORT_BEFORE_3_0),
                ),
        )
        .subcommand(Parser::sub("find-hanging").about("find hanging transactions").table(FIND_HANGING))
        .subcommand(
            Parser::sub("forceTerminateTransaction")
                .description("Force abort an ongoing transaction on transactionalId")
                .about("Force abort an ongoing transaction on transactionalId (requires administrative privileges)")
                .table(TERMINATE),
        )
}
