//! The process's `tracing` subscriber: levels per logger, text or JSON lines, and their destinations.
//!
//! An event passes the filter of `levels`, is formatted on the calling thread by `format`, and is queued for
//! each destination by `appender`. Only the destination's own thread waits for a disk or a pipe.

mod appender;
mod file;
mod format;
mod levels;
mod log4j_file;
mod names;
mod settings;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use ottla_broker::{LogLevel, LoggingController};
use ottla_cli::eprintln;
use time::UtcOffset;
use tracing::warn;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

use appender::{Appender, Appenders};
use file::LogFile;
use format::Lines;
use levels::Levels;
use settings::Settings;

/// How long an exit waits for a destination that does not accept its lines.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a panic. It is shorter because the other threads keep running in the meantime.
const PANIC_TIMEOUT: Duration = Duration::from_secs(2);

static APPENDERS: OnceLock<Appenders> = OnceLock::new();

/// Changes the filter. Each change rebuilds the interest that `tracing` caches in every callsite, so a disabled
/// event never reaches the filter.
#[derive(Clone)]
struct LevelsHandle(reload::Handle<Levels, Registry>);

impl LevelsHandle {
    fn modify(&self, change: impl FnOnce(&mut Levels)) {
        // This fails only if the subscriber is gone, and the global one never is.
        let _ = self.0.modify(change);
    }
}

impl LoggingController for LevelsHandle {
    fn loggers(&self) -> BTreeMap<String, LogLevel> {
        self.0.with_current(Levels::loggers).unwrap_or_default()
    }

    fn set_levels(&self, changes: &BTreeMap<String, Option<LogLevel>>) {
        self.modify(|levels| levels.alter(changes));
    }
}

/// Starts logging for a server: to standard output and, unless `OTTLA_LOG_FILE` is `off`, to a file in the
/// first writable one of `dirs`. Returns that directory. `console` is the file that standard output was
/// redirected to by `-daemon`, which is rotated too.
///
/// Call this or [`start`] once, before starting threads: the local time zone can only be determined in a
/// single-threaded process.
pub(crate) fn start_server(
    dirs: &[PathBuf],
    node_id: i32,
    console: Option<&Path>,
) -> io::Result<Option<PathBuf>> {
    let settings = Settings::from_environment()?;
    let file = if settings.to_file { LogFile::first_in(dirs, node_id, settings.rotation)? } else { None };
    let dir = file.as_ref().and_then(|file| file.path().parent()).map(Path::to_owned);
    let console = match console {
        Some(path) => file_destination(LogFile::console(path, settings.rotation)?),
        None => stdout_destination()?,
    };
    install(settings, file.map(file_destination).into_iter().chain([console]).collect())?;
    Ok(dir)
}

/// Starts logging to the given destinations.
pub(crate) fn start(file: Option<&Path>, stdout: bool) -> io::Result<()> {
    let settings = Settings::from_environment()?;
    let file = file.map(|path| LogFile::open(path, settings.rotation)).transpose()?.map(file_destination);
    let stdout = stdout.then(stdout_destination).transpose()?;
    install(settings, file.into_iter().chain(stdout).collect())
}

/// A destination's name in messages, and its writer.
type Destination = (String, Box<dyn io::Write + Send>);

fn file_destination(file: LogFile) -> Destination {
    (file.path().display().to_string(), Box::new(file))
}

fn stdout_destination() -> io::Result<Destination> {
    // A duplicate, so that a blocked write does not hold the lock of `io::stdout`.
    let stdout = std::fs::File::from(io::stdout().as_fd().try_clone_to_owned()?);
    Ok(("standard output".to_owned(), Box::new(stdout)))
}

fn install(settings: Settings, destinations: Vec<Destination>) -> io::Result<()> {
    let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
    let appenders = destinations.into_iter().map(|(name, writer)| Appender::start(name, writer));
    let appenders = Appenders::new(appenders.collect::<io::Result<_>>()?);
    let appenders = APPENDERS.get_or_init(|| appenders).clone();
    let (filter, handle) = reload::Layer::new(settings.levels);
    let lines = Lines { format: settings.format, offset };
    let lines = tracing_subscriber::fmt::layer().event_format(lines).with_writer(appenders);
    tracing_subscriber::registry().with(filter).with(lines).init();
    std::panic::set_hook(Box::new(|panic| {
        if ottla_broker::is_panic_caught() {
            return tracing::error!("panic, which fails one request: {panic}");
        }
        // A panic means a broken invariant, so no thread can trust the state in memory. Aborting leaves no
        // clean-shutdown marker, so the next start recovers the logs, and the service manager sees a failure.
        tracing::error!("panic: {panic}");
        let deadline = Instant::now() + PANIC_TIMEOUT;
        print_error_until(format!("ottla: panic: {panic}"), deadline);
        flush_until(deadline);
        std::process::abort();
    }));
    for warning in settings.warnings {
        warn!("{warning}");
    }
    let handle = LevelsHandle(handle);
    let is_first = ottla_broker::set_logging_controller(handle.clone());
    assert!(is_first, "logging is started once");
    let Some(path) = settings.log4j_file else { return Ok(()) };
    log4j_file::watch(path, move |from_file| handle.modify(|levels| levels.reconfigure(from_file)))
}

/// Waits until the lines logged so far are written, or a few seconds if a destination is stalled.
pub(crate) fn flush() {
    flush_until(Instant::now() + EXIT_TIMEOUT);
}

fn flush_until(deadline: Instant) {
    if let Some(appenders) = APPENDERS.get() {
        appenders.flush(deadline);
    }
}

/// Calls [`flush`] when it is dropped.
pub(crate) struct FlushGuard;

impl Drop for FlushGuard {
    fn drop(&mut self) {
        flush();
    }
}

/// Prints the reason for an exit. A standard error that is not read must not keep a failed node alive.
pub(crate) fn print_error(message: String) {
    print_error_until(message, Instant::now() + EXIT_TIMEOUT);
}

fn print_error_until(message: String, deadline: Instant) {
    let (done, printed) = std::sync::mpsc::sync_channel(1);
    let copy = message.clone();
    let print = move || {
        eprintln!("{copy}");
        let _ = done.send(());
    };
    match std::thread::Builder::new().spawn(print) {
        Ok(_) => _ = printed.recv_timeout(deadline.saturating_duration_since(Instant::now())),
        Err(_) => eprintln!("{message}"),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::{Command, Stdio};

    use tracing::Level;
    use tracing::level_filters::LevelFilter;

    use super::*;

    const CHILD_DIR: &str = "OTTLA_TEST_LOGGING_DIR";

    /// The subscriber is process-wide, so the test runs itself again in a child process. Nothing reads the
    /// child's standard output or standard error.
    #[test]
    fn levels_change_and_a_panic_is_logged_although_stdout_is_stalled() {
        if let Some(dir) = std::env::var_os(CHILD_DIR) {
            log_and_panic(Path::new(&dir));
        }
        let dir = tempfile::tempdir().unwrap();
        let (_unread, pipe) = io::pipe().unwrap();
        let status = Command::new(std::env::current_exe().unwrap())
            .args(["--nocapture", "levels_change_and_a_panic_is_logged"])
            .env_clear()
            .env(CHILD_DIR, dir.path())
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .stdout(pipe.try_clone().unwrap())
            .stderr(pipe)
            .status()
            .unwrap();
        let log = std::fs::read_to_string(dir.path().join("server.log")).unwrap();
        assert_eq!(log.matches("INFO filler").count(), 5_000);
        let last = log.lines().last().unwrap();
        assert!(last.starts_with("the last words"), "{last}");
        assert_eq!(status.signal(), Some(rustix::process::Signal::ABORT.as_raw()));
    }

    fn log_and_panic(dir: &Path) -> ! {
        start(Some(&dir.join("server.log")), true).unwrap();
        for line in 0..5_000 {
            tracing::info!("filler that is larger than a pipe's buffer in total: {line}");
        }
        assert_eq!(LevelFilter::current(), LevelFilter::INFO, "DEBUG events stop at the global level");
        let (filter, handle) = reload::Layer::new(Levels::default());
        tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
            let logs_requests = || tracing::enabled!(target: "kafka.request.logger", Level::DEBUG);
            for (level, expected) in [(None, false), (Some(LogLevel::Debug), true), (None, false)] {
                let changes = [("kafka.request.logger".to_owned(), level)].into();
                LevelsHandle(handle.clone()).set_levels(&changes);
                assert_eq!(logs_requests(), expected);
            }
        });
        panic!("the last words");
    }
}
