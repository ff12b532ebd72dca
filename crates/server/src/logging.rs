//! Log lines in Kafka's pattern, `[2026-11-21 10:11:12,345] INFO text (target)`, to standard output, a file, or both.

use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ottla_tools::eprintln;
use time::{OffsetDateTime, UtcOffset};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

/// The destinations of log lines.
#[derive(Clone)]
struct Out {
    file: Option<Arc<Mutex<File>>>,
    stdout: bool,
}

/// Initializes logging and the panic hook. `OTTLA_LOG` is a filter in the syntax of `RUST_LOG`; the default
/// is `info`.
///
/// Call this before starting threads: the local time zone can only be determined in a single-threaded
/// process.
pub(crate) fn start(file: Option<&Path>, stdout: bool) -> io::Result<()> {
    let file = file.map(open).transpose()?.map(|f| Arc::new(Mutex::new(f)));
    let offset = UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC);
    let lines = tracing_subscriber::fmt::layer();
    let lines = lines.event_format(Pattern { offset }).with_writer(Out { file, stdout });
    let filter = filter(std::env::var("OTTLA_LOG").ok().as_deref());
    tracing_subscriber::registry().with(lines).with(filter).init();
    std::panic::set_hook(Box::new(|panic| {
        // A panic means a broken invariant, so no thread can trust the state in memory. Aborting leaves no
        // clean-shutdown marker, so the next start recovers the logs, and the service manager sees a failure.
        tracing::error!("panic: {panic}");
        eprintln!("ottla: panic: {panic}");
        std::process::abort();
    }));
    Ok(())
}

/// Parses a log filter such as `debug` or `ottla_broker=debug,info`. A missing or invalid filter means
/// `info`.
fn filter(spec: Option<&str>) -> Targets {
    let spec = spec.map(str::trim).filter(|spec| !spec.is_empty());
    let filter = spec.and_then(|spec| {
        let parts = spec.split(',').map(str::trim);
        // A level for `ottla_broker` also applies to the replica and controller crates, unless the filter
        // names those itself.
        let of_broker = parts.filter_map(|part| part.strip_prefix("ottla_broker"));
        let of_broker = of_broker.filter(|level| level.is_empty() || level.starts_with('='));
        let of_joins = of_broker.map(|level| format!("ottla_replica{level},ottla_controller{level},"));
        format!("{}{spec}", of_joins.collect::<String>()).parse().ok()
    });
    filter.unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO))
}

fn open(path: &Path) -> io::Result<File> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir)?;
    }
    OpenOptions::new().create(true).append(true).open(path)
}

/// Returns the path of `server.log` in the first writable directory, or of `server-NODE_ID.log` if another
/// process has locked that file.
pub(crate) fn file_in(dirs: &[PathBuf], node_id: i32) -> Option<PathBuf> {
    for dir in dirs {
        let path = dir.join("server.log");
        let Ok(file) = open(&path) else { continue };
        let taken = rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive).is_err();
        if !taken {
            // The lock is held until the process exits, so that a second node of the same installation uses
            // another file.
            std::mem::forget(file);
            return Some(path);
        }
        return Some(dir.join(format!("server-{node_id}.log")));
    }
    None
}

impl<'w> MakeWriter<'w> for Out {
    type Writer = Out;
    fn make_writer(&'w self) -> Out {
        self.clone()
    }
}

impl Write for Out {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // Errors are ignored: the node must keep running if the disk is full or standard output is closed,
        // and reporting an error would only produce another log line.
        if let Some(Ok(mut file)) = self.file.as_ref().map(|file| file.lock()) {
            let _ = file.write_all(line);
        }
        if self.stdout {
            let _ = io::stdout().lock().write_all(line);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Pattern {
    offset: UtcOffset,
}

impl<S, N> FormatEvent<S, N> for Pattern
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let now = OffsetDateTime::now_utc().to_offset(self.offset);
        let (date, clock) = (now.date(), now.time());
        write!(
            out,
            "[{:04}-{:02}-{:02} {:02}:{:02}:{:02},{:03}] {} ",
            date.year(),
            u8::from(date.month()),
            date.day(),
            clock.hour(),
            clock.minute(),
            clock.second(),
            clock.millisecond(),
            event.metadata().level()
        )?;
        let mut text = Text { out: &mut out, result: Ok(()) };
        event.record(&mut text);
        text.result?;
        writeln!(out, " ({})", event.metadata().target())
    }
}

/// A visitor that writes the message, followed by the other fields as ` name=value`.
struct Text<'o, 'w> {
    out: &'o mut Writer<'w>,
    result: fmt::Result,
}

impl Visit for Text<'_, '_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = match field.name() {
            "message" => format!("{value:?}"),
            name => format!(" {name}={value:?}"),
        };
        self.result = self.result.and(self.out.write_str(&escape(&text)));
    }
}

/// Escapes control characters. Messages contain names that clients choose, which must not control a terminal
/// or forge a log entry.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '[' if escaped.ends_with('\n') => escaped.push_str(" ["),
            '\n' | '\t' => escaped.push(character),
            _ if character.is_control() => escaped.extend(character.escape_default()),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;

    #[test]
    fn a_name_cannot_control_a_terminal_or_forge_an_entry() {
        assert_eq!(escape("group \u{1b}[2J\r주문\n[2026] INFO"), "group \\u{1b}[2J\\r주문\n [2026] INFO");
    }

    #[test]
    fn a_filter_is_a_level_or_one_for_each_part() {
        let of = |spec, target, level| filter(spec).would_enable(target, &level);
        for nothing in [None, Some(""), Some("ottla_broker=loud")] {
            assert!(of(nothing, "ottla_broker", Level::INFO) && !of(nothing, "ottla_broker", Level::DEBUG));
        }
        assert!(of(Some("debug"), "ottla_log", Level::DEBUG));
        let parts = Some("ottla_broker=debug,info");
        assert!(of(parts, "ottla_broker::node", Level::DEBUG) && !of(parts, "ottla_log", Level::DEBUG));
        assert!(of(parts, "ottla_log", Level::INFO));
        assert!(of(parts, "ottla_replica", Level::DEBUG) && of(parts, "ottla_controller", Level::DEBUG));
        let quiet = Some("ottla_broker=debug,ottla_replica=warn");
        assert!(of(quiet, "ottla_controller", Level::DEBUG) && !of(quiet, "ottla_replica", Level::INFO));
    }
}
