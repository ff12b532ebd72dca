//! The Avro logical types that are shown as text: decimals, dates and timestamps.

use num_bigint::{BigInt, Sign};
use prost_types::Timestamp;
use serde_json::{Map, Value};

use super::Type;

/// The most digits of a decimal. Converting one takes quadratic time.
const MAX_DIGITS: usize = 300;
/// The most bytes of a decimal: enough for [`MAX_DIGITS`].
const MAX_DECIMAL_BYTES: usize = 128;
const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// The seconds since the epoch of the years 1 to 9999.
const PRINTABLE_SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

fn logical_type(object: &Map<String, Value>) -> Option<&str> {
    object.get("logicalType")?.as_str()
}

/// Returns the attributes that a normalized text has before the other properties, if the logical type is valid.
pub(super) fn leading_attributes(ty: &Type, logical_type: &str) -> &'static [&'static str] {
    let unit = logical_type.strip_prefix("local-").unwrap_or(logical_type).strip_prefix("timestamp-");
    match (ty, logical_type) {
        (Type::Bytes(Some(decimal)) | Type::Fixed { decimal: Some(decimal), .. }, _) => match decimal.scale {
            0 => &["logicalType", "precision"],
            _ => &["logicalType", "precision", "scale"],
        },
        (Type::Int(_), "date" | "time-millis")
        | (Type::Long(_), "time-micros")
        | (Type::Bytes(_), "big-decimal")
        | (Type::String | Type::Fixed { size: 16, .. }, "uuid")
        | (Type::Fixed { size: 12, .. }, "duration") => &["logicalType"],
        (Type::Long(_), _) if matches!(unit, Some("millis" | "micros" | "nanos")) => &["logicalType"],
        _ => &[],
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Decimal {
    pub(super) precision: usize,
    pub(super) scale: usize,
}

impl Decimal {
    /// Reads the attributes of a type. As the specification requires, an invalid logical type is ignored.
    pub(super) fn of(object: &Map<String, Value>) -> Option<Decimal> {
        let number = |value: &Value| usize::try_from(value.as_u64()?).ok();
        let precision = number(object.get("precision")?)?.min(MAX_DIGITS);
        let scale = object.get("scale").map_or(Some(0), number)?;
        (logical_type(object)? == "decimal" && scale <= precision).then_some(Decimal { precision, scale })
    }

    pub(super) fn format(self, bytes: &[u8]) -> Result<String, String> {
        if bytes.len() > MAX_DECIMAL_BYTES {
            return Err(format!("a decimal is longer than {MAX_DECIMAL_BYTES} bytes"));
        }
        let number = BigInt::from_signed_bytes_be(bytes);
        let mut text = format!("{:0>1$}", number.magnitude().to_string(), self.scale + 1);
        if self.scale > 0 {
            text.insert(text.len() - self.scale, '.');
        }
        Ok(if number.sign() == Sign::Minus { format!("-{text}") } else { text })
    }

    /// Returns the two's complement of a decimal, extended to `size` bytes if that is given. It never rounds.
    pub(super) fn parse(self, value: &Value, size: Option<usize>) -> Result<Vec<u8>, String> {
        let Decimal { precision, scale } = self;
        let invalid = || {
            let whole = precision - scale;
            format!(
                "expected a decimal string with at most {whole} digits before the point and {scale} after it"
            )
        };
        let text = match value {
            Value::String(text) if text.len() <= 2 * MAX_DIGITS => text.clone(),
            // A longer number may already have been rounded to a double.
            Value::Number(number) if !number.is_f64() || number.to_string().len() <= 16 => number.to_string(),
            _ => return Err(invalid()),
        };
        let (sign, unsigned) = text.strip_prefix('-').map_or(("", &*text), |rest| ("-", rest));
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let fraction = fraction.trim_end_matches('0');
        let digits = format!("{whole}{fraction:0<scale$}");
        let is_number = !whole.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number || fraction.len() > scale || digits.trim_start_matches('0').len() > precision {
            return Err(invalid());
        }
        let number: BigInt = format!("{sign}{digits}").parse().map_err(|_| invalid())?;
        let bytes = number.to_signed_bytes_be();
        let Some(size) = size else { return Ok(bytes) };
        if size < bytes.len() || size > MAX_DECIMAL_BYTES {
            return Err(format!("the decimal cannot be written in {size} bytes"));
        }
        let fill = if number.sign() == Sign::Minus { 0xff } else { 0 };
        Ok([vec![fill; size - bytes.len()], bytes].concat())
    }
}

/// A date or timestamp, counted from the epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Time {
    nanos_per_unit: i64,
}

impl Time {
    const DATE: Time = Time { nanos_per_unit: 86_400_000_000_000 };

    pub(super) fn of_int(object: &Map<String, Value>) -> Option<Time> {
        (logical_type(object)? == "date").then_some(Time::DATE)
    }

    pub(super) fn of_long(object: &Map<String, Value>) -> Option<Time> {
        let nanos_per_unit = match logical_type(object)? {
            "timestamp-millis" => 1_000_000,
            "timestamp-micros" => 1_000,
            "timestamp-nanos" => 1,
            _ => return None,
        };
        Some(Time { nanos_per_unit })
    }

    /// Formats a value as in RFC 3339, or returns `None` if its year does not have four digits.
    pub(super) fn format(self, value: i64) -> Option<String> {
        let nanos = i128::from(value) * i128::from(self.nanos_per_unit);
        let seconds = i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).ok()?;
        let nanos = i32::try_from(nanos.rem_euclid(NANOS_PER_SECOND)).ok()?;
        let mut text =
            PRINTABLE_SECONDS.contains(&seconds).then(|| Timestamp { seconds, nanos }.to_string())?;
        if self == Time::DATE {
            text.truncate("2000-01-01".len());
        }
        Some(text)
    }

    /// Parses RFC 3339. Returns `None` if the text is invalid or more precise than the type.
    pub(super) fn parse(self, text: &str) -> Option<i64> {
        // A sign would introduce a year of any length.
        let text = text.starts_with(|first: char| first.is_ascii_digit()).then_some(text)?;
        let time: Timestamp = text.parse().ok()?;
        let nanos = i128::from(time.seconds) * NANOS_PER_SECOND + i128::from(time.nanos);
        let unit = i128::from(self.nanos_per_unit);
        i64::try_from(nanos / unit).ok().filter(|_| nanos % unit == 0)
    }

    pub(super) fn example(self) -> &'static str {
        if self == Time::DATE { "2030-01-31" } else { "2030-01-31T12:00:00Z" }
    }
}
