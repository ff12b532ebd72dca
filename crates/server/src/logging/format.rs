//! Formats an event in Kafka's pattern, `[2026-11-21 10:11:12,345] INFO text (logger)`, or as one line of JSON.

use std::fmt::{self, Write as _};

use serde_json::{Map, Value, json};
use time::{OffsetDateTime, UtcOffset};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::names;

/// The limit of a message or a field. Clients choose some of their contents.
const MAX_FIELD_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Json,
}

pub(super) struct Lines {
    pub(super) format: Format,
    /// The time zone of text lines. JSON lines are in UTC.
    pub(super) offset: UtcOffset,
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let (now, level) = (OffsetDateTime::now_utc(), event.metadata().level());
        let logger = names::logger_of(event.metadata().target());
        if self.format == Format::Json {
            let mut line = json!({
                "timestamp": timestamp(now, 'T', '.') + "Z",
                "level": level.as_str(),
                "logger": logger,
                "thread": std::thread::current().name().unwrap_or_default(),
                "message": fields.message,
            });
            if !fields.others.is_empty() {
                line["fields"] = Value::Object(fields.others);
            }
            return writeln!(out, "{}", escape(&line.to_string()));
        }
        let time = timestamp(now.to_offset(self.offset), ' ', ',');
        write!(out, "[{time}] {level} {}", escape(&fields.message))?;
        for (name, value) in &fields.others {
            match value {
                Value::String(text) => write!(out, " {name}={}", escape(text))?,
                other => write!(out, " {name}={other}")?,
            }
        }
        writeln!(out, " ({logger})")
    }
}

fn timestamp(at: OffsetDateTime, before_time: char, before_millis: char) -> String {
    let (year, month, day) = (at.year(), u8::from(at.month()), at.day());
    let (hour, minute, second, millis) = at.to_hms_milli();
    format!(
        "{year:04}-{month:02}-{day:02}{before_time}{hour:02}:{minute:02}:{second:02}{before_millis}{millis:03}"
    )
}

#[derive(Default)]
struct Fields {
    message: String,
    others: Map<String, Value>,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = limited(format_args!("{value:?}"));
        match field.name() {
            "message" => self.message = text,
            name => _ = self.others.insert(name.to_owned(), text.into()),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.others.insert(field.name().to_owned(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.others.insert(field.name().to_owned(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.others.insert(field.name().to_owned(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.others.insert(field.name().to_owned(), value.into());
    }
}

/// Formats at most [`MAX_FIELD_BYTES`] of a value, and marks a cut.
fn limited(value: fmt::Arguments<'_>) -> String {
    #[derive(Default)]
    struct Limited {
        text: String,
        omitted: usize,
    }
    impl fmt::Write for Limited {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let free = if self.omitted > 0 { 0 } else { MAX_FIELD_BYTES - self.text.len() };
            let kept = part.floor_char_boundary(free);
            self.text.push_str(&part[..kept]);
            self.omitted += part.len() - kept;
            Ok(())
        }
    }
    let mut out = Limited::default();
    let _ = out.write_fmt(value);
    if out.omitted > 0 { format!("{}... ({} more bytes)", out.text, out.omitted) } else { out.text }
}

/// Escapes control characters. Messages contain names that clients choose, which must not control a terminal
/// or forge a log entry. Valid JSON stays valid.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '[' if escaped.ends_with('\n') => escaped.push_str(" ["),
            '\n' | '\t' => escaped.push(character),
            '\0'..' ' => escaped.extend(character.escape_default()),
            // JSON allows these unescaped, so they get JSON's escape.
            _ if character.is_control() => _ = write!(escaped, "\\u{:04x}", u32::from(character)),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_control_a_terminal_or_forge_an_entry() {
        assert_eq!(escape("group \u{1b}[2J\r주문\n[2026] INFO"), "group \\u{1b}[2J\\r주문\n [2026] INFO");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let value = json!({"clientId": "\u{1b}\u{7f}\u{9b}\n[\"주문"});
        let line = escape(&value.to_string());
        assert!(!line.contains(char::is_control));
        assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        let (long, end) = ("주".repeat(MAX_FIELD_BYTES / 3 + 1), String::from("x"));
        assert!(limited(format_args!("{long}{end}")).ends_with("주... (4 more bytes)"));
    }
}
