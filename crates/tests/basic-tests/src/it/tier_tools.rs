//! `tier-tools`: `ottla dev --tiered`, `ottla tier`, the metadata decoder and the store's secrets.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Background, LIMIT, contents, expect_failure, run_command, run_ok, scratch};
use crate::cluster::rig::wait_for;
use crate::process;
use crate::server::binary;
use crate::tally::Tally;

const RECORDS: &str = "a\nb\nc\n";
const METADATA_LOG: &str = "__remote_log_metadata-0/00000000000000000000.log";

pub fn run(tally: &mut Tally) -> Result<()> {
    tally.check("dev --tiered serves remote records, also after a restart without the option", restart);
    tally.check("tier verify names missing, corrupt and incomplete objects", damage);
    tally.check("wrong credentials are reported, and appear in no log, output or bundle", secrets);
    super::tier_repair::run(tally);
    Ok(())
}

/// Checks the tools against a running broker of either implementation whose tiered partitions all have offloaded data.
pub fn check_offloaded(bootstrap: &str, properties: &Path) -> Result<()> {
    let ottla = |line: &str| {
        let mut command = Command::new(binary());
        command
            .args(line.split(' '))
            .env("OTTLA_BOOTSTRAP", bootstrap)
            .env("AWS_EC2_METADATA_DISABLED", "true");
        command
    };
    wait_for("the offsets in tier status", || {
        let status: Value = serde_json::from_str(&run_ok(&mut ottla("tier status --json"))?)?;
        let offsets = ["log_start_offset", "local_start_offset", "uploaded_end_offset", "log_end_offset"]
            .map(|field| status["partitions"][0][field].as_i64());
        ensure!(offsets[0].is_some() && offsets[0] < offsets[1] && offsets.is_sorted(), "{status}");
        Ok(())
    })?;
    let verified = run_ok(ottla("tier verify --records --config").arg(properties))?;
    ensure!(!verified.contains("checked 0 "), "{verified}");
    let findings = run_ok(ottla("doctor --before-move").arg(properties))?;
    ensure!(findings.contains("topics with tiered storage"), "{findings}");
    Ok(())
}

struct Dev {
    process: Background,
    bootstrap: String,
    data: PathBuf,
}

impl Dev {
    fn start(dir: &Path, options: &str) -> Result<Dev> {
        let data = dir.join("my data");
        let mut command = Command::new(binary());
        command
            .args(["dev", "--nodes", "1", "--port", "0", "--data-dir"])
            .arg(&data)
            .env("AWS_EC2_METADATA_DISABLED", "true");
        let mut process = Background::spawn(command.args(options.split_whitespace()), dir.join("out"))?;
        process.until("\nready ")?;
        let bootstrap = process
            .text()
            .lines()
            .find_map(|line| line.strip_prefix("ready "))
            .context("no address")?
            .to_owned();
        Ok(Dev { process, bootstrap, data })
    }

    fn ottla(&self, line: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env("OTTLA_BOOTSTRAP", &self.bootstrap).current_dir(&self.data);
        command
    }

    fn prints(&self, line: &str, words: &[&str]) -> Result<()> {
        let output = run_ok(&mut self.ottla(line))?;
        ensure!(words.iter().all(|word| output.contains(word)), "{line} lacks one of {words:?}:\n{output}");
        Ok(())
    }

    /// Produces three records, and waits until they are only in the store.
    fn fill(&self) -> Result<()> {
        run_ok(&mut self.ottla("topic create events -p 1 -c remote.storage.enable=true"))?;
        let produced = process::fed(&mut self.ottla("produce -t events"), RECORDS, LIMIT)?;
        ensure!(produced.status.success(), "{}", produced.tail());
        // Only now, so that all records are in one segment.
        run_ok(&mut self.ottla("topic set events local.retention.ms=1"))?;
        wait_for("the upload", || {
            let status: Value = serde_json::from_str(&run_ok(&mut self.ottla("tier status --json"))?)?;
            let expected = [
                ("log_start_offset", 0),
                ("local_start_offset", 3),
                ("uploaded_end_offset", 3),
                ("remote_segments", 1),
            ];
            ensure!(
                expected.iter().all(|(field, value)| status["partitions"][0][field] == *value),
                "{status}"
            );
            Ok(())
        })
    }
}

fn restart() -> Result<()> {
    let dir = scratch("tier-tools-restart")?;
    let dev = Dev::start(&dir, "--tiered")?;
    dev.prints("tier status", &["no topic uses tiered storage"])?;
    dev.prints("tier verify", &["checked 0 segment"])?;
    dev.fill()?;
    dev.prints("tier status -t events", &["my data/.tier", " 0-2 "])?;
    dev.prints("doctor", &["tiered storage in file://"])?;
    dev.prints(
        &format!("kafka-dump-log --remote-log-metadata-decoder --files {METADATA_LOG}"),
        &[
            "payload: RemoteLogSegmentMetadata{remoteLogSegmentId=RemoteLogSegmentId{topicIdPartition=",
            "}, startOffset=0, endOffset=2, brokerId=1, ",
            "}, customMetadata=Optional.empty, state=COPY_SEGMENT_FINISHED, eventTimestampMs=",
        ],
    )?;
    expect_failure(&mut dev.ottla("tier status -t evens"), &["evens", "events"])?;
    expect_failure(
        &mut dev.ottla("topic set events cleanup.policy=compact"),
        &["only supports topics with"],
    )?;
    expect_failure(&mut dev.ottla("topic set events remote.storage.enable=false"), &["delete.on.disable"])?;
    dev.process.end("INT")?;
    let dev = Dev::start(&dir, "--override rsm.config.storage.overwrite.enabled=true")?;
    expect_failure(&mut dev.ottla("tier verify"), &["do not disclose", "--config"])?;
    dev.prints("consume -t events -e -q", &[RECORDS])?;
    dev.process.end("INT").map(drop)
}

fn damage() -> Result<()> {
    let dir = scratch("tier-tools-damage")?;
    let dev = Dev::start(&dir, "--tiered --controllers 1")?;
    dev.fill()?;
    dev.prints(
        "tier verify --records --config node-1/server.properties",
        &["checked 1 segment", "no problems found"],
    )?;
    check_offloaded(&dev.bootstrap, &dev.data.join("node-1/server.properties"))?;
    let mut objects = contents(&dev.data.join(".tier")).into_iter();
    let (log, mut bytes) =
        objects.find(|(path, _)| path.extension().is_some_and(|it| it == "log")).context("no segment")?;
    let name = log.file_name().context("no name")?.to_string_lossy();

    *bytes.last_mut().context("an empty segment")? ^= 1;
    fs::write(&log, bytes)?;
    expect_failure(&mut dev.ottla("tier verify --records"), &["corrupt ", &name, "1 problem"])?;

    // The object may be the only copy, so it is not called orphaned.
    let stray = "00000000000000000000-MkU3OEVBNTcwNTJENDM2Qg.log";
    fs::rename(&log, log.with_file_name(stray))?;
    expect_failure(&mut dev.ottla("tier verify"), &["missing ", &name, "incomplete ", stray, "2 problem"])?;
    dev.process.end("INT").map(drop)
}

/// Starts a server that responds to every request with 403, until this process exits.
fn denying_store() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ =
                stream.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
        }
    });
    Ok(address)
}

fn secrets() -> Result<()> {
    const SECRET: &str = "correct-horse-battery";
    const KEY: &str = "rsm.config.storage.aws.secret.access.key";
    let dir = scratch("tier-tools-secrets")?;
    let settings = [
        "ottla.tiered.url=s3://bucket/prefix".to_owned(),
        format!("rsm.config.storage.s3.endpoint.url=http://{}", denying_store()?),
        "rsm.config.storage.aws.access.key.id=dummy".to_owned(),
        format!("{KEY}={SECRET}"),
        format!("rlmm.config.ssl.key.password={SECRET}"),
    ];
    let dev = Dev::start(&dir, &format!("--controllers 1 --override {}", settings.join(" --override ")))?;
    run_ok(&mut dev.ottla("topic create events -c remote.storage.enable=true"))?;
    wait_for("the store's error", || {
        expect_failure(&mut dev.ottla("tier status"), &["error: broker 1", "403"])
    })?;
    expect_failure(&mut dev.ottla("doctor"), &["cannot use the store s3://bucket/prefix/"])?;
    let file = "node-1/server.properties";
    expect_failure(
        &mut dev.ottla(&format!("tier verify --config {file}")),
        &["failed to verify s3://bucket/prefix/"],
    )?;
    run_ok(&mut dev.ottla(&format!("debug bundle --config {file} --to bundle.tgz")))?;
    // The bundle has the file, the logs, DescribeConfigs, the metrics, doctor and tier status.
    let mut shown = run_ok(Command::new("tar").arg("-xzOf").arg(dev.data.join("bundle.tgz")))?;
    for part in [&format!("{KEY}=[hidden]"), &format!("{KEY}=null"), "REMOTE-OFFSETS"] {
        ensure!(shown.contains(part), "the bundle lacks {part}");
    }
    let line = format!("config check {file} --json --override ottla.tiered.url=file:///tier?key={SECRET}");
    let checked = run_command(&mut dev.ottla(&line))?;
    ensure!(checked.stdout.contains("must not contain credentials"), "{}", checked.tail());
    shown.extend([
        checked.stdout,
        checked.stderr,
        dev.process.end("INT")?,
        fs::read_to_string(dev.data.join("node-1/server.log"))?,
    ]);
    let leaked = shown.lines().find(|line| line.contains(SECRET));
    ensure!(leaked.is_none(), "{leaked:?}");
    Ok(())
}
