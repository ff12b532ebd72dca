#![doc = include_str!("../README.md")]

// Imports `print!` and related macros, which do not panic when the output is a closed pipe.
#[macro_use]
extern crate ottla_cli;

pub mod acls;
pub mod broker_api_versions;
pub mod client_metrics;
pub mod cluster;
pub mod configs;
pub mod consumer_groups;
pub mod delegation_tokens;
pub mod delete_records;
pub mod features;
pub mod get_offsets;
pub mod groups;
pub mod jmx;
mod json_output;
pub mod leader_election;
pub mod log_dirs;
pub mod machine;
pub mod metadata_quorum;
pub mod metadata_shell;
pub mod native;

pub mod reassign;
pub mod replica_verification;
mod scram;
pub mod server_stop;
pub mod share_groups;
mod shared;
pub mod storage;
pub mod streams_groups;
pub mod streams_reset;
pub mod topics;
pub mod transactions;

#[cfg(test)]
mod help_tests;

use ottla_admin::not_found;
pub use ottla_cli::{args, config_file, eprintln, print, println, runtime, stdio};
pub use ottla_record_tools::{
    console_consumer, console_producer, console_share, dump_log, e2e, perf, record_json, verifiable,
};

use std::ffi::OsString;
use std::process::ExitCode;

/// Converts an error to the exception that Kafka's admin client throws.
fn to_exception(error: ottla_admin::Error) -> runtime::ToolException {
    match (error.cluster_error(), error.code()) {
        (Some(cause), _) => cause.clone().into(),
        (None, Some(code)) => runtime::ToolException::new(ottla_client::exception::class(code), error),
        (None, None) => runtime::ToolException::new("java.lang.IllegalStateException", error),
    }
}

/// A tool's entry point: takes the command-line arguments and returns the exit status.
pub type Tool = fn(&[OsString]) -> ExitCode;

/// Returns the tool called `name` (`kafka-storage`, `kafka-storage.sh` or `storage`), if it is implemented.
///
/// As in a JVM, `-Djavax.net.ssl.trustStore` in `KAFKA_OPTS` becomes the default trust store of the process.
pub fn find(name: &str) -> Option<Tool> {
    runtime::elsewhere::use_jvm_trust_store();
    let name = name.strip_suffix(".sh").unwrap_or(name);
    Some(match name.strip_prefix("kafka-").unwrap_or(name) {
        "dump-log" => dump_log::run,
        "metadata-shell" => metadata_shell::run,
        "storage" => storage::run,
        "server-stop" => server_stop::run,
        "acls" => acls::run,
        "broker-api-versions" => broker_api_versions::run,
        "client-metrics" => client_metrics::run,
        "cluster" => cluster::run,
        "configs" => configs::run,
        "consumer-groups" => consumer_groups::run,
        "delegation-tokens" => delegation_tokens::run,
        "delete-records" => delete_records::run,
        "features" => features::run,
        "get-offsets" => get_offsets::run,
        "groups" => groups::run,
        "leader-election" => leader_election::run,
        "log-dirs" => log_dirs::run,
        "replica-verification" => replica_verification::run,
        "reassign-partitions" => reassign::run,
        "metadata-quorum" => metadata_quorum::run,
        "share-groups" => share_groups::run,
        "streams-groups" => streams_groups::run,
        "streams-application-reset" => streams_reset::run,
        "topics" => topics::run,
        "transactions" => transactions::run,
        "jmx" => jmx::run,
        "console-consumer" => console_consumer::run,
        "console-producer" => console_producer::run,
        "console-share-consumer" => console_share::run,
        "consumer-perf-test" => perf::consumer::run,
        "e2e-latency" => e2e::run,
        "producer-perf-test" => perf::producer::run,
        "share-consumer-perf-test" => perf::run_share,
        "verifiable-consumer" => verifiable::consumer::run,
        "verifiable-producer" => verifiable::producer::run,
        "verifiable-share-consumer" => verifiable::run_share,
        _ => return native::find(name),
    })
}

/// Suggests the closest command for a `name` that [`find`] does not know.
#[must_use]
pub fn suggest_command(name: &str) -> Option<String> {
    let own = native::OWN.iter().map(|own| (*own).to_owned());
    let kafka = KAFKA_TOOLS.iter().flat_map(|tool| [(*tool).to_owned(), format!("kafka-{tool}")]);
    let known: Vec<String> = own.chain(["version".to_owned()]).chain(kafka).collect();
    let name = name.strip_suffix(".sh").unwrap_or(name);
    args::nearest::nearest(name, known.iter().map(String::as_str)).map(str::to_owned)
}

/// The implemented Kafka tools, without the `kafka-` prefix. `server-start` is implemented in the server
/// crate.
pub(crate) const KAFKA_TOOLS: &[&str] = &[
    "acls",
    "broker-api-versions",
    "client-metrics",
    "cluster",
    "configs",
    "console-consumer",
    "console-producer",
    "console-share-consumer",
    "consumer-groups",
    "consumer-perf-test",
    "delegation-tokens",
    "delete-records",
    "dump-log",
    "e2e-latency",
    "features",
    "get-offsets",
    "groups",
    "jmx",
    "leader-election",
    "log-dirs",
    "metadata-quorum",
    "metadata-shell",
    "producer-perf-test",
    "reassign-partitions",
    "replica-verification",
    "server-start",
    "server-stop",
    "share-consumer-perf-test",
    "share-groups",
    "storage",
    "streams-application-reset",
    "streams-groups",
    "topics",
    "transactions",
    "verifiable-consumer",
    "verifiable-producer",
    "verifiable-share-consumer",
];

#[cfg(test)]
mod tests {
    use super::suggest_command;

    #[test]
    fn misspelled_commands_get_a_suggestion() {
        for (typed, command) in [
            ("statsu", "status"),
            ("helth", "health"),
            ("kafka-topcis.sh", "kafka-topics"),
            ("tpoic", "topic"),
        ] {
            assert_eq!(suggest_command(typed).as_deref(), Some(command));
        }
        assert_eq!(suggest_command("make-coffee"), None);
    }
}
