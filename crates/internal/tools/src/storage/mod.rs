//! `kafka-storage`: random-uuid, format, info, version-mapping, feature-dependencies (Kafka's `StorageTool`).

mod arguments;
mod features;
mod format;
mod info;

use std::ffi::OsString;
use std::process::ExitCode;

use ottla_base::uuid_text;
use ottla_cli::runtime;

pub(crate) use arguments::about_mapped_release;
pub use ottla_format::{FormatError, FormatPlan, Formatted, Voters, format};

use arguments::Command;

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    let mut read = None;
    let ended = runtime::tool("kafka-storage", args, |args, out| {
        read = Some(arguments::parse(args, out)?);
        Ok(())
    });
    let Some(command) = read else { return ended };
    let done = match command {
        Command::RandomUuid => {
            println!("{}", uuid_text::encode(&uuid_text::random()));
            Ok(ExitCode::SUCCESS)
        }
        Command::Format(options) => format::run(&options),
        Command::Info(options) => info::run(&options),
        Command::VersionMapping(options) => features::version_mapping(&options),
        Command::FeatureDependencies(options) => features::dependencies(&options),
    };
    done.unwrap_or_else(|message| {
        eprintln!("{message}");
        ExitCode::from(1)
    })
}
