//! Tests the crates as users get them, from a package or a git URL, outside this checkout.
//!
//! Each library is checked on its own, and the examples are built and run. README programs that need only an
//! empty directory are run twice.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_harness::machine::Need;
use ottla_harness::tally::Tally;
use ottla_harness::{process, rust_blocks};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const EXAMPLES: [&str; 2] = ["embedded-log", "replicated-state"];
/// Crates that are neither published nor documented for users.
const UNPUBLISHED: [&str; 6] =
    ["cluster", "ottla-basic-tests", "ottla-harness", "ottla-sim", "ottla-system-tests", "xtask"];
/// Crates whose README programs are built but not run: they need a configuration, a cluster, the binary or
/// input, or never exit.
const ONLY_BUILT: [&str; 5] = ["admin", "client", "local-cluster", "ops", "record-tools"];
/// Crates that are also tested as git dependencies. The files are the same, so a sample is enough.
const FROM_GIT: [&str; 6] = ["broker", "log", "protocol", "raft", "raft-grpc", "records"];
/// Crates that need no C compiler.
const PURE_RUST: [&str; 3] = ["raft", "replication", "metadata"];
/// The third-party dependencies of the README programs.
const README_DEPENDENCIES: &str = r#"
anyhow.workspace = true
bytes.workspace = true
tempfile.workspace = true
tokio = { workspace = true, features = ["rt-multi-thread"] }
uuid.workspace = true
"#;
const TIMEOUT: Duration = Duration::from_secs(600);

/// Runs a Cargo command on the published crates.
fn on_published(arguments: &[&str]) -> Result<()> {
    let mut cargo = process::cargo();
    cargo.args(arguments).args(["--quiet", "--workspace"]).env("RUSTDOCFLAGS", "--deny warnings");
    process::stream(cargo.args(UNPUBLISHED.iter().flat_map(|name| ["--exclude", name])))
}

pub fn run() -> Result<()> {
    let mut tally = Tally::new("packages");
    // A fixed path lets Cargo reuse earlier builds.
    let place = std::env::temp_dir().join("ottla-packages");
    if place.exists() {
        fs::remove_dir_all(&place)?;
    }
    let crates = place.join("crates");
    tally.check("cargo doc", || on_published(&["doc", "--no-deps", "--keep-going"]));
    tally.check("every crate is packed", || {
        on_published(&["package", "--no-verify", "--allow-dirty"])?;
        unpack(&crates)
    });
    let packaged = ExternalWorkspace {
        place: place.join("from-packages"),
        source: String::new(),
        patches: patches(&crates)?,
        libraries: libraries()?,
    };
    packaged.check("a package", &mut tally);
    packaged.check_each_alone(&mut tally);
    tally.check("a program in Python proposes and reads, by the package's .proto", || in_python(&crates));
    let head = process::checked(
        Command::new("git").args(["rev-parse", "HEAD"]).current_dir(process::root()),
        TIMEOUT,
    )?;
    let source = format!(r#", git = "file://{}", rev = "{}""#, process::root().display(), head.trim());
    let libraries = FROM_GIT.map(str::to_owned).to_vec();
    let from_git =
        ExternalWorkspace { place: place.join("from-git"), source, patches: String::new(), libraries };
    from_git.check("a git URL", &mut tally);
    fs::remove_dir_all(&place)?;
    tally.close()
}

/// Runs the Python gRPC client against the most recent build of `replicated-state`.
fn in_python(crates: &Path) -> Result<()> {
    let programs = process::root().join("crates/tests/system-tests/programs/grpc");
    let python = Need::Python.require()?;
    let python = ottla_harness::install::python_environment(
        "python-protoc",
        &python,
        &programs.join("requirements-protoc.txt"),
    )?;
    let mut command = Command::new(python);
    command
        .arg("-B")
        .arg(programs.join("state_machine.py"))
        .arg(process::target().join("debug/replicated-state"));
    process::checked(command.arg(crates.join(format!("ottla-raft-grpc-{VERSION}/proto"))), TIMEOUT).map(drop)
}

fn unpack(to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let end = format!("-{VERSION}.crate");
    for entry in fs::read_dir(process::target().join("package"))? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.starts_with("ottla-") && name.ends_with(&end)) {
            // `-m` sets fresh modification times. Packages have a fixed one, so Cargo would not notice
            // changes.
            process::checked(Command::new("tar").arg("-xmzf").arg(entry.path()).arg("-C").arg(to), TIMEOUT)?;
        }
    }
    Ok(())
}

/// The directories of the published crates.
const PUBLISHED: [&str; 2] = ["crates", "crates/internal"];

/// Returns the directory names of the published library crates.
fn libraries() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for directory in PUBLISHED {
        for entry in fs::read_dir(process::root().join(directory))? {
            let entry = entry?;
            if entry.path().join("src/lib.rs").exists() {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
    }
    names.sort();
    Ok(names)
}

/// Returns the name and source of each program in a crate's README.
fn readme_programs(name: &str) -> Result<Vec<(String, String)>> {
    let mut pages =
        PUBLISHED.iter().map(|directory| process::root().join(directory).join(name).join("README.md"));
    let page = pages.find(|page| page.exists()).with_context(|| format!("ottla-{name} has no README"))?;
    let page = fs::read_to_string(page)?;
    Ok((1..)
        .zip(rust_blocks::programs(&page))
        .map(|(n, program)| (format!("readme-{name}-{n}"), program))
        .collect())
}

/// Returns a `[patch.crates-io]` section that points to the unpacked crates, which the registry does not
/// have.
fn patches(crates: &Path) -> Result<String> {
    let mut text = "\n[patch.crates-io]\n".to_owned();
    for entry in fs::read_dir(crates)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(&format!("-{VERSION}")));
        let name = name.with_context(|| format!("{} is not a crate of this version", path.display()))?;
        text.push_str(&format!("{name} = {{ path = \"{}\" }}\n", path.display()));
    }
    Ok(text)
}

/// A workspace outside this checkout that depends on the Ottla crates.
struct ExternalWorkspace {
    place: PathBuf,
    /// The keys that follow the version in each Ottla dependency and select its source.
    source: String,
    patches: String,
    /// The Ottla crates that the workspace uses.
    libraries: Vec<String>,
}

impl ExternalWorkspace {
    fn check(&self, from: &str, tally: &mut Tally) {
        tally.check(&format!("from {from}: the examples and the programs of the READMEs are built"), || {
            self.write()?;
            let mut cargo = self.cargo();
            process::stream(cargo.args(["build", "--quiet", "--workspace", "--exclude", "uses-*"]))
        });
        for example in EXAMPLES {
            tally.check(&format!("from {from}: {example} runs"), || self.run(example, "empty"));
        }
        tally.check(&format!("from {from}: embedded-log is killed, and loses nothing"), || {
            let arguments = ["test", "--quiet", "--workspace", "--exclude", "uses-*", "--test", "killed"];
            process::checked(self.cargo().args(arguments), TIMEOUT).map(drop)
        });
        for name in self.libraries.iter().filter(|name| !ONLY_BUILT.contains(&name.as_str())) {
            // An unreadable README has already failed the build check.
            for (program, _) in readme_programs(name).unwrap_or_default() {
                tally.check(&format!("from {from}: {program} runs, and once more"), || {
                    self.run(&program, &program)?;
                    self.run(&program, &program)
                });
            }
        }
    }

    /// Checks each library as a program's only dependency, so that no other crate enables features for it.
    fn check_each_alone(&self, tally: &mut Tally) {
        for name in &self.libraries {
            tally.check(&format!("ottla-{name} is enough on its own"), || {
                process::stream(self.cargo().args(["check", "--quiet", "--package", &format!("uses-{name}")]))
            });
        }
        for name in PURE_RUST {
            tally.check(&format!("ottla-{name} needs no C compiler"), || {
                let mut cargo = self.cargo();
                cargo.args([
                    "tree",
                    "--edges",
                    "normal,build",
                    "--prefix",
                    "none",
                    "--package",
                    &format!("uses-{name}"),
                ]);
                let tree = process::checked(&mut cargo, TIMEOUT)?;
                let has = |wanted: &str| tree.lines().any(|line| line.split(' ').next() == Some(wanted));
                ensure!(has(&format!("ottla-{name}")) && !has("cc"), "unexpected dependency tree:\n{tree}");
                Ok(())
            });
        }
    }

    fn cargo(&self) -> Command {
        let mut cargo = process::cargo();
        cargo.current_dir(&self.place).env("CARGO_TARGET_DIR", process::target());
        cargo
    }

    /// Runs a program in a directory of its own.
    fn run(&self, program: &str, directory: &str) -> Result<()> {
        let directory = self.place.join("run").join(directory);
        fs::create_dir_all(&directory)?;
        let program = process::target().join("debug").join(program);
        process::checked(Command::new(program).current_dir(directory), TIMEOUT).map(drop)
    }

    fn write(&self) -> Result<()> {
        let root = process::root();
        fs::create_dir_all(&self.place)?;
        fs::write(
            self.place.join("Cargo.toml"),
            self.manifest(&fs::read_to_string(root.join("Cargo.toml"))?)?,
        )?;
        // Use the same toolchain and dependency versions, which are already built.
        for name in ["rust-toolchain.toml", "Cargo.lock"] {
            fs::copy(root.join(name), self.place.join(name))?;
        }
        for example in EXAMPLES {
            let from = root.join("examples").join(example);
            process::checked(Command::new("cp").arg("-r").arg(from).arg(&self.place), TIMEOUT)?;
        }
        let mut all = README_DEPENDENCIES.to_owned();
        let programs = self.place.join("front-pages/src/bin");
        fs::create_dir_all(&programs)?;
        for name in &self.libraries {
            let dependency = format!("ottla-{name} = {{ version = \"{VERSION}\"{} }}\n", self.source);
            let user = format!("uses-{name}");
            self.write_package(&user, &dependency)?;
            fs::write(self.place.join(user).join("src/lib.rs"), "")?;
            all.push_str(&dependency);
            for (name, program) in readme_programs(name)? {
                fs::write(programs.join(format!("{name}.rs")), program)?;
            }
        }
        self.write_package("front-pages", &all)
    }

    fn write_package(&self, name: &str, dependencies: &str) -> Result<()> {
        let directory = self.place.join(name);
        fs::create_dir_all(directory.join("src"))?;
        let head = format!("[package]\nname = \"{name}\"\nversion = \"0.1.0\"\nedition.workspace = true\n");
        Ok(fs::write(directory.join("Cargo.toml"), format!("{head}\n[dependencies]\n{dependencies}"))?)
    }

    /// Adapts the root manifest: only the external programs are members, and the Ottla crates come from
    /// `source`.
    fn manifest(&self, own: &str) -> Result<String> {
        let end = own.find("\n[profile.").context("the manifest has profiles")?;
        let start = own.find("\n[workspace.package]").context("the manifest has package defaults")?;
        let members = [EXAMPLES[0], EXAMPLES[1], "front-pages", "uses-*"];
        let mut text = format!("[workspace]\nresolver = \"3\"\nmembers = {members:?}\n");
        for line in own[start..end].lines() {
            match line.split_once(", path = \"crates/") {
                Some((before, after)) => {
                    let (_, after) = after.split_once('"').context("a path in quotes")?;
                    text.push_str(&format!("{before}{}{after}\n", self.source));
                }
                // Drop the unpublished crates.
                None if line.contains("path = ") => {}
                None => text.push_str(&format!("{line}\n")),
            }
        }
        ensure!(text.contains("ottla-log"), "the manifest lists no Ottla crate");
        Ok(text + &self.patches)
    }
}
