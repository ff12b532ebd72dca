//! Runs Iceberg's sink in a standalone Kafka Connect, with one task and a warehouse in a folder.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use super::events::{Events, Format};
use super::{COMMIT_INTERVAL_MS, TOPIC};
use crate::process::{self, KillOnDrop};
use crate::table_readers::{LIMIT, class_path, source};
use crate::{peers, server};

pub(super) struct Sink {
    pub process: KillOnDrop,
    metadata: PathBuf,
}

impl Sink {
    /// Starts it with the heap of Kafka's scripts. Its table has no partitions, and no columns for offsets, keys or headers.
    pub(super) fn start(dir: &Path, bootstrap: &str, events: Events) -> Result<Sink> {
        let kafka = peers::install()?;
        let jars =
            [kafka.class_path(), peers::mirror_maker_jars()?.class_path(), class_path("sink")?].join(":");
        let mut javac = Command::new(kafka.javac());
        process::checked(
            javac.args(["-proc:none", "-cp", &jars, "-d"]).arg(dir).arg(source("FlatAvro.java")),
            LIMIT,
        )?;
        let [.., port] = server::free_ports::<12>()?;
        let converter = match events.format {
            Format::Json => {
                "org.apache.kafka.connect.json.JsonConverter\nvalue.converter.schemas.enable=false".to_owned()
            }
            Format::Avro => {
                let schema = events.registration()["schema"].as_str().context("it has no schema")?.to_owned();
                format!("FlatAvro\nvalue.converter.schema={schema}")
            }
        };
        // An idle task takes part in a commit only when it flushes its offsets.
        let worker = format!(
            "bootstrap.servers={bootstrap}\nlisteners=http://127.0.0.1:{port}\noffset.storage.file.filename=offsets\n\
             key.converter=org.apache.kafka.connect.converters.ByteArrayConverter\nvalue.converter={converter}\n\
             plugin.discovery=service_load\noffset.flush.interval.ms=1000\n"
        );
        let connector = format!(
            "name=sink\nconnector.class=org.apache.iceberg.connect.IcebergSinkConnector\ntopics={TOPIC}\n\
             iceberg.tables=kafka.{TOPIC}\niceberg.tables.auto-create-enabled=true\niceberg.catalog.type=hadoop\n\
             iceberg.catalog.warehouse=file://{}/sink\niceberg.control.commit.interval-ms={COMMIT_INTERVAL_MS}\n\
             iceberg.kafka.bootstrap.servers={bootstrap}\n",
            dir.display()
        );
        fs::write(dir.join("worker.properties"), worker)?;
        fs::write(dir.join("sink.properties"), connector)?;
        let mut java = peers::java(&kafka, &["-Xms256M", "-Xmx2G"], "INFO");
        // The last class path counts.
        java.args(["-cp", &format!("{jars}:."), "org.apache.kafka.connect.cli.ConnectStandalone"]);
        java.args(["worker.properties", "sink.properties"]).current_dir(dir);
        process::log_to(&mut java, &dir.join("sink.log"))?;
        Ok(Sink {
            process: KillOnDrop(java.spawn()?),
            metadata: dir.join(format!("sink/kafka/{TOPIC}/metadata")),
        })
    }

    /// Returns the number of rows in the table's current snapshot.
    pub(super) fn rows(&self) -> Result<usize> {
        let version = fs::read_to_string(self.metadata.join("version-hint.text"))?;
        let table: Value =
            serde_json::from_slice(&fs::read(self.metadata.join(format!("v{version}.metadata.json")))?)?;
        let snapshot =
            table["snapshots"].as_array().and_then(|all| all.last()).context("it has no snapshot")?;
        Ok(snapshot["summary"]["total-records"].as_str().context("it has no summary")?.parse()?)
    }
}
