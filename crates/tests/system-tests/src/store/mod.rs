//! Object stores for the tests of tiered storage. They listen on loopback and accept only the dummy keys below. Nodes
//! reach them through a [`Proxy`], which injects faults.

mod bucket;
mod emulators;
mod proxy;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use ottla_local_cluster::Process;

use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::server::free_ports;
use crate::{install, process};

pub use bucket::Bucket;
pub use emulators::{AZURE_ACCOUNT, azure_sas};
pub use proxy::{Fault, Proxy};

/// Garage requires keys of this form.
pub const ACCESS_KEY: &str = "GK000000000000000000000000";
pub const SECRET_KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
pub const REGION: &str = "us-east-1";
pub const BUCKET: &str = "tier";

/// An S3 server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Minio,
    Garage,
}

impl Kind {
    /// Installs the server from conda-forge, once, and returns its program.
    pub fn install(self) -> Result<PathBuf> {
        match self {
            Kind::Minio => install::conda_program("minio", "minio-server=2025.01.20.14.49.07"),
            Kind::Garage => install::conda_program("garage", "garage=2.2.0"),
        }
    }
}

/// A running server with the bucket [`BUCKET`]. It is killed on drop.
pub struct Store {
    pub port: u16,
    process: Process,
}

impl Store {
    /// Starts an S3 server that keeps its files and its log in `dir`.
    pub fn start(kind: Kind, dir: &Path) -> Result<Store> {
        let program = kind.install()?;
        let [port, rpc_port] = free_ports()?;
        fs::create_dir_all(dir)?;
        let command = |arguments: &str| {
            let mut command = Command::new(&program);
            command.args(arguments.split(' ')).current_dir(dir).env_clear().env("HOME", dir);
            command.env("GARAGE_CONFIG_FILE", "garage.toml");
            command
        };
        let mut server = command("server");
        match kind {
            Kind::Minio => {
                server.args(["--quiet", "--address", &format!("127.0.0.1:{port}")]).arg(dir.join("data"));
                server.env("MINIO_ROOT_USER", ACCESS_KEY).env("MINIO_ROOT_PASSWORD", SECRET_KEY);
                server
                    .envs(["MINIO_BROWSER", "MINIO_UPDATE", "MINIO_CALLHOME_ENABLE"].map(|key| (key, "off")));
            }
            Kind::Garage => fs::write(
                dir.join("garage.toml"),
                format!(
                    "metadata_dir = 'meta'\ndata_dir = 'data'\ndb_engine = 'sqlite'\nreplication_factor = 1\n\
                     rpc_bind_addr = '127.0.0.1:{rpc_port}'\nrpc_public_addr = '127.0.0.1:{rpc_port}'\n\
                     rpc_secret = '{SECRET_KEY}'\n\
                     [s3_api]\ns3_region = '{REGION}'\napi_bind_addr = '127.0.0.1:{port}'\n"
                ),
            )?,
        }
        let log_path = dir.join("store.log");
        let log = File::create(&log_path)?;
        server.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let store = Store { port, process: Process::start(server).context("failed to start the store")? };
        let goal = format!("the store, whose log is {}", log_path.display());
        if kind == Kind::Garage {
            let garage = |arguments: &str| process::checked(&mut command(arguments), TIMEOUT);
            let node = wait_for(&goal, || garage("status").and_then(|_| garage("node id --quiet")))?;
            garage(&format!("layout assign -z zone -c 1G {}", node.split('@').next().unwrap_or_default()))?;
            garage("layout apply --version 1")?;
            garage(&format!("key import --yes {ACCESS_KEY} {SECRET_KEY}"))?;
            garage(&format!("key allow --create-bucket {ACCESS_KEY}"))?;
        }
        wait_for(&goal, || store.bucket().create())?;
        Ok(store)
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns a client of [`BUCKET`] that bypasses any proxy.
    pub fn bucket(&self) -> Bucket {
        Bucket { port: self.port, name: BUCKET }
    }
}

/// Broker configuration. A later entry replaces an earlier one with the same key.
pub type Settings = Vec<(&'static str, String)>;

fn access_settings(proxy: &Proxy) -> Settings {
    vec![
        ("rsm.config.storage.s3.endpoint.url", format!("http://{}", proxy.address)),
        ("rsm.config.storage.s3.region", REGION.into()),
        ("rsm.config.storage.aws.access.key.id", ACCESS_KEY.into()),
        ("rsm.config.storage.aws.secret.access.key", SECRET_KEY.into()),
    ]
}

/// Turns tiered storage on with Ottla's own key, for objects below `PREFIX/`.
pub fn url_settings(proxy: &Proxy, prefix: &str) -> Settings {
    [access_settings(proxy), vec![("ottla.tiered.url", format!("s3://{BUCKET}/{prefix}"))]].concat()
}

/// The lines that put the Iceberg tables below `prefix`.
pub fn warehouse_settings(proxy: &Proxy, prefix: &str) -> Vec<String> {
    let line =
        |(key, value): (&str, String)| format!("{}={value}", key.replace("rsm.config.", "ottla.iceberg."));
    let warehouse = format!("ottla.iceberg.warehouse=s3://{BUCKET}/{prefix}");
    access_settings(proxy).into_iter().map(line).chain([warehouse]).collect()
}

/// Turns tiered storage on as a user of Aiven's plug-in does. Apache Kafka also needs the plug-in's class path.
pub fn plugin_settings(proxy: &Proxy, prefix: &str) -> Settings {
    let plugin = vec![
        ("remote.log.storage.system.enable", "true".into()),
        ("remote.log.metadata.manager.listener.name", "PLAINTEXT".into()),
        ("remote.log.storage.manager.class.name", "io.aiven.kafka.tieredstorage.RemoteStorageManager".into()),
        ("rsm.config.chunk.size", (4 << 20).to_string()),
        ("rsm.config.key.prefix", format!("{prefix}/")),
        ("rsm.config.storage.backend.class", "io.aiven.kafka.tieredstorage.storage.s3.S3Storage".into()),
        ("rsm.config.storage.s3.bucket.name", BUCKET.into()),
        ("rsm.config.storage.s3.path.style.access.enabled", "true".into()),
    ];
    [access_settings(proxy), plugin].concat()
}
