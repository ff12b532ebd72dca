//! API version negotiation (KIP-35, KIP-511).

use foldhash::HashMap;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::wire::Message;
use ottla_protocol::{ApiKey, ErrorCode};

use crate::{CallError, Connection};

/// The ApiVersions version that is tried first. The next one only adds the expected cluster and node, which
/// this client does not send, and would cost a second round trip with older servers.
const FIRST: i16 = 4;
/// The first version of ApiVersions with the client's software name and version.
const SOFTWARE_NAME_FROM: i16 = 3;

/// The API versions that a server supports.
#[derive(Debug, Clone, Default)]
pub struct Versions {
    ranges: HashMap<i16, (i16, i16)>,
    /// The full ApiVersions response, including supported and finalized features.
    pub answer: ApiVersionsResponse,
}

impl Versions {
    fn new(response: ApiVersionsResponse) -> Versions {
        let ranges = response.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version)));
        Versions { ranges: ranges.collect(), answer: response }
    }

    /// Returns the lowest and highest version of `api` that the server supports.
    pub fn of(&self, api: ApiKey) -> Option<(i16, i16)> {
        self.ranges.get(&(api as i16)).copied()
    }

    /// Returns the highest version from `low` to `high` that the server supports.
    ///
    /// # Errors
    /// [`CallError::Unsupported`] if there is none.
    pub fn common(&self, api: ApiKey, low: i16, high: i16) -> Result<i16, CallError> {
        let theirs = self.of(api);
        let best = theirs.map(|(min, max)| (min.max(low), max.min(high)));
        match best {
            Some((min, max)) if min <= max => Ok(max),
            _ => Err(CallError::Unsupported { api, wanted: (low, high), theirs }),
        }
    }
}

/// Sends ApiVersions. An older server responds with `UNSUPPORTED_VERSION` in version 0, and the request is
/// repeated in a lower version.
pub(crate) async fn handshake(connection: &Connection) -> Result<Versions, CallError> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    };
    let mut version = FIRST;
    let body = connection.exchange(connection.encode(version, &request)?, None).await?;
    let refused = body.get(..2) == Some(&ErrorCode::UnsupportedVersion.code().to_be_bytes());
    if !refused {
        return Ok(Versions::new(ApiVersionsResponse::decode_sharing(&body, version)?));
    }
    // The error response lists the supported range, except on very old servers.
    let known = Versions::new(ApiVersionsResponse::decode_sharing(&body, 0)?);
    version = known.common(ApiKey::ApiVersions, 0, version - 1).unwrap_or(0);
    let named = version >= SOFTWARE_NAME_FROM;
    let request = if named { request } else { ApiVersionsRequest::default() };
    let body = connection.exchange(connection.encode(version, &request)?, None).await?;
    Ok(Versions::new(ApiVersionsResponse::decode_sharing(&body, version)?))
}
