//! Latency histograms with fixed buckets, and quantiles over their recent values.

use std::time::{Duration, Instant};

use ottla_status::{Family, HistogramSample, HistogramSink, MetricSink};

/// The upper bounds of the buckets in microseconds: six for each power of ten, from 10 µs to 70 s. One more bucket
/// holds the rest.
const BOUNDS_US: [u64; 42] = {
    let (steps, mut bounds, mut at) = ([10, 15, 20, 30, 50, 70], [0; 42], 0);
    while at < bounds.len() {
        bounds[at] = steps[at % 6] * 10_u64.pow((at / 6) as u32);
        at += 1;
    }
    bounds
};

/// The bounds that Prometheus gets. Each is one series, so there are fewer.
const EXPORTED_US: [u64; 16] = [
    100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000,
    2_000_000, 10_000_000, 30_000_000,
];

/// The quantiles of Kafka's histograms, with the labels that the JMX exporter gives them.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];

/// Recent values reach back between one and two of these periods, or to the previous scrape if that is earlier.
const PERIOD: Duration = Duration::from_secs(30);

/// Counts of durations.
#[derive(Debug, Clone)]
pub struct Histogram {
    sum_ns: u64,
    counts: [u64; BOUNDS_US.len() + 1],
}

impl Default for Histogram {
    fn default() -> Histogram {
        Histogram { sum_ns: 0, counts: [0; BOUNDS_US.len() + 1] }
    }
}

impl Histogram {
    /// Counts a duration.
    #[inline]
    pub fn record(&mut self, duration: Duration) {
        let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        // Most phases of most requests are in the first bucket.
        let bucket =
            if ns <= BOUNDS_US[0] * 1000 { 0 } else { BOUNDS_US.partition_point(|us| us * 1000 < ns) };
        self.counts[bucket] += 1;
        self.sum_ns = self.sum_ns.wrapping_add(ns);
    }

    /// Adds the values of another histogram.
    pub fn add(&mut self, other: &Histogram) {
        self.counts.iter_mut().zip(other.counts).for_each(|(own, other)| *own += other);
        self.sum_ns = self.sum_ns.wrapping_add(other.sum_ns);
    }

    /// Returns the values that were recorded after `earlier` was copied from this histogram.
    pub fn since(&self, earlier: &Histogram) -> Histogram {
        let counts = std::array::from_fn(|at| self.counts[at].saturating_sub(earlier.counts[at]));
        Histogram { sum_ns: self.sum_ns.wrapping_sub(earlier.sum_ns), counts }
    }

    /// Returns the number of values.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the mean in milliseconds, or NaN without values, as Kafka does.
    pub fn mean_ms(&self) -> f64 {
        self.sum_ns as f64 / 1e6 / self.count() as f64
    }

    /// Returns a quantile in milliseconds, interpolated within its bucket, or 0 without values.
    pub(crate) fn quantile_ms(&self, quantile: f64) -> f64 {
        let mut rank = quantile * self.count() as f64;
        for (at, &count) in self.counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            if rank <= count as f64 {
                // The first bucket includes the phases that a request skips.
                let Some(low) = at.checked_sub(1).map(|below| BOUNDS_US[below]) else { return 0.0 };
                let width = BOUNDS_US.get(at).map_or(0, |high| high - low);
                return (low as f64 + width as f64 * rank / count as f64).round() / 1000.0;
            }
            rank -= count as f64;
        }
        0.0
    }

    /// Reports Kafka's quantiles, each with `label` if there is one.
    pub fn report_quantiles(&self, family: &Family, label: Option<(&str, &str)>, sink: &mut MetricSink<'_>) {
        for (name, quantile) in QUANTILES {
            let labels: Vec<(&str, &str)> = label.into_iter().chain([("quantile", name)]).collect();
            sink(family, &labels, self.quantile_ms(quantile));
        }
    }

    /// Reports this as a Prometheus histogram.
    pub fn report(
        &self,
        (name, help): (&'static str, &'static str),
        labels: &[(&str, &str)],
        sink: &mut HistogramSink<'_>,
    ) {
        let buckets = EXPORTED_US.map(|bound| {
            (bound as f64 / 1e6, self.counts[..BOUNDS_US.partition_point(|us| *us <= bound)].iter().sum())
        });
        let (count, sum) = (self.count(), self.sum_ns as f64 / 1e9);
        sink(HistogramSample::new(name, help, labels, &buckets, count, sum));
    }
}

/// Two earlier copies of a growing value, from which scrapes compute what happened recently. Nothing runs between
/// scrapes, and concurrent scrapers do not reset each other's values.
#[derive(Debug, Clone)]
pub struct Window<T> {
    older: (Instant, T),
    newer: (Instant, T),
}

impl<T: Clone + Default> Window<T> {
    /// Creates the window of a value that was zero at `start`.
    pub fn new(start: Instant) -> Window<T> {
        Window { older: (start, T::default()), newer: (start, T::default()) }
    }

    /// Returns the value at the start of the window, and the window's length.
    fn start(&mut self, current: &T, now: Instant) -> (&T, Duration) {
        if now - self.newer.0 >= PERIOD {
            self.older = std::mem::replace(&mut self.newer, (now, current.clone()));
        }
        (&self.older.1, now - self.older.0)
    }
}

impl Window<Histogram> {
    /// Returns the recent values of `current`.
    pub fn recent(&mut self, current: &Histogram, now: Instant) -> Histogram {
        current.since(self.start(current, now).0)
    }
}

impl Window<u64> {
    /// Returns the recent increase of `current` per second.
    pub fn rate(&mut self, current: u64, now: Instant) -> f64 {
        let (before, length) = self.start(&current, now);
        current.saturating_sub(*before) as f64 / length.as_secs_f64().max(1e-3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(micros: impl IntoIterator<Item = u64>) -> Histogram {
        let mut histogram = Histogram::default();
        micros.into_iter().for_each(|us| histogram.record(Duration::from_micros(us)));
        histogram
    }

    #[test]
    fn quantiles_of_a_uniform_distribution_are_exact() {
        let histogram = of(1..=100_000);
        assert_eq!([0.5, 0.75, 0.999].map(|quantile| histogram.quantile_ms(quantile)), [50.0, 75.0, 99.9]);
        assert_eq!(of([]).quantile_ms(0.5), 0.0);
        assert_eq!(of([u64::MAX]).quantile_ms(0.5), 70_000.0);
    }

    #[test]
    fn exported_buckets_are_cumulative_and_include_their_bound() {
        assert!(EXPORTED_US.iter().all(|bound| BOUNDS_US.contains(bound)));
        let mut seen = Vec::new();
        of([0, 100, 101, 1_000, 99_000_000]).report(("name", "help"), &[], &mut |sample| {
            seen.push((sample.buckets[..4].to_vec(), sample.buckets[15], sample.count, sample.sum));
        });
        assert_eq!(
            seen,
            [(vec![(0.0001, 2), (0.0002, 3), (0.0005, 3), (0.001, 4)], (30.0, 4), 5, 99.001201)]
        );
    }

    #[test]
    fn old_values_leave_the_window_however_often_it_is_read() {
        let start = Instant::now();
        let (mut window, histogram) = (Window::<Histogram>::new(start), of([5_000]));
        let counts: Vec<u64> = (0..70)
            .map(|second| window.recent(&histogram, start + Duration::from_secs(second)).count())
            .collect();
        assert_eq!((counts[..60].to_vec(), counts[60..].to_vec()), (vec![1; 60], vec![0; 10]));
    }

    #[test]
    fn a_rate_covers_the_time_since_a_rare_scrape() {
        let start = Instant::now();
        let mut window = Window::<u64>::new(start);
        assert_eq!(window.rate(600, start + Duration::from_secs(300)), 2.0);
        assert_eq!(window.rate(900, start + Duration::from_secs(600)), 1.0);
    }
}
