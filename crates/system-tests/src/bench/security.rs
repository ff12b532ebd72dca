//! What TLS, logins and ACLs cost: records over TLS, new connections and SCRAM logins. By Apache Kafka's tools and OpenSSL's
//! timer, as their users see it; and by clients that take so little, on cores of their own, that the node is what is measured.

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
/// Connections and logins are counted for a second for so many records of the run: 8 s in a whole one.
const RECORDS_A_SECOND: u64 = 375_000;
/// Clients that cost little, at a time.
const LIGHT: usize = 8;
/// A rate is settled when so many rounds in a row were not so much better than the best.
const SETTLED_ROUNDS: usize = 6;
const BETTER: f64 = 1.05;
/// So often a light client reads what it has written.
const READINGS: usize = 4;

/// One node with two listeners for TLS, one with an RSA key and one with an ECDSA key, and two for logins, in plaintext and
/// with the RSA key; then [`access`].
pub fn measure(system: System, load: &Load, figures: &mut Figures) -> Result<()> {
    // Our own tools ask either side.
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
    // Each is done once before it is counted, for a JVM to compile what is used much.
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

/// The configuration of a client that trusts the certificates in `stores`.
fn client_of_tls(stores: &Path, protocol: &str) -> String {
    let trust = stores.join("trust.jks");
    format!(
        "security.protocol={protocol}\nssl.truststore.location={}\nssl.truststore.password=store-secret\n",
        trust.display()
    )
}

/// Records are written and read by a client that costs little.
fn light_records(load: &Load, target: &Target, port: u16, figures: &mut Figures) -> Result<()> {
    let topic = load.topic(target, 1)?;
    load.fill_cache()?;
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
    // Once is over too soon for the ticks in which a process's time is told.
    put("consume 100 B", &|| (0..READINGS).map(|_| records::consume(port, &topic, count)).sum())
}

/// How many there were a second, and what a thousand of them cost the node.
fn counted(target: &Target, run: impl Fn() -> Result<f64>) -> Result<[f64; 2]> {
    let (before, began) = (target.cpu_seconds()?, Instant::now());
    let count = run()?;
    // OpenSSL goes on to the end of a second of the clock.
    let took = began.elapsed().as_secs_f64();
    Ok([count / took, (target.cpu_seconds()? - before) / count * 1e3])
}

/// The best of rounds on cores apart, which go on until they get no better: a JVM compiles a login for a minute, and is then twice
/// as fast.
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

/// `openssl s_time`: full handshakes, one after the other.
fn connections(port: u16, time: Duration) -> Result<f64> {
    let mut timer = Command::new("openssl");
    // The groups that OpenSSL prefers by itself, X25519 first, whatever this machine has set.
    timer.env("OPENSSL_CONF", "/dev/null");
    timer.args([
        "s_time",
        "-new",
        "-connect",
        &format!("localhost:{port}"),
        "-time",
        &time.as_secs().to_string(),
    ]);
    let said = process::checked(&mut timer, LIMIT)?;
    // 4321 connections in 9 real seconds, 0 bytes read per connection
    let line = said.lines().find(|line| line.contains(" real seconds")).with_context(|| said.clone())?;
    line.split(' ').next().context("failed to parse the count")?.parse().with_context(|| line.to_owned())
}

/// How often `count` clients, each a thread with what it remembers, do something in this time.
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
