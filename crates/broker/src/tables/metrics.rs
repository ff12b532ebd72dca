//! The metrics of the tables that this broker writes.

use ottla_status::table::TableStatus;
use ottla_status::{Family, MetricSink, bool_gauge, counter, gauge};

use super::Tables;
use crate::lifecycle::clock::wall_ms;

type Reading = fn(&TableStatus, i64) -> Option<f64>;

const FAMILIES: [(Family, Reading); 8] = [
    (
        gauge(
            "ottla_table_recent_gap",
            "1 for a day after records were deleted before an Iceberg table had them.",
        ),
        |table, now_ms| Some(bool_gauge(table.recent_gap(now_ms).is_some())),
    ),
    (
        gauge("ottla_table_lag_seconds", "Time since an Iceberg table last had all of its topic's records."),
        |table, now_ms| table.lag_ms(now_ms).map(|ms| ms as f64 / 1e3),
    ),
    (gauge("ottla_table_failing", "1 if an Iceberg table has failed for 30 seconds."), |table, now_ms| {
        Some(bool_gauge(table.failure(now_ms).is_some()))
    }),
    (
        counter(
            "ottla_table_gaps_total",
            "Times that records were deleted before an Iceberg table had them.",
        ),
        |table, _| Some(table.gaps as f64),
    ),
    (
        counter(
            "ottla_table_dead_letters_total",
            "Records that could not be converted for an Iceberg table.",
        ),
        |table, _| Some(table.dead_letters as f64),
    ),
    (gauge("ottla_table_rows", "Rows of an Iceberg table."), |table, _| Some(table.rows as f64)),
    (gauge("ottla_table_files", "Data files and delete files of an Iceberg table."), |table, _| {
        Some(table.files as f64)
    }),
    (gauge("ottla_table_bytes", "Size of the files of an Iceberg table's current snapshot."), |table, _| {
        Some(table.bytes as f64)
    }),
];

impl Tables {
    pub(crate) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        let (report, now_ms) = (self.report(|_| true), wall_ms());
        for (family, reading) in &FAMILIES {
            for table in &report.tables {
                reading(table, now_ms)
                    .into_iter()
                    .for_each(|value| sink(family, &[("topic", &table.topic)], value));
            }
        }
    }
}
