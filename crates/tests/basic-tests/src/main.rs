//! Runs the basic system tests. `cargo xtask test` builds and starts this program.

use ottla_basic_tests::{entry, it};

fn main() -> std::process::ExitCode {
    entry::main(|words| {
        anyhow::ensure!(
            words.is_empty(),
            "this program runs every basic group; for one, use `OTTLA_PROFILE=dev cargo xtask it GROUP`"
        );
        it::run_all()
    })
}
