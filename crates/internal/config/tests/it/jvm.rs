//! Runs the Java programs that give Apache Kafka's side of a comparison.

use std::io::Write as _;
use std::process::{Command, Stdio};

/// Returns the class path of Apache Kafka's jars.
pub(crate) fn libs() -> String {
    let libs = std::env::var("KAFKA_LIBS").expect("set KAFKA_LIBS to the directory of Apache Kafka's jars");
    format!("{libs}/*")
}

pub(crate) fn java(class_path: &str) -> Command {
    let mut command = Command::new("java");
    command.args(["-Xmx512m", "-cp", class_path]);
    command
}

/// Runs a program of `tests/java` that must succeed, and returns its standard output.
pub(crate) fn run(class_path: &str, source: &str, args: &[&str], input: &[u8]) -> String {
    let mut command = java(class_path);
    command.arg(format!("{}/tests/java/{source}", env!("CARGO_MANIFEST_DIR"))).args(args);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("java starts");
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let input = input.to_vec();
    let writer = std::thread::spawn(move || stdin.write_all(&input));
    let output = child.wait_with_output().expect("java ends");
    writer.join().expect("the writer ends").expect("java reads its input");
    assert!(output.status.success(), "{source} failed");
    String::from_utf8(output.stdout).expect("java writes UTF-8")
}
