//! JAAS configuration: the single login module of `sasl.jaas.config` (Kafka's `JaasConfig`, which parses with
//! Java's `StreamTokenizer`), and JAAS files with named sections (`java.security.auth.login.config`).

use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

use thiserror::Error;

/// The module of SASL/PLAIN.
pub const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
/// The module of both SCRAM mechanisms.
pub const SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
/// The module of OAUTHBEARER.
pub const OAUTHBEARER_MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
/// The module of GSSAPI.
pub const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// The option names that an error may quote.
const KNOWN_OPTIONS: [&str; 9] = [
    "username",
    "password",
    "user",
    "tokenauth",
    "clientId",
    "clientSecret",
    "keyTab",
    "principal",
    "ticketCache",
];

/// A login module and its options. Option values are secret, and never appear in errors or `Debug` output.
#[derive(Clone, PartialEq, Eq)]
pub struct Entry {
    /// The login module's Java class name, which determines the mechanism.
    pub module: String,
    options: Vec<(String, String)>,
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} [hidden]", self.shown_module())
    }
}

/// A JAAS syntax error. The messages follow Kafka's, but give a position where the text may be a piece of a password.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JaasError {
    /// The login module is missing.
    #[error("Login module not specified in JAAS config")]
    Module,
    /// No `required`, `requisite`, `sufficient` or `optional`.
    #[error(
        "Login module control flag not specified in JAAS config, or it is none of required, requisite, sufficient and optional"
    )]
    Flag,
    /// A key without `=` and a value.
    #[error("Value not specified for key '{0}' in JAAS config: write {0}=\"...\"")]
    Value(String),
    /// The semicolon is missing.
    #[error("JAAS config entry not terminated by semi-colon")]
    Semicolon,
    /// More than one module.
    #[error("JAAS config property contains more than one login module, should be 1 module")]
    Modules,
    /// A section is not of the form `NAME { ... };`. The string is the position.
    #[error("{0} is not a valid JAAS file section: write NAME {{ MODULE required ...; }};")]
    Section(String),
    /// `${...}` refers to a system property that is not set. The string is the position.
    #[error(
        "unable to expand a property in {0}: set the NAME of each ${{NAME}} with -DNAME=... in KAFKA_OPTS"
    )]
    Property(String),
}

/// The sections of a JAAS file, each with its modules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct File(Vec<(String, Vec<Entry>)>);

impl File {
    /// Reads a file. `property` returns the system properties for `${...}` in values.
    ///
    /// Entries of the same module in one section are merged. As in Kafka, the first entry that has an option decides it.
    ///
    /// # Errors
    /// [`JaasError`], which quotes no value.
    pub fn parse(text: &str, property: &dyn Fn(&str) -> Option<String>) -> Result<File, JaasError> {
        let mut tokens = Tokens(text.chars().peekable());
        let mut sections = Vec::new();
        let expands = property("policy.expandProperties").is_none_or(|value| value != "false");
        while let Some(token) = tokens.next() {
            let section = tokens.clone();
            let broken = || JaasError::Section(format!("the text from line {}", section.line(text)));
            let Token::Word(name) = token else { return Err(broken()) };
            let Some(Token::Sign('{')) = tokens.next() else { return Err(broken()) };
            let mut entries: Vec<Entry> = Vec::new();
            loop {
                match tokens.next() {
                    Some(Token::Word(module)) => {
                        let start = tokens.clone();
                        let unset =
                            |_| JaasError::Property(format!("the entry from line {}", start.line(text)));
                        let mut entry = Entry::read(module, &mut tokens)?;
                        for (_, value) in entry.options.iter_mut().filter(|_| expands) {
                            *value = expanded(value, property).map_err(unset)?;
                        }
                        match entries.iter_mut().find(|earlier| earlier.module == entry.module) {
                            Some(earlier) => earlier.complete(entry.options),
                            None => entries.push(entry),
                        }
                    }
                    Some(Token::Sign('}')) => break,
                    _ => return Err(broken()),
                }
            }
            let Some(Token::Sign(';')) = tokens.next() else { return Err(broken()) };
            sections.push((name, entries));
        }
        Ok(File(sections))
    }

    /// Returns the entry for `module` in the first of `sections` that exists.
    #[must_use]
    pub fn entry(&self, sections: &[&str], module: &str) -> Option<&Entry> {
        let (_, entries) =
            sections.iter().find_map(|wanted| self.0.iter().find(|(name, _)| name == wanted))?;
        entries.iter().find(|entry| entry.module == module)
    }

    /// As [`File::entry`], with the `username` and `password` that Java would log in with. The modules of a section share
    /// one subject there, so PLAIN uses the credentials of the SCRAM module if it has none of its own, and the reverse.
    #[must_use]
    pub fn entry_with_credentials(&self, sections: &[&str], module: &str) -> Option<Entry> {
        let own = self.entry(sections, module).cloned();
        let other = match module {
            PLAIN_MODULE => self.entry(sections, SCRAM_MODULE),
            SCRAM_MODULE => self.entry(sections, PLAIN_MODULE),
            _ => None,
        };
        let has_user = |entry: &Entry| entry.option("username").is_some();
        let Some(other) = other.filter(|other| has_user(other) && !own.as_ref().is_some_and(has_user)) else {
            return own;
        };
        let mut entry = own.unwrap_or_else(|| Entry { module: module.to_owned(), options: Vec::new() });
        entry.complete(
            other.options.iter().filter(|(key, _)| key == "username" || key == "password").cloned(),
        );
        Some(entry)
    }
}

/// Replaces each `${name}` with that system property, as Java's `PropertyExpander` does.
///
/// # Errors
/// [`JaasError::Property`] for a property that is not set.
pub fn expanded(value: &str, property: &dyn Fn(&str) -> Option<String>) -> Result<String, JaasError> {
    let (mut out, mut rest) = (String::new(), value);
    while let Some((before, tail)) = rest.split_once("${") {
        // `${{...}}` is kept as it is.
        if tail.starts_with('{') {
            let end = rest.len() - tail.split_once("}}").map_or(0, |(_, after)| after.len());
            out.push_str(&rest[..end]);
            rest = &rest[end..];
            continue;
        }
        let Some((name, after)) = tail.split_once('}') else { break };
        out.push_str(before);
        match name {
            "/" => out.push('/'),
            _ => out.push_str(&property(name).ok_or_else(|| JaasError::Property("a value".to_owned()))?),
        }
        rest = after;
    }
    out.push_str(rest);
    Ok(out)
}

/// Quotes and escapes `text` as a JAAS option value.
#[must_use]
pub fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            _ => out.push(c),
        }
    }
    out.push('"');
    out
}

impl Entry {
    /// Reads `class required key="value" ...;`.
    ///
    /// # Errors
    /// [`JaasError`], which quotes no value.
    pub fn parse(text: &str) -> Result<Entry, JaasError> {
        let mut tokens = Tokens(text.chars().peekable());
        let Some(Token::Word(module)) = tokens.next() else { return Err(JaasError::Module) };
        let entry = Entry::read(module, &mut tokens)?;
        if tokens.next().is_some() { Err(JaasError::Modules) } else { Ok(entry) }
    }

    /// Parses the control flag and options after a module name, up to the semicolon.
    fn read(module: String, tokens: &mut Tokens<'_>) -> Result<Entry, JaasError> {
        let flags = ["required", "requisite", "sufficient", "optional"];
        match tokens.next() {
            Some(Token::Word(flag)) if flags.iter().any(|known| known.eq_ignore_ascii_case(&flag)) => {}
            _ => return Err(JaasError::Flag),
        }
        let mut options: Vec<(String, String)> = Vec::new();
        loop {
            let key = match tokens.next() {
                Some(Token::Sign(';')) => break,
                Some(Token::Word(key)) => key,
                _ => return Err(JaasError::Semicolon),
            };
            let (Some(Token::Sign('=')), Some(Token::Word(value))) = (tokens.next(), tokens.next()) else {
                // After a stray quote or space, the key is a piece of a password.
                let shown = match key.as_str() {
                    known if KNOWN_OPTIONS.contains(&known) => known,
                    user if user.starts_with("user_") => "user_[hidden]",
                    _ => "[hidden]",
                };
                return Err(JaasError::Value(shown.to_owned()));
            };
            options.retain(|(known, _)| *known != key);
            options.push((key, value));
        }
        Ok(Entry { module, options })
    }

    /// Returns the module for a message: `[hidden]` unless it looks like a login module's class, as a secret may be in its place.
    #[must_use]
    pub fn shown_module(&self) -> &str {
        let is_class = self.module.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'.');
        if is_class && self.module.ends_with("LoginModule") { &self.module } else { "[hidden]" }
    }

    /// Adds those of `options` that this entry does not have.
    fn complete(&mut self, options: impl IntoIterator<Item = (String, String)>) {
        for (key, value) in options {
            if self.option(&key).is_none() {
                self.options.push((key, value));
            }
        }
    }

    /// Formats the entry as a `sasl.jaas.config` value. The result contains passwords: do not log it.
    #[must_use]
    pub fn line(&self) -> String {
        let options = self.options.iter().map(|(key, value)| format!(" {}={}", quoted(key), quoted(value)));
        format!("{} required{};", self.module, options.collect::<String>())
    }

    /// Returns the options whose names start with `prefix`, with the prefix removed.
    pub fn options_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.options.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
    }

    /// Returns an option's value.
    #[must_use]
    pub fn option(&self, key: &str) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// Returns the users and passwords that a `PlainLoginModule` defines with `user_NAME="PASSWORD"`.
    pub fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options_with_prefix("user_")
    }
}

enum Token {
    Word(String),
    Sign(char),
}

#[derive(Clone)]
struct Tokens<'a>(Peekable<Chars<'a>>);

impl Tokens<'_> {
    /// Returns the line of `text`, the whole input, in which the last token ended.
    fn line(&self, text: &str) -> usize {
        1 + text.matches('\n').count() - self.0.clone().filter(|c| *c == '\n').count()
    }

    fn quoted(&mut self, quote: char) -> String {
        let mut out = String::new();
        while let Some(c) = self.0.next_if(|c| *c != '\n' && *c != '\r') {
            match c {
                _ if c == quote => break,
                '\\' => out.extend(self.escaped()),
                _ => out.push(c),
            }
        }
        out
    }

    /// Parses the escape after a backslash: a C escape letter, up to three octal digits, or a literal
    /// character.
    fn escaped(&mut self) -> Option<char> {
        let c = self.0.next()?;
        let Some(first) = c.to_digit(8) else {
            return Some(match c {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                other => other,
            });
        };
        let mut code = first;
        for _ in 0..if first <= 3 { 2 } else { 1 } {
            let Some(digit) = self.0.next_if(|c| c.is_digit(8)) else { break };
            code = code * 8 + digit.to_digit(8).unwrap_or_default();
        }
        char::from_u32(code)
    }

    fn skip_comment(&mut self) {
        if self.0.next_if_eq(&'*').is_none() {
            while self.0.next_if(|c| *c != '\n' && *c != '\r').is_some() {}
            return;
        }
        let mut before = ' ';
        for c in self.0.by_ref() {
            if (before, c) == ('*', '/') {
                return;
            }
            before = c;
        }
    }
}

impl Iterator for Tokens<'_> {
    type Item = Token;

    fn next(&mut self) -> Option<Token> {
        let begins = |c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '$' | '*') || c >= '\u{a0}';
        loop {
            let c = self.0.next()?;
            match c {
                '\0'..=' ' => {}
                '/' => self.skip_comment(),
                '"' | '\'' => return Some(Token::Word(self.quoted(c))),
                _ if begins(c) => {
                    let mut word = String::from(c);
                    let goes_on = |c: &char| begins(*c) || c.is_ascii_digit() || matches!(c, '.' | '-');
                    while let Some(c) = self.0.next_if(goes_on) {
                        word.push(c);
                    }
                    return Some(Token::Word(word));
                }
                _ => return Some(Token::Sign(c)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(options: &str) -> Result<Entry, JaasError> {
        Entry::parse(&format!("{PLAIN_MODULE} required {options}"))
    }

    #[test]
    fn common_option_spellings_are_parsed() {
        let read =
            entry("username=admin password='a b'\n user_bob=\"b\\\"ob\" \"user_a@b\"=\"x\\\\y\"; // end")
                .unwrap();
        assert_eq!(read.module, PLAIN_MODULE);
        assert_eq!((read.option("username"), read.option("password")), (Some("admin"), Some("a b")));
        assert_eq!(read.users().collect::<Vec<_>>(), [("bob", "b\"ob"), ("a@b", "x\\y")]);
        assert!(entry("/* nobody */;").unwrap().users().next().is_none());
        assert!(!format!("{read:?}").contains("ob"), "passwords are not shown");
    }

    #[test]
    fn error_messages_match_kafka() {
        assert_eq!(Entry::parse(" "), Err(JaasError::Module));
        assert_eq!(Entry::parse("a.B username=x;"), Err(JaasError::Flag));
        assert_eq!(entry("password=1abc;"), Err(JaasError::Value("password".into())));
        assert_eq!(entry(r#"password="ab"cd;"#), Err(JaasError::Value("[hidden]".into())));
        assert_eq!(entry("password;"), Err(JaasError::Value("password".into())));
        assert_eq!(entry("user@x=y;"), Err(JaasError::Value("user".into())));
        assert_eq!(entry("password=\"x\""), Err(JaasError::Semicolon));
        assert_eq!(entry("; a.B required;"), Err(JaasError::Modules));
    }

    #[test]
    fn a_file_has_sections_with_modules() {
        let text = format!(
            "// nodes\nKafkaServer {{\n  {PLAIN_MODULE} required\n    username=\"admin\" password=\"${{pass}}${{/}}x\"\n    \
             user_admin=\"a\";\n  {SCRAM_MODULE} required username=\"s\" password=\"p\";\n}};\n\
             ext.KafkaServer {{ {PLAIN_MODULE} required user_ext=\"e\"; }};\nKafkaClient {{\n}};\n"
        );
        let property = |name: &str| (name == "pass").then(|| "secret".to_owned());
        let file = File::parse(&text, &property).unwrap();
        let plain = file.entry(&["int.KafkaServer", "KafkaServer"], PLAIN_MODULE).unwrap();
        assert_eq!(plain.option("password"), Some("secret/x"));
        let own = file.entry(&["ext.KafkaServer", "KafkaServer"], PLAIN_MODULE).unwrap();
        assert_eq!(own.users().collect::<Vec<_>>(), [("ext", "e")]);
        assert!(
            file.entry(&["ext.KafkaServer", "KafkaServer"], SCRAM_MODULE).is_none(),
            "one section counts"
        );
        assert!(file.entry(&["KafkaClient"], PLAIN_MODULE).is_none());
        assert_eq!(File::parse(&text, &|_| None), Err(JaasError::Property("the entry from line 3".into())));
        for broken in [
            "KafkaServer",
            "KafkaServer { };x",
            "KafkaServer { a.B required x=y; }",
            "{ };",
            "A { a.B required;",
        ] {
            assert!(File::parse(broken, &property).is_err(), "{broken}");
        }
    }

    #[test]
    fn errors_quote_no_piece_of_a_password() {
        for (options, position) in [
            (r#"user_a="a${hush}b";"#, "the entry from line 2"),
            (r#"user_a="a${file:hush}";"#, "the entry from line 2"),
            ("\nuser_a=\"a\"; }; hush\";", "the text from line 3"),
            (r#""user_a=hush";"#, "user_[hidden]"),
            (r#"password="a" user_hush";"#, "user_[hidden]"),
        ] {
            let text = format!("KafkaServer {{\n{PLAIN_MODULE} required {options}\n}};\n");
            let error = File::parse(&text, &|_| None).unwrap_err();
            let shown = format!("{error} {error:?}");
            assert!(shown.contains(position) && !shown.contains("hush"), "{shown}");
        }
        assert!(!expanded("${hush}", &|_| None).unwrap_err().to_string().contains("hush"));
    }

    #[test]
    fn only_the_class_of_a_login_module_is_shown() {
        assert_eq!(entry(";").unwrap().shown_module(), PLAIN_MODULE);
        for module in ["hush", "hush.hush", "\"hush a.LoginModule\""] {
            let entry = Entry::parse(&format!("{module} required;")).unwrap();
            assert_eq!(entry.shown_module(), "[hidden]");
            assert!(!format!("{entry:?}").contains("hush"));
        }
    }

    #[test]
    fn entry_round_trips_through_its_line() {
        let read = entry("username=\"a\\\"b\\\\\" password='x\\ny' \"user_a@b\"=\"${file:/a:b}\";").unwrap();
        assert_eq!(read.option("password"), Some("x\ny"));
        assert_eq!(Entry::parse(&read.line()), Ok(read));
    }

    #[test]
    fn entries_of_one_module_are_merged_and_the_first_wins() {
        let text = format!(
            "S {{ {PLAIN_MODULE} required user_a=*a*b user_b=\"${{{{x}}}}${{/}}\"; other.Module optional user_d=d;
                  {PLAIN_MODULE} sufficient user_a=second user_c=c-1.$; }};"
        );
        let file = File::parse(&text, &|_| None).unwrap();
        let users: Vec<_> = file.entry(&["S"], PLAIN_MODULE).unwrap().users().collect();
        assert_eq!(users, [("a", "*a*b"), ("b", "${{x}}/"), ("c", "c-1.$")]);
        let literal = File::parse(&text, &|_| Some("false".to_owned())).unwrap();
        assert_eq!(literal.entry(&["S"], PLAIN_MODULE).unwrap().option("user_b"), Some("${{x}}${/}"));
    }

    #[test]
    fn password_modules_share_credentials_but_not_users() {
        let text = format!(
            "S {{ {PLAIN_MODULE} required user_a=a; {SCRAM_MODULE} required username=n password=p user_b=b; }};"
        );
        let file = File::parse(&text, &|_| None).unwrap();
        let plain = file.entry_with_credentials(&["S"], PLAIN_MODULE).unwrap();
        assert_eq!(plain, entry("user_a=a username=n password=p;").unwrap());
        assert_eq!(file.entry_with_credentials(&["S"], OAUTHBEARER_MODULE), None);
    }
}
