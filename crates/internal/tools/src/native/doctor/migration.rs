//! `ottla doctor --before-move FILE`: a read-only check of whether an Apache Kafka node can be started as
//! Ottla.

mod jvm;
mod process;
pub(super) mod running;

use std::collections::{BTreeMap, HashSet};
use std::path::Path;

use ottla_cli::config_file;
use ottla_config::key::{Key, Support};
use ottla_config::keys::{listener_base, node_key};
use ottla_config::{NodeConfig, Problem, Properties, older};
use ottla_log::fs::{Disk, RealDisk};
use ottla_log::{CheckpointKind, DirKind, MetaProperties, PartitionDir};
use ottla_metadata::features::FeatureSet;
use ottla_metadata::image::{ConfigResource, Image};
use ottla_metadata::{Delta, MetadataVersion, decode_supported};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_quorum::{format, survey};

use super::{Findings, Severity};
use crate::native::{StartCheck, tier};
use crate::server_stop;

/// The values of `ZkMigrationStateRecord` while the controllers still write to ZooKeeper.
const ZOOKEEPER_IN_USE: [i8; 2] = [1, 2];

const ZOOKEEPER_MIGRATION: &str = "zookeeper.metadata.migration.enable";
const UNFINISHED_MIGRATION: &str = "the cluster is still migrating from ZooKeeper, which Ottla cannot write to\n        \
    next: finalize that migration with Apache Kafka first: remove zookeeper.metadata.migration.enable, and restart each controller";

/// The keys without effect whose purpose is to restrict or replace the JVM's cryptography.
const PROTECTIVE_KEYS: [&str; 3] = ["security.providers", "ssl.provider", "ssl.trustmanager.algorithm"];

pub(super) fn check(file: &Path, start_check: Option<StartCheck>) -> Result<Findings, String> {
    let shown = file.display().to_string();
    let mut findings = Findings::default();
    let running = server_stop::server_of(file);
    let overrides = running.as_ref().map_or(&[][..], |server| &server.overrides);
    // Loading the configuration reports a file that cannot be read or parsed.
    let written = std::fs::read(file).ok().and_then(|bytes| Properties::parse(&shown, &bytes).ok());
    if let Some(written) = &written {
        process::check_overrides(&mut findings, written, overrides);
    }
    let mut loaded = match config_file::read(file, overrides).map_err(|error| error.to_string())? {
        Ok(loaded) => loaded,
        Err(problems) => {
            check_config_file(&mut findings, &shown, &problems.errors, &problems.warnings);
            return Ok(findings);
        }
    };
    if loaded.unserved.is_empty() {
        loaded.unserved.extend(tier::store_problem(&loaded.config));
    }
    check_config_file(&mut findings, &shown, &loaded.unserved, &loaded.warnings);
    if loaded
        .config
        .settings()
        .raw(ZOOKEEPER_MIGRATION)
        .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    {
        findings.block(UNFINISHED_MIGRATION);
    }
    if loaded.unserved.is_empty() {
        super::tier::test_store(&mut findings, &loaded.config)?;
    }
    let image = directories(&mut findings, &loaded.config);
    let effective = image.as_ref().map(|image| stored_settings(&mut findings, &loaded.config, image));
    let mut values: BTreeMap<&str, &str> = BTreeMap::new();
    values.extend(written.iter().flat_map(Properties::entries).map(|entry| (&*entry.key, &*entry.value)));
    values.extend(overrides.iter().map(|(key, value)| (&**key, &**value)));
    let resources = [ConfigResource::cluster(), ConfigResource::broker(loaded.config.node_id)];
    let dynamic = resources.iter().filter_map(|resource| image.as_ref()?.configs.of(resource));
    let dynamic = dynamic.flat_map(|values| values.values()).map(String::as_str);
    let values: Vec<&str> = values.into_values().chain(dynamic).collect();
    process::check(&mut findings, running.as_ref(), &loaded.config, &values);
    // The validation of the start would repeat the errors above in other words.
    if findings.count(Severity::Blocking) == 0 {
        match start_check {
            Some(start_check) => {
                let mut errors = start_check(&loaded.config, &shown);
                // A node starts with its file, and then applies the dynamic settings.
                if let Some(effective) =
                    effective.filter(|it| errors.is_empty() && it.settings() != loaded.config.settings())
                {
                    errors = start_check(&effective, "the dynamic configuration");
                }
                if errors.is_empty() {
                    findings.good(
                        "the directories, listeners and security settings pass the validation of the start",
                    );
                }
                errors.iter().for_each(|error| findings.block(error.replace('\n', "\n    ")));
            }
            None => findings.warn(
                "this program cannot start a node, so the listeners' addresses and security were not checked",
            ),
        }
    }
    Ok(findings)
}

fn check_config_file(findings: &mut Findings, shown: &str, errors: &[Problem], warnings: &[Problem]) {
    errors.iter().for_each(|error| findings.block(error));
    for warning in warnings {
        match weakens_protection(warning) {
            true => findings.block(format_args!(
                "{warning}\n        next: remove the key if Ottla's own TLS meets your requirements"
            )),
            false => findings.warn(warning),
        }
    }
    if findings.count(Severity::Blocking) == 0 {
        findings.good(format_args!("{shown}: every key is supported or has no effect"));
    }
}

/// Returns whether a warning is about an ignored key that protected the node.
fn weakens_protection(warning: &Problem) -> bool {
    warning.key.as_deref().is_some_and(|key| PROTECTIVE_KEYS.contains(&listener_base(key).unwrap_or(key)))
}

/// Reports the stored settings whose meaning changes, and returns the configuration with the dynamic ones.
fn stored_settings(findings: &mut Findings, config: &NodeConfig, image: &Image) -> NodeConfig {
    let values = |resource| image.configs.of(&resource).map(|values| (**values).clone()).unwrap_or_default();
    let (cluster, own) = (values(ConfigResource::cluster()), values(ConfigResource::broker(config.node_id)));
    let topic = |name| Some((name, &**image.configs.of(&ConfigResource::topic(name))?));
    let topics: Vec<_> = image.topics.iter_by_name().filter_map(|it| topic(&*it.name)).collect();
    let level = image.features.metadata_version.unwrap_or(MetadataVersion::LATEST).level();
    report_stored(
        findings,
        "",
        older::check_stored_settings(config.settings(), &cluster, &own, &topics, level),
    );
    let effective = config.with_dynamic(&cluster, &own).0;
    for key in cluster.keys().chain(own.keys()) {
        let known = node_key(listener_base(key).unwrap_or(key));
        let value = effective.settings().raw(key).map(str::trim).filter(|value| !value.is_empty());
        let is_lost = |known: &Key| {
            let is_inert =
                matches!(known.support, Support::Refused(_)) || PROTECTIVE_KEYS.contains(&known.name);
            is_inert
                && value.is_some()
                && value != known.default_text()
                && value != config.settings().raw(key)
        };
        if known.is_some_and(is_lost) {
            findings.block(format_args!(
                "the dynamic setting {key} would have no effect\n        next: move it to the file, and run this check again"
            ));
        }
    }
    effective
}

/// Reports each kind of finding once, with the topics that have it. An ignored security setting always blocks.
fn report_stored(findings: &mut Findings, prefix: &str, found: Vec<older::Finding>) {
    let mut kinds: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for finding in found {
        let key = listener_base(&finding.key).unwrap_or(&finding.key);
        let blocks = finding.is_blocker
            || ["ssl.", "sasl.", "listener", "principal."].iter().any(|it| key.starts_with(it));
        kinds.entry((blocks, finding.message, finding.next)).or_default().extend(finding.topic);
    }
    for ((blocks, message, next), topics) in kinds {
        let topics =
            if topics.is_empty() { String::new() } else { format!("topic {}: ", abbreviate(&topics)) };
        let severity = if blocks { Severity::Blocking } else { Severity::Warning };
        findings.add(severity, format_args!("{prefix}{topics}{message}\n        next: {next}"));
    }
}

/// Checks the log directories, and returns the metadata if it could be read.
fn directories(findings: &mut Findings, config: &NodeConfig) -> Option<Image> {
    let mut all = true;
    for dir in config.dirs.all() {
        let path = Path::new(dir);
        match MetaProperties::read(&RealDisk, path) {
            Ok(Some(properties)) if properties.node_id == Some(config.node_id) => {}
            Ok(Some(properties)) => {
                let stored = properties.node_id.map_or_else(|| "none".to_owned(), |id| id.to_string());
                findings.block(format_args!(
                    "{dir}: belongs to node {stored}, but the configuration is for node {}",
                    config.node_id
                ));
                all = false;
                continue;
            }
            Ok(None) => {
                findings.block(format_args!("{dir}: not formatted, so there is nothing to migrate"));
                all = false;
                continue;
            }
            Err(error) => {
                findings.block(format_args!("{dir}/meta.properties: {error}"));
                all = false;
                continue;
            }
        }
        if path.join(".kafka_cleanshutdown").exists() {
            findings.good(format_args!("{dir}: stopped cleanly"));
        } else {
            findings.warn(format_args!(
                "{dir}: the node is running or did not stop cleanly: stop it with kafka-server-stop.sh first; after a kill, either Kafka or Ottla recovers the directory"
            ));
        }
    }
    all.then(|| metadata(findings, config)).flatten()
}

/// Replays the metadata log, as startup would.
fn metadata(findings: &mut Findings, config: &NodeConfig) -> Option<Image> {
    let dir = Path::new(&config.dirs.metadata);
    let feature_set = FeatureSet::of(config.settings().boolean("unstable.feature.versions.enable"));
    let mut delta = Delta::new(Image::default());
    let (mut replay_error, mut uses_zookeeper) = (None, false);
    let mut record = |value: &bytes::Bytes| {
        let record = decode_supported(feature_set, value).map_err(|error| error.to_string())?;
        if let MetadataRecord::ZkMigrationStateRecord(state) = &record {
            uses_zookeeper = ZOOKEEPER_IN_USE.contains(&state.zk_migration_state);
        }
        let transaction = matches!(
            record,
            MetadataRecord::BeginTransactionRecord(_)
                | MetadataRecord::EndTransactionRecord(_)
                | MetadataRecord::AbortTransactionRecord(_)
        );
        // An uncommitted record may fail to apply; startup truncates it.
        if !transaction && let Err(error) = delta.replay(&record) {
            replay_error.get_or_insert_with(|| error.to_string());
        }
        Ok(())
    };
    let mut level = |level: i16| {
        if (0..=1).contains(&level) {
            Ok(())
        } else {
            Err(format!("kraft.version level {level} is not supported"))
        }
    };
    if let Err(error) = survey(&RealDisk, dir, &mut record, &mut level) {
        findings.block(error);
        return None;
    }
    if let Err(why) = check_bootstrap_metadata(dir, feature_set) {
        findings.block(why);
        return None;
    }
    if uses_zookeeper {
        findings.block(UNFINISHED_MIGRATION);
    }
    if let Some(replay_error) = replay_error {
        findings.warn(format_args!("a metadata record is inconsistent with earlier records: {replay_error}"));
    }
    let image = delta.after();
    let version = image.features.metadata_version.map_or("not set yet", |version| version.name());
    findings.good(format_args!(
        "the metadata is supported: metadata.version {version}, {} topics",
        image.topics.len()
    ));
    check_topics(findings, image, config);
    if config.roles.broker {
        check_logs(findings, image, config);
    }
    Some(image.clone())
}

/// Checks the bootstrap metadata that formatting wrote for the first leader. Every startup reads it.
fn check_bootstrap_metadata(dir: &Path, feature_set: FeatureSet) -> Result<(), String> {
    let Some(values) = format::read_bootstrap(&RealDisk, dir).map_err(|error| error.to_string())? else {
        return Ok(());
    };
    let named = |why| format!("{}: {why}", dir.join(format::BOOTSTRAP_FILE).display());
    values.iter().try_for_each(|value| decode_supported(feature_set, value).map(drop)).map_err(named)
}

/// Reports topics that Ottla cannot serve, or that are unavailable during the migration.
fn check_topics(findings: &mut Findings, image: &Image, config: &NodeConfig) {
    let set =
        |topic: &str, key: &str| image.configs.get(&ConfigResource::topic(topic), key).map(str::to_owned);
    let names = |predicate: &dyn Fn(&str) -> bool| {
        let all = image.topics.iter_by_name().map(|topic| topic.name.to_string());
        all.filter(|name| !name.starts_with("__") && predicate(name)).collect::<Vec<_>>()
    };
    let tiered = names(&|name| {
        set(name, "remote.storage.enable").is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    });
    if !tiered.is_empty() && config.roles.broker {
        let topics = abbreviate(&tiered);
        match config.tiered() {
            Some(_) => findings.good(format_args!(
                "topics with tiered storage: {topics}; ottla tier verify --config FILE checks their objects"
            )),
            None => findings.block(format_args!(
                "tiered storage is off on this broker, but these topics use it: {topics}"
            )),
        }
    }
    let unreplicated: Vec<String> = image
        .topics
        .iter_by_name()
        .filter(|topic| topic.partitions.iter().any(|(_, p)| p.replicas[..] == [config.node_id]))
        .map(|topic| topic.name.to_string())
        .collect();
    if !unreplicated.is_empty() {
        findings.warn(format_args!(
            "topics whose only replica of a partition is on this node are unavailable during the migration: {}",
            abbreviate(&unreplicated)
        ));
    }
}

/// Reports the logs and checkpoints whose absence could cost records at the start.
fn check_logs(findings: &mut Findings, image: &Image, config: &NodeConfig) {
    let mut held = HashSet::new();
    for dir in config.dirs.data.iter().map(Path::new) {
        // The validation of the start reports a directory that cannot be listed.
        let entries = RealDisk.list(dir).unwrap_or_default();
        let names = entries.iter().filter_map(|entry| PartitionDir::parse(entry.name.to_str()?).ok());
        let logs = names.filter(|name| matches!(name.kind, DirKind::Current | DirKind::Future(_)));
        held.extend(logs.map(|name| (name.topic, name.partition)));
        // Apache Kafka creates the two files together. Its leader epochs are no reliable substitute for the log start offsets.
        let [recovery, start] =
            [CheckpointKind::RecoveryPoint, CheckpointKind::LogStart].map(|kind| dir.join(kind.file_name()));
        if recovery.exists() && !start.exists() {
            findings.block(format_args!(
                "{} is missing, so the log start offsets are unknown\n        \
                 next: run Apache Kafka for a minute, which writes the file again",
                start.display()
            ));
        }
    }
    let mut missing = Vec::new();
    for topic in image.topics.iter_by_name() {
        for (index, partition) in topic.partitions.iter() {
            let is_eligible = partition.isr.iter().chain(partition.elr()).any(|id| *id == config.node_id);
            if is_eligible && !held.contains(&(topic.name.to_string(), *index)) {
                missing.push(format!("{}-{index}", topic.name));
            }
        }
    }
    if !missing.is_empty() {
        findings.block(format_args!(
            "log.dirs has no log of these in-sync replicas, which could lead without their records: {}\n        \
             next: add their directory to log.dirs; if it is lost, let Apache Kafka fetch them again first",
            abbreviate(&missing)
        ));
    }
}

/// Joins the first five names and counts the rest.
fn abbreviate(names: &[String]) -> String {
    let more = if names.len() > 5 { format!(" and {} more", names.len() - 5) } else { String::new() };
    format!("{}{more}", names[..names.len().min(5)].join(", "))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::metadata_records::FeatureLevelRecord;
    use ottla_records::{BatchBuilder, NewRecord};

    use std::ffi::OsString;
    use std::path::PathBuf;

    use super::*;

    fn formatted(extra: &str) -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("server.properties");
        let data = dir.path().join("data");
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n\
             controller.listener.names=CONTROLLER\nlog.dirs={}\n{extra}",
            data.display()
        );
        std::fs::write(&file, text).unwrap();
        let id = "MkU3OEVBNTcwNTJENDM2Qg";
        let args = ["format", "-t", id, "-c"].map(OsString::from);
        let args: Vec<OsString> = args.into_iter().chain([file.clone().into_os_string()]).collect();
        if extra.is_empty() {
            let _ = crate::storage::run(&args);
        }
        (dir, file)
    }

    fn append(file: &Path, records: &[Vec<u8>]) {
        let log = file.with_file_name("data").join("__cluster_metadata-0");
        std::fs::create_dir_all(&log).unwrap();
        let mut batch = BatchBuilder::new(0).leader_epoch(1);
        for record in records {
            batch.append(&NewRecord::new(5, None, Some(record)));
        }
        std::fs::write(log.join("00000000000000000000.log"), batch.build()).unwrap();
    }

    fn topic(name: &str) -> Vec<Vec<u8>> {
        use ottla_protocol::metadata_records::{ConfigRecord, PartitionRecord, TopicRecord};
        let topic_id = uuid::Uuid::from_u128(7);
        let framed = |record: MetadataRecord, version| record.encode_framed(version).unwrap();
        let policy = ConfigRecord {
            resource_type: 2,
            resource_name: name.to_owned(),
            name: "cleanup.policy".to_owned(),
            value: Some("compact".to_owned()),
        };
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            directories: vec![uuid::Uuid::from_u128(9)],
            ..Default::default()
        };
        let topic = TopicRecord { name: name.to_owned(), topic_id };
        vec![framed(topic.into(), 0), framed(policy.into(), 0), framed(partition.into(), 1)]
    }

    #[test]
    fn reports_differences_and_changes_nothing() {
        let (_dir, file) = formatted("");
        append(&file, &topic("kept-small"));
        let data = file.with_file_name("data");
        std::fs::write(data.join("recovery-point-offset-checkpoint"), "0\n0\n").unwrap();
        let text = check(&file, None).unwrap().lines(false).join("\n");
        for word in ["without their records: kept-small-0", "log-start-offset-checkpoint is missing"] {
            assert!(text.lines().any(|line| line.starts_with("error") && line.contains(word)), "{text}");
        }
        std::fs::write(data.join("log-start-offset-checkpoint"), "0\n0\n").unwrap();
        std::fs::create_dir(data.join("kept-small-0")).unwrap();
        let before = std::fs::read_dir(file.with_file_name("data")).unwrap().count();
        let findings = check(&file, None).unwrap();
        let text = findings.lines(false).join("\n");
        assert_eq!(findings.count(Severity::Blocking), 0, "{text}");
        for word in ["only replica of a partition is on this node", "did not stop cleanly", "1 topics"] {
            assert!(text.contains(word), "{word}:\n{text}");
        }
        assert_eq!(std::fs::read_dir(file.with_file_name("data")).unwrap().count(), before);
    }

    /// Checks `file` while a shell imitates the JVM. Returns the blocking findings.
    #[cfg(target_os = "linux")]
    fn beside_a_node(file: &Path, options: &[&str], variables: &[(&str, &str)], rest: &[&str]) -> String {
        use std::io::Read as _;
        use std::process::{Command, Stdio};

        let mut command = Command::new("sh");
        command.args(["-c", "echo; read line", "java"]).args(options).arg("kafka.Kafka").arg(file).args(rest);
        command.envs(variables.iter().copied()).current_dir(file.parent().unwrap());
        let mut node = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        node.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let mut lines = check(file, None).unwrap().lines(false);
        drop(node.stdin.take());
        node.wait().unwrap();
        lines.retain(|line| line.starts_with("error"));
        lines.join("\n")
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn what_only_the_running_node_has_blocks() {
        const REVOCATION: &str = "-Dcom.sun.net.ssl.checkRevocation=true";
        const RETENTION: &str = "log.retention.ms=-1";
        let (dir, file) = formatted("");
        if ottla_platform::IS_PORTABLE {
            // `ps` reports no environment, and does not separate the arguments of a shell.
            return;
        }
        let add =
            |lines: &str| std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + lines).unwrap();
        assert_eq!(beside_a_node(&file, &["-Xmx1G"], &[("UNRELATED", "1")], &[]), "");
        let spellings: [&[&str]; 3] =
            [&["--override", RETENTION], &["--override=log.retention.ms=-1"], &["-override", RETENTION]];
        for rest in spellings {
            assert!(beside_a_node(&file, &[], &[], rest).contains("lose them: log.retention.ms"), "{rest:?}");
        }
        add("log.retention.ms=-1\n");
        assert_eq!(beside_a_node(&file, &[], &[], spellings[1]), "");
        assert_eq!(beside_a_node(&file, &[REVOCATION], &[], &[]), "", "the node verifies no certificate");
        add("listeners=PLAINTEXT://localhost:9092,SSL://localhost:9094,CONTROLLER://localhost:9093\n");
        add(
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT\nssl.client.auth=required\n",
        );
        for name in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"] {
            assert!(beside_a_node(&file, &[], &[(name, REVOCATION)], &[]).contains("revoked"), "{name}");
        }
        std::fs::write(dir.path().join("options"), REVOCATION).unwrap();
        assert!(beside_a_node(&file, &["@options"], &[], &[]).contains("revoked"));
        add(
            "config.providers=e\nconfig.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
             broker.rack=${e:RACK_OF_THE_NODE}\n",
        );
        let text = beside_a_node(&file, &[], &[("RACK_OF_THE_NODE", "hush")], &[]);
        assert!(text.contains("RACK_OF_THE_NODE differs") && !text.contains("hush"), "{text}");
        let stopped = check(&file, None).unwrap().lines(false).join("\n");
        assert!(
            stopped.contains("RACK_OF_THE_NODE, which is not set") && stopped.contains("no running node")
        );
    }

    #[cfg(feature = "tiered-storage")]
    #[test]
    fn accepts_the_aiven_plugin_unless_it_writes_another_format() {
        let (dir, file) = formatted("");
        let plugin = format!(
            "{}remote.log.storage.system.enable=true\n\
             remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager\n\
             rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage\n\
             rsm.config.chunk.size=4194304\nrsm.config.storage.root={}\n",
            std::fs::read_to_string(&file).unwrap(),
            dir.path().display()
        );
        for (line, blocking) in [("", 0), ("rsm.config.segment.format=iceberg", 1)] {
            std::fs::write(&file, format!("{plugin}{line}")).unwrap();
            let findings = check(&file, None).unwrap();
            assert_eq!(findings.count(Severity::Blocking), blocking, "{:?}", findings.lines(false));
        }
    }

    #[test]
    fn reports_blocking_problems() {
        let (_dir, file) = formatted("");
        append(&file, &[vec![1, 99, 0, 0]]);
        let findings = check(&file, None).unwrap();
        assert_eq!(findings.count(Severity::Blocking), 1);
        let text = findings.lines(false).join("\n");
        assert!(text.contains("error   ") && text.contains("offset 0") && text.contains("99"), "{text}");
        // A directory that a newer release formatted but never started.
        let (_dir, file) = formatted("");
        let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 34 };
        let level = MetadataRecord::from(level).encode_framed(0).unwrap().into();
        let disk: std::sync::Arc<dyn ottla_log::fs::Disk> = std::sync::Arc::new(RealDisk);
        format::write_bootstrap(&disk, &file.with_file_name("data"), &[level], 5).unwrap();
        let text = check(&file, None).unwrap().lines(false).join("\n");
        assert!(text.contains("error   ") && text.contains("level 34 is not supported"), "{text}");
    }

    #[test]
    fn an_unfinished_migration_from_zookeeper_blocks() {
        use ottla_protocol::metadata_records::ZkMigrationStateRecord;
        let (_dir, file) = formatted("zookeeper.metadata.migration.enable=true\n");
        assert!(
            check(&file, None)
                .unwrap()
                .lines(false)
                .join("\n")
                .contains("error   the cluster is still migrating")
        );
        for (states, blocking) in [(&[2][..], 1), (&[2, 1], 1), (&[2, 1, 3], 0), (&[0], 0)] {
            let (_dir, file) = formatted("");
            let record =
                |state: &i8| MetadataRecord::from(ZkMigrationStateRecord { zk_migration_state: *state });
            append(
                &file,
                &states.iter().map(|state| record(state).encode_framed(0).unwrap()).collect::<Vec<_>>(),
            );
            assert_eq!(check(&file, None).unwrap().count(Severity::Blocking), blocking, "{states:?}");
        }
    }

    #[test]
    fn reports_unsupported_keys_and_plugins_with_their_line() {
        for (line, word) in [
            ("authorizer.class.name=com.example.Authorizer", "authorizer.class.name"),
            ("create.topic.policy.class.name=com.example.Policy", "plug-in classes"),
            ("principal.builder.class=com.example.Builder", "plug-in classes"),
            ("remote.log.storage.system.enable=true", "no store is configured"),
            ("ottla.tiered.url=file:///tier\nremote.log.storage.manager.class.name=a.B", "Java class"),
            ("ssl.provider=BCJSSE", "ssl.provider"),
            ("num.network.threads=many", "num.network.threads"),
        ] {
            let (_dir, file) = formatted(&format!("{line}\n"));
            let findings = check(&file, None).unwrap();
            let stops = |text: &String| {
                text.starts_with("error") && text.contains("server.properties:") && text.contains(word)
            };
            assert!(findings.lines(false).iter().any(stops), "{line}: {:?}", findings.lines(false));
        }
        // A feature that differs or is not yet supported is a warning and does not block the node.
        for (line, word) in [
            ("metric.reporters=com.example.Reporter", "has no effect"),
            ("zookeeper.connect=localhost:2181", "no ZooKeeper"),
            ("no.such.key=1", "unknown key"),
        ] {
            let (_dir, file) = formatted(&format!("{line}\n"));
            let findings = check(&file, None).unwrap();
            let known = |text: &String| text.starts_with("warning") && text.contains(word);
            assert!(findings.lines(false).iter().any(known), "{line}: {:?}", findings.lines(false));
            // The directory was not formatted.
            assert_eq!(findings.count(Severity::Blocking), 1, "{line}: {:?}", findings.lines(false));
        }
    }
}
