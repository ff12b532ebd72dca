//! `cargo xtask order`: our program, linked so that the functions which nodes run lie side by side.
//!
//! The system maps a program by 64 KiB and more around each function that runs. Scattered among those of forty tools, the few that
//! a node needs make it resident with most of the program; side by side they take a few megabytes, and fewer faults at the start.
//! Valgrind tells which they are. Their names are those of one build, so the list is made anew for each.

mod scenes;

use std::collections::HashSet;
use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::machine::Need;
use crate::{process, server};

const LIMIT: Duration = Duration::from_secs(60);

/// Stands in for the program beside it, and has nodes watched.
const WATCHED: &str = r#"#!/bin/sh
[ "$1" = kafka-server-start ] && watch='valgrind -q --tool=callgrind --demangle=no --compress-strings=no --callgrind-out-file=calls.%p'
exec $watch "$(dirname "$0")/program" "$@"
"#;

/// By these words functions say that they are for instructions which Valgrind's processor lacks, or are assembly that it cannot name.
const UNSEEN: [&str; 6] = ["avx512", "vaes", "ifma", "_hw", "_asm", "curve25519_x25519"];

/// Makes the program for a target, or for this machine's usual one, and says where it is. That takes a process of its own, whose
/// program is the one that is watched.
pub fn build(target: Option<&str>) -> Result<PathBuf> {
    process::stream(Command::new(std::env::current_exe()?).arg("order").args(target))?;
    Ok(ordered())
}

fn ordered() -> PathBuf {
    process::target().join("order/ottla")
}

/// Builds the program, watches it unless that was done for this very one, and builds it again.
pub fn run(target: Option<&str>) -> Result<()> {
    Need::Valgrind.find().with_context(|| format!("lacking: {}", Need::Valgrind.how()))?;
    let built = server::build_for(target)?;
    let mut hash = DefaultHasher::new();
    hash.write(&fs::read(&built)?);
    // Cargo links again when the name of the list is another one.
    let list = ordered().with_file_name(format!("functions-{:016x}", hash.finish()));
    if !list.exists() {
        fs::create_dir_all(process::target().join("order"))?;
        fs::write(&list, watch(&built)?.join("\n"))?;
    }
    let mut cargo = process::cargo();
    cargo.args(["rustc", "--quiet", "--profile", &server::profile(), "--package", "ottla-server"]);
    cargo.args(target.map(|target| format!("--target={target}"))).arg("--");
    // The linker that Rust brings takes such a list, and the system's may not.
    let linker = ["-fuse-ld=lld".to_owned(), format!("-B{}", own_linker()?.display())];
    let order = format!("-Wl,--no-warn-symbol-ordering,--symbol-ordering-file={}", list.display());
    process::stream(cargo.args(linker.iter().chain([&order]).map(|word| format!("-Clink-arg={word}"))))?;
    let _ = fs::remove_file(ordered());
    fs::copy(built, ordered())?;
    println!("{}", ordered().display());
    Ok(())
}

fn own_linker() -> Result<PathBuf> {
    let mut rustc = Command::new("rustc");
    rustc.args(["--print", "target-libdir"]).current_dir(process::root());
    Ok(Path::new(process::checked(&mut rustc, LIMIT)?.trim()).with_file_name("bin/gcc-ld"))
}

/// The functions that the nodes of all scenes run, each once; then those that they may have run unseen.
fn watch(program: &Path) -> Result<Vec<String>> {
    let watched = process::scratch("order")?.join("ottla");
    fs::write(&watched, WATCHED)?;
    fs::set_permissions(&watched, fs::Permissions::from_mode(0o755))?;
    fs::copy(program, watched.with_file_name("program"))?;
    server::take_program(&watched.display().to_string())?;
    let (mut all, mut known) = (Vec::new(), HashSet::new());
    for (name, scene) in scenes::SCENES {
        let before = all.len();
        for dir in scene().context(name)? {
            for entry in fs::read_dir(dir)? {
                let path = entry?.path();
                if path.file_stem().is_some_and(|stem| stem == "calls") {
                    let told = fs::read_to_string(path)?;
                    all.extend(functions(&told).map(str::to_owned).filter(|it| known.insert(it.clone())));
                }
            }
        }
        ensure!(all.len() > before, "{name}: Valgrind has told of no function");
        println!("{name}: {} functions", all.len() - before);
    }
    let symbols = process::checked(Command::new("nm").arg("--numeric-sort").arg(program), LIMIT)?;
    let symbols = symbols.lines().filter_map(|line| line.split(' ').next_back());
    let unseen =
        symbols.filter(|name| UNSEEN.iter().any(|word| name.contains(word)) && !known.contains(*name));
    all.extend(unseen.map(str::to_owned));
    Ok(all)
}

/// Those in a file of Callgrind's. It counts a recursion behind the name.
fn functions(told: &str) -> impl Iterator<Item = &str> {
    told.lines().filter_map(|line| line.strip_prefix("fn=")?.split('\'').next())
}
