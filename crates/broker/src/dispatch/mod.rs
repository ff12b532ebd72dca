//! Request dispatch (Kafka's `KafkaApis` and `ControllerApis`): maps API keys to handlers. An API that is not
//! listed here is neither served nor advertised in ApiVersions.

pub(crate) mod auditing;
mod authorization;
pub(crate) mod forwarding;
mod opa;
mod retry;
pub(crate) mod startup;
mod throttling;

use ottla_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerRegistrationRequest, ControllerRegistrationRequest,
};
use ottla_protocol::{ApiInfo, ApiKey, Listener};

use crate::handle;
use crate::reply::{CloseReason, Outcome};
pub(crate) use crate::request::Call;

/// A function that handles one API.
type HandlerFn = fn(&Call<'_>) -> Result<Outcome, CloseReason>;

/// A request handler that can only be called through [`Handler::run`], so authorization cannot be skipped.
#[derive(Clone, Copy)]
pub(crate) struct Handler(HandlerFn);

impl Handler {
    /// Authorizes the request and runs its handler. Every request passes through here, on every listener and
    /// also inside an Envelope.
    pub(crate) fn run(self, call: &Call<'_>) -> Result<Outcome, CloseReason> {
        authorization::run(call, self.0)
    }
}

/// Finds the handler of a request.
///
/// # Errors
/// Fails if the listener does not serve the API or this version of it.
pub(crate) fn handler_of(call: &Call<'_>) -> Result<Handler, CloseReason> {
    let (api, version, listener) = (call.api(), call.version(), call.context.listener);
    let info = api.info();
    // A forwarded request may use an API that the controller listener does not serve directly.
    let is_allowed = call.context.forwarded || info.on(listener);
    let Some(function) = function(api, listener).filter(|_| is_allowed) else {
        return Err(CloseReason::NotServed { api });
    };
    // ApiVersions answers an unsupported version itself, with the versions that it supports.
    if !info.serves(version, call.services().config.unstable_api_versions()) && api != ApiKey::ApiVersions {
        return Err(CloseReason::Version { api, version });
    }
    Ok(Handler(function))
}

fn function(api: ApiKey, listener: Listener) -> Option<HandlerFn> {
    match listener {
        Listener::Broker => broker_handler(api),
        Listener::Controller => controller_handler(api),
    }
}

/// Returns whether this type of listener serves the API. ApiVersions advertises exactly these.
pub(crate) fn is_served(api: &ApiInfo, listener: Listener) -> bool {
    api.on(listener) && function(api.key, listener).is_some()
}

/// Returns the handler of an API that broker and controller listeners serve in the same way.
fn shared_handler(api: ApiKey) -> Option<HandlerFn> {
    Some(match api {
        ApiKey::ApiVersions => |call| handle::api_versions::handle(call, is_served),
        ApiKey::CreateTopics => handle::topics::create,
        ApiKey::DeleteTopics => handle::topics::delete,
        ApiKey::CreatePartitions => handle::topics::create_partitions,
        ApiKey::DescribeConfigs => handle::configs::describe,
        ApiKey::AlterConfigs => handle::configs::alter,
        ApiKey::IncrementalAlterConfigs => handle::configs::alter_incremental,
        ApiKey::ElectLeaders => handle::cluster::elect_leaders,
        ApiKey::AlterReplicaLogDirs => handle::alter_log_dirs::alter,
        ApiKey::DescribeQuorum => handle::quorum::describe,
        ApiKey::UpdateFeatures => handle::cluster::update_features,
        ApiKey::DescribeCluster => handle::cluster::describe,
        ApiKey::UnregisterBroker => handle::cluster::unregister_broker,
        ApiKey::UnregisterController => handle::cluster::unregister_controller,
        ApiKey::AlterPartitionReassignments => handle::reassignments::alter,
        ApiKey::ListPartitionReassignments => handle::reassignments::list,
        ApiKey::AddRaftVoter => handle::raft_rpc::add_voter,
        ApiKey::RemoveRaftVoter => handle::raft_rpc::remove_voter,
        ApiKey::SaslHandshake => handle::sasl::handshake,
        ApiKey::SaslAuthenticate => handle::sasl::authenticate,
        ApiKey::AlterUserScramCredentials => handle::scram_users::alter,
        ApiKey::DescribeUserScramCredentials => handle::scram_users::describe,
        ApiKey::DescribeAcls => handle::acls::describe,
        ApiKey::CreateAcls => handle::acls::create,
        ApiKey::DeleteAcls => handle::acls::delete,
        ApiKey::AlterClientQuotas => handle::client_quotas::alter,
        ApiKey::CreateDelegationToken => handle::delegation_tokens::create_token,
        ApiKey::RenewDelegationToken => handle::delegation_tokens::renew_token,
        ApiKey::ExpireDelegationToken => handle::delegation_tokens::expire_token,
        ApiKey::DescribeDelegationToken => handle::delegation_tokens::describe_tokens,
        _ => return None,
    })
}

fn broker_handler(api: ApiKey) -> Option<HandlerFn> {
    Some(match api {
        ApiKey::Produce => handle::produce::handle,
        ApiKey::Fetch => handle::fetch::handle,
        ApiKey::ListOffsets => |call| retry::until_unblocked(call, handle::list_offsets::handle),
        ApiKey::Metadata => handle::metadata::handle,
        ApiKey::OffsetCommit => handle::offsets::commit,
        ApiKey::OffsetFetch => handle::offsets::fetch,
        ApiKey::OffsetDelete => handle::offsets::delete,
        ApiKey::FindCoordinator => handle::find_coordinator::handle,
        ApiKey::JoinGroup => handle::groups::join,
        ApiKey::SyncGroup => handle::groups::sync,
        ApiKey::Heartbeat => handle::groups::heartbeat,
        ApiKey::LeaveGroup => handle::groups::leave,
        ApiKey::DescribeGroups => handle::groups::describe,
        ApiKey::ListGroups => handle::groups::list,
        ApiKey::DeleteGroups => handle::groups::delete,
        ApiKey::ConsumerGroupHeartbeat => handle::consumer_groups::heartbeat,
        ApiKey::ConsumerGroupDescribe => handle::consumer_groups::describe,
        ApiKey::DeleteRecords => |call| retry::until_unblocked(call, handle::delete_records::handle),
        ApiKey::InitProducerId => handle::init_producer_id::handle,
        ApiKey::AddPartitionsToTxn => handle::transactions::add_partitions,
        ApiKey::AddOffsetsToTxn => handle::transactions::add_offsets,
        ApiKey::EndTxn => handle::transactions::end,
        ApiKey::WriteTxnMarkers => handle::write_txn_markers::handle,
        ApiKey::TxnOffsetCommit => handle::txn_offsets::commit,
        ApiKey::DescribeTransactions => handle::transactions::describe,
        ApiKey::ListTransactions => handle::transactions::list,
        ApiKey::OffsetForLeaderEpoch => {
            |call| retry::until_unblocked(call, handle::offset_for_leader_epoch::handle)
        }
        ApiKey::ShareGroupHeartbeat => handle::share_groups::heartbeat,
        ApiKey::ShareGroupDescribe => handle::share_groups::describe,
        ApiKey::DescribeShareGroupOffsets => handle::share_offsets::describe,
        ApiKey::AlterShareGroupOffsets => handle::share_offsets::alter,
        ApiKey::DeleteShareGroupOffsets => handle::share_offsets::delete,
        ApiKey::ShareFetch => handle::share::fetch,
        ApiKey::ShareAcknowledge => handle::share::acknowledge,
        ApiKey::InitializeShareGroupState => handle::share_state::initialize,
        ApiKey::ReadShareGroupState => handle::share_state::read,
        ApiKey::WriteShareGroupState => handle::share_state::write,
        ApiKey::DeleteShareGroupState => handle::share_state::delete,
        ApiKey::ReadShareGroupStateSummary => handle::share_state::summarize,
        ApiKey::StreamsGroupHeartbeat => handle::streams_groups::heartbeat,
        ApiKey::StreamsGroupDescribe => handle::streams_groups::describe,
        ApiKey::StreamsGroupTopologyDescriptionUpdate => handle::streams_groups::update_description,
        ApiKey::DescribeClientQuotas => handle::client_quotas::describe,
        ApiKey::ListConfigResources => handle::configs::list_resources,
        ApiKey::DescribeLogDirs => handle::log_dirs::describe,
        ApiKey::DescribeProducers => |call| retry::until_unblocked(call, handle::producers::describe),
        ApiKey::GetTelemetrySubscriptions => handle::telemetry::get_subscriptions,
        ApiKey::PushTelemetry => handle::telemetry::push,
        ApiKey::DescribeTopicPartitions => handle::describe_topic_partitions::handle,
        _ => return shared_handler(api),
    })
}

fn controller_handler(api: ApiKey) -> Option<HandlerFn> {
    Some(match api {
        ApiKey::Vote => handle::raft_rpc::vote,
        ApiKey::BeginQuorumEpoch => handle::raft_rpc::begin_epoch,
        ApiKey::EndQuorumEpoch => handle::raft_rpc::end_epoch,
        ApiKey::Fetch => handle::raft_rpc::fetch,
        ApiKey::FetchSnapshot => handle::raft_rpc::fetch_snapshot,
        ApiKey::UpdateRaftVoter => handle::raft_rpc::update_voter,
        ApiKey::BrokerRegistration => handle::controller_rpc::handle::<BrokerRegistrationRequest>,
        ApiKey::BrokerHeartbeat => handle::controller_rpc::broker_heartbeat,
        ApiKey::ControllerRegistration => handle::controller_rpc::handle::<ControllerRegistrationRequest>,
        ApiKey::AllocateProducerIds => handle::controller_rpc::handle::<AllocateProducerIdsRequest>,
        ApiKey::AlterPartition => handle::controller_rpc::handle::<AlterPartitionRequest>,
        ApiKey::Envelope => |call| handle::envelope::handle(call, |inner| handler_of(inner)?.run(inner)),
        ApiKey::AssignReplicasToDirs => handle::controller_rpc::handle::<AssignReplicasToDirsRequest>,
        _ => return shared_handler(api),
    })
}
