//! Runs the test executables of Cargo side by side, and names a test that hangs.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use ottla_harness::process;
use ottla_harness::tally::Tally;
use serde_json::Value;

use super::pool;
use crate::system_tests;

/// How many executables run at once. Many tests wait for nodes and timers, so this exceeds a small machine's cores.
const EXECUTABLES: usize = 3;
/// A test hangs if it is still running this long after the test harness has reported it as slow, which it does after 60 s.
const LIMIT: Duration = Duration::from_secs(540);

/// Runs the tests and the documentation examples of every package but the system tests.
pub fn workspace() -> Result<()> {
    let packages = ["--workspace", "--exclude", system_tests::PACKAGE];
    let mut doc = process::cargo();
    doc.args(["test", "--doc", "--no-fail-fast"]).args(packages);
    let mut all = vec![("documentation examples".to_owned(), doc)];
    all.extend(executables(&packages, None)?);
    run("unit", all)
}

/// Runs the tests of the system tests' own code, such as the checker of chaos histories.
pub fn system_tests() -> Result<()> {
    // With the whole workspace selected, the dependencies have the features with which they are built already.
    let mut all = executables(&["--workspace"], None)?;
    all.retain(|(name, _)| name.starts_with("crates/tests/system-tests/"));
    run("checkers", all)
}

/// Runs the tests that these arguments of `cargo test` select, and whose names contain `word`.
pub fn selected(suite: &'static str, arguments: &[&str], word: &str) -> Result<()> {
    run(suite, executables(arguments, Some(word))?)
}

fn run(suite: &'static str, commands: Vec<(String, Command)>) -> Result<()> {
    let mut tally = Tally::new(suite);
    let results = pool::map(commands, EXECUTABLES, |_, (name, command)| {
        let start = Instant::now();
        let result = supervise(command, LIMIT);
        (format!("{name}  ({:.1} s)", start.elapsed().as_secs_f64()), result)
    });
    let passed: usize = results.iter().filter_map(|(_, result)| result.as_ref().ok()).sum();
    for (name, result) in results {
        match result {
            Ok(0) => {}
            Ok(count) => {
                println!("ok    {count:4} tests of {name}");
                tally.count(count);
            }
            Err(error) => tally.note(&name, Err(error)),
        }
    }
    tally.close()?;
    ensure!(passed > 0, "no test ran");
    Ok(())
}

/// Builds the test executables and returns a name and a command for each, the slow integration tests first.
fn executables(arguments: &[&str], word: Option<&str>) -> Result<Vec<(String, Command)>> {
    let mut cargo = process::cargo();
    cargo.args(["test", "--quiet", "--no-run", "--message-format=json-render-diagnostics"]).args(arguments);
    let output = cargo.stderr(Stdio::inherit()).output().context("failed to start cargo test")?;
    ensure!(output.status.success(), "failed to build the tests");
    // Many tests wait, and with one thread the harness would not report slow tests.
    let threads = std::thread::available_parallelism().map_or(1, usize::from).max(4);
    let mut found: Vec<(bool, u64, String, Command)> = Vec::new();
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let artifact: Value = serde_json::from_str(line).unwrap_or_default();
        let Some(path) = artifact["executable"].as_str().filter(|_| artifact["profile"]["test"] == true)
        else {
            continue;
        };
        let source = Path::new(artifact["target"]["src_path"].as_str().context("a target has a source")?);
        let name = source.strip_prefix(process::root()).unwrap_or(source).display().to_string();
        let manifest = PathBuf::from(artifact["manifest_path"].as_str().context("a target has a manifest")?);
        let package = manifest.with_file_name("");
        let mut command = Command::new(path);
        command.arg(format!("--test-threads={threads}")).args(word);
        command.env("CARGO_MANIFEST_DIR", &package).current_dir(package);
        found.push((artifact["target"]["kind"][0] == "test", std::fs::metadata(path)?.len(), name, command));
    }
    found.sort_by_key(|(is_integration, size, ..)| std::cmp::Reverse((*is_integration, *size)));
    Ok(found.into_iter().map(|(_, _, name, command)| (name, command)).collect())
}

/// Runs a test executable and returns the number of passed tests. An error contains everything but the passing tests.
fn supervise(command: Command, limit: Duration) -> Result<usize> {
    let (mut child, lines) = pool::spawn_merged(command)?;
    let (mut passed, mut shown) = (None, String::new());
    let mut slow: HashMap<String, Instant> = HashMap::new();
    let (mut last_output, mut exited) = (Instant::now(), None);
    loop {
        match lines.recv_timeout(Duration::from_millis(100)) {
            Ok(line) => {
                last_output = Instant::now();
                if let Some(count) = passed_in(&line) {
                    *passed.get_or_insert(0) += count;
                }
                let test = line.strip_prefix("test ").unwrap_or_default();
                if let Some((name, _)) = test.split_once(" has been running for over") {
                    slow.insert(name.to_owned(), last_output);
                } else if let Some((name, _)) = test.split_once(" ... ") {
                    slow.remove(name.trim_end_matches(" - should panic"));
                }
                if !line.is_empty() && !line.ends_with("... ok") {
                    shown += &format!("\n{line}");
                }
            }
            // A process that a test left behind may keep the pipe open.
            Err(RecvTimeoutError::Timeout)
                if child.try_wait()?.is_some()
                    && exited.get_or_insert_with(Instant::now).elapsed() > pool::LAST_OUTPUT =>
            {
                break;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        let hanging = slow.iter().find(|(_, since)| since.elapsed() > limit).map(|(name, _)| name.as_str());
        if let Some(name) = hanging.or((last_output.elapsed() > limit).then_some("the executable")) {
            child.kill()?;
            child.wait()?;
            bail!("{name} hangs; it was stopped, with the remaining tests of its executable{shown}");
        }
    }
    let status = child.wait()?;
    ensure!(status.success(), "{status}{shown}");
    passed.with_context(|| format!("it has exited without a test result{shown}"))
}

/// Parses `test result: ok. 12 passed; 0 failed; ...`.
fn passed_in(line: &str) -> Option<usize> {
    line.split_once("test result: ")?.1.split_once(" passed")?.0.rsplit(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn harness(script: &str, limit: Duration) -> Result<usize> {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        supervise(command, limit)
    }

    #[test]
    fn passed_tests_are_counted() {
        let script =
            "echo 'test result: ok. 31 passed; 0 failed'; echo 'test result: ok. 2 passed; 0 failed'";
        assert_eq!(harness(script, LIMIT).unwrap(), 33);
    }

    #[test]
    fn an_exit_without_a_result_is_a_failure() {
        assert!(harness("echo 'test a ... ok'", LIMIT).is_err());
        assert_eq!(harness("echo 'test result: ok. 0 passed; 0 failed'", LIMIT).unwrap(), 0);
    }

    #[test]
    fn a_failure_shows_the_failed_test() {
        let error = harness("echo 'test a ... ok'; echo 'test b ... FAILED'; exit 101", LIMIT).unwrap_err();
        assert_eq!(error.to_string(), "exit status: 101\ntest b ... FAILED");
    }

    #[test]
    fn a_hanging_test_is_named_while_others_pass() {
        let script = "slow='has been running for over 60 seconds'
            printf 'test a %s\\ntest a ... ok\\ntest b::c %s\\n' \"$slow\" \"$slow\"
            while echo 'test d ... ok'; do sleep 0.05; done";
        let error = harness(script, Duration::from_secs(5)).unwrap_err();
        assert!(error.to_string().starts_with("b::c hangs"), "{error}");
    }
}
