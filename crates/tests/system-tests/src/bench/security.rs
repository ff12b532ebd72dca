//! Measures the cost of TLS, SASL and ACLs: throughput over TLS, new connections and SCRAM authentications.
//!
//! Apache Kafka's tools and `openssl s_time` show what users see. Minimal clients on separate cores make the
//! broker the bottleneck.

mod access;
mod cores;
mod handshake;
mod login;
mod records;
pub mod storm;
mod tunnel;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::load::{Load, Target};
use super::report::Figures;
use crate::certificates::certificates;
use crate::process;
use crate::server::{self, Server, Site, System, free_ports};
use login::{MECHANISM, PASSWORD, USER, User};

const LIMIT: Duration = Duration::from_secs(60);
/// Scales the duration of connection and authentication tests: one second per this many records, or 8 s in a
/// full run.
const RECORDS_A_SECOND: u64 = 375_000;
/// The number of concurrent minimal clients.
const LIGHT: usize = 8;
/// A rate is stable after this many consecutive rounds that do not beat the best by the factor `BETTER`.
const SETTLED_ROUNDS: usize = 6;
const BETTER: f64 = 1.05;
/// The number of times a minimal client reads its records back.
const READINGS: usize = 4;

/// Benchmarks one node with two TLS listeners (RSA and ECDSA keys) and two SASL listeners (plaintext and TLS
/// with the RSA key), then runs [`access`].
pub fn measure(system: System, load: &Load, figures: &mut Figures) -> Result<()> {
    // Ottla's tools are used against both systems.
    server::build()?;
    let site = Site::fresh(&format!("bench-security-{system:?}").to_lowercase())?;
    let [_, _, tls, curve, login, both] = free_ports::<6>()?;
    certificates(&site.dir)?;
    let store = |file: &str| site.dir.join(file).display().to_string();
    let (keys, curve_keys) = (store("server.p12"), store("curve.p12"));
    let listeners = format!(
        "PLAINTEXT://localhost:{},CONTROLLER://localhost:{},TLS://localhost:{tls},CURVE://localhost:{curve},\
         LOGIN://localhost:{login},BOTH://localhost:{both}",
        site.port, site.controller_port
    );
    let map = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TLS:SSL,CURVE:SSL,LOGIN:SASL_PLAINTEXT,BOTH:SASL_SSL";
    let scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let site = site
        .with("listeners", listeners)
        .with("listener.security.protocol.map", map)
        .with("sasl.enabled.mechanisms", MECHANISM)
        .with("listener.name.login.scram-sha-256.sasl.jaas.config", scram)
        .with("listener.name.both.scram-sha-256.sasl.jaas.config", scram)
        .with("ssl.keystore.location", keys)
        .with("listener.name.curve.ssl.keystore.location", curve_keys)
        .with("ssl.keystore.password", "store-secret");
    let server = Server::start(system, &site)?;
    let client = site.dir.join("client.properties");
    fs::write(&client, client_of_tls(&site.dir, "SSL"))?;
    let target =
        Target { bootstrap: format!("localhost:{tls}"), client: Some(client), ..Target::one(&server) };
    load.warm(&target)?;
    let mut by_tools = Figures::quiet();
    let topic = load.produce(&target, 100, load.scale.records, "all", &mut by_tools)?;
    load.consume(&target, &topic, 100, load.scale.records, &mut by_tools)?;
    for (name, unit, value) in by_tools.into_rows() {
        figures.put(&format!("TLS: {name}"), unit, value);
    }
    light_records(load, &target, tls, &mut Figures::quiet())?;
    cores::apart(&target.pids, || light_records(load, &target, tls, figures))?;

    let whole = Duration::from_secs((load.scale.records / RECORDS_A_SECOND).max(2));
    let half = whole / 2;
    // Each test first runs unmeasured, to warm up the JVM's JIT.
    connections(tls, whole)?;
    put(figures, "TLS: new connections", counted(&target, || connections(tls, whole))?);
    for (key, port) in [("RSA 2048", tls), ("ECDSA P-256", curve)] {
        let shakes =
            || together(LIGHT, half, |_: &mut ()| handshake::shake(port).context("TLS handshake failed"));
        put(figures, &format!("TLS: minimal clients: {key}: new connections"), settled(&target, shakes)?);
    }

    let user = format!("{MECHANISM}=[iterations=4096,password={PASSWORD}]");
    let alter = ["--alter", "--entity-type", "users", "--entity-name", USER, "--add-config", &user];
    load.tool(&Target::one(&server), "kafka-configs", &alter)?;
    let logins = |time| {
        let mut user = User::default();
        storm::run(login, time, |turn, answer| user.next(turn, answer)).context("authentication failed")
    };
    logins(whole * 2)?;
    put(
        figures,
        "SCRAM-SHA-256: minimal clients: plaintext: authentications",
        settled(&target, || logins(half))?,
    );
    let logins = || {
        together(LIGHT, half, |user: &mut User| user.log_in(both).context("authentication over TLS failed"))
    };
    put(figures, "SCRAM-SHA-256: minimal clients: TLS, RSA 2048: authentications", settled(&target, logins)?);
    server.stop()?;
    if system == System::Ottla {
        let name = "SCRAM-SHA-256: minimal clients: plaintext: baseline echo server";
        figures.put(name, "per second", storm::bare(login::TURNS, half)?);
    }
    access::measure(system, load, &site.dir, figures)
}

/// Returns the configuration of a client that trusts the certificates in `stores`.
fn client_of_tls(stores: &Path, protocol: &str) -> String {
    let trust = stores.join("trust.jks");
    format!(
        "security.protocol={protocol}\nssl.truststore.location={}\nssl.truststore.password=store-secret\n",
        trust.display()
    )
}

/// Produces and consumes records with a minimal client.
fn light_records(load: &Load, target: &Target, port: u16, figures: &mut Figures) -> Result<()> {
    let topic = load.topic(target, 1)?;
    load.prepare_memory(2 << 30)?;
    let mut put = |name: &str, run: &dyn Fn() -> Result<u64>| -> Result<()> {
        let (before, began) = (target.cpu_seconds()?, Instant::now());
        let count = run()? as f64;
        let (took, spent) = (began.elapsed().as_secs_f64(), target.cpu_seconds()? - before);
        figures.put(&format!("TLS: minimal clients: {name}: rate"), "records/s", count / took);
        figures.put(
            &format!("TLS: minimal clients: {name}: broker CPU"),
            "s per million",
            spent / count * 1e6,
        );
        Ok(())
    };
    let count = load.scale.records;
    put("produce 100 B acks=all", &|| records::produce(port, &topic, count))?;
    // A single pass is too short for the clock-tick resolution of process CPU time.
    put("consume 100 B", &|| (0..READINGS).map(|_| records::consume(port, &topic, count)).sum())
}

/// Returns the operations per second and the broker's CPU seconds per thousand operations.
fn counted(target: &Target, run: impl Fn() -> Result<f64>) -> Result<[f64; 2]> {
    let (before, began) = (target.cpu_seconds()?, Instant::now());
    let count = run()?;
    // Measure the actual duration, because OpenSSL runs until the end of a wall-clock second.
    let took = began.elapsed().as_secs_f64();
    Ok([count / took, (target.cpu_seconds()? - before) / count * 1e3])
}

/// Repeats `round`, with brokers and clients on separate cores, until the rate stops improving, and returns
/// the best result. A JVM takes a minute to compile the authentication path and is then twice as fast.
fn settled(target: &Target, round: impl Fn() -> Result<f64>) -> Result<[f64; 2]> {
    cores::apart(&target.pids, || {
        let (mut best, mut since) = ([0.0; 2], 0);
        while since < SETTLED_ROUNDS {
            let last = counted(target, &round)?;
            since = if last[0] > best[0] * BETTER { 0 } else { since + 1 };
            best = if last[0] > best[0] { last } else { best };
        }
        Ok(best)
    })
}

fn put(figures: &mut Figures, name: &str, [rate, cost]: [f64; 2]) {
    figures.put(name, "per second", rate);
    figures.put(&format!("{name}: broker CPU"), "s per thousand", cost);
}

/// Runs sequential full handshakes with `openssl s_time` and returns their count.
fn connections(port: u16, time: Duration) -> Result<f64> {
    let mut timer = Command::new("openssl");
    // Use OpenSSL's default key exchange groups (X25519 first), regardless of this machine's configuration.
    timer.env("OPENSSL_CONF", "/dev/null");
    timer.args([
        "s_time",
        "-new",
        "-connect",
        &format!("localhost:{port}"),
        "-time",
        &time.as_secs().to_string(),
    ]);
    let printed = process::checked(&mut timer, LIMIT)?;
    // 4321 connections in 9 real seconds, 0 bytes read per connection
    let line =
        printed.lines().find(|line| line.contains(" real seconds")).with_context(|| printed.clone())?;
    line.split(' ').next().context("failed to parse the count")?.parse().with_context(|| line.to_owned())
}

/// Calls `once` repeatedly for `time` on `count` threads, each with its own client state. Returns the total
/// number of calls.
fn together<C: Default>(
    count: usize,
    time: Duration,
    once: impl Fn(&mut C) -> Result<()> + Sync,
) -> Result<f64> {
    let end = Instant::now() + time;
    let one = || -> Result<u32> {
        let (mut client, mut done) = (C::default(), 0);
        while Instant::now() < end {
            once(&mut client)?;
            done += 1;
        }
        Ok(done)
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(one)).collect();
        threads.into_iter().map(|t| t.join().expect("the thread does not panic").map(f64::from)).sum()
    })
}
