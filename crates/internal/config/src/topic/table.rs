//! The settings that make a topic an Apache Iceberg table.

use std::fmt;

use super::Reader;

/// The start of every key below, and of the broker's keys.
pub const KEY_PREFIX: &str = "ottla.iceberg.";
/// Whether the topic has a table, and of which kind.
pub const MODE: &str = "ottla.iceberg.mode";
/// The table's partitioning.
pub const PARTITION_BY: &str = "ottla.iceberg.partition.by";
const COMMIT_INTERVAL: &str = "ottla.iceberg.commit.interval.ms";
/// The broker's key for the location of the tables.
pub const WAREHOUSE: &str = "ottla.iceberg.warehouse";
/// The start of the broker's keys for that store.
pub const STORAGE_PREFIX: &str = "ottla.iceberg.storage.";
const MAX_TERMS: usize = 8;

/// `ottla.iceberg.mode`
// Exhaustive: a table's writer must know each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// The topic has no table, or it is stopped.
    #[default]
    None,
    /// The topic and its first record decide between the other three.
    Auto,
    /// A row for each record.
    Append,
    /// A row for each key.
    Upsert,
    /// A row for each key, from Debezium's change events.
    Debezium,
}

/// One of Iceberg's partition transforms.
// Exhaustive: a table's writer must apply each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transform {
    /// The value itself.
    Identity,
    /// The year of a date or time.
    Year,
    /// Its month.
    Month,
    /// Its day.
    Day,
    /// Its hour.
    Hour,
    /// One of this many hash values.
    Bucket(u32),
}

const OF_TIME: [(Transform, &str); 4] = [
    (Transform::Year, "year"),
    (Transform::Month, "month"),
    (Transform::Day, "day"),
    (Transform::Hour, "hour"),
];

/// One part of a table's partitioning.
// Exhaustive: a partition field is these two.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Term {
    /// What is computed.
    pub transform: Transform,
    /// The name of a column that is not nested.
    pub column: String,
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.transform, OF_TIME.iter().find(|(transform, _)| *transform == self.transform)) {
            (Transform::Bucket(count), _) => write!(f, "bucket({count}, {})", self.column),
            (_, Some((_, name))) => write!(f, "{name}({})", self.column),
            (_, None) => f.write_str(&self.column),
        }
    }
}

fn parse_term(text: &str) -> Option<Term> {
    let (transform, column) = match text.trim().split_once('(') {
        None => (Transform::Identity, text),
        Some((name, rest)) => match (&*name.trim().to_lowercase(), rest.strip_suffix(')')?) {
            ("bucket", arguments) => {
                let (count, column) = arguments.split_once(',')?;
                (
                    Transform::Bucket(
                        count.trim().parse().ok().filter(|count| (1..=i32::MAX as u32).contains(count))?,
                    ),
                    column,
                )
            }
            // Spark writes them in the plural.
            (name, column) => {
                (OF_TIME.iter().find(|(_, it)| *it == name.strip_suffix('s').unwrap_or(name))?.0, column)
            }
        },
    };
    let column = column.trim().to_owned();
    (!column.is_empty() && !column.contains(['(', ')', ',', '.'])).then_some(Term { transform, column })
}

/// Parses `ottla.iceberg.partition.by`.
///
/// # Errors
/// The message says what is allowed.
pub fn parse_partitioning(text: &str) -> Result<Vec<Term>, String> {
    let (mut terms, mut is_inside) = (Vec::<Term>::new(), false);
    if text.trim() == "none" {
        return Ok(terms);
    }
    let ends_term = |letter: char| {
        is_inside = letter == '(' || (is_inside && letter != ')');
        letter == ',' && !is_inside
    };
    for part in text.split(ends_term) {
        let term = parse_term(part).ok_or_else(|| {
            format!(
                "'{}' is not a column, or year, month, day or hour of one, as in day(_kafka_timestamp), or bucket(N, COLUMN); \
                 write none for a table without partitions",
                part.trim()
            )
        })?;
        let is_of_time = |term: &Term| OF_TIME.iter().any(|(it, _)| *it == term.transform);
        if terms
            .iter()
            .any(|it| *it == term || (it.column == term.column && is_of_time(it) && is_of_time(&term)))
        {
            return Err(format!("{term} repeats an earlier part"));
        }
        terms.push(term);
        if terms.len() > MAX_TERMS {
            return Err(format!("it has more than {MAX_TERMS} parts"));
        }
    }
    Ok(terms)
}

/// A topic's `ottla.iceberg.*` settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableConfig {
    /// `ottla.iceberg.mode`
    pub mode: Mode,
    /// `ottla.iceberg.partition.by`
    pub partition_by: Option<Vec<Term>>,
    /// `ottla.iceberg.commit.interval.ms`
    pub commit_interval_ms: Option<i64>,
}

pub(super) fn read(read: &Reader<'_>) -> TableConfig {
    TableConfig {
        mode: match read.text(MODE).as_str() {
            "auto" => Mode::Auto,
            "append" => Mode::Append,
            "upsert" => Mode::Upsert,
            "debezium" => Mode::Debezium,
            _ => Mode::None,
        },
        partition_by: (read.0)(PARTITION_BY).and_then(|text| parse_partitioning(&text.to_java()).ok()),
        commit_interval_ms: (read.0)(COMMIT_INTERVAL).map(|_| read.long(COMMIT_INTERVAL)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partitioning_is_read_as_spark_writes_it() {
        let terms = parse_partitioning(" Days(at),region , bucket( 16 ,id)").unwrap();
        assert_eq!(
            terms.iter().map(Term::to_string).collect::<Vec<_>>(),
            ["day(at)", "region", "bucket(16, id)"]
        );
        assert_eq!(parse_partitioning("none"), Ok(Vec::new()));
        for text in [
            "",
            "a,",
            "week(at)",
            "day(at",
            "bucket(0, id)",
            "bucket(id)",
            "a.b",
            "day(at), hour(at)",
            "a, a",
        ] {
            assert!(parse_partitioning(text).is_err(), "{text}");
        }
    }
}
