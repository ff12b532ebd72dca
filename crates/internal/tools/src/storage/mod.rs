//! `kafka-storage`: random-uuid, format, info, version-mapping, feature-dependencies (Kafka's `StorageTool`).

mod arguments;
mod features;
mod format;
mod info;
mod locks;

use std::ffi::OsString;
use std::process::ExitCode;

use ottla_cli::runtime;
use ottla_records::uuid_text;

pub(crate) use arguments::about_mapped_release;
pub(crate) use format::own_voter;
pub use format::{
    DirectoryNameError, FormatError, FormatPlan, Formatted, Voters, check_directory_name, format,
};
pub use locks::DirectoryLocks;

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

/// Like [`check_directory_name`], with the error as text.
///
/// # Errors
///
/// Fails if the name looks like a mistake.
#[deprecated(note = "use `check_directory_name`, which returns a typed error")]
pub fn meant(dir: &str) -> Result<(), String> {
    check_directory_name(dir).map_err(|error| error.to_string())
}

/// Deprecated name of [`DirectoryLocks`].
#[deprecated(note = "renamed to `DirectoryLocks`")]
pub type Hold = DirectoryLocks;
