//! A short run of the example: three members, two kills.

use std::process::Command;

#[test]
fn members_are_killed_and_what_clients_saw_is_linearizable() {
    let output = Command::new(env!("CARGO_BIN_EXE_replicated-state")).arg("2").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("kill -9") && text.contains("linearizable: yes"), "{text}");
}
