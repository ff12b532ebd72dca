//! Runs a list of jobs on a few threads, and reads the output of their processes.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use ottla_harness::process;

/// How long to wait for more output after a process has exited.
pub const LAST_OUTPUT: Duration = Duration::from_secs(10);

/// Starts the jobs in order, `workers` at a time, and returns their results in that order. `run` gets the number of its worker.
pub fn map<J: Send, R: Send>(jobs: Vec<J>, workers: usize, run: impl Fn(usize, J) -> R + Sync) -> Vec<R> {
    let queue = Mutex::new(jobs.into_iter().enumerate());
    let next = || queue.lock().expect("taking a job does not panic").next();
    let work = |worker: usize| -> Vec<(usize, R)> {
        std::iter::from_fn(next).map(|(index, job)| (index, run(worker, job))).collect()
    };
    let mut results: Vec<(usize, R)> = thread::scope(|scope| {
        let threads: Vec<_> = (0..workers).map(|worker| scope.spawn(move || work(worker))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a job does not panic")).collect()
    });
    results.sort_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Starts a process, and returns it with the lines of its standard output and standard error.
pub fn spawn_merged(mut command: Command) -> Result<(Child, mpsc::Receiver<String>)> {
    let (reader, writer) = std::io::pipe()?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let child = command.spawn().with_context(|| format!("failed to start {}", process::shown(&command)))?;
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(String::from_utf8_lossy(&line).into_owned()))
    });
    Ok((child, lines))
}
