//! Runs the validation of a node's start without starting it.

use ottla_config::NodeConfig;

use crate::config::connections::OutboundSecurity;
use crate::controller::QuorumStartup;
use crate::network::listen;
use crate::security::ListenerSecurity;
use crate::security::authorizer::Authorization;
use crate::start_error::StartError;
use crate::storage::dirs;

/// Returns every error that [`Node::start`](super::Node::start) would meet before it contacts another node. A step that is
/// added there belongs here too.
pub(super) fn errors(config: &NodeConfig) -> Vec<StartError> {
    let mut errors = Vec::new();
    let mut is_stopped = false;
    match dirs::inspect(config) {
        Ok(dirs) => {
            is_stopped = dirs.all.iter().any(|dir| dir.clean);
            // The node would start without them, and serve none of their partitions.
            errors.extend(
                dirs.failed
                    .iter()
                    .map(|dir| StartError::Storage { path: dir.path.clone(), why: dir.why.clone() }),
            );
            errors.extend(
                config.dirs.all().into_iter().filter_map(|dir| dirs::check_access(dir.as_ref()).err()),
            );
            errors.extend(QuorumStartup::new(config, &dirs, |_| None).err());
        }
        Err(error) => errors.push(error),
    }
    errors.extend(OutboundSecurity::of(config).err());
    for listener in &config.listeners.bound {
        errors.extend(ListenerSecurity::validate(config, listener).err());
        errors.extend(listen::check_address(config, listener, is_stopped).err());
    }
    errors.extend(Authorization::of(config, None).err());
    errors.extend(crate::tables::Tables::check(config).err());
    errors.extend(super::HttpPorts::check(config, is_stopped).err());
    errors
}
