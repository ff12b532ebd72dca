//! The harness of every tool: arguments, buffered output, error reporting and the exit status.
//!
//! A tool is a plain function. It does network I/O inside [`block_on`], which creates a single-threaded
//! runtime on demand, so `--help` does not pay for one.

mod connect;
pub mod elsewhere;
mod exception;
mod explain;
pub mod java;
mod kubernetes;
mod lines;
mod out;
mod starting;

use std::ffi::OsString;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::sync::OnceLock;

pub use connect::{
    connect, connect_controllers, connect_either, open, open_either, properties, use_jaas_file,
};
pub use exception::{Reason, ToolException};
pub use explain::{causes, failure};
pub use lines::{deprecated, java_list, log, table, warn};
pub use out::Out;
pub use starting::{start_of, start_of_stock};

/// The Apache Kafka version whose tools these match.
pub const KAFKA_VERSION: &str = "4.3.1";

static TOOL: OnceLock<String> = OnceLock::new();

/// The name of the tool that runs in this process, for messages.
pub fn tool_name() -> String {
    TOOL.get().cloned().unwrap_or_else(|| "kafka-tool".into())
}

/// An early exit or failure of a tool: the exit status and the final output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stop {
    /// The exit code.
    pub code: u8,
    /// The text to print to standard output.
    pub out: String,
    /// The text to print to standard error.
    pub err: String,
}

impl Stop {
    /// Exits with `code` and prints nothing.
    pub fn quiet(code: u8) -> Stop {
        Stop { code, out: String::new(), err: String::new() }
    }

    /// Prints a message to standard error and exits with status 1.
    pub fn error(message: impl std::fmt::Display) -> Stop {
        Stop { code: 1, out: String::new(), err: message.to_string() }
    }

    /// Prints a message to standard output and exits with status 1, as some of Kafka's tools do for errors.
    pub fn on_stdout(message: impl std::fmt::Display) -> Stop {
        Stop { code: 1, out: message.to_string(), err: String::new() }
    }

    /// Appends a line to the standard error text, unless it is empty.
    pub fn and_err(mut self, more: impl std::fmt::Display) -> Stop {
        let more = more.to_string();
        if !more.is_empty() {
            if !self.err.is_empty() {
                self.err.push('\n');
            }
            self.err.push_str(&more);
        }
        self
    }
}

impl From<io::Error> for Stop {
    /// A closed pipe is a silent success, as in Java, where `System.out` ignores it.
    fn from(error: io::Error) -> Stop {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Stop::quiet(0),
            _ => Stop::error(error),
        }
    }
}

/// Runs a tool with the arguments it was given.
pub fn tool(
    name: &str,
    args: &[OsString],
    tool: impl FnOnce(&[String], &mut Out) -> Result<(), Stop>,
) -> ExitCode {
    let _ = TOOL.set(name.to_owned());
    let mut texts = Vec::with_capacity(args.len());
    for arg in args {
        match arg.to_str() {
            Some(text) => texts.push(text.to_owned()),
            None => {
                eprintln!("an argument is not UTF-8: {}", arg.to_string_lossy());
                return ExitCode::from(1);
            }
        }
    }
    let mut out = Out::new();
    let ended = tool(&texts, &mut out);
    out.end(ended)
}

/// Runs a future on a new single-threaded runtime. Ctrl-C terminates the process unless the future handles
/// it.
pub fn block_on<F: Future>(future: F) -> F::Output {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime =
        runtime.unwrap_or_else(|error| panic!("tool-1: failed to create the async runtime: {error}"));
    // Erase the type, so that the runtime code is compiled once for all tools.
    let future: Pin<&mut dyn Future<Output = F::Output>> = pin!(future);
    runtime.block_on(future)
}
