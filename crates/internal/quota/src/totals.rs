//! The quotas of Strimzi's quota plug-in: totals that all clients of a broker share. They replace the quotas of users
//! and client ids.
//!
//! At a throttle factor of 0, the plug-in lowers the produce quota to one byte per second. That still admits a request
//! on each new connection, and mutes it for hours after space was freed. Here the records are rejected instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use ottla_config::node::plugins::StaticQuotaConfig;
use ottla_status::{Family, MetricSink, bool_gauge, gauge};

use super::limits::QuotaType;
use super::storage::ThrottleFactor;

/// The configured totals, and the current factor for the produce quota.
pub(crate) struct Totals {
    config: StaticQuotaConfig,
    factor: ArcSwap<ThrottleFactor>,
    /// Whether the factor is 0. Every Produce request reads it.
    is_stopped: AtomicBool,
}

impl Totals {
    pub(crate) fn new(config: StaticQuotaConfig) -> Totals {
        Totals { config, factor: ArcSwap::default(), is_stopped: AtomicBool::new(false) }
    }

    /// Returns whether any total is set.
    pub(crate) fn has_limits(&self) -> bool {
        self.config.produce.or(self.config.fetch).or(self.config.request).is_some()
    }

    /// Returns the total that applies to a principal's name.
    pub(crate) fn limit(&self, kind: QuotaType, user: &str) -> Option<f64> {
        let limit = match kind {
            QuotaType::Produce => {
                let factor = Some(self.factor.load().value).filter(|factor| *factor > 0.0).unwrap_or(1.0);
                self.config.produce.map(|limit| (limit * factor).max(1.0))
            }
            QuotaType::Fetch => self.config.fetch,
            QuotaType::Request => self.config.request,
            QuotaType::ControllerMutation => None,
        };
        limit.filter(|_| !self.config.excluded.contains(user))
    }

    pub(crate) fn set_factor(&self, factor: ThrottleFactor) {
        let is_stopped = factor.value == 0.0;
        self.factor.store(Arc::new(factor));
        self.is_stopped.store(is_stopped, Ordering::Release);
    }

    /// Returns whether the storage limit stops this principal's producers.
    #[inline]
    pub(crate) fn stops(&self, user: &str) -> bool {
        self.is_stopped.load(Ordering::Acquire) && !self.config.excluded.contains(user)
    }

    pub(crate) fn notice(&self) -> Option<String> {
        self.factor.load().notice.clone()
    }

    pub(crate) fn report(&self, sink: &mut MetricSink<'_>) {
        const FACTOR: Family = gauge(
            "ottla_static_quota_throttle_factor",
            "Factor of the produce quota that the storage check has set, from 0 (producers are stopped) to 1.",
        );
        const FALLBACK: Family = gauge(
            "ottla_static_quota_fallback",
            "1 while the fallback factor applies, because the cluster's volumes cannot be checked.",
        );
        if self.config.storage.is_some() {
            let factor = self.factor.load_full();
            sink(&FACTOR, &[], factor.value);
            sink(&FALLBACK, &[], bool_gauge(factor.is_fallback));
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::NodeConfig;
    use ottla_metadata::Image;
    use ottla_metadata::image::QuotaEntity;

    use super::*;
    use crate::ClientQuotas;
    use crate::channel::Channel;

    fn quotas(line: &str) -> ClientQuotas {
        let text = format!(
            "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@localhost:9093\n\
             controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
             client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback\n\
             client.quota.callback.static.excluded.principal.name.list=User:root\n{line}\n"
        );
        ClientQuotas::new(&NodeConfig::load("f", text.as_bytes(), &[]).unwrap().config)
    }

    fn factor(value: f64) -> ThrottleFactor {
        ThrottleFactor { value, ..ThrottleFactor::default() }
    }

    #[test]
    fn all_clients_share_a_total_except_for_excluded_principals_and_followers() {
        let quotas = quotas("client.quota.callback.static.fetch=1000");
        let spend = |user, client| Some(quotas.quota(QuotaType::Fetch, user, client)?.spend(10_000.0, 0));
        assert_eq!(
            (spend("bob", "a"), spend("root", "a"), spend("eve", "b")),
            (Some(0.0), None, Some(10_000.0))
        );
        let channel = Channel::default();
        assert!(channel.quotas(&quotas, "bob", "a").is_some_and(|all| all.produce.is_none()));
        channel.set_is_follower(true);
        assert!(channel.quotas(&quotas, "bob", "a").is_none());
    }

    #[test]
    fn stored_quotas_are_ignored() {
        let mut image = Image::default();
        let values = Arc::new([("producer_byte_rate".to_owned(), 5.0)].into());
        image.quotas.insert(QuotaEntity([("user".to_owned(), None)].into_iter().collect()), values);
        for (line, is_on) in [("", false), ("client.quota.callback.static.request=50", true)] {
            let quotas = quotas(line);
            for next in [&image, &Image::default()] {
                quotas.apply_image(next, image.quotas.keys());
                assert_eq!(quotas.generation() != 0, is_on);
                assert!(quotas.quota(QuotaType::Produce, "bob", "a").is_none());
            }
        }
    }

    #[test]
    fn the_factor_reaches_open_connections_and_zero_causes_no_throttle_time() {
        let (quotas, channel) = (quotas("client.quota.callback.static.produce=1000"), Channel::default());
        let state = |value| {
            quotas.set_throttle_factor(factor(value));
            let all = channel.quotas(&quotas, "bob", "a").unwrap();
            (
                all.produce.as_ref().unwrap().burst(),
                quotas.stops_producer("bob"),
                quotas.stops_producer("root"),
            )
        };
        assert_eq!(state(0.5), (5_000.0, false, false));
        assert_eq!(state(0.0), (10_000.0, true, false));
        assert_eq!(state(1.0), (10_000.0, false, false));
    }
}
