//! Compares a node with TLS, SASL and an authorizer to a plaintext node: idle memory, and CPU time per
//! produce request with 10,000 ACLs. Requests alternate between the nodes, so background load affects both
//! equally.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::login::{self, USER};
use super::records::{BATCH_RECORDS, produce_request};
use super::{LIMIT, client_of_tls};
use crate::batch;
use crate::bench::load::{Load, Target};
use crate::bench::report::Figures;
use crate::frame::{self, Bytes};
use crate::server::{Server, Site, System, free_ports, private_mib};

const TOPIC: &str = "guarded";
const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const CREATE_ACLS: i16 = 30;
const ACLS: usize = 10_000;
/// The number of ACLs that match the topic.
const ABOUT: usize = 100;

/// Benchmarks both nodes. `stores` is the directory with the certificates.
pub fn measure(system: System, load: &Load, stores: &Path, figures: &mut Figures) -> Result<()> {
    let name = |kind: &str| format!("bench-security-{kind}-{system:?}").to_lowercase();
    let plain = Server::start(system, &Site::fresh(&name("plain"))?)?;
    let plain_mib = idle_mib(load, &plain, &Target::one(&plain))?;
    let site = Site::fresh(&name("guarded"))?;
    let [_, _, both, login] = free_ports::<4>()?;
    let listeners = format!(
        "PLAINTEXT://localhost:{},CONTROLLER://localhost:{},BOTH://localhost:{both},LOGIN://localhost:{login}",
        site.port, site.controller_port
    );
    let map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,BOTH:SASL_SSL,LOGIN:SASL_PLAINTEXT";
    let users = format!("{MODULE} user_{USER}=\"secret\";");
    let site = site
        .with("listeners", listeners)
        .with("listener.security.protocol.map", map)
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with("listener.name.both.plain.sasl.jaas.config", &users)
        .with("listener.name.login.plain.sasl.jaas.config", &users)
        .with("ssl.keystore.location", stores.join("server.p12").display().to_string())
        .with("ssl.keystore.password", "store-secret")
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS");
    let guarded = Server::start(system, &site)?;
    let client = site.dir.join("client.properties");
    let jaas =
        format!("sasl.mechanism=PLAIN\nsasl.jaas.config={MODULE} username=\"{USER}\" password=\"secret\";\n");
    fs::write(&client, client_of_tls(stores, "SASL_SSL") + &jaas)?;
    let target =
        Target { bootstrap: format!("localhost:{both}"), client: Some(client), ..Target::one(&guarded) };
    let guarded_mib = idle_mib(load, &guarded, &target)?;
    let [more_mib, own_mib] = [0, 1].map(|at| guarded_mib[at] - plain_mib[at]);
    figures.put("TLS, SASL and authorizer: RSS idle above a plaintext node", "MiB", more_mib);
    figures.put("TLS, SASL and authorizer: of which not pages of the binary", "MiB", own_mib);

    create_acls(site.port)?;
    let mut streams = [frame::connect(plain.site.port, LIMIT)?, frame::connect(login, LIMIT)?];
    login::plain(&mut streams[1], "secret")?;
    let [without, with] = produces(load, &mut streams, [plain.pid(), guarded.pid()])?;
    figures.put("ACLs: produce of 16 KiB, no authorizer: broker CPU", "us", without);
    figures.put("ACLs: produce of 16 KiB, 10,000 ACLs: broker CPU", "us", with);
    figures.put("ACLs: authorizer share of broker CPU", "%", (with - without) / with * 100.0);
    plain.kill()?;
    guarded.kill()
}

/// Returns the RSS and the private memory, in MiB, of a node that has one topic and has served one client.
fn idle_mib(load: &Load, server: &Server, target: &Target) -> Result<[f64; 2]> {
    batch::create_topic(server.site.port, TOPIC, 1)?;
    load.tool_of(System::Ottla, target, "kafka-topics", &["--list"])?;
    thread::sleep(Duration::from_secs(1));
    Ok([target.resident_mib()?, private_mib(server.pid())?])
}

/// Creates Write ACLs on literal and prefixed topic names. The last one is for the benchmark's user.
fn create_acls(port: u16) -> Result<()> {
    let mut stream = frame::connect(port, LIMIT)?;
    let numbers: Vec<usize> = (0..ACLS).rev().collect();
    for numbers in numbers.chunks(1_000) {
        let body = numbers.iter().fold(Bytes::new().i32(numbers.len() as i32), |body, &number| {
            let user = if number == 0 { format!("User:{USER}") } else { format!("User:user-{number}") };
            let topic = if number < ABOUT { TOPIC.to_owned() } else { format!("topic-{number}") };
            let pattern = if number >= ABOUT && number.is_multiple_of(10) { 4 } else { 3 };
            body.i8(2).string(&topic).i8(pattern).string(&user).string("*").i8(4).i8(3)
        });
        let answer = frame::ask(&mut stream, &frame::request(CREATE_ACLS, 1, 3, false, body), 3)?;
        // Skip the throttle time and the count. Each result must have error code 0 and a null or empty
        // message.
        let results = answer.get(8..).context("truncated response")?;
        let is_made = results.len() == 4 * numbers.len() && results.chunks(4).all(|it| it[..2] == [0, 0]);
        ensure!(is_made, "CreateAcls: {}", String::from_utf8_lossy(&results[..results.len().min(200)]));
    }
    Ok(())
}

/// Returns each node's CPU time per produce request, in microseconds.
fn produces(load: &Load, streams: &mut [TcpStream; 2], pids: [u32; 2]) -> Result<[f64; 2]> {
    let (short, full) = (produce_request(TOPIC, 1), produce_request(TOPIC, BATCH_RECORDS));
    let began = Instant::now();
    while produce(&mut streams[1], &short)? != 0 {
        ensure!(began.elapsed() < LIMIT, "{USER} is not authorized to write");
        thread::sleep(Duration::from_millis(50));
    }
    let mut by_turns = |request: &[u8], count: u64| -> Result<()> {
        for turn in 0..2 * count {
            let error = produce(&mut streams[turn as usize % 2], request)?;
            ensure!(error == 0, "Produce: error {error}");
        }
        Ok(())
    };
    let count = load.scale.records / BATCH_RECORDS as u64 / 2;
    // Warm up the JVM's JIT.
    by_turns(&short, count)?;
    by_turns(&full, count / 2)?;
    load.prepare_memory(2 << 30)?;
    let before = [threads(pids[0])?, threads(pids[1])?];
    by_turns(&full, count)?;
    let each = |node: usize| -> Result<f64> {
        let since = |(id, now): (OsString, u64)| now.saturating_sub(*before[node].get(&id).unwrap_or(&0));
        Ok(threads(pids[node])?.into_iter().map(since).sum::<u64>() as f64 / 1e3 / count as f64)
    };
    Ok([each(0)?, each(1)?])
}

/// Sends a produce request and returns the partition's error code.
fn produce(stream: &mut TcpStream, request: &[u8]) -> Result<i16> {
    let at = 4 + 2 + TOPIC.len() + 4 + 4;
    let answer = frame::ask(stream, request, 21)?;
    Ok(i16::from_be_bytes(answer.get(at..at + 2).context("truncated response")?.try_into()?))
}

/// Returns each thread's CPU time in nanoseconds. Clock ticks are too coarse to show a difference of a few
/// percent.
fn threads(pid: u32) -> Result<HashMap<OsString, u64>> {
    let mut all = HashMap::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = thread?;
        // The thread may have exited.
        let Ok(text) = fs::read_to_string(thread.path().join("schedstat")) else { continue };
        all.insert(thread.file_name(), text.split(' ').next().unwrap_or_default().parse()?);
    }
    ensure!(!all.is_empty(), "this kernel does not provide /proc/{pid}/task/*/schedstat");
    Ok(all)
}
