//! The image for the Strimzi operator. The operator itself is not run: the test provides the files, Secrets, probes and
//! requests that its source code shows, with a mock of the Kubernetes API in each pod.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::Check;
use super::container::{Container, Image, Network, Spec, eventually};
use crate::it::{Background, contents, expect_failure, run_ok};
use crate::server::CLUSTER;

pub(super) const CHECKS: &[Check] = &[
    (
        "strimzi: a controller and a broker with Secrets, probes, the agent's mutual TLS, metrics and log levels",
        pools,
    ),
    ("strimzi: without agent.config; the metadata log moves to another volume", combined),
    ("strimzi: Cruise Control's reporter and the quota plug-in with mutual TLS, and a ConfigMap", plugins),
    (
        "strimzi: a missing Secret or key, a wrong token or CA, or another cluster's volume changes nothing",
        bad_input,
    ),
];

const LIVE: [&str; 1] = ["/opt/kafka/kafka_liveness.sh"];
const READY: [&str; 1] = ["/opt/kafka/kafka_readiness.sh"];
const ACCOUNT: &str = "/run/secrets/kubernetes.io/serviceaccount";
/// The pods of the Kafka resource `shop` in the namespace `prod`. Their indices are their node ids.
const PODS: [&str; 2] = ["shop-first-0", "shop-second-1"];

fn dns_name(pod: &str) -> String {
    format!("{pod}.shop-kafka-brokers.prod.svc")
}

/// Creates `NAME.key` and `NAME.crt` in `dir`: a certificate authority, or a certificate that `issuer` signs.
fn certificate(dir: &Path, name: &str, subject: &str, issuer: Option<(&str, &str)>) -> Result<()> {
    let mut openssl = Command::new("openssl");
    openssl.current_dir(dir).args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"]);
    openssl.args(["-subj", &format!("/O=io.strimzi/CN={subject}")]);
    openssl.args(["-keyout", &format!("{name}.key"), "-out", &format!("{name}.crt")]);
    if let Some((issuer, alternative_name)) = issuer {
        openssl.args(["-CA", &format!("{issuer}.crt"), "-CAkey", &format!("{issuer}.key")]);
        openssl.args(["-addext", "basicConstraints=critical,CA:FALSE"]);
        openssl.args(["-addext", &format!("subjectAltName={alternative_name}")]);
    }
    run_ok(&mut openssl).map(drop)
}

/// The resources that the operator creates for a Kafka resource.
struct Resources {
    network: Network,
    /// Certificates, and the data of the mock API.
    api: PathBuf,
    _servers: Vec<Background>,
}

impl Resources {
    fn new(name: &str) -> Result<Resources> {
        let hosts = PODS.map(|pod| format!("{pod} {}", dns_name(pod)));
        let network = Network::new(name, &[&hosts[0], &hosts[1]])?;
        let api = network.empty_dir("api")?;
        for authority in ["kubernetes-ca", "cluster-ca", "former-ca"] {
            certificate(&api, authority, authority, None)?;
        }
        certificate(&api, "api", "kubernetes", Some(("kubernetes-ca", "IP:127.0.0.1")))?;
        for (name, issuer) in
            [("operator", "cluster-ca"), ("former", "former-ca"), ("stranger", "kubernetes-ca")]
        {
            certificate(&api, name, "cluster-operator", Some((issuer, "DNS:operator")))?;
        }
        let store = |secret: &str, key: &str, file: &str| -> Result<()> {
            let dir = api.join("secrets/prod").join(secret);
            fs::create_dir_all(&dir)?;
            Ok(fs::copy(api.join(file), dir.join(key)).map(drop)?)
        };
        store("shop-trustbundle", "cluster-ca.crt", "cluster-ca.crt")?;
        store("shop-cluster-ca-cert", "ca.crt", "cluster-ca.crt")?;
        // While a CA is replaced, the Secret also has the former certificate.
        store("shop-cluster-ca-cert", "ca-2026-01-01T00-00-00Z.crt", "former-ca.crt")?;
        let account = network.empty_dir("account")?;
        fs::copy(api.join("kubernetes-ca.crt"), account.join("ca.crt"))?;
        fs::write(account.join("namespace"), "prod")?;
        for dir in [&api, &account] {
            fs::write(dir.join("token"), "token-of-the-pod")?;
        }
        let mut servers = Vec::new();
        for pod in PODS {
            certificate(&api, pod, "shop-kafka", Some(("cluster-ca", &format!("DNS:{}", dns_name(pod)))))?;
            for file in [format!("{pod}.crt"), format!("{pod}.key")] {
                store(pod, &file, &file)?;
            }
            let mut python = network.host(pod).command(super::python()?);
            python.arg(super::program("secrets_api.py")).arg(&api);
            let mut server = Background::spawn(&mut python, api.join(format!("{pod}.out")))?;
            server.until("listening")?;
            servers.push(server);
        }
        Ok(Resources { network, api, _servers: servers })
    }

    /// Returns the path of a file in a pod's ConfigMap.
    fn config_file(&self, id: usize, name: &str) -> PathBuf {
        self.network.dir.join(format!("config-{id}")).join(name)
    }

    /// Writes the ConfigMap of a node, and returns its pod.
    fn pod(&self, image: &Image, id: usize, roles: &str) -> Result<Spec> {
        let (pod, network) = (PODS[id], &self.network);
        let config = network.empty_dir(&format!("config-{id}"))?;
        let agent = format!(
            "namespace=prod\nsslKeyStoreSecretName={pod}\nsslTrustStoreSecretName=shop-cluster-ca-cert\n"
        );
        for (file, text) in [
            ("server.config", server_config(id, roles).as_str()),
            ("cluster.id", CLUSTER),
            ("metadata.version", "4.3-IV0"),
            ("log4j2.properties", LOG4J),
            ("agent.config", &agent),
        ] {
            fs::write(config.join(file), text)?;
        }
        let init = network.empty_dir("init")?;
        fs::write(init.join("rack.id"), "zone-a")?;
        let mut spec = Spec::new(image, pod).running(&["/opt/kafka/kafka_run.sh"]).with(&[
            ("KUBERNETES_SERVICE_HOST", "127.0.0.1"),
            ("KUBERNETES_SERVICE_PORT", "6443"),
            ("KAFKA_CLUSTER_NAME", "shop"),
            ("KAFKA_JMX_EXPORTER_ENABLED", "true"),
            ("KAFKA_HEAP_OPTS", "-Xms128M"),
        ]);
        for (name, mount_point) in
            [("tmp", "/tmp"), ("data-0", "/var/lib/kafka/data-0"), ("data-1", "/var/lib/kafka/data-1")]
        {
            spec = spec.mount(&network.empty_dir(&format!("{name}-of-{id}"))?, mount_point);
        }
        let spec = spec.mount(&config, "/opt/kafka/custom-config").mount(&init, "/opt/kafka/init");
        Ok(spec.mount(&network.dir.join("account"), ACCOUNT))
    }

    fn start(&self, spec: &Spec) -> Result<Container> {
        let mut pod = spec.start(&self.network)?;
        pod.until_passes(&READY)?;
        Ok(pod)
    }

    /// Requests the broker state as the operator does, with the named client certificate.
    fn broker_state(&self, id: usize, client: Option<&str>) -> Result<(u16, String)> {
        let (host, file) = (dns_name(PODS[id]), |name: String| self.api.join(name).display().to_string());
        let mut options = vec!["--cacert".to_owned(), file("cluster-ca.crt".to_owned())];
        options.extend(["--resolve".to_owned(), format!("{host}:8443:{}", self.network.address(PODS[id]))]);
        if let Some(name) = client {
            options.extend(["--cert".to_owned(), file(format!("{name}.crt"))]);
            options.extend(["--key".to_owned(), file(format!("{name}.key"))]);
        }
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        self.network.outside.get(&format!("https://{host}:8443/v1/broker-state/"), &options)
    }
}

const LOG4J: &str = "name = KafkaConfig\nappender.console.type = Console\nappender.console.name = STDOUT\n\
    rootLogger.level = INFO\nrootLogger.appenderRef.console.ref = STDOUT\n\
    logger.requests.name = kafka.request.logger\nlogger.requests.level = WARN\nmonitorInterval=30\n";

/// The keys that the operator writes for a node with JBOD storage, rack awareness and a plain listener.
fn server_config(id: usize, roles: &str) -> String {
    let (pod, kafka) = (PODS[id], "org.apache.kafka.common.config.provider");
    let mut listeners = Vec::new();
    let mut text = format!(
        "node.id={id}\nprocess.roles={roles}\ncontroller.listener.names=CONTROLPLANE-9090\n\
         controller.quorum.voters=0@{}:9090\n\
         log.dirs=/var/lib/kafka/data-0/kafka-log{id},/var/lib/kafka/data-1/kafka-log{id}\n\
         metadata.log.dir=/var/lib/kafka/data-0/kafka-log{id}\n\
         sasl.enabled.mechanisms=\nssl.endpoint.identification.algorithm=HTTPS\nmin.insync.replicas=1\n\
         config.providers=strimzienv,strimzisecrets,strimzidir\n\
         config.providers.strimzienv.class={kafka}.EnvVarConfigProvider\n\
         config.providers.strimzienv.param.allowlist.pattern=.*\n\
         config.providers.strimzisecrets.class=io.strimzi.kafka.KubernetesSecretConfigProvider\n\
         config.providers.strimzidir.class={kafka}.DirectoryConfigProvider\n\
         config.providers.strimzidir.param.allowed.paths=/opt/kafka\n",
        dns_name(PODS[0])
    );
    let (mut secured, mut protocols) = (vec!["controlplane-9090"], "CONTROLPLANE-9090:SSL".to_owned());
    if roles.contains("controller") {
        listeners.push(("CONTROLPLANE", 9090));
    }
    if roles.contains("broker") {
        listeners.extend([("REPLICATION", 9091), ("PLAIN", 9092)]);
        secured.push("replication-9091");
        protocols.push_str(",REPLICATION-9091:SSL,PLAIN-9092:PLAINTEXT");
        text.push_str("inter.broker.listener.name=REPLICATION-9091\nbroker.rack=${strimzidir:/opt/kafka/init:rack.id}\n");
    }
    for (key, host) in [("listeners", "0.0.0.0"), ("advertised.listeners", &dns_name(pod))] {
        let all: Vec<String> =
            listeners.iter().map(|(name, port)| format!("{name}-{port}://{host}:{port}")).collect();
        text.push_str(&format!("{key}={}\n", all.join(",")));
    }
    text.push_str(&format!("listener.security.protocol.map={protocols}\n"));
    for listener in secured {
        for line in [
            format!("keystore.certificate.chain=${{strimzisecrets:prod/{pod}:{pod}.crt}}"),
            format!("keystore.key=${{strimzisecrets:prod/{pod}:{pod}.key}}"),
            "keystore.type=PEM".to_owned(),
            "truststore.certificates=${strimzisecrets:prod/shop-trustbundle:cluster-ca.crt}".to_owned(),
            "truststore.type=PEM".to_owned(),
            "client.auth=required".to_owned(),
        ] {
            text.push_str(&format!("listener.name.{listener}.ssl.{line}\n"));
        }
    }
    text
}

fn replace_in(file: &Path, from: &str, to: &str) -> Result<()> {
    let text = fs::read_to_string(file)?;
    ensure!(text.contains(from), "{} lacks {from}", file.display());
    Ok(fs::write(file, text.replace(from, to))?)
}

fn pools(image: &Image) -> Result<()> {
    let resources = Resources::new("strimzi-pools")?;
    let mut broker = resources.pod(image, 1, "broker")?.start(&resources.network)?;
    broker.until_passes(&LIVE)?;
    ensure!(!broker.exec(&READY)?.status.success(), "the broker is ready without a controller");
    let waiting = resources.broker_state(1, Some("operator"))?;
    ensure!(waiting.0 == 200 && ["0}", "1}"].iter().any(|end| waiting.1.ends_with(end)), "{waiting:?}");

    let mut controller = resources.start(&resources.pod(image, 0, "controller")?)?;
    controller.until_passes(&LIVE)?;
    broker.until_passes(&READY)?;
    broker.shell("seq 100 | ottla produce -t numbers")?;
    let versions = broker.shell("kafka-broker-api-versions.sh --bootstrap-server localhost:9092")?;
    ensure!(versions.contains("rack: zone-a"), "{versions}");
    for client in ["operator", "former"] {
        let state = resources.broker_state(1, Some(client))?;
        ensure!(state == (200, r#"{"brokerState":3}"#.to_owned()), "{client}: {state:?}");
    }
    for client in [None, Some("stranger")] {
        ensure!(resources.broker_state(1, client).is_err(), "the agent accepts the certificate {client:?}");
    }

    let remote = |id: usize, rest: &str| {
        resources.network.outside.get(&format!("http://{}:{rest}", resources.network.address(PODS[id])), &[])
    };
    ensure!(remote(1, "8080/v1/ready/").is_err(), "port 8080 is reachable from other pods");
    for (id, metric) in
        [(0, "kafka_controller_kafkacontroller_activecontrollercount 1"), (1, "topic=\"numbers\"")]
    {
        let (status, body) = remote(id, "9404/metrics")?;
        ensure!(status == 200 && body.contains(metric), "node {id}: {status}, without {metric}:\n{body}");
    }
    let (status, body) = remote(1, "9404/api/topics/numbers/messages")?;
    ensure!(status != 200, "other pods can read records on the metrics port: {body}");

    let reference = format!("${{strimzisecrets:prod/{0}:{0}.key}}", PODS[1]);
    let altered = broker.exec(&[
        "kafka-configs.sh",
        "--bootstrap-server=localhost:9092",
        "--broker=1",
        "--alter",
        &format!("--add-config=listener.name.replication-9091.ssl.keystore.key={reference}"),
    ])?;
    ensure!(
        !altered.status.success() && altered.stderr.contains("only a node's properties file"),
        "a dynamic value may refer to a Secret: {}",
        altered.stderr
    );

    ensure!(!broker.output().contains("Completed request:"), "the request log is enabled from the start");
    replace_in(&resources.config_file(1, "log4j2.properties"), "level = WARN", "level = DEBUG")?;
    eventually(|| {
        broker.shell("kafka-topics.sh --bootstrap-server localhost:9092 --list")?;
        ensure!(
            broker.output().contains("Completed request:"),
            "the new level in log4j2.properties has no effect"
        );
        Ok(())
    })?;
    let output = broker.stop()? + &controller.stop()?;
    ensure!(
        !output.contains("PRIVATE KEY") && !output.contains("token-of-the-pod"),
        "a secret is logged:\n{output}"
    );
    Ok(())
}

fn combined(image: &Image) -> Result<()> {
    let resources = Resources::new("strimzi-combined")?;
    let mut spec =
        resources.pod(image, 0, "broker,controller")?.with(&[("KAFKA_JMX_EXPORTER_ENABLED", "false")]);
    // OpenShift assigns the user.
    "1000680000:0".clone_into(&mut spec.user);
    fs::remove_file(resources.config_file(0, "agent.config"))?;
    let pod = resources.start(&spec)?;
    pod.shell("seq 100 | ottla produce -t numbers")?;
    ensure!(resources.broker_state(0, Some("operator"))?.0 == 200, "the agent rejects the operator");
    ensure!(resources.broker_state(0, None).is_err(), "the agent requires no certificate");
    let metrics = format!("http://{}:9404/metrics", resources.network.address(PODS[0]));
    ensure!(
        resources.network.outside.get(&metrics, &[]).is_err(),
        "metrics are published without metricsConfig"
    );
    pod.stop()?;

    let key = "metadata.log.dir=/var/lib/kafka/data-";
    replace_in(&resources.config_file(0, "server.config"), &format!("{key}0"), &format!("{key}1"))?;
    let pod = resources.start(&spec)?;
    let count = pod.shell("ottla consume -t numbers -e -q")?.lines().count();
    ensure!(count == 100, "expected 100 records, got {count}");
    let logs = pod.shell("ls -d /var/lib/kafka/*/*/__cluster_metadata-0")?;
    ensure!(logs.trim() == "/var/lib/kafka/data-1/kafka-log0/__cluster_metadata-0", "{logs}");
    pod.stop().map(drop)
}

fn plugins(image: &Image) -> Result<()> {
    let resources = Resources::new("strimzi-plugins")?;
    let spec = resources.pod(image, 0, "broker,controller")?;
    let map = resources.api.join("configmaps/prod/shop-settings");
    fs::create_dir_all(&map)?;
    // Every volume is at this limit, so the log shows whether the check can connect.
    fs::write(map.join("ratio"), "1.0")?;
    let (pod, file) = (PODS[0], resources.config_file(0, "server.config"));
    replace_in(&file, "config.providers=", "config.providers=maps,")?;
    let mut text = fs::read_to_string(&file)?
        + "config.providers.maps.class=io.strimzi.kafka.KubernetesConfigMapConfigProvider\n\
           metric.reporters=com.linkedin.kafka.cruisecontrol.metricsreporter.CruiseControlMetricsReporter\n\
           cruise.control.metrics.topic=strimzi.cruisecontrol.metrics\n\
           cruise.control.metrics.topic.auto.create=true\n\
           cruise.control.metrics.topic.num.partitions=1\n\
           cruise.control.metrics.topic.replication.factor=1\n\
           cruise.control.metrics.reporter.ssl.endpoint.identification.algorithm=HTTPS\n\
           cruise.control.metrics.reporter.metrics.reporting.interval.ms=500\n\
           client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback\n\
           client.quota.callback.static.storage.check-interval=1\n\
           client.quota.callback.static.storage.per.volume.limit.min.available.ratio=${maps:shop-settings:ratio}\n";
    for client in ["cruise.control.metrics.reporter", "client.quota.callback.static.kafka.admin"] {
        for line in [
            format!("bootstrap.servers={}:9091", dns_name(pod)),
            "security.protocol=SSL".to_owned(),
            format!("ssl.keystore.certificate.chain=${{strimzisecrets:prod/{pod}:{pod}.crt}}"),
            format!("ssl.keystore.key=${{strimzisecrets:prod/{pod}:{pod}.key}}"),
            "ssl.keystore.type=PEM".to_owned(),
            "ssl.truststore.certificates=${strimzisecrets:prod/shop-trustbundle:cluster-ca.crt}".to_owned(),
            "ssl.truststore.type=PEM".to_owned(),
        ] {
            text.push_str(&format!("{client}.{line}\n"));
        }
    }
    fs::write(&file, text)?;
    let pod = resources.start(&spec)?;
    eventually(|| {
        ensure!(
            pod.output().contains("has reached the storage limit"),
            "no check succeeded:\n{}",
            pod.output()
        );
        let bytes = pod.shell("ottla consume -t strimzi.cruisecontrol.metrics -e -q | wc -c")?;
        ensure!(bytes.trim() != "0", "no metrics were reported:\n{}", pod.output());
        Ok(())
    })?;
    let output = pod.stop()?;
    ensure!(!output.contains("PRIVATE KEY"), "a secret is logged:\n{output}");
    Ok(())
}

fn bad_input(image: &Image) -> Result<()> {
    let resources = Resources::new("strimzi-bad-input")?;
    let spec = resources.pod(image, 0, "broker,controller")?;
    let (dir, config) = (&resources.network.dir, resources.config_file(0, "server.config"));
    let fails_with = |file: &Path, text: &str, words: &[&str]| {
        let (original, before) = (fs::read(file)?, contents(&dir.join("data-0-of-0")));
        fs::write(file, text)?;
        expect_failure(&mut spec.to_command(&resources.network)?, words)?;
        ensure!(contents(&dir.join("data-0-of-0")) == before, "the volume was changed: {words:?}");
        Ok(fs::write(file, original)?)
    };
    let valid = fs::read_to_string(&config)?;
    fails_with(
        &config,
        &valid.replace("shop-trustbundle", "gone"),
        &["Secret prod/gone", "404", "next: check"],
    )?;
    fails_with(
        &config,
        &valid.replace(":cluster-ca.crt", ":ca.pem"),
        &["no key ca.pem", "[cluster-ca.crt]"],
    )?;
    fails_with(&dir.join("account/token"), "expired", &["401", "service account"])?;
    let other_ca = fs::read_to_string(resources.api.join("cluster-ca.crt"))?;
    fails_with(&dir.join("account/ca.crt"), &other_ca, &["https://127.0.0.1:6443", "certificate"])?;
    fails_with(&dir.join("account/ca.crt"), "", &["ca.crt"])?;
    resources.start(&spec)?.stop()?;
    let agent = resources.config_file(0, "agent.config");
    fails_with(
        &agent,
        "sslTrustStoreSecretName=shop-cluster-ca-cert",
        &["sslKeyStoreSecretName must be set"],
    )?;
    let belongs = format!("belongs to cluster {CLUSTER}");
    fails_with(
        &resources.config_file(0, "cluster.id"),
        "4L6g3nShT-eMCtK--X86sw",
        &[&belongs, "status.clusterId"],
    )
}
