//! Works out what an administrative request has changed, from the request, its response and the metadata before it.

mod access;
mod cluster;
mod configs;
mod groups;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_metadata::Image;
use ottla_protocol::wire::{Message, Request};
use ottla_protocol::{ApiKey, ErrorCode};
use serde_json::Value;

use crate::{Activity, Change};

pub use topics::created_topic;

/// After these errors nothing has changed, and the client sends the request again or has no need to.
const UNREMARKABLE: [ErrorCode; 7] = [
    ErrorCode::NotController,
    ErrorCode::NotCoordinator,
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ThrottlingQuotaExceeded,
    ErrorCode::ElectionNotNeeded,
];

/// A request with its response.
#[derive(Debug, Clone, Copy)]
pub struct Exchange<'a> {
    /// The API.
    pub api: ApiKey,
    /// Its version.
    pub version: i16,
    /// The body of the request.
    pub request: &'a [u8],
    /// The body of the response, if there was one.
    pub response: Option<&'a Bytes>,
    /// The metadata when the request arrived.
    pub image: &'a Image,
}

/// Returns `None` if the request is malformed or only validates.
type Describer = fn(&Exchange<'_>) -> Option<Vec<Change>>;

fn describer(api: ApiKey) -> Option<Describer> {
    Some(match api {
        ApiKey::CreateTopics => topics::create,
        ApiKey::DeleteTopics => topics::delete,
        ApiKey::CreatePartitions => topics::create_partitions,
        ApiKey::DeleteRecords => topics::delete_records,
        ApiKey::AlterPartitionReassignments => topics::reassign,
        ApiKey::ElectLeaders => topics::elect_leaders,
        ApiKey::AlterReplicaLogDirs => topics::move_replicas,
        ApiKey::WriteTxnMarkers => topics::end_transactions,
        ApiKey::AlterConfigs => configs::replace,
        ApiKey::IncrementalAlterConfigs => configs::alter,
        ApiKey::AlterClientQuotas => configs::alter_quotas,
        ApiKey::CreateAcls => access::create_acls,
        ApiKey::DeleteAcls => access::delete_acls,
        ApiKey::AlterUserScramCredentials => access::alter_users,
        ApiKey::CreateDelegationToken => access::create_token,
        ApiKey::RenewDelegationToken => access::renew_token,
        ApiKey::ExpireDelegationToken => access::expire_token,
        ApiKey::UpdateFeatures => cluster::update_features,
        ApiKey::UnregisterBroker => cluster::unregister_broker,
        ApiKey::UnregisterController => cluster::unregister_controller,
        ApiKey::AddRaftVoter => cluster::add_voter,
        ApiKey::RemoveRaftVoter => cluster::remove_voter,
        ApiKey::DeleteGroups => groups::delete,
        ApiKey::OffsetCommit => groups::set_offsets,
        ApiKey::OffsetDelete => groups::delete_offsets,
        ApiKey::AlterShareGroupOffsets => groups::set_share_offsets,
        ApiKey::DeleteShareGroupOffsets => groups::delete_share_offsets,
        _ => return None,
    })
}

/// Returns whether administrators change something with this API.
#[inline]
pub fn is_administrative(api: ApiKey) -> bool {
    describer(api).is_some()
}

/// Returns whether every request of this API is administrative. Consumers commit offsets too, and coordinators write markers.
pub fn is_always_administrative(api: ApiKey) -> bool {
    is_administrative(api) && !matches!(api, ApiKey::OffsetCommit | ApiKey::WriteTxnMarkers)
}

/// Returns the changes that a request has made or attempted. They have no passwords, keys or sensitive settings.
pub fn describe(exchange: &Exchange<'_>) -> Vec<Change> {
    let mut changes = describer(exchange.api).and_then(|describe| describe(exchange)).unwrap_or_default();
    changes.retain(|change| !UNREMARKABLE.iter().any(|error| error.name() == change.detail));
    changes
}

impl Exchange<'_> {
    fn decode<R: Request>(&self) -> Option<(R, Option<R::Response>)> {
        let response = self.response.and_then(|body| R::Response::decode_response(body, self.version).ok());
        Some((R::decode_front(self.request, self.version).ok()?, response))
    }
}

/// The error codes of a response, by the items of its request.
struct Codes<K> {
    /// The error of the whole response, or 0.
    whole: i16,
    each: BTreeMap<K, i16>,
}

impl<K: Ord> Codes<K> {
    fn new(whole: Option<i16>, each: impl IntoIterator<Item = (K, i16)>) -> Codes<K> {
        Codes { whole: whole.unwrap_or(0), each: each.into_iter().collect() }
    }

    fn of(&self, key: &K) -> Option<i16> {
        if self.whole == 0 { self.each.get(key).copied() } else { Some(self.whole) }
    }
}

/// Collects the parts of resources, such as partitions, into one change for each resource and outcome.
#[derive(Default)]
struct Parts(BTreeMap<(String, Option<i16>), [Value; 2]>);

impl Parts {
    fn add(&mut self, resource: &str, part: impl ToString, code: Option<i16>, values: [Value; 2]) {
        let (all, part) = (self.0.entry((resource.to_owned(), code)).or_default(), part.to_string());
        for (all, value) in all.iter_mut().zip(values).filter(|(_, value)| !value.is_null()) {
            all[&part] = value;
        }
    }

    fn into_changes(self, activity: Activity, resource_type: &'static str) -> Vec<Change> {
        let change = |((resource, code), [before, after]): ((String, _), [Value; 2])| {
            Change::new(activity, resource_type, &resource).values(before, after).with_code(code)
        };
        self.0.into_iter().map(change).collect()
    }
}
