//! `kafka-storage`: random-uuid, format, info, version-mapping, feature-dependencies (Kafka's `StorageTool`).

mod arguments;
mod features;
mod format;
mod info;
mod locks;

use std::ffi::OsString;
use std::process::ExitCode;

use ottla_records::uuid_text;

pub(crate) use arguments::about_mapped_release;
pub use format::{FormatError, FormatPlan, Formatted, Voters, format, meant};
pub use locks::DirectoryLocks;

use crate::runtime;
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

/// Deprecated name of [`DirectoryLocks`].
#[deprecated(note = "renamed to `DirectoryLocks`")]
pub type Hold = DirectoryLocks;
