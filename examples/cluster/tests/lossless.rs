//! Runs the example.

use std::path::Path;
use std::process::Command;

#[test]
fn no_record_is_lost() {
    let program = Path::new(env!("CARGO_BIN_EXE_cluster"));
    let mut example = Command::new(program);
    // A build of the whole workspace has the binary already. Otherwise the example builds it.
    let built = program.with_file_name("ottla");
    if built.is_file() {
        example.arg("--ottla").arg(built);
    }
    let output = example.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("Lost: 0."), "{output:?}");
}
