//! API keys, and the version ranges that ApiVersions advertises (KIP-511, KIP-896).

pub use crate::api_table::{APIS, ApiKey};

/// The versions and listeners of one API in Apache Kafka 4.4.0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiInfo {
    /// The API key.
    pub key: ApiKey,
    /// The API's name, without the `Request` suffix.
    pub name: &'static str,
    /// The lowest version that can be decoded.
    pub min_version: i16,
    /// The highest version that can be decoded.
    pub max_version: i16,
    /// Whether the highest version is unstable: not advertised unless `unstable.api.versions.enable` is set.
    pub unstable_max: bool,
    /// The first flexible version; `i16::MAX` for none.
    pub flexible_from: i16,
    /// Whether a broker listener serves it.
    pub on_broker: bool,
    /// Whether a controller listener serves it.
    pub on_controller: bool,
}

/// Starts a row of the API table, with no listeners and no flexible or unstable versions.
pub(crate) const fn row(key: ApiKey, name: &'static str, min_version: i16, max_version: i16) -> ApiInfo {
    ApiInfo {
        key,
        name,
        min_version,
        max_version,
        unstable_max: false,
        flexible_from: i16::MAX,
        on_broker: false,
        on_controller: false,
    }
}

/// The kinds of listeners that serve APIs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Listener {
    /// Clients and other brokers.
    Broker,
    /// Controllers, brokers' requests to controllers, and `--bootstrap-controller` tools.
    Controller,
}

impl ApiKey {
    /// Returns the API with this key, or `None` if Kafka 4.4.0 has none.
    pub fn from_i16(key: i16) -> Option<ApiKey> {
        APIS.binary_search_by_key(&key, |api| api.key as i16).ok().map(|i| APIS[i].key)
    }

    /// Returns the API's versions and listeners.
    pub fn info(self) -> &'static ApiInfo {
        let at = APIS.binary_search_by_key(&(self as i16), |api| api.key as i16);
        &APIS[at.expect("every key has a row")]
    }

    /// Returns the API's name as Kafka spells it, such as `Produce`.
    pub fn name(self) -> &'static str {
        self.info().name
    }

    /// Returns the request header version: 2 for flexible versions, otherwise 1.
    pub fn request_header_version(self, version: i16) -> i16 {
        if version >= self.info().flexible_from { 2 } else { 1 }
    }

    /// Returns the response header version: 1 for flexible versions, otherwise 0. It is always 0 for
    /// ApiVersions, which a client must decode before it knows the broker's versions.
    pub fn response_header_version(self, version: i16) -> i16 {
        if self != ApiKey::ApiVersions && version >= self.info().flexible_from { 1 } else { 0 }
    }
}

/// Builder methods for the generated API table.
impl ApiInfo {
    pub(crate) const fn flexible(mut self, from: i16) -> ApiInfo {
        self.flexible_from = from;
        self
    }

    pub(crate) const fn unstable(mut self) -> ApiInfo {
        self.unstable_max = true;
        self
    }

    pub(crate) const fn broker(mut self) -> ApiInfo {
        self.on_broker = true;
        self
    }

    pub(crate) const fn controller(mut self) -> ApiInfo {
        self.on_controller = true;
        self
    }
}

impl ApiInfo {
    /// Returns whether this type of listener serves the API.
    pub fn on(&self, listener: Listener) -> bool {
        match listener {
            Listener::Broker => self.on_broker,
            Listener::Controller => self.on_controller,
        }
    }

    /// Returns the highest version to advertise. `unstable` is `unstable.api.versions.enable`.
    pub fn highest(&self, unstable: bool) -> i16 {
        if self.unstable_max && !unstable { self.max_version - 1 } else { self.max_version }
    }

    /// Returns the inclusive version range that ApiVersions advertises.
    ///
    /// Produce is advertised from version 0 although versions 0 to 2 are rejected, because librdkafka
    /// otherwise assumes that the broker does not support message sets (KAFKA-18659).
    pub fn advertised(&self, listener: Listener, unstable: bool) -> (i16, i16) {
        let low =
            if self.key == ApiKey::Produce && listener == Listener::Broker { 0 } else { self.min_version };
        (low, self.highest(unstable))
    }

    /// Returns whether requests of `version` are accepted. `unstable` is `unstable.api.versions.enable`.
    pub fn serves(&self, version: i16, unstable: bool) -> bool {
        (self.min_version..=self.highest(unstable)).contains(&version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_those_of_the_official_jar() {
        assert_eq!(APIS.len(), 91);
        assert_eq!(APIS.iter().filter(|a| a.on_broker).count(), 79);
        assert_eq!(APIS.iter().filter(|a| a.on_controller).count(), 42);
    }

    #[test]
    fn headers_follow_flexibility() {
        assert_eq!(ApiKey::Fetch.request_header_version(11), 1);
        assert_eq!(ApiKey::Fetch.request_header_version(12), 2);
        assert_eq!(ApiKey::ApiVersions.request_header_version(3), 2);
        assert_eq!(ApiKey::ApiVersions.response_header_version(4), 0);
        assert_eq!(ApiKey::OffsetDelete.request_header_version(0), 1);
        assert_eq!(ApiKey::from_i16(4), None);
        assert_eq!(ApiKey::from_i16(92), Some(ApiKey::DeleteShareGroupOffsets));
    }

    #[test]
    fn advertised_version_ranges() {
        assert_eq!(ApiKey::Produce.info().advertised(Listener::Broker, false), (0, 13));
        assert!(!ApiKey::Produce.info().serves(2, false));
        assert_eq!(ApiKey::InitProducerId.info().advertised(Listener::Broker, false), (0, 5));
        assert_eq!(ApiKey::InitProducerId.info().advertised(Listener::Broker, true), (0, 6));
    }
}
