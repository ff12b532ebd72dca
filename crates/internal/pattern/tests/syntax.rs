//! Both syntaxes, and their bounds. The expected results are those of Java 17 and RE2/J 1.8.

use ottla_pattern::{JavaPattern, PatternError, Re2Pattern};

/// A pattern, a text that it matches and a text that it does not match.
type Case = (&'static str, &'static str, &'static str);

const BOTH: &[Case] = &[
    (r"orders[\w-.]+", "orders.eu-1", "orders/"),
    (r"[\d-z]", "-", "a"),
    (r"[a-c-e]", "-", "d"),
    (r"[]a]+", "]a", "b"),
    (r"[^]a]", "b", "]"),
    (r"[+--]", ",", "a"),
    (r"[a~~b]", "~", "c"),
    (r"a|ab", "ab", "abc"),
    (r"\Qa.b\E-.*", "a.b-1", "axb-1"),
    (r"x\Q.[", "x.[", "xy["),
    (r"a\\Q.", r"a\Qx", "a."),
    (r"\Qab\E+", "abb", "abab"),
    (r"\pL+\p{Nd}\PN", "aZ7x", "a_7x"),
    (r"\p{Pd}\p{Pc}\p{Po}", "-_.", "_-."),
    (r"\<a\>\_\-", "<a>_-", "a_-"),
    (r"(?i)ab(?-i)c", "ABc", "ABC"),
    (r"(?i:[^a])b", "Bb", "Ab"),
    (r"((?i)a)b", "Ab", "AB"),
    (r"(?<name>a){2,3}?\x2e\x{2D}", "aa.-", "a.-"),
    (r"^*a\b-$", "a-", "a"),
    (r"a}]", "a}]", "a"),
    (r"\w\d", "a1", "é1"),
];

#[test]
fn re2_patterns_match_like_re2j() {
    let own: &[Case] = &[
        (r"a{,2}", "a{,2}", "aa"),
        (r"{a}x{01}", "{a}x{01}", "ax"),
        (r"[[:alpha:][:^word:]]+", "a-", "_"),
        (r"[a&&b]", "&", "c"),
        (r"[[:digit:]][[:a]", "1:", "1b"),
        (r"[[a]]", "a]", "a"),
        (r"(?P<1_a>x)\141\0", "xa\0", "x141"),
        (r"\p{Latin}\p{^Greek}\p{Any}", "ab.", "1b."),
        (r"(?U)a+(?)", "aa", ""),
    ];
    for (pattern, yes, no) in BOTH.iter().chain(own) {
        for compiled in [Re2Pattern::new(pattern), Re2Pattern::for_topics(pattern)] {
            let compiled = compiled.expect(pattern);
            assert_eq!((compiled.matches(yes), compiled.matches(no)), (Ok(true), Ok(false)), "{pattern}");
        }
    }
    assert_eq!(Re2Pattern::new(r"(?i)\p{Hangul}+é").unwrap().matches("주문É"), Ok(true));
}

#[test]
fn re2_rejects_what_re2j_rejects() {
    let patterns = r"( a)|(b [ [] [z-a] [a-\d] * a** a*+ a{2}{3} a{1001} a{2,1} a\ \1 \8 \Z \e \u0041 (?=a) (?<!a)b (?x)a (?-)
                     (?P<a>x)(?P<a>y) \p{Alnum} \p{latin} \p{IsLatin} [[:nothing:]]";
    for pattern in patterns.split_whitespace() {
        assert!(matches!(Re2Pattern::for_topics(pattern), Err(PatternError::Syntax { .. })), "{pattern}");
    }
}

#[test]
fn re2_cost_is_bounded() {
    for pattern in [
        "((a{1000}){1000}){1000}".to_owned(),
        "((){1000}){1000}".to_owned(),
        format!("{}{}", "(".repeat(20_000), ")*".repeat(20_000)),
        r"(?i)[\x00-\x{10FFFF}]".repeat(1_000),
        "a".repeat(100_000),
    ] {
        assert_eq!(Re2Pattern::new(&pattern).unwrap_err(), PatternError::TooLarge);
    }
    assert_eq!(Re2Pattern::for_topics(r"\pL{1,249}").unwrap().matches(&"a".repeat(249)), Ok(true));
    assert_eq!(Re2Pattern::new("(a+)+b").unwrap().matches(&"a".repeat(30_000)), Ok(false));
    let large = Re2Pattern::new("(a{0,1000}){5}").unwrap();
    assert_eq!(large.matches(&"a".repeat(30_000)), Err(PatternError::TooCostly));
}

#[test]
fn java_patterns_match_like_java() {
    let own: &[Case] = &[
        (r"\p{Alnum}+\p{Punct}\P{XDigit}", "a1-g", "é1-g"),
        (r"\p{IsAlphabetic}\p{IsHangul}\p{InGreek}\p{javaLowerCase}", "é주αb", "é주αB"),
        (r"(?!admin)\w+", "alice", "admin2"),
        (r"(?=.*OU=ops).*(?<!test)", "CN=a,OU=ops", "OU=ops,CN=test"),
        (r".*(?<=CN=\w{1,3})", "CN=ab", "CN=abcd"),
        (r"(?=a)?b", "b", "a"),
        (r"a*+b|a++a", "aab", "aa"),
        (r"(?>a|ab)c", "ac", "abc"),
        (r"(?<x>.)(.)\2\k<x>", "abba", "abab"),
        (r"(a)\11", "aa1", "a\t"),
        (r"[a-z&&[^aeiou]]+", "xyz", "xaz"),
        (r"[^a[b]]", "c", "b"),
        (r"[[:alpha:]]", ":", "b"),
        (r"[\Qa-c]\E]", "]", "b"),
        (r"(?i)é[k]", "éK", "ÉK"),
        (r"(?i)k", "K", "\u{212A}"),
        (r"(?iu)é", "É", "e"),
        (r"(?U)\w\d", "é٣", "-1"),
        ("(?x) a [b c] # comment\n \\ d", "ac d", "a  d"),
        (r"\0101\u00e9\uD83D\uDE00\cA\e\h\R", "Aé😀\x01\x1b \r\n", "A"),
        (r"a.b", "a\tb", "a\rb"),
        (r"(?s)a.b", "a\nb", "ab"),
        (r"a$\n", "a\n", "a"),
        (r"^a$", "a", "a\n"),
        (r"(?m)a$\r\n^b", "a\r\nb", "a\nb"),
    ];
    for (pattern, yes, no) in BOTH.iter().chain(own) {
        let compiled = JavaPattern::new(pattern).expect(pattern);
        assert_eq!((compiled.matches(yes), compiled.matches(no)), (Ok(true), Ok(false)), "{pattern}");
    }
}

#[test]
fn java_rejects_what_java_rejects() {
    let patterns = r"( a)|(b [ [] [z-a] [a-\d] [\b] * a** a{ a{,2} a{2,1} a\ \y \0 \xZ (?P<a>x) (?<a_b>x) (?<a>x)(?<a>y) \k<a>
                     (?#a) \p{alnum} \p{Latin}";
    for pattern in patterns.split_whitespace() {
        assert!(matches!(JavaPattern::new(pattern), Err(PatternError::Syntax { .. })), "{pattern}");
    }
}

#[test]
fn java_replacements() {
    let replace =
        |pattern, text, replacement| JavaPattern::new(pattern).unwrap().replace_all(text, replacement);
    for (pattern, text, replacement, expected) in [
        ("(?<first>a)(?<other>x)?(b)", "ab", r"${first}${other}-$3$0\$\\", r"a-bab$\"),
        ("(a)", "a", "$1x$12$01", "axa2a"),
        (".*", "ab", "x", "xx"),
        ("", "aé", "-", "-a-é-"),
        ("^a$", "a\n", "b", "b\n"),
    ] {
        assert_eq!(replace(pattern, text, replacement).as_deref(), Ok(expected), "{pattern}");
    }
    for replacement in ["$", "$x", "$2", "${", "${}", "${1}", "${other}", "\\"] {
        assert!(
            matches!(replace("(?<x>a)", "a", replacement), Err(PatternError::Replacement(_))),
            "{replacement}"
        );
    }
}

#[test]
fn java_cost_is_bounded() {
    assert_eq!(JavaPattern::new("^(a+)+b$").unwrap().matches(&"a".repeat(30_000)), Ok(false));
    let backtracking = JavaPattern::new(r"(a|aa)+\1(?=b)c?").unwrap();
    assert_ne!(backtracking.matches(&"a".repeat(200)), Ok(true));
    assert_eq!(backtracking.matches(&"a".repeat(30_000)), Err(PatternError::TooCostly));
    for pattern in ["(".repeat(20_000), "[".repeat(20_000), "((a{1000}){1000}){1000}".to_owned()] {
        assert!(JavaPattern::new(&pattern).is_err());
    }
}
