//! The four combinations of tool and node. Each has its own node, so that the tools cannot affect each other
//! and can all use the same names.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::jvm::Jvm;
use super::masks::Own;
use super::script::{Run, Setup};
use super::stage::{self, Stage};
use crate::peers::{self, Jars};
use crate::process;
use crate::programs;
use crate::server::{Server, Site, System, binary};

/// How long a step of the preparation may take.
const SETUP: Duration = Duration::from_secs(120);

/// How long a node may take to serve: four start at the same time.
const START: Duration = Duration::from_secs(180);

/// The class of the members of groups.
pub const ROSTER: &str = "Roster";

/// The raw result of an invocation.
pub struct ToolOutput {
    /// `None` if it was still running at its time limit.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

/// A combination of tool and node implementations.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Combination {
    pub tool: System,
    pub node: System,
}

/// All four; the first one is what the others are compared with.
pub const COMBINATIONS: [Combination; 4] = [
    Combination { tool: System::Apache, node: System::Apache },
    Combination { tool: System::Ottla, node: System::Apache },
    Combination { tool: System::Ottla, node: System::Ottla },
    Combination { tool: System::Apache, node: System::Ottla },
];

impl Combination {
    pub fn name(self) -> &'static str {
        match (self.tool, self.node) {
            (System::Apache, System::Apache) => "Apache's tool on Apache",
            (System::Ottla, System::Apache) => "our tool on Apache",
            (System::Ottla, System::Ottla) => "our tool on Ottla",
            (System::Apache, System::Ottla) => "Apache's tool on Ottla",
        }
    }

    fn directory(self) -> &'static str {
        match (self.tool, self.node) {
            (System::Apache, System::Apache) => "apache-on-apache",
            (System::Ottla, System::Apache) => "ours-on-apache",
            (System::Ottla, System::Ottla) => "ours-on-ottla",
            (System::Apache, System::Ottla) => "apache-on-ottla",
        }
    }
}

/// The environment of one combination: its running node and working directory.
pub struct World {
    pub combination: Combination,
    /// Killed when the world is dropped.
    _server: Server,
    /// The working directory of its tools.
    dir: PathBuf,
    /// The values of the `{NAME}` placeholders.
    names: BTreeMap<String, String>,
    /// How many marks [`World::settle`] has set.
    marks: u32,
}

impl World {
    /// Starts the way's node and prepares its directory.
    pub fn start(combination: Combination, stage: Stage, ports: [u16; 3]) -> Result<World> {
        let mut site = Site::fresh(&format!("compat-tools/{}/{}", stage.name(), combination.directory()))?
            .brief()
            .with("group.min.session.timeout.ms", "1000")
            // Four nodes share a busy machine, so a late heartbeat must not fence a broker.
            .with("broker.session.timeout.ms", "120000")
            .with("offsets.topic.num.partitions", "1")
            .with("transaction.state.log.num.partitions", "1")
            .with("share.coordinator.state.topic.num.partitions", "1")
            .with("share.coordinator.state.topic.replication.factor", "1")
            .with("share.coordinator.state.topic.min.isr", "1");
        if combination.node == System::Ottla {
            // The audit topic would be in every list of topics, and change the order of the others.
            site = site.with("ottla.audit.enable", "false");
        }
        let login;
        [site.port, site.controller_port, login] = ports;
        let site = stage.configure(site, combination.node, login);
        let dir = site.dir.join("work");
        fs::create_dir_all(&dir)?;
        let server = Server::start_within(combination.node, &site, START)?;
        let names = [
            ("b", site.bootstrap()),
            ("c", format!("localhost:{}", site.controller_port)),
            ("port", site.port.to_string()),
            ("cport", site.controller_port.to_string()),
            ("s", format!("localhost:{login}")),
            ("sport", login.to_string()),
            ("dead", "localhost:1".to_owned()),
            ("dir", dir.display().to_string()),
            ("data", site.data().display().to_string()),
            ("properties", site.properties().display().to_string()),
        ];
        let names = names.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let world = World { combination, _server: server, dir, names, marks: 0 };
        if stage == Stage::Secured {
            for user in stage::USERS {
                world.write(&format!("{user}.properties"), &stage::login(user))?;
            }
        }
        Ok(world)
    }

    /// Returns the strings that are specific to this environment.
    pub fn own(&self) -> Own {
        let of = |name: &str| self.names[name].clone();
        Own {
            names: vec![
                (of("dir"), "{dir}"),
                (of("properties"), "{properties}"),
                (of("data"), "{data}"),
                (of("cport"), "{cport}"),
                (of("sport"), "{sport}"),
                (of("port"), "{port}"),
            ],
        }
    }

    /// The text with this world's values in place of `{NAME}`.
    pub fn fill(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (name, value) in &self.names {
            text = text.replace(&format!("{{{name}}}"), value);
        }
        text
    }

    fn fill_all(&self, words: &[String]) -> Vec<String> {
        words.iter().map(|word| self.fill(word)).collect()
    }

    /// Writes a file into the working directory.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        fs::write(self.place(name)?, self.fill(text)).with_context(|| name.to_owned())
    }

    /// Copies a file into the working directory.
    pub fn copy(&self, from: &str, to: &str) -> Result<()> {
        let from = self.fill(from);
        fs::copy(&from, self.place(to)?).with_context(|| from.clone()).map(drop)
    }

    fn place(&self, name: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        Ok(path)
    }

    /// A step of the preparation, done with our tool in every world; it must succeed.
    pub fn setup(&mut self, setup: &Setup) -> Result<()> {
        let mut command = Command::new(binary());
        command.arg(&setup.tool).args(self.fill_all(&setup.words));
        let (interrupt, expected) = match &setup.kill {
            Some(text) => (Interrupt::OnOutput(text, "KILL"), 128 + 9),
            None => (Interrupt::Never, 0),
        };
        let answer = self.process(&mut command, &self.fill(&setup.input), SETUP, interrupt)?;
        ensure!(
            answer.code == Some(expected),
            "{}: {} {:?} ended with {:?}\n{}{}",
            self.combination.name(),
            setup.tool,
            setup.words,
            answer.code,
            answer.out,
            answer.err
        );
        if let Some((name, after)) = &setup.capture {
            let after = self.fill(after);
            let mut found = answer.out.split_whitespace().skip_while(|word| *word != after).skip(1);
            let value = found.next().with_context(|| format!("no '{after}' in\n{}", answer.out))?;
            self.names.insert(name.clone(), value.to_owned());
        }
        Ok(())
    }

    /// Runs a setup step with Apache's tool. Failures are ignored here and show up in later comparisons.
    pub fn apache(&self, tool: &str, words: &[String], jvm: &Jvm) -> Result<()> {
        jvm.run(peers::class(tool)?, &self.fill_all(words), "", SETUP, None).map(drop)
    }

    /// Runs a command on the members of a group.
    pub fn members(&self, words: &[String], jvm: &Jvm) -> Result<()> {
        let all = [vec![self.fill("{b}")], self.fill_all(words)].concat();
        let answer = jvm.run(ROSTER, &all, "", START, None)?;
        ensure!(
            answer.code == Some(0),
            "{}: members {words:?}: {:?}\n{}",
            self.combination.name(),
            answer.code,
            answer.err
        );
        Ok(())
    }

    /// Waits until the broker has applied all earlier metadata changes, by setting a quota as a marker and
    /// waiting for it. Does so twice, because Apache Kafka publishes metadata before its authorizer has
    /// applied it.
    pub fn settle(&mut self) -> Result<()> {
        let server = self.fill("{b}");
        let configs = |words: &[&str]| {
            let mut command = System::Ottla.program("kafka-configs")?;
            process::checked(
                command.args(["--bootstrap-server", &server, "--client", "settle"]).args(words),
                SETUP,
            )
        };
        for _ in 0..2 {
            self.marks += 1;
            let mark = format!("producer_byte_rate={}", 1_000_000 + self.marks);
            configs(&["--alter", "--add-config", &mark])?;
            programs::until(&mark, SETUP, || Ok(configs(&["--describe"])?.contains(&mark)))?;
        }
        Ok(())
    }

    /// Runs an invocation to compare.
    pub fn run(&self, tool: &str, run: &Run, apache: &Apache<'_>) -> Result<ToolOutput> {
        let words = self.fill_all(&run.words);
        let input = self.fill(&run.input);
        let interrupt = match (&run.until, run.interrupt) {
            (Some(text), _) => Interrupt::OnOutput(text, "INT"),
            (None, Some(after)) => Interrupt::After(after),
            (None, None) => Interrupt::Never,
        };
        match self.combination.tool {
            System::Apache if !apache.process => {
                apache.jvm.run(peers::class(tool)?, &words, &input, run.limit, run.interrupt)
            }
            System::Apache => {
                let (tries, limit) = apache.tries.unwrap_or((1, run.limit));
                for _ in 1..tries {
                    let mut command = peers::quick_tool(apache.jars, tool)?;
                    let answer = self.process(command.args(&words), &input, limit, interrupt)?;
                    if answer.code.is_some() {
                        return Ok(answer);
                    }
                }
                let mut command = peers::quick_tool(apache.jars, tool)?;
                self.process(command.args(words), &input, limit, interrupt)
            }
            System::Ottla => {
                let mut command = Command::new(binary());
                command.arg(tool).args(words);
                self.process(&mut command, &input, run.limit, interrupt)
            }
        }
    }

    fn process(
        &self,
        command: &mut Command,
        input: &str,
        limit: Duration,
        interrupt: Interrupt<'_>,
    ) -> Result<ToolOutput> {
        command.current_dir(&self.dir).env_remove("COLUMNS");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().with_context(|| process::shown(command))?;
        let mut stdin = child.stdin.take().context("its input")?;
        let typed = input.to_owned();
        // Write on another thread, so that a tool that does not read its input cannot block the test.
        thread::spawn(move || stdin.write_all(typed.as_bytes()));
        let out = OutputBuffer::of(child.stdout.take().context("its output")?);
        let err = OutputBuffer::of(child.stderr.take().context("its errors")?);
        let code = ended(&mut child, limit, interrupt, &out)?;
        Ok(ToolOutput { code, out: out.whole()?, err: err.whole()? })
    }
}

/// The means to run Apache's tools.
pub struct Apache<'j> {
    pub jvm: &'j Jvm,
    pub jars: &'j Jars,
    pub process: bool,
    /// How often a process that gets stuck is started, and how long it may take each time.
    pub tries: Option<(usize, Duration)>,
}

/// When a process gets a signal.
#[derive(Clone, Copy)]
enum Interrupt<'t> {
    Never,
    /// SIGINT, after this time.
    After(Duration),
    /// As soon as standard output contains this text, the named signal.
    OnOutput(&'t str, &'static str),
}

/// A process's output so far.
struct OutputBuffer {
    bytes: Arc<Mutex<Vec<u8>>>,
    reader: thread::JoinHandle<()>,
}

impl OutputBuffer {
    fn of(mut stream: impl Read + Send + 'static) -> OutputBuffer {
        let bytes = Arc::<Mutex<Vec<u8>>>::default();
        let to = bytes.clone();
        let reader = thread::spawn(move || {
            let mut piece = [0; 4096];
            while let Ok(count @ 1..) = stream.read(&mut piece) {
                to.lock().expect("not poisoned").extend_from_slice(&piece[..count]);
            }
        });
        OutputBuffer { bytes, reader }
    }

    fn has(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.bytes.lock().expect("not poisoned")).contains(text)
    }

    /// Returns the complete output, once the process has exited.
    fn whole(self) -> Result<String> {
        ensure!(self.reader.join().is_ok(), "its output cannot be read");
        Ok(String::from_utf8_lossy(&self.bytes.lock().expect("not poisoned")).into_owned())
    }
}

/// The exit code as a shell gives it (130 after SIGINT); None when it had to be killed.
fn ended(
    child: &mut Child,
    limit: Duration,
    interrupt: Interrupt<'_>,
    out: &OutputBuffer,
) -> Result<Option<i32>> {
    use std::os::unix::process::ExitStatusExt as _;
    let start = Instant::now();
    let mut status = match interrupt {
        Interrupt::Never => None,
        Interrupt::After(after) => process::wait(child, after)?,
        Interrupt::OnOutput(text, _) => loop {
            let status = process::wait(child, Duration::from_millis(50))?;
            if status.is_some() || start.elapsed() > limit || out.has(text) {
                break status;
            }
        },
    };
    if status.is_none() && !matches!(interrupt, Interrupt::Never) {
        process::signal(
            child.id(),
            if let Interrupt::OnOutput(_, signal) = interrupt { signal } else { "INT" },
        );
    }
    if status.is_none() {
        status = process::wait(child, limit.saturating_sub(start.elapsed()).max(Duration::from_secs(5)))?;
    }
    match status {
        Some(status) => Ok(status.code().or_else(|| status.signal().map(|signal| 128 + signal))),
        None => {
            child.kill()?;
            child.wait()?;
            Ok(None)
        }
    }
}
