//! Config provider references that cannot be resolved, in the properties file and in dynamic values.

use std::sync::{Arc, Mutex};

use ottla_config::node::Loaded;
use ottla_config::providers::ProviderEnvironment;
use ottla_config::{BrokerConfigs, NodeConfig, Overrides};

const JAAS: &str = "listener.name.s.plain.sasl.jaas.config";
const FILE: &str = "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n\
    config.providers=files,env,classless\n\
    config.providers.files.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";

/// Passwords with a reference that cannot be resolved. No message may contain `zq`.
const UNRESOLVED: [&str; 8] = [
    "${env:zq}",
    "a${files:/empty:zq}b",
    "a${classless:zq}",
    "a${dir:/zq:zq}",
    "${zqvault:zq/a:b}",
    "${env:SET}${env:zq}",
    "zq${zq\" user_b=\"${env:SET}",
    "zq${zq:\" user_b=\"${env:SET}",
];

struct Machine;

impl ProviderEnvironment for Machine {
    fn read(&self, _: &str) -> std::io::Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn variable(&self, name: &str) -> Option<String> {
        match name {
            "SET" => Some("${env:zq}".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        }
    }
}

fn entry(password: &str) -> String {
    format!("Module required user_a=\"{password}\";")
}

fn load(line: &str) -> Loaded {
    NodeConfig::load_from("f", format!("{FILE}{line}").as_bytes(), &[], &[], &Machine, &|_| Vec::new())
        .unwrap()
}

fn configs() -> BrokerConfigs {
    BrokerConfigs::new(load("").config.with_provider_environment(Arc::new(Machine)))
}

fn one(key: &str, value: &str) -> Overrides {
    [(key.to_owned(), value.to_owned())].into()
}

#[test]
fn an_unresolved_secret_in_the_file_stops_the_start_and_is_not_shown() {
    let others = ["delegation.token.secret.key=${env:zq}", "plugin.password=${env:zq}"].map(str::to_owned);
    for line in UNRESOLVED.map(|password| format!("{JAAS}={}", entry(password))).into_iter().chain(others) {
        let Loaded { unserved, warnings, .. } = load(&line);
        let without_providers = NodeConfig::load("f", format!("{FILE}{line}").as_bytes(), &[]).unwrap_err();
        for errors in [unserved, without_providers.errors] {
            assert_eq!(errors.len(), 1, "{line}");
            assert_eq!(errors[0].key.as_deref(), line.split('=').next());
            assert!(!format!("{errors:?}{warnings:?}").contains("zq"), "{errors:?}{warnings:?}");
        }
    }
    for key in ["ssl.truststore.certificates", "ssl.truststore.location", "ottla.ssl.crl.location"] {
        assert_eq!(load(&format!("{key}=${{env:EMPTY}}")).unserved.len(), 1, "{key}");
    }
    assert_eq!(load("ssl.keystore.password=${env:EMPTY}").unserved, []);
}

#[test]
fn a_mistyped_allowlist_stops_the_start() {
    let errors = |key: &str| load(&format!("config.providers.{key}=/a")).unserved.len();
    for key in ["files.allowed.paths", "files.param.alowed.paths", "env.param.allowed.paths"] {
        assert_eq!(errors(key), 1, "{key}");
    }
    for key in ["files.param.allowed.paths", "env.param.allowlist.pattern", "files.param.other"] {
        assert_eq!(errors(key), 0, "{key}");
    }
}

#[test]
fn an_unresolved_dynamic_secret_is_rejected_and_never_applied() {
    let mut declared = one(JAAS, &entry("a${own:zq}"));
    declared.insert("config.providers".to_owned(), "own".to_owned());
    for set in UNRESOLVED.map(|password| one(JAAS, &entry(password))).into_iter().chain([declared]) {
        for mut configs in [configs(), BrokerConfigs::new(load("").config)] {
            let error = configs.validate(&set, true).unwrap_err().to_string();
            let problems = configs.set_dynamic(&Overrides::new(), &set);
            assert!(
                error.contains("unresolved") && !format!("{error}{problems:?}").contains("zq"),
                "{error}"
            );
            assert_eq!((problems.len(), configs.current().settings().raw(JAAS)), (1, None), "{set:?}");
        }
        assert_eq!(BrokerConfigs::applicable(&set, true), set, "an update starts from the stored references");
    }
}

#[test]
fn a_password_may_contain_what_cannot_be_meant_as_a_reference() {
    let literal = ["a${", "${zq}", "a${zq:b}c", "${#:zq}", "${env:zq"].map(|password| (password, password));
    for (written, password) in literal.into_iter().chain([("${env:SET}", "${env:zq}")]) {
        let loaded = load(&format!("{JAAS}={}", entry(written)));
        assert_eq!(loaded.unserved, [], "{written}");
        assert!(!format!("{:?}", loaded.warnings).contains("zq"), "{written}");
        let dynamic = configs().validate(&one(JAAS, &entry(written)), true).unwrap();
        for config in [loaded.config, dynamic] {
            assert_eq!(config.settings().raw(JAAS), Some(&*entry(password)));
        }
    }
}

#[test]
fn other_keys_get_a_warning_that_quotes_only_visible_values() {
    let loaded = load("broker.rack=${env:RACK}\nplugin.token=a${env:zq}");
    let warnings = format!("{:?}", loaded.warnings);
    assert_eq!(loaded.unserved, []);
    assert!(warnings.contains("broker.rack: ${env:RACK} is left unresolved"), "{warnings}");
    assert!(warnings.contains("plugin.token: a reference is left") && !warnings.contains("zq"), "{warnings}");
}

/// A machine whose files all have the same content, or are gone.
struct Changing(Mutex<Option<&'static str>>);

impl ProviderEnvironment for Changing {
    fn read(&self, _: &str) -> std::io::Result<Vec<u8>> {
        self.0.lock().unwrap().map(Vec::from).ok_or_else(|| std::io::ErrorKind::NotFound.into())
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }
}

#[test]
fn a_dynamic_value_outlives_its_file_until_it_is_changed() {
    for lost in [None, Some("")] {
        let machine = Arc::new(Changing(Mutex::new(Some("pw=new"))));
        let file =
            load(&format!("{JAAS}={}", entry("old"))).config.with_provider_environment(machine.clone());
        let (mut running, mut restarted) = (BrokerConfigs::new(file.clone()), BrokerConfigs::new(file));
        let (set, unrelated) = (one(JAAS, &entry("${files:/a:pw}")), one("log.cleaner.backoff.ms", "1"));
        assert_eq!(running.set_dynamic(&Overrides::new(), &set), []);
        *machine.0.lock().unwrap() = lost;
        for _ in 0..2 {
            let problems = running.set_dynamic(&unrelated, &set);
            assert!(problems[0].message.contains("keeps its last value"), "{problems:?}");
            let settings = running.current().settings();
            assert_eq!((settings.raw(JAAS), settings.is_provided(JAAS)), (Some(&*entry("new")), true));
            assert_eq!(running.unapplied().count(), 0);
        }
        // Kafka never applies a JAAS entry at the cluster level.
        restarted.set_dynamic(&one("sasl.jaas.config", "x"), &set);
        running.set_dynamic(&unrelated, &one(JAAS, &entry("${files:/b:pw}")));
        for configs in [running, restarted] {
            assert_eq!(configs.unapplied().collect::<Vec<_>>(), [JAAS]);
        }
    }
}
