//! The first registration of a broker process: its retries, its errors, and replacing an earlier incarnation.

use ottla_base::uuid_text;
use ottla_metadata::Image;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::UnregisterBrokerRequest;
use tracing::{error, info, warn};

use super::{
    BACKOFF_MS, LifecycleHost, LifecycleRequest, LifecycleResponse, LifecycleSettings, error_of, is_transient,
};

/// A registration in progress.
#[derive(Debug)]
pub(super) struct Registering {
    until_ms: i64,
    /// The start of the current controller's uninterrupted series of DUPLICATE_BROKER_REGISTRATION errors.
    duplicate_since_ms: Option<i64>,
    /// The time of the last such error from any controller.
    last_duplicate_ms: Option<i64>,
    /// Whether the next request removes the previous incarnation.
    unregisters: bool,
}

impl Registering {
    pub(super) fn new(settings: &LifecycleSettings, now_ms: i64) -> Registering {
        let until_ms = now_ms.saturating_add(settings.registration_timeout_ms.max(1));
        Registering { until_ms, duplicate_since_ms: None, last_duplicate_ms: None, unregisters: false }
    }

    /// Restarts the wait for the previous incarnation, because a new controller gives every broker a full session.
    pub(super) fn controller_changed(&mut self) {
        self.duplicate_since_ms = None;
    }

    /// Returns the next request and its timeout.
    pub(super) fn request(&self, now_ms: i64, host: &impl LifecycleHost) -> (LifecycleRequest, i64) {
        let own = host.registration();
        let request = match self.unregisters {
            true => LifecycleRequest::Unregister(UnregisterBrokerRequest { broker_id: own.broker_id }),
            false => LifecycleRequest::Register(own),
        };
        (request, (self.until_ms - now_ms).max(0))
    }

    /// Handles any outcome but a successful registration. Returns the pause before the next request, or why the broker
    /// cannot start.
    pub(super) fn handle_response(
        &mut self,
        now_ms: i64,
        response: LifecycleResponse,
        settings: &LifecycleSettings,
        host: &impl LifecycleHost,
    ) -> Result<i64, String> {
        let (id, previous_epoch) = (settings.broker_id, host.registration().previous_broker_epoch);
        let has_time = self.until_ms - now_ms >= BACKOFF_MS;
        let was_unregistering = std::mem::take(&mut self.unregisters);
        let code = match response {
            LifecycleResponse::Unregister(response) if response.error_code == 0 => {
                info!(
                    "[BrokerLifecycleManager id={id}] unregistered this broker's previous incarnation (epoch {previous_epoch}) \
                     to register again: it shut down cleanly on this disk and is in no ISR or ELR"
                );
                return Ok(0);
            }
            LifecycleResponse::Register(response) => {
                error_of(response.error_code).unwrap_or(ErrorCode::UnknownServerError)
            }
            LifecycleResponse::Failed(why) if !was_unregistering => {
                return if has_time { Ok(BACKOFF_MS) } else { Err(why) };
            }
            _ => ErrorCode::DuplicateBrokerRegistration,
        };
        let (why, is_duplicate) = (explain(code, host), code == ErrorCode::DuplicateBrokerRegistration);
        if is_transient(code) && has_time {
            warn!("[BrokerLifecycleManager id={id}] {why}; trying again");
            return Ok(BACKOFF_MS);
        }
        // An Apache Kafka controller keeps a session after a controlled shutdown for as long as after a crash.
        self.unregisters = is_duplicate
            && !was_unregistering
            && settings.unregisters_previous
            && has_shut_down_cleanly(host.image(), id, previous_epoch);
        if self.unregisters {
            return Ok(0);
        }
        let session_ms = settings.session_timeout_ms;
        let margin_ms = session_ms / 4;
        // A late response proves nothing: it may have been decided long ago, or by a controller that has just taken over.
        if self.last_duplicate_ms.is_some_and(|at| now_ms - at > BACKOFF_MS + margin_ms) {
            self.duplicate_since_ms = None;
        }
        // If the earlier session does not expire, another broker is using the id.
        let may_expire = now_ms - *self.duplicate_since_ms.get_or_insert(now_ms) < session_ms + margin_ms;
        if !(is_duplicate && may_expire && has_time) {
            error!("[BrokerLifecycleManager id={id}] {why}");
            return Err(why);
        }
        if self.last_duplicate_ms.replace(now_ms).is_none() {
            info!(
                "[BrokerLifecycleManager id={id}] node id {id} is still registered; waiting, because the session of \
                 this broker's previous incarnation can last for {session_ms} ms"
            );
        }
        Ok(BACKOFF_MS)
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

/// Explains a registration error. The response has only a code.
pub(super) fn explain(code: ErrorCode, host: &impl LifecycleHost) -> String {
    let own = host.registration();
    let id = own.broker_id;
    match code {
        ErrorCode::DuplicateBrokerRegistration => {
            let holder = host.image().broker(id);
            let at = holder.and_then(|broker| broker.endpoints.first());
            let at = at.map_or_else(|| "another node".to_owned(), |at| format!("{}:{}", at.host, at.port));
            let incarnation = holder.map(|broker| uuid_text::encode(&broker.incarnation_id));
            format!(
                "node id {id} is already registered by {at} (incarnation {}), this node will not start; set a \
                 different node.id and re-format",
                incarnation.unwrap_or_else(|| "unknown".to_owned())
            )
        }
        ErrorCode::InconsistentClusterId => {
            format!(
                "INCONSISTENT_CLUSTER_ID: the controllers belong to another cluster than {}",
                own.cluster_id
            )
        }
        code => format!("the controller rejected the registration of broker {id}: {}", code.name()),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::metadata_records::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    use super::*;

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
