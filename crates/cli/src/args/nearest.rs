//! "Did you mean" suggestions for mistyped flags, commands, topics, groups and keys.

use ottla_config::edits;

/// Returns the only name that starts with `typed`, or else the nearest name within one edit per three
/// letters, ignoring case.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let known: Vec<&str> = known.into_iter().collect();
    if typed.len() >= 2 {
        let mut longer = known.iter().filter(|name| name.starts_with(typed));
        if let (Some(only), None) = (longer.next(), longer.next()) {
            return Some(only);
        }
    }
    let lower = typed.to_lowercase();
    let (distance, name) = known.iter().map(|name| (edits(&lower, &name.to_lowercase()), *name)).min()?;
    (distance <= typed.chars().count().div_ceil(3)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_get_a_suggestion_and_unrelated_names_do_not() {
        let known = ["bootstrap-server", "topic", "partitions", "partition", "list"];
        assert_eq!(nearest("bootstrap-servers", known), Some("bootstrap-server"));
        assert_eq!(nearest("boot", known), Some("bootstrap-server"));
        assert_eq!(nearest("toipc", known), Some("topic"));
        assert_eq!(nearest("partitons", known), Some("partitions"));
        assert_eq!(nearest("TOPIC", known), Some("topic"));
        assert_eq!(nearest("verbose", known), None);
    }
}
