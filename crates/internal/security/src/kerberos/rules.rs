//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name (Kafka's
//! `KerberosShortNamer`).

use ottla_kerberos::{ErrorKind, KerberosError, PrincipalName};
use ottla_pattern::{JavaPattern, PatternError};

use super::Result;

const SEPARATORS: [char; 2] = ['/', '@'];

/// An ordered list of rules.
#[derive(Debug, Clone)]
pub struct PrincipalRules {
    rules: Vec<Rule>,
    default_realm: Option<String>,
}

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Custom(Box<CustomRule>),
}

/// `RULE:[components:format](filter)s/from/to/g/L`.
#[derive(Debug, Clone)]
struct CustomRule {
    components: usize,
    format: String,
    filter: Option<JavaPattern>,
    substitution: Option<(JavaPattern, String)>,
    repeats: bool,
    change_case: Option<fn(&str) -> String>,
}

impl CustomRule {
    /// Returns `None` for a syntax error outside the patterns.
    fn parse(text: &str) -> Option<std::result::Result<CustomRule, PatternError>> {
        let (components, rest) = text.strip_prefix("RULE:[")?.split_once(':')?;
        let (format, mut rest) = rest.split_once(']')?;
        let (mut filter, mut substitution, mut repeats) = (None, None, false);
        if let Some(after) = rest.strip_prefix('(') {
            let (pattern, after) = after.split_once(')')?;
            (filter, rest) = (Some(pattern), after);
        }
        if let Some(after) = rest.strip_prefix("s/") {
            let (from, after) = after.split_once('/')?;
            let (to, after) = after.split_once('/')?;
            (substitution, repeats) = (Some((from, to)), after.starts_with('g'));
            rest = &after[usize::from(repeats)..];
        }
        let change_case: Option<fn(&str) -> String> = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => None,
            "L" => Some(str::to_lowercase),
            "U" => Some(str::to_uppercase),
            _ => return None,
        };
        let components = components.parse().ok()?;
        let compile = || {
            let filter = filter.map(JavaPattern::new).transpose()?;
            let substitution = match substitution {
                Some((from, to)) => Some((JavaPattern::new(from)?, to.to_owned())),
                None => None,
            };
            Ok(CustomRule {
                components,
                format: format.to_owned(),
                filter,
                substitution,
                repeats,
                change_case,
            })
        };
        Some(compile())
    }

    /// Replaces `$0` in the format with the realm, and `$1` and `$2` with the components.
    fn formatted(&self, name: &PrincipalName) -> Option<String> {
        let mut pieces = self.format.split('$');
        let mut text = pieces.next()?.to_owned();
        for piece in pieces {
            let rest = piece.trim_start_matches(|c: char| c.is_ascii_digit());
            text += match piece[..piece.len() - rest.len()].parse::<usize>().ok()?.checked_sub(1) {
                None => name.realm(),
                Some(at) => name.components().get(at)?,
            };
            text += rest;
        }
        Some(text)
    }

    fn apply(&self, name: &PrincipalName) -> std::result::Result<Option<String>, String> {
        if name.components().len() != self.components {
            return Ok(None);
        }
        let text =
            self.formatted(name).ok_or_else(|| format!("the format {} has an invalid $", self.format))?;
        if let Some(filter) = &self.filter
            && !filter.matches(&text).map_err(|error| error.to_string())?
        {
            return Ok(None);
        }
        let replaced = match &self.substitution {
            Some((from, to)) if self.repeats => from.replace_all(&text, to),
            Some((from, to)) => from.replace_first(&text, to),
            None => Ok(text),
        };
        let user = replaced.map_err(|error| error.to_string())?;
        Ok(Some(match self.change_case {
            Some(change) => change(&user),
            None => user,
        }))
    }
}

impl PrincipalRules {
    /// Parses a comma-separated list of rules. `DEFAULT` applies only to principals of `default_realm`.
    ///
    /// # Errors
    /// A rule is invalid.
    pub fn parse(list: &str, default_realm: Option<&str>) -> Result<PrincipalRules> {
        let parse = |text: &str| {
            let invalid =
                |why: &dyn std::fmt::Display| KerberosError::invalid(format!("Invalid rule: {text}: {why}"));
            if text == "DEFAULT" {
                return Ok(Rule::Default);
            }
            let rule = CustomRule::parse(text)
                .ok_or_else(|| invalid(&"write DEFAULT or RULE:[n:format](match)s/from/to/"))?;
            rule.map(|rule| Rule::Custom(Box::new(rule))).map_err(|error| invalid(&error))
        };
        let rules = list
            .split(',')
            .map(str::trim)
            .filter(|text| !text.is_empty())
            .map(parse)
            .collect::<Result<_>>()?;
        Ok(PrincipalRules { rules, default_realm: default_realm.map(str::to_owned) })
    }

    /// Returns the user name by the first rule that applies.
    ///
    /// # Errors
    /// No rule applies, or the first that does fails. Later rules are not tried, because they could grant another
    /// principal.
    pub fn user(&self, name: &PrincipalName) -> Result<String> {
        let rejected = |why: &str| {
            let why = format!("sasl.kerberos.principal.to.local.rules gives no user for {name}: {why}");
            KerberosError::new(ErrorKind::Rejected, why)
        };
        // A separator inside a part would let a principal pass for another in a rule's format.
        let mut parts = name.components().iter().map(String::as_str).chain([name.realm()]);
        if name.components().len() > 2 || parts.any(|part| part.contains(SEPARATORS)) {
            return Err(rejected("Malformed Kerberos name"));
        }
        for rule in &self.rules {
            let user = match rule {
                Rule::Default => (self.default_realm.as_deref() == Some(name.realm()))
                    .then(|| name.components()[0].clone()),
                Rule::Custom(rule) => rule.apply(name).map_err(|why| rejected(&why))?,
            };
            match user {
                Some(user) if user.is_empty() || user.contains(SEPARATORS) => {
                    return Err(rejected(&format!("Non-simple name '{user}'")));
                }
                Some(user) => return Ok(user),
                None => {}
            }
        }
        let realm = self.default_realm.as_deref().unwrap_or("not set in krb5.conf");
        Err(rejected(&format!("No rules apply, and the default realm is {realm}")))
    }
}

#[cfg(test)]
mod tests {
    use ottla_kerberos::testing::name;

    use super::*;

    fn user(rules: &str, principal: &str) -> Option<String> {
        PrincipalRules::parse(rules, Some("A.COM")).unwrap().user(&name(principal)).ok()
    }

    #[test]
    fn the_first_rule_that_applies_gives_the_user() {
        let rules = r"RULE:[1:$1@$0](.*@B\.COM)s/@.*//L, RULE:[2:$1-$2](app-.*)s/\./_/g/U,RULE:[2:$2](x.*)s/x/y/,DEFAULT";
        for (principal, expected) in [
            ("Bob@B.COM", Some("bob")),
            ("app/h.a.com@C.COM", Some("APP-H_A_COM")),
            ("db/xx@A.COM", Some("yx")),
            ("kafka/host@A.COM", Some("kafka")),
            ("Alice@A.COM", Some("Alice")),
            ("alice@a.com", None),
            ("eve@B.COM.EVIL", None),
        ] {
            assert_eq!(user(rules, principal).as_deref(), expected, "{principal}");
        }
        assert_eq!(user("RULE:[1:$1]/L", "Bob@B.COM").as_deref(), Some("bob"));
    }

    #[test]
    fn a_rule_that_fails_and_an_ambiguous_name_give_no_user() {
        for rule in
            ["RULE:[1:$1@$0]", "RULE:[1:$2]", "RULE:[1:$x]", "RULE:[1:$1]s/.*//", "RULE:[1:$1]s/a/$7/"]
        {
            assert_eq!(user(&format!("{rule},DEFAULT"), "alice@A.COM"), None, "{rule}");
        }
        for principal in [r"admin\@A.COM@EVIL", "a/b/c@A.COM", r"a\/b@A.COM"] {
            assert_eq!(user(r"RULE:[1:$1@$0](.*@A\.COM.*)s/@.*//,DEFAULT", principal), None, "{principal}");
        }
        assert!(PrincipalRules::parse("DEFAULT", None).unwrap().user(&name("alice@A.COM")).is_err());
    }

    #[test]
    fn invalid_rules_are_shown() {
        for wrong in
            ["default", "DEFAULT/L", "RULE:[:$1]", "RULE:[1:$1]x", "RULE:[1:$1]((a))", "RULE:[1:$1]s/[/b/"]
        {
            let error = PrincipalRules::parse(wrong, None).unwrap_err().to_string();
            assert!(error.starts_with(&format!("Invalid rule: {wrong}")), "{error}");
        }
    }
}
