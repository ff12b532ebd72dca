//! The format of lines, the rotation of files, and destinations that accept nothing.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;

use anyhow::{Context, Result, ensure};
use rustix::fs::{Mode, OFlags};
use serde_json::Value;

use super::node::{self, LIMIT, Node, REQUEST_LOG, logs, object_in, send_requests, site};
use crate::frame::{self, Bytes};
use crate::process;
use crate::programs::until;
use crate::server::private_mib;

const STOPPED: &str = "[KafkaRaftServer] stopped";

pub(super) fn json() -> Result<()> {
    let variables = [("OTTLA_LOG_FORMAT", "json"), ("OTTLA_LOG_FILE", "off"), ("TZ", "KST-9"), REQUEST_LOG];
    // An unknown key causes a warning of several lines.
    let mut node = Node::start(site("json")?.with("num.partitons", "1"), &variables)?;
    let hour = || process::checked(Command::new("date").args(["-u", "+%Y-%m-%dT%H"]), LIMIT);
    let before = hour()?;
    send_requests(&node.site, "a \"quoted\" name", 1)?;
    node.stop()?;
    let (hours, output) = ([before, hour()?], node.output());
    let parse = |line: &str| serde_json::from_str::<Value>(line).with_context(|| line.to_owned());
    let lines: Vec<Value> = output.lines().map(parse).collect::<Result<_>>()?;
    for line in &lines {
        let keys = ["timestamp", "level", "logger", "thread", "message"];
        ensure!(keys.iter().all(|key| line[key].is_string()), "a field is missing in {line}");
    }
    let messages = || lines.iter().filter_map(|line| line["message"].as_str());
    ensure!(messages().any(|text| text.contains("num.partitons") && text.contains('\n')), "{output}");
    let mut requests = messages().filter_map(|text| object_in(text.strip_prefix("Completed request:")?).ok());
    ensure!(requests.any(|it| it["requestHeader"]["clientId"] == "a \"quoted\" name"), "{output}");
    let last = lines.iter().rfind(|line| line["message"] == STOPPED).context("the last line is lost")?;
    ensure!(last["level"] == "INFO" && last["logger"] == "kafka.server.KafkaRaftServer", "{last}");
    let time = last["timestamp"].as_str().unwrap_or_default();
    ensure!(hours.iter().any(|hour| time.starts_with(hour.trim())) && time.ends_with('Z'), "not UTC: {time}");
    ensure!(!logs(&node.site).exists() && !node.site.data().join("server.log").exists(), "a log file exists");
    Ok(())
}

/// A server started with `-daemon`. It is killed on drop.
struct Daemon(Option<u32>);

impl Drop for Daemon {
    fn drop(&mut self) {
        if let Some(pid) = self.0 {
            process::signal(pid, "KILL");
        }
    }
}

pub(super) fn rotation() -> Result<()> {
    const BYTES: usize = 65_536;
    const REQUESTS: i32 = 500;
    let site = site("rotation")?;
    let (dir, bytes) = (logs(&site), BYTES.to_string());
    let variables = [("OTTLA_LOG_FILE_BYTES", bytes.as_str()), ("OTTLA_LOG_FILE_COUNT", "2"), REQUEST_LOG];
    process::checked(node::command(&site, &variables)?.arg("-daemon"), LIMIT)?;
    let mut daemon = Daemon(None);
    until("the process id file", LIMIT, || {
        daemon.0 = Some(fs::read_to_string(dir.join("kafka-1.pid"))?.trim().parse()?);
        Ok(true)
    })?;
    let (pid, client) = (daemon.0.context("no process id")?, "c".repeat(400));
    send_requests(&site, &client, REQUESTS)?;
    let (stderr, console) = (format!("/proc/{pid}/fd/2"), dir.canonicalize()?.join("kafkaServer.out"));
    until("standard error follows the rotation", LIMIT, || {
        use std::os::unix::fs::MetadataExt as _;
        Ok(dir.join("kafkaServer.out.2").exists()
            && fs::metadata(&stderr)?.ino() == console.metadata()?.ino())
    })?;
    process::signal(pid, "TERM");
    until("the node exits", LIMIT, || Ok(!Path::new(&stderr).exists()))?;
    daemon.0 = None;
    for name in ["server.log", "kafkaServer.out"] {
        let mut all = String::new();
        for file in [".2", ".1", ""].map(|suffix| format!("{name}{suffix}")) {
            let text = fs::read_to_string(dir.join(&file)).with_context(|| file.clone())?;
            ensure!(text.len() <= BYTES && text.ends_with('\n'), "{file} has {} bytes", text.len());
            all += &text;
        }
        let objects = all.lines().filter(|line| line.contains(&client)).map(object_in);
        let objects = objects.collect::<Result<Vec<_>>>()?;
        let ids: Vec<i64> =
            objects.iter().filter_map(|it| it["requestHeader"]["correlationId"].as_i64()).collect();
        let newest = i64::from(REQUESTS) - ids.len() as i64..REQUESTS.into();
        ensure!(ids.len() > 10 && ids.iter().copied().eq(newest), "{name} lacks requests: {ids:?}");
        ensure!(all.contains(STOPPED), "{name} lacks the last line");
    }
    ensure!(fs::read_dir(&dir)?.count() == 6, "{} has further files", dir.display());
    Ok(())
}

/// Logs about 120 MiB, and checks that the node keeps much less than that in memory.
fn flood(node: &Node) -> Result<()> {
    const METADATA: i16 = 3;
    let before = private_mib(node.pid())?;
    // Metadata for a topic with a long name, which is logged with both the request and the response.
    let mut stream = frame::connect(node.site.port, LIMIT)?;
    for id in 0..4_000 {
        let body = Bytes::new().i32(1).string(&"t".repeat(15_000)).i8(0);
        frame::ask(&mut stream, &frame::request(METADATA, 4, id, false, body), id)?;
    }
    let grown = private_mib(node.pid())? - before;
    ensure!(grown < 60.0, "the node has grown by {grown:.0} MiB");
    Ok(())
}

pub(super) fn unread() -> Result<()> {
    let site = site("unread")?;
    let (_unread, pipe) = std::io::pipe()?;
    let variables = [("OTTLA_LOG_FILE_BYTES", "8388608"), ("OTTLA_LOG_FILE_COUNT", "1"), REQUEST_LOG];
    let mut command = node::command(&site, &variables)?;
    command.stdout(pipe.try_clone()?).stderr(pipe);
    let mut node = Node::run(site, command)?;
    flood(&node)?;
    node.stop()?;
    let log = fs::read_to_string(logs(&node.site).join("server.log"))?;
    ensure!(log.contains(STOPPED), "server.log lacks the last line");
    ensure!(logs(&node.site).join("server.log.1").exists(), "the requests logged too little to fill a pipe");
    Ok(())
}

pub(super) fn stalled_file() -> Result<()> {
    let site = site("stalled")?;
    let path = logs(&site).join("server.log");
    fs::create_dir_all(logs(&site))?;
    // A named pipe that is not read blocks writes, as a stalled disk does.
    process::checked(Command::new("mkfifo").arg(&path), LIMIT)?;
    let reader = File::from(rustix::fs::open(&path, OFlags::RDWR | OFlags::CLOEXEC, Mode::empty())?);
    let mut command = node::command(&site, &[REQUEST_LOG])?;
    command.stdout(std::process::Stdio::null());
    let mut node = Node::run(site, command)?;
    flood(&node)?;
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || {
        let mut notable =
            BufReader::new(reader).lines().map_while(Result::ok).filter(|it| !it.contains("DEBUG"));
        notable.find(|line| sender.send(line.clone()).is_err() || line.contains(STOPPED))
    });
    let wait_for = |texts: &[&str]| -> Result<()> {
        loop {
            let line = lines.recv_timeout(LIMIT).with_context(|| format!("no line with {texts:?}"))?;
            if texts.iter().all(|text| line.contains(text)) {
                return Ok(());
            }
        }
    };
    wait_for(&["WARN dropped ", "server.log was too slow"])?;
    node.stop()?;
    wait_for(&[STOPPED])
}
