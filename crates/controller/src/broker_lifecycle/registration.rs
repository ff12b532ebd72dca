//! Broker registration: the request, its errors, and replacing the registration of an earlier incarnation.

use std::time::{Duration, Instant};

use ottla_metadata::{Image, features};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::broker_registration_request::Listener;
use ottla_protocol::messages::{
    BrokerRegistrationRequest, BrokerRegistrationResponse, UnregisterBrokerRequest,
};
use tracing::{error, info, warn};

use super::ControllerHost;
use super::machine_name::machine_name;
use super::start::resolve;
use crate::partition::ReplicaManager;
use crate::start_error::StartError;

/// The retry backoff after a transient registration error.
pub(super) const REGISTRATION_BACKOFF: Duration = Duration::from_millis(200);

impl ControllerHost {
    /// Registers the broker and returns its epoch. On `DUPLICATE_BROKER_REGISTRATION`, waits for the earlier
    /// incarnation's session to expire. If it does not, another broker is using the id.
    pub(super) fn register(&self, until: Instant) -> Result<i64, StartError> {
        let replicas = &self.replicas;
        let mut waiting_since: Option<Instant> = None;
        loop {
            self.check_start()?;
            let left = until.saturating_duration_since(Instant::now());
            let request = registration_request(replicas);
            let result = self.channel.request_blocking(request, left);
            let response = result.map_err(|error| StartError::Registration(error.to_string()))?;
            let Some(code) = registration_error(&response) else { return Ok(response.broker_epoch) };
            let why = registration_error_message(replicas, code);
            let session =
                Duration::from_millis(replicas.static_config().broker.session_timeout_ms.max(0) as u64);
            if is_transient(code) && left >= REGISTRATION_BACKOFF {
                warn!("[BrokerLifecycleManager id={}] {why}; trying again", replicas.node_id());
                std::thread::sleep(REGISTRATION_BACKOFF);
                continue;
            }
            if code == ErrorCode::DuplicateBrokerRegistration && self.unregister_previous_incarnation(left) {
                continue;
            }
            let passes = code == ErrorCode::DuplicateBrokerRegistration
                && waiting_since.is_none_or(|at| at.elapsed() < session + session / 4);
            if !passes || left < REGISTRATION_BACKOFF {
                error!("[BrokerLifecycleManager id={}] {why}", replicas.node_id());
                return Err(StartError::Registration(why));
            }
            if waiting_since.is_none() {
                info!(
                    "[BrokerLifecycleManager id={}] {why}; waiting, because the session of this broker's previous \
incarnation can last for {} ms",
                    replicas.node_id(),
                    session.as_millis()
                );
                waiting_since = Some(Instant::now());
            }
            std::thread::sleep(REGISTRATION_BACKOFF);
        }
    }

    /// Registers again after the controller has dropped this incarnation. Returns the error message, or an
    /// empty string on success.
    pub(super) async fn register_again(&self, timeout: Duration) -> String {
        let replicas = &self.replicas;
        let request = registration_request(replicas);
        match self.channel.request(request, timeout).await {
            Ok(response) => match registration_error(&response) {
                None => {
                    replicas.lifecycle().registered(response.broker_epoch);
                    info!(
                        "[BrokerLifecycleManager id={}] registered again with broker epoch {}",
                        replicas.node_id(),
                        response.broker_epoch
                    );
                    String::new()
                }
                Some(code) => registration_error_message(replicas, code),
            },
            Err(error) => format!("failed to re-register the broker: {error}"),
        }
    }

    /// Unregisters this broker's previous incarnation if it has certainly exited. Returns whether it did.
    ///
    /// An Apache Kafka controller keeps a broker's session after a controlled shutdown for as long as after a
    /// crash, and rejects
    /// new registrations with its id meanwhile.
    fn unregister_previous_incarnation(&self, timeout: Duration) -> bool {
        let replicas = &self.replicas;
        let id = replicas.node_id();
        if !replicas.static_config().quorum.early_fencing
            || !has_shut_down_cleanly(&replicas.image(), id, replicas.lifecycle().previous_broker_epoch())
        {
            return false;
        }
        let result = self.channel.request_blocking(UnregisterBrokerRequest { broker_id: id }, timeout);
        let ended = result.as_ref().is_ok_and(|response| response.error_code == 0);
        if ended {
            info!(
                "[BrokerLifecycleManager id={id}] unregistered this broker's previous incarnation (epoch {}) to register \
again: it shut down cleanly on this disk and is in no ISR or ELR",
                replicas.lifecycle().previous_broker_epoch()
            );
        }
        ended
    }
}

/// Returns whether broker `id`'s registration can be removed safely. Its epoch must equal `previous_epoch`
/// from the clean shutdown markers (-1 if absent), which proves that its process has exited. It must also be
/// fenced and in no ISR or ELR.
fn has_shut_down_cleanly(image: &Image, id: i32, previous_epoch: i64) -> bool {
    let left = image.broker(id).is_some_and(|broker| broker.epoch == previous_epoch && broker.fenced);
    left && image.partitions().all(|(_, _, partition)| {
        ![&partition.isr[..], partition.elr(), partition.last_known_elr()].iter().any(|ids| ids.contains(&id))
    })
}

/// Returns the response's error, if any.
fn registration_error(response: &BrokerRegistrationResponse) -> Option<ErrorCode> {
    match response.error_code {
        0 => None,
        code => Some(ErrorCode::from_i16(code).unwrap_or(ErrorCode::UnknownServerError)),
    }
}

/// Returns whether an error is transient and not about this broker: the controller timed out or lost
/// leadership.
pub(super) fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RequestTimedOut
            | ErrorCode::NotController
            | ErrorCode::NetworkException
            | ErrorCode::UnknownServerError
    )
}

/// Explains a registration error. The response has only a code.
fn registration_error_message(replicas: &ReplicaManager, code: ErrorCode) -> String {
    let id = replicas.node_id();
    match code {
        ErrorCode::DuplicateBrokerRegistration => {
            let image = replicas.image();
            let holder = image.broker(id);
            let at = holder.and_then(|broker| broker.endpoints.first());
            let at = at.map_or_else(|| "another node".to_owned(), |at| format!("{}:{}", at.host, at.port));
            let incarnation = holder.map(|broker| ottla_records::uuid_text::encode(&broker.incarnation_id));
            format!(
                "node id {id} is already registered by {at} (incarnation {}), this node will not start; set a \
                 different node.id and re-format",
                incarnation.unwrap_or_else(|| "unknown".to_owned())
            )
        }
        ErrorCode::InconsistentClusterId => {
            format!(
                "INCONSISTENT_CLUSTER_ID: the controllers belong to another cluster than {}",
                replicas.lifecycle().cluster_id()
            )
        }
        code => format!("the controller rejected the registration of broker {id}: {}", code.name()),
    }
}

fn registration_request(replicas: &ReplicaManager) -> BrokerRegistrationRequest {
    let (config, lifecycle) = (replicas.static_config(), replicas.lifecycle());
    let listeners = resolve(&config.listeners.advertised, |name| lifecycle.bound_port(name), machine_name);
    let mut log_dirs: Vec<_> =
        replicas.dirs().iter().filter(|dir| dir.is_online()).map(|dir| dir.id()).collect();
    log_dirs.sort_by(ottla_metadata::image::directory::compare);
    BrokerRegistrationRequest {
        broker_id: config.node_id,
        cluster_id: lifecycle.cluster_id().to_owned(),
        incarnation_id: lifecycle.incarnation_id(),
        listeners: listeners
            .into_iter()
            .map(|listener| Listener {
                name: listener.name,
                host: listener.host.unwrap_or_default(),
                port: listener.port,
                security_protocol: listener.protocol.id(),
            })
            .collect(),
        features: features::registered_by(replicas.dynamic_config().offer()),
        rack: config.rack.clone(),
        is_migrating_zk_broker: false,
        log_dirs,
        previous_broker_epoch: replicas.lifecycle().previous_broker_epoch(),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::metadata_records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    use super::*;

    #[test]
    fn only_transient_errors_are_retried() {
        for code in [ErrorCode::RequestTimedOut, ErrorCode::NotController, ErrorCode::NetworkException] {
            assert!(is_transient(code), "{}", code.name());
        }
        for code in [
            ErrorCode::InconsistentClusterId,
            ErrorCode::DuplicateBrokerRegistration,
            ErrorCode::UnsupportedVersion,
            ErrorCode::InvalidRegistration,
        ] {
            assert!(!is_transient(code), "{}", code.name());
        }
    }

    /// Broker 3, registered in epoch 40, and a partition of brokers 1 to 3.
    fn image(fenced: bool, isr: &[i32], elr: &[i32], last_known_elr: &[i32]) -> Image {
        let mut delta = ottla_metadata::Delta::default();
        let broker = RegisterBrokerRecord { broker_id: 3, broker_epoch: 40, fenced, ..Default::default() };
        delta.replay(&broker.into()).unwrap();
        let topic_id = uuid::Uuid::from_u128(9);
        delta.replay(&TopicRecord { name: "orders".into(), topic_id }.into()).unwrap();
        let partition = PartitionRecord {
            topic_id,
            replicas: vec![1, 2, 3],
            isr: isr.to_vec(),
            eligible_leader_replicas: Some(elr.to_vec()),
            last_known_elr: Some(last_known_elr.to_vec()),
            leader: -1,
            directories: vec![uuid::Uuid::from_u128(101); 3],
            ..Default::default()
        };
        delta.replay(&partition.into()).unwrap();
        delta.after().clone()
    }

    #[test]
    fn previous_incarnation_must_be_clean_fenced_and_in_no_isr() {
        assert!(has_shut_down_cleanly(&image(true, &[1, 2], &[], &[]), 3, 40));
        assert!(
            !has_shut_down_cleanly(&image(true, &[1, 2], &[], &[]), 3, 39),
            "another incarnation is registered"
        );
        assert!(
            !has_shut_down_cleanly(&image(true, &[1, 2], &[], &[]), 3, -1),
            "it did not close this disk in order"
        );
        assert!(!has_shut_down_cleanly(&image(true, &[1, 2], &[], &[]), 2, 40), "not registered");
        assert!(!has_shut_down_cleanly(&image(false, &[1, 2], &[], &[]), 3, 40), "not let go yet");
        assert!(!has_shut_down_cleanly(&image(true, &[3], &[], &[]), 3, 40), "the last one in sync");
        assert!(!has_shut_down_cleanly(&image(true, &[1], &[3], &[]), 3, 40), "may be elected");
        assert!(!has_shut_down_cleanly(&image(true, &[], &[], &[3]), 3, 40), "led last");
    }
}
