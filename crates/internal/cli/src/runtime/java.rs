//! Java's iteration orders and number formats, where they affect tool output.

use ottla_base::sort::StableSort;

/// Sorts items into the iteration order of a Java `HashMap` with these string keys, inserted in this order.
pub fn hash_order<T>(items: Vec<T>, key: impl Fn(&T) -> &str) -> Vec<T> {
    in_buckets(items, 16, |item| string_hash(key(item)))
}

/// Like [`hash_order`], for keys with the given `hashCode`.
pub fn hash_order_by<T>(items: Vec<T>, hash: impl Fn(&T) -> u32) -> Vec<T> {
    in_buckets(items, 16, hash)
}

/// Like [`hash_order`], for a map whose initial capacity is its number of keys.
pub fn sized_hash_order<T>(items: Vec<T>, key: impl Fn(&T) -> &str) -> Vec<T> {
    let capacity = items.len().next_power_of_two() as u32;
    in_buckets(items, capacity, |item| string_hash(key(item)))
}

fn in_buckets<T>(mut items: Vec<T>, mut capacity: u32, hash: impl Fn(&T) -> u32) -> Vec<T> {
    while items.len() as u32 * 4 > capacity * 3 {
        capacity *= 2;
    }
    // A bucket keeps insertion order, also across resizes.
    items.stable_sort_by_key(|item| {
        let hash = hash(item);
        (hash ^ (hash >> 16)) & (capacity - 1)
    });
    items
}

/// Java's `String.hashCode`.
pub fn string_hash(text: &str) -> u32 {
    text.encode_utf16().fold(0, |hash: u32, unit| hash.wrapping_mul(31).wrapping_add(u32::from(unit)))
}

/// A number as Java's `Double.toString` writes it, for the numbers that quotas have.
pub fn double(value: f64) -> String {
    let magnitude = value.abs();
    if value == 0.0 || (1e-3..1e7).contains(&magnitude) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

/// Text that is not a 32-bit integer. The message is that of Java's `NumberFormatException`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("For input string: \"{text}\"")]
pub struct NumberFormatError {
    /// The text.
    pub text: String,
}

/// Parses an integer like Java's `Integer.parseInt`.
///
/// # Errors
/// The text is not a decimal number in the range of `i32`.
pub fn parse_int(text: &str) -> Result<i32, NumberFormatError> {
    text.parse().map_err(|_| NumberFormatError { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_as_java_has_them() {
        let keys = vec![
            "cleanup.policy",
            "compression.type",
            "delete.retention.ms",
            "file.delete.delay.ms",
            "flush.messages",
            "flush.ms",
            "index.interval.bytes",
            "max.message.bytes",
            "min.insync.replicas",
            "preallocate",
            "retention.bytes",
            "retention.ms",
            "segment.bytes",
            "segment.ms",
        ];
        // Java 17's output for a map of all the keys, and of the first five.
        assert_eq!(
            hash_order(keys.clone(), |key| key).join(" "),
            "compression.type file.delete.delay.ms max.message.bytes min.insync.replicas preallocate \
             index.interval.bytes delete.retention.ms retention.bytes cleanup.policy flush.ms retention.ms \
             segment.bytes segment.ms flush.messages"
        );
        assert_eq!(
            hash_order(keys[..5].to_vec(), |key| key).join(" "),
            "compression.type cleanup.policy file.delete.delay.ms delete.retention.ms flush.messages"
        );
    }

    #[test]
    fn a_map_made_to_measure_is_smaller() {
        let keys = vec!["producer_byte_rate", "consumer_byte_rate"];
        // Java 17's output for these keys in a new HashMap(2).
        assert_eq!(sized_hash_order(keys, |key| key), ["consumer_byte_rate", "producer_byte_rate"]);
    }

    #[test]
    fn doubles_are_written_as_java_writes_them() {
        assert_eq!(double(1024.0), "1024.0");
        assert_eq!(double(1e7), "1.0E7");
        assert_eq!(double(1.5e-5), "1.5E-5");
        assert_eq!(double(12345678.9), "1.23456789E7");
    }
}
