//! `cargo xtask peers`: installs and runs Apache Kafka, the reference implementation. Its jars come from
//! Maven and are not committed.

mod apicurio;
mod class_archive;
mod install;
mod node;
mod tool;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

pub use apicurio::apicurio;
pub use install::{
    Jars, ReleaseOverride, VERSION, client_jars, converter_jars, install, install_release, mirror_maker_jars,
    newer, program_jars, registry_client_jars, server_jars, streams_jars, streams_jars_of,
    strimzi_oauth_jars, tester, tiered_plugin,
};
pub use tool::{HEAP_OF_SERVER, class, java, quick_java, quick_tool, server, tool};

const USAGE: &str = "\
usage: cargo xtask peers COMMAND

  install                        fetch Apache Kafka's jars with Maven (once)
  run TOOL ARGS...               run a Kafka tool by its script name (`.sh` is optional), or a class
  up DIR N [key=value ...]       start N combined nodes: ids 1..N, clients on BASE+id, controllers on BASE+100+id
  down DIR                       stop them (SIGTERM), keep the files
  kill DIR ID | start DIR ID     kill -9 one node, start it again

BASE is the environment variable PEER_PORT_BASE (default 19091).
";

/// Runs one `peers` command.
pub fn run(words: &[&str]) -> Result<()> {
    match words {
        ["install"] => {
            let jars = install()?;
            println!("Apache Kafka {} in {}", install::VERSION, jars.dir.display());
            Ok(())
        }
        ["run", name, arguments @ ..] => {
            let mut command = tool(&install()?, name)?;
            command.args(arguments);
            become_it(command)
        }
        ["up", dir, count, overrides @ ..] => {
            let count: u16 = count.parse()?;
            node::up(&install()?, &absolute(dir)?, count, overrides)
        }
        ["down", dir] => node::down(&absolute(dir)?),
        ["kill", dir, id] => node::kill(&absolute(dir)?, id.parse()?),
        ["start", dir, id] => node::start(&install()?, &absolute(dir)?, id.parse()?).map(drop),
        _ => bail!("no such command\n\n{USAGE}"),
    }
}

fn absolute(dir: &str) -> Result<PathBuf> {
    std::fs::create_dir_all(dir)?;
    Ok(Path::new(dir).canonicalize()?)
}

/// Replaces this process with the tool, so that the exit status is the tool's.
fn become_it(mut command: Command) -> Result<()> {
    use std::os::unix::process::CommandExt as _;
    Err(command.exec().into())
}
