//! Gives `ottla doctor --before-move` the validation of a node's start, which the tools do not link.

use std::ffi::OsString;
use std::process::ExitCode;

use ottla_broker::Node;
use ottla_config::NodeConfig;

use crate::ops::Port;

pub(crate) fn run(args: &[OsString]) -> ExitCode {
    ottla_tools::native::doctor_with(args, start_errors)
}

fn start_errors(config: &NodeConfig, file: &str) -> Vec<String> {
    let errors = Node::check(config).err().unwrap_or_default();
    let messages = errors.iter().map(|error| error.message_with_file(config, file));
    messages.chain(Port::check(config).err()).collect()
}
