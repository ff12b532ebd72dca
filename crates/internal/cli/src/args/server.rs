//! The options of `kafka.Kafka`, for starting a node and for reading the command line of a running one.

/// Returns the `property=value` of the option `word` if that is `--override`. It may take the next word from `rest`.
///
/// Apache Kafka accepts one or two hyphens and `=` or a space before the argument, but no abbreviation.
pub fn override_argument(word: &str, rest: impl FnOnce() -> Option<String>) -> Option<String> {
    let option = word.strip_prefix("--").or_else(|| word.strip_prefix('-'))?;
    match option.strip_prefix("override")? {
        "" => Some(rest().unwrap_or_default()),
        attached => attached.strip_prefix('=').map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_are_those_of_apache_kafka() {
        let read = |word: &str| override_argument(word, || Some("next=1".to_owned()));
        for word in ["--override", "-override"] {
            assert_eq!(read(word).as_deref(), Some("next=1"), "{word}");
        }
        for word in ["--override=a=b=c", "-override=a=b=c"] {
            assert_eq!(read(word).as_deref(), Some("a=b=c"), "{word}");
        }
        for word in ["override", "--over", "-o", "--OVERRIDE", "-overridea=1", "---override"] {
            assert_eq!(read(word), None, "{word}");
        }
    }
}
