//! ApiVersions (key 18): the APIs that this listener serves, and the cluster's features (KIP-511, KIP-584).

use ottla_metadata::features::{self, FeatureSet, LevelRange};
use ottla_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use ottla_protocol::messages::{ApiVersionsRequestView, ApiVersionsResponse};
use ottla_protocol::{APIS, ApiInfo, ApiKey, ErrorCode, Listener};

use super::envelope::is_forwardable;
use crate::controller::broker_liveness::{
    CONTACT_PENDING_FEATURE, CONTACT_SOFTWARE, LIVENESS_SOFTWARE, PEERS_SOFTWARE, client_address_feature,
};
use crate::controller::silent_brokers::peer_features;
use crate::reply::{CloseReason, Outcome, ReplyTo};
use crate::request::Call;

/// The node id sent by a client that does not know which node it is connected to.
const NO_NODE_ID: i32 = -1;

/// Returns whether a type of listener serves an API.
type IsServed = fn(&ApiInfo, Listener) -> bool;

pub(crate) fn handle(call: &Call<'_>, is_served: IsServed) -> Result<Outcome, CloseReason> {
    let info = call.head.api.info();
    let version = call.version();
    if !info.serves(version, call.services().config.unstable_api_versions()) {
        // The client does not know the supported versions yet, so respond in version 0 with this API's range.
        let (min_version, max_version) =
            info.advertised(call.context.listener, call.services().config.unstable_api_versions());
        let body = ApiVersionsResponse {
            error_code: ErrorCode::UnsupportedVersion.code(),
            api_keys: vec![ApiVersion { api_key: info.key as i16, min_version, max_version }],
            ..Default::default()
        };
        return ReplyTo { version: 0, ..call.reply_to() }.with(&body).map(Outcome::Reply);
    }
    let request: ApiVersionsRequestView<'_> = call.view()?;
    let services = call.services();
    let own = (services.lifecycle.cluster_id(), services.config.node_id());
    if let Some(error) = request_error(&request, version, own, call.context.listener) {
        return call.reply(&ApiVersionsResponse { error_code: error.code(), ..Default::default() });
    }
    if version >= 3 {
        let (name, version) = (request.client_software_name, request.client_software_version);
        call.context.telemetry.set_software(name, version);
    }
    let mut response = build_response(call, version, is_served);
    // Only for Ottla's own clients, so that Apache Kafka's tools list the features that they can change.
    if request.client_software_name.starts_with("ottla") {
        let (name, LevelRange { min, max }) = (features::IMPORT.to_owned(), features::IMPORT_LEVELS);
        response.supported_features.push(SupportedFeatureKey { name, min_version: min, max_version: max });
    }
    let liveness = liveness_features(call, &request).into_iter();
    response.supported_features.extend(liveness.map(|name| SupportedFeatureKey {
        name,
        min_version: 1,
        max_version: 1,
    }));
    call.reply(&response)
}

/// Returns the names of the features that respond to a query of early fencing.
fn liveness_features(call: &Call<'_>, request: &ApiVersionsRequestView<'_>) -> Vec<String> {
    let services = call.services();
    let is_pending = |id: &str| id.parse().is_ok_and(|id| services.controller().is_contact_pending(id));
    match request.client_software_name {
        LIVENESS_SOFTWARE => vec![client_address_feature(call.context.address)],
        PEERS_SOFTWARE if may_be_controller(call) => peer_features(&services.replicas).collect(),
        // Only for local clients, because ApiVersions needs no authentication.
        CONTACT_SOFTWARE
            if call.context.listener == Listener::Controller
                && call.context.address.ip().to_canonical().is_loopback()
                && is_pending(request.client_software_version) =>
        {
            vec![CONTACT_PENDING_FEATURE.to_owned()]
        }
        _ => Vec::new(),
    }
}

/// Returns whether the client has authenticated on the inter-broker listener. ApiVersions is also served before that.
fn may_be_controller(call: &Call<'_>) -> bool {
    let listeners = &call.services().replicas.static_config().listeners;
    call.context.listener_name.eq_ignore_ascii_case(&listeners.inter_broker_name)
        && (!listeners.inter_broker_protocol.uses_sasl() || call.context.session.is_some())
}

/// Validates the request. A client that expects another broker or cluster at this address gets
/// REBOOTSTRAP_REQUIRED (KIP-1242).
fn request_error(
    request: &ApiVersionsRequestView<'_>,
    version: i16,
    (cluster_id, node_id): (&str, i32),
    listener: Listener,
) -> Option<ErrorCode> {
    let names_both = request.cluster_id.is_some() == (request.node_id != NO_NODE_ID);
    let is_named = is_software(request.client_software_name) && is_software(request.client_software_version);
    if version >= 3 && !(is_named && names_both) {
        return Some(ErrorCode::InvalidRequest);
    }
    let wanted = request.cluster_id.map(|cluster_id| (cluster_id, request.node_id));
    let is_other = listener == Listener::Broker && wanted.is_some_and(|it| it != (cluster_id, node_id));
    is_other.then_some(ErrorCode::RebootstrapRequired)
}

/// Returns whether `text` consists of letters, digits, `-` and `.`, and begins and ends with a letter or
/// digit.
fn is_software(text: &str) -> bool {
    let bytes = text.as_bytes();
    let end = |b: Option<&u8>| b.is_some_and(u8::is_ascii_alphanumeric);
    end(bytes.first())
        && end(bytes.last())
        && bytes.iter().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
}

fn build_response(call: &Call<'_>, version: i16, is_served: IsServed) -> ApiVersionsResponse {
    let services = call.services();
    let listener = call.context.listener;
    // As in Apache Kafka, the telemetry APIs are advertised only if a subscription exists, because clients
    // that see them start calling them and log it.
    let wants_metrics = services.telemetry.has_subscriptions();
    let is_wanted =
        |key| wants_metrics || !matches!(key, ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry);
    let is_advertised = |api: &&ApiInfo| is_served(api, listener) && is_wanted(api.key);
    let api_keys = APIS
        .iter()
        .filter(is_advertised)
        .filter_map(|api| {
            let own = api.advertised(listener, services.config.unstable_api_versions());
            // The active controller reads a forwarded request as the client wrote it, and may run an older release.
            let (min_version, max_version) = match listener == Listener::Broker && is_forwardable(api.key) {
                true => services.controller().channel().forwardable_versions(api.key, own)?,
                false => own,
            };
            Some(ApiVersion { api_key: api.key as i16, min_version, max_version })
        })
        .collect();
    let image = services.metadata.image();
    // As in Apache Kafka, controllers advertise unstable features according to the setting for unstable APIs,
    // and brokers according to the one for features.
    let offer = match listener {
        Listener::Controller => FeatureSet::of(services.config.unstable_api_versions()),
        Listener::Broker => services.config.offer(),
    };
    let mut supported = features::supported_by(offer);
    if listener == Listener::Controller || version >= 4 {
        supported
            .insert(features::KRAFT_VERSION.to_owned(), features::supported_range(features::KRAFT_VERSION));
    }
    let supported_features = supported
        .into_iter()
        // Java clients before ApiVersions 4 cannot parse a feature whose lowest level is 0 (KAFKA-17011).
        .filter(|(_, range)| version >= 4 || range.min > 0)
        .map(|(name, range)| SupportedFeatureKey { name, min_version: range.min, max_version: range.max })
        .collect();
    let mut levels: Vec<(String, i16)> =
        image.features.levels.iter().map(|(name, level)| (name.clone(), *level)).collect();
    if let Some(metadata_version) = image.features.metadata_version {
        levels.push((features::METADATA_VERSION.to_owned(), metadata_version.level()));
    }
    let kraft_version = services.controller().kraft_version();
    if kraft_version > 0 {
        levels.push((features::KRAFT_VERSION.to_owned(), kraft_version));
    }
    let finalized_features = levels
        .into_iter()
        .filter(|(_, level)| *level > 0)
        .map(|(name, level)| FinalizedFeatureKey { name, max_version_level: level, min_version_level: level })
        .collect();
    ApiVersionsResponse {
        api_keys,
        supported_features,
        finalized_features_epoch: image.provenance.offset,
        finalized_features,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::wire::View as _;

    use super::*;

    /// Requests of version 5 as the Java client 4.4.0 writes them: name and version, then cluster and node.
    #[test]
    fn client_that_expects_another_broker_must_rebootstrap() {
        let refused = |cluster: Option<&str>, node: i32, listener| {
            let mut body = b"\x02j\x022".to_vec();
            body.push(cluster.map_or(0, |id| id.len() as u8 + 1));
            body.extend(cluster.unwrap_or_default().as_bytes());
            body.extend(node.to_be_bytes());
            body.push(0);
            let request = ApiVersionsRequestView::view(&body, 5).unwrap();
            request_error(&request, 5, ("here", 1), listener)
        };
        use Listener::{Broker, Controller};
        assert_eq!(refused(None, -1, Broker), None, "the client expects no particular node");
        assert_eq!(refused(Some("here"), 1, Broker), None);
        assert_eq!(refused(Some("here"), 2, Broker), Some(ErrorCode::RebootstrapRequired));
        assert_eq!(refused(Some("there"), 1, Broker), Some(ErrorCode::RebootstrapRequired));
        assert_eq!(refused(Some("there"), 1, Controller), None, "controllers do not check the ids");
        assert_eq!(refused(Some("here"), -1, Broker), Some(ErrorCode::InvalidRequest));
        assert_eq!(refused(None, 1, Controller), Some(ErrorCode::InvalidRequest));
    }

    #[test]
    fn software_names() {
        assert!(is_software("apache-kafka-java") && is_software("4.3.1") && is_software("x"));
        assert!(!is_software("") && !is_software("-a") && !is_software("a.") && !is_software("a b"));
    }
}
