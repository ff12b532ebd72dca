//! Runs the basic system tests. `cargo xtask test` builds and starts this program.

use ottla_basic_tests::{entry, it};

fn main() -> std::process::ExitCode {
    entry::main(|words| {
        anyhow::ensure!(
            words.is_empty(),
            "this program runs every basic group; use `cargo xtask it GROUP` for one"
        );
        it::run_all()
    })
}
