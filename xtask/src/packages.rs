//! The crates as a registry and a git server give them away: outside this checkout the examples are built and run, and so are the programs
//! of the READMEs that end by themselves, twice.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_system_tests::process;
use ottla_system_tests::tally::Tally;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const EXAMPLES: [&str; 2] = ["embedded-log", "replicated-state"];
/// Crates whose README begins with such a program.
const FRONT_PAGES: [&str; 3] = ["log", "quorum", "raft-grpc"];
/// What those programs use.
const FRONT_PAGES_USE: &str = r#"
bytes.workspace = true
ottla-log.workspace = true
ottla-quorum.workspace = true
ottla-raft.workspace = true
ottla-raft-grpc.workspace = true
tokio = { workspace = true, features = ["rt-multi-thread"] }
uuid.workspace = true
"#;
const PATIENCE: Duration = Duration::from_secs(600);

/// Packs every crate that is given away.
pub fn pack() -> Result<()> {
    let mut cargo = process::cargo();
    cargo.args(["package", "--quiet", "--workspace", "--no-verify", "--allow-dirty"]);
    leave_out_own(&mut cargo);
    process::stream(&mut cargo)
}

/// What serves this project alone is neither given away nor documented for others.
pub fn leave_out_own(cargo: &mut Command) {
    for own in ["ottla-sim", "ottla-system-tests", "xtask"] {
        cargo.args(["--exclude", own]);
    }
}

pub fn run() -> Result<()> {
    let mut tally = Tally::new("packages");
    // The same place each time: what was built there is built.
    let place = std::env::temp_dir().join("ottla-packages");
    if place.exists() {
        fs::remove_dir_all(&place)?;
    }
    let crates = place.join("crates");
    tally.check("every crate is packed", || {
        pack()?;
        unpack(&crates)
    });
    let packaged =
        Outside { place: place.join("from-packages"), source: String::new(), patches: patches(&crates)? };
    packaged.check("a package", &mut tally);
    let head = process::checked(
        Command::new("git").args(["rev-parse", "HEAD"]).current_dir(process::root()),
        PATIENCE,
    )?;
    let source = format!(r#", git = "file://{}", rev = "{}""#, process::root().display(), head.trim());
    let from_git = Outside { place: place.join("from-git"), source, patches: String::new() };
    from_git.check("a git URL", &mut tally);
    fs::remove_dir_all(&place)?;
    tally.close()
}

fn unpack(to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let end = format!("-{VERSION}.crate");
    for entry in fs::read_dir(process::target().join("package"))? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(|name| name.starts_with("ottla-") && name.ends_with(&end)) {
            process::checked(Command::new("tar").arg("-xzf").arg(entry.path()).arg("-C").arg(to), PATIENCE)?;
        }
    }
    Ok(())
}

/// Stands in for the registry, which does not have them.
fn patches(crates: &Path) -> Result<String> {
    let mut text = "\n[patch.crates-io]\n".to_owned();
    for entry in fs::read_dir(crates)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()?.strip_suffix(&format!("-{VERSION}")));
        let name = name.with_context(|| format!("{} is no crate of this version", path.display()))?;
        text.push_str(&format!("{name} = {{ path = \"{}\" }}\n", path.display()));
    }
    Ok(text)
}

/// Programs of somebody else's.
struct Outside {
    place: PathBuf,
    /// Where our crates come from, as it stands behind their version.
    source: String,
    patches: String,
}

impl Outside {
    fn check(&self, from: &str, tally: &mut Tally) {
        tally.check(&format!("from {from}: the examples and the programs of the READMEs are built"), || {
            self.write()?;
            let mut cargo = self.cargo();
            process::stream(cargo.args(["build", "--quiet", "--workspace"]))
        });
        for example in EXAMPLES {
            tally.check(&format!("from {from}: {example} runs"), || self.run(example, "empty"));
        }
        for name in FRONT_PAGES {
            tally.check(
                &format!("from {from}: the program in the README of ottla-{name} runs, and once more"),
                || {
                    self.run(name, name)?;
                    self.run(name, name)
                },
            );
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
        process::checked(Command::new(program).current_dir(directory), PATIENCE).map(drop)
    }

    fn write(&self) -> Result<()> {
        let root = process::root();
        fs::create_dir_all(&self.place)?;
        fs::write(
            self.place.join("Cargo.toml"),
            self.manifest(&fs::read_to_string(root.join("Cargo.toml"))?)?,
        )?;
        // The same compiler, and the same versions of everybody else's crates: they are built already.
        for name in ["rust-toolchain.toml", "Cargo.lock"] {
            fs::copy(root.join(name), self.place.join(name))?;
        }
        for example in EXAMPLES {
            let from = root.join("examples").join(example);
            process::checked(Command::new("cp").arg("-r").arg(from).arg(&self.place), PATIENCE)?;
        }
        let programs = self.place.join("front-pages");
        fs::create_dir_all(programs.join("src/bin"))?;
        let head = "[package]\nname = \"front-pages\"\nversion = \"0.1.0\"\nedition.workspace = true\n\n[dependencies]";
        fs::write(programs.join("Cargo.toml"), format!("{head}{FRONT_PAGES_USE}"))?;
        for name in FRONT_PAGES {
            let page = fs::read_to_string(root.join("crates").join(name).join("README.md"))?;
            let program = page.split("```rust,no_run\n").nth(1).and_then(|rest| rest.split("```").next());
            let program = program.with_context(|| format!("the README of ottla-{name} has no program"))?;
            fs::write(programs.join("src/bin").join(format!("{name}.rs")), program)?;
        }
        Ok(())
    }

    /// The workspace's manifest, with the examples alone and our crates from elsewhere.
    fn manifest(&self, own: &str) -> Result<String> {
        let end = own.find("\n[profile.").context("the manifest has profiles")?;
        let mut text = String::new();
        for line in own[..end].lines() {
            match line.split_once(", path = \"crates/") {
                Some((before, after)) => {
                    let (_, after) = after.split_once('"').context("a path in quotes")?;
                    text.push_str(&format!("{before}{}{after}\n", self.source));
                }
                None if line.starts_with("members = ") => {
                    text.push_str(&format!("members = {:?}\n", [EXAMPLES[0], EXAMPLES[1], "front-pages"]));
                }
                // Those that are not given away.
                None if line.starts_with("default-members") || line.contains("path = ") => {}
                None => text.push_str(&format!("{line}\n")),
            }
        }
        ensure!(text.contains("ottla-log"), "the manifest names no crate of ours");
        Ok(text + &self.patches)
    }
}
