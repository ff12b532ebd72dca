//! The release artifacts: checksums, the Debian and RPM packages, the systemd units and their readiness
//! notification, and the container image's entry script (run without a container).

mod lifecycle;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{
    Background, LIMIT, completions, expect_failure, own_config, run_command, run_ok, scratch, script,
};
use crate::machine::Need;
use crate::server::{CLUSTER, free_ports};
use crate::tally::Tally;
use crate::{dist, frame, machine, process};

pub fn run(tally: &mut Tally) -> Result<()> {
    tally.check("dist --deb: every package matches its checksums", sums);
    tally.check("the Debian package has the right fields, files and checksums, and its programs run", debian);
    lifecycle::run(tally);
    tally.check("completions in bash, zsh and fish", completions::offered);
    if !machine::skip_unless("the systemd units", &[Need::SystemdAnalyze]) {
        tally.check("the systemd units pass systemd-analyze verify", units);
    }
    tally.check(
        "Type=notify: READY=1 without a quorum, a status when serving, STOPPING=1 at SIGTERM",
        notifies,
    );
    tally.check("container: environment variables, a restart, and another cluster's directory", variables);
    tally.check("container: arguments override variables, which override a mounted file", mounted);
    tally.check("container: the default configuration without any variables", no_variables);
    tally.check("container: the variables and the volume of bitnami/kafka", bitnami);
    tally.check("container: a dynamic quorum from the variables of bitnami/kafka 4", bitnami_dynamic);
    tally.check("container: the users of bitnami/kafka, the secrets of apache/kafka", credentials);
    tally.check("container: only the advertised listeners are set", advertised_alone);
    tally.check("container: invalid arguments are rejected", refusals);
    Ok(())
}

fn dist_dir() -> PathBuf {
    dist::directory()
}

fn sums() -> Result<()> {
    dist::run(&["--deb"])?;
    let checked = run_ok(Command::new("sha256sum").args(["-c", "SHA256SUMS"]).current_dir(dist_dir()))?;
    ensure!(checked.lines().filter(|line| line.ends_with(": OK")).count() == 2, "two packages: {checked}");
    for entry in fs::read_dir(dist_dir())?.flatten() {
        let name = entry.file_name();
        if name.to_string_lossy().ends_with(".sha512") {
            run_ok(Command::new("sha512sum").arg("-c").arg(name).current_dir(dist_dir()))?;
        }
    }
    Ok(())
}

fn package() -> Result<PathBuf> {
    let packages = fs::read_dir(dist_dir())?.flatten().map(|entry| entry.path());
    let packages: Vec<PathBuf> =
        packages.filter(|path| path.extension().is_some_and(|e| e == "deb")).collect();
    ensure!(packages.len() == 1, "one package, not {packages:?}");
    Ok(packages[0].clone())
}

/// Extracts the package to `to`, with `dpkg-deb` if available, and with `ar` and `tar` otherwise.
fn unpack(package: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    if machine::on_path("dpkg-deb").is_some() {
        return run_ok(Command::new("dpkg-deb").arg("-x").arg(package).arg(to)).map(drop);
    }
    run_ok(Command::new("ar").arg("x").arg(package).arg("data.tar.gz").current_dir(to))?;
    run_ok(Command::new("tar").args(["-xzf", "data.tar.gz"]).current_dir(to)).map(drop)
}

fn debian() -> Result<()> {
    let (dir, package) = (scratch("debian")?, package()?);
    let root = dir.join("unpacked");
    unpack(&package, &root)?;
    let version = run_ok(Command::new(root.join("opt/ottla/bin/ottla")).arg("version"))?;
    ensure!(version.starts_with("ottla "), "{version}");
    let link = fs::read_link(root.join("usr/bin/ottla"))?;
    ensure!(root.join("usr/bin").join(&link).is_file(), "usr/bin/ottla leads to {}", link.display());
    for command in fs::read_dir(dist::tree().join("bin"))? {
        let on_path = root.join("usr/bin").join(command?.file_name());
        ensure!(on_path.is_file(), "{} leads nowhere", on_path.display());
    }
    for name in ["kafka-topics", "kafka-topics.sh"] {
        run_ok(Command::new(root.join("usr/bin").join(name)).arg("--version"))?;
    }
    for file in ["man/man1/ottla.1", "bash-completion/completions/ottla", "zsh/vendor-completions/_ottla"] {
        let length = fs::metadata(root.join("usr/share").join(file)).with_context(|| file.to_owned())?.len();
        ensure!(length > 100, "{file} has {length} bytes");
    }
    run_ok(script("ottla").args(["config", "check"]).arg(root.join("etc/ottla/server.properties")))?;
    if machine::skip_unless("the installation of the Debian package", &[Need::Dpkg]) {
        return Ok(());
    }
    let fields = run_ok(Command::new("dpkg-deb").arg("-f").arg(&package))?;
    for field in
        ["Package: ottla\n", "Version: ", "Architecture: ", "Depends: libc6", "Description: Kafka-comp"]
    {
        ensure!(fields.contains(field), "no `{field}` in\n{fields}");
    }
    let list = run_ok(Command::new("dpkg-deb").arg("-c").arg(&package))?;
    ensure!(
        list.lines().all(|line| line.contains(" root/root ") || line.contains(" 0/0 ")),
        "root owns all:\n{list}"
    );
    // Install into a private root with its own dpkg database. The package's scripts honor DPKG_ROOT.
    let system = dir.join("system");
    fs::create_dir_all(system.join("var/lib/dpkg/updates"))?;
    fs::create_dir_all(system.join("var/lib/dpkg/info"))?;
    fs::write(system.join("var/lib/dpkg/status"), "")?;
    let dpkg = |words: &[&str]| {
        let mut command = Command::new("dpkg");
        command.arg(format!("--root={}", system.display())).arg("--force-not-root");
        command.args(["--force-script-chrootless", "--force-depends"]).args(words);
        process::checked(&mut command, Duration::from_secs(60))
    };
    dpkg(&["-i", &package.display().to_string()])?;
    let books = fs::read_to_string(system.join("var/lib/dpkg/status"))?;
    ensure!(books.contains("Status: install ok installed"), "{books}");
    let own = "# mine\n";
    fs::write(system.join("etc/ottla/server.properties"), own)?;
    let verified = dpkg(&["--verify", "ottla"])?;
    ensure!(!verified.contains("/opt/"), "the files are those of the sums:\n{verified}");
    dpkg(&["-r", "ottla"])?;
    ensure!(!system.join("opt/ottla/bin/ottla").exists(), "it is gone");
    let kept = fs::read_to_string(system.join("etc/ottla/server.properties"))?;
    ensure!(kept == own, "a changed configuration stays");
    Ok(())
}

fn units() -> Result<()> {
    let dir = scratch("units")?;
    for name in ["ottla.service", "ottla@.service"] {
        let unit = fs::read_to_string(dist::tree().join("systemd").join(name))?;
        ensure!(
            unit.contains("ExecStart=/opt/ottla/bin/ottla kafka.Kafka /etc/ottla/"),
            "what {name} starts"
        );
        // Point the unit at the local release tree.
        let here = unit.replace("/opt/ottla", &dist::tree().canonicalize()?.display().to_string());
        let file = dir.join(name.replace('@', "@one"));
        fs::write(&file, here)?;
        let output = run_command(Command::new("systemd-analyze").arg("verify").arg(&file))?;
        let about = |line: &&str| line.contains("ottla");
        let printed: Vec<&str> = output.stderr.lines().filter(about).collect();
        ensure!(output.status.success() && printed.is_empty(), "{name}:{}", output.tail());
    }
    Ok(())
}

fn notifies() -> Result<()> {
    let dir = scratch("notify")?;
    let ports: [u16; 4] = free_ports()?;
    let voters = format!("controller.quorum.voters=1@localhost:{},2@localhost:{}\n", ports[1], ports[3]);
    let node = |id: u16, ports: [u16; 2]| -> Result<(Command, PathBuf)> {
        let dir = dir.join(id.to_string());
        fs::create_dir(&dir)?;
        let file = own_config(&dir, id, ports)?;
        fs::write(&file, format!("{}\n{voters}", fs::read_to_string(&file)?))?;
        run_ok(script("kafka-storage.sh").args(["format", "-t", CLUSTER, "-c"]).arg(&file))?;
        let mut command = script("ottla");
        command.arg("kafka.Kafka").arg(&file).env("LOG_DIR", dir.join("logs"));
        Ok((command, dir.join("out")))
    };
    // Use a short path: a Unix socket's name is limited to 108 bytes.
    let socket = std::env::temp_dir().join(format!("ottla-notify-{}", std::process::id()));
    let _ = fs::remove_file(&socket);
    let manager = UnixDatagram::bind(&socket)?;
    manager.set_read_timeout(Some(LIMIT))?;
    let heard = || -> Result<String> {
        let mut bytes = [0; 256];
        let length = manager.recv(&mut bytes).context("no notification")?;
        Ok(String::from_utf8_lossy(&bytes[..length]).into_owned())
    };
    let outcome = (|| {
        let (mut command, log) = node(1, [ports[0], ports[1]])?;
        let first = Background::spawn(command.env("NOTIFY_SOCKET", &socket), log)?;
        ensure!(heard()? == "READY=1", "READY=1 does not come first");
        ensure!(heard()?.starts_with("STATUS=Not serving yet"), "the status does not report the wait");
        let (mut command, log) = node(2, [ports[2], ports[3]])?;
        let _second = Background::spawn(&mut command, log)?;
        ensure!(heard()? == "STATUS=Serving", "the status is not updated");
        ensure!(frame::brokers(ports[0], Duration::from_secs(60))? > 0, "the node does not serve");
        first.end("TERM")?;
        ensure!(heard()? == "STOPPING=1", "STOPPING=1 does not come last");
        Ok(())
    })();
    let _ = fs::remove_file(&socket);
    outcome
}

/// A directory that simulates the image: the release tree as `/opt/kafka`, with its own `config`.
struct Image {
    dir: PathBuf,
}

impl Image {
    fn make(name: &str) -> Result<Image> {
        let dir = scratch(name)?;
        let home = dir.join("kafka");
        for part in ["kafka/bin", "kafka/config/kraft", "mounted"] {
            fs::create_dir_all(dir.join(part))?;
        }
        for entry in fs::read_dir(dist::tree().join("bin"))?.flatten() {
            symlink(entry.path(), home.join("bin").join(entry.file_name()))?;
        }
        Ok(Image { dir })
    }

    /// The entry script with these variables and no others.
    fn run(&self, variables: &[(&str, &str)]) -> Command {
        let mut command = Command::new(dist::tree().join("container/run"));
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("OTTLA_HOME", self.dir.join("kafka")).env("OTTLA_MOUNTED", self.dir.join("mounted"));
        command.env("LOG_DIR", self.dir.join("logs")).envs(variables.iter().copied()).current_dir("/");
        command
    }

    fn start(&self, command: &mut Command) -> Result<Background> {
        let mut node = Background::spawn(command, self.dir.join("out"))?;
        // Container tools such as Testcontainers wait for these log lines.
        node.until("Transitioning from RECOVERY to RUNNING")?;
        node.until("Kafka Server started")?;
        Ok(node)
    }

    /// Returns the properties that the node was started with.
    fn lines(&self) -> Result<BTreeMap<String, String>> {
        let text = fs::read_to_string(self.dir.join("kafka/config/server.properties"))?;
        let pair = |line: &str| line.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        Ok(text.lines().filter(|line| !line.starts_with('#')).filter_map(pair).collect())
    }
}

fn variables() -> Result<()> {
    let image = Image::make("container")?;
    let [clients, brokers, controllers] = free_ports()?;
    let listeners = format!(
        "PLAINTEXT://0.0.0.0:{clients},BROKER://0.0.0.0:{brokers},CONTROLLER://0.0.0.0:{controllers}"
    );
    let advertised = format!("PLAINTEXT://localhost:{clients},BROKER://localhost:{brokers}");
    let data = image.dir.join("data").display().to_string();
    let voters = format!("7@localhost:{controllers}");
    let given = [
        ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
        ("KAFKA_NODE_ID", "7"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_LISTENERS", &listeners),
        ("KAFKA_ADVERTISED_LISTENERS", &advertised),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "BROKER"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", &voters),
        ("KAFKA_LOG_DIRS", &data),
        ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
        ("KAFKA_LOG_FLUSH_INTERVAL_MESSAGES", "9223372036854775807"),
        ("KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS", "0"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
    ];
    for _ in 0..2 {
        let node = image.start(&mut image.run(&given))?;
        ensure!(frame::brokers(clients, Duration::from_secs(60))? == 1, "the node does not list one broker");
        node.end("TERM")?;
    }
    let lines = image.lines()?;
    ensure!(lines["node.id"] == "7" && lines["log.dirs"] == data, "{lines:?}");
    ensure!(lines.len() == given.len() - 2, "no line for CLUSTER_ID and what a JVM understands: {lines:?}");
    let meta = fs::read_to_string(image.dir.join("data/meta.properties"))?;
    ensure!(meta.contains("cluster.id=4L6g3nShT-eMCtK--X86sw") && meta.contains("node.id=7"), "{meta}");
    expect_failure(image.run(&given).env("CLUSTER_ID", CLUSTER), &["4L6g3nShT-eMCtK--X86sw"])
}

fn mounted() -> Result<()> {
    let image = Image::make("container-mounted")?;
    let ports = free_ports()?;
    own_config(&image.dir.join("mounted"), 3, ports)?;
    let mut command = image.run(&[("KAFKA_NUM_PARTITIONS", "5"), ("KAFKA_LOG_RETENTION_HOURS", "5")]);
    let node = image.start(command.arg("KAFKA_LOG_RETENTION_HOURS=6"))?;
    ensure!(frame::brokers(ports[0], Duration::from_secs(60))? == 1, "the node does not list one broker");
    node.end("TERM")?;
    let lines = image.lines()?;
    let got =
        (lines["node.id"].as_str(), lines["num.partitions"].as_str(), lines["log.retention.hours"].as_str());
    ensure!(got == ("3", "5", "6"), "{lines:?}");
    let meta = fs::read_to_string(image.dir.join("mounted/data/meta.properties"))?;
    ensure!(meta.contains("cluster.id=5L6g3nShT-eMCtK--X86sw"), "the id that nobody named: {meta}");
    Ok(())
}

fn no_variables() -> Result<()> {
    let image = Image::make("container-stock")?;
    let ports = free_ports()?;
    let stock = own_config(&image.dir.join("kafka/config/kraft"), 1, ports)?;
    let node = image.start(&mut image.run(&[]))?;
    ensure!(frame::brokers(ports[0], Duration::from_secs(60))? == 1, "the node does not list one broker");
    node.end("TERM")?;
    let (ours, stock) = (fs::read(image.dir.join("kafka/config/server.properties"))?, fs::read(stock)?);
    ensure!(ours == stock, "the stock file as it is");
    Ok(())
}

/// A compose file of bitnami/kafka, with its volume.
fn bitnami() -> Result<()> {
    let image = Image::make("container-bitnami")?;
    let [clients, controllers] = free_ports()?;
    let listeners = format!("PLAINTEXT://localhost:{clients},CONTROLLER://localhost:{controllers}");
    let (voters, volume) = (format!("0@localhost:{controllers}"), image.dir.join("volume"));
    fs::create_dir_all(&volume)?;
    let volume = volume.display().to_string();
    let mut given = vec![
        ("KAFKA_VOLUME_DIR", volume.as_str()),
        ("KAFKA_ENABLE_KRAFT", "yes"),
        ("ALLOW_PLAINTEXT_LISTENER", "yes"),
        ("KAFKA_KRAFT_CLUSTER_ID", CLUSTER),
        ("KAFKA_CFG_NODE_ID", "0"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", &voters),
        ("KAFKA_CFG_LISTENERS", &listeners),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CFG_NUM_PARTITIONS", "4"),
        ("KAFKA_NUM_PARTITIONS", "5"),
    ];
    image.start(&mut image.run(&given))?.end("TERM")?;
    let lines = image.lines()?;
    ensure!(lines["log.dirs"] == format!("{volume}/data") && lines["num.partitions"] == "5", "{lines:?}");
    ensure!(lines.len() == 7, "no line that is no key: {lines:?}");
    // The cluster id is now read from the data directory.
    given.retain(|(name, _)| *name != "KAFKA_KRAFT_CLUSTER_ID");
    image.start(&mut image.run(&given))?.end("TERM")?;
    let meta = fs::read_to_string(format!("{volume}/data/meta.properties"))?;
    ensure!(meta.contains(&format!("cluster.id={CLUSTER}")), "{meta}");
    Ok(())
}

/// The first node of a dynamic quorum, with a value of continued lines.
fn bitnami_dynamic() -> Result<()> {
    let image = Image::make("container-bitnami-dynamic")?;
    let [clients, controllers] = free_ports()?;
    let (address, volume) = (format!("localhost:{controllers}"), image.dir.display().to_string());
    let listeners = format!("PLAINTEXT://localhost:{clients},\\\n    CONTROLLER://{address}");
    let voter = format!("0@{address}:JEXY6aqzQY-32P5TStzaFg");
    let given = [
        ("KAFKA_VOLUME_DIR", volume.as_str()),
        ("KAFKA_CLUSTER_ID", CLUSTER),
        ("KAFKA_INITIAL_CONTROLLERS", &voter),
        ("KAFKA_CFG_NODE_ID", "0"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS", &address),
        ("KAFKA_CFG_LISTENERS", &listeners),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ];
    image.start(&mut image.run(&given))?.end("TERM")?;
    let meta = fs::read_to_string(format!("{volume}/data/meta.properties"))?;
    ensure!(meta.contains(CLUSTER) && meta.contains("directory.id=JEXY6aqzQY-32P5TStzaFg"), "{meta}");
    Ok(())
}

/// A SASL_SSL listener whose users and key store come from the variables of the two images.
fn credentials() -> Result<()> {
    let image = Image::make("container-credentials")?;
    let [clients, controllers] = free_ports()?;
    let stores = process::root().join("crates/internal/security/tests/stores");
    fs::copy(stores.join("java.p12"), image.dir.join("node.p12"))?;
    fs::write(image.dir.join("password"), "store-secret\n")?;
    let listeners = format!("CLIENT://localhost:{clients},CONTROLLER://localhost:{controllers}");
    let (voters, dir) = (format!("0@localhost:{controllers}"), image.dir.display().to_string());
    // The inter-broker listener must trust its own certificate.
    let trust_store = stores.join("trust.jks").display().to_string();
    let given = [
        ("OTTLA_SECRETS", dir.as_str()),
        ("KAFKA_VOLUME_DIR", &dir),
        ("KAFKA_CFG_NODE_ID", "0"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", &voters),
        ("KAFKA_CFG_LISTENERS", &listeners),
        ("KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP", "CLIENT:SASL_SSL,CONTROLLER:SASL_PLAINTEXT"),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CFG_INTER_BROKER_LISTENER_NAME", "CLIENT"),
        ("KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL", "PLAIN"),
        ("KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL", "SCRAM-SHA-512"),
        ("KAFKA_CONTROLLER_PASSWORD", "controller-secret"),
        ("KAFKA_INTER_BROKER_PASSWORD", "broker-secret"),
        ("KAFKA_CLIENT_USERS", "ann,bob@corp"),
        ("KAFKA_CLIENT_PASSWORDS", r#"ann-secret,1*"\$b"#),
        ("KAFKA_SSL_KEYSTORE_FILENAME", "node.p12"),
        ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "password"),
        ("KAFKA_SSL_TRUSTSTORE_LOCATION", &trust_store),
    ];
    let node = image.start(&mut image.run(&given))?;
    let authenticates = |mechanism: &str, module: &str, password: &str| -> Result<bool> {
        let settings = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config=org.apache.kafka.common.security.{module} required username='bob@corp' password='{password}';",
            stores.join("trust.jks").display()
        );
        let file = image.dir.join("client.properties");
        fs::write(&file, settings)?;
        let mut list = Command::new(dist::tree().join("bin/kafka-topics.sh"));
        list.args(["--bootstrap-server", &format!("localhost:{clients}"), "--list", "--command-config"]);
        Ok(process::capture(list.arg(file), LIMIT)?.status.success())
    };
    for (mechanism, module) in
        [("PLAIN", "plain.PlainLoginModule"), ("SCRAM-SHA-256", "scram.ScramLoginModule")]
    {
        ensure!(authenticates(mechanism, module, r#"1*"\\\\$b"#)?, "{mechanism} rejects the password");
        ensure!(
            !authenticates(mechanism, module, "ann-secret")?,
            "{mechanism} accepts another user's password"
        );
    }
    node.end("TERM")?;
    let lines = image.lines()?;
    ensure!(
        !lines.contains_key("client.passwords") && !lines.contains_key("ssl.keystore.filename"),
        "{lines:?}"
    );
    expect_failure(image.run(&given).env("KAFKA_CLIENT_PASSWORDS", "one"), &["KAFKA_CLIENT_USERS"])
}

/// Tests setting only the advertised listeners.
fn advertised_alone() -> Result<()> {
    let image = Image::make("container-advertised")?;
    let [client, controller, outside] = free_ports()?;
    let ports = [client, controller];
    own_config(&image.dir.join("kafka/config/kraft"), 1, ports)?;
    let advertised = format!("PLAINTEXT://127.0.0.1:{}", ports[0]);
    let node = image.start(&mut image.run(&[("KAFKA_ADVERTISED_LISTENERS", &advertised)]))?;
    ensure!(frame::brokers(ports[0], Duration::from_secs(60))? == 1, "the node does not list one broker");
    node.end("TERM")?;
    let lines = image.lines()?;
    ensure!(
        lines["advertised.listeners"] == advertised && lines["process.roles"].contains("broker"),
        "{lines:?}"
    );

    // One listener for containers and one for the host, as is common in compose files.
    let advertised = format!("{advertised},OUTSIDE://127.0.0.1:{outside}");
    let map = "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT";
    let given = [("KAFKA_ADVERTISED_LISTENERS", &*advertised), ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", map)];
    let node = image.start(&mut image.run(&given))?;
    ensure!(frame::brokers(outside, Duration::from_secs(60))? == 1, "it serves the host, too");
    node.end("TERM")?;

    // A wildcard address is not advertised.
    let node = image.start(&mut image.run(&[("KAFKA_LISTENERS", &format!("PLAINTEXT://[::]:{client}"))]))?;
    node.end("TERM")?;
    let advertised = &image.lines()?["advertised.listeners"];
    ensure!(*advertised == format!("PLAINTEXT://localhost:{client}"), "it advertises {advertised}");
    Ok(())
}

fn refusals() -> Result<()> {
    let image = Image::make("container-refused")?;
    expect_failure(image.run(&[]).arg("kafka-topics.sh"), &["'kafka-topics.sh' is not NAME=value"])?;
    // An incomplete configuration fails with the node's own error, before anything is formatted.
    expect_failure(&mut image.run(&[("KAFKA_NODE_ID", "1")]), &["process.roles"])
}
