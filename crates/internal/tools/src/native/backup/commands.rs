//! The subcommands of `ottla backup`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ottla_admin::moves::bytes;
use ottla_admin::progress::Countdown;
use ottla_backup::{
    Backup, Gap, Key, LeftOut, Monitor, OldHistory, PruneOptions, RestorePoint, describe_histories,
    format_time,
};
use ottla_base::clock::now_ms;
use ottla_remote_storage::{Objects, StorageConfig};
use serde::{Serialize, Serializer};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{SignalKind, signal};

use super::{BackupArguments, Command, Compression, RunOptions, StoreOptions};
use crate::json_output::json;
use crate::native::status::plain;
use crate::native::{OutputFormat, join};

const MAX_WORKERS: usize = 4;
/// The threads for files, compression and encryption. Each keeps some memory of its own.
const MAX_BLOCKING_THREADS: usize = 6;
const MAX_FILE_BYTES: u64 = 1 << 20;
/// Points that are further apart than this are shown as separate periods.
const PAUSE_MS: i64 = 60_000;

pub(super) type Outcome = Result<ExitCode, String>;

/// Runs a command on several threads, because TLS and the checksums of uploads can take more than one core.
pub(super) fn block_on(work: impl Future<Output = Outcome>) -> Outcome {
    let workers = std::thread::available_parallelism().map_or(1, usize::from).min(MAX_WORKERS);
    let mut builder = Builder::new_multi_thread();
    let runtime =
        builder.worker_threads(workers).max_blocking_threads(MAX_BLOCKING_THREADS).enable_all().build();
    let runtime = runtime.map_err(|error| format!("failed to start the async runtime: {error}"))?;
    let work: Pin<&mut dyn Future<Output = Outcome>> = pin!(work);
    let outcome = runtime.block_on(work);
    // A thread may hang in a file system.
    runtime.shutdown_background();
    outcome
}

fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut contents = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut contents));
    match read.map_err(|error| format!("failed to read {}: {error}", path.display()))? as u64 {
        MAX_FILE_BYTES => Err(format!("failed to read {}: it must be smaller than 1 MiB", path.display())),
        _ => Ok(contents),
    }
}

impl StoreOptions {
    fn locate(&self, url: &str) -> Result<(Objects, Option<Key>), String> {
        let mut properties = BTreeMap::new();
        if let Some(path) = &self.store_config {
            let parsed = ottla_config::Properties::parse(&path.to_string_lossy(), &read_file(path)?);
            let parsed = parsed.map_err(|error| error.to_string())?;
            properties.extend(parsed.entries().iter().map(|entry| (entry.key.clone(), entry.value.clone())));
        }
        let config = StorageConfig::from_url(url, &properties).map_err(|error| error.to_string())?;
        config.check_credentials().map_err(|error| error.to_string())?;
        let secret = self.encryption_key_file.as_deref().map(read_file).transpose()?;
        let key = secret.map(|secret| Key::new(&secret)).transpose().map_err(|error| error.to_string())?;
        Ok((Objects::new(config, Handle::current()), key))
    }

    /// Opens the backup. A long pass over its data objects prints its progress, under the name `step`.
    pub(super) async fn open(&self, url: &str, step: &'static str) -> Result<Backup, String> {
        let (objects, key) = self.locate(url)?;
        let mut backup = Backup::open(&objects, key).await.map_err(|error| error.to_string())?;
        let countdown = Mutex::new(Countdown::default());
        backup.observe(move |done, total| {
            let time_left =
                countdown.lock().ok().and_then(|mut it| it.observe(step, total - done, Instant::now()));
            if let Some(time_left) = time_left {
                eprintln!("{step}: {}% of {}{time_left}", 100 * done / total.max(1), bytes(total));
            }
        });
        Ok(backup)
    }
}

pub(super) async fn run(arguments: &BackupArguments) -> Outcome {
    let (store, form) = (&arguments.store, arguments.output.form());
    match &arguments.command {
        Command::Run(options) => copy(options, store, form).await,
        Command::List(location) => list(&store.open(&location.from, "listing").await?, form).await,
        Command::Verify(location) => verify(&store.open(&location.from, "verifying").await?, form).await,
        Command::Prune {
            from,
            keep,
            dry_run,
            delete_old_histories,
            delete_first,
            allow_unconditional_writes,
        } => {
            let mut backup = store.open(from, "pruning").await?;
            backup.allow_unconditional_writes(*allow_unconditional_writes);
            let mut options = PruneOptions::default();
            options.is_dry_run = *dry_run;
            options.deletes_old_histories = *delete_old_histories;
            options.deletes_first = *delete_first;
            prune(&backup, *keep, options, form).await
        }
    }
}

async fn copy(arguments: &RunOptions, store: &StoreOptions, form: OutputFormat) -> Outcome {
    let listen = |kind| signal(kind).map_err(|error| format!("failed to handle signals: {error}"));
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let is_signalled = AtomicBool::new(false);
    let mut stop = pin!(async {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        is_signalled.store(true, Ordering::Relaxed);
    });
    // A scheduler must not take an interrupted run for a backup.
    let exit = || match arguments.once && is_signalled.load(Ordering::Relaxed) {
        true => Err("the backup was interrupted, and may have no new restore point; run it again".to_owned()),
        false => Ok(ExitCode::SUCCESS),
    };
    let (objects, key) = store.locate(&arguments.to)?;
    let mut options = ottla_backup::RunOptions::default();
    (options.topics, options.exclude) = (arguments.topics.clone(), arguments.exclude.clone());
    (options.once, options.compress) = (arguments.once, arguments.compression == Compression::Zstd);
    (options.schemas_topic, options.key) = (arguments.schemas_topic.clone(), key);
    (options.allow_unconditional_writes, options.no_acls) =
        (arguments.allow_unconditional_writes, arguments.no_acls);
    if let Some(interval_ms) = arguments.interval {
        if interval_ms > 5 * 86_400_000 {
            eprintln!(
                "warning: a missed run is noticed only if offsets.retention.minutes, by default seven days, is well above --interval"
            );
        }
        options.interval = std::time::Duration::from_millis(interval_ms.unsigned_abs());
    }
    let log = |line: &str| eprintln!("{} {}", format_time(now_ms()), plain(line));
    let monitor = Monitor::new(&arguments.name, log).map_err(|error| error.to_string())?;
    if let Some(address) = &arguments.metrics_address {
        let listener = TcpListener::bind(address).await;
        let listener =
            listener.map_err(|error| format!("failed to serve the metrics at {address}: {error}"))?;
        tokio::spawn(monitor.clone().serve(listener));
    }
    let cluster = tokio::select! {
        cluster = join(&arguments.cluster.bootstrap) => cluster?,
        () = &mut stop => return exit(),
    };
    let result = ottla_backup::run(&cluster, &objects, &options, &monitor, stop).await;
    cluster.close();
    result.map_err(|error| error.to_string())?;
    let status = monitor.status();
    match (form, status.point_ms) {
        (OutputFormat::Json, _) => println!("{}", json(&status)),
        (_, Some(time_ms)) => println!("stopped; the last restore point is {}", format_time(time_ms)),
        (_, None) => println!("stopped before the first restore point; the next run continues the copy"),
    }
    if form == OutputFormat::Text {
        print_lines("warning", status.warnings);
    }
    if arguments.once && status.failed_topics > 0 {
        let count = status.failed_topics;
        return Err(format!(
            "the restore point leaves out {count} topic(s); fix the cause, or leave them out with --exclude"
        ));
    }
    exit()
}

#[derive(Serialize)]
struct Listed<'a> {
    cluster_id: &'a str,
    encrypted: bool,
    #[serde(serialize_with = "points")]
    points: &'a [RestorePoint],
    gaps: &'a [Gap],
    topics: Vec<serde_json::Value>,
    left_out: &'a [LeftOut],
    old_histories: &'a [OldHistory],
}

fn points<S: Serializer>(points: &&[RestorePoint], serializer: S) -> Result<S::Ok, S::Error> {
    let shown = |it: &RestorePoint| serde_json::json!({"time": format_time(it.time_ms), "time_ms": it.time_ms, "manifest": it.manifest});
    serializer.collect_seq(points.iter().map(shown))
}

pub(super) fn print_lines(label: &str, lines: impl IntoIterator<Item = impl ToString>) {
    lines.into_iter().for_each(|line| println!("{label}: {}", plain(&line.to_string())));
}

async fn list(backup: &Backup, form: OutputFormat) -> Outcome {
    let listing = backup.list().await.map_err(|error| error.to_string())?;
    let (cluster_id, encrypted) = (backup.cluster_id(), backup.is_encrypted());
    if form == OutputFormat::Json {
        let topics =
            listing.topics.iter().map(|(name, count)| serde_json::json!({"name": name, "partitions": count}));
        let (points, gaps) = (&listing.points, &listing.gaps);
        let (left_out, old_histories) = (&listing.left_out, &listing.old_histories);
        let topics = topics.collect();
        println!(
            "{}",
            json(&Listed { cluster_id, encrypted, points, gaps, topics, left_out, old_histories })
        );
        return Ok(ExitCode::SUCCESS);
    }
    println!("backup of cluster {}{}", plain(cluster_id), if encrypted { ", encrypted" } else { "" });
    if listing.points.is_empty() {
        println!("no restore point yet");
    }
    for period in listing.points.chunk_by(|a, b| b.time_ms.saturating_sub(a.time_ms) <= PAUSE_MS) {
        let (first, last) = (format_time(period[0].time_ms), format_time(period[period.len() - 1].time_ms));
        println!("{} restore point(s) from {first} to {last}", period.len());
    }
    for (name, partitions) in &listing.topics {
        println!("topic {}: {partitions} partition(s)", plain(name));
    }
    print_lines("left out", &listing.left_out);
    print_lines("old history", describe_histories(&listing.old_histories));
    print_lines("gap", &listing.gaps);
    Ok(ExitCode::SUCCESS)
}

async fn verify(backup: &Backup, form: OutputFormat) -> Outcome {
    let verified = backup.verify().await.map_err(|error| error.to_string())?;
    let code = ExitCode::from(u8::from(!verified.problems.is_empty()));
    if form == OutputFormat::Json {
        println!("{}", json(&verified));
        return Ok(code);
    }
    print_lines("gap", &verified.gaps);
    for (count, what) in [
        (verified.gap_count - verified.gaps.len() as u64, "more gap(s); ottla backup list shows them"),
        (
            verified.orphans,
            "orphaned object(s) of a killed or running process; a later prune deletes those that stay unused",
        ),
        (verified.foreign_objects, "object(s) that are not part of the backup, and were not read"),
    ] {
        if count > 0 {
            println!("{count} {what}");
        }
    }
    if let Some(time_ms) = verified.last_point_ms {
        println!("the last restore point is {}", format_time(time_ms));
    }
    verified.problems.iter().for_each(|problem| println!("error: {}", plain(problem)));
    if let Some(time_ms) = verified.last_complete_point_ms {
        println!("the last point that has all its objects is {}; restore it with --at", format_time(time_ms));
    }
    let (points, objects, size) = (verified.points, verified.objects, bytes(verified.bytes));
    match verified.problems.len() {
        0 => println!("the backup is intact: {points} restore point(s), {objects} object(s), {size}"),
        count => println!("the backup is damaged: {count} problem(s)"),
    }
    Ok(code)
}

async fn prune(backup: &Backup, keep_ms: i64, options: PruneOptions, form: OutputFormat) -> Outcome {
    let before_ms = backup.period_start(keep_ms, now_ms()).await.map_err(|error| error.to_string())?;
    let pruned = backup.prune_with(before_ms, options).await.map_err(|error| error.to_string())?;
    let outcome = match pruned.refusal.as_ref().filter(|_| pruned.refused_objects > 0) {
        Some(why) => Err(format!(
            "the store refused to delete {} object(s): {why}\n    next: if a retention policy protects them, a later prune deletes them",
            pruned.refused_objects
        )),
        None => Ok(ExitCode::SUCCESS),
    };
    if form == OutputFormat::Json {
        println!("{}", json(&pruned));
        return outcome;
    }
    let (deleted, repacked) =
        if options.is_dry_run { ("would delete", "would repack") } else { ("deleted", "repacked") };
    let (points, objects) = (pruned.points, pruned.objects);
    println!("{deleted} {points} restore point(s) and {objects} object(s), {}", bytes(pruned.bytes));
    if pruned.repacked_bytes > 0 {
        println!("{repacked} {} of their batches, which later points need", bytes(pruned.repacked_bytes));
    }
    if let Some(time_ms) = pruned.first_point_ms {
        println!("the oldest restore point that stays is {}", format_time(time_ms));
    }
    if !pruned.old_histories.is_empty() {
        print_lines("kept beyond --keep", describe_histories(&pruned.old_histories));
        println!(
            "    next: once those records are restored or no longer needed, prune with --delete-old-histories"
        );
    }
    outcome
}
