//! Reads and sets `throttle_time_ms` in encoded responses. The field comes first in most APIs, last in some,
//! and is absent in a few.

use bytes::Bytes;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::{
    ApiVersionsResponse, CreateDelegationTokenResponse, DescribeDelegationTokenResponse,
    ExpireDelegationTokenResponse, ProduceResponse, RenewDelegationTokenResponse,
};
use ottla_protocol::wire::Message;

use super::{CloseReason, Reply, ReplyTo};

/// The position of `throttle_time_ms` in a response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FieldAt {
    /// At this byte offset.
    At(usize),
    /// Last, before the tagged fields.
    Last,
}

fn place(api: ApiKey, version: i16) -> Option<FieldAt> {
    use ApiKey::*;
    let (since, place) = match api {
        SaslHandshake
        | SaslAuthenticate
        | Envelope
        | WriteTxnMarkers
        | DescribeQuorum
        | Vote
        | BeginQuorumEpoch
        | EndQuorumEpoch
        | InitializeShareGroupState
        | ReadShareGroupState
        | WriteShareGroupState
        | DeleteShareGroupState
        | ReadShareGroupStateSummary => return None,
        Produce | ApiVersions => (1, FieldAt::Last),
        CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken => {
            (0, FieldAt::Last)
        }
        OffsetDelete => (0, FieldAt::At(2)),
        Fetch | FindCoordinator | Heartbeat | LeaveGroup | SyncGroup | DescribeGroups | ListGroups
        | DeleteTopics => (1, FieldAt::At(0)),
        ListOffsets | OffsetForLeaderEpoch | JoinGroup | CreateTopics => (2, FieldAt::At(0)),
        Metadata | OffsetCommit | OffsetFetch => (3, FieldAt::At(0)),
        _ => (0, FieldAt::At(0)),
    };
    (version >= since).then_some(place)
}

impl Reply {
    /// Returns `throttle_time_ms` if the field is at a fixed offset, and 0 otherwise.
    pub(crate) fn throttle_time_ms(&self, to: ReplyTo) -> i32 {
        let Some(FieldAt::At(at)) = place(to.api, to.version) else { return 0 };
        let field = self.bytes.get(to.head_bytes() + at..).and_then(|rest| rest.first_chunk());
        field.map_or(0, |bytes| i32::from_be_bytes(*bytes))
    }

    /// Sets `throttle_time_ms` if the response has that field.
    pub(crate) fn with_throttle_time(mut self, to: ReplyTo, ms: i32) -> Result<Reply, CloseReason> {
        match place(to.api, to.version) {
            None => Ok(self),
            Some(FieldAt::At(at)) => {
                let at = to.head_bytes() + at;
                if let Some(field) = self.bytes.get_mut(at..at + 4) {
                    field.copy_from_slice(&ms.to_be_bytes());
                }
                Ok(self)
            }
            Some(FieldAt::Last) => match to.api {
                ApiKey::Produce => self.amended(to, |it: &mut ProduceResponse| it.throttle_time_ms = ms),
                ApiKey::ApiVersions => {
                    self.amended(to, |it: &mut ApiVersionsResponse| it.throttle_time_ms = ms)
                }
                ApiKey::CreateDelegationToken => {
                    self.amended(to, |it: &mut CreateDelegationTokenResponse| it.throttle_time_ms = ms)
                }
                ApiKey::RenewDelegationToken => {
                    self.amended(to, |it: &mut RenewDelegationTokenResponse| it.throttle_time_ms = ms)
                }
                ApiKey::ExpireDelegationToken => {
                    self.amended(to, |it: &mut ExpireDelegationTokenResponse| it.throttle_time_ms = ms)
                }
                _ => self.amended(to, |it: &mut DescribeDelegationTokenResponse| it.throttle_time_ms = ms),
            },
        }
    }

    /// Decodes, modifies and re-encodes the response. If decoding fails, the response is returned unchanged.
    fn amended<M: Message>(self, to: ReplyTo, amend: impl FnOnce(&mut M)) -> Result<Reply, CloseReason> {
        let body = Bytes::copy_from_slice(self.bytes.get(to.head_bytes()..).unwrap_or_default());
        // An unsupported ApiVersions request is answered in version 0, which lacks the field.
        let Ok(mut body) = M::decode_response(&body, to.version) else { return Ok(self) };
        amend(&mut body);
        Ok(Reply { last: self.last, ..to.with(&body)? })
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::produce_response::TopicProduceResponse;
    use ottla_protocol::messages::{FetchResponse, OffsetDeleteResponse};
    use ottla_protocol::{APIS, schema};

    use super::*;

    /// Checks every version of every response in the schema.
    #[test]
    fn field_position_matches_the_schema() {
        let mut seen = 0;
        for api in APIS.iter().map(|api| api.key) {
            let message = schema::response(api);
            let fields: Vec<_> = message.fields.iter().filter(|field| field.tag.is_none()).collect();
            let at = fields.iter().position(|field| field.name == "ThrottleTimeMs");
            for version in message.versions.min..=message.versions.max {
                let wanted = at.filter(|at| fields[*at].versions.has(version)).map(|at| match at {
                    0 => FieldAt::At(0),
                    1 if fields[0].name == "ErrorCode" => FieldAt::At(2),
                    _ => {
                        assert_eq!(at, fields.len() - 1, "{api:?}");
                        FieldAt::Last
                    }
                });
                assert_eq!(place(api, version), wanted, "{api:?} {version}");
                seen += 1;
            }
        }
        assert!(seen > 200, "{seen}");
    }

    #[test]
    fn throttle_time_is_set_in_an_encoded_response() {
        let to = |api, version| ReplyTo { api, version, correlation_id: 7 };
        let body = |reply: &Reply, to: ReplyTo| Bytes::copy_from_slice(&reply.bytes[to.head_bytes()..]);
        let fetch = to(ApiKey::Fetch, 12);
        let reply = fetch.with(&FetchResponse { session_id: 5, ..Default::default() }).unwrap();
        let reply = reply.with_throttle_time(fetch, 77).unwrap();
        assert_eq!(reply.throttle_time_ms(fetch), 77);
        let read = FetchResponse::decode_sharing(&body(&reply, fetch), 12).unwrap();
        assert_eq!((read.throttle_time_ms, read.session_id), (77, 5));
        let delete = to(ApiKey::OffsetDelete, 0);
        let reply =
            delete.with(&OffsetDeleteResponse::default()).unwrap().with_throttle_time(delete, 3).unwrap();
        assert_eq!(
            OffsetDeleteResponse::decode_sharing(&body(&reply, delete), 0).unwrap().throttle_time_ms,
            3
        );
        for version in [3, 8, 9, 12] {
            let produce = to(ApiKey::Produce, version);
            let responses = vec![TopicProduceResponse { name: "t".to_owned(), ..Default::default() }];
            let reply = produce.with(&ProduceResponse { responses, ..Default::default() }).unwrap();
            let reply = reply.with_throttle_time(produce, 9).unwrap();
            let read = ProduceResponse::decode_sharing(&body(&reply, produce), version).unwrap();
            assert_eq!((read.throttle_time_ms, read.responses.len()), (9, 1));
        }
    }
}
