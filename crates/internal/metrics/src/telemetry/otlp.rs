//! Decodes the subset of OpenTelemetry `MetricsData` that Kafka clients use: gauges and sums. Nested messages
//! are walked in place, because fully decoding a payload of empty messages would take thirty times its size.

use prost::Message;

/// The most labels per data point.
const MAX_LABELS: usize = 10;

// The fields of the messages, by their numbers in OpenTelemetry's `.proto` files.
const RESOURCE_METRICS: usize = 1;
const SCOPE_METRICS: usize = 2;
const METRICS: usize = 2;
const GAUGE: usize = 5;
const SUM: usize = 7;
const DATA_POINTS: usize = 1;
const ATTRIBUTES: usize = 7;

/// The protobuf wire type of length-delimited fields.
const EMBEDDED: usize = 2;

/// The limit on a payload's growth when client attributes are added: this factor, plus [`SLACK_BYTES`].
const MAX_GROWTH: usize = 4;
const SLACK_BYTES: usize = 64 << 10;

/// `AGGREGATION_TEMPORALITY_DELTA`.
const DELTA: i32 = 1;

/// The payload is not valid OpenTelemetry `MetricsData`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the payload is not valid OpenTelemetry MetricsData")]
pub(super) struct Malformed;

/// The type of a data point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A current value.
    Gauge,
    /// The increase since the last push.
    Delta,
    /// The total since the client started.
    Total,
}

/// One data point.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Point<'a> {
    pub(super) metric: &'a str,
    pub(super) kind: Kind,
    pub(super) value: f64,
    /// `None` if there are too many.
    pub(super) labels: Option<Vec<(String, String)>>,
}

#[derive(Clone, PartialEq, Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Clone, PartialEq, Message)]
struct Sum {
    #[prost(int32, tag = "2")]
    aggregation_temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Clone, PartialEq, Message)]
struct NumberDataPoint {
    #[prost(double, optional, tag = "4")]
    as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    as_int: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    string: Option<String>,
    #[prost(bool, optional, tag = "2")]
    bool: Option<bool>,
    #[prost(int64, optional, tag = "3")]
    int: Option<i64>,
    #[prost(double, optional, tag = "4")]
    double: Option<f64>,
}

/// A part of `ResourceMetrics`.
#[derive(Clone, PartialEq, Message)]
struct OfResource {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

impl AnyValue {
    fn text(self) -> Option<String> {
        let number = || self.int.map(|int| int.to_string()).or(self.double.map(|double| double.to_string()));
        self.string.or_else(|| self.bool.map(|is_so| is_so.to_string())).or_else(number)
    }
}

/// Calls `visit` with every data point.
///
/// # Errors
/// The payload is malformed. The points before the error have already been reported.
pub(super) fn points(data: &[u8], mut visit: impl FnMut(Point<'_>)) -> Result<(), Malformed> {
    for resource in Embedded::of(data, RESOURCE_METRICS) {
        for scope in Embedded::of(resource?, SCOPE_METRICS) {
            for metric in Embedded::of(scope?, METRICS) {
                of_metric(metric?, &mut visit)?;
            }
        }
    }
    Ok(())
}

/// Adds the client's attributes to every resource. Protobuf merges appended fields, so the original bytes are
/// copied unchanged.
///
/// # Errors
/// The payload is malformed or would grow too much.
pub(super) fn of_client(data: &[u8], client: &[(&str, &str)]) -> Result<Vec<u8>, Malformed> {
    let attribute = |(key, value): &(&str, &str)| KeyValue {
        key: (*key).to_owned(),
        value: Some(AnyValue { string: Some((*value).to_owned()), ..Default::default() }),
    };
    let attributes = client.iter().map(attribute).collect();
    let client = OfResource { resource: Some(Resource { attributes }) }.encode_to_vec();
    let mut out = Vec::with_capacity(2 * data.len());
    for resource in Embedded::of(data, RESOURCE_METRICS) {
        let resource = resource?;
        out.push((RESOURCE_METRICS << 3 | EMBEDDED) as u8);
        prost::encode_length_delimiter(resource.len() + client.len(), &mut out).map_err(|_| Malformed)?;
        out.extend_from_slice(resource);
        out.extend_from_slice(&client);
        if out.len() > MAX_GROWTH * data.len() + SLACK_BYTES {
            return Err(Malformed);
        }
    }
    Ok(out)
}

fn of_metric(metric: &[u8], visit: &mut impl FnMut(Point<'_>)) -> Result<(), Malformed> {
    let Metric { name } = leaf(metric)?;
    for gauge in Embedded::of(metric, GAUGE) {
        numbers((&name, Kind::Gauge), gauge?, visit)?;
    }
    for sum in Embedded::of(metric, SUM) {
        let sum = sum?;
        let Sum { aggregation_temporality, is_monotonic } = leaf(sum)?;
        let kind = match (aggregation_temporality, is_monotonic) {
            (DELTA, _) => Kind::Delta,
            (_, true) => Kind::Total,
            (_, false) => Kind::Gauge,
        };
        numbers((&name, kind), sum, visit)?;
    }
    Ok(())
}

fn numbers(
    (metric, kind): (&str, Kind),
    data: &[u8],
    visit: &mut impl FnMut(Point<'_>),
) -> Result<(), Malformed> {
    for point in Embedded::of(data, DATA_POINTS) {
        let point = point?;
        let NumberDataPoint { as_double, as_int } = leaf(point)?;
        let Some(value) = as_double.or(as_int.map(|int| int as f64)) else { continue };
        let mut labels = Some(Vec::new());
        for attribute in Embedded::of(point, ATTRIBUTES) {
            let KeyValue { key, value } = leaf(attribute?)?;
            labels = labels.filter(|known| known.len() < MAX_LABELS).map(|mut known| {
                known.push((key, value.and_then(AnyValue::text).unwrap_or_default()));
                known
            });
        }
        visit(Point { metric, kind, value, labels });
    }
    Ok(())
}

fn leaf<M: Message + Default>(bytes: &[u8]) -> Result<M, Malformed> {
    M::decode(bytes).map_err(|_| Malformed)
}

/// An iterator over the embedded messages of one field.
struct Embedded<'a> {
    rest: &'a [u8],
    field: usize,
}

impl<'a> Embedded<'a> {
    fn of(message: &'a [u8], field: usize) -> Embedded<'a> {
        Embedded { rest: message, field }
    }

    /// Reads one field: its number, and its bytes if it is length-delimited.
    fn take(&mut self) -> Result<(usize, Option<&'a [u8]>), Malformed> {
        let key = self.number()?;
        let (field, kind) = (key >> 3, key & 7);
        let size = match kind {
            0 => self.number().map(|_| 0)?,
            1 => 8,
            EMBEDDED => self.number()?,
            5 => 4,
            _ => return Err(Malformed),
        };
        let (bytes, behind) = self.rest.split_at_checked(size).ok_or(Malformed)?;
        self.rest = behind;
        Ok((field, (kind == EMBEDDED).then_some(bytes)))
    }

    fn number(&mut self) -> Result<usize, Malformed> {
        prost::decode_length_delimiter(&mut self.rest).map_err(|_| Malformed)
    }
}

impl<'a> Iterator for Embedded<'a> {
    type Item = Result<&'a [u8], Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.rest.is_empty() {
            match self.take() {
                Ok((field, Some(bytes))) if field == self.field => return Some(Ok(bytes)),
                Ok(_) => {}
                Err(malformed) => {
                    self.rest = &[];
                    return Some(Err(malformed));
                }
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
