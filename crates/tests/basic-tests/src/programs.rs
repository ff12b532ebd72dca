//! Client programs that run while nodes are restarted or swapped: idempotent producers and group members
//! (Kafka's Java client and kcat), an admin client and Kafka's tools.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::machine::Need;
use crate::peers::{self, Jars};
use crate::process::KillOnDrop;
use crate::retry::retry;
use crate::{install, process};

/// How long a program may take to exit after it is asked to stop.
const END: Duration = Duration::from_secs(90);

/// How long a tool may take; a JVM on a busy machine is slow to start.
const TOOL: Duration = Duration::from_secs(240);

/// Client connection settings: the bootstrap servers and, for a secured cluster, the properties files.
#[derive(Clone, Default)]
pub struct ClientConfig {
    pub bootstrap: String,
    /// The properties file for Java clients.
    pub java: Option<PathBuf>,
    /// The properties file for librdkafka.
    pub librdkafka: Option<PathBuf>,
}

impl<T: AsRef<str> + ?Sized> From<&T> for ClientConfig {
    fn from(bootstrap: &T) -> ClientConfig {
        ClientConfig { bootstrap: bootstrap.as_ref().to_owned(), ..ClientConfig::default() }
    }
}

/// A compiled Java test program.
pub struct Java {
    jars: Jars,
    classes: PathBuf,
    class: &'static str,
    options: Vec<String>,
}

impl Java {
    /// Compiles `Mixed.java`.
    pub fn new() -> Result<Java> {
        Java::of("mixed", "Mixed")
    }

    /// Compiles `crates/tests/system-tests/programs/DIR/CLASS.java`.
    pub fn of(dir: &str, class: &'static str) -> Result<Java> {
        Java::with(peers::install()?, dir, class)
    }

    /// As [`Java::of`], with these jars.
    pub fn with(jars: Jars, dir: &str, class: &'static str) -> Result<Java> {
        let sources = process::root().join("crates/tests/system-tests/programs").join(dir);
        let release = jars.dir.file_name().unwrap_or_default().to_string_lossy();
        let classes = process::target().join("peers/classes").join(format!("{dir}-{class}-{release}"));
        let mut recipe = String::new();
        for entry in fs::read_dir(&sources)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "java") {
                recipe.push_str(&fs::read_to_string(path)?);
            }
        }
        install::once(&classes, &recipe, || {
            let mut javac = Command::new(jars.javac());
            javac.args(["-nowarn", "-proc:none", "-d"]).arg(&classes);
            javac.arg("-sourcepath").arg(&sources);
            javac.arg("-cp").arg(jars.class_path()).arg(sources.join(format!("{class}.java")));
            process::checked(&mut javac, TOOL).map(drop)
        })?;
        Ok(Java { jars, classes, class, options: Vec::new() })
    }

    /// The same classes, run with the jars of another release.
    pub fn running_with(&self, jars: Jars) -> Java {
        Java { jars, classes: self.classes.clone(), class: self.class, options: self.options.clone() }
    }

    /// The same program, run with these JVM options too.
    pub fn with_options(self, options: &[String]) -> Java {
        Java { options: options.to_vec(), ..self }
    }

    /// Its jars and its classes.
    pub fn class_path(&self) -> String {
        format!("{}:{}", self.jars.class_path(), self.classes.display())
    }

    pub fn command(&self, client_config: impl Into<ClientConfig>, words: &[&str]) -> Command {
        let client_config = client_config.into();
        let mut java = peers::quick_java(&self.jars, &["-Xmx96M"], &self.class_path());
        java.args(&self.options).arg(self.class).arg(client_config.bootstrap).args(words);
        client_config.java.map(|file| java.env("CLIENT_CONFIG", file));
        java
    }
}

/// Returns the key and payload of a `kafka-dump-log` record line.
pub fn dumped_record(line: &str) -> Option<(&str, &str)> {
    line.strip_prefix("| offset: ")?;
    line.split_once(" key: ")?.1.split_once(" payload: ")
}

/// Runs an Apache Kafka tool and returns its standard output.
pub fn tool(name: &str, arguments: &[&str]) -> Result<String> {
    let mut tool = peers::quick_tool(&peers::install()?, name)?;
    process::checked(tool.args(arguments), TOOL)
}

/// Runs a preferred leader election for all partitions.
pub fn elect_preferred(bootstrap: &str) -> Result<()> {
    let arguments =
        ["--bootstrap-server", bootstrap, "--election-type", "preferred", "--all-topic-partitions"];
    tool("kafka-leader-election", &arguments).map(drop)
}

/// Runs a command that must exit with status 1 and print each of `words` on either stream.
pub fn expect_failure(command: &mut Command, words: &[&str]) -> Result<()> {
    let output = process::capture(command, Duration::from_secs(60))?;
    ensure!(
        output.status.code() == Some(1),
        "expected exit status 1, got {}{}",
        output.status,
        output.tail()
    );
    let all = format!("{}{}", output.stdout, output.stderr);
    for word in words {
        ensure!(all.contains(word), "the output lacks `{word}`:{}", output.tail());
    }
    ensure!(!all.contains("panicked at"), "it panicked:{}", output.tail());
    Ok(())
}

/// A background program that runs until its standard input is closed. It is killed on drop.
pub struct Program {
    name: String,
    child: KillOnDrop,
    input: Option<ChildStdin>,
    stdout_path: PathBuf,
}

impl Program {
    /// Starts the program, with its output in `DIR/NAME.out` and `DIR/NAME.err`.
    pub fn start(dir: &Path, name: &str, mut command: Command) -> Result<Program> {
        let stdout_path = dir.join(format!("{name}.out"));
        command.stdin(Stdio::piped()).stdout(File::create(&stdout_path)?);
        command.stderr(File::create(dir.join(format!("{name}.err")))?);
        let mut child = KillOnDrop(command.spawn().with_context(|| process::shown(&command))?);
        let input = child.stdin.take();
        Ok(Program { name: name.to_owned(), child, input, stdout_path })
    }

    pub fn output(&self) -> String {
        process::read_log(&self.stdout_path)
    }

    fn complaints(&self) -> String {
        process::last_lines(&process::read_log(&self.stdout_path.with_extension("err")), 10)
    }

    /// Fails if the program has exited.
    pub fn works(&mut self) -> Result<()> {
        if let Some(status) = self.child.try_wait()? {
            bail!("{} exited ({status}):\n{}", self.name, self.complaints());
        }
        Ok(())
    }

    /// Closes standard input, which asks the program to exit.
    pub fn close_stdin(&mut self) {
        drop(self.input.take());
    }

    /// Kills the program with SIGKILL.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Closes standard input, sends SIGTERM if `by_signal` is set, and returns the output. Fails unless the
    /// program exits successfully.
    pub fn end(mut self, by_signal: bool) -> Result<String> {
        self.close_stdin();
        if by_signal {
            process::signal(self.child.id(), "TERM");
        }
        let status = process::wait(&mut self.child, END)?;
        let status =
            status.with_context(|| format!("{} does not exit:\n{}", self.name, self.complaints()))?;
        ensure!(status.success(), "{} exited with {status}:\n{}", self.name, self.complaints());
        Ok(self.output())
    }
}

/// librdkafka as an idempotent producer with acks=all: kcat, fed line by line.
pub struct Librdkafka {
    program: Program,
    stop: Arc<AtomicBool>,
    lines: Arc<AtomicUsize>,
    feeder: JoinHandle<Result<()>>,
}

fn kcat(client_config: impl Into<ClientConfig>) -> Result<Command> {
    let client_config = client_config.into();
    let mut kcat = Command::new(Need::Kcat.require()?);
    kcat.args(["-b", &client_config.bootstrap]);
    client_config.librdkafka.map(|file| kcat.arg("-F").arg(file));
    Ok(kcat)
}

impl Librdkafka {
    pub fn produce(
        dir: &Path,
        client_config: impl Into<ClientConfig>,
        topic: &str,
        tag: &str,
    ) -> Result<Librdkafka> {
        let mut command = kcat(client_config)?;
        command.args(["-P", "-E", "-t", topic, "-X", "enable.idempotence=true"]);
        command.args(["-X", "acks=all", "-X", "linger.ms=5"]);
        // Disable sticky partitioning, which would keep writing to one partition for seconds.
        command.args(["-X", "sticky.partitioning.linger.ms=0"]);
        let mut program = Program::start(dir, "librdkafka-producer", command)?;
        let mut input = program.input.take().context("its input")?;
        let (stop, lines) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (stopped, written, tag) = (stop.clone(), lines.clone(), tag.to_owned());
        let feeder = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let number = written.load(Ordering::Relaxed);
                writeln!(input, "{tag}:{number}").context("kcat takes no more")?;
                written.store(number + 1, Ordering::Relaxed);
                thread::sleep(Duration::from_millis(5));
            }
            Ok(())
        });
        Ok(Librdkafka { program, stop, lines, feeder })
    }

    pub fn works(&mut self) -> Result<()> {
        self.program.works()
    }

    /// Stops the producer and returns the number of records sent. Fails unless all were acknowledged.
    pub fn end(self) -> Result<usize> {
        self.stop.store(true, Ordering::Relaxed);
        let fed = self.feeder.join().map_err(|_| anyhow::anyhow!("kcat's feeder panicked"))?;
        let lines = self.lines.load(Ordering::Relaxed);
        let complaints = self.program.complaints();
        self.program.end(false)?;
        fed?;
        ensure!(!complaints.contains("Delivery failed"), "librdkafka: {complaints}");
        Ok(lines)
    }
}

/// Starts kcat as a group member. It prints `PARTITION OFFSET VALUE` for each record.
pub fn librdkafka_member(
    dir: &Path,
    client_config: impl Into<ClientConfig>,
    topic: &str,
    group: &str,
) -> Result<Program> {
    let mut command = kcat(client_config)?;
    command.args(["-G", group, "-E", "-u", "-q", "-X", "auto.offset.reset=earliest"]);
    command.args(["-X", "auto.commit.interval.ms=500", "-f", "%p %o %s\\n", topic]);
    Program::start(dir, "librdkafka-member", command)
}

/// Reads a whole topic and returns the (partition, offset) pairs of each value.
pub fn read_all(
    client_config: impl Into<ClientConfig>,
    topic: &str,
) -> Result<HashMap<String, Vec<(i32, i64)>>> {
    let mut command = kcat(client_config)?;
    command.args(["-C", "-e", "-q", "-o", "beginning", "-t", topic]);
    command.args(["-X", "check.crcs=true", "-f", "%p %o %s\\n"]);
    let text = process::checked(&mut command, Duration::from_secs(60))?;
    let mut found: HashMap<String, Vec<(i32, i64)>> = HashMap::new();
    for line in text.lines() {
        let (partition, offset, value) = three(line)?;
        found.entry(value.to_owned()).or_default().push((partition, offset));
    }
    Ok(found)
}

/// Parses `PARTITION OFFSET VALUE`.
fn three(line: &str) -> Result<(i32, i64, &str)> {
    let mut words = line.splitn(3, ' ');
    let partition = words.next().context("a partition")?.parse().with_context(|| line.to_owned())?;
    let offset = words.next().context("an offset")?.parse().with_context(|| line.to_owned())?;
    Ok((partition, offset, words.next().context("a value")?))
}

/// Counts the deliveries of each value in a consumer's output.
pub fn given(book: &str) -> HashMap<String, usize> {
    let mut counts = HashMap::new();
    // The last line may be incomplete.
    let whole = &book[..book.rfind('\n').map_or(0, |at| at + 1)];
    for (_, _, value) in whole.lines().filter_map(|line| three(line).ok()) {
        *counts.entry(value.to_owned()).or_insert(0) += 1;
    }
    counts
}

/// Reads a Java producer's journal: (number, partition, offset) of every acknowledged record.
pub fn acknowledged(book: &Path) -> Result<Vec<(usize, i32, i64)>> {
    let text = fs::read_to_string(book).with_context(|| book.display().to_string())?;
    let line = |line: &str| -> Result<(usize, i32, i64)> {
        let numbers: Vec<&str> = line.split(' ').collect();
        let [number, partition, offset] = numbers[..] else { bail!("'{line}'") };
        Ok((number.parse()?, partition.parse()?, offset.parse()?))
    };
    text.lines().map(line).collect()
}

/// Polls `ready` until it returns true. Errors are retried until `limit` expires.
pub fn until(what: &str, limit: Duration, mut ready: impl FnMut() -> Result<bool>) -> Result<()> {
    retry(limit, 100, || {
        ensure!(ready().context(what.to_owned())?, "timed out waiting for: {what} ({} s)", limit.as_secs());
        Ok(())
    })
}
