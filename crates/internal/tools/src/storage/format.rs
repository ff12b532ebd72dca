//! Formats log directories (Kafka's `Formatter`): writes `meta.properties`, the bootstrap metadata and the
//! initial voters.
//!
//! Existing data is never modified: a directory that is already formatted is either an error or skipped.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use bytes::Bytes;
use ottla_cli::config_file;
use ottla_config::{NodeConfig, unmeant_directory};
use ottla_log::MetaProperties;
use ottla_log::fs::{Disk, RealDisk};
use ottla_metadata::decide::Bootstrap;
use ottla_metadata::features::{self, KRAFT_VERSION, METADATA_VERSION};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_quorum::METADATA_DIRECTORY;
use ottla_raft::{Endpoints, HostPort, ReplicaKey, VersionRange, Voter, VoterSet};
use ottla_records::clock::now_ms;
use ottla_records::uuid_text;
use uuid::Uuid;

use super::{DirectoryLocks, arguments, features as feature_flags};
use crate::scram;

/// The quorum that a metadata directory is formatted for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Voters {
    /// A static quorum, listed in `controller.quorum.voters`.
    Static,
    /// A dynamic quorum with these initial voters, each as node ID, host, port and directory ID
    /// (`--initial-controllers` or `--standalone`).
    First(Vec<(i32, String, u16, Uuid)>),
    /// A dynamic quorum whose initial voters are formatted on other nodes (`--no-initial-controllers`).
    Elsewhere,
}

/// The input of [`format()`].
#[derive(Debug, Clone)]
pub struct FormatPlan {
    /// All log directories, including the metadata directory.
    pub dirs: Vec<PathBuf>,
    /// The metadata log's directory.
    pub metadata_dir: PathBuf,
    /// The node's id.
    pub node_id: i32,
    /// The cluster's id.
    pub cluster_id: String,
    /// The bootstrap metadata records.
    pub bootstrap: Bootstrap,
    /// The voters.
    pub voters: Voters,
    /// The name of the voters' controller listener.
    pub controller_listener: String,
    /// Whether to skip formatted directories instead of failing.
    pub ignore_formatted: bool,
}

/// One directory that was formatted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Formatted {
    /// The directory.
    pub dir: PathBuf,
    /// The directory's role in Kafka's wording, such as "metadata directory".
    pub kind: &'static str,
}

/// A failure to format or lock directories. The message is ready to print.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormatError(pub String);

impl std::fmt::Display for FormatError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for FormatError {}

/// Formats the unformatted directories of `plan` and returns them. The result is empty if all were already
/// formatted.
///
/// Blocks on disk I/O and holds the directories' locks while writing. `meta.properties` is written last, so a
/// directory whose formatting was interrupted counts as unformatted.
///
/// # Errors
///
/// Fails before writing if a directory is already formatted (unless `ignore_formatted` is set), belongs to
/// another cluster or node, or is locked by another process. After an I/O error, some directories may be
/// formatted.
pub fn format(plan: &FormatPlan) -> Result<Vec<Formatted>, FormatError> {
    let mut fresh = Vec::new();
    for dir in &plan.dirs {
        match MetaProperties::read(&RealDisk, dir) {
            Ok(None) => fresh.push(dir),
            Ok(Some(found)) if !plan.ignore_formatted => return Err(already_formatted(dir, &found)),
            Ok(Some(found)) => check_same(plan, dir, &found)?,
            Err(error) => return Err(FormatError(format!("{}: {error}", dir.display()))),
        }
    }
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let now_ms = now_ms();
    let records = plan
        .bootstrap
        .records()
        .iter()
        .map(|(record, version)| record.encode_framed(*version).map(Bytes::from))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| FormatError(error.to_string()))?;
    for dir in &fresh {
        // It will have records and credentials, which no ACL protects there.
        let parents = dir.parent().map_or(Ok(()), std::fs::create_dir_all);
        let created =
            parents.and_then(|()| std::fs::DirBuilder::new().recursive(true).mode(0o750).create(dir));
        created.map_err(|error| cannot(dir, "create", &error))?;
    }
    let _locks = DirectoryLocks::of(fresh.iter().copied())?;
    let mut formatted = Vec::new();
    for dir in fresh {
        let is_metadata = *dir == plan.metadata_dir;
        let (kind, directory_id) = match &plan.voters {
            _ if !is_metadata => ("data directory", uuid_text::random()),
            Voters::Static => ("metadata directory", uuid_text::random()),
            Voters::First(voters) => match voters.iter().find(|v| v.0 == plan.node_id) {
                Some(own) => ("dynamic metadata voter directory", own.3),
                None => ("dynamic metadata directory", uuid_text::random()),
            },
            Voters::Elsewhere => ("metadata directory", uuid_text::random()),
        };
        let failed = |error: &dyn std::fmt::Display| FormatError(format!("{}: {error}", dir.display()));
        ottla_quorum::format::write_bootstrap(&disk, dir, &records, now_ms).map_err(|e| failed(&e))?;
        if is_metadata
            && let Voters::First(voters) = &plan.voters
            && voters.iter().any(|v| v.0 == plan.node_id)
        {
            let set = voter_set(&plan.controller_listener, voters);
            ottla_quorum::format::write_first_voters(&disk, dir, 1, set, now_ms).map_err(|e| failed(&e))?;
        }
        // Write this file last: it marks the directory as formatted.
        MetaProperties::new(plan.cluster_id.as_str(), plan.node_id, directory_id)
            .write(&RealDisk, dir)
            .map_err(|error| cannot(dir, "write meta.properties into", &error))?;
        formatted.push(Formatted { dir: dir.clone(), kind });
    }
    Ok(formatted)
}

fn voter_set(listener: &str, voters: &[(i32, String, u16, Uuid)]) -> VoterSet {
    VoterSet::from_voters(voters.iter().map(|(id, host, port, directory)| {
        voter(ReplicaKey::new(*id, *directory), listener, HostPort::new(host.as_str(), *port))
    }))
}

fn voter(key: ReplicaKey, listener: &str, at: HostPort) -> Voter {
    Voter { key, endpoints: Endpoints::single(listener, at), kraft_versions: VersionRange { min: 0, max: 1 } }
}

fn controller_address(config: &NodeConfig) -> Result<HostPort, String> {
    let listeners = &config.listeners;
    let own = listeners.advertised_controllers.first().or_else(|| listeners.controllers().next());
    let own = own.ok_or("No controller listeners found.")?;
    Ok(HostPort::new(own.host.as_deref().unwrap_or("localhost"), own.port))
}

/// Returns a controller's entry for a voter set.
pub(crate) fn own_voter(config: &NodeConfig, directory_id: Uuid) -> Result<Voter, String> {
    let listener = config.listeners.controller_names.first().map_or("", String::as_str);
    Ok(voter(ReplicaKey::new(config.node_id, directory_id), listener, controller_address(config)?))
}

fn cannot(dir: &Path, action: &str, error: &std::io::Error) -> FormatError {
    let user = rustix::process::geteuid().as_raw();
    let user_note = if error.kind() == std::io::ErrorKind::PermissionDenied {
        format!(" (running as user id {user})")
    } else {
        String::new()
    };
    FormatError(format!("cannot {action} {}: {error}{user_note}", dir.display()))
}

/// Returns Kafka's error plus a summary of the directory's contents, so that the user does not delete data by
/// mistake.
fn already_formatted(dir: &Path, found: &MetaProperties) -> FormatError {
    let (topics, bytes) = contents(dir);
    let cluster = found.cluster_id.as_deref().unwrap_or("unknown");
    let node = found.node_id.map_or("unknown".into(), |id| id.to_string());
    FormatError(format!(
        "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the others.\n    \
         found: cluster.id={cluster}, node.id={node}, {topics} topics, {bytes} bytes of logs\n    \
         next: to keep the data you normally do not need to format again; start the server with the same configuration",
        dir.display()
    ))
}

/// Counts the topics and the bytes of log segments in a directory.
fn contents(dir: &Path) -> (usize, u64) {
    let mut topics = std::collections::BTreeSet::new();
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some((topic, number)) = name.rsplit_once('-') else { continue };
        if !entry.path().is_dir() || number.parse::<u32>().is_err() {
            continue;
        }
        if name != METADATA_DIRECTORY {
            topics.insert(topic.to_owned());
        }
        for file in std::fs::read_dir(entry.path()).into_iter().flatten().flatten() {
            if file.path().extension().is_some_and(|e| e == "log") {
                bytes += file.metadata().map_or(0, |m| m.len());
            }
        }
    }
    (topics.len(), bytes)
}

/// Checks that a directory skipped by `--ignore-formatted` belongs to this cluster and node.
fn check_same(plan: &FormatPlan, dir: &Path, found: &MetaProperties) -> Result<(), FormatError> {
    let other = |field: &str, theirs: &str, ours: &str| {
        Err(FormatError(format!(
            "Invalid {field} in: {}/meta.properties. Expected {ours}, but read {theirs}",
            dir.display()
        )))
    };
    if let Some(id) = found.cluster_id.as_deref().filter(|id| *id != plan.cluster_id) {
        return other("cluster.id", id, &plan.cluster_id);
    }
    if let Some(id) = found.node_id.filter(|id| *id != plan.node_id) {
        return other("node.id", &id.to_string(), &plan.node_id.to_string());
    }
    Ok(())
}

/// Runs `kafka-storage format`.
pub(super) fn run(options: &arguments::Format) -> Result<ExitCode, String> {
    let loaded = config_file::load_config(&options.config, &[]).map_err(|error| error.to_string())?;
    let config = &loaded.config;
    check_cluster_id(&options.cluster_id, &options.config)?;
    let users = options.add_scram.iter().map(|text| scram::record(text)).collect::<Result<Vec<_>, _>>()?;
    let voters = voters(config, options)?;
    for dir in config.dirs.all() {
        check_directory_name(dir).map_err(|why| format!("{}: {why}", options.config.display()))?;
    }
    let mut bootstrap = bootstrap(options, &voters, config)?;
    if !users.is_empty() && !bootstrap.version().has_scram() {
        return Err(format!(
            "SCRAM is only supported in metadata.version 3.5-IV2 or later, not in {}",
            bootstrap.version().name()
        ));
    }
    let records = users.into_iter().map(MetadataRecord::UserScramCredentialRecord);
    records.for_each(|record| bootstrap.push((record, 0)));
    let plan = FormatPlan {
        dirs: config.dirs.all().into_iter().map(PathBuf::from).collect(),
        metadata_dir: PathBuf::from(&config.dirs.metadata),
        node_id: config.node_id,
        cluster_id: options.cluster_id.clone(),
        bootstrap,
        voters,
        controller_listener: config.listeners.controller_names.first().cloned().unwrap_or_default(),
        ignore_formatted: options.ignore_formatted,
    };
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

/// The name of a directory to be created looks like a mistake, such as an unexpanded `~` or variable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirectoryNameError {
    /// The name as it was given.
    pub dir: String,
    /// The reason why the name looks wrong.
    pub reason: String,
}

impl std::fmt::Display for DirectoryNameError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let DirectoryNameError { dir, reason } = self;
        write!(
            f,
            "refusing to create the directory '{dir}': {reason}; nothing was written\n    \
             next: correct the path or, if this name is intended, run: mkdir -p '{}'",
            dir.replace('\'', r"'\''")
        )
    }
}

impl std::error::Error for DirectoryNameError {}

/// Checks that the name of a directory to be created is plausible. An existing path always passes.
///
/// # Errors
///
/// Fails if the name looks like a mistake, for example if it has quotes, a variable or a URL scheme.
pub fn check_directory_name(dir: &str) -> Result<(), DirectoryNameError> {
    match unmeant_directory(dir).filter(|_| !Path::new(dir).exists()) {
        None => Ok(()),
        Some(reason) => Err(DirectoryNameError { dir: dir.to_owned(), reason }),
    }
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
        return list
            .split(',')
            .map(|v| initial_controller(v.trim()))
            .collect::<Result<_, _>>()
            .map(Voters::First);
    }
    if options.standalone {
        if !config.roles.controller {
            return Err("You can only use --standalone on a controller.".into());
        }
        let HostPort { host, port } = controller_address(config)?;
        if config.quorum.bootstrap_servers.len() > 1 {
            eprintln!(
                "warning: --standalone starts a new quorum. Use it on only one node, and never for a disk that replaces a lost one; \
                 format the other controllers with --no-initial-controllers"
            );
        }
        return Ok(Voters::First(vec![(config.node_id, host, port, uuid_text::random())]));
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

/// `id@host:port:directory`.
fn initial_controller(text: &str) -> Result<(i32, String, u16, Uuid), String> {
    let bad = || {
        format!(
            "'{text}' is not a valid initial controller; expected id@host:port:directory, as in 0@example.com:9093:JEXY6aqzQY-32P5TStzaFg"
        )
    };
    let (address, directory) = text.rsplit_once(':').ok_or_else(bad)?;
    let (id, address) = address.split_once('@').ok_or_else(bad)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let directory = uuid_text::decode(directory).map_err(|error| format!("{}: {error}", bad()))?;
    Ok((id.parse().map_err(|_| bad())?, host.to_owned(), port.parse().map_err(|_| bad())?, directory))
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
    use super::check_directory_name;

    #[test]
    fn suspicious_directory_name_is_rejected() {
        let temp = tempfile::tempdir().unwrap();
        let quoted = format!("{}/\"data\"", temp.path().display());
        assert_eq!(check_directory_name(&quoted[..quoted.len() - 1]), Ok(()), "quotes within");
        let message = check_directory_name(&quoted).unwrap_err().to_string();
        assert!(message.contains("quotes") && message.contains("mkdir -p"), "{message}");
        std::fs::create_dir(&quoted).unwrap();
        assert_eq!(check_directory_name(&quoted), Ok(()), "it is there");
    }
}
