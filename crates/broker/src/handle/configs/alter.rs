//! AlterConfigs (key 33) and IncrementalAlterConfigs (key 44).
//!
//! A broker validates broker configuration changes itself, because it has the static configuration. Valid
//! changes go to the controller. On a controller listener, everything except logger changes goes straight to
//! the controller.

use std::collections::HashMap;
use std::time::Duration;

use ottla_config::alter::{Change, Operation, apply, check_changes, check_replacement};
use ottla_config::providers::references;
use ottla_config::{BrokerConfigs, Overrides, Resource};
use ottla_metadata::image::ConfigResource;
use ottla_metadata::{ApiError, Image};
use ottla_protocol::Listener;
use ottla_protocol::messages::alter_configs_response::AlterConfigsResourceResponse as Replaced;
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as Changed;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use ottla_status::report::AcceptedLoss;
use ottla_status::table::TableCommand;
use tracing::warn;

use super::super::own_controller::Decider;
use super::{invalid, loggers, values};
use crate::config::rules;
use crate::controller::Unavailable;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::security::ListenerSecurity;
use crate::security::provided::hide_provided;
use crate::services::Services;

/// The controller timeout. These requests have none of their own.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The result for one resource.
type ResourceResult = Result<(), ApiError>;
/// Results by resource type and name.
type ResourceResults = HashMap<(i8, String), ResourceResult>;

/// The requested change to one resource.
struct ResourceChange {
    kind: i8,
    name: String,
    values: Values,
}

enum Values {
    /// The complete new configuration (AlterConfigs).
    Replace(Vec<(String, Option<String>)>),
    /// Keys with their operation codes and values (IncrementalAlterConfigs).
    Change(Vec<(String, i8, Option<String>)>),
}

impl ResourceChange {
    fn key(&self) -> (i8, String) {
        (self.kind, self.name.clone())
    }
}

pub(crate) fn alter_incremental(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: IncrementalAlterConfigsRequest = call.owned()?;
    call.check_results(request.resources.len())?;
    call.check_name_copies(request.resources.iter().map(|it| (&*it.resource_name, it.configs.len())))?;
    let wanted: Vec<ResourceChange> = request
        .resources
        .iter()
        .map(|resource| ResourceChange {
            kind: resource.resource_type,
            name: resource.resource_name.clone(),
            values: Values::Change(
                resource
                    .configs
                    .iter()
                    .map(|config| (config.name.clone(), config.config_operation, config.value.clone()))
                    .collect(),
            ),
        })
        .collect();
    let local = validate(call, &wanted, request.validate_only);
    let (forwarded, decider) = (call.is_forwarded(), Decider::of(call));
    let mut results = local.iter();
    request.resources.retain(|_| results.next().is_some_and(Option::is_none));
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut remote = Ok(ResourceResults::new());
        if !request.resources.is_empty() {
            let result = decider.decide(request, TIMEOUT, move |request, cx| {
                cx.controller.view().incremental_alter_configs(request, forwarded)
            });
            remote = result.await?.map(|response| {
                let to_result = |r: Changed| {
                    ((r.resource_type, r.resource_name), to_result(r.error_code, r.error_message))
                };
                response.responses.into_iter().map(to_result).collect()
            });
        }
        let responses =
            assemble(&wanted, local, &remote).map(|(wanted, error_code, error_message)| Changed {
                error_code,
                error_message,
                resource_type: wanted.kind,
                resource_name: wanted.name.clone(),
            });
        let responses = responses.collect();
        to.with(&IncrementalAlterConfigsResponse { responses, ..Default::default() })
    })))
}

pub(crate) fn alter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: AlterConfigsRequest = call.owned()?;
    call.check_results(request.resources.len())?;
    call.check_name_copies(request.resources.iter().map(|it| (&*it.resource_name, it.configs.len())))?;
    let wanted: Vec<ResourceChange> = request
        .resources
        .iter()
        .map(|resource| ResourceChange {
            kind: resource.resource_type,
            name: resource.resource_name.clone(),
            values: Values::Replace(
                resource.configs.iter().map(|config| (config.name.clone(), config.value.clone())).collect(),
            ),
        })
        .collect();
    let local = validate(call, &wanted, request.validate_only);
    let (forwarded, decider) = (call.is_forwarded(), Decider::of(call));
    let mut results = local.iter();
    request.resources.retain(|_| results.next().is_some_and(Option::is_none));
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut remote = Ok(ResourceResults::new());
        if !request.resources.is_empty() {
            let result = decider.decide(request, TIMEOUT, move |request, cx| {
                cx.controller.view().alter_configs(request, forwarded)
            });
            remote = result.await?.map(|response| {
                let to_result = |r: Replaced| {
                    ((r.resource_type, r.resource_name), to_result(r.error_code, r.error_message))
                };
                response.responses.into_iter().map(to_result).collect()
            });
        }
        let responses =
            assemble(&wanted, local, &remote).map(|(wanted, error_code, error_message)| Replaced {
                error_code,
                error_message,
                resource_type: wanted.kind,
                resource_name: wanted.name.clone(),
            });
        let responses = responses.collect();
        to.with(&AlterConfigsResponse { responses, ..Default::default() })
    })))
}

fn to_result(error_code: i16, message: Option<String>) -> ResourceResult {
    match ottla_protocol::ErrorCode::from_i16(error_code) {
        Some(ottla_protocol::ErrorCode::None) => Ok(()),
        code => {
            Err(ApiError { code: code.unwrap_or(ottla_protocol::ErrorCode::UnknownServerError), message })
        }
    }
}

/// Returns the results in request order: the local result if there is one, else the controller's.
fn assemble<'a>(
    wanted: &'a [ResourceChange],
    local: Vec<Option<ResourceResult>>,
    remote: &'a Result<ResourceResults, Unavailable>,
) -> impl Iterator<Item = (&'a ResourceChange, i16, Option<String>)> {
    wanted.iter().zip(local).map(move |(wanted, local)| {
        let result = local.unwrap_or_else(|| match remote {
            Ok(results) => results
                .get(&wanted.key())
                .cloned()
                .unwrap_or_else(|| Err(ApiError::code(ottla_protocol::ErrorCode::UnknownServerError))),
            Err(error) => Err(ApiError::new(error.code(), error.to_string())),
        });
        match result {
            Ok(()) => (wanted, 0, None),
            Err(error) => (wanted, error.code.code(), error.message),
        }
    })
}

/// Validates the resources locally, and applies logger changes. `None` means that the resource goes on to the
/// controller.
fn validate(call: &Call<'_>, wanted: &[ResourceChange], validate_only: bool) -> Vec<Option<ResourceResult>> {
    let services = call.services();
    let node_id = services.config.node_id();
    if call.context.listener == Listener::Controller {
        let loggers = |wanted: &ResourceChange| match &wanted.values {
            Values::Change(changes) if wanted.kind == Resource::BrokerLogger.wire() => {
                Some(loggers::alter(node_id, &wanted.name, changes, validate_only))
            }
            _ => None,
        };
        return wanted.iter().map(loggers).collect();
    }
    if let [ResourceChange { kind, name, values: Values::Change(changes) }] = wanted
        && let [(key, _, Some(value))] = &changes[..]
        && [AcceptedLoss::KEY, TableCommand::KEY].contains(&key.as_str())
        && *kind == Resource::Broker.wire()
    {
        let text = |error: serde_json::Error| error.to_string();
        let accepted = match *name == node_id.to_string() {
            false => Err(format!("{key} must be sent to broker {name}")),
            true if validate_only => Ok(()),
            true if key == TableCommand::KEY => {
                serde_json::from_str(value).map_err(text).and_then(|command| services.tables.command(command))
            }
            true => serde_json::from_str(value).map_err(text).and_then(|loss| {
                crate::repair::accept_loss(&services.replicas, &loss, &call.context.principal_text())
            }),
        };
        return vec![Some(accepted.map_err(invalid))];
    }
    let image = services.metadata.image();
    validate_as_broker(node_id, wanted, validate_only, |name, values| {
        check_broker(services, &image, name, values)
    })
}

fn validate_as_broker(
    node_id: i32,
    wanted: &[ResourceChange],
    validate_only: bool,
    check_broker: impl Fn(&str, &Values) -> ResourceResult,
) -> Vec<Option<ResourceResult>> {
    let mut counts: HashMap<(i8, &str), usize> = HashMap::new();
    for one in wanted {
        *counts.entry((one.kind, &one.name)).or_default() += 1;
    }
    let validate = |one: &ResourceChange| -> Option<ResourceResult> {
        if counts[&(one.kind, one.name.as_str())] > 1 {
            return Some(Err(invalid("Each resource must appear at most once.")));
        }
        if let Err(error) = well_formed(&one.values) {
            return Some(Err(error));
        }
        match (Resource::of_wire(one.kind), &one.values) {
            (Some(Resource::Topic | Resource::ClientMetrics | Resource::Group), _) => None,
            (Some(Resource::BrokerLogger), Values::Change(changes)) => {
                Some(loggers::alter(node_id, &one.name, changes, validate_only))
            }
            (Some(Resource::Broker), values) => {
                let checked =
                    check_node_id(node_id, &one.name).and_then(|()| check_broker(&one.name, values));
                // A valid change must still be written by the controller.
                checked.err().map(Err)
            }
            (Some(Resource::BrokerLogger), Values::Replace(_)) | (None, _) => {
                Some(Err(invalid(format!("Unknown resource type {}", one.kind))))
            }
        }
    };
    wanted.iter().map(validate).collect()
}

/// Rejects duplicate keys and missing values.
fn well_formed(values: &Values) -> ResourceResult {
    let checked = match values {
        Values::Replace(values) => check_replacement(values).map(drop),
        Values::Change(changes) => {
            // Unknown operations are reported later, per resource. Here they count as SET.
            let changes: Vec<Change> = changes
                .iter()
                .map(|(name, operation, value)| Change {
                    name: name.clone(),
                    operation: Operation::of_wire(*operation).unwrap_or(Operation::Set),
                    value: value.clone(),
                })
                .collect();
            check_changes(&changes)
        }
    };
    checked.map_err(|error| rules::to_api_error(&error))
}

/// Checks that the resource is this broker or the cluster-wide default.
fn check_node_id(node_id: i32, name: &str) -> ResourceResult {
    if name.is_empty() {
        return Ok(());
    }
    match name.parse::<i32>() {
        Err(_) => Err(invalid(format!("Node id must be an integer, but it is: {name}"))),
        Ok(id) if id != node_id => {
            Err(invalid(format!("Unexpected broker id, expected {node_id}, but received {name}")))
        }
        Ok(_) => Ok(()),
    }
}

fn check_broker(services: &Services, image: &Image, name: &str, wanted: &Values) -> ResourceResult {
    let to_api_error = |error: ottla_config::ConfigError| rules::to_api_error(&error);
    let after: Overrides = match wanted {
        Values::Replace(values) => check_replacement(values).map_err(to_api_error)?,
        Values::Change(changes) => {
            let change = |(name, operation, value): &(String, i8, Option<String>)| {
                let operation = Operation::of_wire(*operation)?;
                Ok(Change { name: name.clone(), operation, value: value.clone() })
            };
            let changes: Vec<Change> =
                changes.iter().map(change).collect::<Result<_, _>>().map_err(to_api_error)?;
            let before = values(image, &ConfigResource::new(Resource::Broker.wire(), name));
            let before = BrokerConfigs::applicable(&before, !name.is_empty());
            apply(Resource::Broker, &before, &changes).map_err(to_api_error)?
        }
    };
    let next = services.config.levels().validate(&after, !name.is_empty()).map_err(to_api_error)?;
    if next.listeners.bound != services.config.current().listeners.bound {
        check_listeners_stay(&services.config.file().listeners.bound, &next.listeners.bound)?;
        let open = &services.config.current().listeners.bound;
        for added in next.listeners.bound.iter().filter(|listener| !open.contains(listener)) {
            // The reason is only logged, because it could reveal something about a file that a config provider read.
            if let Err(error) = ListenerSecurity::of(&next, added) {
                warn!("rejected the new listener {added}: {}", hide_provided(&next, error));
                return Err(invalid(format!(
                    "The security settings of listener {added} are invalid; see the node's log for details"
                )));
            }
        }
    }
    // A broken file on disk or an expired certificate must not block changes that have nothing to do with it.
    let is_security = |key: &str| {
        ["ssl.", "sasl.", "listener.", "config.providers"].iter().any(|prefix| key.starts_with(prefix))
    };
    if matches!(wanted, Values::Change(changes) if !changes.iter().any(|(key, ..)| is_security(key))) {
        return Ok(());
    }
    // Reject an unreadable key store now, not at the next restart.
    let broken = services.secured.iter().find_map(|listener| listener.check(&next).err());
    broken.map_or(Ok(()), |error| {
        // The error could reveal something about a file that a config provider read, so it is only logged.
        let refers = after.values().any(|value| !references(value).is_empty());
        let why = if refers {
            warn!("rejected a dynamic configuration change: {}", hide_provided(&next, error));
            "a value resolved by a config provider is invalid; see the node's log for details".to_owned()
        } else {
            error.to_string()
        };
        Err(invalid(format!("Validation of dynamic config update of SSLFactory failed: {why}")))
    })
}

/// The listeners of the properties file stay open, because the node has registered them. Accepting the removal of one would leave a port open that the
/// operator believes closed.
fn check_listeners_stay(
    open: &[ottla_config::Listener],
    wanted: &[ottla_config::Listener],
) -> ResourceResult {
    match open.iter().find(|listener| !wanted.contains(listener)) {
        Some(listener) => Err(invalid(format!(
            "Cannot remove or move the listener {listener} while the node runs. Change listeners in the node's configuration \
             file and restart the node."
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ErrorCode;

    fn change(kind: i8, name: &str, changes: &[(&str, i8, Option<&str>)]) -> ResourceChange {
        let owned = |(key, operation, value): &(&str, i8, Option<&str>)| {
            ((*key).to_owned(), *operation, value.map(str::to_owned))
        };
        let values = Values::Change(changes.iter().map(owned).collect());
        ResourceChange { kind, name: name.to_owned(), values }
    }

    fn messages(wanted: &[ResourceChange]) -> Vec<Option<String>> {
        let validated = validate_as_broker(1, wanted, false, |name, _| {
            if name.is_empty() { Ok(()) } else { Err(invalid("not this one")) }
        });
        let message =
            |result: ResourceResult| result.err().and_then(|error| error.message).unwrap_or_default();
        validated.into_iter().map(|result| result.map(message)).collect()
    }

    #[test]
    fn an_open_listener_cannot_be_removed_or_moved() {
        let listener = |name: &str, host: Option<&str>| ottla_config::Listener {
            name: name.to_owned(),
            host: host.map(str::to_owned),
            port: 9092,
            protocol: ottla_config::SecurityProtocol::Plaintext,
        };
        let open = [listener("A", None), listener("B", None)];
        assert!(check_listeners_stay(&open, &[listener("B", None), listener("A", None)]).is_ok());
        for wanted in [vec![listener("A", None)], vec![listener("A", None), listener("B", Some("localhost"))]]
        {
            let message = check_listeners_stay(&open, &wanted).unwrap_err().message.unwrap();
            assert!(message.contains("listener B://:9092"), "{message}");
        }
    }

    #[test]
    fn brokers_validate_their_own_configs_and_forward_the_rest() {
        let set: &[(&str, i8, Option<&str>)] = &[("k", 0, Some("v"))];
        let validated = messages(&[
            change(2, "t", set),
            change(4, "", set),
            change(4, "1", set),
            change(4, "2", set),
            change(4, "x", set),
            change(8, "1", set),
            change(99, "a", set),
        ]);
        let expected = [
            None,
            None,
            Some("not this one"),
            Some("Unexpected broker id, expected 1, but received 2"),
            Some("Node id must be an integer, but it is: x"),
            Some("Logger k does not exist!"),
            Some("Unknown resource type 99"),
        ];
        assert_eq!(validated, expected.map(|text| text.map(str::to_owned)));
    }

    #[test]
    fn malformed_resources_go_no_further() {
        let twice = messages(&[change(2, "t", &[]), change(2, "u", &[]), change(2, "t", &[])]);
        let once = Some("Each resource must appear at most once.".to_owned());
        assert_eq!(twice, [once.clone(), None, once]);
        let keys = messages(&[change(2, "t", &[("k", 0, Some("a")), ("k", 1, None)])]);
        assert_eq!(keys, [Some("Error due to duplicate config keys".to_owned())]);
        let null = messages(&[change(2, "t", &[("k", 0, None)])]);
        assert_eq!(null, [Some("Null value not supported for : k".to_owned())]);
        let replace = ResourceChange { kind: 8, name: "1".into(), values: Values::Replace(Vec::new()) };
        assert_eq!(messages(&[replace]), [Some("Unknown resource type 8".to_owned())]);
    }

    #[test]
    fn results_keep_the_request_order() {
        let wanted = [change(2, "a", &[]), change(2, "b", &[]), change(2, "c", &[])];
        let local = || vec![None, Some(Err(invalid("here"))), None];
        let remote = Ok(ResourceResults::from([((2, "a".to_owned()), Ok(()))]));
        let codes: Vec<_> =
            assemble(&wanted, local(), &remote).map(|(w, code, _)| (w.name.as_str(), code)).collect();
        assert_eq!(codes, [("a", 0), ("b", 42), ("c", -1)]);
        let gone = Err(Unavailable::NotController);
        let codes: Vec<i16> = assemble(&wanted, local(), &gone).map(|(_, code, _)| code).collect();
        let not_controller = ErrorCode::NotController.code();
        assert_eq!(codes, [not_controller, 42, not_controller]);
    }
}
