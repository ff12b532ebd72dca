//! `kafka-storage format`: turns the options into a [`FormatPlan`].

use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;

use ottla_base::uuid_text;
use ottla_cli::config_file;
use ottla_config::NodeConfig;
use ottla_format::{FormatPlan, Voters, format};
use ottla_metadata::decide::Bootstrap;
use ottla_metadata::features::{self, KRAFT_VERSION, METADATA_VERSION};
use ottla_protocol::metadata_records::MetadataRecord;

use super::{arguments, features as feature_flags};
use crate::scram;

/// Runs `kafka-storage format`.
pub(super) fn run(options: &arguments::Format) -> Result<ExitCode, String> {
    let loaded = config_file::load_config(&options.config, &[]).map_err(|error| error.to_string())?;
    let config = &loaded.config;
    check_cluster_id(&options.cluster_id, &options.config)?;
    let users = options.add_scram.iter().map(|text| scram::record(text)).collect::<Result<Vec<_>, _>>()?;
    let voters = voters(config, options)?;
    let plan = FormatPlan::new(config, &options.cluster_id, voters)
        .map_err(|why| format!("{}: {why}", options.config.display()))?;
    let mut bootstrap = bootstrap(options, &plan.voters, config)?;
    if !users.is_empty() && !bootstrap.version().has_scram() {
        return Err(format!(
            "SCRAM is only supported in metadata.version 3.5-IV2 or later, not in {}",
            bootstrap.version().name()
        ));
    }
    let records = users.into_iter().map(MetadataRecord::UserScramCredentialRecord);
    records.for_each(|record| bootstrap.push((record, 0)));
    let plan = FormatPlan { bootstrap, ignore_formatted: options.ignore_formatted, ..plan };
    let formatted = format(&plan).map_err(|error| error.0)?;
    if formatted.is_empty() {
        println!("All of the log directories are already formatted.");
        return Ok(ExitCode::SUCCESS);
    }
    println!("Bootstrap metadata: {}", feature_flags::describe_bootstrap(&plan.bootstrap));
    for one in &formatted {
        println!(
            "Formatting {} {} with {METADATA_VERSION} {}.",
            one.kind,
            one.dir.display(),
            plan.bootstrap.version().name()
        );
    }
    let dirs: Vec<String> = formatted.iter().map(|one| one.dir.display().to_string()).collect();
    eprintln!("{} (log.dirs in {})", dirs.join(", "), options.config.display());
    eprintln!("Next: {}", ottla_cli::runtime::start_of(&options.config));
    Ok(ExitCode::SUCCESS)
}

fn check_cluster_id(id: &str, config: &Path) -> Result<(), String> {
    if id.trim().is_empty() {
        return Err("cluster id is empty; did you run `KAFKA_CLUSTER_ID=$(bin/kafka-storage.sh random-uuid)` in this shell?".into());
    }
    if id.chars().any(|c| c.is_whitespace() || matches!(c, '<' | '>')) {
        return Err(format!(
            "'{id}' is not a cluster id; generate one with bin/kafka-storage.sh random-uuid, then: bin/kafka-storage.sh format -t ID -c {}",
            config.display()
        ));
    }
    if uuid_text::decode(id).is_err() {
        eprintln!(
            "warning: cluster id '{id}' is not a 22-character base64 UUID; Kafka accepts it, other tools may not"
        );
    }
    Ok(())
}

fn voters(config: &NodeConfig, options: &arguments::Format) -> Result<Voters, String> {
    let flagged =
        options.standalone || options.no_initial_controllers || options.initial_controllers.is_some();
    if !config.quorum.voters.is_empty() {
        if options.standalone || options.initial_controllers.is_some() {
            return Err("You cannot specify controller.quorum.voters and format the node with --initial-controllers or --standalone. If you want to use dynamic quorum, please remove controller.quorum.voters and specify controller.quorum.bootstrap.servers instead.".into());
        }
        if flagged {
            return Err("You cannot use --no-initial-controllers while controller.quorum.voters is set.\n    next: remove controller.quorum.voters and set controller.quorum.bootstrap.servers instead, or format without the flag".into());
        }
        return Ok(Voters::Static);
    }
    if options.no_initial_controllers {
        return Ok(Voters::Elsewhere);
    }
    if let Some(list) = &options.initial_controllers {
        return Voters::initial_controllers(list).map_err(|error| error.0);
    }
    if options.standalone {
        let voters = Voters::forced_standalone(config).map_err(|error| error.0)?;
        if config.quorum.bootstrap_servers.len() > 1 {
            eprintln!(
                "warning: --standalone starts a new quorum. Use it on only one node, and never for a disk that replaces a lost one; \
                 format the other controllers with --no-initial-controllers"
            );
        }
        return Ok(voters);
    }
    if config.roles.controller {
        let next = match config.quorum.bootstrap_servers.len() {
            0 | 1 => "for a first or only node: bin/kafka-storage.sh format --standalone -t ID -c FILE",
            _ => {
                "for a new cluster, give every controller the same --initial-controllers, as ottla config init prints it; to join a running one, use --no-initial-controllers"
            }
        };
        return Err(format!(
            "Because controller.quorum.voters is not set on this controller, you must specify one of the following: --standalone, --initial-controllers, or --no-initial-controllers.\n    next: {next}"
        ));
    }
    Ok(Voters::Elsewhere)
}

fn bootstrap(options: &arguments::Format, voters: &Voters, config: &NodeConfig) -> Result<Bootstrap, String> {
    let feature_set = features::FeatureSet::of(config.settings().boolean("unstable.feature.versions.enable"));
    let version = match options.release_version.as_deref() {
        None => feature_set.newest(),
        name => feature_flags::release(name, feature_set == features::FeatureSet::Unstable)?,
    };
    let mut levels: BTreeMap<String, i16> = features::defaults(version);
    for text in &options.feature {
        let (name, level) = feature_flags::parse_level(text)?;
        let range = features::supported_range(&name);
        match name.as_str() {
            METADATA_VERSION => {
                return Err(format!(
                    "Use --release-version instead of --feature {METADATA_VERSION}=X to avoid ambiguity."
                ));
            }
            KRAFT_VERSION => check_kraft_version(level, voters)?,
            _ if features::Feature::named(&name).is_none() => {
                let known: Vec<&str> = features::FEATURES.iter().map(|f| f.name).collect();
                return Err(format!(
                    "Unsupported feature: {name}. Supported features are: {}",
                    known.join(", ")
                ));
            }
            _ if !range.contains(level) => {
                return Err(format!("No feature:{name} with feature level {level}"));
            }
            _ => {
                levels.insert(name, level);
            }
        }
    }
    Ok(Bootstrap::new(version, &levels))
}

fn check_kraft_version(level: i16, voters: &Voters) -> Result<(), String> {
    match (level, voters) {
        (0, Voters::Static) | (1, Voters::First(_) | Voters::Elsewhere) => Ok(()),
        (0, _) => Err("Cannot set kraft.version to 0 if controller.quorum.voters is empty and one of the flags --standalone, --initial-controllers, or --no-initial-controllers is used. For dynamic controllers support, try removing the --feature flag for kraft.version.".into()),
        (1, _) => Err("Cannot set kraft.version to 1 unless controller.quorum.voters is empty and one of the flags --standalone, --initial-controllers, or --no-initial-controllers is used. For dynamic controllers support, try using one of --standalone, --initial-controllers, or --no-initial-controllers and removing controller.quorum.voters.".into()),
        (level, _) => Err(format!("No feature:kraft.version with feature level {level}")),
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use ottla_log::{DirOptions, LogDir};

    #[test]
    fn nothing_is_formatted_under_a_running_server() {
        let temp = tempfile::tempdir().unwrap();
        let (file, data) = (temp.path().join("f"), temp.path().join("data"));
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs={}\n",
            data.display()
        );
        std::fs::write(&file, text).unwrap();
        std::fs::create_dir(&data).unwrap();
        let format = || {
            let words = ["format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"].map(OsString::from);
            crate::storage::run(&words.into_iter().chain([file.clone().into()]).collect::<Vec<_>>());
            std::fs::read_dir(&data).unwrap().count()
        };
        // A running server whose meta.properties has been deleted.
        let server = LogDir::open(&data, DirOptions::default()).unwrap();
        assert_eq!(format(), 1, "its lock file alone");
        drop(server);
        assert!(format() > 2);
    }
}
