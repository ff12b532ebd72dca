//! `ottla config init --secure`, `add-node`, `renew` and `format`: the files of a cluster with TLS, users and ACLs.
//!
//! The output directory stays with the operator. It has the authority, the administrator's client file and `cluster.json`, from which
//! later commands work. Each `node-N` in it has what one node needs, and none of the administrator's secrets.

mod files;
mod texts;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ottla_security::tls::{ClientAuth, handshake_with_itself, lifetimes};

use super::certificates::Authority;
use super::init::{self, Cluster, Node};
use super::{AddNode, Init};
use files::{Files, read};
pub(super) use texts::node_settings;

const CLUSTER: &str = "cluster.json";
const AUTHORITY: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";
const KEY_STORE: &str = "node.pem";
const SERVER: &str = "server.properties";
const SECRETS: &str = "secrets.properties";
const FORMAT: &str = "format.properties";
const CERTIFICATE_DAYS: i64 = 730;

/// What `cluster.json` has about security.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub(super) struct Security {
    /// The directory of a node's files on its host. `None` if the nodes use them where they are.
    install_dir: Option<String>,
    /// The key of an authority that was given. It is not copied.
    authority_key: Option<PathBuf>,
}

fn password() -> String {
    format!("{}{}", uuid::Uuid::new_v4().simple(), uuid::Uuid::new_v4().simple())
}

fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(path).map_err(|error| format!("{}: {error}", path.display()))
}

fn folder(node: &Node) -> String {
    format!("node-{}", node.id)
}

/// A cluster with its output directory.
struct Setup {
    cluster: Cluster,
    security: Security,
    dir: PathBuf,
    authority: Authority,
}

pub(super) fn init(arguments: &Init, mut cluster: Cluster) -> Result<(), String> {
    let dir = absolute(&arguments.dir)?;
    let authority = match (&arguments.ca_cert, &arguments.ca_key) {
        (Some(certificates), Some(key)) => {
            Authority { certificates: read_certificates(certificates)?, key: read(key)? }
        }
        _ => Authority::generate(&format!("Ottla authority of cluster {}", cluster.id))?,
    };
    let is_local = cluster.nodes.iter().all(Node::is_local);
    let security = Security {
        install_dir: arguments.install_dir.clone().or_else(|| (!is_local).then(|| "/etc/ottla".to_owned())),
        authority_key: arguments.ca_key.as_deref().map(absolute).transpose()?,
    };
    cluster.security = Some(security.clone());
    let (setup, admin_password, mut files) =
        (Setup { cluster, security, dir, authority }, password(), Files::default());
    let Setup { cluster, dir, authority, .. } = &setup;
    let secrets = texts::secrets(&password());
    for node in &cluster.nodes {
        setup.add_files_of(
            node,
            &secrets,
            texts::first_format(cluster, node, &admin_password),
            &mut files,
        )?;
    }
    // The given certificate may be this very file.
    if read(&dir.join(AUTHORITY)).ok().as_ref() != Some(&authority.certificates) {
        files.public(AUTHORITY, authority.certificates.clone());
    }
    if arguments.ca_key.is_none() {
        files.private(AUTHORITY_KEY, authority.key.clone());
    }
    files.private("admin.properties", texts::admin_client(cluster, authority, &admin_password));
    files.public("client.properties", texts::any_client(cluster, authority));
    files.private("prometheus.password", password() + "\n");
    files.public("prometheus.yml", texts::scrape_config(cluster, dir));
    files.public("platform.yaml", texts::PLATFORM.to_owned());
    if !dir.join(".gitignore").exists() {
        files.public(".gitignore", texts::GITIGNORE.to_owned());
    }
    files.public(CLUSTER, setup.to_json());
    files.create(dir)?;
    println!("wrote the files of cluster {} to {}", cluster.id, dir.display());
    print!("{}", setup.steps(&cluster.nodes, &arguments.dir));
    let path = |name: &str| quoted(&arguments.dir.join(name));
    println!("\nthen, here:\n  export OTTLA_COMMAND_CONFIG={}", quoted(&dir.join("admin.properties")));
    println!("  ottla health --wait 60 && ottla apply -f {}", path("platform.yaml"));
    println!(
        "\nThe console is at {}, for the user admin with the password in admin.properties.",
        cluster.nodes[0].url(Node::CONSOLE)
    );
    println!("Keep this directory private, and back it up: it has the secrets of the cluster.");
    Ok(())
}

/// Reads an authority's certificates, which are copied to every node and client.
fn read_certificates(path: &Path) -> Result<String, String> {
    let text = read(path)?.replace("\r\n", "\n");
    if text.contains("PRIVATE KEY") {
        return Err(format!(
            "{} has a private key, which must not reach the clients\n    next: give --ca-cert a file with certificates only",
            path.display()
        ));
    }
    Ok(if text.ends_with('\n') { text } else { text + "\n" })
}

pub(super) fn add_node(arguments: &AddNode) -> Result<ExitCode, String> {
    let mut setup = Setup::open(&arguments.dir)?;
    if setup.cluster.is_static && !arguments.broker_only {
        return Err("the voters of a static quorum cannot change\n    next: add --broker-only".to_owned());
    }
    let secrets = read(&setup.dir.join(folder(&setup.cluster.nodes[0])).join(SECRETS))?;
    let node = setup.cluster.add(&arguments.host, true, !arguments.broker_only)?;
    let mut files = Files::default();
    setup.add_files_of(&node, &secrets, texts::later_format(&setup.cluster.id), &mut files)?;
    files.create(&setup.dir)?;
    files::replace(&setup.dir.join(CLUSTER), &setup.to_json())?;
    println!("wrote the files of node {} to {}", node.id, setup.dir.join(folder(&node)).display());
    print!("{}", setup.steps(std::slice::from_ref(&node), &arguments.dir));
    println!(
        "\nThe node joins by itself. Then move replicas to it with ottla rebalance, and let Prometheus scrape {}.",
        node.url(Node::CONSOLE)
    );
    init::warn_of_even_voters(&setup.cluster);
    Ok(ExitCode::SUCCESS)
}

pub(super) fn renew(dir: &Path) -> Result<ExitCode, String> {
    let setup = Setup::open(dir)?;
    let stores = setup
        .cluster
        .nodes
        .iter()
        .map(|node| Ok((setup.dir.join(folder(node)).join(KEY_STORE), setup.key_store(node)?)));
    for (path, store) in stores.collect::<Result<Vec<_>, String>>()? {
        files::replace(&path, &store)?;
        println!("wrote {}", path.display());
    }
    if let Some(install_dir) = &setup.security.install_dir {
        println!("    next: copy each to {install_dir}/{KEY_STORE} on its node");
    }
    println!("A running node uses its new certificate within 15 seconds.");
    Ok(ExitCode::SUCCESS)
}

/// Formats a node. Only its first format makes it an initial voter: after a lost disk, it must not vote with its old identity.
pub(super) fn format(file: &Path) -> Result<ExitCode, String> {
    let path = file.with_file_name(FORMAT);
    let text = read(&path).map_err(|why| format!("{why}\n    next: name the {SERVER} that ottla config init --secure wrote, or use kafka-storage format"))?;
    let options = ottla_config::Properties::parse(&path.display().to_string(), text.as_bytes())
        .map_err(|error| error.to_string())?;
    let cluster_id =
        options.get("cluster.id").ok_or_else(|| format!("{} has no cluster.id", path.display()))?;
    let config = ottla_cli::config_file::load_config(file, &[]).map_err(|error| error.to_string())?.config;
    let mut args: Vec<OsString> =
        vec!["format".into(), format!("--cluster-id={cluster_id}").into(), "--config".into(), file.into()];
    match options.get("initial.controllers") {
        Some(voters) => args.push(format!("--initial-controllers={voters}").into()),
        None if config.quorum.voters.is_empty() => args.push("--no-initial-controllers".into()),
        None => {}
    }
    args.extend(options.get("scram.user").map(|user| format!("--add-scram={user}").into()));
    let code = crate::storage::run(&args);
    if code == ExitCode::SUCCESS && text != texts::later_format(cluster_id) {
        files::replace(&path, &texts::later_format(cluster_id)).map_err(|why| {
            format!(
                "the node is formatted, but {why}\n    next: delete all lines but cluster.id from that file"
            )
        })?;
    } else if code == ExitCode::SUCCESS && config.roles.controller {
        eprintln!("This node joins a running cluster, and cannot start a new one.");
    }
    Ok(code)
}

fn quoted(path: &Path) -> String {
    let text = path.strip_prefix(".").unwrap_or(path).display().to_string();
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "_-./".contains(c));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

impl Setup {
    fn open(dir: &Path) -> Result<Setup, String> {
        let (path, dir) = (dir.join(CLUSTER), absolute(dir)?);
        let text = read(&path).map_err(|why| {
            format!("{why}\n    next: give --dir the directory that ottla config init --secure wrote")
        })?;
        let cluster: Cluster =
            serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))?;
        let security = cluster.security.clone().filter(|_| !cluster.nodes.is_empty());
        let security = security.ok_or_else(|| format!("{} describes no secured cluster", path.display()))?;
        let key = read(&security.authority_key.clone().unwrap_or_else(|| dir.join(AUTHORITY_KEY)))?;
        let authority = Authority { certificates: read_certificates(&dir.join(AUTHORITY))?, key };
        Ok(Setup { cluster, security, dir, authority })
    }

    fn to_json(&self) -> String {
        format!("{:#}\n", serde_json::json!(self.cluster))
    }

    /// Returns the directory of a node's files on its host.
    fn home(&self, node: &Node) -> PathBuf {
        match &self.security.install_dir {
            None => self.dir.join(folder(node)),
            // Only the first node of a host has the first port.
            Some(dir) if node.port == self.cluster.first_port => dir.into(),
            Some(dir) => Path::new(dir).join(folder(node)),
        }
    }

    /// Issues a node's certificate, and checks that the nodes would accept it.
    fn key_store(&self, node: &Node) -> Result<String, String> {
        let host = node.host.trim_matches(['[', ']']);
        let hosts = if node.is_local() { vec![host, "localhost", "127.0.0.1", "::1"] } else { vec![host] };
        let store = self.authority.issue(&format!("node-{}", node.id), &hosts, CERTIFICATE_DAYS)?;
        let (key, chain) = store.split_at(store.find("-----BEGIN CERTIFICATE").unwrap_or_default());
        let setting = |name: &str| match name {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.keystore.key" => Some(key.to_owned()),
            "ssl.keystore.certificate.chain" => Some(chain.to_owned()),
            "ssl.truststore.certificates" => Some(self.authority.certificates.clone()),
            _ => None,
        };
        let now = ottla_records::clock::now_ms() / 1000;
        // Those of the authority follow the node's own.
        for issuer in lifetimes(&setting).iter().skip(1) {
            let (subject, days) = (&issuer.subject, (issuer.end - now) / 86_400);
            if issuer.end < now {
                return Err(format!(
                    "the authority '{subject}' has expired\n    next: renew its certificate"
                ));
            } else if days < CERTIFICATE_DAYS - 1 {
                eprintln!(
                    "warning: the authority '{subject}' expires in {days} days, and with it the certificate of node {}",
                    node.id
                );
            }
        }
        handshake_with_itself(&setting, ClientAuth::None).map_err(|error| {
            format!("{}\n    next: check that the authority's first certificate is a valid CA's, and that the key belongs to it", error.why)
        })?;
        Ok(store)
    }

    fn add_files_of(
        &self,
        node: &Node,
        secrets: &str,
        format: String,
        files: &mut Files,
    ) -> Result<(), String> {
        let home = self.home(node).display().to_string();
        // The path is embedded in ${file:PATH:KEY}, within a login module.
        if !home.starts_with('/') || home.contains([':', '}', '"', '\\', '\n']) {
            return Err(format!(
                "{home}: the directory of a node's files must be absolute, and must not contain any of : }} \" \\"
            ));
        }
        let name = |file: &str| format!("{}/{file}", folder(node));
        files.public(&name(SERVER), init::properties(node, &self.cluster, Some(&home)));
        files.public(&name(AUTHORITY), self.authority.certificates.clone());
        files.private(&name(KEY_STORE), self.key_store(node)?);
        files.private(&name(SECRETS), secrets.to_owned());
        files.private(&name(FORMAT), format);
        Ok(())
    }

    /// Returns the commands that format and start nodes. `dir` is the output directory as the user wrote it.
    fn steps(&self, nodes: &[Node], dir: &Path) -> String {
        let step = |node: &Node| {
            let (own, home) = (dir.join(folder(node)), self.home(node));
            let (copy, file) = match self.security.install_dir {
                Some(_) => (
                    format!(
                        "  copy the files of {} to {}, for the node's user\n",
                        quoted(&own),
                        quoted(&home)
                    ),
                    home.join(SERVER),
                ),
                None => (String::new(), own.join(SERVER)),
            };
            format!(
                "\nnode {}, on {}:\n{copy}  ottla config format {2}\n  ottla kafka-server-start -daemon {2}\n",
                node.id,
                node.host,
                quoted(&file)
            )
        };
        nodes.iter().map(step).collect()
    }
}
