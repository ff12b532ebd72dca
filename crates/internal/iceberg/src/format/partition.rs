//! Partition specs and their transforms.

use ottla_config::topic::table::Transform;
use ottla_schemas::rows::{Cell, Row};
use serde::{Deserialize, Serialize};
use time::{Date, OffsetDateTime};

use super::schema::Primitive;

const MICROS_PER_HOUR: i64 = 3_600_000_000;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Spec {
    pub(crate) spec_id: i32,
    pub(crate) fields: Vec<SpecField>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SpecField {
    pub(crate) source_id: i32,
    pub(crate) field_id: i32,
    pub(crate) name: String,
    pub(crate) transform: String,
}

impl SpecField {
    /// Returns the type of its values, given that of its column.
    pub(crate) fn result(&self, source: Primitive) -> Primitive {
        match self.transform.as_str() {
            "identity" => source,
            "day" => Primitive::Date,
            _ => Primitive::Int,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Value {
    Null,
    Integer(i64),
    Text(Box<[u8]>),
}

/// One partition of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Partition {
    pub(crate) spec_id: i32,
    pub(crate) values: Vec<Value>,
}

/// Returns the transform's name in a spec, if it applies to a column of this type.
pub(crate) fn name_of(transform: Transform, source: Primitive) -> Option<String> {
    use Primitive::{Binary, Date, Int, Long, String, Timestamp, Timestamptz};
    let name = match (transform, source) {
        (Transform::Identity, Int | Long | Date | String) => "identity",
        (Transform::Year, Date | Timestamp | Timestamptz) => "year",
        (Transform::Month, Date | Timestamp | Timestamptz) => "month",
        (Transform::Day, Date | Timestamp | Timestamptz) => "day",
        (Transform::Hour, Timestamp | Timestamptz) => "hour",
        (Transform::Bucket(count), Int | Long | Date | Timestamp | Timestamptz | String | Binary) => {
            return Some(format!("bucket[{count}]"));
        }
        _ => return None,
    };
    Some(name.to_owned())
}

/// The longest text that a table is partitioned by. Each file's entry has it, and is kept in memory.
const MAX_TEXT_BYTES: usize = 1_024;

/// Applies a transform to a value of a column.
pub(crate) fn apply(
    transform: Transform,
    source: Primitive,
    row: &Row,
    cell: Cell,
) -> Result<Value, &'static str> {
    const OUT_OF_RANGE: &str = "its time is too far away for a partition";
    let bucket = |mut bytes: &[u8], count: u32| {
        let hash = murmur3::murmur3_32(&mut bytes, 0).unwrap_or_default();
        Value::Integer(((hash & i32::MAX as u32) % count).into())
    };
    let number = match (cell, transform) {
        (Cell::Integer(number), _) => number,
        (Cell::Bytes(..), Transform::Bucket(count)) => return Ok(bucket(row.bytes(cell), count)),
        (Cell::Bytes(..), _) if row.bytes(cell).len() > MAX_TEXT_BYTES => {
            return Err("its text is too long for a partition");
        }
        (Cell::Bytes(..), _) => return Ok(Value::Text(row.bytes(cell).into())),
        _ => return Ok(Value::Null),
    };
    let days = if source == Primitive::Date { number } else { number.div_euclid(24 * MICROS_PER_HOUR) };
    let date = || {
        let julian = i32::try_from(days + i64::from(OffsetDateTime::UNIX_EPOCH.to_julian_day())).ok();
        julian.and_then(|day| Date::from_julian_day(day).ok()).ok_or(OUT_OF_RANGE)
    };
    Ok(Value::Integer(match transform {
        Transform::Identity => number,
        Transform::Bucket(count) => return Ok(bucket(&number.to_le_bytes(), count)),
        Transform::Hour => {
            i32::try_from(number.div_euclid(MICROS_PER_HOUR)).map_err(|_| OUT_OF_RANGE)?.into()
        }
        Transform::Day => days,
        Transform::Month => {
            date().map(|date| i64::from(date.year() - 1970) * 12 + date.month() as i64 - 1)?
        }
        Transform::Year => (date()?.year() - 1970).into(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transforms_give_the_values_of_the_specification() {
        let mut row = Row::default();
        row.reset(0);
        row.set_bytes(0, b"iceberg").unwrap();
        let of = |transform, source, cell| apply(transform, source, &row, cell).unwrap();
        let all = Transform::Bucket(i32::MAX as u32);
        assert_eq!(of(all, Primitive::Int, Cell::Integer(34)), Value::Integer(2_017_239_379));
        assert_eq!(of(all, Primitive::String, row.get(0)), Value::Integer(1_210_000_089));
        for transform in [Transform::Hour, Transform::Day, Transform::Month, Transform::Year] {
            assert_eq!(of(transform, Primitive::Timestamptz, Cell::Integer(-1)), Value::Integer(-1));
            assert_eq!(of(transform, Primitive::Timestamptz, Cell::Null), Value::Null);
        }
        // 2017-11-16.
        assert_eq!(
            of(Transform::Month, Primitive::Date, Cell::Integer(17_486)),
            Value::Integer(47 * 12 + 10)
        );
        assert!(apply(Transform::Year, Primitive::Timestamp, &row, Cell::Integer(i64::MAX)).is_err());
    }
}
