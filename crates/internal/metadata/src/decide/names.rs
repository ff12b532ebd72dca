//! Rules for topic names.

/// Longest allowed name, in UTF-16 units as Java counts.
const MAX_LENGTH: usize = 249;

/// The rule that a topic name breaks. The messages are those of Kafka's `Topic.validate`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TopicNameError {
    /// The name is empty.
    #[error("Topic name is invalid: the empty string is not allowed")]
    Empty,
    /// The name is `.` or `..`.
    #[error("Topic name is invalid: '{0}' is not allowed")]
    Reserved(String),
    /// The name is longer than 249 characters.
    #[error(
        "Topic name is invalid: the length of '{name}' is longer than the max allowed length {}",
        MAX_LENGTH
    )]
    TooLong {
        /// The name.
        name: String,
    },
    /// The name has a character other than ASCII letters, digits, `.`, `_` and `-`.
    #[error(
        "Topic name is invalid: '{0}' contains one or more characters other than ASCII alphanumerics, \
         '.', '_' and '-'"
    )]
    IllegalCharacter(String),
}

/// Validates a topic name.
///
/// # Errors
/// The first rule that the name breaks.
pub(crate) fn check_topic_name(name: &str) -> Result<(), TopicNameError> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty() {
        Err(TopicNameError::Empty)
    } else if name == "." || name == ".." {
        Err(TopicNameError::Reserved(name.to_owned()))
    } else if name.encode_utf16().count() > MAX_LENGTH {
        Err(TopicNameError::TooLong { name: name.to_owned() })
    } else if !name.chars().all(allowed) {
        Err(TopicNameError::IllegalCharacter(name.to_owned()))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::check_topic_name;

    #[test]
    fn names_are_refused_in_kafkas_words() {
        let message = |name: &str| check_topic_name(name).unwrap_err().to_string();
        assert_eq!(message(""), "Topic name is invalid: the empty string is not allowed");
        assert_eq!(message(".."), "Topic name is invalid: '..' is not allowed");
        assert_eq!(
            message("토픽명"),
            "Topic name is invalid: '토픽명' contains one or more characters other than ASCII alphanumerics, \
             '.', '_' and '-'"
        );
        assert!(message(&"x".repeat(250)).contains("longer than the max allowed length 249"));
        assert_eq!(check_topic_name(&"x".repeat(249)), Ok(()));
        assert_eq!(check_topic_name("a.B_c-9"), Ok(()));
    }
}
