//! Tiered storage settings of nodes and topics.

use ottla_config::topic::validate_topic;
use ottla_config::{BrokerConfigs, Loaded, NodeConfig, Overrides, TopicConfig};

const BROKER: &str = "process.roles=broker\nnode.id=2\nlisteners=PLAINTEXT://:9092";
const CONTROLLER: &str = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://:9093";
const URL: &str = "ottla.tiered.url=s3://bucket/prefix";

fn load(role: &str, lines: &[&str]) -> Result<Loaded, String> {
    let quorum = "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093";
    let text = format!("{role}\n{quorum}\n{}\n", lines.join("\n"));
    NodeConfig::load("f", text.as_bytes(), &[]).map_err(|problems| format!("{problems:?}"))
}

fn overrides(text: &str) -> Overrides {
    text.split(',').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.into(), v.into())).collect()
}

#[test]
fn url_alone_enables_tiered_topics_on_brokers_and_controllers() {
    let topic = overrides("remote.storage.enable=true");
    for role in [BROKER, CONTROLLER] {
        for (lines, is_on) in
            [(&[URL][..], true), (&[], false), (&[URL, "remote.log.storage.system.enable=false"], false)]
        {
            let Loaded { config, unserved, .. } = load(role, lines).unwrap();
            assert_eq!(unserved, []);
            assert_eq!(validate_topic(config.settings(), &Overrides::new(), &topic).is_ok(), is_on);
            assert_eq!(config.tiered().is_some(), is_on && role == BROKER);
        }
    }
}

#[test]
fn plugin_keys_are_accepted_and_never_shown() {
    let lines = [
        "remote.log.storage.system.enable=true",
        "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager",
        "remote.log.storage.manager.impl.prefix=own.",
        "own.storage.aws.secret.access.key=hunter2",
        "rlmm.config.remote.log.metadata.common.client.ssl.key.password=hunter2",
        "rlmm.config.remote.log.metadata.topic.replication.factor=2",
    ];
    let Loaded { config, warnings, unserved } = load(BROKER, &lines).unwrap();
    assert_eq!((warnings, unserved), (vec![], vec![]));
    let tiered = config.tiered().unwrap();
    assert_eq!(tiered.properties["own.storage.aws.secret.access.key"], "hunter2");
    assert_eq!(
        (tiered.metadata_partitions, tiered.metadata_replication_factor, tiered.metadata_min_isr),
        (50, Some(2), None)
    );
    assert!(!format!("{tiered:?} {:?}", BrokerConfigs::new(config).describe_broker()).contains("hunter2"));
}

#[test]
fn url_with_credentials_is_rejected_without_showing_it() {
    for url in ["s3://id:hunter2@bucket", "s3://id:a/hunter2@bucket", "az://container?sig=hunter2"] {
        let error = load(BROKER, &[&format!("ottla.tiered.url={url}")]).unwrap_err();
        assert!(error.contains("must not contain credentials") && !error.contains("hunter2"), "{error}");
        let misspelled = load(BROKER, &[&format!("ottla.tierd.url={url}")]).unwrap();
        assert!(!format!("{:?}", misspelled.warnings).contains("hunter2"));
    }
    assert!(load(BROKER, &["ottla.tiered.url=file:///build@2/tier"]).is_ok());
}

#[test]
fn other_classes_and_invalid_numbers_are_rejected() {
    for key in ["remote.log.storage.manager.class.name", "remote.log.metadata.manager.class.name"] {
        let line = format!("{key}=com.example.Manager");
        assert!(load(BROKER, &[URL, &line]).unwrap().unserved[0].message.starts_with(&line));
        assert_eq!(load(BROKER, &[&line]).unwrap().unserved, [], "unused while tiered storage is off");
    }
    let error = load(BROKER, &[URL, "rlmm.config.remote.log.metadata.topic.num.partitions=0"]).unwrap_err();
    assert!(error.contains("num.partitions must be an integer from 1"), "{error}");
}

#[test]
fn quotas_are_dynamic() {
    let configs = BrokerConfigs::new(load(BROKER, &[URL]).unwrap().config);
    let next = configs.validate(&overrides("remote.log.manager.copy.max.bytes.per.second=7"), false).unwrap();
    assert_eq!(next.tiered().unwrap().copy_bytes_per_second, 7);
}

#[test]
fn local_retention_and_copy_lag_are_resolved() {
    let config = load(BROKER, &[URL]).unwrap().config;
    let remote = |text| TopicConfig::of_topic(config.settings(), &overrides(text)).unwrap().remote();
    let delayed = remote("retention.ms=100,local.retention.bytes=50,remote.copy.lag.ms=-1");
    assert_eq!((delayed.local_retention_ms, delayed.local_retention_bytes), (100, 50));
    assert!(!delayed.is_copy_due(99, 49) && delayed.is_copy_due(100, 0) && delayed.is_copy_due(0, 50));
    assert!(remote("").is_copy_due(0, 0) && remote("").is_copy_due(-5, 0));
    assert!(remote("retention.ms=-1,remote.copy.lag.ms=-1").is_copy_due(0, 0));
    let late = overrides("remote.storage.enable=true,local.retention.ms=5,remote.copy.lag.ms=6");
    let error = validate_topic(config.settings(), &Overrides::new(), &late).unwrap_err();
    assert!(error.to_string().contains("must not exceed local.retention.ms"), "{error}");
}

#[test]
fn a_derived_value_is_described_as_a_default() {
    const ENABLE: &str = "remote.log.storage.system.enable";
    let described = |lines: &[&str]| {
        let entries = BrokerConfigs::new(load(BROKER, lines).unwrap().config).describe_broker();
        let entry = entries.into_iter().find(|entry| entry.name == ENABLE).unwrap();
        assert_eq!(
            (entry.value.as_deref(), entry.synonyms[0].value.as_deref()),
            (Some("true"), Some("true"))
        );
        entry.source.name()
    };
    assert_eq!(described(&[URL]), "DEFAULT_CONFIG");
    assert_eq!(described(&[URL, &format!("{ENABLE}=true")]), "STATIC_BROKER_CONFIG");
}
