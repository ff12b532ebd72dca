//! The command line of the system tests. `cargo xtask` builds this program and passes its arguments on.

fn main() -> std::process::ExitCode {
    ottla_basic_tests::entry::main(ottla_system_tests::run)
}
