//! A key-value store replicated across three processes, which are killed while clients update counters.
//!
//! Every second, one member gets `kill -9` (usually the leader) and is restarted. You can also kill one
//! yourself. At the end, the program prints the longest outage and checks that the clients' history is
//! linearizable. It exits with an error if not.
//!
//! `replicated-state [SECONDS]`

mod clients;
mod history;
mod members;
mod store;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clients::Observations;
use members::Members;
use ottla_raft_grpc::Client;

const CLIENTS: u64 = 8;
const SECONDS: u64 = 15;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["--member", ..] => members::be_member(&arguments[1..]),
        [] => run(SECONDS),
        [seconds] => match seconds.parse() {
            Ok(seconds) => run(seconds),
            Err(_) => Err(anyhow::anyhow!("usage: replicated-state [SECONDS]")),
        },
        _ => Err(anyhow::anyhow!("usage: replicated-state [SECONDS]")),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("replicated-state: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[tokio::main]
async fn run(seconds: u64) -> Result<()> {
    let directory = tempfile::tempdir()?;
    let mut members = Members::start(directory.path())?;
    for id in 1..=3 {
        println!("member {id}: process {}, {}", members.pid(id), members.addresses[id - 1]);
    }
    let (start, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let count = |number| tokio::spawn(clients::count(number, members.addresses.clone(), start, stop.clone()));
    let clients: Vec<_> = (0..CLIENTS).map(count).collect();

    let client = Client::new(&members.addresses)?.retry_timeout(Duration::from_secs(60));
    let mut kills = 0;
    while kills == 0 || start.elapsed() < Duration::from_secs(seconds) {
        tokio::time::sleep(Duration::from_millis(700)).await;
        for id in members.revive()? {
            println!("member {id} was killed externally; restarted it as process {}", members.pid(id));
        }
        let leader = client.status().await?.leader_id.clamp(1, 3) as usize;
        let victim = if kills % 3 == 2 { leader % 3 + 1 } else { leader };
        members.kill(victim)?;
        kills += 1;
        println!("kill -9 of member {victim}{}", if victim == leader { ", the leader" } else { "" });
        tokio::time::sleep(Duration::from_millis(300)).await;
        members.revive()?;
    }
    tokio::time::sleep(Duration::from_millis(500)).await;
    stop.store(true, Ordering::Relaxed);
    let mut seen = Observations::default();
    for client in clients {
        seen.add(client.await??);
    }
    check_history(seen, kills)
}

fn check_history(mut seen: Observations, kills: usize) -> Result<()> {
    let operations: usize = seen.histories.values().map(Vec::len).sum();
    println!("{operations} operations, {} with an unknown outcome, {kills} kills", seen.unknown);
    println!("longest silence: {} ms", seen.longest_silence().as_millis());
    for (name, history) in &seen.histories {
        ensure!(history::is_linearizable(history), "the history of key '{name}' is not linearizable");
    }
    ensure!(seen.responses.len() > 20, "only {} operations got a response", seen.responses.len());
    println!("linearizable: yes");
    Ok(())
}
