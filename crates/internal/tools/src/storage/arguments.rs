//! The flags of `kafka-storage`, as Kafka 4.3 has them.

use std::path::PathBuf;

use ottla_cli::args::argparse::{Arg, Namespace, Parser};
use ottla_cli::runtime::{Out, Stop};
use ottla_metadata::MetadataVersion;

/// The subcommand and its arguments.
#[derive(Debug)]
pub(super) enum Command {
    Info(ConfigFlag),
    Format(Format),
    VersionMapping(VersionMapping),
    FeatureDependencies(FeatureDependencies),
    RandomUuid,
}

#[derive(Debug)]
pub(super) struct ConfigFlag {
    /// The configuration file to use.
    pub(super) config: PathBuf,
}

#[derive(Debug)]
pub(super) struct Format {
    /// The configuration file to use.
    pub(super) config: PathBuf,
    /// The cluster ID, as printed by `random-uuid`.
    pub(super) cluster_id: String,
    /// The initial SCRAM credentials.
    pub(super) add_scram: Vec<String>,
    /// Skip directories that are already formatted.
    pub(super) ignore_formatted: bool,
    /// The release that determines the initial feature levels.
    pub(super) release_version: Option<String>,
    /// Feature levels, as `name=level`.
    pub(super) feature: Vec<String>,
    /// Make this controller the only voter of a dynamic quorum.
    pub(super) standalone: bool,
    /// Join a dynamic quorum without being an initial voter.
    pub(super) no_initial_controllers: bool,
    /// The initial voters of a dynamic quorum: comma-separated `id@host:port:directory`.
    pub(super) initial_controllers: Option<String>,
}

#[derive(Debug)]
pub(super) struct VersionMapping {
    /// The release to look up. Defaults to the latest.
    pub(super) release_version: Option<String>,
}

#[derive(Debug)]
pub(super) struct FeatureDependencies {
    /// Feature levels, as `name=level`.
    pub(super) feature: Vec<String>,
}

/// Parses the arguments. Help and usage errors are returned as `Err`.
pub(super) fn parse(args: &[String], out: &mut Out) -> Result<Command, Stop> {
    let ns = parser().parse(args, out)?;
    let config = || PathBuf::from(ns.text("config").unwrap_or_default());
    Ok(match ns.text("command").unwrap_or_default() {
        "info" => Command::Info(ConfigFlag { config: config() }),
        "format" => Command::Format(Format {
            config: config(),
            cluster_id: ns.text("cluster_id").unwrap_or_default().to_owned(),
            add_scram: texts(&ns, "add_scram"),
            ignore_formatted: ns.flag("ignore_formatted"),
            release_version: ns.text("release_version").map(str::to_owned),
            feature: texts(&ns, "feature"),
            standalone: ns.flag("standalone"),
            no_initial_controllers: ns.flag("no_initial_controllers"),
            initial_controllers: ns.text("initial_controllers").map(str::to_owned),
        }),
        "version-mapping" => Command::VersionMapping(VersionMapping {
            release_version: ns.text("release_version").map(str::to_owned),
        }),
        "feature-dependencies" => {
            Command::FeatureDependencies(FeatureDependencies { feature: texts(&ns, "feature") })
        }
        _ => Command::RandomUuid,
    })
}

fn texts(ns: &Namespace, name: &str) -> Vec<String> {
    ns.texts(name).into_iter().map(str::to_owned).collect()
}

options! {
    CONFIG

    Text "--config" | "-c" <>.required(), "The Kafka configuration file to use.";
}

options! {
    FORMAT

    Text "--cluster-id" | "-t" <>.required(), "The cluster ID to use.";
    Text "--add-scram" | "-S" <>.append(),
        "A SCRAM_CREDENTIAL to add to the __cluster_metadata log e.g.\n\
        'SCRAM-SHA-256=[name=alice,password=alice-secret]'\n\
        'SCRAM-SHA-512=[name=alice,iterations=8192,salt=\"N3E=\",saltedpassword=\"YCE=\"]'";
    Flag "--ignore-formatted" | "-g",
        "When this option is passed, the format command will skip over already formatted directories rather \
        than failing.";
    Text "--release-version" | "-r" <>, {about_format_release};
    Text "--feature" | "-f" <>.append(),
        "The setting to use for a specific feature, in feature=level format. For example: `kraft.version=1`.";
}

options! {
    /// The options that choose the initial voters of a dynamic quorum.
    QUORUM

    Flag "--standalone" | "-s",
        "Used to initialize a controller as a single-node dynamic quorum. When setting this flag, the \
        controller.quorum.voters config must not be set, and controller.quorum.bootstrap.servers is set \
        instead.";
    Flag "--no-initial-controllers" | "-N",
        "Used to initialize a server without specifying a dynamic quorum. When setting this flag, the \
        controller.quorum.voters config should not be set, and controller.quorum.bootstrap.servers is set \
        instead.";
    Text "--initial-controllers" | "-I" <>,
        "Used to initialize a server with the specified dynamic quorum. The argument is a comma-separated \
        list of id@hostname:port:directory. The same values must be used to format all nodes. For example:\n\
        0@example.com:8082:JEXY6aqzQY-32P5TStzaFg,1@example.com:8083:MvDxzVmcRsaTz33bUuRU6A,2@example.com:8084:07R5amHmR32VDA6jHkGbTA\n\
        . When setting this flag, the controller.quorum.voters config must not be set, and \
        controller.quorum.bootstrap.servers is set instead.";
}

options! {
    MAPPING

    Text "--release-version" | "-r" <>, {about_mapped_release};
}

options! {
    DEPENDENCIES

    Text "--feature" | "-f" <>.required().append(),
        "The features and their versions to look up dependencies for, in feature=version format. For \
        example: `metadata.version=5`.";
}

fn about_format_release() -> String {
    about_release("initial feature settings")
}

pub(crate) fn about_mapped_release() -> String {
    about_release("corresponding feature mapping")
}

fn about_release(used: &str) -> String {
    let (oldest, newest) = (MetadataVersion::MINIMUM.name(), MetadataVersion::LATEST.name());
    format!("The release version to use for the {used}. The minimum is {oldest}; the default is {newest}")
}

pub(crate) fn parser() -> Parser {
    Parser::new("kafka-storage")
        .default_help()
        .description("The Kafka storage tool.")
        .subcommands("command")
        .subcommand(
            Parser::sub("info")
                .about("Get information about the Kafka log directories on this node.")
                .table(CONFIG),
        )
        .subcommand(
            Parser::sub("format")
                .about("Format the Kafka log directories on this node.")
                .table(CONFIG)
                .table(FORMAT)
                .exclusive(false, Arg::all(QUORUM)),
        )
        .subcommand(
            Parser::sub("version-mapping")
                .about("Look up the corresponding features for a given metadata version. Using the command with no --release-version  argument will return the mapping for the latest stable metadata version")
                .table(MAPPING),
        )
        .subcommand(
            Parser::sub("feature-dependencies")
                .about("Look up dependencies for a given feature version. If the feature is not known or the version not yet defined, an error is thrown. Multiple features can be specified.")
                .table(DEPENDENCIES),
        )
        .subcommand(Parser::sub("random-uuid").about("Print a random UUID."))
}
