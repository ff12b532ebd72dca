//! `cargo xtask compat wire`: checks that the protocol crate encodes and decodes exactly like Apache Kafka
//! 4.4.0.
//!
//! A schema interpreter ([`generate`]) writes random values of every message and version. Ottla's generated
//! code and Apache Kafka's classes each decode and re-encode them, and must produce the same bytes. The
//! schema is also compared field by field with the JSON schemas in Kafka's jars. Nothing from the jars is
//! committed.

mod fields;
pub mod generate;

use std::fs::{self, File};
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context, Result, ensure};

use crate::peers::{self, Jars};
use crate::process;
use crate::schema;
use crate::tally::Tally;
use schema::Message;

/// The release that the schema follows. It includes all messages of 4.3.1.
const RELEASE: &str = "4.4.0";

/// Values of every message and version.
const VALUES: usize = 50;

/// Apache Kafka knows no field with this or a higher tag.
const FIRST_OWN_TAG: u32 = 10_000;

/// Differences that are shown.
const SHOWN: usize = 40;

/// Runs the test.
pub fn run() -> Result<()> {
    let jars = peers::install_release(RELEASE)?;
    let out = process::target().join("system-tests/wire");
    process::empty_dir(&out)?;
    let mut families = schema::load()?;
    for message in families.iter_mut().flat_map(|(_, messages)| messages) {
        for fields in message.structs.iter_mut().map(|it| &mut it.fields).chain([&mut message.fields]) {
            fields.retain(|field| field.tag.is_none_or(|tag| tag < FIRST_OWN_TAG));
        }
    }
    let messages: Vec<&Message> = families.iter().flat_map(|(_, messages)| messages).collect();
    let vectors = out.join("vectors");
    let (groups, values) = write_vectors(&vectors, &messages)?;
    println!("wire: {} messages, {groups} messages and versions, {values} values", messages.len());

    // Both read the same file, so the JVM can work while the Rust side is being built.
    let mut java = java(&jars, &vectors, &out)?;
    let mut tally = Tally::new("compat wire");
    tally.check("values through the protocol crate", || rust(&vectors, &out));
    tally.check("values through Apache Kafka's classes", || {
        ensure!(java.wait()?.success(), "see above");
        Ok(())
    });
    tally.check("keys, versions, listeners and header versions", || compare_apis(&out));
    tally.check("the schema field by field", || compare_schemas(&out, &messages));
    tally.close()
}

fn compare_schemas(out: &Path, messages: &[&Message]) -> Result<()> {
    let findings = fields::compare(&out.join("schemas"), messages)?;
    for difference in findings.differences.iter().take(SHOWN) {
        println!("schema: {difference}");
    }
    let failed = findings.differences.len();
    println!(
        "schema: {} messages and {} fields compared in eleven respects, {failed} failed",
        findings.messages, findings.fields
    );
    println!("schema: in the jars, not in ours: {}", findings.only_theirs.join(", "));
    ensure!(findings.messages == messages.len(), "not every schema of ours was found in the jars");
    ensure!(failed == 0, "{failed} differences");
    Ok(())
}

/// Groups of `u16 length, name, i16 version, u32 count`, then as many times `u32 length, bytes`.
fn write_vectors(path: &Path, messages: &[&Message]) -> Result<(usize, usize)> {
    let mut file = BufWriter::new(File::create(path)?);
    let (mut groups, mut total) = (0, 0);
    for message in messages {
        for version in fields::versions(message) {
            let values = generate::values(message, version, VALUES)
                .with_context(|| format!("{} version {version}", message.name))?;
            file.write_all(&(message.name.len() as u16).to_be_bytes())?;
            file.write_all(message.name.as_bytes())?;
            file.write_all(&version.to_be_bytes())?;
            file.write_all(&(values.len() as u32).to_be_bytes())?;
            for value in &values {
                file.write_all(&(value.len() as u32).to_be_bytes())?;
                file.write_all(value)?;
            }
            groups += 1;
            total += values.len();
        }
    }
    file.flush()?;
    Ok((groups, total))
}

fn java(jars: &Jars, vectors: &Path, out: &Path) -> Result<Child> {
    let source = process::root().join("crates/tests/system-tests/programs/wire/WireCheck.java");
    Command::new(jars.java())
        .args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", &jars.class_path()])
        .args([&source, vectors, out, &jars.dir])
        .spawn()
        .context("the JVM cannot be started")
}

fn rust(vectors: &Path, out: &Path) -> Result<()> {
    let prebuilt = process::target().join("debug/examples/recode");
    let mut recode = Command::new(prebuilt);
    if !crate::build::is_prebuilt() {
        recode = process::cargo();
        recode.args(["run", "--quiet", "-p", "ottla-protocol", "--example", "recode", "--"]);
    }
    process::stream(recode.args([vectors, &out.join("apis-ours.txt")]))
}

/// Compares the API table from Kafka's classes with the protocol crate's, line by line.
fn compare_apis(out: &Path) -> Result<()> {
    let read = |name: &str| fs::read_to_string(out.join(name)).with_context(|| name.to_owned());
    let (theirs, ours) = (read("apis.txt")?, read("apis-ours.txt")?);
    let (theirs, ours): (Vec<&str>, Vec<&str>) = (theirs.lines().collect(), ours.lines().collect());
    let missing =
        theirs.iter().filter(|line| !ours.contains(line)).map(|line| format!("only theirs: {line}"));
    let extra = ours.iter().filter(|line| !theirs.contains(line)).map(|line| format!("only ours: {line}"));
    let wrong: Vec<String> = missing.chain(extra).collect();
    for line in wrong.iter().take(SHOWN) {
        println!("apis: {line}");
    }
    println!("apis: {} versions compared, {} lines failed", theirs.len(), wrong.len());
    ensure!(wrong.is_empty() && !theirs.is_empty(), "{} differences", wrong.len());
    Ok(())
}
