//! The bounds on untrusted schemas and records, and the JSON writer and step counter that enforce them.

use serde::Serialize;

/// The size of a schema's text together with its references.
pub const MAX_SCHEMA_BYTES: usize = 4 << 20;
/// The number of a schema's references, direct and indirect.
pub const MAX_REFERENCES: usize = 1_000;
/// The length of a qualified name in a schema. Many names can share one prefix, which each of them copies.
pub(super) const MAX_NAME_BYTES: usize = 512;
/// The nesting of a record's values. Every recursion over a record is bounded by it.
pub(super) const MAX_DEPTH: usize = 64;
/// The size of a payload, and of its JSON.
pub const MAX_RECORD_BYTES: usize = 4 << 20;
/// A payload's JSON may take this many bytes, plus [`JSON_BYTES_PER_BYTE`] for each byte of the payload. Values
/// of zero bytes would otherwise let every tiny record reach [`MAX_RECORD_BYTES`].
const JSON_BASE_BYTES: usize = 64 << 10;
const JSON_BYTES_PER_BYTE: usize = 200;
/// The length of an error message that may quote a schema, a record or a response.
const MAX_MESSAGE_BYTES: usize = 600;

/// Cuts an error message to a readable length.
pub(super) fn shortened(mut message: String) -> String {
    if message.len() > MAX_MESSAGE_BYTES {
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        message.push('…');
        message.shrink_to_fit();
    }
    message
}

/// Returns the depth one level further down, unless it exceeds [`MAX_DEPTH`].
pub(super) fn deeper(depth: usize) -> Result<usize, String> {
    match depth < MAX_DEPTH {
        true => Ok(depth + 1),
        false => Err(format!("it is nested more than {MAX_DEPTH} levels deep")),
    }
}

/// The work that is left for one record. Once it is used up, every further step fails.
pub(super) struct Budget(Option<usize>);

impl Budget {
    pub(super) fn new(steps: usize) -> Budget {
        Budget(Some(steps))
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), String> {
        self.0 = self.0.and_then(|left| left.checked_sub(steps));
        self.0.map(drop).ok_or_else(|| "it exceeds the limit on the work for one schema or record".to_owned())
    }
}

/// The work of several comparisons, such as those of a transitive check. Together, they may take four times the limit of one.
#[derive(Debug, Default)]
pub struct CompareBudget {
    spent: usize,
}

impl CompareBudget {
    /// Returns the budget of the next comparison, whose own limit is `steps`.
    pub(super) fn start(&self, steps: usize) -> Budget {
        Budget::new(self.allowed(steps))
    }

    /// Adds what that comparison has spent.
    pub(super) fn finish(&mut self, steps: usize, rest: &Budget) {
        self.spent += self.allowed(steps) - rest.0.unwrap_or(0);
    }

    fn allowed(&self, steps: usize) -> usize {
        steps.min((4 * steps).saturating_sub(self.spent))
    }
}

/// Compact JSON of a bounded size.
pub(super) struct JsonWriter {
    bytes: Vec<u8>,
    limit: usize,
}

impl JsonWriter {
    pub(super) fn for_payload(payload: &[u8]) -> JsonWriter {
        let limit = payload.len().saturating_mul(JSON_BYTES_PER_BYTE).saturating_add(JSON_BASE_BYTES);
        JsonWriter { bytes: Vec::new(), limit: limit.min(MAX_RECORD_BYTES) }
    }

    /// Writes punctuation.
    pub(super) fn raw(&mut self, text: &str) -> Result<(), String> {
        self.bytes.extend_from_slice(text.as_bytes());
        self.check()
    }

    /// Writes a value, after a comma if one is needed.
    pub(super) fn value(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), String> {
        self.separate();
        serde_json::to_writer(&mut self.bytes, value).map_err(|error| error.to_string())?;
        self.check()
    }

    /// Writes a number. JSON has none for NaN and the infinities, so they become strings.
    pub(super) fn float(&mut self, value: impl Serialize + Into<f64> + Copy) -> Result<(), String> {
        match value.into() {
            f64::INFINITY => self.value("Infinity"),
            f64::NEG_INFINITY => self.value("-Infinity"),
            other if other.is_nan() => self.value("NaN"),
            _ => self.value(&value),
        }
    }

    /// Starts an object or array.
    pub(super) fn open(&mut self, bracket: &str) -> Result<(), String> {
        self.separate();
        self.raw(bracket)
    }

    pub(super) fn key(&mut self, key: &str) -> Result<(), String> {
        self.value(key)?;
        self.raw(":")
    }

    pub(super) fn finish(self) -> Result<String, String> {
        String::from_utf8(self.bytes).map_err(|error| error.to_string())
    }

    fn separate(&mut self) {
        if !matches!(self.bytes.last(), None | Some(b'{' | b'[' | b':')) {
            self.bytes.push(b',');
        }
    }

    fn check(&self) -> Result<(), String> {
        match self.bytes.len() <= self.limit {
            true => Ok(()),
            false => Err(format!("its JSON would be larger than {} KiB", self.limit >> 10)),
        }
    }
}

/// A value that does not fit its schema.
pub(super) struct Mismatch {
    /// The field names and array indexes that lead to the value, innermost first.
    path: Vec<String>,
    why: String,
}

impl Mismatch {
    /// Records that the value is inside this field or array element.
    pub(super) fn inside(mut self, step: impl ToString) -> Mismatch {
        self.path.push(step.to_string());
        self
    }

    pub(super) fn message(mut self) -> String {
        self.path.reverse();
        match self.path.is_empty() {
            true => self.why,
            false => format!("{} (at {})", self.why, self.path.join(".")),
        }
    }
}

impl From<String> for Mismatch {
    fn from(why: String) -> Mismatch {
        Mismatch { path: Vec::new(), why }
    }
}

#[cfg(test)]
mod tests {
    use super::CompareBudget;

    #[test]
    fn comparisons_share_a_budget() {
        let mut shared = CompareBudget::default();
        assert!(shared.start(10).spend(11).is_err());
        let fits = |_: &u8| {
            let mut budget = shared.start(10);
            let result = budget.spend(7);
            shared.finish(10, &budget);
            result.is_ok()
        };
        assert_eq!((0..9).take_while(fits).count(), 5);
    }
}
