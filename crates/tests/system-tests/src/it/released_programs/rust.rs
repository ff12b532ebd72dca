//! The release's examples and the Rust programs of its user docs, compiled against today's crates and run.
//!
//! A Cargo project outside the workspace would compile every crate again. So this calls `rustc` itself, with the libraries of
//! the workspace's `dev` build.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ottla_harness::rust_blocks;
use serde_json::Value;

use super::Release;
use crate::cluster::nodes::Nodes;
use crate::disaster::lab::{Lab, Software};
use crate::disaster::workload;
use crate::process;
use crate::server::{binary, free_ports};
use crate::tally::Tally;

/// The libraries that the programs may use: the crates for embedding, the two internal ones that the broker's README and the
/// example `cluster` use, and those of others.
const LIBRARIES: [&str; 19] = [
    "ottla_admin",
    "ottla_backup",
    "ottla_broker",
    "ottla_client",
    "ottla_log",
    "ottla_protocol",
    "ottla_raft_grpc",
    "ottla_records",
    "ottla_remote_storage",
    "ottla_schemas",
    "ottla_testing",
    "ottla_config",
    "ottla_local_cluster",
    "anyhow",
    "bytes",
    "clap",
    "tempfile",
    "tokio",
    "uuid",
];
/// Together, these packages depend on all of [`LIBRARIES`], with the features that they have in the tests' build.
const PACKAGES: [&str; 3] = ["ottla-server", "ottla-testing", "replicated-state"];

/// The source of each example, and the arguments of its runs. `OTTLA` is the binary, and `SERVERS` the address of a node.
/// `recode` of `ottla-protocol` is a part of the tests, and the pages for users do not mention it.
const EXAMPLES: [(&str, &[&str]); 6] = [
    ("examples/cluster/src/main.rs", &["--ottla OTTLA"]),
    ("examples/embedded-log/src/main.rs", &[""]),
    ("examples/replicated-state/src/main.rs", &["2"]),
    ("crates/client/examples/roundtrip.rs", &["produce SERVERS letters 10 20", "consume SERVERS letters 10"]),
    ("crates/raft-grpc/examples/flood.rs", &["100"]),
    ("crates/testing/examples/start.rs", &[""]),
];
/// The number of Rust blocks in the release's user docs.
const BLOCKS: usize = 13;
const LIMIT: Duration = Duration::from_secs(600);

pub fn run(tally: &mut Tally, release: &Release) -> Result<()> {
    let compiler = Compiler::new()?;
    for (path, runs) in EXAMPLES {
        tally.check(&format!("{path} compiles and runs"), || {
            let source = release.root.join(path);
            in_lab(path, |lab, node| compile_and_run(&compiler, &source, runs, lab, node))
        });
    }
    for (name, program) in documented_programs(release)? {
        tally.check(&format!("{name} compiles and runs"), || {
            in_lab(&name, |lab, node| {
                let source = lab.dir.join("main.rs");
                fs::write(&source, with_free_ports(&program, node)?)?;
                compile_and_run(&compiler, &source, &[""], lab, node)
            })
        });
    }
    Ok(())
}

/// Returns the programs of the pages for users, and of the crates that the README lists for embedding.
fn documented_programs(release: &Release) -> Result<Vec<(String, String)>> {
    let mut pages: Vec<(String, String)> = Vec::new();
    for row in release.read("README.md")?.lines().filter(|line| line.starts_with("| [`ottla-")) {
        let dir = row.split(['(', ')']).nth(1).with_context(|| format!("no link in {row}"))?;
        let path = format!("{dir}/README.md");
        pages.push((path.clone(), release.read(&path)?));
    }
    for page in &release.pages {
        // The block of a guide is a fragment, without the hidden lines that complete one in a README.
        let text = page.text.replace("```rust\n", "```rust\nuse std::time::Duration;\n");
        pages.push((
            page.path.clone(),
            text.replace("\n```\n", "\nOk::<(), ottla_testing::Error>(())\n```\n"),
        ));
    }
    let mut programs = Vec::new();
    for (path, text) in pages {
        let numbered = (1..).zip(rust_blocks::programs(&text));
        programs.extend(numbered.map(|(number, program)| (format!("program {number} of {path}"), program)));
    }
    ensure!(programs.len() == BLOCKS, "found {} programs in the docs instead of {BLOCKS}", programs.len());
    Ok(programs)
}

/// Provides what the programs assume: a node with the topic `letters` and the group `billing`, and the formatted
/// `server.properties` of another node in the working directory.
fn in_lab(name: &str, test: impl FnOnce(&Lab, &Nodes) -> Result<()>) -> Result<()> {
    let dir = name.replace(['/', ' '], "-");
    Lab::new(&format!("released-programs/{dir}"))?.run(|lab| {
        let node = lab.cluster("node", Software::Ottla, 1)?;
        workload::create_topic(&node, "letters", 1, &[])?;
        lab.succeeds(&format!("group reset billing -t letters --to 0 -b {}", node.bootstrap()))?;
        let embedded = lab.format("embedded", Software::Ottla, 1, &[])?;
        fs::copy(embedded.node(1).file(), lab.dir.join("server.properties"))?;
        test(lab, &node)
    })
}

/// Replaces the fixed addresses in a program, because other tests run at the same time.
fn with_free_ports(program: &str, node: &Nodes) -> Result<String> {
    let mut program = program.replace("localhost:9092", &node.bootstrap());
    for (fixed, free) in (7101..).zip(free_ports::<3>()?) {
        program = program.replace(&format!("127.0.0.1:{fixed}"), &format!("127.0.0.1:{free}"));
    }
    Ok(program)
}

fn compile_and_run(compiler: &Compiler, source: &Path, runs: &[&str], lab: &Lab, node: &Nodes) -> Result<()> {
    let program = lab.dir.join("program");
    compiler.compile(source, &program)?;
    for line in runs {
        let mut command = Command::new(&program);
        for word in line.split_whitespace() {
            match word {
                "OTTLA" => command.arg(binary()),
                "SERVERS" => command.arg(node.bootstrap()),
                _ => command.arg(word),
            };
        }
        process::checked(command.current_dir(&lab.dir), LIMIT)?;
    }
    Ok(())
}

/// `rustc`, with the file of each of [`LIBRARIES`].
struct Compiler {
    libraries: BTreeMap<String, PathBuf>,
}

impl Compiler {
    /// Asks Cargo for the libraries. After the build of the tests, it has nothing to compile.
    fn new() -> Result<Compiler> {
        let mut cargo = process::cargo();
        cargo.args(["build", "--message-format=json-render-diagnostics"]);
        cargo.args(PACKAGES.iter().flat_map(|package| ["--package", package]));
        let mut libraries = BTreeMap::new();
        // A first build, or a wait for Cargo's lock, can take much longer than a program.
        for line in process::checked(&mut cargo, 6 * LIMIT)?.lines() {
            let message: Value = serde_json::from_str(line)?;
            let name = message["target"]["name"].as_str().filter(|name| LIBRARIES.contains(name));
            let mut files = message["filenames"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let Some((name, file)) = name.zip(files.find(|file| file.ends_with(".rlib"))) else { continue };
            let other = libraries.insert(name.to_owned(), PathBuf::from(file));
            ensure!(other.is_none(), "Cargo has built {name} twice, as {file} and {other:?}");
        }
        Ok(Compiler { libraries })
    }

    fn compile(&self, source: &Path, program: &Path) -> Result<()> {
        let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        // rustup chooses the toolchain by the working directory.
        rustc.current_dir(process::root());
        rustc
            .args(["--edition=2024", "--cap-lints=allow", "--error-format=short"])
            .arg(source)
            .arg("-o")
            .arg(program);
        rustc.arg(format!("-Ldependency={}", process::target().join("debug/deps").display()));
        rustc.args(self.libraries.iter().map(|(name, file)| format!("--extern={name}={}", file.display())));
        let output = process::capture(&mut rustc, LIMIT)?;
        ensure!(output.status.success(), "it no longer compiles:\n{}", output.stderr);
        Ok(())
    }
}
