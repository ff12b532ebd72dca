//! Buffered standard output that is locked once and tolerates a closed pipe.

use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write};
use std::process::ExitCode;

use super::Stop;
use crate::stdio::without_controls;

/// Standard output of a tool.
pub struct Out {
    to: To,
    /// Whether control characters are replaced. Only a terminal needs that; pipes and files get the exact bytes.
    replaces_controls: bool,
}

enum To {
    Stdout(BufWriter<StdoutLock<'static>>),
    Memory(Vec<u8>),
}

impl Out {
    pub(super) fn new() -> Out {
        Out {
            to: To::Stdout(BufWriter::with_capacity(64 * 1024, io::stdout().lock())),
            replaces_controls: io::stdout().is_terminal(),
        }
    }

    /// Creates an in-memory output for tests.
    pub fn new_for_test() -> Out {
        Out { to: To::Memory(Vec::new()), replaces_controls: false }
    }

    /// Writes the exact bytes to a terminal too. For tools whose output is the content of records.
    pub fn keep_controls(&mut self) {
        self.replaces_controls = false;
    }

    /// Returns the bytes written to an in-memory output.
    pub fn into_test(self) -> Vec<u8> {
        match self.to {
            To::Memory(bytes) => bytes,
            To::Stdout(_) => Vec::new(),
        }
    }

    /// Prints the final messages, flushes and returns the exit status.
    pub(super) fn end(mut self, ended: Result<(), Stop>) -> ExitCode {
        let stop = ended.err().unwrap_or_else(|| Stop::quiet(0));
        let mut written = Ok(());
        if !stop.out.is_empty() {
            written = writeln!(self, "{}", stop.out);
        }
        // Standard output first, so that the two are in order on a terminal.
        let flushed = written.and_then(|()| self.flush());
        if !stop.err.is_empty() {
            let _ = writeln!(io::stderr(), "{}", without_controls(&stop.err));
        }
        match flushed {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                let _ = writeln!(io::stderr(), "cannot write to standard output: {error}");
                ExitCode::from(stop.code.max(1))
            }
            _ => ExitCode::from(stop.code),
        }
    }
}

impl Write for Out {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let to: &mut dyn Write = match &mut self.to {
            To::Stdout(to) => to,
            To::Memory(to) => to,
        };
        if !self.replaces_controls {
            return to.write(bytes);
        }
        to.write_all(without_controls(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.to {
            To::Stdout(to) => to.flush(),
            To::Memory(to) => to.flush(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_sequences_reach_a_pipe_but_not_a_terminal() {
        let written = |replaces_controls| {
            let mut out = Out { replaces_controls, ..Out::new_for_test() };
            out.write_all("é\t\x1b]0;x\x07\u{9b}\r\n".as_bytes()).unwrap();
            String::from_utf8(out.into_test()).unwrap()
        };
        assert_eq!(written(true), "é\t\u{fffd}]0;x\u{fffd}\u{fffd}\u{fffd}\n");
        assert_eq!(written(false), "é\t\x1b]0;x\x07\u{9b}\r\n");
    }
}
