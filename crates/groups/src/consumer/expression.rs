//! Regular expressions that members subscribe to: matched against the names of all topics, where nobody waits for it.

use std::fmt;
use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;
use regex_lite::{Regex, RegexBuilder};

use super::change::Resolved;
use crate::modern::{Refused, refuse};
use crate::settings::CoordinatorMetadataImage;

/// What a compiled expression may take: what blows up is refused instead.
const SIZE_LIMIT: usize = 1 << 20;

/// Whether a client may know of a topic.
type MaySee = dyn Fn(&str) -> bool + Send + Sync;

/// The topics that a client may know of.
#[derive(Clone, Default)]
pub struct VisibleTopics(Option<Arc<MaySee>>);

impl VisibleTopics {
    /// Those for which `may_see` is true.
    pub fn only(may_see: impl Fn(&str) -> bool + Send + Sync + 'static) -> VisibleTopics {
        VisibleTopics(Some(Arc::new(may_see)))
    }

    fn has(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|may_see| may_see(topic))
    }
}

impl fmt::Debug for VisibleTopics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "SomeTopics" } else { "AllTopics" })
    }
}

impl PartialEq for VisibleTopics {
    fn eq(&self, other: &VisibleTopics) -> bool {
        match (&self.0, &other.0) {
            (None, None) => true,
            (Some(one), Some(another)) => Arc::ptr_eq(one, another),
            _ => false,
        }
    }
}

fn compile(expression: &str) -> Result<Regex, regex_lite::Error> {
    let build = |text: &str| RegexBuilder::new(text).size_limit(SIZE_LIMIT).build();
    let expression = &translated(expression);
    // By itself first: `a)|(b` would be right only with something around it.
    build(expression)?;
    build(&format!("^(?:{expression})$"))
}

/// The same without what RE2 has and the library has not: quoted text, as Java's `Pattern.quote` makes it, and Unicode's classes of
/// letters and numbers, of which the names of topics have only ASCII's.
fn translated(expression: &str) -> String {
    const CLASSES: [(&str, &str); 8] = [
        ("L", "alpha"),
        ("{L}", "alpha"),
        ("{Latin}", "alpha"),
        ("{Lu}", "upper"),
        ("{Ll}", "lower"),
        ("N", "digit"),
        ("{N}", "digit"),
        ("{Nd}", "digit"),
    ];
    let (mut text, mut rest, mut brackets) = (String::new(), expression, 0_usize);
    while let Some((before, escaped)) = rest.split_once('\\') {
        text.push_str(before);
        brackets = (brackets + before.matches('[').count()).saturating_sub(before.matches(']').count());
        let (letter, behind) = escaped.split_at(escaped.chars().next().map_or(0, char::len_utf8));
        let class = CLASSES.iter().find_map(|(name, class)| Some((class, behind.strip_prefix(name)?)));
        rest = match (letter, class) {
            ("Q", _) => {
                let (quoted, behind) = behind.split_once("\\E").unwrap_or((behind, ""));
                text.push_str(&regex_lite::escape(quoted));
                behind
            }
            ("p" | "P", Some((class, behind))) => {
                let class = format!("[:{}{class}:]", if letter == "P" { "^" } else { "" });
                text.push_str(&if brackets > 0 { class } else { format!("[{class}]") });
                behind
            }
            _ => {
                text.extend(["\\", letter]);
                behind
            }
        };
    }
    text + rest
}

/// Whether an expression can be understood.
pub(super) fn check_expression(expression: &str) -> Result<(), Refused> {
    match compile(expression) {
        Ok(_) => Ok(()),
        Err(error) => refuse(
            ErrorCode::InvalidRegularExpression,
            format!("SubscribedTopicRegex `{expression}` is not a valid regular expression: {error}."),
        ),
    }
}

/// Regular expressions of a group that are to be matched against the names of topics.
#[derive(Debug, Clone)]
pub struct Resolve {
    /// The group.
    pub group: Arc<str>,
    /// The expressions.
    pub expressions: Vec<String>,
    /// Where the names are from.
    pub image: Arc<dyn CoordinatorMetadataImage>,
    /// What the member may see whose heartbeat asked for it; the whole group reads by that.
    pub visible: VisibleTopics,
}

impl PartialEq for Resolve {
    fn eq(&self, other: &Resolve) -> bool {
        self.group == other.group
            && self.expressions == other.expressions
            && Arc::ptr_eq(&self.image, &other.image)
            && self.visible == other.visible
    }
}

impl Resolve {
    /// Matches them: linear in the names and in the length of the expressions, whatever these are.
    pub fn run(&self, wall_ms: i64) -> Vec<(String, Resolved)> {
        let names = self.image.topic_names();
        let resolve = |expression: &String| {
            // What came from the log of another release may not be understood: it stands for nothing.
            let regex = compile(expression).ok();
            let is_meant = |name: &&Arc<str>| regex.as_ref().is_some_and(|regex| regex.is_match(name));
            let found = names.iter().filter(is_meant).filter(|name| self.visible.has(name));
            let mut topics: Vec<String> = found.map(|name| name.to_string()).collect();
            topics.sort();
            let resolved = Resolved { topics, version: self.image.version(), timestamp: wall_ms };
            (expression.clone(), resolved)
        };
        self.expressions.iter().map(resolve).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_text_and_classes_of_letters_are_understood_as_by_re2() {
        for (expression, yes, no) in [
            (r"\Qa.b\E-.*", "a.b-1", "axb-1"),
            (r"x\Q.[", "x.[", "xy["),
            (r"\pL+\p{Nd}", "aZ7", "a_7"),
            (r"[\p{Lu}_]+\.\PN", "A_.x", "A_.1"),
            (r"[[:digit:]]\p{Ll}", "1a", "1A"),
            (r"a\\Q.", r"a\Qx", "a."),
        ] {
            let regex = compile(expression).unwrap();
            assert!(regex.is_match(yes) && !regex.is_match(no), "{expression}");
        }
        assert!(compile("a\\").is_err() && compile(r"\p{Nothing}").is_err());
    }

    #[test]
    fn expressions_are_of_the_whole_name_and_cannot_blow_up() {
        assert!(compile("a|ab").unwrap().is_match("ab"));
        assert!(!compile("a|ab").unwrap().is_match("abc"));
        for wrong in ["(", "a)|(b", "((a{1000}){1000}){1000}"] {
            assert_eq!(check_expression(wrong).unwrap_err().error, ErrorCode::InvalidRegularExpression);
        }
    }
}
