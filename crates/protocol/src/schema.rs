//! The schema source text, for tools that look messages up by name, such as a log dump. The grammar is in
//! `schema/README.md`. The message modules are generated from the same text, so the two always agree.

mod parse;
mod walk;

use std::collections::HashMap;
use std::sync::LazyLock;

pub use parse::{FieldSchema, MessageSchema, Versions, parse};
pub use walk::{Decoded, Visitor, Walk};

use crate::ApiKey;

/// Records of the metadata log.
pub const METADATA: &str = include_str!("../schema/metadata.schema");
/// Control records of every log.
pub const CONTROL: &str = include_str!("../schema/control.schema");
/// The subscription and assignment that consumers embed in JoinGroup and SyncGroup.
pub const CONSUMER_PROTOCOL: &str = include_str!("../schema/consumer_protocol.schema");
/// Keys and values of `__consumer_offsets`.
pub const GROUP: &str = include_str!("../schema/coordinator/group.schema");
/// Keys and values of `__share_group_state`.
pub const SHARE: &str = include_str!("../schema/coordinator/share.schema");
/// Keys and values of `__transaction_state`.
pub const TRANSACTION: &str = include_str!("../schema/coordinator/transaction.schema");

const RPC: [&str; 10] = [
    include_str!("../schema/rpc/cluster.schema"),
    include_str!("../schema/rpc/configs.schema"),
    include_str!("../schema/rpc/data.schema"),
    include_str!("../schema/rpc/groups.schema"),
    include_str!("../schema/rpc/quorum.schema"),
    include_str!("../schema/rpc/security.schema"),
    include_str!("../schema/rpc/share.schema"),
    include_str!("../schema/rpc/streams.schema"),
    include_str!("../schema/rpc/topics.schema"),
    include_str!("../schema/rpc/transactions.schema"),
];

/// Returns the schema of an API's request. The first call parses the schemas of all APIs.
pub fn request(api: ApiKey) -> &'static MessageSchema {
    rpc("request", api)
}

/// Returns the schema of an API's response. The first call parses the schemas of all APIs.
pub fn response(api: ApiKey) -> &'static MessageSchema {
    rpc("response", api)
}

fn rpc(kind: &'static str, api: ApiKey) -> &'static MessageSchema {
    static MESSAGES: LazyLock<HashMap<(&str, Option<i16>), MessageSchema>> =
        LazyLock::new(|| RPC.into_iter().flat_map(parse).map(|it| ((it.kind, it.key), it)).collect());
    &MESSAGES[&(kind, Some(api as i16))]
}
