//! Appends to an embedded log, reads by offset and timestamp, kills the writer with SIGKILL, and checks what
//! survives.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use ottla_log::{CommitLog, CommitLogOptions, CommitLogRecord};
use ottla_records::NewRecord;

const RECORDS: i64 = 100_000;
/// The timestamp of record 0. Records are one millisecond apart.
const FIRST_TIMESTAMP_MS: i64 = 1_700_000_000_000;
/// Reports that the child has to make before it is killed.
const REPORTS_BEFORE_KILL: usize = 40;
const KILLS: usize = 3;
/// If set, this test process acts as the writer, in the given directory.
const WRITER: &str = "EMBEDDED_LOG_WRITER";

fn open(dir: &Path) -> Result<CommitLog> {
    Ok(CommitLogOptions::default().segment_bytes(1 << 20).open(dir)?)
}

/// Appends the next record: its value begins with its offset.
fn append(log: &CommitLog) -> Result<i64> {
    let n = log.end()?;
    let value = format!("{n} {}", "x".repeat((n % 90) as usize));
    Ok(log.append_record(&NewRecord::new(FIRST_TIMESTAMP_MS + n, None, Some(value.as_bytes())))?)
}

fn number_in(record: &CommitLogRecord) -> Option<i64> {
    std::str::from_utf8(record.value()?).ok()?.split_once(' ')?.0.parse().ok()
}

/// Reads all records and checks each; returns how many there are.
fn check(log: &CommitLog) -> Result<i64> {
    let mut next = 0;
    for record in log.read(0) {
        let record = record?;
        ensure!(record.offset == next, "offset {} instead of {next}", record.offset);
        ensure!(number_in(&record) == Some(next), "offset {next} holds another record");
        next += 1;
    }
    Ok(next)
}

#[test]
fn nothing_that_was_appended_is_lost() -> Result<()> {
    if let Some(dir) = std::env::var_os(WRITER) {
        return write_until_killed(Path::new(&dir));
    }
    let place = tempfile::tempdir()?;
    let dir = place.path();
    let log = open(dir)?;
    while append(&log)? + 1 < RECORDS {}
    log.flush()?;
    ensure!(check(&log)? == RECORDS, "records are missing");
    for n in [0, 1, 12_345, RECORDS - 1] {
        let found =
            log.read_since(FIRST_TIMESTAMP_MS + n)?.next().context("no record has that timestamp")??;
        ensure!(found.offset == n, "the timestamp lookup found {} instead of {n}", found.offset);
    }
    log.close()?;

    let log = open(dir)?;
    ensure!(log.report().segments_checked == 0, "a log that was closed is read again");
    let mut promised = log.end()?;
    ensure!(promised == RECORDS, "records are missing after a restart");
    log.close()?;

    for _ in 0..KILLS {
        promised = kill_a_writer(dir, promised)?;
        let log = open(dir)?;
        let read = check(&log)?;
        ensure!(read >= promised, "{promised} records were appended, {read} are left");
        promised = read;
        log.close()?;
    }
    Ok(())
}

/// Starts this program as a writer, kills it while it writes, and returns what it has reported as appended.
fn kill_a_writer(dir: &Path, before: i64) -> Result<i64> {
    let program = std::env::current_exe().context("finding this program")?;
    let mut child = Command::new(program)
        .env(WRITER, dir)
        .stdout(Stdio::piped())
        .spawn()
        .context("starting the writer")?;
    let lines = BufReader::new(child.stdout.take().context("the writer's output")?).lines();
    let mut promised = before;
    let mut reports = 0;
    for line in lines {
        let line = line?;
        // Skip the test harness's own output.
        let Some((_, end)) = line.split_once("appended: ") else { continue };
        promised = end.parse().context("parsing the writer's output")?;
        reports += 1;
        if reports == REPORTS_BEFORE_KILL {
            // SIGKILL. Output that is still in the pipe counts too.
            child.kill().context("killing the writer")?;
        }
    }
    let status = child.wait()?;
    if reports < REPORTS_BEFORE_KILL {
        bail!("the writer ended by itself: {status}");
    }
    Ok(promised)
}

/// Appends in a loop without a flush, and prints the number of records now and then.
fn write_until_killed(dir: &Path) -> Result<()> {
    let log = open(dir)?;
    let mut out = std::io::stdout();
    loop {
        for _ in 0..700 {
            append(&log)?;
        }
        writeln!(out, "appended: {}", log.end()?)?;
        out.flush()?;
    }
}
