//! Reads user-supplied files (JSON plans, CSV offsets, payloads) as spreadsheets, editors and shells save
//! them. Each reader is as lenient as Apache Kafka's.

use encoding_rs::{Encoding, UTF_8};
pub use ottla_config::text::UTF8_MARK;
use ottla_config::text::{self, DecodeError};
use serde_json::{Deserializer, Value};

use crate::runtime::ToolException;

/// Reads a text file.
pub fn read(path: &str) -> Result<String, ToolException> {
    let bytes = bytes(path)?;
    text::decode(&bytes).map(|text| text.into_owned()).map_err(|error| no_text(path, &error))
}

/// Reads a JSON file. Invalid text after the first JSON value is ignored.
pub fn read_json(path: &str) -> Result<String, ToolException> {
    let bytes = bytes(path)?;
    text::decode(&bytes).map(|text| text.into_owned()).or_else(|error| match first_json(&error.readable) {
        Ok(_) => Ok(error.readable),
        Err(_) => Err(no_text(path, &error)),
    })
}

/// Parses the first JSON value and ignores the rest, as Jackson does.
pub fn first_json(text: &str) -> serde_json::Result<Value> {
    // If there is no value, return the error for empty input.
    Deserializer::from_str(text).into_iter().next().unwrap_or_else(|| serde_json::from_str(text))
}

/// Returns the non-empty lines of a CSV file with their 1-based numbers. Skips a leading `sep=` line and
/// lines with only separators or Ctrl-Z. A line break inside a quoted field does not end the line.
pub fn csv_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let ends = if text.contains('\n') { '\n' } else { '\r' };
    let (mut is_quoted, mut may_open) = (false, true);
    let is_end = move |c: char| {
        // A quote opens at the start of a field, or directly after a closing one: `""` stands for a quote.
        let closes = is_quoted && c == '"';
        is_quoted = if c == '"' { !is_quoted && may_open } else { is_quoted };
        may_open = closes || [',', ';', '\t', ends].contains(&c);
        c == ends && !is_quoted
    };
    let lines = text.split(is_end).scan(0, move |next, line| {
        let at = *next;
        *next += 1 + line.matches(ends).count();
        Some((at, line.trim_end_matches('\r')))
    });
    let says = |line: &str| !line.trim_matches([',', ';', '\u{1a}']).trim().is_empty();
    lines
        .filter(move |(at, line)| says(line) && !(*at == 0 && line.starts_with("sep=")))
        .map(|(at, line)| (at + 1, line))
}

/// Detects the column separator of a line: comma, semicolon or tab. Topic names contain none of them.
pub fn separator(line: &str) -> char {
    let parts = |other: &char| !line.contains(',') && line.matches(*other).count() > 1;
    [';', '\t'].into_iter().find(parts).unwrap_or(',')
}

/// The byte-order mark at the start of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Beginning {
    /// No byte-order mark.
    Text,
    /// A UTF-8 byte-order mark, as written by Notepad.
    Marked,
    /// A UTF-16 byte-order mark. The lines cannot be used as they are.
    Wide,
    /// More bytes are needed to decide.
    Unknown,
}

impl Beginning {
    /// Detects the byte-order mark from the first bytes.
    pub fn of(bytes: &[u8]) -> Beginning {
        match Encoding::for_bom(bytes) {
            Some((encoding, _)) if encoding == UTF_8 => Beginning::Marked,
            Some(_) => Beginning::Wide,
            // No mark has an ASCII character, so a short line that is typed does not wait for more.
            None if bytes.len() < UTF8_MARK.len() && !bytes.iter().any(u8::is_ascii) => Beginning::Unknown,
            None => Beginning::Text,
        }
    }
}

fn bytes(path: &str) -> Result<Vec<u8>, ToolException> {
    std::fs::read(path).map_err(|error| {
        unread(path)
            .caused(&format!("    cause: {error}\n    next: check the path that was given for the file"))
    })
}

fn no_text(path: &str, error: &DecodeError) -> ToolException {
    unread(path).caused(&format!("    cause: line {}: {}", error.line(), error.advice(path)))
}

fn unread(path: &str) -> ToolException {
    ToolException::new("java.io.IOException", format!("Unable to read file {path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(bytes: &[u8]) -> (tempfile::NamedTempFile, String) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, bytes).expect("a file");
        let path = file.path().display().to_string();
        (file, path)
    }

    #[test]
    fn the_first_value_of_a_plan_counts() {
        for rest in
            ["", "\n\nProposed partition reassignment configuration\n", "}", "{\"a\":2}", "\u{1a}", "x"]
        {
            assert_eq!(first_json(&format!(" {{\"a\":1}}{rest}")).expect(rest)["a"], 1);
        }
        assert!(first_json("").is_err() && first_json("  ").is_err() && first_json("{\"a\":1,}").is_err());
    }

    #[test]
    fn plans_are_read_as_they_were_saved() {
        let plan = "{\"a\":\"é\"}";
        let wide: Vec<u8> = format!("\u{feff}{plan}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in
            [wide, format!("\u{feff}{plan}\r\n").into_bytes(), [plan.as_bytes(), b"\n\xb0\xa1"].concat()]
        {
            let (_file, path) = saved(&bytes);
            assert_eq!(first_json(&read_json(&path).expect("text")).expect("JSON")["a"], "é");
        }
        let (_file, path) = saved(b"{\n\"a\":\"\xe9\"}");
        let thrown = read_json(&path).expect_err("ISO-8859-1");
        assert!(thrown.causes.contains("line 2") && thrown.causes.contains("UTF-8"), "{thrown:?}");
        assert_eq!(read(&path), Err(thrown));
    }

    #[test]
    fn a_stream_shows_how_it_was_saved_as_soon_as_it_can() {
        use Beginning::*;
        for (bytes, beginning) in [
            (&b""[..], Unknown),
            (b"\xef\xbb", Unknown),
            (b"\xff", Unknown),
            (b"\xef\xbb\xbfk", Marked),
            (b"\xff\xfek\0", Wide),
            (b"\xfe\xff\0k", Wide),
            (b"\n", Text),
            (b"\xef\xbb\n", Text),
        ] {
            assert_eq!(Beginning::of(bytes), beginning, "{bytes:?}");
        }
    }

    #[test]
    fn lines_of_a_spreadsheet() {
        let lines: Vec<(usize, &str)> = csv_lines("t,0,5\r\n,,\r\n\r\nt,1,6,\r\n\u{1a}").collect();
        assert_eq!(lines, [(1, "t,0,5"), (4, "t,1,6,")]);
        assert_eq!(csv_lines("t,0,5\rt,1,6\r").count(), 2);
        assert_eq!(csv_lines("sep=;\r\nt;0;5").collect::<Vec<_>>(), [(2, "t;0;5")]);
        assert_eq!(
            (separator("t;0;5"), separator("t\t0\t5"), separator("t"), separator("t,0;5;6")),
            (';', '\t', ',', ',')
        );
    }
}
