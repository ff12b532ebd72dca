//! `ssl.principal.mapping.rules`: maps the distinguished name of an mTLS client certificate to a user name
//! (Kafka's `SslPrincipalMapper`).

use ottla_pattern::{JavaPattern, PatternError};
use thiserror::Error;

/// An ordered list of mapping rules.
#[derive(Debug, Clone)]
pub struct PrincipalMapping(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Replace { pattern: Box<JavaPattern>, replacement: String, case: Case },
}

#[derive(Debug, Clone, Copy)]
enum Case {
    Kept,
    Lower,
    Upper,
}

/// A syntax error in `ssl.principal.mapping.rules`.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum MappingError {
    /// Neither `DEFAULT` nor a rule.
    #[error(
        "Invalid rule: `{0}`: write DEFAULT or RULE:pattern/replacement/, optionally followed by L or U for lower or upper case"
    )]
    Rule(String),
    /// The rule's regular expression is invalid.
    #[error("Invalid rule: the pattern `{pattern}` cannot be used: {why}")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// The regular expression error.
        why: String,
    },
}

impl PrincipalMapping {
    /// Parses a comma-separated list of rules.
    ///
    /// # Errors
    /// Returns [`MappingError`] for the first invalid rule.
    pub fn parse(text: &str) -> Result<PrincipalMapping, MappingError> {
        let mut rules = Vec::new();
        // Empty rules are ignored.
        let is_separator = |c: char| c == ',' || c.is_whitespace();
        let mut rest = text.trim_matches(is_separator);
        while !rest.is_empty() {
            let wrong = || MappingError::Rule(rest.to_owned());
            let (rule, tail) = if let Some(tail) = rest.strip_prefix("DEFAULT") {
                (Rule::Default, tail)
            } else {
                let body = rest.strip_prefix("RULE:").ok_or_else(wrong)?;
                let (pattern, body) = until_slash(body).ok_or_else(wrong)?;
                let (replacement, body) = until_slash(body).ok_or_else(wrong)?;
                let (case, tail) = match body.as_bytes().first() {
                    Some(b'L') => (Case::Lower, &body[1..]),
                    Some(b'U') => (Case::Upper, &body[1..]),
                    _ => (Case::Kept, body),
                };
                let pattern = JavaPattern::new(pattern).map_err(|error| MappingError::Pattern {
                    pattern: pattern.to_owned(),
                    why: error.to_string(),
                })?;
                let replacement = quote_missing_groups(replacement, pattern.group_count());
                (Rule::Replace { pattern: Box::new(pattern), replacement, case }, tail)
            };
            let tail = tail.trim_start();
            rest = match tail.strip_prefix(',') {
                Some(next) => next.trim_start_matches(is_separator),
                None if tail.is_empty() => tail,
                None => return Err(wrong()),
            };
            rules.push(rule);
        }
        Ok(PrincipalMapping(rules))
    }

    /// The user's name by the first rule that matches all of `name`. `None` if there is no such rule, or if
    /// [`PrincipalMapping::try_name`] fails.
    #[must_use]
    pub fn name(&self, name: &str) -> Option<String> {
        self.try_name(name).ok().flatten()
    }

    /// The user's name by the first rule that matches all of `name`; `None` if there is no such rule.
    ///
    /// # Errors
    /// A rule's replacement is invalid, or matching exceeded its cost limit. Later rules are not tried, because they could
    /// grant another principal.
    pub fn try_name(&self, name: &str) -> Result<Option<String>, PatternError> {
        for rule in &self.0 {
            let Rule::Replace { pattern, replacement, case } = rule else { return Ok(Some(name.to_owned())) };
            if pattern.matches(name)? {
                // Like Apache Kafka, this searches again and replaces every match, which need not be the whole name.
                let replaced = pattern.replace_all(name, replacement)?;
                return Ok(Some(match case {
                    Case::Kept => replaced,
                    Case::Lower => replaced.to_lowercase(),
                    Case::Upper => replaced.to_uppercase(),
                }));
            }
        }
        Ok(None)
    }
}

/// The text before and after the next slash that is not escaped. Patterns and replacements both read `\/` as a slash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|c| {
        let is_end = c == '/' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

/// Makes `$4` literal text if the pattern has groups but fewer than four, as Apache Kafka does.
fn quote_missing_groups(replacement: &str, groups: usize) -> String {
    let mut out = String::new();
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        let number = chars.peek().and_then(|digit| digit.to_digit(10));
        if c == '$' && groups > 0 && number.is_some_and(|number| number as usize > groups) {
            out.push('\\');
        }
        out.push(c);
        if c == '\\' {
            out.extend(chars.next());
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(rules: &str, name: &str) -> Option<String> {
        PrincipalMapping::parse(rules).unwrap().name(name)
    }

    #[test]
    fn the_first_rule_that_matches_counts() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L,\
                     RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L , DEFAULT";
        for (dn, user) in [
            ("CN=kafka-server1,OU=ServiceUsers,O=Unknown", "kafka-server1"),
            ("CN=Kafka,OU=Adm,O=Org,L=City,ST=State,C=DE", "kafka@adm"),
            ("OU=x,cn=Web1,O=y", "web1"),
            ("O=nobody", "O=nobody"),
        ] {
            assert_eq!(name(rules, dn).as_deref(), Some(user));
        }
        assert_eq!(name("RULE:CN=a/b/", "CN=ab"), None, "all of the name");
        assert_eq!(name("RULE:(a)(b)/$12-$2\\/x/U", "ab").as_deref(), Some("A2-B/X"));
    }

    #[test]
    fn patterns_and_replacements_have_the_syntax_of_java() {
        for (rules, user) in [
            ("RULE:^CN=(?<user>[^,]+),OU=(?<unit>.*)$/${user}@${unit}/", "ann.b-1@ops"),
            (r"RULE:^CN=([\w-.]+),OU=\p{Alnum}+$/$1/", "ann.b-1"),
            (r"RULE:^(?!.*OU=ops).*$/other/,RULE:^(?=.*OU=ops)CN=(\w+).*/$1/U", "ANN"),
            (r"RULE:^CN=(\w+).*$/\$1$1@$4/", "$1ann@$4"),
            ("RULE:.*/x/", "xx"),
            ("RULE:CN=(.*?)/$1/", "ann.b-1,OU=ops"),
            (",RULE:x/y/, ,DEFAULT,", "CN=ann.b-1,OU=ops"),
        ] {
            assert_eq!(name(rules, "CN=ann.b-1,OU=ops").as_deref(), Some(user), "{rules}");
        }
    }

    #[test]
    fn a_rule_that_fails_grants_no_principal() {
        for rule in ["RULE:CN=(?<user>.*)/${name}/", "RULE:CN=(.*)/$user/", "RULE:CN=.*/$1/"] {
            let mapping = PrincipalMapping::parse(&format!("{rule},DEFAULT")).unwrap();
            assert!(matches!(mapping.try_name("CN=ann"), Err(PatternError::Replacement(_))), "{rule}");
            assert_eq!(mapping.name("CN=ann"), None);
        }
        assert_eq!(name("RULE:(?!x).*/x/,DEFAULT", &"a".repeat(30_000)), None);
    }

    #[test]
    fn wrong_rules_are_shown() {
        for wrong in ["default", "RULE:a/b", "RULE:a/b/x", "DEFAULT DEFAULT", "RULE:(a/b/"] {
            let error = PrincipalMapping::parse(wrong).unwrap_err().to_string();
            assert!(error.starts_with("Invalid rule"), "{error}");
        }
    }
}
