//! "Did you mean" suggestions for mistyped flags, commands, topics, groups and keys.

pub use ottla_config::nearest_name as nearest;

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
