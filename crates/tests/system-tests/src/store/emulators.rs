//! The emulators of Google Cloud Storage and Azure Blob Storage.

use std::fs::{self, File};
use std::io::{BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_local_cluster::Process;

use super::proxy::read_head;
use super::{BUCKET, SECRET_KEY, Store};
use crate::clients::go;
use crate::cluster::rig::{TIMEOUT, wait_for};
use crate::machine::Need;
use crate::server::free_ports;
use crate::{frame, install, process};

/// Azurite's only account. Its key is [`SECRET_KEY`], read as base64.
pub const AZURE_ACCOUNT: &str = "account";

fn sources(name: &str) -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/tiered").join(name)
}

impl Store {
    /// Starts fake-gcs-server, whose access token is [`SECRET_KEY`]. `tls` is empty, or a certificate and its key.
    pub fn gcs(dir: &Path, tls: &[PathBuf]) -> Result<Store> {
        let mut command = Command::new(go::program(&sources("gcs"), "gcs")?);
        let [port] = free_ports()?;
        command.args([&port.to_string(), BUCKET, SECRET_KEY]).args(tls).env_clear();
        Store::listening(command, port, dir)
    }

    pub fn azurite(dir: &Path) -> Result<Store> {
        let packages = install::npm_packages("azurite", &sources("azurite").join("package.json"))?;
        let mut command = Command::new(Need::Node.require()?);
        let [port] = free_ports()?;
        command
            .arg(packages.join("node_modules/.bin/azurite-blob"))
            .args(["--disableTelemetry", "--inMemoryPersistence", "--blobHost", "127.0.0.1", "--blobPort"])
            .arg(port.to_string())
            .env("AZURITE_ACCOUNTS", format!("{AZURE_ACCOUNT}:{SECRET_KEY}"));
        let store = Store::listening(command, port, dir)?;
        let mut stream = frame::connect(port, TIMEOUT)?;
        let target = format!("/{AZURE_ACCOUNT}/{BUCKET}?restype=container&{}", azure_sas()?);
        write!(stream, "PUT {target} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 0\r\n\r\n")?;
        let head = read_head(&mut BufReader::new(stream))?;
        ensure!(head.starts_with("HTTP/1.1 201"), "failed to create the container: {head}");
        Ok(store)
    }

    fn listening(mut command: Command, port: u16, dir: &Path) -> Result<Store> {
        fs::create_dir_all(dir)?;
        let log_path = dir.join("store.log");
        let log = File::create(&log_path)?;
        command.current_dir(dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let store = Store { port, process: Process::start(command).context("failed to start the emulator")? };
        wait_for(&format!("the emulator, whose log is {}", log_path.display()), || {
            frame::connect(port, TIMEOUT).map(drop).context("it does not listen")
        })?;
        Ok(store)
    }
}

/// Returns a shared access signature for all blobs and containers of [`AZURE_ACCOUNT`].
pub fn azure_sas() -> Result<String> {
    let (permissions, expiry, version) = ("rwdlac", "2099-01-01T00:00:00Z", "2019-12-12");
    let text = format!("{AZURE_ACCOUNT}\n{permissions}\nb\nsco\n\n{expiry}\n\n\n{version}\n");
    let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64_STANDARD.decode(SECRET_KEY)?);
    let signature = BASE64_STANDARD.encode(hmac::sign(&key, text.as_bytes()));
    let signature = signature.replace('+', "%2B").replace('/', "%2F").replace('=', "%3D");
    Ok(format!("sv={version}&ss=b&srt=sco&sp={permissions}&se={expiry}&sig={signature}"))
}
