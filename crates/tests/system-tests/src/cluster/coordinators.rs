//! Maps groups to their coordinators.

/// Returns the `__consumer_offsets` partition of a group, from the Java hash code of its id.
pub fn partition_of(group: &str, partitions: i32) -> i32 {
    let hash = group.encode_utf16().fold(0i32, |h, c| h.wrapping_mul(31).wrapping_add(i32::from(c)));
    // Like Kafka's `Utils.abs`, which handles `i32::MIN` specially.
    hash.checked_abs().unwrap_or(0) % partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_partitions_match_java() {
        // "both".hashCode() is 3029889, and "polygenelubricants".hashCode() is `i32::MIN`.
        assert_eq!(partition_of("both", 5), 4);
        assert_eq!(partition_of("polygenelubricants", 5), 0);
        // Less than 0: -1068799201.
        assert_eq!(partition_of("modern", 5), 1);
    }
}
