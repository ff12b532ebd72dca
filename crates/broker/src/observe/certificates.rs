//! Announces the expiry of the listeners' certificates: in the metrics, in the node's warnings and in its log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_security::tls::Lifetime;
use ottla_status::{Family, MetricSink, bool_gauge, gauge};
use time::OffsetDateTime;
use tracing::warn;

use crate::lifecycle::clock::wall_ms;
use crate::services::Services;

const CHECK_INTERVAL: Duration = Duration::from_secs(600);
const REPEAT_INTERVAL: Duration = Duration::from_secs(86_400);

impl Services {
    /// Returns the certificates in use, each with its listener.
    fn certificates(&self) -> Vec<(&str, Lifetime)> {
        let of_each = self.secured.iter().flat_map(|it| {
            it.current
                .load()
                .lifetimes
                .clone()
                .into_iter()
                .map(|lifetime| (it.listener.name.as_str(), lifetime))
        });
        of_each.collect()
    }

    /// Returns one warning for each certificate that expires soon.
    pub(super) fn certificate_notices(&self) -> Vec<String> {
        let (now, mut ending) = (wall_ms() / 1000, BTreeMap::<_, Vec<&str>>::new());
        for (listener, it) in self.certificates().into_iter().filter(|(_, it)| it.is_ending(now)) {
            ending.entry((it.end, it.subject, it.store)).or_default().push(listener);
        }
        let notice = |((end, subject, store), listeners): ((i64, String, &str), Vec<&str>)| {
            let time = OffsetDateTime::from_unix_timestamp(end).unwrap_or(OffsetDateTime::UNIX_EPOCH);
            let verb = if end < now { "expired" } else { "expires" };
            format!(
                "the certificate '{subject}' of listener {} {verb} on {} at {:02}:{:02} UTC, after which no client or node can connect; \
                 renew it in the file of ssl.{store}.location, which is reloaded without a restart",
                listeners.join(", "),
                time.date(),
                time.hour(),
                time.minute()
            )
        };
        ending.into_iter().map(notice).collect()
    }

    pub(super) fn report_certificates(&self, sink: &mut MetricSink<'_>) {
        const EXPIRY: Family = gauge(
            "ottla_certificate_expiry_timestamp_seconds",
            "The time at which a certificate in use expires.",
        );
        const ENDING: Family = gauge(
            "ottla_certificate_renewal_overdue",
            "1 if a certificate in use is near or past its expiry.",
        );
        let (now, all) = (wall_ms() / 1000, self.certificates());
        for (family, is_time) in [(EXPIRY, true), (ENDING, false)] {
            for (listener, it) in &all {
                let value = if is_time { it.end as f64 } else { bool_gauge(it.is_ending(now)) };
                sink(
                    &family,
                    &[("listener", listener), ("store", it.store), ("subject", &it.subject)],
                    value,
                );
            }
        }
    }

    /// Logs the warnings when they change, and once a day.
    pub(crate) async fn warn_of_certificates(self: Arc<Self>) {
        let (mut logged, mut logged_at) = (Vec::new(), Instant::now());
        while !self.secured.is_empty() {
            let notices = self.certificate_notices();
            if notices != logged || logged_at.elapsed() >= REPEAT_INTERVAL {
                notices.iter().for_each(|notice| warn!("{notice}"));
                (logged, logged_at) = (notices, Instant::now());
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
