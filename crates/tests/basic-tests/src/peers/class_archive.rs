//! A class data sharing archive of an Apache Kafka release. It saves 40 % of the CPU time that a broker needs to
//! start. Only JVMs that are tuned for a short run use it, so the benchmarks measure Kafka as it is released.

use std::collections::HashSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Jars, class, java};
use crate::process::KillOnDrop;
use crate::{install, ports, process};

const TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the JVM flags that load the archive. A JVM ignores an archive that is missing or does not match.
pub fn flags(jars: &Jars) -> [String; 2] {
    [format!("-XX:SharedArchiveFile={}", archive(jars).display()), "-Xlog:cds=off".to_owned()]
}

fn directory(jars: &Jars) -> PathBuf {
    jars.dir.join("class-archive")
}

pub fn archive(jars: &Jars) -> PathBuf {
    directory(jars).join("classes.jsa")
}

/// Creates the archive, unless it exists for this JDK.
pub fn create(jars: &Jars) -> Result<()> {
    let dir = directory(jars);
    install::once(&dir, &jars.jdk.display().to_string(), || {
        let work = dir.join("training");
        fs::create_dir(&work)?;
        let list = work.join("all.classlist");
        fs::write(&list, merge(&record_classes(jars, &work)?)?)?;
        let mut dump = Command::new(jars.java());
        dump.args(["-Xshare:dump", "-XX:+UseSerialGC", "-cp", &jars.class_path()]);
        dump.arg(format!("-XX:SharedClassListFile={}", list.display())).args(flags(jars));
        process::checked(&mut dump, TIMEOUT)?;
        Ok(fs::remove_dir_all(work)?)
    })
    .context("failed to create the class archive of Apache Kafka")
}

/// Runs a broker and some tools, and returns the files that list the classes they loaded.
fn record_classes(jars: &Jars, work: &Path) -> Result<Vec<PathBuf>> {
    let [port, controller] = ports::free_ports()?;
    fs::write(
        work.join("server.properties"),
        format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
             listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n\
             controller.listener.names=CONTROLLER\nlog.dirs=data\ngroup.initial.rebalance.delay.ms=0\n\
             offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\n"
        ),
    )?;
    fs::write(work.join("client.properties"), "default.api.timeout.ms=600000\n")?;
    let mut lists = Vec::new();
    let mut command = |line: &str| -> Result<Command> {
        let (tool, arguments) = line.split_once(' ').context("a tool and its arguments")?;
        let list = work.join(format!("{tool}.classlist"));
        let mut command = java(jars, &["-Xmx256m"], "WARN");
        command.arg("-XX:TieredStopAtLevel=1").arg(format!("-XX:DumpLoadedClassList={}", list.display()));
        command.arg(class(tool)?).args(arguments.split(' ')).current_dir(work);
        lists.push(list);
        Ok(command)
    };
    process::checked(
        &mut command("kafka-storage format -t MkU3OEVBNTcwNTJENDM2Qg -c server.properties")?,
        TIMEOUT,
    )?;
    let log = File::create(work.join("server.log"))?;
    let mut start = command("kafka-server-start server.properties")?;
    let mut broker = KillOnDrop(start.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
    let topic = format!("--bootstrap-server 127.0.0.1:{port} --topic t");
    for line in [
        format!("kafka-topics {topic} --create --command-config client.properties"),
        format!("kafka-verifiable-producer {topic} --max-messages 1"),
        format!("kafka-console-consumer {topic} --from-beginning --max-messages 1"),
        "kafka-dump-log --cluster-metadata-decoder --files data/__cluster_metadata-0/00000000000000000000.log"
            .to_owned(),
    ] {
        process::checked(&mut command(&line)?, TIMEOUT)?;
    }
    process::signal(broker.id(), "TERM");
    process::wait(&mut broker, TIMEOUT)?.context("the broker did not stop")?;
    Ok(lists)
}

/// Joins class lists. Newer JDKs number the classes of each list from 0, so the numbers are removed.
fn merge(lists: &[PathBuf]) -> Result<String> {
    let (mut seen, mut merged) = (HashSet::new(), String::new());
    for list in lists {
        for line in fs::read_to_string(list)?.lines().filter(|line| !line.contains(" source: ")) {
            let entry = line.split_once(" id: ").map_or(line, |(name, _)| name);
            if seen.insert(entry.to_owned()) {
                merged.push_str(entry);
                merged.push('\n');
            }
        }
    }
    Ok(merged)
}
