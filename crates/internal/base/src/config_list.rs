//! APPEND and SUBTRACT on a comma-separated configuration value.

use std::collections::{HashMap, HashSet};

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter(|entry| !entry.is_empty())
}

/// Appends the entries of `more` that `list` lacks.
#[must_use]
pub fn append(list: &str, more: &str) -> String {
    let mut seen: HashSet<&str> = entries(list).collect();
    entries(list).chain(more.split(',').filter(|entry| seen.insert(entry))).collect::<Vec<&str>>().join(",")
}

/// Removes one occurrence from `list`, the first, for each entry of `removed`.
#[must_use]
pub fn subtract(list: &str, removed: &str) -> String {
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for entry in entries(removed) {
        *counts.entry(entry).or_default() += 1;
    }
    let is_kept = |entry: &&str| match counts.get_mut(*entry) {
        Some(count @ 1..) => {
            *count -= 1;
            false
        }
        _ => true,
    };
    entries(list).filter(is_kept).collect::<Vec<&str>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_and_existing_duplicates_are_kept() {
        assert_eq!([append("b,,a,b", "c,a,c"), append("", "a")], ["b,a,b,c", "a"]);
        assert_eq!([subtract("b,,a,b", "b,x"), subtract("b,a,b", "b,b,b")], ["a,b", "a"]);
    }
}
