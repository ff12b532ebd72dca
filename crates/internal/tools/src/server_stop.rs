//! `kafka-server-stop`: sends SIGTERM to the servers on this machine, which starts a controlled shutdown.
//!
//! Like Kafka's script, it finds them by `kafka.Kafka` in their command line and stops all of them unless a
//! filter is given. Unlike the script, it prints which servers it stops.

use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use ottla_cli::args::server::override_argument;
use ottla_config::Properties;
use ottla_security::jvm::JvmOptions;
use rustix::process::{Pid, Signal, kill_process};

/// Stop the Kafka servers on this machine.
#[derive(Debug, Parser)]
#[command(name = "kafka-server-stop")]
struct Arguments {
    /// Stop only servers with this role: broker or controller.
    #[arg(long)]
    process_role: Option<String>,
    /// Stop only the server with this node ID.
    #[arg(long)]
    node_id: Option<i32>,
}

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    let name = OsString::from("kafka-server-stop");
    let filter = match Arguments::try_parse_from(std::iter::once(&name).chain(args)) {
        Ok(filter) => filter,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { ExitCode::from(1) } else { ExitCode::SUCCESS };
        }
    };
    let servers: Vec<Server> = servers().into_iter().filter(|server| server.matches(&filter)).collect();
    if servers.is_empty() {
        match (&filter.process_role, filter.node_id) {
            (None, None) => println!("No kafka server to stop"),
            (role, id) => {
                let role = role.as_deref().map_or(String::new(), |r| format!(" with role {r}"));
                let id = id.map_or(String::new(), |id| format!(" with node id {id}"));
                println!("No kafka server{role}{id} to stop");
            }
        }
        return ExitCode::from(1);
    }
    let mut code = ExitCode::SUCCESS;
    for server in servers {
        match kill_process(server.pid, Signal::TERM) {
            Ok(()) => println!("stopping {server}"),
            Err(error) => {
                eprintln!("cannot stop {server}: {error}");
                code = ExitCode::from(1);
            }
        }
    }
    code
}

pub(crate) struct Server {
    pid: Pid,
    file: Option<PathBuf>,
    working_dir: PathBuf,
    /// The program and its arguments before the main class.
    launcher: Vec<String>,
    pub(crate) overrides: Vec<(String, String)>,
    /// The configuration file with the command-line overrides, if the file is still readable.
    config: Option<Properties>,
}

/// `node 1 (pid 4711, /etc/kafka/server.properties)`.
impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node_id() {
            Some(id) => write!(f, "node {id}")?,
            None => write!(f, "a server")?,
        }
        write!(f, " (pid {}", self.pid.as_raw_nonzero())?;
        self.file.as_ref().map_or(Ok(()), |file| write!(f, ", {}", file.display()))?;
        f.write_str(")")
    }
}

impl Server {
    pub(crate) fn environment(&self) -> io::Result<Vec<(OsString, OsString)>> {
        ottla_platform::process_environment(self.pid.as_raw_nonzero().get().cast_unsigned())
    }

    /// Returns the JVM options that apply to it. `variable` returns its environment variables.
    pub(crate) fn jvm_options(&self, variable: &dyn Fn(&str) -> Option<String>) -> JvmOptions {
        match self.runs("ottla") {
            true => JvmOptions::of_scripts(variable, &self.working_dir),
            false => JvmOptions::of_process(&self.launcher, variable, &self.working_dir),
        }
    }

    fn runs(&self, program: &str) -> bool {
        self.launcher.first().is_some_and(|path| Path::new(path).ends_with(program))
    }

    fn node_id(&self) -> Option<i32> {
        self.config.as_ref()?.get("node.id")?.trim().parse().ok()
    }

    fn matches(&self, filter: &Arguments) -> bool {
        let roles = self.config.as_ref().and_then(|config| config.get("process.roles")).unwrap_or_default();
        let has = |filter: &String| roles.split(',').any(|role| role.trim() == filter);
        filter.process_role.as_ref().is_none_or(has)
            && filter.node_id.is_none_or(|id| self.node_id() == Some(id))
    }
}

/// Finds the server that was started with this configuration file. A wrapper such as `sudo` has the same arguments, but
/// another environment.
pub(crate) fn server_of(file: &Path) -> Option<Server> {
    let file = file.canonicalize().ok()?;
    servers()
        .into_iter()
        .filter(|server| server.file.as_ref().is_some_and(|it| it.canonicalize().is_ok_and(|it| it == file)))
        .max_by_key(|server| server.runs("java") || server.runs("ottla"))
}

/// Finds every process with the argument `kafka.Kafka`, including Apache Kafka's.
fn servers() -> Vec<Server> {
    let mut servers = Vec::new();
    for process in ottla_platform::processes_with_argument("kafka.Kafka") {
        let words = process.arguments;
        let Some(at) = words.iter().position(|w| w == "kafka.Kafka") else { continue };
        let Some(pid) = i32::try_from(process.pid).ok().and_then(Pid::from_raw) else { continue };
        let base = process.working_dir.unwrap_or_default();
        let mut file: Option<PathBuf> = None;
        let mut overrides = Vec::new();
        let mut rest = words[at + 1..].iter();
        while let Some(word) = rest.next() {
            match word.as_str() {
                word if let Some(pair) = override_argument(word, || rest.next().cloned()) => {
                    // To Apache Kafka, a key alone has an empty value.
                    let (key, value) = pair.split_once('=').unwrap_or((&pair, ""));
                    overrides.push((key.trim().to_owned(), value.to_owned()));
                }
                "-name" => drop(rest.next()),
                word if word.is_empty() || word.starts_with('-') => {}
                word => file = file.or_else(|| Some(base.join(word))),
            }
        }
        let bytes = file.as_ref().and_then(|file| std::fs::read(file).ok());
        let mut config = bytes.and_then(|bytes| Properties::parse("", &bytes).ok());
        if let Some(config) = &mut config {
            overrides.iter().for_each(|(key, value): &(String, String)| config.push(key, value));
        }
        servers.push(Server {
            pid,
            file,
            working_dir: base,
            launcher: words[..at].to_vec(),
            overrides,
            config,
        });
    }
    servers
}
