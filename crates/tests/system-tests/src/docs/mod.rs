//! `cargo xtask docs --check`: runs every code block of the README and the guides in order, in a fresh copy
//! of the release tree, on hosts that are separate namespaces, and compares the output that a guide shows. It
//! also checks links, and that each translation has the same blocks. Skipped blocks are listed with the
//! reason.

mod provide;
mod session;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::guide::markdown::{self, Block, Step};
use crate::guide::{compare, script};
use crate::machine::Need;
use crate::retry::retry;
use crate::tally::Tally;
use crate::{dist, machine, process};
use session::{How, Lan, Session};

/// The programs that the guides need besides cargo. Blocks with a missing prerequisite are listed as not run.
pub const NEEDS: &[Need] = &[Need::Namespaces, Need::Kcat, Need::Jdk, Need::Maven, Need::Python, Need::Node];

const USAGE: &str = "\
usage: cargo xtask docs --check [GUIDE] [--as-it-lies]

  --as-it-lies  use the existing release tree in target/dist/ottla instead of rebuilding it
";
/// The test directives of the README, which is kept free of them.
const README_SCRIPT: &str = include_str!("readme-script.md");
const LIMIT: Duration = Duration::from_secs(120);

/// Checks all pages, and runs all guides or only those whose path contains the given word.
pub fn run(words: &[&str]) -> Result<()> {
    let (options, named): (Vec<&str>, Vec<&str>) =
        words.iter().copied().partition(|word| word.starts_with("--"));
    let (only, lies) = match (options.as_slice(), named.as_slice()) {
        (["--check"], [] | [_]) => (named.first().copied(), false),
        (["--check", "--as-it-lies"], [] | [_]) => (named.first().copied(), true),
        _ => bail!("{USAGE}"),
    };
    let lay_out = || if lies { Ok(()) } else { dist::lay_out() };
    if as_root_of_a_namespace(words, &lay_out)? {
        return Ok(());
    }
    machine::skip_unless("blocks of the guides", NEEDS);
    let mut tally = Tally::new("docs");
    let guides = read(&mut tally, only)?;
    ensure!(!guides.is_empty(), "no guide '{}'", only.unwrap_or_default());
    let mut left = Vec::new();
    match lacking() {
        None => {
            lay_out()?;
            for guide in &guides {
                Walk::of(guide, &mut tally, &mut left).walk();
            }
        }
        Some(how) => {
            let blocks = guides.iter().flat_map(|guide| guide.blocks().map(|block| guide.place(block.line)));
            left.extend(blocks.map(|place| (place, format!("lacking: {how}"))));
        }
    }
    println!("\nnot run: {} block(s)", left.len());
    for (place, reason) in &left {
        println!("  {place}: {reason}");
    }
    tally.close()
}

/// A page and its steps.
struct Guide {
    path: String,
    steps: Vec<Step>,
}

impl Guide {
    fn place(&self, line: usize) -> String {
        format!("{}:{line}", self.path)
    }

    fn blocks(&self) -> impl Iterator<Item = &Block> {
        self.steps.iter().filter_map(|step| match step {
            Step::Block(block) => Some(block),
            _ => None,
        })
    }
}

/// Reads every page, and runs the checks that need no execution.
fn read(tally: &mut Tally, only: Option<&str>) -> Result<Vec<Guide>> {
    let root = process::root();
    let mut guides = Vec::new();
    let mut pages = ["README.md", "README.ko.md", "CONTRIBUTING.md", "SECURITY.md", "CHANGELOG.md"]
        .map(str::to_owned)
        .to_vec();
    for dir in ["docs", "docs/guides", "docs/formats", "docs/internals", "docs/results", "packaging"] {
        for entry in fs::read_dir(root.join(dir))? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            pages.extend(name.ends_with(".md").then(|| format!("{dir}/{name}")));
        }
    }
    pages.sort();
    for path in pages {
        let text = fs::read_to_string(root.join(&path))?;
        tally.note(&format!("{path}: its links"), compare::links(&root.join(&path), &text));
        let is_guide =
            path.starts_with("docs/guides/") || path.contains("README") && !path.starts_with("docs/");
        if !is_guide {
            continue;
        }
        if let Some(original) = path.strip_suffix(".ko.md") {
            let original = fs::read_to_string(root.join(format!("{original}.md")));
            let same =
                original.map_err(Into::into).and_then(|original| compare::translation(&original, &text));
            tally.note(&format!("{path}: the blocks and links of the original"), same);
            tally.note(&format!("{path}: particles stand with their word"), compare::particles(&text));
            continue;
        }
        let korean = root.join(path.replace(".md", ".ko.md"));
        tally.note(
            &format!("{path}: has a Korean translation"),
            korean.exists().then_some(()).context("there is no .ko.md"),
        );
        let steps = match path.as_str() {
            "README.md" => markdown::steps_with_script(&text, README_SCRIPT),
            _ => markdown::steps(&text),
        };
        let steps = steps.with_context(|| path.clone())?;
        if only.is_none_or(|only| path.contains(only)) {
            guides.push(Guide { path, steps });
        }
    }
    Ok(guides)
}

/// Returns what this machine lacks for creating namespaces, if anything.
fn lacking() -> Option<String> {
    let missing =
        ["bash", "unshare", "nsenter", "ip"].into_iter().find(|name| machine::on_path(name).is_none());
    if let Some(name) = missing {
        return Some(format!("{name} (apt-get install bash util-linux iproute2)"));
    }
    let words =
        ["--mount", "--net", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc", "true"];
    let made = process::checked(Command::new("unshare").args(words), Duration::from_secs(60));
    made.is_err().then(|| "the right to make namespaces (run as root)".to_owned())
}

/// Reruns this command as root of a user namespace. Returns false if this process is already root or cannot
/// do that.
fn as_root_of_a_namespace(words: &[&str], lay_out: &dyn Fn() -> Result<()>) -> Result<bool> {
    let id = process::checked(Command::new("id").arg("-u"), Duration::from_secs(60))?;
    let inside = ["--user", "--map-root-user"];
    let may = || {
        process::checked(Command::new("unshare").args(inside).arg("true"), Duration::from_secs(60)).is_ok()
    };
    if id.trim() == "0" || machine::on_path("unshare").is_none() || !may() {
        return Ok(false);
    }
    // Build first, with the real user's directories and permissions.
    lay_out()?;
    process::stream(
        Command::new("unshare").args(inside).arg(std::env::current_exe()?).arg("docs").args(words),
    )?;
    Ok(true)
}

/// The state of one guide's run.
struct Walk<'a> {
    guide: &'a Guide,
    tally: &'a mut Tally,
    left: &'a mut Vec<(String, String)>,
    kept: Vec<PathBuf>,
    act: usize,
    empty: bool,
    hosts: Vec<String>,
    sessions: BTreeMap<String, Session>,
    /// The working directory of each open session.
    homes: Vec<PathBuf>,
    lan: Option<Lan>,
    /// The location of a failed block. Later blocks are skipped until the next fresh start.
    broken: Option<String>,
}

impl<'a> Walk<'a> {
    fn of(guide: &'a Guide, tally: &'a mut Tally, left: &'a mut Vec<(String, String)>) -> Walk<'a> {
        let target = process::target();
        let mut kept = vec![process::root(), target.clone(), target.join("peers")];
        kept.iter_mut().for_each(|path| *path = path.canonicalize().unwrap_or_else(|_| path.clone()));
        kept.sort();
        // A directory inside another kept directory needs no mount of its own.
        let all = kept.clone();
        kept.retain(|path| !all.iter().any(|other| other != path && path.starts_with(other)));
        kept.dedup();
        Walk {
            guide,
            tally,
            left,
            kept,
            act: 0,
            empty: false,
            hosts: Vec::new(),
            sessions: BTreeMap::new(),
            homes: Vec::new(),
            lan: None,
            broken: None,
        }
    }

    fn walk(mut self) {
        println!("-- {}", self.guide.path);
        for step in &self.guide.steps {
            match step {
                Step::TestedBy(command) => {
                    for block in self.guide.blocks() {
                        let reason =
                            block.marks.not_run.clone().unwrap_or_else(|| format!("`{command}` runs it"));
                        self.left.push((self.guide.place(block.line), reason));
                    }
                    return;
                }
                Step::Fresh => {
                    self.close();
                    self.hosts.clear();
                    self.broken = None;
                    self.act += 1;
                }
                Step::Hosts(hosts) => self.hosts.clone_from(hosts),
                Step::EmptyDirectory => self.empty = true,
                Step::Provide { line, what } => {
                    let provided = match provide::lacks(what) {
                        // The blocks that need it report it as missing.
                        Ok(Some(_)) => Ok(()),
                        Ok(None) => provide::stand_in(what).and_then(|script| self.hidden(&[], &script)),
                        Err(error) => Err(error),
                    };
                    if let Err(error) = provided {
                        let place = self.guide.place(*line);
                        self.broken = Some(place.clone());
                        self.tally.note(&place, Err(error));
                    }
                }
                Step::Hidden { line, on, text } => {
                    if self.broken.is_some() {
                        continue;
                    }
                    if let Err(error) = self.hidden(on, text) {
                        let place = self.guide.place(*line);
                        self.broken = Some(place.clone());
                        self.tally.note(&place, Err(error));
                    }
                }
                Step::Block(block) => self.block(block),
            }
        }
        self.close();
    }

    /// Ends the sessions. Unless a block has failed, it deletes their copies of the release tree, which add up to gigabytes.
    fn close(&mut self) {
        self.sessions.clear();
        self.lan = None;
        for home in self.homes.drain(..).filter(|_| self.broken.is_none()) {
            // A killed node may still create a file. The next run deletes what is left.
            let _ = fs::remove_dir_all(home);
        }
    }

    fn hidden(&mut self, on: &[String], text: &str) -> Result<()> {
        for host in self.typed_on(on) {
            let ran = self.session(&host)?.run(text, How::Good, LIMIT)?;
            ensure!(ran.good, "on {host} it failed; it printed\n{}", ran.printed);
        }
        Ok(())
    }

    fn block(&mut self, block: &Block) {
        let place = format!("{} {}", self.guide.place(block.line), block.language);
        if let Some(reason) = &block.marks.not_run {
            self.left.push((place, reason.clone()));
            return;
        }
        for need in &block.marks.needs {
            match provide::lacks(need) {
                Ok(None) => {}
                Ok(Some(how)) => {
                    self.left.push((place, format!("lacking: {how}")));
                    return;
                }
                Err(error) => {
                    self.tally.note(&place, Err(error));
                    return;
                }
            }
        }
        if let Some(broken) = &self.broken {
            let broken = format!("not reached: {broken} failed");
            self.tally.note(&place, Err(anyhow!(broken)));
            return;
        }
        if let Some(what) = &block.marks.stands_in {
            let reason =
                format!("it installs from the network; the tests' own copy of {what} is used instead");
            self.left.push((place.clone(), reason));
            if let Err(error) =
                provide::stand_in(what).and_then(|script| self.hidden(&block.marks.on, &script))
            {
                self.broken = Some(place.clone());
                self.tally.note(&place, Err(error));
            }
            return;
        }
        let start = Instant::now();
        let outcome = self.try_block(block);
        if outcome.is_err() {
            self.broken = Some(self.guide.place(block.line));
        }
        self.tally.note(&format!("{place}  ({:.1} s)", start.elapsed().as_secs_f64()), outcome);
    }

    fn try_block(&mut self, block: &Block) -> Result<()> {
        let script = script(block)?;
        for host in self.typed_on(&block.marks.on) {
            let session = self.session(&host)?;
            match block.marks.within {
                None => once(session, block, &script)?,
                Some(seconds) => retry(Duration::from_secs(seconds), 200, || once(session, block, &script))
                    .with_context(|| format!("not within {seconds} s"))?,
            }
        }
        Ok(())
    }

    fn typed_on(&self, on: &[String]) -> Vec<String> {
        if !on.is_empty() {
            return on.to_vec();
        }
        vec![self.hosts.first().cloned().unwrap_or_else(|| "localhost".to_owned())]
    }

    fn session(&mut self, host: &str) -> Result<&mut Session> {
        if self.sessions.is_empty() {
            self.open()?;
        }
        self.sessions.get_mut(host).with_context(|| format!("no host {host}"))
    }

    /// Lays out the directories and opens a shell on every host.
    fn open(&mut self) -> Result<()> {
        let stem = self.guide.path.trim_end_matches(".md").replace('/', "-").to_lowercase();
        let everyone = process::target().join("system-tests/docs").join(format!("{stem}-{}", self.act));
        process::empty_dir(&everyone)?;
        let everyone = everyone.canonicalize()?;
        let hosts = if self.hosts.is_empty() { vec!["localhost".to_owned()] } else { self.hosts.clone() };
        let mut names = "127.0.0.1 localhost\n".to_owned();
        for (index, host) in self.hosts.iter().enumerate() {
            names.push_str(&format!("{} {host}\n", session::address(index)));
        }
        fs::write(everyone.join("names"), names)?;
        for host in &hosts {
            let home = everyone.join(host).join("ottla");
            fs::create_dir_all(&home)?;
            if !self.empty {
                let tree = dist::tree().join(".");
                process::checked(Command::new("cp").arg("-a").arg(tree).arg(&home), Duration::from_secs(60))?;
            }
            programs(&everyone.join(host).join("docs/bin"))?;
            let session = Session::open(&everyone, host, &self.kept).with_context(|| host.clone())?;
            self.sessions.insert(host.clone(), session);
            self.homes.push(home);
        }
        if !self.hosts.is_empty() {
            let sessions = self.hosts.iter().filter_map(|host| self.sessions.get(host));
            self.lan = Some(Lan::connect(sessions)?);
        }
        Ok(())
    }
}

/// Writes wrappers that replace `cargo` with the existing build, and `java` with the detected JDK.
fn programs(bin: &Path) -> Result<()> {
    fs::create_dir_all(bin)?;
    let tree = dist::tree().canonicalize()?;
    let cargo = format!(
        "case \"$*\" in\n\
         'run -- '*) shift 2; exec '{tree}/bin/ottla' \"$@\" ;;\n\
         'xtask dist') mkdir -p target/dist && cp -a '{tree}' target/dist/ottla ;;\n\
         *) echo \"cargo $*: there is no substitute for it\" >&2; exit 1 ;;\n\
         esac",
        tree = tree.display()
    );
    program(&bin.join("cargo"), &cargo)?;
    if let Some(jdk) = machine::jdk() {
        // The tests' jars include a verbose logger, whereas a guide's reader has a silent one.
        let java = jdk.join("bin/java");
        let quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=off";
        program(&bin.join("java"), &format!("exec '{}' {quiet} \"$@\"", java.display()))?;
    }
    Ok(())
}

fn program(file: &Path, script: &str) -> Result<()> {
    fs::write(file, format!("#!/bin/sh\n{script}\n"))?;
    Ok(fs::set_permissions(file, fs::Permissions::from_mode(0o755))?)
}

/// Runs a block once on one host and checks its status and output.
fn once(session: &mut Session, block: &Block, script: &str) -> Result<()> {
    let marks = &block.marks;
    let how = match &marks.background {
        Some(word) => How::Background(word),
        None if marks.fails || marks.within.is_some() => How::Any,
        None => How::Good,
    };
    let ran = session.run(script, how, LIMIT)?;
    if ran.good == marks.fails {
        let what = if marks.fails { "it should fail" } else { "it failed" };
        bail!("{what}; it printed\n{}", ran.printed);
    }
    block.shown.as_deref().map_or(Ok(()), |shown| compare::output(shown, &ran.printed))
}
